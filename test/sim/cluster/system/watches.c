/* SPDX-License-Identifier: Apache-2.0
 * The processes of embedded workers, as their members see them. A process has
 * the index of its host as its pid, and the count of its starts as its start
 * time. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/list.h"
#include "io/loop.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/system.h"

#include <stdlib.h>

struct process_watch {
    struct list link;
    struct loop *loop;
    struct host *worker;
    uint64_t run;
    loop_cb *exited; /* NULL: it was called */
    void *arg;
};

static struct list watches = {&watches, &watches};

bool process_is_gone(uint32_t pid, uint64_t start_time)
{
    return worker_run(&world.hosts[pid]) != start_time;
}

int process_watch_new(struct loop *loop, uint32_t pid, uint64_t start_time,
                      loop_cb *exited, void *arg,
                      struct process_watch **ret_watch)
{
    struct process_watch *watch;

    if (process_is_gone(pid, start_time)) {
        return ERR_NOT_FOUND;
    }
    watch = calloc(1, sizeof(*watch));
    ensure(watch != NULL);
    *watch = (struct process_watch){.loop = loop,
                                    .worker = &world.hosts[pid],
                                    .run = start_time,
                                    .exited = exited,
                                    .arg = arg};
    list_append(&watches, &watch->link);
    *ret_watch = watch;
    return 0;
}

int process_watch_kill(const struct process_watch *watch)
{
    if (worker_run(watch->worker) != watch->run) {
        return ERR_NOT_FOUND;
    }
    owners_check_kill(watch->worker);
    worker_crash(watch->worker, draw(2000));
    return 0;
}

void process_watch_free(struct process_watch *watch)
{
    if (watch != NULL) {
        list_remove(&watch->link);
        free(watch);
    }
}

void watches_tell_exit(const struct host *worker)
{
    LIST_FOREACH (item, &watches) {
        struct process_watch *watch =
            LIST_ENTRY(item, struct process_watch, link);

        if (watch->worker == worker) {
            loop_wake(watch->loop);
        }
    }
}

/* A callback may free its watch. */
void watches_step(const struct loop *loop)
{
    LIST_FOREACH (item, &watches) {
        struct process_watch *watch =
            LIST_ENTRY(item, struct process_watch, link);
        loop_cb *exited = watch->exited;

        if (watch->loop == loop && exited != NULL &&
            worker_run(watch->worker) != watch->run) {
            watch->exited = NULL;
            exited(watch->arg);
            return;
        }
    }
}
