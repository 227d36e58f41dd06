/* SPDX-License-Identifier: Apache-2.0
 * Calls to one member, many at a time. The caller
 * sends calls and takes answers; the event loop runs only while it waits.
 *
 * Calls must be safe to repeat, except after session_try_once(). The session
 * repeats them after errors that may pass, and connects again after a lost
 * link, until it has waited for its timeout without any progress. Private to
 * cli/. */
#ifndef QUORATE_CLI_CLIENT_SESSION_H
#define QUORATE_CLI_CLIENT_SESSION_H

#include "cli/arguments/options.h"
#include "etf/build.h"
#include "etf/term.h"

enum { SESSION_CALLS_MAX = 256 };

struct session_answer {
    uint64_t user;     /* of session_send() */
    struct bytes term; /* raw; borrowed until the next answer is taken */
    struct bytes
        error; /* Atom of {error, Atom} or {error, {Atom, _}}; or empty */
};

struct member_session;

/* Uses the cookie and the certificate of `options`, which must outlive it.
 * Connects with the first call. Errors, here and below, append a sentence to
 * `error`: ERR_REFUSED (configuration), ERR_CLOSED (no member answers),
 * ERR_TIMEOUT (also after a signal), ERR_NOMEM. */
[[nodiscard]] int session_new(const struct options *options,
                              const struct options_target *target,
                              uint32_t timeout_ms, struct buf *error,
                              struct member_session **ret_session);
void session_free(struct member_session *session); /* NULL is allowed */

/* From now on nothing is repeated, a lost link ends the session, and all waits
 * together may take `timeout_ms`. The sentence of ERR_CLOSED and ERR_TIMEOUT is
 * then only the cause, without advice. */
void session_try_once(struct member_session *session, uint32_t timeout_ms);

/* From now on SIGINT and SIGTERM fail the sessions of this process, so that it
 * can clean up. A second signal ends the process. */
void session_catch_signals(void);

/* Begins a call; the caller appends its arguments, and sends it. */
struct buf *session_begin(struct member_session *session, const char *module,
                          const char *function, uint32_t arity);

/* Begins a call of backup_manager. Its first argument is a map with the key
 * `timeout`, to which the caller adds further pairs. */
struct term_map *session_begin_backup(struct member_session *session,
                                      const char *function, uint32_t arity);

/* At most SESSION_CALLS_MAX calls may wait for their answers. */
[[nodiscard]] int session_send(struct member_session *session, uint64_t user);
size_t session_pending(const struct member_session *session);

/* Sends what is due, and waits for 50 ms or until something happens. */
[[nodiscard]] int session_poll(struct member_session *session);
bool session_has_answer(const struct member_session *session);

/* Waits for the answer to any call. After an error the answer is empty. */
[[nodiscard]] int session_take(struct member_session *session,
                               struct session_answer *ret_answer);

/* Sends the call, and waits for its answer. Answers to earlier calls are
 * dropped. */
[[nodiscard]] int session_call(struct member_session *session,
                               struct session_answer *ret_answer);

/* Appends a sentence about an answer that the caller did not expect, and
 * returns the error for it: ERR_REFUSED, ERR_TIMEOUT, ERR_NO_SPACE or
 * ERR_MALFORMED. */
int session_unexpected(struct member_session *session,
                       const struct session_answer *answer);

/* session_call() that expects no error but `allowed`, which may be "". */
[[nodiscard]] int session_call_allowing(struct member_session *session,
                                        const char *allowed,
                                        struct session_answer *ret_answer);

/* Begins a call without arguments, followed by session_call(). */
[[nodiscard]] int session_ask(struct member_session *session,
                              const char *module, const char *function,
                              struct session_answer *ret_answer);

/* session_call() for a call whose answer is `ok`. */
[[nodiscard]] int session_call_ok(struct member_session *session);

/* Waits, and keeps the link. */
[[nodiscard]] int session_pause(struct member_session *session, uint32_t ms);

#endif
