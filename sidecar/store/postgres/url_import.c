#include "store/postgres/url_import.h"

#include "base/memory.h"
#include "store/postgres/url.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#define BLANKS " \t\r\n"
#define NAME_LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
constexpr int NAME_SIZE = 48;

/* Every setting becomes a parameter of the URL, where pg_url_translate() judges it. Of two with one
 * name, libpq takes the last. */
struct builder {
    struct url_text *url;
    struct error *error;
    const char *separator; /* before the next parameter */
    const char *given_url; /* that of the command, with which `url` starts; NULL: none */
    bool has_host, has_ca;
    bool wants_system_cas; /* unless it has a CA */
};

static void add(struct builder *builder, const char *name, const char *value) {
    url_text_add(builder->url, "%s%s=", builder->separator, name);
    url_text_add_encoded(builder->url, value);
    builder->separator = "&";
}

static const char *translate(const char *word, const char *const (*table)[2], size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (strcasecmp(word, table[i][0]) == 0) {
            return table[i][1];
        }
    }
    return word;
}

static const char *libpq_name(const char *name) {
    static const char *const names[][2] = {
        {"server", "host"},
        {"datasource", "host"},
        {"database", "dbname"},
        {"userid", "user"},
        {"username", "user"},
        {"uid", "user"},
        {"pwd", "password"},
        {"rootcertificate", "sslrootcert"},
        {"sslcertificate", "sslcert"},
        {"applicationname", "application_name"},
        {"channelbinding", "channel_binding"},
    };
    return translate(name, names, sizeof names / sizeof names[0]);
}

/* Npgsql's values of sslmode and channel_binding. */
static const char *libpq_mode(const char *mode) {
    static const char *const modes[][2] = {
        {"Disable", "disable"}, {"Allow", "allow"},        {"Prefer", "prefer"},
        {"Require", "require"}, {"VerifyCA", "verify-ca"}, {"VerifyFull", "verify-full"},
    };
    return translate(mode, modes, sizeof modes / sizeof modes[0]);
}

static bool set_host(struct builder *builder, const char *value) {
    const char *colon = strchr(value, ':');
    builder->has_host = true;
    if (!url_import_check_hosts(value, strlen(value), builder->error)) {
        return false;
    }
    if (colon == nullptr || colon != strrchr(value, ':') || strchr(value, ',') != nullptr) {
        add(builder, "host", value);
        return true;
    }
    char *host = memory_text_part(value, (size_t)(colon - value));
    add(builder, "host", host);
    add(builder, "port", colon + 1);
    memory_free_secret(host);
    return true;
}

/* `name` is in lower case. A NULL or empty value sets nothing. */
static bool set(struct builder *builder, const char *name, const char *value) {
    if (value == nullptr || value[0] == '\0') {
        return true;
    }
    name = libpq_name(name);
    const char *url = builder->given_url;
    if (url != nullptr && strcmp(name, "password") != 0 && strncmp(name, "ssl", 3) != 0) {
        error_set(builder->error, "has a URL and other settings beside it; give only the URL");
        return false;
    }
    if (url != nullptr && pg_url_sets(url, name)) {
        return true; /* as for psql, the URL decides */
    }
    /* Messages show these two. */
    if ((strcmp(name, "dbname") == 0 || strcmp(name, "user") == 0) &&
        (strchr(value, '=') != nullptr || strstr(value, "://") != nullptr)) {
        error_set(builder->error,
                  "has a database or user with = or :// in its name; separate all settings in "
                  "the same way, or write a postgres:// URL");
        return false;
    }
    if (strcmp(name, "host") == 0) {
        return set_host(builder, value);
    }
    builder->has_host |= strcmp(name, "hostaddr") == 0 || strcmp(name, "service") == 0;
    builder->has_ca |= strcmp(name, "sslrootcert") == 0;
    if (strcmp(name, "sslmode") == 0 || strcmp(name, "channel_binding") == 0) {
        builder->wants_system_cas |= strcasecmp(value, "VerifyFull") == 0;
        value = libpq_mode(value);
    }
    add(builder, name, value);
    return true;
}

/* --- NAME=VALUE, separated by blanks (libpq) or by semicolons (Npgsql, PDO) ------------------- */

