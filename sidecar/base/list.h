#ifndef GAVEL_BASE_LIST_H
#define GAVEL_BASE_LIST_H

#include <assert.h>
#include <stddef.h>

/* A doubly linked list whose links are members of its items. A zeroed list is empty. */
struct list_link {
    struct list_link *next, *previous;
};

struct list {
    struct list_link *first, *last;
};

[[nodiscard]] static inline bool list_is_empty(const struct list *list) {
    return list->first == nullptr;
}

static inline void list_append(struct list *list, struct list_link *link) {
    *link = (struct list_link){.previous = list->last};
    *(list->last != nullptr ? &list->last->next : &list->first) = link;
    list->last = link;
}

static inline void list_prepend(struct list *list, struct list_link *link) {
    *link = (struct list_link){.next = list->first};
    *(list->first != nullptr ? &list->first->previous : &list->last) = link;
    list->first = link;
}

static inline void list_remove(struct list *list, struct list_link *link) {
    assert((link == list->first) == (link->previous == nullptr));
    assert((link == list->last) == (link->next == nullptr));
    *(link == list->first ? &list->first : &link->previous->next) = link->next;
    *(link == list->last ? &list->last : &link->next->previous) = link->previous;
    *link = (struct list_link){};
}

static inline void *list_item_at(struct list_link *link, size_t offset) {
    return link != nullptr ? (char *)link - offset : nullptr;
}

/* The item of this `type` whose `member` is this link, or NULL for NULL. */
#define LIST_ITEM(link, type, member) ((typeof(type) *)list_item_at(link, offsetof(type, member)))

/* Declares `type *item` and loops over the list. The body may remove and free the current item, but
 * no other. */
#define LIST_EACH(item, list, type, member)                                                        \
    for (typeof(type) *(item) = LIST_ITEM((list)->first, type, member), *item##_next = nullptr;    \
         (item) != nullptr && (item##_next = LIST_ITEM((item)->member.next, type, member), true);  \
         (item) = item##_next)

#endif
