/* SPDX-License-Identifier: Apache-2.0
 * Each node begins with a cluster of its own, as without settings but for
 * `cluster_size`. Two clusters of which both have a majority on one side of a
 * cut may meet; then one merges into the other, step by step, and each of
 * its nodes joins when it hears of it. A node that loses its disk begins again
 * with a new cluster, and the old one continues listing it. One that others
 * wait for doesn't lose it: they would need a person.
 *
 * Demanded: of all clusters only one may ever create anything, since there are
 * less than twice as many nodes as are awaited. And in the end, when all goes
 * well, every node is in it. */
#include "sim/founding.h"

#include "base/buf.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/rng.h"
#include "cluster/bootstrap_rule.h"
#include "command/command.h"
#include "command/modes.h"

#include <stddef.h>

enum {
    STEPS = 300,
    CALM_STEPS = 4000,
    NODES = 7, /* at most */
    VOTERS = 3,
    CLUSTERS = 96,
    SIDES = 2,
};

struct cluster {
    struct command_machine machine;
    struct membership now;
    uint64_t index;
    uint64_t number;
};

struct founder {
    uint64_t id; /* changes with its disk */
    struct cluster *cluster;
    uint32_t side; /* of the cut */
};

struct world {
    struct rng rng;
    uint32_t awaited; /* with 4 there is a learner */
    size_t node_count;
    struct founder nodes[NODES];
    struct cluster clusters[CLUSTERS];
    size_t cluster_count;
    uint64_t last_id;
    bool is_calm;
    const struct cluster *founded;
    const char *fault;
};

/* Who listens: the members of a cluster on one side. */
struct ear {
    const struct world *world;
    const struct cluster *cluster;
    uint32_t side;
};

static bool is_heard(void *arg, uint64_t id)
{
    const struct ear *ear = (const struct ear *)arg;

    for (size_t i = 0; i < ear->world->node_count; i++) {
        const struct founder *node = &ear->world->nodes[i];

        if (node->id == id) {
            return node->cluster == ear->cluster && node->side == ear->side;
        }
    }
    return false;
}

static bool has_majority(const struct world *w, const struct cluster *cluster,
                         uint32_t side)
{
    struct ear ear = {.world = w, .cluster = cluster, .side = side};
    uint32_t heard = 0;

    for (uint32_t i = 0; i < cluster->now.voter_count; i++) {
        heard += is_heard(&ear, cluster->now.voters[i]) ? 1 : 0;
    }
    return heard > cluster->now.voter_count / 2;
}

static int apply(struct cluster *cluster, const struct command *command)
{
    struct command_result result;
    int rv;

    cluster->index++;
    rv = command_apply(&cluster->machine, cluster->index, command, &result);
    ensure(rv == 0);
    merge_sources_check(&cluster->machine.sources);
    return result.rv;
}

/* --- Nodes ---------------------------------------------------------------- */

static void begin(struct world *w, struct founder *node)
{
    struct cluster *cluster = &w->clusters[w->cluster_count++];
    const struct command raise = {.type = COMMAND_RAISE,
                                  .cluster.version = COMMAND_VERSION_3};
    const struct command await = {.type = COMMAND_AWAIT,
                                  .cluster.awaited = w->awaited};

    node->id = ++w->last_id;
    node->cluster = cluster;
    *cluster = (struct cluster){.number = rng_next(&w->rng) | 1};
    cluster->now.voters[cluster->now.voter_count++] = node->id;
    command_machine_init(&cluster->machine, cluster->number, NULL, NULL);
    ensure(apply(cluster, &raise) == 0);
    ensure(apply(cluster, &await) == 0);
}

static void lose_disk(struct world *w, struct founder *node)
{
    const struct membership *now = &node->cluster->now;
    bool is_voter = (membership_roles(now, node->id) & ROLE_VOTER) != 0;

    if (w->cluster_count < CLUSTERS && node->cluster != w->founded &&
        (!is_voter || (now->voter_count + now->learner_count == 1 &&
                       node->cluster->machine.sources.count == 0))) {
        begin(w, node);
    }
}

/* One that is not heard any more leaves, as by cluster/voter_plan.h. */
static void drop_lost(const struct world *w, struct cluster *cluster,
                      uint32_t side)
{
    struct ear ear = {.world = w, .cluster = cluster, .side = side};
    struct membership *now = &cluster->now;

    for (uint32_t i = 0; i < now->learner_count; i++) {
        if (!is_heard(&ear, now->learners[i])) {
            now->learners[i] = now->learners[--now->learner_count];
            return;
        }
    }
}

