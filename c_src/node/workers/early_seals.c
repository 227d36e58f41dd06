/* SPDX-License-Identifier: Apache-2.0
 * Seals the state of a sleeping sandbox while the PLACE that wakes it is being
 * committed, so that the wake waits for both at once.
 * test/sim/models/waking.py checks the rules.
 *
 * The seal can't have the new owner's epoch: if the entry is lost, the next
 * leader may grant a lower one. It has the epoch of the last applied entry,
 * which is above those of all earlier owners, and below those of all later
 * ones. So it shuts out the same writes, and fences no owner.
 *
 * The result serves only the owner that directly follows the sleep. Otherwise
 * it is dropped, and seals.c seals as for any other start. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "command/modes.h"
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"
#include "registry/tables.h"

struct early_seal {
    struct states_task states;
    struct list link;     /* in node->workers->early_seals */
    uint64_t index;       /* of the entry with the PLACE */
    uint64_t term;        /* in which it began */
    uint64_t slept_epoch; /* of the last owner */
    uint64_t replica_set; /* in force when it began */
    uint64_t owner_epoch; /* of the owner that it serves; 0: none so far */
    uint64_t began_ms;
    bool is_done;
    struct state_completion done; /* its blob is held */
    struct bytes id;              /* after this structure */
};

static uint64_t user_of(const struct early_seal *seal)
{
    return (uint64_t)(uintptr_t)&seal->states;
}

static void forget(struct workers *workers, struct early_seal *seal)
{
    workers->early_count--;
    workers->seal_count--;
    blob_release(seal->done.blob);
    list_remove(&seal->link);
    mem_free(seal);
}

void early_seals_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->workers->early_seals)) != NULL) {
        forget(node->workers, LIST_ENTRY(first, struct early_seal, link));
    }
}

/* --- The seal ------------------------------------------------------------- */

/* Keeps the result, since the grant may come later. */
static void sealed(struct node *node, struct states_task *states,
                   const struct state_completion *done)
{
    struct early_seal *seal = LIST_ENTRY(states, struct early_seal, states);

    (void)node;
    seal->is_done = true;
    seal->done = *done;
    if (done->blob != NULL) {
        seal->done.blob = blob_hold(done->blob);
    } else if (done->value.size > 0) {
        seal->done.blob = blob_copy(done->value);
        if (seal->done.blob == NULL) {
            seal->done = (struct state_completion){.rv = ERR_NOMEM};
        } else {
            seal->done.value = blob_bytes(seal->done.blob);
        }
    }
}

/* Returns whether a PLACE would wake the sandbox on a worker of this member. */
static bool wakes_here(const struct node *node, const struct sandbox *sandbox,
                       const struct command *place)
{
    const struct agent *agent = agents_find(node, place->worker);

    return agent != NULL && agent->lease == place->lease &&
           sandbox->status == SANDBOX_SLEEPING &&
           sandbox->epoch == place->epoch;
}

/* A move that began before the grant would leave the seal's promises behind.
 * With all replicas in reach the seal nearly always writes nothing. */
static bool may_seal(const struct node *node, const struct sandbox *sandbox,
                     uint64_t epoch)
{
    return sandbox->epoch < epoch && sandbox->next == NULL &&
           !postgres_stores(sandbox) &&
           seals_count_reached(node, sandbox) == sandbox->replica_count &&
           list_is_empty(&node->workers->seals_waiting) &&
           node->workers->early_count < EARLY_SEALS_MAX &&
           seals_have_room(node);
}

static void begin(struct node *node, const struct sandbox *sandbox,
                  uint64_t index)
{
    struct state_request request = {
        .type = STATE_SEAL,
        .epoch = command_epoch(&node->machine, node->machine.applied_index),
        .may_keep = true,
        .deadline_ms = node->now_ms + SEALS_TIMEOUT_MS,
        .limit_ms = node->now_ms + SEALS_LIMIT_MS};
    struct early_seal *seal = may_seal(node, sandbox, request.epoch)
                                  ? mem_alloc(sizeof(*seal) + sandbox->id.size)
                                  : NULL;

    if (seal == NULL) {
        return;
    }
    memcpy(seal + 1, sandbox->id.data, sandbox->id.size);
    *seal = (struct early_seal){.states.done = sealed,
                                .index = index,
                                .term = consensus_term(node),
                                .slept_epoch = sandbox->epoch,
                                .replica_set = sandbox->replica_set,
                                .began_ms = node->now_ms,
                                .id = bytes_of(seal + 1, sandbox->id.size)};
    list_init(&seal->link);
    list_append(&node->workers->early_seals, &seal->link);
    node->workers->early_count++;
    node->workers->seal_count++;
    request.user = user_of(seal);
    states_address(&request, sandbox->id, registry_replica_set_of(sandbox));
    if (states_start(node, &request) != 0) {
        forget(node->workers, seal);
    }
}

