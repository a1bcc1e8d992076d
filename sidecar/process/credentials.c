#include "process/credentials.h"

#include "base/clock.h"
#include "base/log.h"
#include "base/memory.h"
#include "config/spelling.h"
#include "net/trust.h"
#include "store/store.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

constexpr int FAILED_LOG_EVERY_MS = 10000;
constexpr int TLS_POLL_MS = 2000;
constexpr int TLS_SETTLE_MS = 100; /* files that change together are read once */
constexpr int64_t TLS_RETRY_NS = 10 * NS_PER_S;
/* After all forms of a password were refused, it stays as written for this long. */
constexpr int64_t FORMS_PAUSE_NS = 10 * NS_PER_S;

/* What the thread has read. */
struct reading {
    bool wants_secrets, wants_tls;
    struct config_secrets secrets;
    bool changed;         /* they differ from the current ones */
    struct error problem; /* one of their files cannot be read; empty: all can */
    struct tls *tls;      /* NULL: not needed, or `finding` says what is wrong */
    bool tls_failed;
    struct tls_finding finding;
};

struct credentials {
    uv_loop_t *loop;
    struct config *config;
    const struct store_type *type;
    struct store *store; /* NULL: not open, or closing */
    struct tls *tls;     /* NULL: the URL has not used TLS so far */

    uv_timer_t tls_timer;        /* only with `tls`; starts the thread, which checks the files */
    struct stat seen[TLS_FILES]; /* before the files were last read; belongs to the thread */
    int64_t tls_retry_ns;        /* BOOTTIME at which even unchanged files are read again */

    uv_work_t work;
    bool running;
    bool all;   /* the thread runs because of SIGHUP */
    bool again; /* SIGHUP arrived while the thread was running */
    struct reading reading;
    struct log_limit failed_limit;

    bool refused;          /* the store has refused a login, and the secrets are yet to be read */
    bool maybe_refused;    /* the same, but the error may have another cause */
    size_t form;           /* of the password in use, see password_forms(); 0: as written */
    char *other_password;  /* that form; NULL: as written, or nothing is left */
    int64_t forms_next_ns; /* BOOTTIME until which it stays as written */
    bool padded_logged;
};

static bool uses_tls(const char *url) {
    struct store_url parsed;
    store_show_url(url, &parsed);
    return parsed.tls;
}

static const char *password_file(const struct config *config, const char *url) {
    if (config->store_password_file != nullptr || config->store_password != nullptr) {
        return config->store_password_file;
    }
    struct store_url parsed;
    store_show_url(url, &parsed);
    return parsed.password ? config->store_file : nullptr;
}

/* --- In the thread ---------------------------------------------------------------------------- */

static bool differ(const char *a, const char *b) {
    return a == nullptr || b == nullptr ? a != b : strcmp(a, b) != 0;
}

/* Call it before the files are read, so that a change during the read shows next time. uv_fs_poll
 * would miss such a change at the start, and libuv 1.45 to 1.48 spin after each of its polls. */
static bool tls_files_have_changed(struct credentials *credentials) {
    struct tls_files files = config_tls(credentials->config);
    bool changed = false;
    if (files.paths[TLS_CA] == nullptr) {
        files.paths[TLS_CA] = trust_system_file();
    }
    for (size_t i = 0; i < TLS_FILES; i++) {
        struct stat now = {}, *seen = &credentials->seen[i];
        if (files.paths[i] != nullptr) {
            stat(files.paths[i], &now);
        }
        changed |= now.st_ino != seen->st_ino || now.st_size != seen->st_size ||
                   memcmp(&now.st_mtim, &seen->st_mtim, sizeof now.st_mtim) != 0 ||
                   memcmp(&now.st_ctim, &seen->st_ctim, sizeof now.st_ctim) != 0;
        *seen = now;
    }
    return changed;
}

