/* SPDX-License-Identifier: Apache-2.0
 * Sends HTTP requests without blocking the caller. A sender is one URL with a
 * bounded queue, whose requests go out one at a time and in order.
 *
 * One thread serves all senders of the process at once, so a dead or slow
 * receiver delays only its own queue. The thread starts with the first sender
 * and ends with the last. Nothing is logged here, and no text that a sender
 * returns contains its URL, which may be a secret. */
#ifndef QUORATE_OUTBOUND_SENDER_H
#define QUORATE_OUTBOUND_SENDER_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    SENDER_TEXT_SIZE_MAX = 128, /* bytes, including the 0 */
    SENDER_RETRY_MS = 500,      /* before the second attempt; then doubled */
    SENDER_RETRY_MS_MAX = 30000,
};

struct sender;

/* sender_new() copies all of it. */
struct sender_config {
    const char *url;            /* http or https; user:password@ is allowed */
    const char *content_type;   /* of a POST; NULL: GET, without a body */
    const char *const *headers; /* "Name: value", until NULL; or NULL */
    const char *ca_file;        /* NULL or "": the system's authorities */
    const char *cert_file;      /* this side's, PEM; NULL or "": none */
    const char *key_file;       /* the key of `cert_file`, PEM */
    uint32_t timeout_ms;        /* of one attempt, with lookup and connect */
    /* A request is repeated after a network error, a timeout, or the status
     * 408, 429 or 5xx, up to this many attempts in all. 0 is 1. */
    uint32_t attempts_max;
    size_t queue_size_max; /* bytes of memory for the queue */
    /* NULL; or returns the items that an answer rejects, from its first 64 KiB.
     * It runs in the senders' thread. */
    uint64_t (*count_rejected)(struct bytes answer);
};

struct sender_state {
    uint64_t sent;       /* requests that got a 2xx status */
    uint64_t failed;     /* requests that were given up */
    uint64_t dropped;    /* requests that the queue had no space for */
    uint32_t queued;     /* requests that wait or are under way */
    size_t queued_size;  /* their bytes */
    uint64_t failing_ms; /* for how long all attempts have failed */
    /* The last attempt: */
    bool is_failing;
    uint32_t status;        /* of HTTP; 0: no answer */
    uint32_t retry_after_s; /* what the answer asked for, or 0 */
    uint64_t rejected;      /* by `count_rejected` */
    uint32_t took_ms;
    char error[SENDER_TEXT_SIZE_MAX]; /* for logs; "" after a success */
    /* The start of the answer's body, as printable ASCII. The receiver wrote
     * it and may quote a secret, so never log it. */
    char answer[SENDER_TEXT_SIZE_MAX];
};

/* Checks a configuration and loads libcurl, as sender_new() does. */
[[nodiscard]] int sender_check(const struct sender_config *config,
                               struct buf *error);

/* 0, ERR_NOMEM; or with a sentence in `error`: ERR_BADARG, and ERR_UNSUPPORTED
 * without libcurl. */
[[nodiscard]] int sender_new(const struct sender_config *config,
                             struct sender **ret_sender, struct buf *error);

/* Aborts the request under way and discards the queue, without waiting for the
 * receiver. NULL is allowed. */
void sender_free(struct sender *sender);

/* Queues a request with a copy of `body`. 0; ERR_BUSY (the queue is full) and
 * ERR_NOMEM count as dropped. */
[[nodiscard]] int sender_send(struct sender *sender, struct bytes body);

/* Copies the state. It takes a lock that is never held during I/O. */
void sender_get_state(const struct sender *sender,
                      struct sender_state *ret_state);

/* Blocks until the queue is empty or an attempt has failed, for at most
 * `wait_ms`: before sender_free() at a shutdown. */
void sender_flush(const struct sender *sender, uint32_t wait_ms);

#endif
