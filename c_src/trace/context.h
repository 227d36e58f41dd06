/* SPDX-License-Identifier: Apache-2.0
 * Trace ids, span ids, and the `traceparent` of W3C Trace Context:
 *
 *   00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
 *      trace id                         span id          sampled
 *
 * An id of zeros is no id. */
#ifndef QUORATE_TRACE_CONTEXT_H
#define QUORATE_TRACE_CONTEXT_H

#include "base/bytes.h"

#include <stdint.h>

enum { TRACEPARENT_SIZE = 55 };

struct trace_id {
    uint64_t high;
    uint64_t low;
};

/* The span that further spans become children of. */
struct trace_context {
    struct trace_id trace;
    uint64_t span; /* 0: the next span is the root */
    bool is_sampled;
};

struct trace_text {
    char text[TRACEPARENT_SIZE + 1];
};

static inline bool trace_id_is_set(struct trace_id id)
{
    return (id.high | id.low) != 0;
}

static inline bool trace_id_equal(struct trace_id a, struct trace_id b)
{
    return a.low == b.low && a.high == b.high;
}

/* Read hexadecimal text in either case. False: malformed; the result is
 * untouched then. */
[[nodiscard]] bool trace_id_read(struct bytes text, struct trace_id *ret_id);
[[nodiscard]] bool span_id_read(struct bytes text, uint64_t *ret_id);
/* Ignores blanks and line ends around the text. */
[[nodiscard]] bool traceparent_read(struct bytes text,
                                    struct trace_context *ret_context);
/* Reads the raw terms `traceparent` and a binary or string, which follow each
 * other as in a tuple or a map. */
[[nodiscard]] bool traceparent_read_pair(struct bytes raw,
                                         struct trace_context *ret_context);

struct trace_text trace_id_text(struct trace_id id);
struct trace_text span_id_text(uint64_t id);
struct trace_text traceparent_text(const struct trace_context *context);

/* Return ids that all members compute alike, without exchanging them. */
struct trace_id trace_id_derive(uint64_t a, uint64_t b, struct bytes name);
uint64_t span_id_derive(uint64_t base, uint64_t number);

#endif
