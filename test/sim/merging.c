/* SPDX-License-Identifier: Apache-2.0
 * The source has one worker and some sandboxes, each with a state that grows
 * with every write; they are removed and created again. Its node carries out
 * the steps (merging_node.c). A call to the target that was not answered may
 * arrive at any later time, and so may all others again, but for the copies
 * that were answered.
 *
 * Demanded, from the target's yes on:
 *   - no worker has a lease of the source, and no sandbox an owner there;
 *   - the target has every state that the source has acknowledged, and no
 * sandbox that the source has removed;
 *   - each sandbox that the source had starts under an epoch above all of it.
 * And in the end, when all goes well, the source works on or is taken over. */
#include "sim/merging.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/rng.h"
#include "command/command.h"
#include "registry/conflict_copies.h"
#include "sim/merging_world.h"

#include <string.h>

enum { STEPS = 400, CALM_STEPS = 400, RECENT = 6 /* calls */ };

const char *const merging_ids[IDS] = {"own", "shared", "other"};
static const uint8_t normal[] = {119, 6, 'n', 'o', 'r', 'm', 'a', 'l'};

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

bool merging_chance(struct world *w, uint64_t one_in)
{
    return rng_below(&w->rng, one_in) == 0;
}

static struct command_result apply(struct command_machine *machine,
                                   uint64_t *index,
                                   const struct command *command)
{
    struct command_result result;
    int rv;

    (*index)++;
    rv = command_apply(machine, *index, command, &result);
    ensure(rv == 0);
    registry_check(&machine->registry);
    merge_sources_check(&machine->sources);
    return result;
}

int merging_in_source(struct world *w, struct command command)
{
    return apply(&w->source, &w->source_index, &command).rv;
}

const struct sandbox *merging_sandbox(const struct world *w, int i)
{
    return registry_sandbox(&w->source.registry, text(merging_ids[i]));
}

static bool is_admitted(const struct world *w)
{
    const struct merge_source *source =
        merge_sources_find(&w->target.sources, SOURCE);

    return source != NULL && source->answer == SOURCE_ADMITTED;
}

static struct worker *worker_of(const struct command_machine *machine)
{
    struct worker *worker = registry_worker(&machine->registry, text("w@h"));

    return worker == NULL || worker->lease == 0 ? NULL : worker;
}

/* --- What is demanded ----------------------------------------------------- */

/* The size of a copy stands for the version of the state. */
static bool has_state(const struct world *w, int i)
{
    LIST_FOREACH (link, &w->target.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (bytes_is(copy->id, merging_ids[i]) &&
            copy->size == w->versions[i]) {
            return true;
        }
    }
    return false;
}

static bool has_copy(const struct world *w, int i)
{
    LIST_FOREACH (link, &w->target.registry.copies) {
        if (bytes_is(LIST_ENTRY(link, struct copy, link)->id, merging_ids[i])) {
            return true;
        }
    }
    return false;
}

static void check_yes(struct world *w)
{
    for (int i = 0; i < IDS; i++) {
        if (w->versions[i] == 0 && has_copy(w, i)) {
            w->fault = "a sandbox that the guest has removed has come over";
        }
        if (w->versions[i] != 0 && !has_state(w, i)) {
            w->fault = "the host lacks a state that the guest has acknowledged";
        }
    }
}

static void check(struct world *w)
{
    if (is_admitted(w) && worker_of(&w->source) != NULL) {
        w->fault = "a worker has a lease of the guest after the yes";
    }
    for (int i = 0; is_admitted(w) && i < IDS; i++) {
        const struct sandbox *sandbox =
            registry_sandbox(&w->source.registry, text(merging_ids[i]));

        if (sandbox != NULL && sandbox->worker != NULL) {
            w->fault = "a sandbox has an owner in the guest after the yes";
        }
    }
}

/* --- The source at work ----------------------------------------------------
 */

