/* SPDX-License-Identifier: Apache-2.0
 * Prints a date and a time, and reads them as Quorate and other programs print
 * them. */
#ifndef QUORATE_SETTINGS_TIMESTAMP_H
#define QUORATE_SETTINGS_TIMESTAMP_H

#include "base/bytes.h"

/* Converts ISO 8601, with or without its separators, to Unix time. A blank may
 * replace the T, and precede the zone: Z, UTC, GMT or an offset. A time without
 * a zone is refused, since it could be local time or UTC. */
[[nodiscard]] bool timestamp_read(struct bytes text, uint64_t *ret_ms);

enum timestamp_form {
    TIMESTAMP_S,     /* seconds, as 2026-03-01T12:00:00Z */
    TIMESTAMP_MS,    /* milliseconds, as 2026-03-01T12:00:00.123Z */
    TIMESTAMP_US,    /* microseconds, as 2026-03-01T12:00:00.123456Z */
    TIMESTAMP_BASIC, /* seconds, as 20260301T120000Z */
};

struct timestamp {
    char text[32];
};

/* Formats Unix time in UTC. The text is empty outside the years 0 to 9999. */
struct timestamp timestamp_text(int64_t time, enum timestamp_form form);

#endif
