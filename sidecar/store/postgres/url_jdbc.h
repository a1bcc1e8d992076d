#ifndef GAVEL_STORE_POSTGRES_URL_JDBC_H
#define GAVEL_STORE_POSTGRES_URL_JDBC_H

#include "store/url.h"

/* Translates the parameters of a JDBC URL for libpq. */

/* Whether pgJDBC takes this parameter as a demand for TLS: "ssl=true", or "ssl" without an =. */
[[nodiscard]] bool pg_jdbc_demands_tls(const struct url_parameter *parameter);

/*
 * Returns a copy of a JDBC URL whose values mean to libpq what they meant to pgJDBC. `query` points
 * to its parameters, or is NULL. The result contains secrets: free it with memory_free_secret().
 */
char *pg_jdbc_translate_values(const char *url, const char *query);

#endif
