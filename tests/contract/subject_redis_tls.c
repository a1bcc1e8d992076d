#include "redis_subject.h"

#include "../unit/net/tls_kit.h"

/* Redis over TLS, with a certificate for each side. */

static struct tls_identity ca, server_identity, client_identity;

static void make_identities(struct contract_space *space) {
    struct tls_plan plans[] = {
        {.file = "ca"}, {.file = "server", .names = "IP:127.0.0.1"}, {.file = "client"}};
    ca = tls_kit_issue(nullptr, &plans[0]);
    server_identity = tls_kit_issue(&ca, &plans[1]);
    client_identity = tls_kit_issue(&ca, &plans[2]);
    struct tls_files files = {.paths = {[TLS_CA] = ca.certificate_path,
                                        [TLS_CERTIFICATE] = client_identity.certificate_path,
                                        [TLS_KEY] = client_identity.key_path}};
    struct tls_finding finding;
    space->access.tls = tls_create(&files, &finding);
}

#undef stop /* a macro of cmocka 2 */

static void stop(struct contract_space *space) {
    if (space->data != nullptr) {
        redis_server_stop(space->data);
    }
    tls_destroy(space->access.tls);
    tls_kit_free(&ca);
    tls_kit_free(&server_identity);
    tls_kit_free(&client_identity);
    tls_kit_finish();
}

static bool start(struct contract_space *space, char *why, size_t why_size) {
    static char port[8]; /* static, because a restart reuses the arguments */
    make_identities(space);
    const char *const options[] = {"--tls-port",
                                   port,
                                   "--tls-cert-file",
                                   server_identity.certificate_path,
                                   "--tls-key-file",
                                   server_identity.key_path,
                                   "--tls-ca-cert-file",
                                   ca.certificate_path,
                                   "--tls-auth-clients",
                                   "yes",
                                   nullptr};
    unsigned number = redis_server_free_port();
    snprintf(port, sizeof port, "%u", number);
    space->data = redis_server_start(options);
    if (space->data == nullptr) {
        snprintf(why, why_size, "cannot start redis-server with TLS");
        stop(space);
        return false;
    }
    snprintf(space->url, sizeof space->url, "rediss://127.0.0.1:%u/3", number);
    return true;
}

const struct contract_subject contract_subject =
    REDIS_SUBJECT("redis over TLS", .standalone = true);
