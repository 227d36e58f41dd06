/* SPDX-License-Identifier: Apache-2.0
 * Several calls, answers or other items in one message. */
#include "dist/batch.h"

#include "base/err.h"
#include "dist/delivery.h"
#include "dist/frame.h"
#include "dist/message.h"
#include "etf/reader.h"
#include "etf/writer.h"

/* Reads {M, F, Args} in external form. */
static int read_request(struct bytes external, struct control *control,
                        struct call *call)
{
    const struct etf_limits limits = etf_limits_default(external.size);
    struct etf_reader reader;
    struct bytes raw;
    int rv = etf_validate_external(external, &limits, &raw);

    if (rv == ERR_LIMIT) {
        control->excess = "depth"; /* the only limit that a short term has */
    }
    if (rv != 0) {
        return rv;
    }
    reader = etf_reader_of(raw);
    return message_read_request(&reader, call);
}

bool inbox_open_batched(struct inbox *inbox, struct inbox_peer *peer,
                        struct bytes item, struct buf *out,
                        struct inbox_event *ret_event)
{
    struct control control = {.op = CONTROL_REG_SEND};
    struct delivery delivery = {.inbox = inbox,
                                .peer = peer,
                                .control = &control,
                                .out = out,
                                .event = ret_event};
    struct etf_reader reader = etf_reader_of(item);
    struct call call = {.kind = CALL_GEN, .is_batched = true};
    struct bytes request;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        message_read_from(&reader, &call) != 0 ||
        etf_read_binary(&reader, &request) != 0) {
        return false; /* nobody to answer */
    }
    if (read_request(request, &control, &call) != 0) {
        mailbox_reply_bad(&delivery, &call);
        return false;
    }
    *ret_event = (struct inbox_event){.type = INBOX_CALL, .call = call};
    return true;
}

/* Returns the bytes of a frame between its length and its list. */
static struct bytes head_of(const struct buf *out, size_t frame, size_t list)
{
    return bytes_of(out->data + frame + FRAME_HEADER_SIZE,
                    list - frame - FRAME_HEADER_SIZE);
}

void batch_begin_item(struct batch *batch, struct buf *out, size_t begin)
{
    if (buf_error(out) == 0 && batch->count > 0 && batch->end == begin &&
        batch->count < BATCH_ITEMS_MAX &&
        batch->end - batch->frame < BATCH_FULL_SIZE &&
        bytes_equal(head_of(out, batch->frame, batch->list),
                    head_of(out, begin, out->size))) {
        buf_truncate(out, begin - 1); /* also the end of the list */
    } else {
        *batch = (struct batch){.frame = begin, .list = out->size};
        etf_put_list(out, 1);
    }
}

void batch_end_item(struct batch *batch, struct buf *out)
{
    etf_put_nil(out);
    buf_patch_u32(out, batch->list + 1, ++batch->count);
    frame_end(out, batch->frame);
    batch->end = out->size;
}
