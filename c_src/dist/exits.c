/* SPDX-License-Identifier: Apache-2.0
 * Links, monitors and exit signals. Process 1 traps exits: a signal that would
 * end another process becomes an event. */
#include "dist/exits.h"

#include "base/err.h"
#include "base/mem.h"
#include "dist/frame.h"
#include "dist/signal.h"
#include "etf/reader.h"
#include "etf/writer.h"

/* --- Whom a signal is for ------------------------------------------------- */

/* The process of this member to which a peer's signal is addressed. */
struct target {
    bool is_self;            /* process 1 */
    struct process *process; /* a spawned call; NULL: not found */
};

static struct target find_target(const struct delivery *delivery,
                                 struct bytes pid)
{
    struct target target = {.is_self = delivery_is_self(delivery, pid)};
    uint32_t id;
    uint32_t serial;

    if (!target.is_self && signal_is_own(delivery->inbox, pid, &id, &serial)) {
        target.process = processes_find(delivery->inbox, id, serial);
    }
    return target;
}

/* Returns whether the signal comes from the caller of this process. */
static bool is_caller(const struct delivery *delivery,
                      const struct process *process)
{
    return process->peer == delivery->peer &&
           bytes_equal(process->call->from, delivery->control->from);
}

/* --- Ends of ours --------------------------------------------------------- */

/* Returns the buffer for frames to `to` while a frame of `peer` is being
 * handled. */
static struct buf *out_for(const struct inbox_peer *to,
                           const struct inbox_peer *peer, struct buf *out)
{
    if (to == peer) {
        return out;
    }
    return to->out == NULL ? NULL : to->out(to->arg);
}

static void end_frame(struct buf *out, size_t begin, struct bytes reason)
{
    etf_put_raw(out, reason);
    frame_end(out, begin);
}

void exits_tell(struct inbox *inbox, struct process *process,
                struct bytes reason, const struct inbox_peer *peer,
                struct buf *out)
{
    struct signal_from from = {.id = process->id, .serial = process->serial};

    while (!list_is_empty(&process->relations)) {
        struct relation *relation =
            LIST_ENTRY(process->relations.next, struct relation, process_link);
        const struct inbox_peer *to = relation->peer;
        struct buf *to_out = out_for(to, peer, out);

        if (to_out != NULL && relation->kind == RELATION_MONITOR_IN) {
            end_frame(to_out,
                      signal_begin_down(inbox, to, &from, relation->remote,
                                        relation->reference, to_out),
                      reason);
        } else if (to_out != NULL && !relation->is_unlinking) {
            end_frame(
                to_out,
                signal_begin_exit(inbox, to, &from, relation->remote, to_out),
                reason);
        }
        relations_remove(inbox, relation);
    }
}

static void tell_caller(struct inbox *inbox, const struct process *process,
                        struct bytes reason, struct buf *out)
{
    struct signal_from from = {.id = process->id, .serial = process->serial};
    const struct call *call = process->call;

    if (call->is_linked) {
        end_frame(
            out,
            signal_begin_exit(inbox, process->peer, &from, call->from, out),
            reason);
    }
    if (call->is_monitored) {
        end_frame(out,
                  signal_begin_down(inbox, process->peer, &from, call->from,
                                    call->tag, out),
                  reason);
    }
}

/* Ends a spawned call by a signal. `peer` NULL: no frame is being handled. */
static void end_process(struct inbox *inbox, struct process *process,
                        struct bytes reason, const struct inbox_peer *peer,
                        struct buf *out, struct inbox_event *event)
{
    struct buf *caller_out = out_for(process->peer, peer, out);

    if (caller_out != NULL) {
        tell_caller(inbox, process, reason, caller_out);
    }
    exits_tell(inbox, process, reason, peer, out);
    processes_remove(inbox, process);
    event->type = INBOX_CANCEL;
    event->owner = process->call->owner;
    event->reference = process->call->tag;
}

