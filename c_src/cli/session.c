/* SPDX-License-Identifier: Apache-2.0
 *   free ─send─> due ──link is up──> sent ──answer──> answered ─take─> free
 *                 ^─ lost link, or an error that may pass ─┘
 *
 * Time counts only while the loop runs: the caller may block for long between
 * two answers, in a request to a repository. */
#include "cli/session.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "cli/client.h"
#include "cli/connection.h"
#include "cli/member.h"
#include "dist/control.h"
#include "dist/frame.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "io/loop.h"

#include "json/json.h"
#include <signal.h>

enum {
    TICK_MS = 50, /* also the pause before a call is repeated */
    REDIAL_MS = 250,
    GRACE_MS = 2000,            /* for the member's own timeout to arrive */
    KEPT_SIZE_MAX = 256 * 1024, /* of the buffer of a free call */
    TAG_SIZE_MAX = 1024,
    REASON_SIZE_MAX = 512,
};

struct session_call {
    struct list link; /* in one of the lists of the session */
    uint32_t number;  /* in its tag; 0: it is not sent */
    uint64_t user;
    struct buf bytes; /* {Module, Function, Arguments}, then the answer */
};

struct member_session {
    struct options_target target;
    uint32_t timeout_ms;
    struct buf *error;
    struct loop *loop;
    struct connection connection;
    struct peer *peer; /* NULL: no link */
    bool is_dialling;
    bool was_up;
    bool skips_unreachable; /* states were unreachable for a whole timeout */
    int failure;            /* ends all waits; 0: none */
    struct buf reason;      /* of the last lost link or failed dial */
    struct buf tag;
    uint32_t number; /* of the last call that was sent */
    uint64_t waited_us;
    uint64_t progress_us; /* `waited_us` at the last final answer */
    uint64_t repeat_us;   /* when `paused` becomes due, and a dial is allowed */
    size_t pending;
    struct session_call *begun;
    struct session_call *taken;
    struct list free, due, paused, sent, answered;
    struct session_call calls[SESSION_CALLS_MAX + 2];
};

static volatile sig_atomic_t is_interrupted;

static void on_signal(int signum)
{
    (void)signum;
    is_interrupted = 1;
}

void session_catch_signals(void)
{
    const struct sigaction action = {
        .sa_handler = on_signal, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};

    (void)sigaction(SIGINT, &action, NULL); /* the signals are valid */
    (void)sigaction(SIGTERM, &action, NULL);
}

static struct session_call *call_at(struct list *link)
{
    return LIST_ENTRY(link, struct session_call, link);
}

static void move_to(struct list *list, struct session_call *call)
{
    list_remove(&call->link);
    list_append(list, &call->link);
}

static void release(struct member_session *session, struct session_call *call)
{
    if (call->bytes.capacity > KEPT_SIZE_MAX) {
        buf_close(&call->bytes);
    }
    call->number = 0;
    move_to(&session->free, call);
}

/* --- Answers -------------------------------------------------------------- */

static struct bytes error_of(struct bytes term)
{
    struct etf_reader reader = etf_reader_of(term);
    struct bytes atom = bytes_of_string("other");
    uint32_t arity;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "error")) {
        return bytes_of(NULL, 0);
    }
    if (etf_read_atom(&reader, &atom) != 0 &&
        (etf_read_tuple(&reader, &arity) != 0 ||
         etf_read_atom(&reader, &atom) != 0)) {
        return bytes_of_string("other");
    }
    return atom;
}

static bool is_overdue(const struct member_session *session, uint32_t more_ms)
{
    return session->waited_us - session->progress_us >=
           ((uint64_t)session->timeout_ms + more_ms) * 1000;
}

/* Lost states are waited for once, not once for each. */
static bool is_repeated(struct member_session *session, struct bytes error)
{
    if (bytes_is(error, "unreachable")) {
        session->skips_unreachable |= is_overdue(session, 0);
        return !session->skips_unreachable;
    }
    return (bytes_is(error, "busy") || bytes_is(error, "no_quorum") ||
            bytes_is(error, "timeout") ||
            bytes_is(error, "store_unavailable")) &&
           !is_overdue(session, 0);
}

