#include "store/url.h"

#include "base/minmax.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

struct url url_split(const char *text, const char *delimiters) {
    const char *at = memchr(text, '@', strcspn(text, delimiters));
    struct url url = {.has_login = at != nullptr,
                      .login = {text, at != nullptr ? (size_t)(at - text) : 0}};
    url.password = url.login;
    url.user = span_cut(&url.password, ':');

    text = at != nullptr ? at + 1 : text;
    size_t before_query = strcspn(text, "?");
    url.hosts = (struct span){text, min_size(strcspn(text, delimiters), before_query)};
    url.path = (struct span){text + url.hosts.length, before_query - url.hosts.length};
    url.query = text[before_query] == '?' ? text + before_query + 1 : nullptr;
    return url;
}

bool url_parameter_next(const char **query, struct url_parameter *parameter) {
    if (*query == nullptr) {
        return false;
    }
    *query += strspn(*query, "&");
    size_t length = strcspn(*query, "&");
    parameter->value = (struct span){*query, length};
    parameter->name = span_cut(&parameter->value, '=');
    *query += length;
    return length > 0;
}

bool url_word_is(struct span given, const char *word) {
    for (size_t i = 0; i < given.length; i++) {
        char c = given.text[i];
        if (c == '_' || c == '-') {
            continue;
        }
        if (*word == '\0' || tolower((unsigned char)c) != *word) {
            return false;
        }
        word++;
    }
    return *word == '\0' && given.length > 0;
}

bool url_value_is_off(struct span value) {
    static const char *const words[] = {"", "0", "false", "no", "off", "disable", "disabled"};
    for (size_t i = 0; i < sizeof words / sizeof words[0]; i++) {
        if (strlen(words[i]) == value.length &&
            strncasecmp(words[i], value.text, value.length) == 0) {
            return true;
        }
    }
    return false;
}
