/* SPDX-License-Identifier: Apache-2.0
 * Handles decoded frames: has the handler for each operation. mailbox.c handles
 * messages, exits.c the signals between processes. */
#include "dist/inbox.h"

#include "base/ensure.h"
#include "dist/control_scan.h"
#include "dist/delivery.h"
#include "dist/exits.h"
#include "dist/message.h"
#include "dist/relations.h"
#include "dist/signal.h"

void inbox_init(struct inbox *inbox, struct bytes node, uint32_t creation)
{
    struct buf self;

    *inbox = (struct inbox){.node = node,
                            .creation = creation,
                            .pid_next = SIGNAL_SELF_ID + 1,
                            .reference_next = 1,
                            .unlink_next = 1};
    inbox_set_seed(inbox, creation);
    buf_init(&self, sizeof(inbox->self));
    signal_put_self(inbox, &self);
    if (buf_error(&self) == 0) {
        memcpy(inbox->self, self.data, self.size);
        inbox->self_size = self.size;
    }
    buf_close(&self);
}

void inbox_set_seed(struct inbox *inbox, uint64_t seed)
{
    ensure(inbox->processes.count == 0);
    ensure(inbox->relations.count == 0);
    map_init(&inbox->processes, INBOX_PROCESSES_MAX, seed);
    map_init(&inbox->relations, INBOX_RELATIONS_MAX, ~seed);
}

void inbox_close(struct inbox *inbox)
{
    ensure(inbox->processes.count == 0);
    ensure(inbox->relations.count == 0);
    ensure(inbox->lost == NULL);
    map_close(&inbox->processes);
    map_close(&inbox->relations);
}

const struct etf_spans *delivery_spans(const struct delivery *delivery)
{
    return delivery->peer->scan == NULL ? NULL : &delivery->peer->scan->spans;
}

bool delivery_is_self(const struct delivery *delivery, struct bytes pid)
{
    const struct inbox *inbox = delivery->inbox;
    uint32_t id;
    uint32_t serial;

    if (bytes_equal(pid, bytes_of(inbox->self, inbox->self_size))) {
        return true;
    }
    /* Not compared byte for byte, since the node's name may be encoded in
     * another way. */
    return signal_is_own(inbox, pid, &id, &serial) && id == SIGNAL_SELF_ID &&
           serial == 0;
}

/* --- Spawn requests ------------------------------------------------------- */

/* Gives a call the next free process number. */
static void take_pid(struct inbox *inbox, struct call *call)
{
    do {
        call->pid_id = inbox->pid_next;
        call->pid_serial = inbox->pid_serial;
        if (inbox->pid_next < SIGNAL_PID_ID_MAX) {
            inbox->pid_next++;
        } else {
            inbox->pid_next = SIGNAL_SELF_ID + 1;
            inbox->pid_serial = (inbox->pid_serial + 1) & SIGNAL_PID_SERIAL_MAX;
        }
    } while (processes_find(inbox, call->pid_id, call->pid_serial) != NULL);
}

static enum call_kind spawn_kind(const struct control *control)
{
    if (!bytes_is(control->module, "erpc")) {
        return CALL_SPAWN_PLAIN;
    }
    if (control->arity == 4 && bytes_is(control->function, "execute_call")) {
        return CALL_SPAWN;
    }
    if (control->arity == 3 && bytes_is(control->function, "execute_cast")) {
        return CALL_SPAWN_CAST;
    }
    return CALL_SPAWN_PLAIN;
}

/* erlang:apply/2 gets a fun, which can't be run here. */
static bool is_fun(const struct call *call)
{
    return call->arity == 2 && bytes_is(call->module, "erlang") &&
           bytes_is(call->function, "apply");
}

/* Returns whether a call that can't be carried out can still be answered: its
 * module, function and arguments are complete, and in `*ret_terms`. */
static bool is_answerable(const struct control *control,
                          const struct call *call, struct bytes *ret_terms)
{
    if (call->kind != CALL_SPAWN || call->result.size == 0) {
        return false;
    }
    return control->excess != NULL ||
           message_read_spawn_apply(control->payload, ret_terms) == 0;
}