/* The loop thread changes neither `config` nor `tls` until this has returned. */
static void on_work(uv_work_t *work) {
    struct credentials *credentials = work->data;
    const struct config *config = credentials->config;
    struct reading *reading = &credentials->reading;
    struct tls_files files = config_tls(config);
    const char *url = config->store_url;
    if (reading->wants_secrets) {
        (void)config_read_secrets(config, &reading->secrets, &reading->problem);
        reading->changed = differ(reading->secrets.url, config->store_url) ||
                           differ(reading->secrets.user, config->store_user) ||
                           differ(reading->secrets.password, config->store_password) ||
                           differ(reading->secrets.sentinel_user, config->sentinel_user) ||
                           differ(reading->secrets.sentinel_password, config->sentinel_password);
        url = reading->secrets.url;
    }
    bool first = reading->changed && credentials->tls == nullptr;
    if (uses_tls(url) && tls_files_have_changed(credentials) && credentials->tls != nullptr) {
        uv_sleep(TLS_SETTLE_MS);
        tls_files_have_changed(credentials);
        reading->wants_tls = true;
    }
    if ((reading->wants_tls || first) && uses_tls(url)) {
        reading->tls = tls_create(&files, &reading->finding);
        reading->tls_failed = reading->tls == nullptr;
    }
}

/* --- Noticing new TLS files ------------------------------------------------------------------- */

static void start(struct credentials *credentials);

static void on_tls_timer(uv_timer_t *timer) {
    struct credentials *credentials = timer->data;
    if (!credentials->running) {
        start(credentials);
    }
}

/* --- Using what was read ---------------------------------------------------------------------- */

static void log_failed(struct credentials *credentials, const char *error, const char *comment) {
    uint64_t suppressed = 0;
    /* The store may refuse a login every second. */
    if (credentials->all ||
        log_allow(&credentials->failed_limit, FAILED_LOG_EVERY_MS, &suppressed)) {
        log_event(LOG_ERROR, "reload-failed", LOG_TEXT("error", error),
                  LOG_TEXT("comment", comment), LOG_NUMBER("suppressed", suppressed));
    }
}

static void install_tls(struct credentials *credentials, struct tls *tls) {
    credentials->tls_retry_ns = NEVER_NS;
    if (credentials->tls != nullptr) {
        tls_replace(credentials->tls, tls);
    } else {
        credentials->tls = tls;
        uv_timer_init(credentials->loop, &credentials->tls_timer);
        credentials->tls_timer.data = credentials;
        uv_timer_start(&credentials->tls_timer, on_tls_timer, TLS_POLL_MS, TLS_POLL_MS);
    }
}

static void use_tls(struct credentials *credentials, struct reading *reading) {
    struct error text;
    if (reading->tls_failed) {
        config_tls_problem(credentials->config, &reading->finding, &text);
        log_failed(credentials, text.text, "the old TLS files stay in use");
        /* The cause may pass although the files don't change, as a lack of descriptors does. */
        credentials->tls_retry_ns = clock_now().boot_ns + TLS_RETRY_NS;
    }
    if (reading->tls == nullptr) {
        return;
    }
    if (reading->finding.key_exposed) {
        config_tls_exposed(credentials->config, &text);
        log_event(LOG_WARN, "configuration", LOG_TEXT("text", text.text));
    }
    install_tls(credentials, reading->tls);
    reading->tls = nullptr;
}

static bool pass_on(struct credentials *credentials, struct config_secrets *secrets,
                    struct error *error) {
    assert(credentials->type != nullptr);
    struct store_access fresh = {.url = secrets->url,
                                 .user = secrets->user,
                                 .password = secrets->password,
                                 .password_file = password_file(credentials->config, secrets->url),
                                 .sentinel_user = secrets->sentinel_user,
                                 .sentinel_password = secrets->sentinel_password,
                                 .tls = credentials->tls};
    const struct store_type *type = store_for_url(fresh.url, error);
    if (type != nullptr && type != credentials->type) {
        error_set(error, "is for another kind of store; restart gavel to use it");
    }
    if (type != credentials->type || !store_reload(credentials->store, &fresh, error)) {
        return false;
    }
    config_swap_secrets(credentials->config,
                        secrets); /* the old strings are freed with `secrets` */
    memory_free_secret(credentials->other_password);
    credentials->other_password = nullptr;
    credentials->form = 0;
    credentials->forms_next_ns = 0;
    return true;
}

