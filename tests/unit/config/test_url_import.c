/* Connection strings in the forms that providers and tools show them. Nothing connects. */
#include "config_kit.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SECRET "Qzxv"

static void load_text(struct loaded *loaded, const char *text) {
    char *entry;
    assert_true(asprintf(&entry, "GAVEL_STORE=%s", text) > 0);
    load(loaded, WORDS("--election=a"), WORDS(entry));
    free(entry);
}

/* Each row has a text, and the URL as the status shows it. */
static void assert_accepted(const char *const (*rows)[2], size_t count) {
    for (size_t i = 0; i < count; i++) {
        struct loaded l;
        struct store_url url;
        load_text(&l, rows[i][0]);
        if (l.result != CONFIG_GOOD) {
            fail_msg("%s: %s", rows[i][0], l.report.errors.lines[0]);
        }
        assert_string_equal(store_show_url(l.config.store_url, &url), rows[i][1]);
        assert_int_equal(strstr(rows[i][0], SECRET) != nullptr,
                         strstr(l.config.store_url, SECRET) != nullptr);
        unload(&l);
    }
}

static void redis_strings_work(void **) {
    static const char *const rows[][2] = {
        /* Azure */
        {"c.example:6380,password=Qzxv/a+b=,ssl=True,abortConnect=False",
         "rediss://:***@c.example:6380/0"},
        {"c.example,ssl=true, user=app,password=Qzxv,defaultDatabase=2",
         "rediss://app:***@c.example:6380/2"},
        {"redis:6379,password=Qzxv,ssl=False", "redis://:***@redis:6379/0"},
        {"a:26379,b:26379,serviceName=m", "redis+sentinel://a:26379,b:26379/m/0"},
        /* Upstash, Redis Cloud */
        {"redis-cli --tls -u redis://default:Qzxv@c.example:6379",
         "rediss://default:***@c.example:6379/0"},
        {"$ redis-cli -u redis://default:Qzxv@c.example:12000",
         "redis://default:***@c.example:12000/0"},
        {"REDIS_URL=\"rediss://default:Qzxv@c.example:6379\"",
         "rediss://default:***@c.example:6379/0"},
        /* ElastiCache, DigitalOcean, Render, Heroku */
        {"src/valkey-cli -c -h c.example --tls \\\n -a 'Qzxv $x' -p 6379 PING",
         "rediss://:***@c.example:6379/0"},
        {"redli --tls -h c.example -a Qzxv -p 25061", "rediss://:***@c.example:25061/0"},
        {"REDISCLI_AUTH=Qzxv redis-cli --user red-1 -h c.example -p 6379 --tls",
         "rediss://red-1:***@c.example:6379/0"},
        {"rediss://:Qzxv@c.example:8000?ssl_cert_reqs=none", "rediss://:***@c.example:8000/0"},
        {"redis-cli -h ::1 -n 3", "redis://[::1]:6379/3"},
    };
    assert_accepted(rows, sizeof rows / sizeof rows[0]);
}

static void postgres_strings_work(void **) {
    static const char *const rows[][2] = {
        /* Neon */
        {"psql 'postgresql://u:Qzxv@db.example/d?sslmode=require&channel_binding=require'",
         "postgres://u:***@db.example/d?sslmode=require&channel_binding=require"},
        {"DATABASE_URL_UNPOOLED='postgresql://u:Qzxv@db.example/d'",
         "postgres://u:***@db.example/d"},
        {"Host=db.example;Database=d;Username=u;Password=Qzxv;SSL Mode=VerifyFull;Channel "
         "Binding=Require",
         "postgres://u:***@db.example/"
         "d?sslmode=verify-full&sslrootcert=system&channel_binding=require"},
        /* Supabase */
        {"postgres://postgres.ref:Qzxv@db.example:6543/postgres?sslmode=require&supa=base-pooler.x",
         "postgres://postgres.ref:***@db.example:6543/postgres?sslmode=require"},
        {"psql -h db.example -p 5432 -d postgres -U postgres",
         "postgres://postgres@db.example:5432/postgres"},
        {"jdbc:postgresql://db.example:5432/d?user=u&password=Qzxv",
         "postgres://u:***@db.example:5432/d"},
        /* Azure */
        {"host=db.example port=5432 dbname=d user=u@srv password='Qzxv \\'x' sslmode=require",
         "postgres://u%40srv:***@db.example:5432/d?sslmode=require"},
        {"Server=db.example;Database=d;Port=5432;User Id=u;Password=Qzxv;Ssl Mode=Require;Trust "
         "Server Certificate=true;",
         "postgres://u:***@db.example:5432/d?sslmode=require"},
        {"Host=a:1,b:2;Database=d", "postgres://a:1,b:2/d"},
        {"Host=a,b:2;Database=d", "postgres://a,b:2/d"},
        {"Host=a:1,b;Port=3;Database=d", "postgres://a:1,b:3/d"},
        {"Port=3;Host=/run/pg:1,b:2;Database=d", "postgres:///run/pg:1:3,b:2/d"},
        {"Host=::1,::2;Database=d", "postgres://[::1],[::2]/d"},
        {"Host=[::1]:1,[::2]:2;Database=d", "postgres://[::1]:1,[::2]:2/d"},
        {"export PGHOST=db.example\nexport PGUSER=u\nexport PGDATABASE=d\nexport "
         "PGPASSWORD=\"Qzxv\"",
         "postgres://u:***@db.example/d"},
        /* RDS, Cloud SQL */
        {"psql --host=db.example --port=5432 --username=u --password --dbname=d",
         "postgres://u@db.example:5432/d"},
        {"psql \"sslmode=verify-ca sslrootcert=ca.pem hostaddr=192.0.2.1 user=u dbname=d\"",
         "postgres://u@192.0.2.1/d?sslmode=verify-ca&sslrootcert=ca.pem"},
        /* DigitalOcean, Render */
        {"PGPASSWORD=Qzxv psql -U u -h db.example -p 25060 -d d --set=sslmode=require",
         "postgres://u:***@db.example:25060/d?sslmode=require"},
        {"username = u\npassword = Qzxv\nhost = db.example\nport = 25060\ndatabase = d",
         "postgres://u:***@db.example:25060/d"},
        {"PGPASSWORD=Qzxv psql -h db.example -U u d", "postgres://u:***@db.example/d"},
        {"PGPASSWORD=Qzxv psql postgres://u@db.example/d", "postgres://u:***@db.example/d"},
        {"pgsql:host=db.example:5433;dbname=d", "postgres://db.example:5433/d"},
    };
    assert_accepted(rows, sizeof rows / sizeof rows[0]);
}

