/* Input: a due time's text. It is parsed in several zones and for several periods, around a change
 * of the clocks. A result must have passed, and must name itself when it is given back, as the
 * command gives it to the sidecar and a user gives it to --now. An error must be plain text. */
#include "base/clock.h"
#include "base/text.h"
#include "jobs/due.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

constexpr int64_t AT_MS = 1824945000000; /* 2027-10-31T01:10Z, in Berlin the second 2:10 */
constexpr int64_t HOUR_MS = 3600000;

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void require(bool condition) {
    if (!condition) {
        abort();
    }
}

static void check(const char *text, int64_t period_ms) {
    char why[JOB_DUE_WHY_SIZE] = "", formatted[CLOCK_TEXT_SIZE];
    int64_t due_ms = 0, again_ms = 0;
    if (!job_due_parse(text, AT_MS, period_ms, &due_ms, why)) {
        require(due_ms == 0 && why[0] != '\0' && text_is_plain(why, strlen(why)));
        return;
    }
    require(due_ms > 0 && due_ms % 1000 == 0 && due_ms <= AT_MS + 60000);
    require(job_due_parse(clock_format(due_ms, formatted), AT_MS, period_ms, &again_ms, why));
    require(again_ms == due_ms);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const char *const zones[] = {"UTC", "CET-1CEST,M3.5.0,M10.5.0/3", "<-0930>9:30", "Mars"};
    static const int64_t periods_ms[] = {1, HOUR_MS, 2 * HOUR_MS, 24 * HOUR_MS, 168 * HOUR_MS};
    char *text = strndup((const char *)data, size);
    require(text != nullptr);
    for (size_t zone = 0; zone < sizeof zones / sizeof zones[0]; zone++) {
        require(setenv("TZ", zones[zone], 1) == 0);
        tzset();
        for (size_t i = 0; i < sizeof periods_ms / sizeof periods_ms[0]; i++) {
            check(text, periods_ms[i]);
        }
    }
    free(text);
    return 0;
}
