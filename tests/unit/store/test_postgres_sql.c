/* cmocka.h needs these before it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "store/postgres/sql/sql.h"

static void names_are_escaped(void **state) {
    (void)state;
    struct pg_options options = {.schema = "x\"y", .sequence = "a'b\\c"};
    struct store_setup setup = {.ttl_ns = NS_PER_S, .settings = &options};
    struct pg_params params;
    pg_params_init(&params, &setup);
    assert_string_equal(params.table, "\"x\"\"y\".gavel_election");
    assert_string_equal(params.sequence, "E'a''b\\\\c'");
    pg_params_finish(&params);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_are_escaped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