/* Reads "Ssl Mode = " as "sslmode". Returns what follows, or NULL if there is no such name. */
static const char *read_name(const char *at, bool semicolons, char name[NAME_SIZE]) {
    size_t size = strspn(at, semicolons ? NAME_LETTERS " " : NAME_LETTERS);
    const char *equals = at + size + strspn(at + size, " \t");
    if (size == 0 || size >= NAME_SIZE || *equals != '=') {
        return nullptr;
    }
    for (size_t i = 0; i < size; i++) {
        if (at[i] != ' ') {
            *name++ = (char)tolower((unsigned char)at[i]);
        }
    }
    *name = '\0';
    return equals + 1 + strspn(equals + 1, " \t");
}

/* These return what follows the value, or NULL if a quote is not closed. */
static const char *read_libpq_value(const char *at, char *value) {
    bool quoted = *at == '\'';
    for (at += quoted ? 1 : 0; *at != '\0' && strchr(quoted ? "'" : BLANKS, *at) == nullptr; at++) {
        at += at[0] == '\\' && at[1] != '\0' ? 1 : 0;
        *value++ = *at;
    }
    *value = '\0';
    if (!quoted) {
        return at;
    }
    return *at == '\'' ? at + 1 : nullptr;
}

static const char *read_npgsql_value(const char *at, char *value) {
    if (*at != '\'' && *at != '"') {
        size_t size = strcspn(at, ";");
        const char *end = at + size;
        while (size > 0 && strchr(BLANKS, at[size - 1]) != nullptr) {
            size--;
        }
        memcpy(value, at, size);
        value[size] = '\0';
        return end;
    }
    char quote = *at++;
    for (; *at != '\0' && (at[0] != quote || at[1] == quote); at++) {
        at += *at == quote ? 1 : 0; /* a doubled quote is one */
        *value++ = *at;
    }
    *value = '\0';
    return *at == quote ? at + 1 : nullptr;
}

static bool has_semicolons(const char *text) {
    const char *value = text + strcspn(text, "=");
    value += strspn(value, "= ");
    return value[strcspn(value, ";" BLANKS)] == ';';
}

static bool is_settings(const char *text) {
    char name[NAME_SIZE];
    return read_name(text, has_semicolons(text), name) != nullptr;
}

static bool add_settings(struct builder *builder, const char *text) {
    bool semicolons = has_semicolons(text);
    size_t size = strlen(text) + 1;
    char *value = memory_zeroed(1, size);
    bool valid = true;
    while (valid && *text != '\0') {
        char name[NAME_SIZE];
        text = read_name(text, semicolons, name);
        if (text != nullptr) {
            text = semicolons ? read_npgsql_value(text, value) : read_libpq_value(text, value);
        }
        if (text == nullptr) {
            error_set(builder->error,
                      "has a setting that is not NAME=VALUE; replace any "
                      "placeholder, and put a value with %s in single quotes",
                      semicolons ? "a semicolon" : "spaces");
            valid = false;
        } else {
            valid = set(builder, name, value);
            text += strspn(text, semicolons ? ";" BLANKS : BLANKS);
        }
    }
    explicit_bzero(value, size);
    memory_free_secret(value);
    return valid;
}

/* --- psql ------------------------------------------------------------------------------------- */

enum { HOST, PORT, USER, DATABASE, VARIABLE };
static const struct url_import_option options[] = {
    [HOST] = {"-h --host", true, nullptr},
    [PORT] = {"-p --port", true, nullptr},
    [USER] = {"-U --username --user", true, nullptr},
    [DATABASE] = {"-d --dbname", true, nullptr},
    [VARIABLE] = {"-v --set --variable", true, nullptr},
    {"-W --password -w --no-password -X", false, nullptr},
};
constexpr size_t OPTIONS = sizeof options / sizeof options[0];

static bool add_variables(struct builder *builder, const struct url_import *paste) {
    static const char *const names[][2] = {
        {"PGHOST", "host"},
        {"PGHOSTADDR", "hostaddr"},
        {"PGSERVICE", "service"},
        {"PGPORT", "port"},
        {"PGUSER", "user"},
        {"PGDATABASE", "dbname"},
        {"PGPASSWORD", "password"},
        {"PGSSLMODE", "sslmode"},
        {"PGSSLROOTCERT", "sslrootcert"},
        {"PGSSLCERT", "sslcert"},
        {"PGSSLKEY", "sslkey"},
        {"PGSSLCRL", "sslcrl"},
        {"PGSSLCRLDIR", "sslcrldir"},
        {"PGCHANNELBINDING", "channel_binding"},
        {"PGOPTIONS", "options"},
    };
    bool valid = true;
    for (size_t i = 0; valid && i < sizeof names / sizeof names[0]; i++) {
        valid = set(builder, names[i][1], url_import_variable(paste, names[i][0]));
    }
    return valid;
}

