/* SPDX-License-Identifier: Apache-2.0
 * Messages {quorate, 1, Kind, [Item]} that grow while they are the last frame
 * of a link's unsent output. So no item waits, and all output keeps its order.
 *
 *   batch_begin_item(batch, out, outbox_begin(...));
 *   ... append one raw term to `out` ...
 *   batch_end_item(batch, out); */
#ifndef QUORATE_DIST_BATCH_H
#define QUORATE_DIST_BATCH_H

#include "base/buf.h"

enum {
    BATCH_ITEMS_MAX = 256,
    BATCH_FULL_SIZE = 16 * 1024, /* bytes of a frame that takes no more items */
};

/* Offsets in the output. Set it to zero before bytes leave that buffer. */
struct batch {
    size_t frame;
    size_t list;
    size_t end;
    uint32_t count;
};

/* Continues a message that outbox_begin() or outbox_begin_pid() has begun at
 * `begin`, or the previous frame, if it has the same receiver and kind. */
void batch_begin_item(struct batch *batch, struct buf *out, size_t begin);
void batch_end_item(struct batch *batch, struct buf *out);

#endif
