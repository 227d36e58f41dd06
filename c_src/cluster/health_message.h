/* SPDX-License-Identifier: Apache-2.0
 * The content of the message `health`, with the findings that only the sender
 * can have, such as the state of its disk.
 *
 *   format:8 = 1  time:64  release  count:8
 *   count times:  name  is_critical:8  since_ms:64  about  detail
 *   abilities:8
 *   2 times:  used:64  limit:64  growth:64  full_in_s:64  hours:16
 *   note_count:8, and that many notes in the form of findings
 *
 * A text begins with its size in 32 bits. Older releases end before
 * `abilities`, or before the notes. Later releases may append fields, which are
 * ignored. Notes have a list of their own, because 0.6.0 would count them as
 * warnings. */
#ifndef QUORATE_CLUSTER_HEALTH_MESSAGE_H
#define QUORATE_CLUSTER_HEALTH_MESSAGE_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    HEALTH_SAID_MAX = 16,
    HEALTH_NOTES_MAX = 8,
    HEALTH_SETS_ZONE =
        0x80, /* it or one of its workers has the setting `zone` */
    HEALTH_NAME_SIZE_MAX = 64,    /* of a check, or of a release */
    HEALTH_DETAIL_SIZE_MAX = 255, /* bytes */
    HEALTH_MESSAGE_SIZE_MAX = 16 * 1024,
    HEALTH_FORECASTS = 2, /* the disk and the state store */
};

/* A problem found by a check of the sender. */
struct health_said {
    struct bytes name; /* of the check: small letters and _ */
    bool is_critical;
    uint64_t since_ms;   /* duration so far */
    struct bytes about;  /* a node */
    struct bytes detail; /* a text */
};

#define HEALTH_NEVER_FULL UINT64_MAX

/* The use of a resource, and its trend (capacity/trends.h). */
struct health_forecast {
    uint64_t used;
    uint64_t limit; /* 0: none, or not known */
    int64_t growth_per_day;
    uint64_t full_in_s; /* HEALTH_NEVER_FULL: not within a year, or not known */
    uint16_t hours;     /* of data behind the trend */
};

struct health_message {
    uint64_t wall_ms;     /* clock of the sender, Unix time */
    struct bytes release; /* release of the sender */
    uint32_t count;
    struct health_said said[HEALTH_SAID_MAX];
    /* The kinds of alert receivers that it can reach, and HEALTH_SETS_ZONE. */
    uint8_t abilities;
    struct health_forecast forecasts[HEALTH_FORECASTS];
    uint32_t note_count;
    struct health_said notes[HEALTH_NOTES_MAX];
};

void health_message_encode(struct buf *buf,
                           const struct health_message *message);

/* Texts are borrowed from `bytes`. ERR_UNSUPPORTED: unknown format;
 * ERR_MALFORMED. */
[[nodiscard]] int health_message_decode(struct bytes bytes,
                                        struct health_message *ret_message);

#endif