/* A password may end in a blank or a quote, so it is first used as written. Most often, though, an
 * editor or an environment file has added what is around it. */
constexpr int PASSWORD_FORMS = 3;
static void password_forms(const char *written, struct span forms[PASSWORD_FORMS]) {
    forms[0] = span_of(written);
    forms[1] = value_trim_lines(written);
    forms[2] = value_trim(written);
}

static bool has_other_password(const struct credentials *credentials) {
    const char *written = credentials->config->store_password;
    return written != nullptr && value_trim(written).length < strlen(written) &&
           (credentials->form > 0 || clock_now().boot_ns >= credentials->forms_next_ns);
}

static void use_other_password(struct credentials *credentials) {
    struct span forms[PASSWORD_FORMS];
    struct error text;
    password_forms(credentials->config->store_password, forms);
    size_t form = credentials->form + 1;
    while (form < PASSWORD_FORMS && forms[form].length == forms[form - 1].length) {
        form++;
    }
    if (form == PASSWORD_FORMS) {
        form = 0;
        credentials->forms_next_ns = clock_now().boot_ns + FORMS_PAUSE_NS;
    }
    char *other = form > 0 && forms[form].length > 0
                      ? memory_text_part(forms[form].text, forms[form].length)
                      : nullptr;
    struct store_access fresh = credentials_current(credentials);
    fresh.password = form > 0 ? other : fresh.password;
    if (!store_reload(credentials->store, &fresh, &text)) {
        memory_free_secret(other);
        return;
    }
    memory_free_secret(credentials->other_password);
    credentials->other_password = other;
    credentials->form = form;
    if (!credentials->padded_logged) {
        credentials->padded_logged = true;
        config_password_padded(credentials->config, &text);
        log_event(LOG_WARN, "configuration", LOG_TEXT("text", text.text));
    }
}

/* The store may have gone back from this URL to the one before. */
static void use_again(struct credentials *credentials) {
    struct error ignored;
    struct store_access same = credentials_current(credentials);
    same.password = credentials->form > 0 ? credentials->other_password : same.password;
    (void)store_reload(credentials->store, &same, &ignored);
}

static void use_secrets(struct credentials *credentials, struct reading *reading) {
    struct error error;
    struct error text;
    struct store_url url;
    bool good = reading->problem.text[0] == '\0';
    if (!good) {
        log_failed(credentials, reading->problem.text, "");
    }
    if (reading->changed && uses_tls(reading->secrets.url) && credentials->tls == nullptr) {
        return; /* reported by use_tls() */
    }
    if (!good && differ(reading->secrets.url, credentials->config->store_url)) {
        return; /* a server must not get the password for another one */
    }
    if (reading->changed && !pass_on(credentials, &reading->secrets, &error)) {
        error_set(&text, "--store-file: the URL %.380s", error.text);
        log_failed(credentials, text.text, "the old URL, user and password stay in use");
        return;
    }
    if (good && !reading->changed && credentials->all) {
        use_again(credentials);
    }
    if (good && (credentials->all || reading->changed)) {
        log_event(LOG_INFO, "reloaded", LOG_TEXT("what", "secrets"),
                  LOG_TEXT("why", credentials->all ? "" : "the store rejected the old ones"),
                  LOG_TEXT("store", store_show_url(credentials->config->store_url, &url)));
    }
}

