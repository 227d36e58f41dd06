/* SPDX-License-Identifier: Apache-2.0
 * The threads of the stores, as coroutines. A thread runs until it waits for a
 * condition, so mutexes are never contended, and a seed determines the order.
 * The time between a signal and its effect stands for the disk's latency. */
#include "base/ensure.h"
#include "sim/locks/world.h"
#include "store/thread.h"

#include <stdlib.h>
#include <ucontext.h>

enum { THREADS_MAX = 64, STACK_SIZE = 1024 * 1024 };

struct thread {
    struct host *host; /* NULL: the slot is free */
    ucontext_t context;
    void *stack;
    void *(*run)(void *);
    void *arg;
    const pthread_cond_t *awaited; /* NULL: it is signalled, or new */
    uint64_t due_ms;               /* then, by the true time */
    uint64_t timeout_ms;           /* otherwise, by the clock of its host */
    bool has_ended;
};

static struct thread threads[THREADS_MAX];
static size_t used_count;
static struct thread *running;
static ucontext_t main_context;

uint64_t disk_due_ms(void)
{
    const struct host *host = world.current;

    return world.now_ms +
           draw(world.now_ms < host->slow_until_ms ? host->slow_ms : 3);
}

static void enter(void)
{
    (void)running->run(running->arg);
    running->has_ended = true;
}

static void make_context(struct thread *thread)
{
    ensure(thread->stack != NULL && getcontext(&thread->context) == 0);
    thread->context.uc_stack.ss_sp = thread->stack;
    thread->context.uc_stack.ss_size = STACK_SIZE;
    thread->context.uc_link = &main_context;
    makecontext(&thread->context, enter, 0);
}

int thread_start(pthread_t *ret_thread, void *(*run)(void *), void *arg)
{
    struct thread *thread = threads;

    while (thread->host != NULL) {
        thread++;
        ensure(thread < threads + THREADS_MAX);
    }
    *ret_thread = (pthread_t)(thread - threads);
    used_count += *ret_thread == used_count;
    *thread = (struct thread){.host = world.current,
                              .stack = malloc(STACK_SIZE),
                              .run = run,
                              .arg = arg};
    make_context(thread);
    return 0;
}

static void resume(struct thread *thread)
{
    ensure(running == NULL);
    running = thread;
    ensure(swapcontext(&main_context, &thread->context) == 0);
    running = NULL;
}

bool thread_wait_until(pthread_cond_t *cond, pthread_mutex_t *mutex,
                       uint64_t until_ms)
{
    struct thread *thread = running;

    ensure(thread != NULL); /* the loop of a member never waits */
    thread->awaited = cond;
    thread->timeout_ms = until_ms;
    ensure(pthread_mutex_unlock(mutex) == 0);
    ensure(swapcontext(&thread->context, &main_context) == 0);
    ensure(pthread_mutex_lock(mutex) == 0);
    return thread->awaited == NULL;
}

int pthread_cond_wait(pthread_cond_t *cond, pthread_mutex_t *mutex)
{
    return thread_wait_until(cond, mutex, UINT64_MAX) ? 0 : -1;
}

int pthread_cond_signal(pthread_cond_t *cond)
{
    for (size_t i = 0; i < used_count; i++) {
        if (threads[i].host != NULL && threads[i].awaited == cond) {
            threads[i].awaited = NULL;
            threads[i].due_ms = disk_due_ms();
        }
    }
    return 0;
}

int pthread_join(pthread_t number, void **ret_result)
{
    struct thread *thread = &threads[number];

    (void)ret_result;
    while (!thread->has_ended) {
        ensure(thread->awaited == NULL || thread->timeout_ms != UINT64_MAX);
        resume(thread);
    }
    free(thread->stack);
    thread->host = NULL;
    return 0;
}

int pthread_detach(pthread_t number)
{
    return pthread_join(number, NULL);
}

void threads_step(void)
{
    uint64_t clock_ms = host_clock_ms(world.current);

    for (size_t i = 0; i < used_count; i++) {
        struct thread *thread = &threads[i];

        if (thread->host == world.current && !thread->has_ended &&
            (thread->awaited == NULL ? thread->due_ms <= world.now_ms
                                     : thread->timeout_ms <= clock_ms)) {
            resume(thread);
        }
    }
}
