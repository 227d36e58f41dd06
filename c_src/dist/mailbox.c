/* SPDX-License-Identifier: Apache-2.0
 * Handles messages to registered names: looks up the name in a table, and
 * decodes messages that are calls, casts or requests of the kernel. */
#include "dist/delivery.h"
#include "dist/frame.h"
#include "dist/message.h"
#include "dist/signal.h"
#include "etf/build.h"
#include "etf/reader.h"

enum { REFUSAL_SIZE_MAX = 128 /* bytes */ };

/* --- Calls ---------------------------------------------------------------- */

static void give_call(struct delivery *delivery, enum call_kind kind,
                      const struct call *call)
{
    delivery->event->type = INBOX_CALL;
    delivery->event->call = *call;
    delivery->event->call.kind = kind;
}

/* Answers a call at once with a raw term. */
static void reply_now(struct delivery *delivery, const struct call *call,
                      struct bytes value)
{
    struct call_result result = {.type = CALL_VALUE, .value = value};

    call_reply(delivery->inbox, delivery->peer, call, &result, delivery->out);
}

/* [{erlang, apply, [M, F, Args], []}] */
void mailbox_reply_bad_apply(struct delivery *delivery, const struct call *call,
                             struct bytes terms)
{
    struct call_result result = {.type = CALL_ERROR,
                                 .value = bytes_of("w\6badarg", 8)};
    struct buf stack;

    buf_init(&stack, terms.size + REFUSAL_SIZE_MAX);
    term_cons(&stack);
    etf_put_tuple(&stack, 4);
    etf_put_atom(&stack, "erlang");
    etf_put_atom(&stack, "apply");
    etf_put_list(&stack, 3);
    etf_put_raw(&stack, terms);
    etf_put_nil(&stack);
    etf_put_nil(&stack);
    etf_put_nil(&stack);
    if (buf_error(&stack) == 0) {
        result.stack = buf_bytes(&stack);
    }
    call_reply(delivery->inbox, delivery->peer, call, &result, delivery->out);
    buf_close(&stack);
}

/* Answers {error, {badarg, request}}, or {error, {badarg, {limit, Which}}}: of
 * a term beyond a limit only the beginning is there, which can't be a
 * request. */
void mailbox_reply_bad(struct delivery *delivery, const struct call *call)
{
    struct buf value;

    buf_init(&value, REFUSAL_SIZE_MAX);
    TERM_PUT_TUPLE(&value, OF_ATOM("error"),
                   OF_TUPLE(OF_ATOM("badarg"), OF_NEXT));
    if (delivery->control->excess == NULL) {
        etf_put_atom(&value, "request");
    } else {
        TERM_PUT_TUPLE(&value, OF_ATOM("limit"),
                       OF_ATOM(delivery->control->excess));
    }
    reply_now(delivery, call,
              buf_error(&value) == 0 ? buf_bytes(&value) : SIGNAL_SYSTEM_LIMIT);
    buf_close(&value);
}

/* --- Messages to names ---------------------------------------------------- */

static void give_message(struct delivery *delivery, const char *name)
{
    if (system_receive(delivery) || delivery->control->excess != NULL) {
        return; /* an incomplete message */
    }
    delivery->event->type = INBOX_MESSAGE;
    delivery->event->name = bytes_of_string(name);
    delivery->event->from = delivery->control->from;
    delivery->event->message = delivery->control->payload;
}

static void on_quorate(struct delivery *delivery)
{
    struct call call = {.spans = delivery_spans(delivery)};
    struct etf_reader request;

    switch (message_read(delivery->control->payload, &call, &request)) {
    case MESSAGE_PLAIN:
        give_message(delivery, "quorate");
        break;
    case MESSAGE_CALL:
        if (message_read_request(&request, &call) == 0) {
            give_call(delivery, CALL_GEN, &call);
        } else {
            mailbox_reply_bad(delivery, &call);
        }
        break;
    case MESSAGE_CAST:
        if (message_read_request(&request, &call) == 0) {
            give_call(delivery, CALL_GEN_CAST, &call);
        }
        break;
    case MESSAGE_BAD:
        break;
    }
}