/* A tag ends with the position of its call, and the call's number. */
static struct session_call *call_of(struct member_session *session,
                                    struct bytes tag)
{
    struct cursor words = cursor_of(bytes_of(
        tag.data + tag.size - size_min(tag.size, 8), size_min(tag.size, 8)));
    uint32_t position = 0;
    uint32_t number = 0;

    if (cursor_u32(&words, &position) != 0 ||
        cursor_u32(&words, &number) != 0 || position >= SESSION_CALLS_MAX + 2 ||
        number == 0 || session->calls[position].number != number) {
        return NULL;
    }
    return &session->calls[position];
}

static void take_reply(struct member_session *session, struct bytes message)
{
    struct etf_reader reader = etf_reader_of(message);
    struct session_call *call;
    struct bytes term;
    struct bytes tag;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_raw(&reader, &tag) != 0 ||
        etf_read_rest(&reader, &term) != 0 ||
        (call = call_of(session, tag)) == NULL) {
        return;
    }
    call->number = 0;
    if (is_repeated(session, error_of(term))) {
        move_to(&session->paused, call);
        return;
    }
    buf_clear(&call->bytes);
    buf_put_bytes(&call->bytes, term);
    move_to(&session->answered, call);
    loop_stop(session->loop);
}

/* --- The link ------------------------------------------------------------- */

static void lose_link(struct member_session *session, const char *reason)
{
    session->peer = NULL;
    session->is_dialling = false;
    session->repeat_us = session->waited_us + (uint64_t)REDIAL_MS * 1000;
    buf_clear(&session->reason);
    buf_printf(&session->reason, "%.*s", (int)REASON_SIZE_MAX - 1, reason);
    while (!list_is_empty(&session->sent)) {
        call_at(session->sent.next)->number = 0;
        move_to(&session->due, call_at(session->sent.next));
    }
    loop_stop(session->loop);
}

static void on_up(void *arg, struct peer *peer)
{
    struct member_session *session = (struct member_session *)arg;

    session->peer = peer;
    session->is_dialling = false;
    session->was_up = true;
    buf_clear(&session->reason);
    loop_stop(session->loop);
}

static void on_frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct control control;
    const char *cause = "malformed frame";

    if (control_decode(frame, peer_flags(peer), &control, &cause) != 0) {
        peer_cut(peer, cause);
    } else if (control.op == CONTROL_SEND) {
        take_reply((struct member_session *)arg, control.payload);
    }
}

static void on_down(void *arg, struct peer *peer, const char *reason)
{
    (void)peer;
    lose_link((struct member_session *)arg, reason);
}

static void on_dial_failed(void *arg, struct bytes name, const char *reason)
{
    (void)name;
    lose_link((struct member_session *)arg, reason);
}

static void on_tick(void *arg)
{
    loop_stop(((struct member_session *)arg)->loop);
}

static void transmit(struct member_session *session, struct session_call *call)
{
    struct connection *connection = &session->connection;
    struct buf *out = peer_out(session->peer);
    uint32_t words[3] = {0, (uint32_t)(call - session->calls)};
    size_t begin;

    session->number = session->number % UINT32_MAX + 1;
    words[2] = call->number = session->number;
    buf_clear(&session->tag);
    etf_put_reference(&session->tag, bytes_of_string(connection->name),
                      connection->inbox.creation, words, 3);
    begin = connection_begin_call(connection, buf_bytes(&session->tag), out);
    etf_put_raw(out, buf_bytes(&call->bytes));
    frame_end(out, begin);
    move_to(&session->sent, call);
}

static int give_up(struct member_session *session)
{
    struct bytes reason = buf_bytes(&session->reason);
    const struct options_target *target = &session->target;
    bool is_lost = session->peer == NULL && reason.size > 0;

    if (!is_lost) {
        reason = bytes_of_string(session->peer == NULL
                                     ? "timed out connecting"
                                     : "timed out waiting for the reply");
    }
    buf_printf(session->error, "no answer from %s%s%s: %.*s; %s", target->name,
               target->has_address ? " at " : "",
               target->has_address ? target->address.text : "",
               (int)reason.size, (const char *)reason.data,
               !is_lost ? "try again, or with a longer --timeout"
               : client_is_about_cookie(reason)
                   ? "give the member's cookie with --cookie-file"
                   : "is it running?");
    session->failure = is_lost ? ERR_CLOSED : ERR_TIMEOUT;
    return session->failure;
}

