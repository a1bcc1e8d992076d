/*
 * Linked only into the static gavel. Keeps 1.5 MB of Debian's libcrypto.a out of it, by defining
 * the symbols of three of its files as an OpenSSL that was configured without them does. If another
 * version of OpenSSL needs more from these files, the linker reports duplicate symbols.
 */
#include <stdlib.h>

static void *no_method(void) {
    return nullptr;
}

static void do_nothing(void) {
}

static int not_capable(void) {
    return 0;
}

static void never_called(void) {
    abort();
}

/* Compressed certificates, which would need zlib and zstd. OpenSSL then doesn't offer them. */
[[gnu::alias("no_method")]] void *BIO_f_zlib(void);
[[gnu::alias("no_method")]] void *BIO_f_zstd(void);
[[gnu::alias("no_method")]] void *COMP_zlib(void);
[[gnu::alias("no_method")]] void *COMP_zlib_oneshot(void);
[[gnu::alias("no_method")]] void *COMP_zstd(void);
[[gnu::alias("no_method")]] void *COMP_zstd_oneshot(void);
[[gnu::alias("do_nothing")]] void ossl_comp_zlib_cleanup(void);
[[gnu::alias("do_nothing")]] void ossl_comp_zstd_cleanup(void);

/* AES-GCM with AVX-512, which only pays for bulk data. OpenSSL then uses AES-NI. */
[[gnu::alias("not_capable")]] int ossl_vaes_vpclmulqdq_capable(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_decrypt_avx512(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_encrypt_avx512(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_finalize_avx512(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_init_avx512(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_setiv_avx512(void);
[[gnu::alias("never_called")]] void ossl_aes_gcm_update_aad_avx512(void);
[[gnu::alias("never_called")]] void ossl_gcm_gmult_avx512(void);
