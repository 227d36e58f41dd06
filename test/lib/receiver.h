/* SPDX-License-Identifier: Apache-2.0
 * An HTTP server on the loopback that records its requests, for tests of what
 * a member sends. It has a thread of its own. */
#ifndef QUORATE_TEST_LIB_RECEIVER_H
#define QUORATE_TEST_LIB_RECEIVER_H

#include <stddef.h>

enum { RECEIVER_HANGS = 0 }; /* a status: reads the request, never answers */

struct receiver;

/* Answers with 200 at first. */
struct receiver *receiver_new(void);
void receiver_free(struct receiver *receiver); /* NULL is allowed */

/* "http://127.0.0.1:PORT" and `path`; valid until the next call. */
const char *receiver_url(struct receiver *receiver, const char *path);

/* The status of further answers. Their body is "answer\n", and their field
 * Location names the receiver itself. */
void receiver_set_status(struct receiver *receiver, unsigned status);

size_t receiver_count(struct receiver *receiver);

/* A request with head and body, as a string; valid until receiver_free(). */
const char *receiver_request(struct receiver *receiver, size_t index);
const char *receiver_body(struct receiver *receiver, size_t index);

#endif