static void end_target(struct delivery *delivery, struct process *process,
                       struct bytes reason)
{
    end_process(delivery->inbox, process, reason, delivery->peer, delivery->out,
                delivery->event);
}

/* --- Links ---------------------------------------------------------------- */

static void refuse_link(struct delivery *delivery, struct bytes reason)
{
    const struct control *control = delivery->control;
    struct signal_from from = {.raw = control->to};

    end_frame(delivery->out,
              signal_begin_exit(delivery->inbox, delivery->peer, &from,
                                control->from, delivery->out),
              reason);
}

void exits_link(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct target target = find_target(delivery, control->to);
    struct relation *relation;
    int rv;

    if (!target.is_self && target.process == NULL) {
        refuse_link(delivery, SIGNAL_NOPROC);
        return;
    }
    if (target.process != NULL && target.process->call->is_linked &&
        is_caller(delivery, target.process)) {
        return;
    }
    rv = relations_add(delivery->inbox, delivery->peer,
                       &(struct relation_ends){.kind = RELATION_LINK,
                                               .process = target.process,
                                               .remote = control->from},
                       &relation);
    /* A link that we are removing stays so: the peer's request has crossed
     * ours, which ends the link when it arrives. */
    if (rv != 0 && rv != ERR_EXISTS) {
        refuse_link(delivery, SIGNAL_SYSTEM_LIMIT);
    }
}

void exits_unlink(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct target target = find_target(delivery, control->to);
    struct relation *relation;

    /* Before any other signal to that process (erl_dist_protocol: "Link
     * Protocol"). */
    signal_unlink_ack(delivery->peer, control->id, control->to, control->from,
                      delivery->out);
    if (!target.is_self && target.process == NULL) {
        return;
    }
    if (target.process != NULL && is_caller(delivery, target.process)) {
        target.process->call->is_linked = false;
    }
    relation = relations_find_link(delivery->inbox, delivery->peer,
                                   target.process, control->from);
    if (relation != NULL && !relation->is_unlinking) {
        relations_remove(delivery->inbox, relation);
    }
}

void exits_unlink_ack(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct target target = find_target(delivery, control->to);
    struct relation *relation = relations_find_link(
        delivery->inbox, delivery->peer, NULL, control->from);
    struct etf_reader reader = etf_reader_of(control->id);
    uint64_t id;

    /* Only process 1 removes links. */
    if (target.is_self && relation != NULL && relation->is_unlinking &&
        etf_read_u64(&reader, &id) == 0 && id == relation->unlink_id) {
        relations_remove(delivery->inbox, relation);
    }
}

/* --- Exit signals --------------------------------------------------------- */

static void give_exit(struct delivery *delivery)
{
    delivery->event->type = INBOX_EXIT;
    delivery->event->from = delivery->control->from;
    delivery->event->reason = delivery->control->reason;
}

static bool is_atom(struct bytes term, const char *name)
{
    struct etf_reader reader = etf_reader_of(term);

    return etf_take_atom(&reader, name);
}

/* Handles the end of a process with which one of ours is, or was, linked. */
void exits_exit(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct target target = find_target(delivery, control->to);
    struct process *process = target.process;
    bool is_linked = false;
    struct relation *relation;

    if (!target.is_self && process == NULL) {
        return;
    }
    relation = relations_find_link(delivery->inbox, delivery->peer, process,
                                   control->from);
    if (relation != NULL && !relation->is_unlinking) {
        is_linked = true;
        relations_remove(delivery->inbox, relation);
    }
    if (process != NULL && process->call->is_linked &&
        is_caller(delivery, process)) {
        is_linked = true;
        process->call->is_linked = false;
    }
    if (is_linked && target.is_self) {
        give_exit(delivery);
    } else if (is_linked && !is_atom(control->reason, "normal")) {
        end_target(delivery, process, control->reason);
    }
}

