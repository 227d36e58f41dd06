/* SPDX-License-Identifier: Apache-2.0 */
#include "store/thread.h"

#include "base/ensure.h"
#include "base/err.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <time.h>

enum { STACK_SIZE = 256 * 1024 };

int thread_start(pthread_t *thread, void *(*run)(void *), void *arg)
{
    pthread_attr_t attributes;
    sigset_t all;
    sigset_t old;
    int rv;

    if (pthread_attr_init(&attributes) != 0) {
        return ERR_NOMEM;
    }
    (void)sigfillset(&all);
    /* A fault that is blocked ends the process; see unreadable.h. */
    (void)sigdelset(&all, SIGBUS);
    (void)sigdelset(&all, SIGSEGV);
    (void)sigdelset(&all, SIGFPE);
    rv = pthread_attr_setstacksize(&attributes, STACK_SIZE);
    if (rv == 0) {
        rv = pthread_sigmask(SIG_SETMASK, &all, &old);
    }
    if (rv == 0) {
        rv = pthread_create(thread, &attributes, run, arg);
        (void)pthread_sigmask(SIG_SETMASK, &old, NULL); /* it was valid */
    }
    (void)pthread_attr_destroy(&attributes); /* cannot fail */
    return rv == 0 ? 0 : ERR_NOMEM;
}

/* None of these calls can fail on Linux. */
void thread_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attributes;

    ensure(pthread_condattr_init(&attributes) == 0);
    ensure(pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC) == 0);
    ensure(pthread_cond_init(cond, &attributes) == 0);
    ensure(pthread_condattr_destroy(&attributes) == 0);
}

bool thread_wait_until(pthread_cond_t *cond, pthread_mutex_t *mutex,
                       uint64_t until_ms)
{
    const struct timespec until = {.tv_sec = (time_t)(until_ms / 1000),
                                   .tv_nsec =
                                       (long)(until_ms % 1000) * 1000000};
    int rv = pthread_cond_timedwait(cond, mutex, &until);

    ensure(rv == 0 || rv == ETIMEDOUT);
    return rv == 0;
}
