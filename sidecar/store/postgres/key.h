#ifndef GAVEL_STORE_POSTGRES_KEY_H
#define GAVEL_STORE_POSTGRES_KEY_H

#include <stdint.h>

/*
 * The key of an advisory lock, as shown by pg_locks and as passed to the lock functions.
 * Re-entrant.
 *
 * The key of a name is the first 8 bytes of SHA-256 over "NAMESPACE/NAME", as a big-endian signed
 * 64-bit integer. pg_locks shows its upper half as classid, its lower half as objid, and 1 as
 * objsubid. A key of two integers appears as classid and objid, with 2 as objsubid.
 */

/* This has room for "-9223372036854775808" or "-2147483648, -2147483648", with the NUL. */
constexpr int PG_KEY_TEXT_MAX = 32;

struct pg_key {
    uint32_t classid;
    uint32_t objid;
    unsigned objsubid;          /* 1: one bigint, 2: two ints */
    char text[PG_KEY_TEXT_MAX]; /* the arguments of the lock functions */
};

/* The value of --pg-key. */
struct pg_key_form {
    enum { PG_KEY_HASH, PG_KEY_BIGINT, PG_KEY_INTS } form;
    int64_t whole;
    int32_t first, second;
};

/* NULL or PG_KEY_HASH: the hash of the name. */
struct pg_key pg_key_make(const struct pg_key_form *form, const char *namespace_, const char *name);

#endif
