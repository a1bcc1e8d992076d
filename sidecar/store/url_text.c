#include "store/url_text.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void url_text_add(struct url_text *text, const char *format, ...) {
    static const char cut[] = "...";
    assert(text->length < text->size && text->size > sizeof cut);
    va_list arguments;
    va_start(arguments, format);
    size_t room = text->size - text->length;
    int added = vsnprintf(text->out + text->length, room, format, arguments);
    va_end(arguments);
    if (added >= 0 && (size_t)added < room) {
        text->length += (size_t)added;
    } else {
        text->length = text->size - 1;
        memcpy(text->out + text->size - sizeof cut, cut, sizeof cut);
    }
}

void url_text_add_encoded(struct url_text *text, const char *part) {
    for (; *part != '\0'; part++) {
        bool plain = *part > ' ' && *part <= '~' && strchr("%/?#[]@:,&=", *part) == nullptr;
        url_text_add(text, plain ? "%c" : "%%%02X", (unsigned char)*part);
    }
}

void url_text_add_login(struct url_text *text, const char *user, bool password) {
    url_text_add_encoded(text, user);
    url_text_add(text, "%s%s", password ? ":***" : "", password || *user != '\0' ? "@" : "");
}