static struct command attach(struct world *w, uint8_t incarnation[16])
{
    w->runs++;
    memset(incarnation, 0, 16);
    memcpy(incarnation, &w->runs, sizeof(w->runs));
    return (struct command){.type = COMMAND_ATTACH,
                            .worker = text("w@h"),
                            .agent.incarnation = bytes_of(incarnation, 16),
                            .agent.clock = 1,
                            .agent.member = 1};
}

static void grant(struct world *w, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&w->source.registry, text(merging_ids[i]));

    if (sandbox != NULL && sandbox->epoch > w->epochs[i]) {
        w->epochs[i] = sandbox->epoch;
    }
}

static void work_on(struct world *w, struct command_machine *machine,
                    uint64_t *index, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&machine->registry, text(merging_ids[i]));
    const struct worker *worker = worker_of(machine);
    uint8_t incarnation[16];
    struct command command;

    if (worker == NULL) {
        command = attach(w, incarnation);
    } else if (sandbox == NULL) {
        command = (struct command){.type = COMMAND_CLAIM,
                                   .worker = worker->name,
                                   .lease = worker->lease,
                                   .id = text(merging_ids[i]),
                                   .replica_count = 1,
                                   .replicas = {1}};
    } else if (sandbox->status == SANDBOX_UNPLACED) {
        command = (struct command){.type = COMMAND_PLACE,
                                   .worker = worker->name,
                                   .lease = worker->lease,
                                   .id = sandbox->id,
                                   .epoch = sandbox->epoch};
    } else {
        return;
    }
    (void)apply(machine, index, &command);
}

static void source_works(struct world *w, int i)
{
    const struct sandbox *sandbox;

    work_on(w, &w->source, &w->source_index, i);
    grant(w, i);
    sandbox = registry_sandbox(&w->source.registry, text(merging_ids[i]));
    if (sandbox != NULL && sandbox->worker != NULL) {
        w->versions[i] = ++w->writes; /* a write, which is acknowledged */
    }
}

/* The sandbox ends, or its worker loses the lease. */
static void source_ends(struct world *w, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&w->source.registry, text(merging_ids[i]));
    const struct worker *worker = worker_of(&w->source);

    if (sandbox != NULL && sandbox->worker != NULL && !merging_chance(w, 4)) {
        (void)merging_in_source(
            w, (struct command){.type = COMMAND_RETURN,
                                .id = sandbox->id,
                                .epoch = sandbox->epoch,
                                .report.reason =
                                    bytes_of(normal, sizeof(normal))});
    } else if (worker != NULL) {
        (void)merging_in_source(w, (struct command){.type = COMMAND_RELEASE,
                                                    .worker = worker->name,
                                                    .lease = worker->lease});
    }
}

/* Somebody stops the sandbox, or it ends by itself, which it may also do after
 * the cluster has stopped. */
static void source_removes(struct world *w, int i)
{
    const struct sandbox *sandbox = merging_sandbox(w, i);
    struct command command = {.type = COMMAND_STOP, .id = text(merging_ids[i])};

    if (sandbox != NULL && sandbox->worker != NULL) {
        command.type = COMMAND_STOPPED;
        command.epoch = sandbox->epoch;
        command.report.reason = bytes_of(normal, sizeof(normal));
    }
    (void)merging_in_source(w, command);
    if (merging_sandbox(w, i) == NULL) {
        w->versions[i] = 0;
        w->epochs[i] = 0;
    }
}

/* --- The target -------------------------------------------------------------
 */

static struct command_result arrive(struct world *w,
                                    const struct command *command)
{
    bool was_admitted = is_admitted(w);
    struct command_result result = apply(&w->target, &w->host_index, command);

    if (!was_admitted && is_admitted(w)) {
        check_yes(w);
    }
    if (command->type == COMMAND_ADMIT &&
        command->merge.attempt == w->node.attempt && result.rv != ERR_BUSY) {
        w->node.has_answer = true;
        w->node.answer = result.rv;
    }
    return result;
}