/* Sends what is due, and runs the loop until something happens. */
static int run(struct member_session *session)
{
    uint64_t began_us = loop_clock_us();
    bool is_due = session->waited_us >= session->repeat_us;

    if (session->failure != 0) {
        return session->failure;
    }
    if (is_interrupted) {
        buf_printf(session->error, "interrupted by a signal");
        session->failure = ERR_TIMEOUT;
        return session->failure;
    }
    if (is_overdue(session, GRACE_MS) ||
        (!session->was_up && session->reason.size > 0)) {
        return give_up(session);
    }
    if (is_due) {
        list_append_all(&session->due, &session->paused);
        session->repeat_us = session->waited_us + (uint64_t)TICK_MS * 1000;
    }
    if (session->peer == NULL && !session->is_dialling && is_due) {
        int rv = connection_dial(&session->connection, &session->target);

        session->is_dialling = true;
        if (rv != 0) {
            lose_link(session, err_text(rv));
        }
    }
    while (session->peer != NULL && !list_is_empty(&session->due)) {
        transmit(session, call_at(session->due.next));
    }
    loop_set_deadline(session->loop, loop_now_ms(session->loop) + TICK_MS);
    ensure(loop_run(session->loop) == 0);
    session->waited_us += loop_clock_us() - began_us;
    return 0;
}

/* --- Calls ---------------------------------------------------------------- */

struct buf *session_begin(struct member_session *session, const char *module,
                          const char *function, uint32_t arity)
{
    struct buf *call;

    ensure(session->pending < SESSION_CALLS_MAX);
    ensure(session->begun == NULL);
    session->begun = call_at(session->free.next);
    list_remove(&session->begun->link);
    call = &session->begun->bytes;
    buf_clear(call);
    etf_put_tuple(call, 3);
    etf_put_atom(call, module);
    etf_put_atom(call, function);
    if (arity > 0) {
        etf_put_list(call, arity);
    }
    return call;
}

struct buf *session_begin_backup(struct member_session *session,
                                 const char *function, uint32_t arity,
                                 uint32_t pairs)
{
    struct buf *call =
        session_begin(session, "backup_manager", function, arity);

    etf_put_map(call, pairs + 1);
    session_put_number(call, "timeout", session->timeout_ms);
    return call;
}

void session_put_number(struct buf *call, const char *key, uint64_t number)
{
    etf_put_atom(call, key);
    etf_put_u64(call, number);
}

void session_put_binary(struct buf *call, const char *key, struct bytes bytes)
{
    etf_put_atom(call, key);
    etf_put_binary(call, bytes);
}

void session_put_bool(struct buf *call, const char *key, bool value)
{
    etf_put_atom(call, key);
    etf_put_bool(call, value);
}

int session_send(struct member_session *session, uint64_t user)
{
    struct session_call *call = session->begun;
    int rv;

    session->begun = NULL;
    etf_put_nil(&call->bytes);
    rv = buf_error(&call->bytes);
    if (rv != 0) {
        release(session, call);
        return rv;
    }
    call->user = user;
    move_to(&session->due, call);
    session->pending++;
    return 0;
}

size_t session_pending(const struct member_session *session)
{
    return session->pending;
}

int session_take(struct member_session *session,
                 struct session_answer *ret_answer)
{
    struct session_call *call;
    int rv = 0;

    ensure(session->pending > 0);
    if (session->taken != NULL) {
        release(session, session->taken);
        session->taken = NULL;
    }
    while (rv == 0 && list_is_empty(&session->answered)) {
        rv = run(session);
    }
    if (rv != 0) {
        return rv;
    }
    call = call_at(session->answered.next);
    list_remove(&call->link);
    session->taken = call;
    session->pending--;
    session->progress_us = session->waited_us;
    *ret_answer =
        (struct session_answer){.user = call->user,
                                .term = buf_bytes(&call->bytes),
                                .error = error_of(buf_bytes(&call->bytes))};
    return buf_error(&call->bytes);
}

