#ifndef GAVEL_BASE_MEMORY_H
#define GAVEL_BASE_MEMORY_H

#include <stdarg.h>
#include <stddef.h>

/* Allocates heap memory, to be released with free(). Without memory, these abort: the lease then
 * expires, which is safe. */
void *memory_zeroed(size_t count, size_t size);
/* `block` may be NULL. New bytes are uninitialised. */
void *memory_grow(void *block, size_t count, size_t size);
char *memory_text(const char *text);
char *memory_text_part(const char *text, size_t length);
[[gnu::format(printf, 1, 2)]] char *memory_format(const char *format, ...);
[[gnu::format(printf, 1, 0)]] char *memory_vformat(const char *format, va_list arguments);
/* Aborts if another allocator, such as tsearch(), has returned NULL. */
void memory_check(const void *block);

/* Overwrites a secret, then frees it. `text` may be NULL. */
void memory_free_secret(char *text);

#endif
