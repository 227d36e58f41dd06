/* SPDX-License-Identifier: Apache-2.0
 * The one list of errors. A fallible function returns 0 or one of these
 * negative codes; the object it was called on is unchanged unless its header
 * says otherwise. */
#ifndef QUORATE_BASE_ERR_H
#define QUORATE_BASE_ERR_H

/* name, atom as seen by Erlang callers, sentence for people */
#define ERR_LIST(X)                                                           \
    X(NOMEM, "nomem", "out of memory")                                        \
    X(LIMIT, "limit", "a limit was reached")                                  \
    X(MALFORMED, "malformed", "malformed data")                               \
    X(TRUNCATED, "truncated", "truncated data")                               \
    X(BADARG, "badarg", "invalid argument")                                   \
    X(NOT_FOUND, "not_found", "not found")                                    \
    X(EXISTS, "already_exists", "it exists already")                          \
    X(NO_QUORUM, "no_quorum", "no majority of the voters can be reached")     \
    X(NOT_LEADER, "not_leader", "this member is not the leader")              \
    X(TIMEOUT, "timeout", "no answer in time; the outcome is unknown")        \
    X(STALE_EPOCH, "stale_epoch", "a newer epoch owns this sandbox")          \
    X(STALE_VERSION, "stale_version", "a newer version is stored")            \
    X(STALE_REQUEST, "stale_request", "it is unknown whether it was applied") \
    X(NO_CAPACITY, "no_capacity", "no worker can take this sandbox")          \
    X(BUSY, "busy", "too many requests are in progress; try again later")     \
    X(NO_SPACE, "no_space", "the disk or the store is full")                  \
    X(FORBIDDEN, "forbidden", "the caller may not do this")                   \
    X(UNDEF, "undef", "there is no such function")                            \
    X(CORRUPT, "corrupt", "stored data is damaged")                           \
    X(IN_USE, "in_use", "another process uses it")                            \
    X(IO, "io", "the operating system reported an input/output error")        \
    X(CLOSED, "closed", "the connection or object is closed")                 \
    X(AUTH, "auth", "the peer could not prove that it knows the cookie")      \
    X(REFUSED, "refused", "the other side refused")                           \
    X(UNSUPPORTED, "unsupported", "this version or feature is not supported") \
    X(STORE, "store_unavailable", "PostgreSQL is not available")              \
    X(EVICTED, "evicted", "the sandbox may be evicted")                       \
    X(STATE_LOST, "state_lost", "evicted sandboxes may have been lost")       \
    X(NOT_A_SANDBOX, "not_a_sandbox", "the id belongs to a lock")

enum err {
    ERR_OK = 0,
    ERR_BASE = -1000, /* the codes below count up from here */
#define X(name, atom, text) ERR_##name,
    ERR_LIST(X)
#undef X
        ERR_END
};

/* The atom that Erlang callers see, e.g. "no_quorum". Never NULL. */
const char *err_atom(int err);

/* A sentence for logs and people. Never NULL. */
const char *err_text(int err);

#endif