int merging_send(struct world *w, struct command command)
{
    bool is_answered = w->is_calm || !merging_chance(w, 6);

    if (w->sent_count < SENT_MAX &&
        !(is_answered && command.type == COMMAND_BRING)) {
        w->sent[w->sent_count++] = command;
    }
    return is_answered ? arrive(w, &command).rv : ERR_TIMEOUT;
}

/* What a slow link has held back arrives, in its order. */
static void arrive_late(struct world *w)
{
    size_t count = w->sent_count;
    size_t span = count > RECENT && merging_chance(w, 2) ? RECENT : count;
    size_t first = count == 0 ? 0 : count - 1 - rng_below(&w->rng, span);
    size_t end = first + 1 + rng_below(&w->rng, 8);

    for (size_t i = first; i < end && i < count; i++) {
        struct command late = w->sent[i];

        (void)arrive(w, &late);
    }
}

/* The target waits no longer for its present source. */
static void host_gives_up(struct world *w)
{
    const struct merge_source *source =
        merge_sources_find(&w->target.sources, SOURCE);

    if (source != NULL && source->answer == SOURCE_OPEN) {
        (void)arrive(w, &(struct command){.type = COMMAND_DISMISS,
                                          .merge.cluster = SOURCE,
                                          .merge.attempt = source->attempt});
    }
}

static void host_works(struct world *w, int i)
{
    const struct sandbox *sandbox;
    uint64_t before;

    sandbox = registry_sandbox(&w->target.registry, text(merging_ids[i]));
    before = sandbox == NULL ? 0 : sandbox->epoch;
    work_on(w, &w->target, &w->host_index, i);
    sandbox = registry_sandbox(&w->target.registry, text(merging_ids[i]));
    if (is_admitted(w) && sandbox != NULL && sandbox->epoch != before &&
        sandbox->epoch <= w->epochs[i]) {
        w->fault = "a sandbox starts under an epoch that its former owner had";
    }
}

/* --- The run -------------------------------------------------------------- */

static void step(struct world *w)
{
    int i = (int)rng_below(&w->rng, IDS);

    switch (rng_below(&w->rng, 8)) {
    case 0:
    case 1:
        source_works(w, i);
        break;
    case 2:
        if (merging_chance(w, 5)) {
            source_removes(w, i);
        } else {
            source_ends(w, i);
        }
        break;
    case 3:
        host_works(w, i);
        if (!w->is_calm && merging_chance(w, 8)) {
            host_gives_up(w);
        }
        break;
    case 4:
        if (!w->is_calm) {
            arrive_late(w);
        }
        break;
    case 5:
        if (!w->is_calm && merging_chance(w, 10)) {
            merging_node_forget(w);
        }
        break;
    default:
        if (!(w->node.has_answer && w->node.answer == 0)) {
            merging_node_step(w);
        }
        break;
    }
    check(w);
}

const char *merging_run(uint64_t seed)
{
    const struct command raise = {.type = COMMAND_RAISE,
                                  .cluster.version = COMMAND_VERSION_3};
    static struct world world;
    struct world *w = &world;

    *w = (struct world){.source_index = 1000 + seed % 7 * 1000};
    rng_init(&w->rng, seed);
    command_machine_init(&w->source, 1, NULL, NULL);
    command_machine_init(&w->target, 2, NULL, NULL);
    (void)apply(&w->source, &w->source_index, &raise);
    (void)apply(&w->target, &w->host_index, &raise);
    for (int i = 0; w->fault == NULL && i < STEPS + CALM_STEPS; i++) {
        w->is_calm = i >= STEPS;
        step(w);
    }
    if (w->fault == NULL && !is_admitted(w)) {
        w->fault = "all goes well, and the guest is never taken over";
    }
    command_machine_close(&w->source);
    command_machine_close(&w->target);
    return w->fault;
}