static void search_entry(struct node *node, uint64_t index, struct bytes entry)
{
    struct cursor batch = cursor_of(entry);
    struct command command;

    while (command_decode(&batch, &command) == 0) {
        const struct sandbox *sandbox =
            command.type == COMMAND_PLACE
                ? registry_sandbox(&node->machine.registry, command.id)
                : NULL;

        if (sandbox != NULL && wakes_here(node, sandbox, &command)) {
            begin(node, sandbox, index);
        }
    }
}

/* Searches each uncommitted entry once. A new leader may have replaced them. */
static void search_log(struct node *node)
{
    struct workers *workers = node->workers;
    struct bytes entry;

    if (workers->early_term != consensus_term(node)) {
        workers->early_term = consensus_term(node);
        workers->early_index = 0;
    }
    workers->early_index =
        u64_max(workers->early_index, consensus_commit_index(node));
    while (consensus_peek_proposed(node, workers->early_index + 1, &entry)) {
        search_entry(node, ++workers->early_index, entry);
    }
}

/* --- Its use -------------------------------------------------------------- */

/* Returns whether the owner that `place` has just named may use the seal. A
 * PLACE is applied only if its epoch is that of the last owner. */
static bool serves(const struct early_seal *seal, const struct sandbox *sandbox,
                   const struct command *place)
{
    return seal->slept_epoch == place->epoch &&
           bytes_equal(seal->id, sandbox->id) && sandbox->next == NULL &&
           sandbox->replica_set == seal->replica_set;
}

void early_seals_event(struct node *node, const struct command_event *event)
{
    if (event->type != EVENT_CLAIMED || node->command->type != COMMAND_PLACE ||
        orders_agent_of(node, event->sandbox) == NULL) {
        return;
    }
    LIST_FOREACH (item, &node->workers->early_seals) {
        struct early_seal *seal = LIST_ENTRY(item, struct early_seal, link);
        struct sandbox_local *local =
            serves(seal, event->sandbox, node->command)
                ? sandbox_local(event->sandbox)
                : NULL;

        if (local != NULL) {
            ensure(seal->owner_epoch == 0);
            seal->owner_epoch = event->sandbox->epoch;
            local->sealing_epoch = seal->owner_epoch;
            return;
        }
    }
}

/* Returns the sandbox whose start waits for this seal, or NULL. */
static struct sandbox *find_waiting(const struct node *node,
                                    const struct early_seal *seal)
{
    struct sandbox *sandbox =
        seal->owner_epoch == 0
            ? NULL
            : registry_sandbox(&node->machine.registry, seal->id);
    const struct sandbox_local *local =
        sandbox == NULL ? NULL : (struct sandbox_local *)sandbox->user_data;

    return local != NULL && local->sealing_epoch == seal->owner_epoch ? sandbox
                                                                      : NULL;
}

/* Replicas may refuse this seal, and accept one with the owner's epoch. After a
 * timeout they would be as slow again. */
static void pass_on(struct node *node, const struct early_seal *seal,
                    struct sandbox *sandbox)
{
    ((struct sandbox_local *)sandbox->user_data)->sealing_epoch = 0;
    if (sandbox->epoch != seal->owner_epoch) {
        return;
    }
    if (seal->done.rv == 0 || seal->done.rv == ERR_TIMEOUT) {
        seals_finish(node, sandbox, &seal->done, seal->began_ms);
    } else {
        seals_add(node, sandbox);
    }
}

/* A new leader may have replaced the entry, and its log may end long before
 * that index. The seal would then keep the place of those that starts need. */
static bool awaits_grant(const struct node *node, const struct early_seal *seal)
{
    return seal->owner_epoch == 0 && seal->term == consensus_term(node) &&
           node->machine.applied_index < seal->index;
}

static void go_on(struct node *node, struct early_seal *seal)
{
    struct sandbox *sandbox = find_waiting(node, seal);
    struct trace_context context;

    /* The span of the recovery has only the time since the grant. */
    if (sandbox != NULL && ownership_start_context(node, sandbox, &context)) {
        replicas_watch(node, user_of(seal));
    }
    if (!seal->is_done || awaits_grant(node, seal)) {
        return;
    }
    if (sandbox != NULL) {
        pass_on(node, seal, sandbox);
    }
    replicas_forget(node, user_of(seal));
    forget(node->workers, seal);
}

void early_seals_turn(struct node *node)
{
    struct list *seals = &node->workers->early_seals;
    struct list *next;

    for (struct list *item = seals->next; item != seals; item = next) {
        next = item->next;
        go_on(node, LIST_ENTRY(item, struct early_seal, link));
    }
    if (node->is_ready && node->machine.registry.sleeping_count > 0 &&
        node->workers->agents.count > 0 && mode_may_place(&node->machine)) {
        search_log(node);
    }
}
