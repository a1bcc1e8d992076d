#include "base/memory.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void memory_check(const void *block) {
    if (block == nullptr) {
        abort();
    }
}

static void *or_abort(void *block) {
    memory_check(block);
    return block;
}

void *memory_zeroed(size_t count, size_t size) {
    return or_abort(calloc(count > 0 ? count : 1, size > 0 ? size : 1));
}

void *memory_grow(void *block, size_t count, size_t size) {
    return or_abort(reallocarray(block, count > 0 ? count : 1, size > 0 ? size : 1));
}

char *memory_text(const char *text) {
    return or_abort(strdup(text));
}

char *memory_text_part(const char *text, size_t length) {
    return or_abort(strndup(text, length));
}

char *memory_vformat(const char *format, va_list arguments) {
    char *text;
    return or_abort(vasprintf(&text, format, arguments) >= 0 ? text : nullptr);
}

char *memory_format(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    char *text = memory_vformat(format, arguments);
    va_end(arguments);
    return text;
}

void memory_free_secret(char *text) {
    if (text != nullptr) {
        explicit_bzero(text, strlen(text));
        free(text);
    }
}