void exits_exit2(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct target target = find_target(delivery, control->to);
    bool is_kill = is_atom(control->reason, "kill");

    if (target.is_self && !is_kill) {
        give_exit(delivery);
    } else if (target.process != NULL && is_kill) {
        end_target(delivery, target.process, SIGNAL_KILLED);
    } else if (target.process != NULL && !is_atom(control->reason, "normal")) {
        end_target(delivery, target.process, control->reason);
    }
}

/* --- Monitors ------------------------------------------------------------- */

static void fire(struct delivery *delivery, struct bytes reason)
{
    const struct control *control = delivery->control;
    struct signal_from from = {.raw = control->to};

    end_frame(delivery->out,
              signal_begin_down(delivery->inbox, delivery->peer, &from,
                                control->from, control->reference,
                                delivery->out),
              reason);
}

void exits_monitor(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct etf_reader reader = etf_reader_of(control->to);
    struct relation *relation;
    struct target target;
    struct bytes name;
    int rv;

    if (etf_read_atom(&reader, &name) == 0) {
        if (!mailbox_has_name(name)) {
            fire(delivery, SIGNAL_NOPROC);
        }
        return;
    }
    target = find_target(delivery, control->to);
    if (target.is_self) {
        return;
    }
    if (target.process == NULL) {
        fire(delivery, SIGNAL_NOPROC);
        return;
    }
    rv = relations_add(delivery->inbox, delivery->peer,
                       &(struct relation_ends){.kind = RELATION_MONITOR_IN,
                                               .process = target.process,
                                               .remote = control->from,
                                               .reference = control->reference},
                       &relation);
    if (rv != 0 && rv != ERR_EXISTS) {
        fire(delivery, SIGNAL_SYSTEM_LIMIT);
    }
}

/* erpc removes its monitor after a timeout, and so does the caller's exit. */
static void unwatch(struct delivery *delivery, struct call *call)
{
    if (call->kind == CALL_SPAWN && call->is_monitored && !call->is_linked) {
        delivery->event->type = INBOX_UNWATCHED;
        delivery->event->owner = call->owner;
    }
    call->is_monitored = false;
}

void exits_demonitor(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct relation *relation;
    struct target target;

    if (delivery->inbox->processes.count == 0) {
        return;
    }
    target = find_target(delivery, control->to);
    if (target.process == NULL) {
        return;
    }
    if (is_caller(delivery, target.process) &&
        bytes_equal(target.process->call->tag, control->reference)) {
        unwatch(delivery, target.process->call);
        return;
    }
    relation = relations_find(delivery->inbox, delivery->peer,
                              RELATION_MONITOR_IN, control->reference);
    if (relation != NULL && relation->process == target.process) {
        relations_remove(delivery->inbox, relation);
    }
}

/* --- Answers to our own calls --------------------------------------------- */

/* {Ref, return, Value}, {Ref, throw or exit, Reason}, {Ref, error, {erpc, R}},
 * {Ref, error, Reason, Stack}; any other reason is that of a signal (kernel:
 * erpc:execute_call/4). */
static bool read_outcome(struct bytes reason, struct bytes reference,
                         struct inbox_event *event)
{
    static const struct {
        const char *name;
        enum call_outcome outcome;
    } classes[] = {{"return", OUTCOME_RETURN},
                   {"throw", OUTCOME_THROW},
                   {"exit", OUTCOME_EXIT},
                   {"error", OUTCOME_ERROR}};
    struct etf_reader reader = etf_reader_of(reason);
    struct bytes raw;
    uint32_t arity;
    size_t i = 0;

    if (etf_read_tuple(&reader, &arity) != 0 || (arity != 3 && arity != 4) ||
        etf_read_raw(&reader, &raw) != 0 || !bytes_equal(raw, reference)) {
        return false;
    }
    while (i < 4 && !etf_take_atom(&reader, classes[i].name)) {
        i++;
    }
    if (i == 4 || (arity == 4) > (classes[i].outcome == OUTCOME_ERROR)) {
        return false;
    }
    event->outcome = classes[i].outcome;
    if (arity == 3 && event->outcome == OUTCOME_ERROR) {
        event->outcome = OUTCOME_REFUSED;
        if (etf_read_tuple_of(&reader, 2) != 0 ||
            !etf_take_atom(&reader, "erpc")) {
            return false;
        }
    }
    return etf_read_raw(&reader, &event->message) == 0;
}