static void join(const struct world *w, struct founder *node,
                 struct cluster *target, uint64_t id)
{
    struct membership *now = &target->now;

    if (!has_majority(w, target, node->side)) {
        return;
    }
    if (now->learner_count == MEMBERSHIP_LEARNERS_MAX) {
        drop_lost(w, target, node->side);
    }
    if (now->learner_count < MEMBERSHIP_LEARNERS_MAX) {
        now->learners[now->learner_count++] = id;
        node->id = id;
        node->cluster = target;
    }
}

/* --- Clusters ------------------------------------------------------------- */

/* Gives votes to learners that are heard, once there are enough members. */
static void grow(struct cluster *cluster, const struct bootstrap_rule *rule)
{
    struct membership *now = &cluster->now;

    for (uint32_t i = 0; bootstrap_rule_count(rule) >= rule->awaited &&
                         i < now->learner_count && now->voter_count < VOTERS;) {
        if (rule->is_heard(rule->arg, now->learners[i])) {
            now->voters[now->voter_count++] = now->learners[i];
            now->learners[i] = now->learners[--now->learner_count];
        } else {
            i++;
        }
    }
}

static void found(struct world *w, struct cluster *cluster, uint32_t side)
{
    const struct command command = {.type = COMMAND_FOUND};
    struct ear ear = {.world = w, .cluster = cluster, .side = side};
    struct bootstrap_rule rule = {.now = &cluster->now,
                                  .awaited = w->awaited,
                                  .voters = VOTERS,
                                  .is_heard = is_heard,
                                  .arg = &ear};

    if (cluster->machine.awaited_members > 0) {
        grow(cluster, &rule);
        if (bootstrap_rule_is_met(&rule)) {
            (void)apply(cluster, &command);
        }
    }
    if (mode_may_create(&cluster->machine)) {
        if (w->founded != NULL && w->founded != cluster) {
            w->fault = "two clusters may create the same sandbox";
        }
        w->founded = cluster;
    }
}

/* Returns whether a cluster has merged into this one. */
static bool is_merged(uint64_t number, const struct cluster *target)
{
    const struct merge_source *source =
        merge_sources_find(&target->machine.sources, number);

    return source != NULL && source->answer == SOURCE_ADMITTED;
}

static void put_merged(const struct merge_sources *sources, struct buf *merged)
{
    for (uint32_t i = 0; i < sources->count; i++) {
        if (sources->items[i]->answer == SOURCE_ADMITTED) {
            buf_put_u64(merged, sources->items[i]->cluster);
            buf_put_u64(merged, sources->items[i]->attempt);
        }
    }
}

static bool ask(struct cluster *source, struct cluster *target)
{
    struct buf merged;
    struct command admit = {.type = COMMAND_ADMIT,
                            .merge.cluster = source->number,
                            .merge.attempt = source->machine.outgoing.attempt,
                            .merge.last_epoch = source->index};
    int rv;

    buf_init(&merged, MERGE_ENTRIES_SIZE_MAX);
    put_merged(&source->machine.sources, &merged);
    admit.merge.merged = buf_bytes(&merged);
    rv = apply(target, &admit);
    buf_close(&merged);
    return rv == 0;
}

/* One step of a cluster that merges, as quorate_merge_steps.erl takes them. */
static void go(struct world *w, struct cluster *source, struct cluster *target)
{
    const struct outgoing_merge *outgoing = &source->machine.outgoing;
    struct command command = {.merge.cluster = target->number,
                              .merge.attempt = outgoing->phase == MERGE_NONE
                                                   ? source->index
                                                   : outgoing->attempt};
    const struct command receive = {.type = COMMAND_RECEIVE,
                                    .merge.cluster = source->number,
                                    .merge.attempt = command.merge.attempt};

    if (outgoing->phase == MERGE_NONE) {
        command.type = COMMAND_SUSPEND;
        if (apply(target, &receive) == 0) {
            (void)apply(source, &command);
        }
    } else if (outgoing->phase == MERGE_STOPPING) {
        command.type =
            rng_below(&w->rng, 4) == 0 ? COMMAND_REMAIN : COMMAND_DEPART;
        command.merge.cluster = outgoing->cluster;
        (void)apply(source, &command);
    } else if (!ask(source, target)) {
        command.type = COMMAND_REMAIN;
        command.merge.cluster = outgoing->cluster;
        (void)apply(source, &command);
    }
}

