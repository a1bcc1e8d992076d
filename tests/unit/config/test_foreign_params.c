#include "config_kit.h"

#include <stdio.h>
#include <string.h>

/* Parameters of a URL that choose the place of the data in other drivers, but not in gavel. */

#define MOVE "stop all running replicas first"

static void load_store(struct loaded *l, const char *url, char *option) {
    char variable[4096];
    snprintf(variable, sizeof variable, "GAVEL_STORE=%s", url);
    load(l, WORDS("--election=a", option), WORDS(variable));
    assert_good(l);
}

static void assert_warning(const char *url, const char *advice) {
    struct loaded l;
    load_store(&l, url, nullptr);
    const char *warning = l.report.warnings.count == 1 ? l.report.warnings.lines[0] : "";
    if (strstr(warning, advice) == nullptr || strstr(warning, MOVE) == nullptr ||
        strstr(warning, "sEcReT") != nullptr) {
        fail_msg("%s: %s", url, warning);
    }
    unload(&l);
}

static void the_warning_has_the_url_to_use(void **) {
    static const char *const cases[][2] = {
        {"redis://h?dbindex=2", "ignores \"dbindex\" in the URL, and uses redis://h:6379/0."},
        {"redis://h?dbindex=2", "write redis://h:6379/2."},
        {"redis://u:sEcReT@h/1?timeout=3&dbIndex=0", "write redis://u:***@h:6379/0."},
        {"redis://sEcReT@h?defaultDatabase=3", "write redis://***@h:6379/3."},
        {"redis+unix:/run/r?dbindex=2", "write redis+unix:///run/r?db=2."},
        {"redis+sentinel://a,b/m?dbindex=2", "write redis+sentinel://a:26379,b:26379/m/2."},
        {"redis://a:26379?redis_sentinel=m", "write redis+sentinel://a:26379/m/0."},
        {"redis://a:5?host[b:6]&host%5Bc%5D&sentinel_master=m&dbindex=1",
         "write redis+sentinel://a:5,b:6,c:5/m/1."},
        {"rediss://a?sentinel=m&scheme=tls", "write rediss+sentinel://a:6379/m/0."},
        {"redis://a?service=m&port=7", "write redis+sentinel://a:7/m/0."},
        {"redis://a?host=b&port=7", "\"host\" and \"port\" in the URL"},
        {"redis://a?host=b&port=7", "write redis://b:7/0."},
        {"redis://a?path=%2Frun%2Fr", "write redis+unix:///run/r?db=0."},
        {"redis://a?socket=/run/r", "write redis+unix:///run/r?db=0."},
        {"redis-cli -u redis://h?dbindex=2", "write redis://h:6379/2."},
        {"redlock:redis://a,redis://b?dbindex=2,redis://c", "write redis://b:6379/2."},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_warning(cases[i][0], cases[i][1]);
    }
}

static void an_unusable_value_is_not_shown(void **) {
    static const char *const urls[] = {
        "redis://h?dbindex=sEcReT",
        "redis://h?port=0",
        "redis+sentinel://a/m?port=7",
        "redis://h?host=u:sEcReT%40b",
        "redis://h?redis_sentinel=a/sEcReT",
        "redis://h?path=/password=sEcReT",
        "redis://h?dbindex=%zz",
        "redis://h?dbindex=4000000000",
        "redis://h?path=/a%0Ab",
        "redis://h?path=/a%2541",
        "redis://h?sentinel=true",
        "redis://h?redis_sentinel=1",
        "redis+unix:/run/r?redis_sentinel=m",
    };
    for (size_t i = 0; i < sizeof urls / sizeof urls[0]; i++) {
        assert_warning(urls[i], "write redis://HOST:PORT/DB or");
    }
}

static void an_option_can_settle_the_place(void **) {
    static char *const cases[][3] = {
        {"redis://h?keyPrefix=shop:", "--namespace", "--namespace=default"},
        {"redis://h?prefix=shop", "--namespace", "--namespace=shop"},
        {"postgres://h/d?schema=shop", "--pg-schema", "--pg-schema=public"},
        {"postgres://h/d?schema=publications", "--pg-schema", "--pg-schema=public"},
        {"jdbc:postgresql://h/d?currentSchema=shop", "\"currentSchema\"", "--pg-schema=gavel"},
        {"postgres://h/d?schema_search_path=a,public", "--pg-schema", "--pg-schema=a"},
        {"postgres://h/d?options=-csearch_path%3DsEcReT", "\"search_path\"", "--pg-schema=a"},
        {"Host=h;Database=d;Search Path=shop", "\"search_path\"", "--pg-schema=a"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct loaded l;
        assert_warning(cases[i][0], cases[i][1]);
        load_store(&l, cases[i][0], cases[i][2]);
        assert_int_equal(l.report.warnings.count, 0);
        unload(&l);
    }
}

static void no_warning_if_other_drivers_use_the_same_place(void **) {
    static const char *const urls[] = {
        "redis://h?timeout=5&redis_cluster=1&host[b]",
        "redis://h/2?dbindex=2&host=h&port=6379&scheme=tcp&use_ssl=false&prefix=",
        "redis://h?redis_sentinel=&sentinel=false",
        "rediss://h?scheme=tls",
        "redis+sentinel://a,b/m?redis_sentinel=m",
        "postgres://h/d?schema=public&pool=5",
        "postgres://h/d?options=-c%20search_path%3Dpublic%20-crole%3Dg",
        "postgres://h/d?options=-c+search_path%3Dpublic+-crole%3Dg",
        "postgres://h/d?search_path=public,extensions",
        "postgres://h/d?currentSchema=public%2Cextensions",
        "postgres://h/d?options=search_path",
    };
    for (size_t i = 0; i < sizeof urls / sizeof urls[0]; i++) {
        struct loaded l;
        load_store(&l, urls[i], nullptr);
        if (l.report.warnings.count != 0) {
            fail_msg("%s: %s", urls[i], l.report.warnings.lines[0]);
        }
        unload(&l);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_warning_has_the_url_to_use),
        cmocka_unit_test(an_unusable_value_is_not_shown),
        cmocka_unit_test(an_option_can_settle_the_place),
        cmocka_unit_test(no_warning_if_other_drivers_use_the_same_place),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
