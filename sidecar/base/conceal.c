#include "base/conceal.h"

#include <string.h>

static const char mask[] = "***";
static const char delimiters[] = "@/?#%:[]&=,;+ ";

static void replace(char *text, const char *part, size_t length) {
    const size_t mask_length = sizeof mask - 1;
    if (length < mask_length) {
        return;
    }
    char *out = text;
    while (*text != '\0') {
        if (strncmp(text, part, length) == 0) {
            memcpy(out, mask, mask_length);
            out += mask_length;
            text += length;
        } else {
            *out++ = *text++;
        }
    }
    *out = '\0';
}

void conceal_whole(char *text, const char *secret) {
    replace(text, secret, strlen(secret));
}

void conceal(char *text, const char *secret) {
    if (secret == nullptr) {
        return;
    }
    conceal_whole(text, secret);
    while (*secret != '\0') {
        size_t length = strcspn(secret, delimiters);
        replace(text, secret, length);
        secret += length;
        secret += strspn(secret, delimiters);
    }
}
