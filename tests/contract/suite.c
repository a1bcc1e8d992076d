#include "harness.h"

#include <signal.h>
#include <stdio.h>

/* SKIP_RETURN_CODE in CMakeLists.txt */
constexpr int EXIT_SKIPPED = 77;

/* An argument is a pattern for the tests to run. */
int main(int count, char **arguments) {
    char why[256] = "";
    struct error error;
    struct store_url parsed;
    int failed = 0;

    signal(SIGPIPE, SIG_IGN);
    if (!contract_subject.start(&contract_space, why, sizeof why)) {
        fprintf(stderr, "SKIPPED: contract of %s: %s\n", contract_subject.name, why);
        return EXIT_SKIPPED;
    }
    if (!contract_subject.type->claims(contract_space.url) ||
        !contract_subject.type->parse(contract_space.url, &parsed, &error)) {
        fprintf(stderr, "contract of %s: the store refuses the URL %s\n", contract_subject.name,
                contract_space.url);
        failed = 1;
    } else {
        if (count > 1) {
            cmocka_set_test_filter(arguments[1]);
        }
        failed += contract_locking();
        failed += contract_priors();
        failed += contract_tokens();
        failed += contract_lifecycle();
        failed += contract_timeouts();
        failed += contract_looks();
        failed += contract_records();
        failed += contract_advice();
        failed += contract_named_locks();
    }
    contract_subject.stop(&contract_space);
    /* OpenSSL frees a thread's data only if the thread ends before OpenSSL's own cleanup. */
    uv_library_shutdown();
    return failed == 0 ? 0 : 1;
}