static void on_spawn_request(struct delivery *delivery)
{
    const struct control *control = delivery->control;
    struct call call = {.kind = spawn_kind(control),
                        .spans = delivery_spans(delivery),
                        .from = control->from,
                        .leader = control->leader,
                        .tag = control->reference,
                        .is_monitored = control->is_monitored,
                        .is_linked = control->is_linked};
    struct bytes terms = {0};
    int rv;

    /* A peer without monitors can't be told of the end, so it can't monitor the
     * process. */
    if (control->has_bad_option ||
        (call.is_monitored &&
         !control_is_allowed(delivery->peer->flags, CONTROL_MONITOR_P_EXIT))) {
        signal_spawn_error(delivery->peer, call.tag, call.from, "badopt",
                           delivery->out);
        return;
    }
    if (call.kind == CALL_SPAWN_PLAIN) {
        call.module = control->module;
        call.function = control->function;
        rv = message_read_args(control->payload, control->arity, &call);
    } else {
        rv = message_read_spawn(control->payload, call.kind == CALL_SPAWN,
                                &call);
    }
    if (rv != 0 && !is_answerable(control, &call, &terms)) {
        signal_spawn_error(delivery->peer, call.tag, call.from,
                           control->excess == NULL ? "badarg" : "system_limit",
                           delivery->out);
        return;
    }
    take_pid(delivery->inbox, &call);
    signal_spawn_reply(delivery->inbox, delivery->peer, &call, delivery->out);
    if (control->excess != NULL) {
        mailbox_reply_bad(delivery, &call);
        return;
    }
    if (rv != 0) {
        mailbox_reply_bad_apply(delivery, &call, terms);
        return;
    }
    if (is_fun(&call)) {
        struct call_result result = {.type = CALL_ERROR,
                                     .value = bytes_of("w\6notsup", 8)};

        call_reply(delivery->inbox, delivery->peer, &call, &result,
                   delivery->out);
        return;
    }
    delivery->event->type = INBOX_CALL;
    delivery->event->call = call;
}

/* --- Operations ----------------------------------------------------------- */

static void handle(struct delivery *delivery)
{
    const struct control *control = delivery->control;

    switch (control->op) {
    case CONTROL_SEND:
        if (delivery_is_self(delivery, control->to)) {
            mailbox_receive_pid(delivery);
        }
        break;
    case CONTROL_REG_SEND:
        mailbox_receive_name(delivery);
        break;
    case CONTROL_SPAWN_REQUEST:
        on_spawn_request(delivery);
        break;
    case CONTROL_SPAWN_REPLY:
        exits_spawn_reply(delivery);
        break;
    case CONTROL_LINK:
        exits_link(delivery);
        break;
    case CONTROL_UNLINK_ID:
        exits_unlink(delivery);
        break;
    case CONTROL_UNLINK_ID_ACK:
        exits_unlink_ack(delivery);
        break;
    case CONTROL_MONITOR_P:
        exits_monitor(delivery);
        break;
    case CONTROL_DEMONITOR_P:
        exits_demonitor(delivery);
        break;
    case CONTROL_MONITOR_P_EXIT:
        exits_monitor_exit(delivery);
        break;
    case CONTROL_EXIT:
        exits_exit(delivery);
        break;
    case CONTROL_EXIT2:
        exits_exit2(delivery);
        break;
    /* Ignored: peers that unlink without an id are refused in the handshake; no
     * peer may set our group leader; and this member gives out no aliases. */
    case CONTROL_UNLINK:
    case CONTROL_GROUP_LEADER:
    case CONTROL_ALIAS_SEND:
        break;
    }
}

static int decode(const struct inbox_peer *peer, struct bytes frame,
                  struct control *ret_control, const char **ret_cause)
{
    if (peer->is_beginning) {
        return control_decode_beginning(frame, peer->flags, ret_control,
                                        ret_cause);
    }
    return peer->scan == NULL
               ? control_decode(frame, peer->flags, ret_control, ret_cause)
               : control_decode_scanned(frame, peer->scan, ret_control,
                                        ret_cause);
}

int inbox_receive(struct inbox *inbox, struct inbox_peer *peer,
                  struct bytes frame, struct buf *out,
                  struct inbox_event *ret_event, const char **ret_cause)
{
    struct control control;
    struct delivery delivery = {.inbox = inbox,
                                .peer = peer,
                                .control = &control,
                                .out = out,
                                .event = ret_event};
    int rv = decode(peer, frame, &control, ret_cause);

    if (rv != 0) {
        return rv;
    }
    delivery.event->type = INBOX_NONE;
    handle(&delivery);
    if (control.token.size > 0 && delivery.event->type == INBOX_CALL) {
        message_read_label(control.token, &ret_event->call);
    }
    return 0;
}
