/* SPDX-License-Identifier: Apache-2.0
 * Available sandboxes that outlived the lease of their worker, and that no
 * other worker got since. They continue in place under a new epoch, without a
 * restart.
 *
 *   agent: "it runs here, under 5" ── log: unplaced, was 5 ──> PLACE here
 *      start, epoch 9, prior 5 <── CLAIMED ──────────────────────┘
 *
 * The placement is an ordinary one: the first in the log wins. A worker that
 * comes too late has a duplicate (conflicts.c).
 *
 * The process of the sandbox got its old epoch at its start. quorate:epoch/0
 * and quorate:replicate_state/1 use the new one at once. */
#include "base/mem.h"
#include "etf/build.h"
#include "node/workers/internal.h"
#include "registry/conflict_copies.h"

enum {
    AGAIN_MS = 200, /* until the command is repeated, which may have got lost */
    WAIT_MS = 1000, /* for the report of a worker that is back */
};

struct readoption {
    struct list link; /* in node->workers->readoptions */
    struct sandbox_local *local;
    uint64_t epoch; /* epoch in which the sandbox runs */
    uint64_t lease; /* current lease of its worker */
    uint64_t due_ms;
    struct bytes worker; /* after this structure */
};

void readoption_init(struct node *node)
{
    list_init(&node->workers->readoptions);
}

void readoption_leave(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->workers->readoptions)) != NULL) {
        struct readoption *readoption =
            LIST_ENTRY(first, struct readoption, link);

        readoption->local->readoption = NULL;
        mem_free(readoption);
    }
}

static void end(struct readoption *readoption)
{
    list_remove(&readoption->link);
    readoption->local->readoption = NULL;
    mem_free(readoption);
}

static bool is_open(const struct sandbox *sandbox, uint64_t epoch)
{
    return sandbox->mode == SANDBOX_AVAILABLE &&
           sandbox->status == SANDBOX_UNPLACED && sandbox->epoch == epoch &&
           !sandbox->is_restoring;
}

static void submit(struct node *node, struct readoption *readoption)
{
    const struct command command = {.type = COMMAND_PLACE,
                                    .worker = readoption->worker,
                                    .lease = readoption->lease,
                                    .id = readoption->local->sandbox->id,
                                    .epoch = readoption->epoch};

    readoption->due_ms = node->now_ms + AGAIN_MS;
    consensus_submit(node, &command);
}

static void begin(struct node *node, const struct agent *agent,
                  struct sandbox_local *local)
{
    struct readoption *readoption =
        mem_alloc(sizeof(*readoption) + agent->worker.size);

    if (readoption == NULL) {
        return; /* the worker's next list tries again */
    }
    memcpy(readoption + 1, agent->worker.data, agent->worker.size);
    readoption->worker = bytes_of(readoption + 1, agent->worker.size);
    readoption->local = local;
    readoption->epoch = local->sandbox->epoch;
    readoption->lease = agent->lease;
    local->readoption = readoption;
    list_append(&node->workers->readoptions, &readoption->link);
    submit(node, readoption);
}

bool readoption_running(struct node *node, const struct agent *agent,
                        const struct command *running, struct sandbox *sandbox)
{
    struct sandbox_local *local;

    if (sandbox == NULL || sandbox->mode != SANDBOX_AVAILABLE ||
        sandbox->is_restoring) {
        return false;
    }
    local = sandbox_local(sandbox);
    if (local == NULL) {
        return false;
    }
    if (sandbox->status == SANDBOX_STARTING &&
        sandbox->worker->lease == agent->lease &&
        bytes_equal(sandbox->worker->name, agent->worker)) {
        /* It was placed there for this reason, as the start order says. */
        return local->prior_epoch == running->epoch;
    }
    if (!is_open(sandbox, running->epoch)) {
        return false;
    }
    if (local->readoption != NULL) {
        if (local->readoption->lease == agent->lease &&
            bytes_equal(local->readoption->worker, agent->worker)) {
            return true;
        }
        end(local->readoption); /* the worker has another lease now */
    }
    begin(node, agent, local);
    return true;
}

/* Returns the agent that reported the sandbox, if it still has the same
 * lease. */
