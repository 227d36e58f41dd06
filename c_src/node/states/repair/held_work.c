/* SPDX-License-Identifier: Apache-2.0
 * Gives the mark of a hold to the servers that lack it
 * (node/postgres/work_hold.c).
 *
 *   load ──> read the state, if it sleeps ──> WAKE, if it has work ──> CHANGE
 *
 * The server wakes to report its work, and to project its state again; or for a
 * timer that has returned, and that the log's alarm doesn't know. The mark
 * comes last, so that the next scan repeats whatever gets lost. */
#include "base/ensure.h"
#include "base/mem.h"
#include "node/eviction/eviction.h"
#include "node/postgres/postgres.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/id_buf.h"
#include "registry/outbox.h"

enum { TIMEOUT_MS = 30000, MARKINGS_MAX = 64 };

struct marking {
    struct states_task task;
    struct list link; /* in `held_work.reading`, or alone */
    struct id_buf id;
};

static void forget(struct node *node, struct marking *one)
{
    ensure(node->states->held_work.count > 0);
    node->states->held_work.count--;
    list_remove(&one->link);
    mem_free(one);
}

static void mark(struct node *node, struct bytes id)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id);

    if (sandbox != NULL && postgres_lacks_mark(node, sandbox)) {
        survivors_mark(node, id, postgres_missing_mark(node, sandbox));
    }
}

/* A state that can't be read is marked too, or the hold would never end. */
static void was_read(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    struct marking *one = LIST_ENTRY(task, struct marking, task);

    if (done->rv == 0) {
        survivors_copied(node, id_buf_bytes(&one->id), done->value);
    }
    if (done->rv != ERR_TIMEOUT && postgres_is_available(node)) {
        mark(node, id_buf_bytes(&one->id));
    }
    forget(node, one);
}

static void examine(struct node *node, struct marking *one)
{
    struct bytes id = id_buf_bytes(&one->id);
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id);
    struct state_request request = {.type = STATE_READ,
                                    .has_task = true,
                                    .deadline_ms = node->now_ms + TIMEOUT_MS,
                                    .user = (uintptr_t)&one->task};

    if (sandbox == NULL || sandbox->status != SANDBOX_SLEEPING ||
        (postgres_missing_mark(node, sandbox).number == 0 &&
         !sandbox->has_timers)) {
        mark(node, id);
        forget(node, one);
        return;
    }
    list_append(&node->states->held_work.reading, &one->link);
    if (!states_find(node, id, &request) || states_start(node, &request) != 0) {
        forget(node, one);
    }
}

static void was_loaded(struct node *node, void *arg, int rv,
                       const struct entry *entry)
{
    (void)entry;
    if (rv == ERR_CLOSED) {
        mem_free(arg);
    } else {
        examine(node, arg);
    }
}

void held_work_tick(struct node *node)
{
    struct bytes id;

    while (node->states->held_work.count < MARKINGS_MAX &&
           postgres_next_unmarked(node, &id)) {
        struct marking *one = mem_alloc(sizeof(*one));

        if (one == NULL) {
            return;
        }
        one->task.done = was_read;
        list_init(&one->link);
        id_buf_set(&one->id, id);
        node->states->held_work.count++;
        if (!evicted_may_have(&node->machine.registry, id)) {
            examine(node, one);
        } else if (eviction_load(node, id, was_loaded, one) != 0) {
            forget(node, one);
        }
    }
}

/* The operations have ended before. */
void held_work_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->states->held_work.reading)) !=
           NULL) {
        mem_free(LIST_ENTRY(first, struct marking, link));
    }
}
