/* The pace of a follower, by the size of the crowd and its place in it. */

/* cmocka.h needs these before it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/postgres/connection/candidate_count.h"

constexpr int64_t TTL_NS = 10 * NS_PER_S;

static void age_gives_no_advantage_at_a_release(void **) {
    for (int64_t count = 1; count <= 200; count++) {
        struct pg_candidate_count candidates = {.candidates = count};
        int64_t oldest_ns = pg_candidate_count_delay_max_ns(&candidates, TTL_NS);
        assert_int_equal(oldest_ns == 0, pg_candidate_count_is_small(&candidates));
        for (candidates.older = 1; candidates.older < count; candidates.older++) {
            assert_int_equal(pg_candidate_count_delay_max_ns(&candidates, TTL_NS), oldest_ns);
        }
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(age_gives_no_advantage_at_a_release)};
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