static struct agent *agent_of(const struct node *node,
                              const struct readoption *readoption)
{
    struct agent *agent = agents_find(node, readoption->worker);

    return agent != NULL && agent->lease == readoption->lease ? agent : NULL;
}

/* Treats the sandbox as a duplicate: another worker has it, or it was
 * removed. */
static void lose(struct node *node, struct readoption *readoption,
                 const struct sandbox *sandbox)
{
    const struct command running = {.id = readoption->local->sandbox->id,
                                    .epoch = readoption->epoch};
    const struct agent *agent = agent_of(node, readoption);

    if (agent != NULL) {
        conflicts_not_owner(node, agent, &running, sandbox);
    }
    end(readoption);
}

static void claimed(struct node *node, const struct command_event *event,
                    struct sandbox_local *local)
{
    const struct sandbox *sandbox = event->sandbox;
    struct readoption *readoption = local->readoption;

    if (readoption == NULL) {
        return;
    }
    if (event->worker->lease == readoption->lease &&
        bytes_equal(event->worker->name, readoption->worker)) {
        log_line(LOG_INFO, "taken_over", "worker=%.*s epoch=%llu prior=%llu",
                 (int)readoption->worker.size, readoption->worker.data,
                 (unsigned long long)sandbox->epoch,
                 (unsigned long long)readoption->epoch);
        end(readoption);
    } else {
        lose(node, readoption, sandbox);
    }
}

void readoption_before(const struct node *node,
                       const struct command_event *event)
{
    const struct command *command = node->command;
    struct sandbox_local *local;

    if (event->sandbox == NULL || event->sandbox->mode != SANDBOX_AVAILABLE ||
        (event->type != EVENT_CLAIMED && event->type != EVENT_UNPLACED)) {
        return;
    }
    local = sandbox_local(event->sandbox);
    if (local == NULL) {
        return;
    }
    if (event->type == EVENT_CLAIMED) {
        local->prior_epoch =
            command->type == COMMAND_PLACE ? command->epoch : 0;
    } else if (command->type == COMMAND_ATTACH ||
               command->type == COMMAND_ATTACH_PROCESS) {
        /* Its worker is back, and will report soon what it still runs. */
        local->place_after_ms = node->now_ms + WAIT_MS;
    }
}

void readoption_event(struct node *node, const struct command_event *event)
{
    struct sandbox_local *local =
        event->sandbox == NULL
            ? NULL
            : (struct sandbox_local *)event->sandbox->user_data;

    if (local == NULL) {
        return;
    }
    if (event->type == EVENT_CLAIMED) {
        claimed(node, event, local);
    } else if (event->type == EVENT_REMOVED && local->readoption != NULL) {
        lose(node, local->readoption, NULL);
    }
}

/* Returns whether this may be a provisional sandbox, which had no owner and
 * epoch 0. Its agent knows whether it runs it. */
static bool may_be_provisional(const struct sandbox *sandbox)
{
    return sandbox->mode == SANDBOX_AVAILABLE &&
           sandbox->created_epoch == sandbox->epoch;
}

void readoption_put(struct term_map *map, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;
    uint64_t prior = local == NULL ? 0 : local->prior_epoch;

    pair_atom(map, "mode", registry_mode_name(sandbox->mode));
    pair_key(map, "prior");
    if (!sandbox->is_restoring && (prior != 0 || may_be_provisional(sandbox))) {
        etf_put_u64(map->buf, prior);
    } else {
        etf_put_atom(map->buf, "none");
    }
}

void readoption_tick(struct node *node)
{
    struct list *next;

    for (struct list *item = node->workers->readoptions.next;
         item != &node->workers->readoptions; item = next) {
        struct readoption *readoption =
            LIST_ENTRY(item, struct readoption, link);
        const struct sandbox *sandbox = readoption->local->sandbox;

        next = item->next;
        if (agent_of(node, readoption) == NULL) {
            end(readoption);
        } else if (!is_open(sandbox, readoption->epoch)) {
            lose(node, readoption, sandbox);
        } else if (readoption->due_ms <= node->now_ms) {
            submit(node, readoption);
        }
    }
}