static void on_quorate_member(struct delivery *delivery)
{
    struct call call = {.spans = delivery_spans(delivery)};
    struct etf_reader request;

    switch (message_read(delivery->control->payload, &call, &request)) {
    case MESSAGE_PLAIN:
        give_message(delivery, "quorate_member");
        break;
    case MESSAGE_CALL:
        mailbox_reply_bad(delivery, &call);
        break;
    case MESSAGE_CAST:
    case MESSAGE_BAD:
        break;
    }
}

/* kernel: net_kernel answers is_auth; net_adm:ping/1 asks it. */
static void on_net_kernel(struct delivery *delivery)
{
    struct call call = {.spans = delivery_spans(delivery)};
    struct etf_reader request;

    if (message_read(delivery->control->payload, &call, &request) !=
        MESSAGE_CALL) {
        (void)system_receive(delivery);
        return;
    }
    if (etf_read_tuple_of(&request, 2) == 0 &&
        etf_take_atom(&request, "is_auth")) {
        reply_now(delivery, &call, bytes_of("w\3yes", 5));
    } else {
        mailbox_reply_bad(delivery, &call);
    }
}

/* {features_reply, Node, [erpc]} */
static void reply_features(struct delivery *delivery, struct bytes to)
{
    size_t begin =
        signal_begin_send(delivery->inbox, delivery->peer, to, delivery->out);

    TERM_PUT_TUPLE(delivery->out, OF_ATOM("features_reply"),
                   OF_ATOM_BYTES(delivery->inbox->node), OF_NEXT);
    etf_put_atom(term_cons(delivery->out), "erpc");
    etf_put_nil(delivery->out);
    frame_end(delivery->out, begin);
}

/* Handles a call in the form of rex: passes it on, or answers it if it can't be
 * applied. False: it was another request. */
static bool take_rex_call(struct delivery *delivery, struct etf_reader *request,
                          const char *verb, enum call_kind kind,
                          struct call *call)
{
    struct bytes terms = {0};

    switch (message_read_rex(request, verb, call, &terms)) {
    case MESSAGE_REX_OTHER:
        return false;
    case MESSAGE_REX_CALL:
        give_call(delivery, kind, call);
        return true;
    case MESSAGE_REX_BAD:
        call->kind = kind;
        mailbox_reply_bad_apply(delivery, call, terms);
        return true;
    }
    return false;
}

/* Handles {Pid, Request}, which C and Java nodes send. */
static void on_rex_plain(struct delivery *delivery)
{
    struct etf_reader reader = etf_reader_of(delivery->control->payload);
    struct call call = {.kind = CALL_REX, .spans = delivery_spans(delivery)};
    enum etf_type type;

    if (system_receive(delivery) || etf_read_tuple_of(&reader, 2) != 0 ||
        etf_peek(&reader, &type) != 0 || type != ETF_PID ||
        etf_read_raw(&reader, &call.from) != 0) {
        return;
    }
    if (etf_take_atom(&reader, "features_request")) {
        reply_features(delivery, call.from);
    } else if (!take_rex_call(delivery, &reader, "call", CALL_REX, &call) &&
               delivery->control->excess != NULL) {
        mailbox_reply_bad(delivery, &call);
    }
}

static void on_rex(struct delivery *delivery)
{
    struct call call = {.spans = delivery_spans(delivery)};
    struct etf_reader request;

    switch (message_read(delivery->control->payload, &call, &request)) {
    case MESSAGE_PLAIN:
        on_rex_plain(delivery);
        break;
    case MESSAGE_CALL:
        if (!take_rex_call(delivery, &request, "block_call", CALL_BLOCK,
                           &call) &&
            !take_rex_call(delivery, &request, "call", CALL_BLOCK, &call)) {
            mailbox_reply_bad(delivery, &call);
        }
        break;
    case MESSAGE_CAST:
        (void)take_rex_call(delivery, &request, "cast", CALL_GEN_CAST, &call);
        break;
    case MESSAGE_BAD:
        break;
    }
}

/* --- Who is there --------------------------------------------------------- */

static const struct {
    const char *name;
    void (*handle)(struct delivery *delivery);
} names[] = {{"quorate", on_quorate},
             {"quorate_member", on_quorate_member},
             {"rex", on_rex},
             {"net_kernel", on_net_kernel}};

static const char *const promised[] = {INBOX_NAMES};
static_assert(sizeof(promised) / sizeof(promised[0]) ==
                  sizeof(names) / sizeof(names[0]),
              "every name has its handler");

