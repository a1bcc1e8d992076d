#ifndef GAVEL_STORE_ETCD_BASE64_H
#define GAVEL_STORE_ETCD_BASE64_H

#include <jansson.h>

/* Keys and values in etcd. In JSON they are base64. */

constexpr int ETCD_VALUE_MAX = 600; /* bytes, with the NUL; those of elections are all shorter */

json_t *etcd_encode(const char *text);
/* Returns the length. A value that is too long or not base64 becomes a control character, which no
 * record contains. */
size_t etcd_decode(const char *base64, char text[ETCD_VALUE_MAX]);

/* The same for any length. The result of decoding is a string of any bytes; NULL: not base64. */
json_t *etcd_encode_bytes(const char *bytes, size_t size);
json_t *etcd_decode_bytes(const char *base64);

#endif