/* The nodes have given up, as in node/merging/source.c. */
static void give_up(struct world *w, struct founder *node)
{
    struct cluster *cluster = node->cluster;
    const struct outgoing_merge *outgoing = &cluster->machine.outgoing;
    const struct command command = {.type = COMMAND_REMAIN,
                                    .merge.cluster = outgoing->cluster,
                                    .merge.attempt = outgoing->attempt};

    if (outgoing->phase == MERGE_STOPPING) {
        (void)apply(cluster, &command);
    } else if (outgoing->phase == MERGE_WAITING) {
        lose_disk(w, node);
    }
}

/* The target has taken this cluster in, which works on all the same. */
static void follow(struct cluster *source, const struct cluster *target)
{
    struct command command = {.type = COMMAND_SUSPEND,
                              .merge.cluster = target->number,
                              .merge.attempt = source->index};

    if (apply(source, &command) == 0) {
        command.type = COMMAND_DEPART;
        (void)apply(source, &command);
    }
}

/* Returns whether the first one merges into the second one. */
static bool goes_into(const struct cluster *source,
                      const struct cluster *target)
{
    const struct outgoing_merge *outgoing = &source->machine.outgoing;

    if (target->machine.outgoing.phase != MERGE_NONE) {
        return false;
    }
    if (outgoing->phase == MERGE_WAITING) {
        return outgoing->cluster == target->number ||
               is_merged(outgoing->cluster, target);
    }
    return source->machine.awaited_members > 0 &&
           (target->machine.awaited_members == 0 ||
            source->number > target->number);
}

/* Nodes of two clusters see each other. */
static void meet(struct world *w, struct founder *node, struct founder *other)
{
    struct cluster *ours = node->cluster;
    struct cluster *theirs = other->cluster;
    bool is_alive = has_majority(w, ours, node->side);

    if (node->side != other->side || ours == theirs) {
        return;
    }
    if (is_merged(ours->number, theirs)) {
        if (is_alive && ours->machine.outgoing.phase == MERGE_NONE) {
            follow(ours, theirs);
        } else {
            join(w, node, theirs, ++w->last_id);
        }
    } else if (is_alive && has_majority(w, theirs, node->side) &&
               goes_into(ours, theirs)) {
        go(w, ours, theirs);
    }
}

static void step(struct world *w)
{
    struct founder *node = &w->nodes[rng_below(&w->rng, w->node_count)];
    uint64_t what = rng_below(&w->rng, 16);

    if (w->is_calm) {
        node->side = 0;
    } else if (what == 0) {
        node->side = (uint32_t)rng_below(&w->rng, SIDES);
    } else if (what == 1) {
        lose_disk(w, node);
    }
    if (what < 6 && has_majority(w, node->cluster, node->side)) {
        found(w, node->cluster, node->side);
    } else if (what == 6 && rng_below(&w->rng, 8) == 0 &&
               has_majority(w, node->cluster, node->side)) {
        give_up(w, node);
    } else {
        meet(w, node, &w->nodes[rng_below(&w->rng, w->node_count)]);
    }
}

static bool are_one(const struct world *w)
{
    for (size_t i = 0; i < w->node_count; i++) {
        if (w->founded == NULL || w->nodes[i].cluster != w->founded) {
            return false;
        }
    }
    return true;
}

const char *founding_run(uint64_t seed)
{
    static struct world world;
    struct world *w = &world;

    *w = (struct world){.awaited = seed % 2 == 0 ? 3 : 4};
    w->node_count = 2 * (size_t)w->awaited - 1;
    rng_init(&w->rng, seed);
    for (size_t i = 0; i < w->node_count; i++) {
        begin(w, &w->nodes[i]);
    }
    for (int i = 0; w->fault == NULL && i < STEPS + CALM_STEPS &&
                    !(w->is_calm && are_one(w));
         i++) {
        w->is_calm = i >= STEPS;
        step(w);
    }
    if (w->fault == NULL && !are_one(w)) {
        w->fault = "all goes well, and a node is left out";
    }
    for (size_t i = 0; i < w->cluster_count; i++) {
        command_machine_close(&w->clusters[i].machine);
    }
    return w->fault;
}
