/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/arguments/state_at.h"

#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "settings/text.h"
#include "settings/timestamp.h"
#include "settings/value.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

/* Reads EPOCH.SEQ. */
static bool read_version(struct bytes word, uint64_t *ret_epoch,
                         uint64_t *ret_seq)
{
    size_t dot = text_find(word, ".");
    struct buf no_text;

    buf_init(&no_text, 0);
    return dot < word.size &&
           value_number(bytes_of(word.data, dot), 0, UINT64_MAX, ret_epoch,
                        &no_text) == 0 &&
           value_number(text_from(word, dot + 1), 0, UINT64_MAX, ret_seq,
                        &no_text) == 0;
}

/* JSON output has Unix time in milliseconds. Its 13 digits tell it from
 * seconds, and from an epoch. */
static bool read_unix_ms(struct bytes word, uint64_t *ret_ms)
{
    struct buf no_text;

    buf_init(&no_text, 0);
    return word.size == 13 &&
           value_number(word, 0, UINT64_MAX, ret_ms, &no_text) == 0;
}

/* A number without a unit could be meant as a version. */
static bool read_age(struct bytes word, uint64_t now_ms, uint64_t *ret_ms)
{
    struct buf no_text;
    uint64_t age_ms;

    buf_init(&no_text, 0);
    if (word.size > 4 && text_is(text_from(word, word.size - 4), " ago")) {
        word.size -= 4;
    }
    if (word.size == 0 || !isalpha(word.data[word.size - 1]) ||
        value_duration(word, VALUE_MS, 0, now_ms, &age_ms, &no_text) != 0) {
        return false;
    }
    *ret_ms = now_ms - age_ms;
    return true;
}

int state_at_put(struct buf *out, struct bytes word, uint64_t now_ms,
                 struct buf *error)
{
    uint64_t epoch;
    uint64_t number;

    if (text_is(word, "latest") || text_is(word, "previous")) {
        etf_put_atom(out, text_is(word, "latest") ? "latest" : "previous");
    } else if (read_version(word, &epoch, &number)) {
        TERM_PUT_TUPLE(out, OF_U64(epoch), OF_U64(number));
    } else if (timestamp_read(word, &number) || read_unix_ms(word, &number) ||
               read_age(word, now_ms, &number)) {
        etf_put_u64(term_tagged(out, "time"), number);
    } else {
        buf_printf(error, "give a version as `quorate state history` shows it, "
                          "`previous`, an age such as 10m, or a time with its "
                          "zone such as 2026-03-01T12:00:00Z");
        return ERR_BADARG;
    }
    return 0;
}

struct version_text state_version_text(struct bytes version)
{
    struct version_text word = {""};
    uint64_t epoch = 0;
    uint64_t seq = 0;

    if (TERM_MATCH_TUPLE(version, AS_U64(&epoch), AS_U64(&seq)) == 0) {
        (void)snprintf(word.text, sizeof(word.text), "%" PRIu64 ".%" PRIu64,
                       epoch, seq);
    }
    return word;
}