static void etcd_strings_work(void **) {
    static const char *const rows[][2] = {
        {"https://a:2379,https://b:2379", "etcd:https://a:2379,https://b:2379"},
        {"a:2379,b:2379", "etcd:http://a:2379,http://b:2379"},
        {"etcd:2379,b:2379", "etcd:http://etcd:2379,http://b:2379"},
        {"etcd:a:2379,b:2379", "etcd:http://a:2379,http://b:2379"},
        {"etcd:a:1, b:2", "etcd:http://a:1,http://b:2"},
        {"etcd://u:Qzxv@a:2379, b:2379", "etcd:http://u:***@a:2379,http://b:2379"},
        {"https://a:2379/, https://b:2379/", "etcd:https://a:2379,https://b:2379"},
        {"ETCDCTL_ENDPOINTS='a:1, b:2'", "etcd:http://a:1,http://b:2"},
        {"export ETCDCTL_ENDPOINTS=https://a:4001", "etcd:https://a:4001"},
        {"--endpoints=a:12379,a:22379", "etcd:http://a:12379,http://a:22379"},
        {"ETCDCTL_API=3 etcdctl --endpoints https://a:2379 --user root:Qzxv member list -w table",
         "etcd:https://root:***@a:2379"},
    };
    assert_accepted(rows, sizeof rows / sizeof rows[0]);
}

static void no_setting_is_lost(void **) {
    static const char *const rows[][2] = {
        {"psql -h h -d d --set=sslmode=require --set=sslrootcert=ca.pem",
         "postgres://h/d?sslmode=require&sslrootcert=ca.pem"},
        {"psql -h h -d d --set sslmode=verify-full -v ON_ERROR_STOP=1",
         "postgres://h/d?sslmode=verify-full"},
        {"PGSSLMODE=disable psql postgres://h/d?sslmode=verify-full --set=sslmode=require",
         "postgres://h/d?sslmode=verify-full"},
        {"PGSSLMODE=disable psql postgres://h/d?ssl=true", "postgres://h/d?sslmode=require"},
        {"PGSSLMODE=require psql postgres://u:Qzxv?@h/d", "postgres://u:***@h/d?sslmode=require"},
        {"redis-cli --tls -u REDIS://h", "rediss://h:6379/0"},
        {"redis-cli --tls -u valkeys://h", "rediss://h:6379/0"},
        {"redis-cli --tls -u redis+sentinel://h/m", "rediss+sentinel://h:26379/m/0"},
        {"h:1,tls=true,username=u,password=Qzxv,database=3", "rediss://u:***@h:1/3"},
    };
    assert_accepted(rows, sizeof rows / sizeof rows[0]);
}

