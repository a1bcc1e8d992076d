#include "tls_kit.h"

#include <ftw.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

constexpr int DAY_S = 86400;

static char folder[32];

const char *tls_kit_folder(void) {
    if (folder[0] == '\0') {
        strcpy(folder, "/tmp/gavel-tls-XXXXXX");
        assert_non_null(mkdtemp(folder));
    }
    return folder;
}

static int remove_one(const char *path, const struct stat *, int, struct FTW *) {
    return remove(path);
}

void tls_kit_finish(void) {
    if (folder[0] != '\0') {
        nftw(folder, remove_one, 16, FTW_DEPTH | FTW_PHYS);
        folder[0] = '\0';
    }
}

const char *tls_kit_write(const char *file, const char *bytes, size_t size) {
    static char path[96];
    snprintf(path, sizeof path, "%s/%s", tls_kit_folder(), file);
    unlink(path);
    FILE *out = fopen(path, "w");
    assert_non_null(out);
    assert_int_equal(fwrite(bytes, 1, size, out), size);
    assert_int_equal(fclose(out), 0);
    return path;
}

static void add_extension(X509 *certificate, int id, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx_nodb(&context);
    X509V3_set_ctx(&context, certificate, certificate, nullptr, nullptr, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(nullptr, &context, id, value);
    assert_non_null(extension);
    assert_int_equal(X509_add_ext(certificate, extension, -1), 1);
    X509_EXTENSION_free(extension);
}

static void write_files(struct tls_identity *identity, const char *name) {
    snprintf(identity->certificate_path, sizeof identity->certificate_path, "%s/%s.crt",
             tls_kit_folder(), name);
    snprintf(identity->key_path, sizeof identity->key_path, "%s/%s.key", tls_kit_folder(), name);
    FILE *out = fopen(identity->certificate_path, "w");
    assert_non_null(out);
    assert_int_equal(PEM_write_X509(out, identity->certificate), 1);
    assert_int_equal(fclose(out), 0);
    out = fopen(identity->key_path, "w");
    assert_non_null(out);
    assert_int_equal(
        PEM_write_PKCS8PrivateKey(out, identity->key, nullptr, nullptr, 0, nullptr, nullptr), 1);
    assert_int_equal(fclose(out), 0);
    assert_int_equal(chmod(identity->key_path, 0600), 0);
}

struct tls_identity tls_kit_issue(const struct tls_identity *ca, const struct tls_plan *plan) {
    static long serial = 1;
    struct tls_identity identity = {.certificate = X509_new(), .key = EVP_EC_gen("P-256")};
    X509 *certificate = identity.certificate;
    assert_true(certificate != nullptr && identity.key != nullptr);
    X509_set_version(certificate, X509_VERSION_3);
    ASN1_INTEGER_set(X509_get_serialNumber(certificate), serial++);
    X509_gmtime_adj(X509_getm_notBefore(certificate), plan->from_s != 0 ? plan->from_s : -DAY_S);
    X509_gmtime_adj(X509_getm_notAfter(certificate), plan->till_s != 0 ? plan->till_s : DAY_S);
    X509_NAME *subject = X509_NAME_new();
    X509_NAME_add_entry_by_txt(subject, "CN", MBSTRING_ASC, (const unsigned char *)plan->file, -1,
                               -1, 0);
    X509_set_subject_name(certificate, subject);
    X509_NAME_free(subject);
    X509_set_issuer_name(certificate,
                         X509_get_subject_name(ca != nullptr ? ca->certificate : certificate));
    X509_set_pubkey(certificate, identity.key);
    add_extension(certificate, NID_basic_constraints,
                  ca == nullptr ? "critical,CA:TRUE" : "critical,CA:FALSE");
    if (plan->names != nullptr) {
        add_extension(certificate, NID_subject_alt_name, plan->names);
    }
    assert_true(X509_sign(certificate, ca != nullptr ? ca->key : identity.key, EVP_sha256()) > 0);
    write_files(&identity, plan->file);
    return identity;
}

void tls_kit_free(struct tls_identity *identity) {
    X509_free(identity->certificate);
    EVP_PKEY_free(identity->key);
}

void tls_pair_begin(struct tls_pair *pair, const struct tls_identity *server, int version,
                    const struct tls_identity *client_ca) {
    memset(pair, 0, sizeof *pair);
    pair->chunk = TLS_FEED_MAX;
    pair->server_context = SSL_CTX_new(TLS_server_method());
    SSL_CTX *context = pair->server_context;
    assert_non_null(context);
    assert_int_equal(SSL_CTX_use_certificate(context, server->certificate), 1);
    assert_int_equal(SSL_CTX_use_PrivateKey(context, server->key), 1);
    SSL_CTX_set_min_proto_version(context, version);
    SSL_CTX_set_max_proto_version(context, version);
    if (client_ca != nullptr) {
        X509_STORE_add_cert(SSL_CTX_get_cert_store(context), client_ca->certificate);
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
    }
    pair->server = SSL_new(context);
    pair->server_in = BIO_new(BIO_s_mem());
    pair->server_out = BIO_new(BIO_s_mem());
    SSL_set_bio(pair->server, pair->server_in, pair->server_out);
    SSL_set_accept_state(pair->server);
}

/* Calls tls_next() as the owner of a session must. */
static void process_input(struct tls_pair *pair) {
    size_t size = 0;
    do {
        /* An older error of other code, which must be ignored. */
        ERR_raise(ERR_LIB_USER, ERR_R_FATAL);
        pair->last = tls_next(pair->session, pair->got + pair->got_size,
                              sizeof pair->got - pair->got_size, &size);
        if (pair->last == TLS_BROKEN && ERR_GET_LIB(ERR_peek_error()) == ERR_LIB_USER) {
            ERR_get_error(); /* a session that was already broken doesn't call OpenSSL */
        }
        assert_int_equal(ERR_peek_error(), 0); /* no errors are left for other code */
        if (pair->last == TLS_OPEN) {
            assert_false(pair->opened);
            pair->opened = true;
        }
        pair->got_size += size;
        assert_true(size == 0 || pair->opened);
    } while (pair->last == TLS_OPEN || pair->last == TLS_DATA);
}

void tls_pair_connect(struct tls_pair *pair, const struct tls_files *files, const char *host) {
    struct tls_finding finding;
    pair->tls = tls_create(files, &finding);
    if (pair->tls == nullptr) {
        fail_msg("%s", finding.error.text);
    }
    pair->session = tls_begin(pair->tls, host);
    process_input(pair);
}

void tls_pair_feed(struct tls_pair *pair, const char *bytes, size_t size) {
    while (size > 0) {
        size_t piece = size < pair->chunk ? size : pair->chunk;
        tls_feed(pair->session, bytes, piece);
        process_input(pair);
        bytes += piece;
        size -= piece;
    }
}

static bool to_server(struct tls_pair *pair) {
    char bytes[1 << 16];
    size_t size = tls_pending(pair->session);
    assert_true(size <= sizeof bytes);
    if (size == 0) {
        return false;
    }
    tls_read_pending(pair->session, bytes, size);
    assert_int_equal(tls_pending(pair->session), 0);
    assert_int_equal(BIO_write(pair->server_in, bytes, (int)size), (int)size);
    return true;
}

static bool to_session(struct tls_pair *pair) {
    static char bytes[1 << 20];
    int size = BIO_read(pair->server_out, bytes, sizeof bytes);
    if (size <= 0) {
        return false;
    }
    tls_pair_feed(pair, bytes, (size_t)size);
    return true;
}

void tls_pair_run(struct tls_pair *pair) {
    bool moved = true;
    while (moved) {
        moved = to_server(pair);
        if (!SSL_is_init_finished(pair->server)) {
            SSL_do_handshake(pair->server);
        } else if (moved) {
            char byte;
            SSL_peek(pair->server, &byte, 1); /* processes messages without data */
        }
        ERR_clear_error();
        moved = to_session(pair) || moved;
    }
}

void tls_pair_serve(struct tls_pair *pair, const char *bytes, size_t size) {
    assert_int_equal(SSL_write(pair->server, bytes, (int)size), (int)size);
}

void tls_pair_end(struct tls_pair *pair) {
    if (pair->session != nullptr) {
        tls_end(pair->session);
    }
    tls_destroy(pair->tls);
    SSL_free(pair->server);
    SSL_CTX_free(pair->server_context);
    memset(pair, 0, sizeof *pair);
}
