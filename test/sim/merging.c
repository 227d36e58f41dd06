/* SPDX-License-Identifier: Apache-2.0
 * The guest has one worker and some sandboxes, each with a state that grows
 * with every write. Its node carries out the steps of erl/quorate_merge.erl,
 * may forget everything at any time, and asks too early now and then. Whatever
 * it has sent to the host may arrive again, at any later time.
 *
 * Demanded, from the host's yes on:
 *   - no worker has a lease of the guest, and no sandbox an owner there;
 *   - the host has every state that the guest has acknowledged;
 *   - each sandbox that the guest had starts under an epoch above all of it.
 * And in the end, when all goes well, the guest works on or is taken over. */
#include "sim/merging.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/rng.h"
#include "command/command.h"
#include "registry/conflict_copies.h"

#include <string.h>

enum {
    STEPS = 400,
    CALM_STEPS = 400,
    IDS = 3,
    SENT_MAX = 512,
    GUEST = 11,
    HOST = 22,
};

static const char *const ids[IDS] = {"own", "shared", "other"};
static const uint8_t normal[] = {119, 6, 'n', 'o', 'r', 'm', 'a', 'l'};

struct world {
    struct rng rng;
    struct command_machine guest;
    struct command_machine host;
    uint64_t guest_index;
    uint64_t host_index;
    uint64_t versions[IDS]; /* acknowledged by the guest; 0: no sandbox */
    uint64_t epochs[IDS];   /* the greatest that the guest has granted */
    uint64_t runs;          /* incarnations of workers */
    bool is_calm;
    /* What the node of the guest knows. */
    uint64_t attempt; /* 0: none under way */
    bool is_received; /* the host has opened this attempt */
    bool has_brought; /* something, in this attempt */
    bool has_answer;
    int answer; /* of the host, as the result of ADMIT */
    /* What has been sent to the host. */
    struct command sent[SENT_MAX];
    size_t sent_count;
    const char *fault;
};

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

static bool chance(struct world *w, uint64_t one_in)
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
    guests_check(&machine->guests);
    return result;
}

static int in_guest(struct world *w, struct command command)
{
    return apply(&w->guest, &w->guest_index, &command).rv;
}

static bool is_admitted(const struct world *w)
{
    const struct guest *guest = guests_find(&w->host.guests, GUEST);

    return guest != NULL && guest->answer == GUEST_ADMITTED;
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
    LIST_FOREACH (link, &w->host.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (bytes_is(copy->id, ids[i]) && copy->size == w->versions[i]) {
            return true;
        }
    }
    return false;
}

static void check_yes(struct world *w)
{
    for (int i = 0; i < IDS; i++) {
        if (w->versions[i] != 0 && !has_state(w, i)) {
            w->fault = "the host lacks a state that the guest has acknowledged";
        }
    }
}

static void check(struct world *w)
{
    if (is_admitted(w) && worker_of(&w->guest) != NULL) {
        w->fault = "a worker has a lease of the guest after the yes";
    }
    for (int i = 0; is_admitted(w) && i < IDS; i++) {
        const struct sandbox *sandbox =
            registry_sandbox(&w->guest.registry, text(ids[i]));

        if (sandbox != NULL && sandbox->worker != NULL) {
            w->fault = "a sandbox has an owner in the guest after the yes";
        }
    }
}

/* --- The guest at work ---------------------------------------------------- */

static struct command attach(struct world *w, uint8_t incarnation[16])
{
    w->runs++;
    memset(incarnation, 0, 16);
    memcpy(incarnation, &w->runs, sizeof(w->runs));
    return (struct command){.type = COMMAND_ATTACH,
                            .worker = text("w@h"),
                            .incarnation = bytes_of(incarnation, 16),
                            .clock = 1,
                            .member = 1};
}

static void grant(struct world *w, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&w->guest.registry, text(ids[i]));

    if (sandbox != NULL && sandbox->epoch > w->epochs[i]) {
        w->epochs[i] = sandbox->epoch;
    }
}

