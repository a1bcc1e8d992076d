#include <gavel.h>
#include <stdio.h>

static int work(uint64_t token, void *context) {
    (void)token;
    (void)context;
    return puts("work") < 0;
}

int main(void) {
    struct gavel *gavel = gavel_create(NULL, "");
    uint64_t token;
    if (gavel == NULL || gavel_require_leader(gavel, &token) != 0) {
        return 1;
    }
    printf("token %llu\n", (unsigned long long)token);
    struct gavel_job job = {.name = "import", .once_per_ns = 60000000000, .now = true};
    int ran = gavel_job(gavel, &job, work, NULL);
    gavel_destroy(gavel);
    return ran != 1;
}
