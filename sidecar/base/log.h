#ifndef GAVEL_BASE_LOG_H
#define GAVEL_BASE_LOG_H

#include <stddef.h>
#include <stdint.h>

/*
 * Logs one event per line to stderr, as JSON or text. Event names are a stable interface.
 * Text on a terminal is shorter: it has the local time of day, and leaves out empty fields.
 * Each line is a single write(2). A line that cannot be written at once is dropped and counted, so
 * that a full pipe never blocks the loop. Loop thread only.
 */
enum log_level : int { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR };

struct log_field {
    const char *name;
    const char *text; /* NULL: number */
    int64_t number;
};

#define LOG_TEXT(name_, text_) ((struct log_field){.name = (name_), .text = (text_)})
#define LOG_NUMBER(name_, number_)                                                                 \
    ((struct log_field){.name = (name_), .number = (int64_t)(number_)})

/* log_event(LOG_INFO, "listening", LOG_TEXT("address", "127.0.0.1"), LOG_NUMBER("port", 4040)) */
#define log_event(level, event, ...)                                                               \
    log_write((level), (event), (const struct log_field[]){{.name = "event"}, ##__VA_ARGS__},      \
              sizeof((const struct log_field[]){{.name = "event"}, ##__VA_ARGS__}) /               \
                  sizeof(struct log_field))

void log_setup(bool json, enum log_level min_level);
/* Logs nothing from now on, and keeps no copy of stderr. */
void log_silence(void);
/* Whether the log is set up and not silenced. */
[[nodiscard]] bool log_is_active(void);
/* Call this with each password or token that is sent to a server. From then on, the log replaces it
 * with "***" in every field. A short one is ignored: it may be a common word, such as "postgres",
 * and masking that word everywhere would give it away. A server's own message also reaches HTTP and
 * the socket, so it still needs conceal(). `secret` may be NULL. */
void log_add_secret(const char *secret);
/* Use log_event(), which adds a placeholder as fields[0]. */
void log_write(enum log_level level, const char *event, const struct log_field *fields,
               size_t count);

/* Limits an event to one per `interval_ms`. Returns true if it may be logged now, with *suppressed
 * as the number of events skipped since the last one. */
struct log_limit {
    int64_t next_ns;
    uint64_t suppressed;
};
[[nodiscard]] bool log_allow(struct log_limit *limit, int64_t interval_ms, uint64_t *suppressed);

#endif