static void work_on(struct world *w, struct command_machine *machine,
                    uint64_t *index, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&machine->registry, text(ids[i]));
    const struct worker *worker = worker_of(machine);
    uint8_t incarnation[16];
    struct command command;

    if (worker == NULL) {
        command = attach(w, incarnation);
    } else if (sandbox == NULL) {
        command = (struct command){.type = COMMAND_CLAIM,
                                   .worker = worker->name,
                                   .lease = worker->lease,
                                   .id = text(ids[i]),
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

static void guest_works(struct world *w, int i)
{
    const struct sandbox *sandbox;

    work_on(w, &w->guest, &w->guest_index, i);
    grant(w, i);
    sandbox = registry_sandbox(&w->guest.registry, text(ids[i]));
    if (sandbox != NULL && sandbox->worker != NULL) {
        w->versions[i]++; /* a write, which is acknowledged */
    }
}

/* The sandbox ends, or its worker loses the lease. */
static void guest_ends(struct world *w, int i)
{
    const struct sandbox *sandbox =
        registry_sandbox(&w->guest.registry, text(ids[i]));
    const struct worker *worker = worker_of(&w->guest);

    if (sandbox != NULL && sandbox->worker != NULL && !chance(w, 4)) {
        (void)in_guest(
            w, (struct command){.type = COMMAND_RETURN,
                                .id = sandbox->id,
                                .epoch = sandbox->epoch,
                                .reason = bytes_of(normal, sizeof(normal))});
    } else if (worker != NULL) {
        (void)in_guest(w, (struct command){.type = COMMAND_RELEASE,
                                           .worker = worker->name,
                                           .lease = worker->lease});
    }
}

/* --- The host ------------------------------------------------------------- */

static struct command_result arrive(struct world *w,
                                    const struct command *command)
{
    bool was_admitted = is_admitted(w);
    struct command_result result = apply(&w->host, &w->host_index, command);

    if (!was_admitted && is_admitted(w)) {
        check_yes(w);
    }
    if (command->type == COMMAND_ADMIT && command->attempt == w->attempt &&
        result.rv != ERR_BUSY) {
        w->has_answer = true;
        w->answer = result.rv;
    }
    return result;
}

/* Sends a command to the host. It arrives at once, or later, or never, or more
 * than once. Returns its result; ERR_TIMEOUT: nobody knows. */
static int send(struct world *w, struct command command)
{
    if (w->sent_count < SENT_MAX) {
        w->sent[w->sent_count++] = command;
    }
    return w->is_calm || !chance(w, 4) ? arrive(w, &command).rv : ERR_TIMEOUT;
}

/* What a slow link has held back arrives, in its order. */
static void arrive_late(struct world *w)
{
    size_t count = w->sent_count;
    size_t first = count == 0 ? 0 : rng_below(&w->rng, count);
    size_t end = first + 1 + rng_below(&w->rng, 8);

    for (size_t i = first; i < end && i < count; i++) {
        struct command late = w->sent[i];

        (void)arrive(w, &late);
    }
}

/* The host waits no longer for its present guest. */
static void host_gives_up(struct world *w)
{
    const struct guest *guest = guests_find(&w->host.guests, GUEST);

    if (guest != NULL && guest->answer == GUEST_OPEN) {
        (void)arrive(w, &(struct command){.type = COMMAND_DISMISS,
                                          .cluster = GUEST,
                                          .attempt = guest->attempt});
    }
}

static void host_works(struct world *w, int i)
{
    const struct sandbox *sandbox;
    uint64_t before;

    sandbox = registry_sandbox(&w->host.registry, text(ids[i]));
    before = sandbox == NULL ? 0 : sandbox->epoch;
    work_on(w, &w->host, &w->host_index, i);
    sandbox = registry_sandbox(&w->host.registry, text(ids[i]));
    if (is_admitted(w) && sandbox != NULL && sandbox->epoch != before &&
        sandbox->epoch <= w->epochs[i]) {
        w->fault = "a sandbox starts under an epoch that its former owner had";
    }
}

/* --- The node that carries out the steps ---------------------------------- */

static struct command of(const struct world *w, enum command_type type)
{
    return (struct command){.type = type,
                            .cluster = type == COMMAND_SUSPEND ||
                                               type == COMMAND_DEPART ||
                                               type == COMMAND_REMAIN
                                           ? HOST
                                           : GUEST,
                            .attempt = w->attempt};
}

static void remain(struct world *w)
{
    (void)in_guest(w, of(w, COMMAND_REMAIN));
    w->attempt = 0;
}

/* Returns whether all that ran here has been brought as it is now. */
static bool bring_all(struct world *w)
{
    for (int i = 0; i < IDS; i++) {
        const struct sandbox *sandbox =
            registry_sandbox(&w->guest.registry, text(ids[i]));
        struct command bring = of(w, COMMAND_BRING);

        if (sandbox == NULL) {
            continue;
        }
        if (sandbox->worker != NULL) {
            return false; /* `take` answers busy */
        }
        bring.id = text(ids[i]);
        bring.epoch = sandbox->epoch;
        bring.size = w->versions[i];
        bring.replica_count = 1;
        bring.replicas[0] = 5;
        w->has_brought = true;
        if (send(w, bring) != 0) {
            return false;
        }
    }
    return true;
}

static void ask(struct world *w)
{
    struct command admit = of(w, COMMAND_ADMIT);

    admit.epoch = command_epoch(&w->guest, w->guest_index);
    admit.count = (uint32_t)w->guest.registry.sandboxes.count;
    (void)send(w, admit);
    if (w->has_answer && w->answer != 0) {
        remain(w);
    }
}

/* After a crash it has only what the member tells. */
static void forget(struct world *w)
{
    w->is_received = false;
    w->has_brought = false;
    w->has_answer = false;
    w->attempt = w->guest.going.attempt;
    if (w->guest.going.phase == GOING_STOPS) {
        remain(w);
    }
}

/* A refusal ends the attempt: the host may have waited in vain for it, after an
 * answer that was lost. */
static void announce(struct world *w)
{
    int rv = send(w, of(w, COMMAND_RECEIVE));

    w->is_received = rv == 0;
    if (rv == ERR_CLOSED) {
        remain(w);
    }
}

/* A node that is wrong asks before it has brought anything. */
static bool departs_early(struct world *w)
{
    return !w->is_calm && !w->has_brought && chance(w, 16);
}

static void go_on(struct world *w)
{
    if (w->guest.going.phase == GOING_WAITS) {
        ask(w);
    } else if (w->attempt == 0) {
        w->attempt = w->guest_index + 1;
        w->is_received = false;
        w->has_brought = false;
        w->has_answer = false;
    } else if (!w->is_received) {
        announce(w);
    } else if (w->guest.going.phase == GOING_NOT) {
        (void)in_guest(w, of(w, COMMAND_SUSPEND));
    } else if (departs_early(w) || bring_all(w)) {
        /* The worker may still have its lease. */
        (void)in_guest(w, of(w, COMMAND_DEPART));
    } else if (chance(w, 20)) {
        (void)send(w, of(w, COMMAND_DISMISS));
        remain(w);
    }
}

static void step(struct world *w)
{
    int i = (int)rng_below(&w->rng, IDS);

    switch (rng_below(&w->rng, 8)) {
    case 0:
    case 1:
        guest_works(w, i);
        break;
    case 2:
        guest_ends(w, i);
        break;
    case 3:
        host_works(w, i);
        if (!w->is_calm && chance(w, 8)) {
            host_gives_up(w);
        }
        break;
    case 4:
        if (!w->is_calm) {
            arrive_late(w);
        }
        break;
    case 5:
        if (!w->is_calm && chance(w, 10)) {
            forget(w);
        }
        break;
    default:
        if (!(w->has_answer && w->answer == 0)) {
            go_on(w);
        }
        break;
    }
    check(w);
}

const char *merging_run(uint64_t seed)
{
    const struct command raise = {.type = COMMAND_RAISE,
                                  .version = COMMAND_VERSION_3};
    static struct world world;
    struct world *w = &world;

    *w = (struct world){.guest_index = 1000 + seed % 7 * 1000};
    rng_init(&w->rng, seed);
    command_machine_init(&w->guest, 1, NULL, NULL);
    command_machine_init(&w->host, 2, NULL, NULL);
    (void)apply(&w->guest, &w->guest_index, &raise);
    (void)apply(&w->host, &w->host_index, &raise);
    for (int i = 0; w->fault == NULL && i < STEPS + CALM_STEPS; i++) {
        w->is_calm = i >= STEPS;
        step(w);
    }
    if (w->fault == NULL && !is_admitted(w)) {
        w->fault = "all goes well, and the guest is never taken over";
    }
    command_machine_close(&w->guest);
    command_machine_close(&w->host);
    return w->fault;
}
