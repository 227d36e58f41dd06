/* SPDX-License-Identifier: Apache-2.0
 * Sends a message about states or entries to another member. Small messages
 * share a frame, and a big value is sent from its blob without a copy. */
#include "base/err.h"
#include "dist/batch.h"
#include "etf/writer.h"
#include "node/states/shared/data.h"
#include "state/message.h"

enum { BINARY_HEAD_SIZE = 5 }; /* tag and size */

/* Returns the key by which the link drops the repetition of a big message that
 * it is still sending; 0: none. A repetition has the same ticket, version and
 * checksum, all in its head. */
static uint64_t key_of(const struct state_send *send)
{
    static const uint64_t seed[2] = {0};
    size_t size = size_min(send->message.size, STATE_MESSAGE_HEAD_SIZE_MAX);

    return send->message.size + send->value.size > CHUNKS_MESSAGE_MIN
               ? map_hash(seed, bytes_of(send->message.data, size))
               : 0;
}

/* Sends a message to a replica, as a binary of the message and the value.
 * `blob` has the value, or the message if there is no value; or is NULL. */
static int send_replica(struct node *node, struct link *link,
                        const struct state_send *send)
{
    struct chunks_message body = {
        .body = send->message, .blob = send->blob, .key = key_of(send)};
    struct buf head;
    int rv;

    buf_init(&head, BINARY_HEAD_SIZE + STATE_MESSAGE_HEAD_SIZE_MAX);
    etf_put_binary_head(&head, send->message.size + send->value.size);
    if (send->value.size > 0) {
        buf_put_bytes(&head, send->message);
        body.body = send->value;
    }
    rv = buf_error(&head);
    if (rv == 0) {
        body.head = buf_bytes(&head);
        rv = links_send(node, link, "replica", &body);
    }
    buf_close(&head);
    return rv;
}

/* The small messages of a turn share frames. */
static void send_batched(struct node *node, struct link *link,
                         struct bytes message)
{
    struct batch *batch = peer_batch(link->peer);
    struct buf *out = peer_out(link->peer);

    batch_begin_item(
        batch, out,
        outbox_begin(links_inbox(node), "quorate_member", "replicas", out));
    etf_put_binary(out, message);
    batch_end_item(batch, out);
}

/* Sends to another member. The coordinator repeats lost messages. */
void states_to_member(struct node *node, const struct state_send *send)
{
    struct link *link = links_member(node, send->to);
    int rv;

    if (link == NULL) {
        return;
    }
    if (send->value.size == 0 && send->message.size < BATCH_FULL_SIZE) {
        send_batched(node, link, send->message);
        return;
    }
    rv = send_replica(node, link, send);
    if (rv != 0) {
        node->counters.dropped_messages++;
        log_line(LOG_WARN, "replica_busy", "why=\"%s\"", err_text(rv));
    }
}
