/* SPDX-License-Identifier: Apache-2.0
 * The node of the source carries out the steps of quorate_merge_steps.erl. It
 * may forget everything at any time. Now and then it is wrong in a way that the
 * logs have to notice: it asks too early, or overlooks a removed sandbox. */
#include "base/err.h"
#include "sim/merging.h"
#include "sim/merging_world.h"

enum { AHEAD_MAX = 3 /* attempts */ };

#ifdef RAFT_MUTATIONS
enum merging_mutation merging_mutation;
#define IS_MUTATED(name) (merging_mutation == MERGING_MUTATION_##name)
#else
#define IS_MUTATED(name) false
#endif

static struct command of(const struct world *w, enum command_type type)
{
    bool is_for_source = type == COMMAND_SUSPEND || type == COMMAND_DEPART ||
                         type == COMMAND_REMAIN;

    return (struct command){.type = type,
                            .merge.cluster = is_for_source ? TARGET : SOURCE,
                            .merge.attempt = w->node.attempt};
}

static void remain(struct world *w)
{
    (void)merging_in_source(w, of(w, COMMAND_REMAIN));
    w->node.attempt = 0;
}

static int bring(struct world *w, int i)
{
    struct command command = of(w, COMMAND_BRING);
    int rv;

    command.id = bytes_of_string(merging_ids[i]);
    command.epoch = merging_sandbox(w, i)->epoch;
    command.merge.size = w->versions[i];
    command.replica_count = 1;
    command.replicas[0] = 5;
    w->node.has_brought = true;
    rv = merging_send(w, command);
    w->node.is_refused = rv == ERR_CLOSED;
    if (rv == 0) {
        w->node.seen[i] = w->versions[i];
    }
    return rv;
}

/* Brings the next sandbox while it works on. A call without an answer ends the
 * attempt: it could arrive after the last one for this sandbox. */
static void bring_ahead(struct world *w)
{
    int i = w->node.ahead++;
    int rv = merging_sandbox(w, i) == NULL ? 0 : bring(w, i);

    if (rv == ERR_TIMEOUT && IS_MUTATED(DOUBT_IGNORED)) {
        w->node.ahead--;
    } else if (rv != 0) {
        remain(w);
    }
}

static bool has_removed(const struct world *w)
{
    for (int i = 0; i < IDS; i++) {
        if (w->node.seen[i] != 0 && merging_sandbox(w, i) == NULL) {
            return true;
        }
    }
    return false;
}

static bool is_brought(const struct world *w, int i)
{
    return w->node.seen[i] == w->versions[i] ||
           (w->node.seen[i] != 0 && IS_MUTATED(CHANGE_MISSED));
}

/* Returns whether all that is here has been brought as it is now. */
static bool bring_rest(struct world *w)
{
    for (int i = 0; i < IDS; i++) {
        const struct sandbox *sandbox = merging_sandbox(w, i);

        /* While it has an owner, `take` answers busy. */
        if (sandbox != NULL && (sandbox->worker != NULL ||
                                (!is_brought(w, i) && bring(w, i) != 0))) {
            return false;
        }
    }
    return true;
}

static void ask(struct world *w)
{
    struct command admit = of(w, COMMAND_ADMIT);

    admit.merge.last_epoch = command_epoch(&w->source, w->source_index);
    admit.merge.count = (uint32_t)w->source.registry.sandboxes.count;
    (void)merging_send(w, admit);
    if (w->node.has_answer && w->node.answer != 0) {
        remain(w);
    }
}

/* After a crash it has only what the member tells. */
void merging_node_forget(struct world *w)
{
    w->node = (struct merging_node){.attempt = w->source.outgoing.attempt};
    if (w->source.outgoing.phase == MERGE_STOPPING) {
        remain(w);
    }
}

/* A refusal ends the attempt: the target may have waited in vain for it, after
 * an answer that was lost. */
static void announce(struct world *w)
{
    int rv = merging_send(w, of(w, COMMAND_RECEIVE));

    w->node.is_received = rv == 0;
    if (rv == ERR_CLOSED) {
        remain(w);
    }
}

static bool is_wrong(struct world *w, uint64_t one_in)
{
    return !w->is_calm && merging_chance(w, one_in);
}

static void step_stopped(struct world *w)
{
    if (has_removed(w) && !is_wrong(w, 2)) {
        w->node.removals++;
        remain(w);
    } else if ((!w->node.has_brought && is_wrong(w, 16)) || bring_rest(w)) {
        /* The worker may still have its lease. */
        (void)merging_in_source(w, of(w, COMMAND_DEPART));
    } else if (w->is_calm ? w->node.is_refused : merging_chance(w, 20)) {
        /* While there are faults, it overlooks refusals, and gives up at any
         * time. */
        (void)merging_send(w, of(w, COMMAND_DISMISS));
        remain(w);
    }
}

void merging_node_step(struct world *w)
{
    struct merging_node *node = &w->node;

    if (w->source.outgoing.phase == MERGE_WAITING) {
        ask(w);
    } else if (node->attempt == 0) {
        *node = (struct merging_node){
            .attempt = ++w->clock,
            .removals = node->removals,
            .ahead = node->removals < AHEAD_MAX && !is_wrong(w, 4) ? 0 : IDS};
    } else if (!node->is_received) {
        announce(w);
    } else if (node->ahead < IDS) {
        bring_ahead(w);
    } else if (w->source.outgoing.phase == MERGE_NONE) {
        (void)merging_in_source(w, of(w, COMMAND_SUSPEND));
    } else {
        step_stopped(w);
    }
}
