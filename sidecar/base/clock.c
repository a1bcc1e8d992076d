#include "base/clock.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static int64_t clock_read_ns(clockid_t clock) {
    struct timespec time;
    if (clock_gettime(clock, &time) != 0) {
        __builtin_trap(); /* no answer is safe without a clock */
    }
    return (int64_t)time.tv_sec * NS_PER_S + time.tv_nsec;
}

struct instant clock_now(void) {
    struct instant now;
    now.boot_ns = clock_read_ns(CLOCK_BOOTTIME);
    now.real_ns = clock_read_ns(CLOCK_REALTIME);
    return now;
}

/* timens_offsets describes the namespace of a process's children. After unshare(2), that is not
 * its own. */
static bool has_unshared_time(int process) {
    struct stat own;
    struct stat children;
    return fstatat(process, "ns/time", &own, 0) == 0 &&
           fstatat(process, "ns/time_for_children", &children, 0) == 0 &&
           own.st_ino != children.st_ino;
}

bool clock_boot_offset(pid_t pid, int64_t *offset_ns) {
    char path[32] = "/proc/self";
    char text[128] = "";
    if (pid != 0) {
        snprintf(path, sizeof path, "/proc/%d", (int)pid);
    }
    int process = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (process < 0) {
        return false;
    }
    bool unshared = has_unshared_time(process);
    int fd = openat(process, "timens_offsets", O_RDONLY | O_CLOEXEC);
    close(process);
    if (fd < 0) {
        return false;
    }
    ssize_t length = read(fd, text, sizeof text - 1);
    close(fd);
    char *at = strstr(text, "boottime "); /* then seconds and nanoseconds */
    if (unshared || length <= 0 || at == nullptr) {
        return false;
    }
    *offset_ns = strtoll(at + strlen("boottime "), &at, 10) * NS_PER_S;
    *offset_ns += strtoll(at, nullptr, 10);
    return true;
}

/* Writes the digits of `number` before `end`. */
static void put_digits(char *end, int number) {
    for (; number > 0; number /= 10) {
        *--end = (char)('0' + number % 10);
    }
}

const char *clock_format(int64_t real_ms, char text[CLOCK_TEXT_SIZE]) {
    const int64_t max_ms = INT64_C(253402300799999); /* the end of the year 9999 */
    struct tm utc;
    real_ms = real_ms < 0 ? 0 : real_ms > max_ms ? max_ms : real_ms;
    time_t seconds = (time_t)(real_ms / 1000);
    gmtime_r(&seconds, &utc);
    memcpy(text, "0000-00-00T00:00:00.000Z", CLOCK_TEXT_SIZE);
    put_digits(text + 4, utc.tm_year + 1900);
    put_digits(text + 7, utc.tm_mon + 1);
    put_digits(text + 10, utc.tm_mday);
    put_digits(text + 13, utc.tm_hour);
    put_digits(text + 16, utc.tm_min);
    put_digits(text + 19, utc.tm_sec);
    put_digits(text + 23, (int)(real_ms % 1000));
    return text;
}
