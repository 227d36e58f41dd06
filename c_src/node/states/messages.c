/* SPDX-License-Identifier: Apache-2.0
 * Routes the messages about states and entries that arrive in a turn, from
 * other members and from this member's stores. They share one kind of frame,
 * and their first byte tells which folder below this one handles them. */
#include "base/ensure.h"
#include "base/err.h"
#include "dist/batch.h"
#include "etf/match.h"
#include "node/states/entries/entries.h"
#include "node/states/internal.h"
#include "node/states/standby/standby.h"
#include "state/message.h"

/* A coordinator of 0.13 forgets a write once a majority has it. So only this
 * member knows that it has dropped or refused that write. */
static void note_missed(struct node *node, uint64_t coordinator)
{
    if (!lags_are_tracked_by(node, coordinator)) {
        catch_up_again(node);
    }
}

/* Returns whether replica_refuses() may have dropped a write only because this
 * member's log lacks the load of its sandbox. */
static bool is_early_write(const struct node *node, struct bytes head,
                           struct bytes value)
{
    struct state_message request;

    return state_message_decode_pieces(head, value, &request) == 0 &&
           request.kind == STATE_KIND_WRITE &&
           evicted_may_have(&node->machine.registry, request.id);
}

/* `shared` is the blob that contains the message, or NULL. With a blob, a
 * request is split into head and value, so that the store doesn't copy the
 * value. */
static int receive_replica(struct node *node, struct link *link,
                           struct bytes message, struct blob *shared)
{
    size_t head_size =
        shared != NULL ? state_message_head_size(message) : message.size;
    int rv;

    if (entry_message_is(message)) {
        rv = holder_receive(node, link->member->id, message, shared);
    } else if (inventory_is_request(message) || inventory_is_answer(message)) {
        rv = transfer_receive(node, link->member->id, message);
    } else if (state_message_is_request(message)) {
        struct bytes head = bytes_of(message.data, head_size);
        struct bytes value =
            bytes_of(message.data + head_size, message.size - head_size);

        if (replica_refuses(node, link->member->id, head, value)) {
            if (is_early_write(node, head, value)) {
                note_missed(node, link->member->id);
            }
            return 0;
        }
        rv = replica_submit(node, link->member->id, head, value, shared);
        if (rv == ERR_BUSY || rv == ERR_NOMEM) {
            note_missed(node, link->member->id);
        }
    } else {
        rv = coordinator_receive(node, link->member->id, message, shared);
    }
    if (rv == ERR_MALFORMED || rv == ERR_TRUNCATED) {
        node->counters.refused_frames++;
        peer_cut(link->peer, "malformed replica message");
    }
    return 0;
}

/* The memory of a big frame becomes a blob, so that its value isn't copied. */
int states_receive(struct node *node, struct link *link, struct bytes message,
                   struct blob *shared)
{
    struct blob *frame = shared == NULL && message.size >= STATE_SHARED_MIN
                             ? peer_take_frame(link->peer)
                             : NULL;
    int rv =
        receive_replica(node, link, message, shared != NULL ? shared : frame);

    blob_release(frame);
    return rv;
}

int states_receive_batch(struct node *node, struct link *link,
                         struct bytes list, struct blob *shared)
{
    struct term_iterator items = term_elements(list);

    (void)shared;
    /* An item may show that this member is outdated, which ends its links. */
    while (link->member != NULL && term_next(&items)) {
        struct bytes message;

        if (items.index == BATCH_ITEMS_MAX ||
            TERM_MATCH(items.value, AS_BINARY(&message)) != 0) {
            return ERR_MALFORMED;
        }
        items.error = receive_replica(node, link, message, NULL);
    }
    return items.error;
}

/* Passes an answer of a local store or of PostgreSQL to whoever has asked, and
 * frees it. `to` is a member's id, TRANSFER_SENDER for the copies that this
 * member stores, or DATABASE_REPLICA for an answer of PostgreSQL. The bytes of
 * a big answer are kept without a copy. */
static void take_answer(struct node *node, uint64_t to, struct buf *message)
{
    struct state_send send = {.to = to, .message = buf_bytes(message)};

    if (message->size > CHUNKS_MESSAGE_MIN) {
        send.blob = blob_take(message); /* NULL: copied */
    }
    if (to == TRANSFER_SENDER) {
        transfer_stored(node, send.message);
    } else if (to == node->self->id && entry_message_is(send.message)) {
        (void)holder_receive(node, to, send.message, send.blob);
    } else if (to == node->self->id || to == DATABASE_REPLICA) {
        int rv = coordinator_receive(node, to, send.message, send.blob);

        ensure(rv == 0 || rv == ERR_NOMEM);
    } else {
        if (state_message_is_failed_write(send.message)) {
            note_missed(node, to);
        }
        states_to_member(node, &send);
    }
    blob_release(send.blob);
    buf_close(message);
}

void states_drain(struct node *node)
{
    struct buf message;
    uint64_t to;

    while (state_db_take(node->states->db, &to, &message) == 0) {
        take_answer(node, to, &message);
    }
    while (entry_db_take(node->states->holder.db, &to, &message)) {
        if (buf_error(&message) == 0) {
            take_answer(node, to, &message);
        }
        buf_close(&message);
    }
    postgres_drain(node);
    while (postgres_take(node, &message)) {
        take_answer(node, DATABASE_REPLICA, &message);
    }
}

void states_turn(struct node *node)
{
    store_watch(node);
    pause_turn(node);
    coordinator_turn(node);
    catch_up_turn(node);
    lags_turn(node);
    transfer_turn(node);
    entry_rounds_turn(node);
}