static void passwords_keep_every_character(void **) {
    static const char *const rows[][2] = {
        {"redis-cli -a 'a b@/:%'\\''\"'", "redis://:a%20b%40%2F%3A%25'\"@127.0.0.1"},
        {"h:1,password=a/b+c==", "redis://:a%2Fb+c%3D%3D@h:1"},
        {"host=h dbname=d password='a &\\'\\\\'",
         "postgresql:///?host=h&dbname=d&password=a%20%26'\\"},
        {"Host=h;Password=\"a;\"\"b\";Database=d", "postgresql:///?host=h&password=a;\"b&dbname=d"},
        {"PGPASSWORD=old psql postgres://u:new@h/d", "postgres://u:new@h/d"},
        {"etcdctl --user u:a:b,c", "etcd://u:a%3Ab%2Cc@127.0.0.1"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct loaded l;
        load_text(&l, rows[i][0]);
        assert_good(&l);
        assert_string_equal(l.config.store_url, rows[i][1]);
        unload(&l);
    }
}

static void errors_name_the_cause(void **) {
    static char *const rows[][2] = {
        {"master.c.example:6379", "no scheme"},
        {"https://c.example:443", "etcd: or kubernetes: in front"},
        {"https://c.upstash.io", "REST API"},
        {"rediss://:Qzxv@c.example#insecure", "--tls-verify none"},
        {"redis://a:6379,b:6379", "one node"},
        {"a:6379,b:6379,password=Qzxv", "one node"},
        {"a:6379,password=x,Qzxv", "GAVEL_STORE_PASSWORD"},
        {"redis://default:<your Qzxv>@c.example", "placeholder"},
        {"redis://:Qzxv@c.example --tls", "options after the URL"},
        {"redis-cli -h c.example -a Qzxv --tls --insecure", "--tls-verify none"},
        {"redis-cli -h c.example --tls --cacert ca.pem", "--tls-ca FILE"},
        {"redis-cli -h c.example --tls --sni other", "--sni"},
        {"redis-cli -h <endpoint> -a Qzxv", "placeholder"},
        {"redis-cli -h c.example -a my Qzxv", "in quotes"},
        {"redis-cli -h c.example -Qzxv", "word number 4"},
        {"redis-cli -h c.example -a 'Qzxv", "not closed"},
        {"psql \"host=$RDSHOST dbname=d password=Qzxv\"", "shell variable"},
        {"psql -h other postgres://u:Qzxv@db.example/d", "only the URL"},
        {"host=db.example user=u password=Qzxv", "names no database"},
        {"host=db.example dbname=d password=my Qzxv", "single quotes"},
        {"host=db.example dbname=d password=my Qzxv=x", "does not know"},
        {"host=db.example dbname=d;password=Qzxv;sslmode=require", "in the same way"},
        {"psql -h db.example cockroachdb://u:Qzxv@db.example/d", "postgres:// URL"},
        {"ETCDCTL_INSECURE_TRANSPORT=false etcdctl --endpoints=a:2379", "https:// in front"},
        {"Server=<name>.example;Database=d;Password=Qzxv", "placeholder"},
        {"project:europe-west1:instance", "Cloud SQL"},
        {"prisma+postgres://proxy.example/?api_key=Qzxv", "direct connection string"},
        {"gcloud sql connect instance --user=u", "calls URL or URI"},
        {"DATABASE_URL=postgres://u:Qzxv@a/d\nDIRECT_URL=postgres://b/d", "one line"},
        {"redis+sentinel://a, b/main", "after a comma"},
        {"etcdctl --endpoints=https://a:2379 --cacert=ca.pem", "--tls-ca FILE"},
        {"8e9e05c52164694d, started, a, http://a:2380, http://a:2379, false", "client URLs"},
        {"a:2379 is healthy: successfully committed proposal: took = 2ms", "client URLs"},
        {"ETCD_INITIAL_CLUSTER=\"a=http://a:2380,b=http://b:2380\"", "peer URLs"},
        {"a=http://a:2380,b=http://b:2380", "peer URLs"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct loaded l;
        load_text(&l, rows[i][0]);
        if (!has_line(&l.report.errors, rows[i][1])) {
            fail_msg("%s: %s", rows[i][0],
                     l.report.errors.count > 0 ? l.report.errors.lines[0] : "accepted");
        }
        assert_false(has_line(&l.report.errors, "zxv") || has_line(&l.report.errors, "%20"));
        unload(&l);
    }
}

static void placeholder_for_the_password_causes_a_warning(void **) {
    struct loaded l;
    load_text(&l, "postgresql://postgres:[YOUR-PASSWORD]@db.example:5432/postgres");
    assert_true(has_line(&l.report.warnings, "placeholder for the password"));
    unload(&l);
}

static void file_is_converted_each_time(void **) {
    char flag[] = "--store-file=/tmp/gavel-test-XXXXXX";
    char *path = strchr(flag, '/');
    int file = mkstemp(path);
    struct loaded l;
    struct config_secrets secrets;
    struct error error;
    assert_true(dprintf(file, "h:1,password=old") > 0);
    load(&l, WORDS(flag, "--election=a"), NO_WORDS);
    assert_good(&l);
    assert_true(dprintf(file, "er\n") > 0);
    assert_true(config_read_secrets(&l.config, &secrets, &error));
    assert_string_equal(secrets.url, "redis://:older@h:1");
    config_secrets_finish(&secrets);
    unload(&l);
    assert_int_equal(close(file), 0);
    assert_int_equal(unlink(path), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(redis_strings_work),
        cmocka_unit_test(postgres_strings_work),
        cmocka_unit_test(etcd_strings_work),
        cmocka_unit_test(no_setting_is_lost),
        cmocka_unit_test(passwords_keep_every_character),
        cmocka_unit_test(errors_name_the_cause),
        cmocka_unit_test(placeholder_for_the_password_causes_a_warning),
        cmocka_unit_test(file_is_converted_each_time),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
