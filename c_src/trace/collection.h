/* SPDX-License-Identifier: Apache-2.0
 * Spans from several nodes, with the clocks of these nodes: removes duplicates
 * and sorts by time. The order takes measured clock differences into account;
 * the timestamps stay as they were recorded. */
#ifndef QUORATE_TRACE_COLLECTION_H
#define QUORATE_TRACE_COLLECTION_H

#include "base/buf.h"
#include "base/bytes.h"
#include "trace/context.h"

#include <stddef.h>
#include <stdint.h>

enum { COLLECTION_SPANS_MAX = 10000 };

/* The fields are private, except `is_truncated`. Whatever exceeds a limit or
 * the memory is left out, and sets that flag. */
struct span_collection {
    struct buf terms;
    struct buf rows;
    struct buf nodes;
    uint64_t seed;
    bool is_truncated;
};

void collection_init(struct span_collection *collection, uint64_t seed);
void collection_close(struct span_collection *collection);

/* Add the raw term of a span, and a raw list of such terms. Both are validated.
 * ERR_MALFORMED. */
[[nodiscard]] int collection_add(struct span_collection *collection,
                                 struct bytes raw);
[[nodiscard]] int collection_add_list(struct span_collection *collection,
                                      struct bytes raw);

/* Notes that a node read its clock as `theirs_us`, between `asked_us` and
 * `answered_us` of ours. The most exact reading counts. */
void collection_add_clock(struct span_collection *collection, struct bytes node,
                          uint64_t theirs_us, uint64_t asked_us,
                          uint64_t answered_us);
void collection_add_missing(struct span_collection *collection,
                            struct bytes node);

/* Lists the traces of the newest spans, and returns their number. */
size_t collection_traces(struct span_collection *collection,
                         struct trace_id *ret_traces, size_t count_max);

/* Append the sorted list; and #{spans, missing, clocks, truncated}. */
void collection_put_spans(struct span_collection *collection, struct buf *term);
void collection_put(struct span_collection *collection, struct buf *term);

#endif