bool mailbox_has_name(struct bytes name)
{
    for (size_t i = 0; i < sizeof(promised) / sizeof(promised[0]); i++) {
        if (bytes_is(name, promised[i])) {
            return true;
        }
    }
    return false;
}

/* {rex, Node, Answer} */
static void answer_broadcast(const struct delivery *delivery, struct bytes to,
                             struct bytes name)
{
    size_t begin =
        signal_begin_send(delivery->inbox, delivery->peer, to, delivery->out);

    TERM_PUT_TUPLE(delivery->out, OF_ATOM("rex"),
                   OF_ATOM_BYTES(delivery->inbox->node), OF_NEXT);
    if (mailbox_has_name(name)) {
        etf_put_atom_bytes(delivery->out, delivery->inbox->node);
    } else {
        TERM_PUT_TUPLE(delivery->out, OF_ATOM("nonexisting_name"),
                       OF_ATOM_BYTES(name));
    }
    frame_end(delivery->out, begin);
}

/* Handles {Pid, {sbcast, Name, Message}} to rex: answers, and replaces the
 * message by the inner one. */
static bool open_broadcast(const struct delivery *delivery,
                           struct control *control)
{
    struct etf_reader reader = etf_reader_of(control->payload);
    enum etf_type type;
    struct bytes name;
    struct bytes from;

    /* The inner message may have another name. */
    if (!bytes_is(control->name, "rex") || etf_read_tuple_of(&reader, 2) != 0 ||
        etf_peek(&reader, &type) != 0 || type != ETF_PID ||
        etf_read_raw(&reader, &from) != 0 ||
        etf_read_tuple_of(&reader, 3) != 0 ||
        !etf_take_atom(&reader, "sbcast") ||
        etf_read_atom(&reader, &name) != 0) {
        return false;
    }
    answer_broadcast(delivery, from, name);
    control->name = name;
    control->payload =
        bytes_of(reader.cursor.next, cursor_left(&reader.cursor));
    return true;
}

static void receive_name(struct delivery *delivery)
{
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (bytes_is(delivery->control->name, names[i].name)) {
            names[i].handle(delivery);
            return;
        }
    }
}

static void receive_for_rex(struct delivery *delivery)
{
    struct control control = *delivery->control;
    struct delivery inner = *delivery;

    inner.control = &control;
    while (open_broadcast(&inner, &control)) {
        /* The inner message may be a broadcast itself. */
    }
    receive_name(&inner);
}

void mailbox_receive_name(struct delivery *delivery)
{
    if (bytes_is(delivery->control->name, "rex")) {
        receive_for_rex(delivery);
    } else {
        receive_name(delivery);
    }
}

/* Answers {io_request, From, ReplyAs, Request}, and drops the output. Calls
 * that this member makes on other nodes have process 1 as their group leader,
 * and would wait for an answer for ever. */
static bool take_io_request(struct delivery *delivery)
{
    struct etf_reader reader = etf_reader_of(delivery->control->payload);
    enum etf_type type;
    struct bytes from;
    struct bytes reply_as;
    uint32_t arity;
    size_t begin;

    if (etf_read_tuple_of(&reader, 4) != 0 ||
        !etf_take_atom(&reader, "io_request") ||
        etf_peek(&reader, &type) != 0 || type != ETF_PID ||
        etf_read_raw(&reader, &from) != 0 ||
        etf_read_raw(&reader, &reply_as) != 0) {
        return false;
    }
    begin =
        signal_begin_send(delivery->inbox, delivery->peer, from, delivery->out);
    TERM_PUT_TUPLE(delivery->out, OF_ATOM("io_reply"), OF_RAW(reply_as),
                   OF_NEXT);
    if (etf_read_tuple(&reader, &arity) == 0 &&
        etf_take_atom(&reader, "put_chars")) {
        etf_put_atom(delivery->out, "ok");
    } else {
        TERM_PUT_TUPLE(delivery->out, OF_ATOM("error"), OF_ATOM("enotsup"));
    }
    frame_end(delivery->out, begin);
    return true;
}

void mailbox_receive_pid(struct delivery *delivery)
{
    /* Process 1 handles messages to its pid as messages to `quorate`. */
    if (!take_io_request(delivery)) {
        on_quorate(delivery);
    }
}
