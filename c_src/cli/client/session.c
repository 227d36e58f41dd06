/* SPDX-License-Identifier: Apache-2.0
 *   free ─send─> due ──link is up──> sent ──answer──> answered ─take─> free
 *                 ^─ lost link, or an error that may pass ─┘
 *
 * Time counts only while the loop runs: the caller may block for long between
 * two answers, in a request to a repository. */
#include "cli/client/session.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "cli/client/connection.h"
#include "cli/output/refusal.h"
#include "dist/frame.h"
#include "store/clock.h"

#include <signal.h>

enum {
    TICK_MS = 50, /* also the pause before a call is repeated */
    REDIAL_MS = 250,
    GRACE_MS = 2000,            /* for the member's own timeout to arrive */
    KEPT_SIZE_MAX = 256 * 1024, /* of the buffer of a free call */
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
    struct connection connection;
    bool tries_once;
    bool has_lost_link;
    bool skips_unreachable;  /* states were unreachable for a whole timeout */
    int failure;             /* ends all waits; 0: none */
    struct term_map options; /* of the call that was begun */
    uint32_t number;         /* of the last call that was sent */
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

/* A tag has the position of its call, and the call's number. */
static void on_answered(void *arg, uint64_t tag, struct bytes term)
{
    struct member_session *session = (struct member_session *)arg;
    struct session_call *call;

    if (tag >> 32 >= SESSION_CALLS_MAX + 2 || (uint32_t)tag == 0 ||
        session->calls[tag >> 32].number != (uint32_t)tag) {
        return;
    }
    call = &session->calls[tag >> 32];
    call->number = 0;
    if (!session->tries_once && is_repeated(session, refusal_reason(term))) {
        move_to(&session->paused, call);
        return;
    }
    buf_clear(&call->bytes);
    buf_put_bytes(&call->bytes, term);
    move_to(&session->answered, call);
}

/* --- The link ------------------------------------------------------------- */

static void on_lost(void *arg)
{
    struct member_session *session = (struct member_session *)arg;

    session->has_lost_link = true;
    session->repeat_us = session->waited_us + (uint64_t)REDIAL_MS * 1000;
    while (!list_is_empty(&session->sent)) {
        call_at(session->sent.next)->number = 0;
        move_to(&session->due, call_at(session->sent.next));
    }
}

static void transmit(struct member_session *session, struct session_call *call)
{
    uint64_t position = (uint64_t)(call - session->calls);

    session->number = session->number % UINT32_MAX + 1;
    call->number = session->number;
    connection_call(&session->connection, position << 32 | call->number,
                    buf_bytes(&call->bytes));
    move_to(&session->sent, call);
}

static int give_up(struct member_session *session)
{
    const struct connection *connection = &session->connection;
    bool is_lost = connection->reason[0] != '\0';
    struct bytes cause = bytes_of_string(
        is_lost                    ? connection->reason
        : connection->peer == NULL ? "timed out connecting"
                                   : "timed out waiting for the reply");

    if (session->tries_once) {
        buf_put_bytes(session->error, cause);
    } else {
        refusal_put_silence(session->error, &session->target, cause,
                            is_lost ? "is it running?"
                                    : "try again, or with a longer --timeout");
    }
    session->failure = is_lost ? ERR_CLOSED : ERR_TIMEOUT;
    return session->failure;
}

/* The member may have the same timeout, so ours must not end a tick late. */
static uint32_t wait_ms(const struct member_session *session)
{
    uint64_t left_ms =
        u64_minus(session->timeout_ms,
                  (session->waited_us - session->progress_us) / 1000);

    return left_ms > 0 && left_ms < TICK_MS ? (uint32_t)left_ms : TICK_MS;
}

int session_poll(struct member_session *session)
{
    uint64_t began_us = clock_now_us();
    bool is_due = session->waited_us >= session->repeat_us;

    if (session->failure != 0) {
        return session->failure;
    }
    if (is_interrupted) {
        buf_printf(session->error, "interrupted by a signal");
        session->failure = ERR_TIMEOUT;
        return session->failure;
    }
    if (is_overdue(session, session->tries_once ? 0 : GRACE_MS) ||
        (session->has_lost_link &&
         (session->tries_once || !session->connection.was_up))) {
        return give_up(session);
    }
    if (is_due) {
        list_append_all(&session->due, &session->paused);
        session->repeat_us = session->waited_us + (uint64_t)TICK_MS * 1000;
        connection_dial(&session->connection, &session->target);
    }
    while (session->connection.peer != NULL && !list_is_empty(&session->due)) {
        transmit(session, call_at(session->due.next));
    }
    connection_wait(&session->connection, wait_ms(session));
    session->waited_us += clock_now_us() - began_us;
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
    TERM_PUT_TUPLE(call, OF_ATOM(module), OF_ATOM(function), OF_NEXT);
    if (arity > 0) {
        etf_put_list(call, arity);
    }
    return call;
}

struct term_map *session_begin_backup(struct member_session *session,
                                      const char *function, uint32_t arity)
{
    session->options = term_map_begin(
        session_begin(session, "backup_manager", function, arity));
    pair_u64(&session->options, "timeout", session->timeout_ms);
    return &session->options;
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

bool session_has_answer(const struct member_session *session)
{
    return !list_is_empty(&session->answered);
}

int session_take(struct member_session *session,
                 struct session_answer *ret_answer)
{
    struct session_call *call;
    int rv = 0;

    ensure(session->pending > 0);
    *ret_answer = (struct session_answer){0};
    if (session->taken != NULL) {
        release(session, session->taken);
        session->taken = NULL;
    }
    while (rv == 0 && list_is_empty(&session->answered)) {
        rv = session_poll(session);
    }
    if (rv != 0) {
        return rv;
    }
    call = call_at(session->answered.next);
    list_remove(&call->link);
    session->taken = call;
    session->pending--;
    if (!session->tries_once) {
        session->progress_us = session->waited_us;
    }
    *ret_answer = (struct session_answer){
        .user = call->user,
        .term = buf_bytes(&call->bytes),
        .error = refusal_reason(buf_bytes(&call->bytes))};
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
    *ret_answer = (struct session_answer){0};
    rv = session_send(session, 0);
    return rv != 0 ? rv : session_take(session, ret_answer);
}

int session_unexpected(struct member_session *session,
                       const struct session_answer *answer)
{
    static const char upgrade[] =
        "this needs a newer cluster version; finish the upgrade, and see "
        "`quorate cluster version`";
    static const struct advice own[] = {
        {"undef", "*", CLI_EXIT_CONFIG, upgrade},
        {"unsupported", "*", CLI_EXIT_CONFIG, upgrade},
        {"no_space", "*", CLI_EXIT_IOERR,
         "free space on the members' disks, or raise state_map_size"},
        {0},
    };
    enum cli_exit code;

    if (answer->error.size == 0) {
        buf_printf(session->error,
                   "the answer of %s is not understood; does it run the same "
                   "release?",
                   session->target.name);
        return ERR_MALFORMED;
    }
    code = refusal_put(session->error, session->target.name, own, answer->term);
    return code == CLI_EXIT_IOERR      ? ERR_NO_SPACE
           : code == CLI_EXIT_TEMPFAIL ? ERR_TIMEOUT
                                       : ERR_REFUSED;
}

int session_call_allowing(struct member_session *session, const char *allowed,
                          struct session_answer *ret_answer)
{
    int rv = session_call(session, ret_answer);

    return ret_answer->error.size == 0 || bytes_is(ret_answer->error, allowed)
               ? rv
               : session_unexpected(session, ret_answer);
}

int session_ask(struct member_session *session, const char *module,
                const char *function, struct session_answer *ret_answer)
{
    (void)session_begin(session, module, function, 0);
    return session_call(session, ret_answer);
}

int session_call_ok(struct member_session *session)
{
    struct session_answer answer;
    int rv = session_call(session, &answer);

    return rv != 0 || term_is(answer.term, "ok")
               ? rv
               : session_unexpected(session, &answer);
}

int session_pause(struct member_session *session, uint32_t ms)
{
    uint64_t until_us = session->waited_us + (uint64_t)ms * 1000;
    int rv = 0;

    while (rv == 0 && session->waited_us < until_us) {
        rv = session_poll(session);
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
    session->connection = (struct connection){
        .answered = on_answered, .lost = on_lost, .arg = session};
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
    int rv;

    if (session == NULL) {
        return ERR_NOMEM;
    }
    init(session);
    session->target = *target;
    session->timeout_ms = timeout_ms;
    session->error = error;
    rv = connection_open(&session->connection, options, error);
    if (rv != 0) {
        session_free(session);
        return rv;
    }
    *ret_session = session;
    return 0;
}

void session_try_once(struct member_session *session, uint32_t timeout_ms)
{
    session->tries_once = true;
    session->timeout_ms = timeout_ms;
    session->progress_us = session->waited_us;
}

void session_free(struct member_session *session)
{
    if (session == NULL) {
        return;
    }
    connection_close(&session->connection);
    for (size_t i = 0; i < SESSION_CALLS_MAX + 2; i++) {
        buf_close(&session->calls[i].bytes);
    }
    mem_free(session);
}
