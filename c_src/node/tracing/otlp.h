/* SPDX-License-Identifier: Apache-2.0
 * Writes spans as an ExportTraceServiceRequest in the JSON of OTLP: ids are
 * hexadecimal, enumerations are numbers, and 64-bit integers are strings. */
#ifndef QUORATE_NODE_TRACING_OTLP_H
#define QUORATE_NODE_TRACING_OTLP_H

#include "base/buf.h"
#include "trace/span.h"

/* The JSON of a span that exceeds this is refused. */
enum { OTLP_SPAN_SIZE_MAX = 256 * 1024 };
enum { OTLP_RESOURCE_SIZE_MAX = 16 * 1024 };

struct otlp_batch {
    struct buf resource; /* the JSON of the attributes of all nodes */
    const char *node_key;
    struct buf json; /* lacks its end */
    uint32_t count;
    struct buf node;  /* of the last span */
    struct buf piece; /* the span being added */
};

/* Spans may be added until the JSON has `size_max` bytes. `resource` has names
 * and values in turns, each with a 0 after it; the last value of a name counts.
 */
void otlp_init(struct otlp_batch *batch, struct bytes resource,
               size_t size_max);
void otlp_close(struct otlp_batch *batch);

/* Adds a span from span_read_term(). After an error the batch is unchanged. */
[[nodiscard]] int otlp_add(struct otlp_batch *batch, const struct span *span);

/* Exchanges the request of a batch, which isn't empty, for the memory of
 * `request`. The batch is empty afterwards. */
void otlp_take(struct otlp_batch *batch, struct buf *request);

/* Returns `partialSuccess.rejectedSpans` of an answer, which may be cut off. */
uint64_t otlp_count_rejected(struct bytes answer);

#endif
