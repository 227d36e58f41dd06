/* SPDX-License-Identifier: Apache-2.0
 * The event loop, the clocks and the random numbers of the current member. */
#include "io/loop.h"

#include "base/ensure.h"
#include "base/list.h"
#include "base/numbers.h"
#include "io/sys.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/system.h"

#include <stdlib.h>
#include <time.h>

enum { WALL_START_S = 1700000000, TURNS_MAX = 8 /* in one millisecond */ };

struct work {
    struct list link;
    uint64_t due_ms;
    loop_cb *work;
    loop_cb *done;
    void *arg;
};

struct loop {
    struct host *host;
    struct loop_config config;
    struct list works;
    uint64_t deadline_ms;
    uint64_t *turn_ms; /* as the real loop, it reads the clock once a turn */
    bool is_woken;
};

/* --- Clocks --------------------------------------------------------------- */

static uint64_t clock_us(const struct host *host)
{
    return host->boot_us + world.now_ms * host->rate_ppm / 1000;
}

uint64_t host_clock_ms(const struct host *host)
{
    return clock_us(host) / 1000;
}

uint64_t host_true_ms(const struct host *host, uint64_t clock_ms)
{
    if (clock_ms == NEVER) {
        return NEVER;
    }
    return (u64_minus(clock_ms * 1000, host->boot_us) * 1000 + host->rate_ppm -
            1) /
           host->rate_ppm;
}

uint64_t loop_clock_us(void)
{
    return world.current != NULL ? clock_us(world.current) : 0;
}

int clock_gettime(clockid_t id, struct timespec *ret_time)
{
    uint64_t us = id == CLOCK_REALTIME
                      ? (uint64_t)WALL_START_S * PPM + world.now_ms * 1000
                      : loop_clock_us();

    ret_time->tv_sec = (time_t)(us / PPM);
    ret_time->tv_nsec = (long)(us % PPM * 1000);
    return 0;
}

uint64_t sys_wall_s(void)
{
    return WALL_START_S + world.now_ms / 1000;
}

uint64_t loop_clock_ms(void)
{
    return host_clock_ms(world.current);
}

uint64_t loop_now_ms(const struct loop *loop)
{
    if (*loop->turn_ms == 0) {
        *loop->turn_ms = loop_clock_ms();
    }
    return *loop->turn_ms;
}

void sys_random(void *data, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)data)[i] = (uint8_t)rng_next(&world.current->rng);
    }
}

/* --- The loop ------------------------------------------------------------- */

int loop_new(const struct loop_config *config, struct loop **ret_loop)
{
    struct loop *loop = calloc(1, sizeof(*loop));

    ensure(loop != NULL);
    loop->host = world.current;
    loop->config = *config;
    loop->turn_ms = calloc(1, sizeof(*loop->turn_ms));
    ensure(loop->turn_ms != NULL);
    list_init(&loop->works);
    *ret_loop = loop;
    return 0;
}

static bool finish_work(struct loop *loop, uint64_t due_ms)
{
    LIST_FOREACH (item, &loop->works) {
        struct work *work = LIST_ENTRY(item, struct work, link);

        if (work->due_ms <= due_ms) {
            list_remove(item);
            work->work(work->arg);
            work->done(work->arg);
            free(work);
            return true;
        }
    }
    return false;
}

void loop_free(struct loop *loop)
{
    while (finish_work(loop, UINT64_MAX)) {
    }
    free(loop->turn_ms);
    free(loop);
}

int loop_work(struct loop *loop, loop_cb *work_cb, loop_cb *done_cb, void *arg)
{
    struct work *work = calloc(1, sizeof(*work));

    ensure(work != NULL);
    *work = (struct work){
        .due_ms = disk_due_ms(), .work = work_cb, .done = done_cb, .arg = arg};
    list_append(&loop->works, &work->link);
    return 0;
}

void loop_set_deadline(struct loop *loop, uint64_t deadline_ms)
{
    loop->deadline_ms = deadline_ms;
}

void loop_set_busy_poll(struct loop *loop, uint32_t time_us)
{
    (void)loop;
    (void)time_us;
}

void loop_wake(struct loop *loop)
{
    loop->is_woken = true;
    host_wake(loop->host, world.now_ms);
}

void loop_stop(struct loop *loop)
{
    loop->host->has_ended = true;
}

void loop_signal(struct loop *loop, int signum)
{
    loop->config.on_signal(loop->config.arg, signum);
}

static uint64_t due_ms(const struct loop *loop)
{
    uint64_t first_ms = host_true_ms(loop->host, loop->deadline_ms);

    LIST_FOREACH (item, &loop->works) {
        first_ms =
            u64_min(first_ms, LIST_ENTRY(item, struct work, link)->due_ms);
    }
    first_ms = u64_min(first_ms, threads_due_ms());
    first_ms = u64_min(first_ms, net_due_ms(loop->host->peers));
    return loop->is_woken ? world.now_ms : first_ms;
}

static void take_turn(struct loop *loop)
{
    struct host *host = loop->host;
    bool is_due = loop->deadline_ms <= host_clock_ms(host);

    threads_step();
    watches_step(loop);
    while (finish_work(loop, world.now_ms)) {
        is_due = true;
    }
    if (net_receive(host->peers) || is_due || loop->is_woken) {
        loop->is_woken = false;
        loop->config.turn(loop->config.arg);
        if (!disk_has_crashed(host->disk)) {
            net_flush(host->peers);
            loop->config.flushed(loop->config.arg);
            oracle_watch(host);
        }
    }
    *loop->turn_ms = 0;
}

void loop_step(struct loop *loop)
{
    struct host *host = loop->host;

    for (size_t turns = 0; turns < TURNS_MAX && host->due_ms <= world.now_ms &&
                           !host->has_ended && !disk_has_crashed(host->disk);
         turns++) {
        take_turn(loop);
        host->due_ms = due_ms(loop);
    }
}
