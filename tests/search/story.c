#include "story.h"

#include "world.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>

bool story_is_told;
static int next_number;

void story_move(int number) {
    next_number = number;
}

void story_sentence(const char *format, ...) {
    char text[200];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    text[0] = (char)toupper((unsigned char)text[0]);
    if (next_number != 0) {
        printf("%3d. %s.\n", next_number, text);
    } else {
        printf("     %s.\n", text);
    }
    next_number = 0;
    fflush(stdout); /* the core may end the process */
}

const char *server_name(int node) {
    static const char *const names[NODES_MAX] = {"X", "Y", "Z"};
    if (scope.store == &redlock_model) {
        return names[node];
    }
    return node == 0 ? "the server" : "the other server";
}
