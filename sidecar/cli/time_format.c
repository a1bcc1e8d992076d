#include "cli/time_format.h"

#include <stdio.h>
#include <string.h>

bool time_format_parse(const char *text, time_t *at) {
    struct tm fields = {};
    if (text == nullptr || strptime(text, "%Y-%m-%dT%H:%M:%S", &fields) == nullptr) {
        return false;
    }
    *at = timegm(&fields);
    return true;
}

const char *time_format_span(long long seconds, char text[TIME_FORMAT_SIZE]) {
    long long minutes = seconds / 60;
    long long hours = minutes / 60;
    if (seconds < 60) {
        snprintf(text, TIME_FORMAT_SIZE, "%llds", seconds > 0 ? seconds : 0);
    } else if (minutes < 60) {
        snprintf(text, TIME_FORMAT_SIZE, "%lldm%02llds", minutes, seconds % 60);
    } else if (hours < 24) {
        snprintf(text, TIME_FORMAT_SIZE, "%lldh%02lldm", hours, minutes % 60);
    } else {
        snprintf(text, TIME_FORMAT_SIZE, "%lldd%02lldh", hours / 24, hours % 24);
    }
    return text;
}

/* Without a file for TZ=Europe/Berlin, libc uses UTC and calls it "Europe". */
static bool is_utc(const struct tm *fields) {
    return fields->tm_gmtoff == 0 && strcmp(fields->tm_zone, "GMT") != 0 &&
           strcmp(fields->tm_zone, "WET") != 0;
}

const char *time_format_local(time_t at, char text[TIME_FORMAT_SIZE]) {
    struct tm fields;
    tzset();
    if (localtime_r(&at, &fields) == nullptr) {
        text[0] = '\0';
        return text;
    }
    if (strftime(text, TIME_FORMAT_SIZE, is_utc(&fields) ? "%F %T UTC" : "%F %T %Z", &fields) ==
        0) {
        text[0] = '\0';
    }
    return text;
}
