#include <gavel.h>
#include <stdio.h>

static int save(uint64_t token) {
    return printf("write with %llu\n", (unsigned long long)token) < 0 ? -1 : fflush(stdout);
}

static int work(struct gavel_leadership *leadership, void *context) {
    (void)context;
    while (!gavel_leadership_wait(leadership, 1000000000)) { /* true: stop now */
        if (save(gavel_leadership_token(leadership)) != 0) {
            perror("saving failed; trying again");
        }
    }
    return 0;
}

int main(void) {
    struct gavel *gavel = gavel_create(NULL, "");
    int result = gavel != NULL ? gavel_run(gavel, work, NULL) : -1;
    gavel_destroy(gavel);
    return result != 0;
}