/* psql makes nothing of these, but providers ask for TLS in this way. */
static bool add_tls_variables(struct builder *builder, const struct url_import *paste) {
    return set(builder, "sslmode", url_import_find_value(paste, &options[VARIABLE], "sslmode=")) &&
           set(builder, "sslrootcert",
               url_import_find_value(paste, &options[VARIABLE], "sslrootcert="));
}

static bool add_command(struct builder *builder, const struct url_import *paste) {
    const char *values[OPTIONS] = {nullptr};
    struct url_import_operands operands;
    if (!url_import_read_arguments(paste, options, OPTIONS, values, &operands, builder->error)) {
        return false;
    }
    size_t used = 0;
    if (values[DATABASE] == nullptr && used < operands.count) {
        values[DATABASE] = operands.words[used++];
    }
    if (values[USER] == nullptr && used < operands.count) {
        values[USER] = operands.words[used++];
    }
    if (used < operands.count) {
        error_set(builder->error, "has words that belong to no option; replace any placeholder, "
                                  "and put a value with spaces in quotes");
        return false;
    }
    const char *database = values[DATABASE] != nullptr ? values[DATABASE] : "";
    bool has_url = pg_url_claims(database);
    builder->given_url = has_url ? database : nullptr;
    builder->separator = has_url && pg_url_has_query(database) ? "&" : "?";
    url_text_add(builder->url, "%s", has_url ? database : "postgresql:///");
    if (!add_variables(builder, paste) || !set(builder, "host", values[HOST]) ||
        !set(builder, "port", values[PORT]) || !set(builder, "user", values[USER]) ||
        !add_tls_variables(builder, paste)) {
        return false;
    }
    if (has_url) {
        return true;
    }
    return is_settings(database) ? add_settings(builder, database)
                                 : set(builder, "dbname", database);
}

/* --- What is not an address of PostgreSQL ----------------------------------------------------- */

/* PROJECT:REGION:INSTANCE, where a region is like europe-west1. */
static bool is_cloud_sql_name(const char *text) {
    const char *first = strchr(text, ':');
    const char *last = strrchr(text, ':');
    return text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-:")] == '\0' && first != last &&
           isdigit((unsigned char)last[-1]) &&
           memchr(first, '-', (size_t)(last - first)) != nullptr;
}

static enum url_import_result explain_other(const char *text, struct error *error) {
    if (strncmp(text, "prisma+postgres://", strlen("prisma+postgres://")) == 0 ||
        strncmp(text, "prisma://", strlen("prisma://")) == 0) {
        error_set(error, "is for Prisma's HTTP proxy; use the direct connection string, which "
                         "starts with postgres://");
        return IMPORT_BAD;
    }
    if (is_cloud_sql_name(text)) {
        error_set(error, "is the name of a Cloud SQL instance; write postgres://USER@HOST/DATABASE "
                         "with its IP address, or with that of the Cloud SQL Auth Proxy");
        return IMPORT_BAD;
    }
    return IMPORT_FOREIGN;
}

enum url_import_result pg_url_import(const struct url_import *paste, struct url_text *url,
                                     struct error *error) {
    static const char pdo[] = "pgsql:";
    struct builder builder = {.url = url, .error = error, .separator = "?"};
    bool only_variables =
        paste->command == paste->count && url_import_variable(paste, "PGHOST") != nullptr;
    if (only_variables || url_import_runs(paste, "psql")) {
        return add_command(&builder, paste) ? IMPORT_DONE : IMPORT_BAD;
    }
    const char *text = paste->text;
    text += strncmp(text, pdo, sizeof pdo - 1) == 0 ? sizeof pdo - 1 : 0;
    if (!is_settings(text)) {
        return explain_other(paste->text, error);
    }
    url_text_add(url, "postgresql:///");
    bool valid = add_settings(&builder, text);
    if (builder.wants_system_cas && !builder.has_ca) {
        add(&builder, "sslrootcert", "system");
    }
    if (!builder.has_host) {
        return IMPORT_FOREIGN;
    }
    return valid ? IMPORT_DONE : IMPORT_BAD;
}