static void give_result(struct delivery *delivery, struct relation *relation)
{
    const struct control *control = delivery->control;

    delivery->event->type = INBOX_RESULT;
    delivery->event->reference = control->reference;
    if (control->excess != NULL) {
        delivery->event->outcome = OUTCOME_TOO_BIG;
        delivery->event->message = control->reason;
    } else if (!read_outcome(control->reason, control->reference,
                             delivery->event)) {
        delivery->event->outcome = OUTCOME_SIGNAL;
        delivery->event->message = control->reason;
    }
    relations_remove(delivery->inbox, relation);
}

void exits_monitor_exit(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct relation *relation =
        relations_find(delivery->inbox, delivery->peer, RELATION_SPAWN_OUT,
                       control->reference);

    if (relation != NULL) {
        give_result(delivery, relation);
        return;
    }
    relation = relations_find(delivery->inbox, delivery->peer,
                              RELATION_MONITOR_OUT, control->reference);
    if (relation != NULL) {
        delivery->event->type = INBOX_DOWN;
        delivery->event->from = control->from;
        delivery->event->reference = control->reference;
        delivery->event->reason = control->reason;
        relations_remove(delivery->inbox, relation);
    }
}

void exits_spawn_reply(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct etf_reader reader = etf_reader_of(control->result);
    struct relation *relation =
        relations_find(delivery->inbox, delivery->peer, RELATION_SPAWN_OUT,
                       control->reference);
    struct bytes name;

    if (relation != NULL && etf_read_atom(&reader, &name) == 0) {
        delivery->event->type = INBOX_RESULT;
        delivery->event->reference = control->reference;
        delivery->event->outcome = OUTCOME_REFUSED;
        delivery->event->message = control->result;
        relations_remove(delivery->inbox, relation);
    }
}

/* --- Links of the network ------------------------------------------------- */

static void lose_relation(struct inbox *inbox, struct inbox_peer *peer,
                          struct relation *relation, struct inbox_event *event)
{
    struct process *process = relation->process;
    bool is_over = relation->is_unlinking;

    relations_detach(inbox, relation);
    inbox->lost = relation;
    event->reason = SIGNAL_NOCONNECTION;
    event->from = relation->remote;
    event->reference = relation->reference;
    switch (relation->kind) {
    case RELATION_LINK:
        if (process == NULL) {
            event->type = is_over ? INBOX_NONE : INBOX_EXIT;
        } else if (!is_over) {
            end_process(inbox, process, SIGNAL_NOCONNECTION, peer, NULL, event);
        }
        break;
    case RELATION_MONITOR_IN:
        break;
    case RELATION_MONITOR_OUT:
        event->type = INBOX_DOWN;
        break;
    case RELATION_SPAWN_OUT:
        event->type = INBOX_RESULT;
        event->outcome = OUTCOME_LOST;
        event->message = event->reason;
        break;
    }
}

bool inbox_next_lost(struct inbox *inbox, struct inbox_peer *peer,
                     struct inbox_event *ret_event)
{
    struct inbox_event event = {.type = INBOX_NONE};

    mem_free(inbox->lost);
    inbox->lost = NULL;
    while (event.type == INBOX_NONE) {
        if (peer->processes != NULL) {
            end_process(inbox, peer->processes, SIGNAL_NOCONNECTION, peer, NULL,
                        &event);
        } else if (peer->relations != NULL) {
            mem_free(inbox->lost);
            lose_relation(inbox, peer, peer->relations, &event);
        } else {
            mem_free(inbox->lost);
            inbox->lost = NULL;
            return false;
        }
    }
    *ret_event = event;
    return true;
}
