/* SPDX-License-Identifier: Apache-2.0
 * Carries messages between coordinators and replicas: on this member, on other
 * members, and in PostgreSQL. */
#include "base/ensure.h"
#include "base/err.h"
#include "dist/batch.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "node/spans/spans.h"
#include "node/states/internal.h"
#include "state/message.h"

enum { BINARY_HEAD_SIZE = 5 }; /* tag and size */

/* A repetition has the same ticket, version and checksum, all in its head. */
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
    if (link->version.known >= COMMAND_VERSION_5 && send->value.size == 0 &&
        send->message.size < BATCH_FULL_SIZE) {
        send_batched(node, link, send->message);
        return;
    }
    rv = send_replica(node, link, send);
    if (rv != 0) {
        node->counters.dropped_messages++;
        log_line(LOG_WARN, "replica_busy", "why=\"%s\"", err_text(rv));
    }
}

static void to_replica(struct node *node, const struct state_send *send)
{
    int rv;

    if (send->to == DATABASE_REPLICA) {
        postgres_submit(node, send);
        return;
    }
    if (send->to != node->self->id) {
        states_to_member(node, send);
        return;
    }
    rv = replica_submit(node, send->to, send->message, send->value, send->blob);
    if (rv != 0) {
        /* The coordinator repeats it, as after a lost message. */
        log_line(LOG_WARN, "replica_busy", "why=\"%s\"", err_text(rv));
    }
}

static void carry_out(struct node *node, const struct state_effects *effects)
{
    for (size_t i = 0; i < effects->send_count; i++) {
        to_replica(node, &effects->sends[i]);
    }
    /* Completions never start an operation, so the arrays stay valid. */
    for (size_t i = 0; i < effects->completion_count; i++) {
        const struct state_completion *done = &effects->completions[i];

        if (done->type == STATE_SEAL || done->type == STATE_MOVE ||
            (done->is_upkeep && done->user != 0)) {
            struct states_task *seal =
                (struct states_task *)(uintptr_t)done->user;

            seal->done(node, seal, done);
        } else {
            states_completed(node, done);
        }
    }
}

int states_start(struct node *node, const struct state_request *request)
{
    struct state_effects effects;
    struct state_request move;
    int rv;

    if (request->type == STATE_MOVE) {
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, request->id);

        move = *request;
        move.granted = sandbox != NULL ? sandbox->epoch : 0;
        request = &move;
    }
    rv = state_start(node->states->table, request, node->now_ms, &effects);
    if (rv == 0) {
        carry_out(node, &effects);
    }
    return rv;
}

static int receive_answer(struct node *node, uint64_t from,
                          struct bytes message, struct blob *blob)
{
    struct state_effects effects;
    int rv;

    if (state_message_lacks_base(message)) {
        appends_refused(node, message);
    }
    rv = state_receive(node->states->table, from, message, blob, node->now_ms,
                       &effects);
    if (rv == 0) {
        struct state_completion refused;

        if (from == DATABASE_REPLICA && effects.completion_count == 1 &&
            effects.completions[0].rv == ERR_IO) {
            refused = effects.completions[0];
            refused.rv = ERR_STORE;
            effects.completions = &refused;
        }
        replicas_answered(node, effects.answered, from);
        carry_out(node, &effects);
    }
    return rv;
}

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

        if (replica_refuses(node, link, head, value)) {
            return 0;
        }
        rv = replica_submit(node, link->member->id, head, value, shared);
    } else {
        rv = receive_answer(node, link->member->id, message, shared);
    }
    if (rv == ERR_MALFORMED || rv == ERR_TRUNCATED) {
        node->counters.refused_frames++;
        peer_cut(link->peer, "malformed replica message");
    }
    return 0;
}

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
    while (term_next(&items)) {
        struct bytes message;

        if (items.index == BATCH_ITEMS_MAX ||
            TERM_MATCH(items.value, AS_BINARY(&message)) != 0) {
            return ERR_MALFORMED;
        }
        items.error = receive_replica(node, link, message, NULL);
    }
    return items.error;
}

/* Passes on an answer of the local replica, and frees it. The bytes of a big
 * one are held without a copy. */
static void take_answer(struct node *node, uint64_t to, struct buf *message)
{
    struct state_send send = {.to = to, .message = buf_bytes(message)};

    if (message->size > CHUNKS_MESSAGE_MIN) {
        send.blob = blob_take(message); /* NULL: copied */
    }
    if (to == TRANSFER_SENDER) {
        transfer_stored(node, send.message);
    } else if (to == node->self->id && entry_message_is(send.message)) {
        (void)!holder_receive(node, to, send.message, send.blob);
    } else if (to == node->self->id || to == DATABASE_REPLICA) {
        int rv = receive_answer(node, to, send.message, send.blob);

        ensure(rv == 0 || rv == ERR_NOMEM);
    } else {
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
    struct state_effects effects;

    store_watch(node);
    if (state_deadline_ms(node->states->table) <= node->now_ms &&
        state_tick(node->states->table, node->now_ms, &effects) == 0) {
        carry_out(node, &effects);
    }
    catch_up_turn(node);
    transfer_turn(node);
    entry_rounds_turn(node);
}