static void on_read(uv_work_t *work, int status) {
    struct credentials *credentials = work->data;
    struct reading reading = credentials->reading;
    bool refused = credentials->refused && reading.wants_secrets && !reading.changed;
    credentials->running = false;
    credentials->refused = credentials->refused && !reading.wants_secrets;
    memset(&credentials->reading, 0, sizeof credentials->reading);
    if (status == 0 && credentials->store != nullptr) {
        bool loaded = reading.tls != nullptr;
        use_tls(credentials, &reading);
        if (reading.wants_secrets) {
            use_secrets(credentials, &reading);
        }
        if (refused && has_other_password(credentials)) {
            use_other_password(credentials);
        }
        if (loaded && reading.wants_tls) {
            log_event(LOG_INFO, "reloaded", LOG_TEXT("what", "TLS files"),
                      LOG_TEXT("why", credentials->all ? "" : "they have changed"));
        }
    }
    tls_destroy(reading.tls);
    config_secrets_finish(&reading.secrets);
    credentials->all = credentials->again;
    credentials->again = false;
    if (credentials->all || credentials->refused || credentials->maybe_refused) {
        start(credentials);
    }
}

static void start(struct credentials *credentials) {
    assert(!credentials->running);
    if (credentials->store == nullptr) {
        return;
    }
    credentials->running = true;
    credentials->reading.wants_secrets =
        credentials->all || credentials->refused || credentials->maybe_refused;
    credentials->reading.wants_tls =
        credentials->all || clock_now().boot_ns >= credentials->tls_retry_ns;
    credentials->maybe_refused = false;
    credentials->work.data = credentials;
    int status = uv_queue_work(credentials->loop, &credentials->work, on_work, on_read);
    assert(status == 0);
}

void credentials_reload(struct credentials *credentials) {
    if (credentials->running) {
        credentials->again = true; /* the files may have changed since they were read */
        return;
    }
    credentials->all = true;
    start(credentials);
}

bool credentials_refused(struct credentials *credentials) {
    if (!config_has_secret_files(credentials->config) && !has_other_password(credentials)) {
        return false;
    }
    credentials->refused = true;
    if (!credentials->running) {
        start(credentials);
    }
    return true;
}

void credentials_maybe_refused(struct credentials *credentials) {
    credentials->maybe_refused = config_has_secret_files(credentials->config);
    if (credentials->maybe_refused && !credentials->running) {
        start(credentials);
    }
}

/* --- Create and free -------------------------------------------------------------------------- */

struct credentials *credentials_create(uv_loop_t *loop, struct config *config,
                                       struct error *error) {
    struct credentials *credentials = memory_zeroed(1, sizeof *credentials);
    struct tls_files files = config_tls(config);
    struct tls_finding finding;
    credentials->loop = loop;
    credentials->config = config;
    credentials->tls_retry_ns = NEVER_NS;
    credentials->type = store_for_url(config->store_url, error);
    assert(credentials->type != nullptr);
    if (uses_tls(config->store_url)) {
        tls_files_have_changed(credentials);
        struct tls *tls = tls_create(&files, &finding);
        if (tls == nullptr) {
            config_tls_problem(config, &finding, error);
            free(credentials);
            return nullptr;
        }
        install_tls(credentials, tls);
    }
    return credentials;
}

struct store_access credentials_current(const struct credentials *credentials) {
    return (struct store_access){
        .url = credentials->config->store_url,
        .user = credentials->config->store_user,
        .password = credentials->config->store_password,
        .password_file = password_file(credentials->config, credentials->config->store_url),
        .sentinel_user = credentials->config->sentinel_user,
        .sentinel_password = credentials->config->sentinel_password,
        .tls = credentials->tls};
}

void credentials_set_store(struct credentials *credentials, struct store *store) {
    assert(credentials->store == nullptr && store != nullptr);
    credentials->store = store;
}

void credentials_close(struct credentials *credentials) {
    credentials->store = nullptr;
    if (credentials->tls != nullptr) {
        uv_close((uv_handle_t *)&credentials->tls_timer, nullptr);
    }
}

void credentials_free(struct credentials *credentials) {
    assert(credentials->store == nullptr && !credentials->running);
    memory_free_secret(credentials->other_password);
    tls_destroy(credentials->tls);
    free(credentials);
}
