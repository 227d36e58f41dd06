/* SPDX-License-Identifier: Apache-2.0
 * Runs the reads, writes, seals and moves that this member coordinates. Their
 * rules are in state/coordinator.h, which does no I/O. This file sends its
 * messages to the replicas, on this member, on other members or in PostgreSQL,
 * and passes each result to the code that has started the operation. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "node/spans/spans.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "state/message.h"

enum { REPAIR_MS = 10000, REFUSALS_SIZE_MAX = 16 * 1024 * 1024 };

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
    if (replica_refuses(node, send->to, send->message, send->value)) {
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

        if (node->states->observer != NULL &&
            (done->type == STATE_WRITE || done->type == STATE_SEAL)) {
            node->states->observer(node, done->request->id,
                                   done->type == STATE_WRITE);
        }
        /* Whoever repairs a replica verifies that itself. */
        if (done->unconfirmed != 0 && !done->request->is_repair) {
            unconfirmed_add(node, done);
        }
        /* For seals, moves and background work (`is_upkeep`), `user` points to
         * a task with a callback. Otherwise it is the number of a call. */
        if (done->type == STATE_SEAL || done->type == STATE_MOVE ||
            (done->is_upkeep && done->user != 0)) {
            struct states_task *task =
                (struct states_task *)(uintptr_t)done->user;

            ensure(task != NULL);
            ensure(task->done != NULL);
            task->done(node, task, done);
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
        /* The move needs the owner's epoch: a seal of that epoch may have kept
         * the stored version, without writing it again. */
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, request->id);

        move = *request;
        move.granted = sandbox != NULL ? sandbox->epoch : 0;
        request = &move;
    }
    if (node->states->observer != NULL && request->type == STATE_WRITE) {
        node->states->observer(node, bytes_of(NULL, 0), true);
    }
    rv = state_start(node->states->table, request, node->now_ms, &effects);
    if (rv == 0) {
        carry_out(node, &effects);
    }
    return rv;
}

void states_observe(struct node *node, states_observer_fn *observer)
{
    node->states->observer = observer;
}

/* Starts a read that writes the newest version back to the replicas. Nobody
 * waits for its result. */
void states_repair(struct node *node, struct bytes id)
{
    struct state_request read = {.type = STATE_READ,
                                 .id = id,
                                 .is_repair = true,
                                 .deadline_ms = node->now_ms + REPAIR_MS};
    struct replica_set replica_set;

    if (node->is_ready &&
        registry_find_replica_set(&node->machine.registry, id, &replica_set)) {
        read.created_epoch = replica_set.created_epoch;
        (void)(states_find_replica_set(node, &read) &&
               states_start(node, &read) == 0);
    }
}

static void note_transfers(struct node *node)
{
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL && link->chunk_ms != 0) {
            state_note_transfer(node->states->table, link->member->id,
                                link->chunk_ms);
        }
    }
}

int coordinator_receive(struct node *node, uint64_t from, struct bytes message,
                        struct blob *blob)
{
    struct state_effects effects;
    int rv;

    /* The replica has missed the write that an append extends. */
    if (state_message_lacks_base(message)) {
        appends_refused(node, message);
    }
    if (message.size > CHUNKS_MESSAGE_MIN) {
        note_transfers(node); /* the other answers may be on their way */
    }
    rv = state_receive(node->states->table, from, message, blob, node->now_ms,
                       &effects);
    if (rv == 0) {
        struct state_completion refused;

        /* Callers can tell a failure of PostgreSQL from that of a disk. */
        if (from == DATABASE_REPLICA && effects.completion_count == 1 &&
            effects.completions[0].rv == ERR_IO) {
            refused = effects.completions[0];
            refused.rv = ERR_STORE;
            effects.completions = &refused;
        }
        if (effects.is_late_write) {
            unconfirmed_answered(node, from, effects.ticket);
        }
        replicas_answered(node, effects.answered, from);
        carry_out(node, &effects);
    }
    return rv;
}

void coordinator_refuse(struct node *node, uint64_t to, struct bytes message)
{
    if (to == node->self->id) {
        buf_put_block(&node->states->own_refusals, message);
        loop_wake(node->loop);
    } else {
        states_to_member(node,
                         &(struct state_send){.to = to, .message = message});
    }
}

/* Without memory they are lost, and the operations ask again. */
static void take_own_refusals(struct node *node)
{
    struct buf taken = node->states->own_refusals;
    struct fields fields = fields_of(buf_bytes(&taken));

    coordinator_open(node);
    while (buf_error(&taken) == 0 && fields_more(&fields)) {
        int rv = coordinator_receive(node, node->self->id,
                                     take_block(&fields, 1, SIZE_MAX), NULL);

        ensure(rv == 0 || rv == ERR_NOMEM);
    }
    buf_close(&taken);
}

void coordinator_open(struct node *node)
{
    buf_init(&node->states->own_refusals, REFUSALS_SIZE_MAX);
}

void coordinator_close(struct node *node)
{
    buf_close(&node->states->own_refusals);
}

void coordinator_turn(struct node *node)
{
    struct state_effects effects;

    take_own_refusals(node);
    if (state_deadline_ms(node->states->table) > node->now_ms) {
        return;
    }
    note_transfers(node);
    if (state_tick(node->states->table, node->now_ms, &effects) == 0) {
        carry_out(node, &effects);
    }
}
