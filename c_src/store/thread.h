/* SPDX-License-Identifier: Apache-2.0
 * Threads for disk operations, which would block the loop. */
#ifndef QUORATE_STORE_THREAD_H
#define QUORATE_STORE_THREAD_H

#include <pthread.h>
#include <stdint.h>

/* Starts a joinable thread with a small stack, which blocks all signals: they
 * are for the loop. 0 or ERR_NOMEM. */
[[nodiscard]] int thread_start(pthread_t *thread, void *(*run)(void *),
                               void *arg);

/* Initializes a condition whose timeouts ignore steps of the wall clock. */
void thread_cond_init(pthread_cond_t *cond);

/* Waits for such a condition. Returns false if clock_now_ms() reached
 * `until_ms` first. */
[[nodiscard]] bool thread_wait_until(pthread_cond_t *cond,
                                     pthread_mutex_t *mutex, uint64_t until_ms);

#endif
