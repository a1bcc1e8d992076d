#ifndef GAVEL_STORE_ETCD_VALUE_H
#define GAVEL_STORE_ETCD_VALUE_H

#include "store/cas/lock.h"

#include <jansson.h>

/*
 * Keys and values in etcd. In JSON they are base64.
 *
 * An election's value is "gavel1 STATE TOKEN TTL_MS SINCE_MS BEAT NONCE HOLDER", where BEAT rises
 * with each write.
 */

#define ETCD_VALUE_MAX 600 /* bytes, with the NUL; those of elections are all shorter */

json_t *etcd_encode(const char *text);
/* Returns the length. A value that is too long or not base64 becomes a control character, which no
 * record contains. */
size_t etcd_decode(const char *base64, char text[ETCD_VALUE_MAX]);

/* The same for any length. The result of decoding is a string of any bytes; NULL: not base64. */
json_t *etcd_encode_bytes(const char *bytes, size_t size);
json_t *etcd_decode_bytes(const char *base64);

/* "gavel1 STATE TOKEN TTL_MS SINCE_MS BEAT NONCE HOLDER", or "" for CAS_FREE. Returns `text`. */
const char *etcd_value_format(const struct cas_record *record, char text[ETCD_VALUE_MAX]);
/* The record is CAS_FOREIGN unless it formats to the very same text. */
void etcd_value_parse(const char *text, size_t size, struct cas_record *record);

#endif
