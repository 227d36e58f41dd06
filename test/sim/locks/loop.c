/* SPDX-License-Identifier: Apache-2.0
 * The event loop, the clocks and the random numbers of the current member. */
#include "io/loop.h"

#include "base/ensure.h"
#include "base/list.h"
#include "io/sys.h"
#include "sim/locks/world.h"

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
        ((uint8_t *)data)[i] = (uint8_t)rng_next(&world.rng);
    }
}

/* --- The loop ------------------------------------------------------------- */

int loop_new(const struct loop_config *config, struct loop **ret_loop)
{
    struct loop *loop = calloc(1, sizeof(*loop));

    ensure(loop != NULL);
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
}

void loop_stop(struct loop *loop)
{
    (void)loop;
    world_fail("%s ends by itself", world.current->name);
}

void loop_step(struct loop *loop)
{
    struct host *host = world.current;

    for (size_t turns = 0; turns < TURNS_MAX; turns++) {
        bool is_due = loop->deadline_ms <= host_clock_ms(host);

        threads_step();
        while (finish_work(loop, world.now_ms)) {
            is_due = true;
        }
        if (!net_receive(host->peers) && !is_due && !loop->is_woken) {
            *loop->turn_ms = 0;
            return;
        }
        loop->is_woken = false;
        loop->config.turn(loop->config.arg);
        net_flush(host->peers);
        loop->config.flushed(loop->config.arg);
        *loop->turn_ms = 0;
        oracle_watch(host->node);
    }
}
