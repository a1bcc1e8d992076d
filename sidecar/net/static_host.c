/*
 * Linked only into the static gavel, which runs on any distribution. Its libraries are Debian's, so
 * they must neither load the host's shared libraries, which belong to another libc, nor rely on
 * Debian's paths. The linker sends calls of NAME to __wrap_NAME (see CMakeLists.txt).
 */
#include <openssl/crypto.h>
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

/* From glibc's <nss.h>. This file is also compiled with musl, which has no such header. */
int set_modules(const char *database, const char *modules) __asm__("__nss_configure_lookup");

void *refuse_library(const char *path, int flags) __asm__("__wrap_dlopen");
const char *find_ca_file(void) __asm__("__wrap_X509_get_default_cert_file");
const char *find_ca_folder(void) __asm__("__wrap_X509_get_default_cert_dir");
int init_unless_engines(uint64_t options,
                        const OPENSSL_INIT_SETTINGS *settings) __asm__("__wrap_OPENSSL_init_ssl");
int init_openssl(uint64_t options,
                 const OPENSSL_INIT_SETTINGS *settings) __asm__("__real_OPENSSL_init_ssl");

/* OpenSSL would load a provider, or an engine that libpq's sslkey names. */
void *refuse_library(const char *, int) {
    return nullptr;
}

/* libcurl asks for all engines, even if it only speaks plain HTTP. That costs time and memory, and
 * OpenSSL initialises itself as soon as TLS is used. */
int init_unless_engines(uint64_t options, const OPENSSL_INIT_SETTINGS *settings) {
    return (options & OPENSSL_INIT_ENGINE_ALL_BUILTIN) != 0 ? 1 : init_openssl(options, settings);
}

/* Returns the first of the paths if none of them exists. */
static const char *first_existing(const char *const *paths) {
    for (const char *const *path = paths; *path != nullptr; path++) {
        if (access(*path, F_OK) == 0) {
            return *path;
        }
    }
    return paths[0];
}

/* OpenSSL asks for this only if SSL_CERT_FILE is not set. */
const char *find_ca_file(void) {
    static const char *const paths[] = {
        "/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine, Arch */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* Red Hat, Amazon Linux */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* Alpine */
        nullptr,
    };
    return first_existing(paths);
}

/* OpenSSL asks for this only if SSL_CERT_DIR is not set. */
const char *find_ca_folder(void) {
    static const char *const paths[] = {"/etc/ssl/certs", "/etc/pki/tls/certs", nullptr};
    return first_existing(paths);
}

/* Runs before main(). Only `files` and `dns` are built into glibc; it would load any other module
 * that nsswitch.conf names. The host's openssl.cnf may name providers, and settings that only its
 * own OpenSSL knows. Freeing OpenSSL's memory at exit would only take time. */
[[gnu::constructor]] static void ignore_host_modules(void) {
    if (set_modules("hosts", "files dns") != 0 || set_modules("passwd", "files") != 0 ||
        OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr) != 1) {
        abort(); /* out of memory */
    }
}

/* In a static program, the heap starts in the middle of a page. If brk() fails at first and works
 * later, as under qemu, malloc() never corrects that, and aborts when the heap grows again. */
[[gnu::constructor]] static void align_heap(void) {
    intptr_t page = sysconf(_SC_PAGESIZE);
    intptr_t used = (intptr_t)sbrk(0) % page;
    if (used > 0) {
        sbrk(page - used);
    }
}