int session_call(struct member_session *session,
                 struct session_answer *ret_answer)
{
    struct list *lists[] = {&session->due, &session->paused, &session->sent,
                            &session->answered};
    int rv;

    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        while (!list_is_empty(lists[i])) {
            release(session, call_at(lists[i]->next));
        }
    }
    session->pending = 0;
    rv = session_send(session, 0);
    return rv != 0 ? rv : session_take(session, ret_answer);
}

int session_unexpected(struct member_session *session,
                       const struct session_answer *answer)
{
    enum cli_exit code = CLI_EXIT_CONFIG;
    const char *advice = member_advice(answer->term, &code);

    if (answer->error.size == 0) {
        buf_printf(session->error,
                   "the answer of %s is not understood; does it run the same "
                   "release?",
                   session->target.name);
        return ERR_MALFORMED;
    }
    if (bytes_is(answer->error, "undef") ||
        bytes_is(answer->error, "unsupported")) {
        code = CLI_EXIT_CONFIG;
        advice =
            "this needs a newer cluster version; finish the upgrade, and see "
            "`quorate cluster version`";
    } else if (bytes_is(answer->error, "no_space")) {
        advice = "free space on the members' disks, or raise state_map_size";
    }
    buf_printf(session->error, "%s answered ", session->target.name);
    if (json_put_term(session->error, answer->term) == 0) {
        buf_printf(session->error, "; %s", advice);
    }
    return bytes_is(answer->error, "no_space") ? ERR_NO_SPACE
           : code == CLI_EXIT_TEMPFAIL         ? ERR_TIMEOUT
                                               : ERR_REFUSED;
}

int session_call_ok(struct member_session *session)
{
    struct session_answer answer;
    struct etf_reader reader;
    int rv = session_call(session, &answer);

    if (rv != 0) {
        return rv;
    }
    reader = etf_reader_of(answer.term);
    return etf_take_atom(&reader, "ok") ? 0
                                        : session_unexpected(session, &answer);
}

int session_pause(struct member_session *session, uint32_t ms)
{
    uint64_t until_us = session->waited_us + (uint64_t)ms * 1000;
    int rv = 0;

    while (rv == 0 && session->waited_us < until_us) {
        rv = run(session);
        session->progress_us = session->waited_us;
    }
    return rv;
}

/* --- Life ----------------------------------------------------------------- */

static void init(struct member_session *session)
{
    list_init(&session->free);
    list_init(&session->due);
    list_init(&session->paused);
    list_init(&session->sent);
    list_init(&session->answered);
    buf_init(&session->reason, REASON_SIZE_MAX);
    buf_init(&session->tag, TAG_SIZE_MAX);
    for (size_t i = 0; i < SESSION_CALLS_MAX + 2; i++) {
        buf_init(&session->calls[i].bytes, FRAME_SIZE_MAX);
        list_init(&session->calls[i].link);
        list_append(&session->free, &session->calls[i].link);
    }
}

int session_new(const struct options *options,
                const struct options_target *target, uint32_t timeout_ms,
                struct buf *error, struct member_session **ret_session)
{
    struct member_session *session = mem_alloc(sizeof(*session));
    const struct loop_config loop = {.timer = on_tick, .arg = session};
    const struct peers_config peers = {
        .callbacks = {.up = on_up,
                      .frame = on_frame,
                      .down = on_down,
                      .dial_failed = on_dial_failed},
        .arg = session};
    enum cli_exit code = CLI_EXIT_SOFTWARE;

    if (session == NULL) {
        return ERR_NOMEM;
    }
    init(session);
    session->target = *target;
    session->timeout_ms = timeout_ms;
    session->error = error;
    if (loop_new(&loop, &session->loop) == 0) {
        code = connection_open(&session->connection, options, session->loop,
                               peers, error);
    }
    if (code != CLI_EXIT_OK) {
        session_free(session);
        return code == CLI_EXIT_CONFIG ? ERR_REFUSED : ERR_NOMEM;
    }
    *ret_session = session;
    return 0;
}

void session_free(struct member_session *session)
{
    if (session == NULL) {
        return;
    }
    connection_close(&session->connection);
    loop_free(session->loop);
    for (size_t i = 0; i < SESSION_CALLS_MAX + 2; i++) {
        buf_close(&session->calls[i].bytes);
    }
    buf_close(&session->reason);
    buf_close(&session->tag);
    mem_free(session);
}
