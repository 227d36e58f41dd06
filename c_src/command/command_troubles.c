/* SPDX-License-Identifier: Apache-2.0
 * Crash loops, and poison sandboxes, which take down the node that runs them.
 * Since cluster version 4. Ages are measured by the worker's clock in its
 * renewals, so they are the same on all members, and off by up to 750 ms.
 *
 * The log can't see why a node died. A sandbox becomes a suspect when a second
 * node dies soon after starting it:
 *
 * 1. After the first loss, all sandboxes of the node restart at once.
 * 2. After a second loss within QUICK_MS of their start they are on probation,
 *    and the leader starts them in a few batches (node/scheduling/probation.c).
 * 3. After a loss during a batch's probation, that batch is started one by one.
 * 4. After a loss during the probation of one sandbox, the leader quarantines
 *    that sandbox.
 *
 * The last loss may have had another cause. One culprit explains the loss of a
 * batch, so the rest of the batch needs two further losses; and if they happen,
 * the sandbox that was quarantined first gets a second trial.
 *
 * Slower losses look like ordinary failures, so they delay nothing. Each loss
 * narrows the suspects down, since they restart on different workers. The last
 * suspect is quarantined after several more losses at about the same age.
 *
 * A graceful stop doesn't count, and a loss is taken back when the node turns
 * out to be alive. Since version 5 that holds for each loss, also the first,
 * which leaves no record; and a node that was dead before it got a suspect
 * doesn't count either.
 *
 * Unrelated losses can look the same, so since version 6 a quarantined sandbox
 * runs once more, when the leader finds it safe (node/scheduling/trials.c):
 *
 *   NONE ──QUARANTINE──> DUE ──TRIAL──> RUNNING ──its node dies──> FAILED
 *                         ^──QUARANTINE──┘   └──it runs for long──> USED
 *
 * Any death of its node fails the trial, at any age and among any suspects, so
 * that a poison sandbox costs exactly one more node. An operator's retry uses
 * the trial up as well. USED is forgotten only after a day of running: a rare
 * call that kills nodes would otherwise get a new trial each time. */
#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/tables.h"
#include "registry/troubles.h"

#include <string.h>

enum {
    QUICK_MS = 2048,
    QUICK_BATCH = 2,     /* quick losses, after the loss during a batch */
    MARGIN_MS = 1500,    /* the error of two ages */
    STARTING_MS = 10000, /* more probation for a start that hasn't returned */
    TRIAL_USED_MS = 24 * 60 * 60 * 1000,
};

/* The term `quarantined`. */
static const uint8_t quarantined[] = {119, 11,  'q', 'u', 'a', 'r', 'a',
                                      'n', 't', 'i', 'n', 'e', 'd'};

static uint8_t one_more(uint8_t count)
{
    return count < UINT8_MAX ? (uint8_t)(count + 1) : count;
}

static uint8_t one_less(uint8_t count)
{
    return count > 0 ? (uint8_t)(count - 1) : 0;
}

static uint32_t probation_ms(const struct trouble_facts *facts)
{
    return facts->age_ms + facts->age_ms / 2 + MARGIN_MS;
}

static uint32_t checksum_of(struct bytes process)
{
    return process.size == 0 ? 0 : crc32c(0, process);
}

/* Changes a record that exists, which allocates nothing. */
static void update(struct apply *apply, struct sandbox *sandbox,
                   struct trouble_facts facts)
{
    ensure(registry_put_facts(&apply->machine->registry, sandbox, facts) == 0);
}

/* Takes back the last loss. */
static struct trouble_facts without_last_loss(struct trouble_facts facts)
{
    bool is_trial = facts.trial == TRIAL_FAILED;

    facts.losses = facts.losses > 2 ? one_less(facts.losses) : 0;
    if (is_trial) {
        facts.trial = TRIAL_RUNNING;
    } else {
        facts.quick = facts.losses > 0 ? one_less(facts.quick) : 0;
        facts.alone = facts.losses > 0 ? one_less(facts.alone) : 0;
    }
    facts.is_on_probation =
        facts.is_on_probation && facts.quick > 0 && !is_trial;
    facts.process = 0;
    memmove(facts.tags, facts.tags + 1, TROUBLE_TAGS - 1);
    facts.tags[TROUBLE_TAGS - 1] = 0;
    return facts;
}

/* Returns the facts of a sandbox that runs again without a verdict. If it is
 * poison, one more loss quarantines it again. */
static struct trouble_facts on_probation(struct trouble_facts facts,
                                         enum trouble_trial trial)
{
    facts.is_quarantined = false;
    facts.is_on_probation = true;
    facts.batch = 0;
    facts.trial = (uint8_t)trial;
    return without_last_loss(facts);
}

/* --- Starts and crashes --------------------------------------------------- */

void troubles_start(struct apply *apply, struct sandbox *sandbox)
{
    if (apply_has_version(apply, COMMAND_VERSION_4)) {
        registry_note_start(&apply->machine->registry, sandbox);
    }
}

int troubles_crash(struct apply *apply, struct sandbox *sandbox,
                   bool is_restart)
{
    struct registry *registry = &apply->machine->registry;
    struct trouble_facts facts =
        registry_facts(&apply->machine->registry, sandbox);
    bool was_stable = registry_age_ms(sandbox) >= TROUBLE_STABLE_MS;
    int rv;

    if (!apply_has_version(apply, COMMAND_VERSION_4)) {
        return 0;
    }
    facts.restarts = is_restart ? one_more(facts.restarts) : 0;
    facts.crashes = is_restart ? facts.crashes : one_more(facts.crashes);
    if (facts.trial == TRIAL_RUNNING && trouble_is_crash_loop(&facts)) {
        /* It would hold up all other trials. */
        facts = on_probation(facts, TRIAL_USED);
    }
    rv = registry_put_facts(registry, sandbox, facts);
    if (rv == 0 && was_stable) {
        sandbox->was_lost = false;
        sandbox->loss_tag = 0;
    }
    return rv;
}

/* Returns how long a sandbox runs before the evidence is forgotten. A trial
 * outlasts the longest pause of a waiting message, and then the age at which
 * the nodes died. */
static uint32_t stable_ms(const struct trouble_facts *facts)
{
    return TROUBLE_STABLE_MS +
           (facts->trial == TRIAL_RUNNING ? probation_ms(facts) : 0);
}

void troubles_renewed(struct apply *apply, struct worker *worker)
{
    struct list *next;

    for (struct list *item = worker->troubles.next; item != &worker->troubles;
         item = next) {
        const struct trouble *trouble =
            LIST_ENTRY(item, struct trouble, worker_link);
        struct trouble_facts facts = trouble->facts;
        bool is_running = trouble->sandbox->status == SANDBOX_RUNNING;
        uint32_t age_ms = registry_age_ms(trouble->sandbox);

        next = item->next;
        if (is_running && age_ms >= stable_ms(&facts)) {
            bool is_used = facts.trial != TRIAL_NONE && age_ms < TRIAL_USED_MS;

            update(apply, trouble->sandbox,
                   (struct trouble_facts){.trial = is_used ? TRIAL_USED
                                                           : TRIAL_NONE});
        } else if (facts.is_on_probation &&
                   age_ms >=
                       probation_ms(&facts) + (is_running ? 0 : STARTING_MS)) {
            facts.is_on_probation = false;
            update(apply, trouble->sandbox, facts);
        }
    }
}

/* --- Lost nodes ----------------------------------------------------------- */

/* The only node of a cluster is often halted on purpose, by scripts and during
 * development. */
static bool is_death(const struct apply *apply, const struct worker *worker)
{
    const struct command_machine *machine = apply->machine;

    return apply_has_version(apply, COMMAND_VERSION_4) &&
           apply->command->type != COMMAND_RECOVER &&
           worker->serves != SERVES_NONE &&
           (machine->directory.count > 1 ||
            machine->registry.workers.count > 1);
}

int apply_ordered(struct apply *apply)
{
    struct worker *worker = apply_leased_worker(apply);

    if (worker == NULL) {
        return ERR_CLOSED;
    }
    if (apply->command->epoch > worker->ordered_epoch) {
        worker->ordered_epoch = apply->command->epoch;
    }
    return 0;
}

/* Returns whether a suspect has reached its worker. One that kills the node in
 * its start function reports nothing, so the worker's member does. */
static bool has_begun(const struct apply *apply, const struct sandbox *sandbox)
{
    const struct worker *worker = sandbox->worker;

    return !apply_has_version(apply, COMMAND_VERSION_5) ||
           sandbox->status != SANDBOX_STARTING ||
           sandbox->epoch <= worker->ordered_epoch ||
           sandbox->epoch <
               command_epoch(apply->machine, worker->renewed_index);
}

static uint8_t bit_of(uint8_t tag)
{
    return (uint8_t)(1U << tag % 8);
}

static uint8_t next_tag(struct command_loss_tags *tags)
{
    tags->last = (uint8_t)(tags->last % UINT8_MAX + 1);
    tags->outlived[tags->last / 8] &= (uint8_t)~bit_of(tags->last);
    return tags->last;
}

/* Returns whether the node of the previous ownership died, as far as known. */
static bool was_lost(const struct command_machine *machine,
                     const struct sandbox *sandbox)
{
    return sandbox->was_lost &&
           (machine->loss_tags.outlived[sandbox->loss_tag / 8] &
            bit_of(sandbox->loss_tag)) == 0;
}

void troubles_lease_ends(struct apply *apply, struct worker *worker)
{
    struct command_loss loss = {.is_death = is_death(apply, worker)};

    worker->loss_tag =
        loss.is_death && apply_has_version(apply, COMMAND_VERSION_5)
            ? next_tag(&apply->machine->loss_tags)
            : 0;
    LIST_FOREACH (item, &worker->troubles) {
        const struct trouble *trouble =
            LIST_ENTRY(item, struct trouble, worker_link);
        const struct trouble_facts *facts = &trouble->facts;

        if (!has_begun(apply, trouble->sandbox)) {
            continue;
        }
        loss.on_probation += facts->is_on_probation;
        if (facts->losses > loss.most_losses) {
            loss.most_losses = facts->losses;
            loss.with_most = 0;
        }
        loss.with_most += facts->losses == loss.most_losses;
    }
    apply->machine->loss = loss;
}

static bool is_similar(uint32_t a_ms, uint32_t b_ms)
{
    uint32_t difference = a_ms > b_ms ? a_ms - b_ms : b_ms - a_ms;

    return difference <= a_ms / 4 + MARGIN_MS;
}

static void add_tag(struct trouble_facts *facts, const struct sandbox *sandbox)
{
    if (facts->losses == 0) {
        memset(facts->tags, 0, sizeof(facts->tags));
        facts->tags[0] = sandbox->loss_tag;
    }
    memmove(facts->tags + 1, facts->tags, TROUBLE_TAGS - 1);
    facts->tags[0] = sandbox->worker->loss_tag;
}

/* Returns the facts after the sandbox's node has died. */
static struct trouble_facts judge(const struct command_machine *machine,
                                  const struct sandbox *sandbox)
{
    const struct command_loss *loss = &machine->loss;
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);
    uint32_t age_ms = registry_age_ms(sandbox);
    uint8_t losses =
        facts.losses > 0 ? facts.losses : was_lost(machine, sandbox);
    bool is_quick = facts.is_on_probation || age_ms <= QUICK_MS;
    bool is_alone;

    if (losses == 0 || (age_ms >= TROUBLE_STABLE_MS && !is_quick)) {
        return facts;
    }
    if (loss->on_probation > 0 && !facts.is_on_probation) {
        /* Others explain this loss, unless its probation was too short. */
        if (facts.quick > 0 && age_ms <= 2 * probation_ms(&facts)) {
            facts.is_on_probation = true;
            facts.age_ms = age_ms;
        }
        return facts;
    }
    if (!is_quick && losses < loss->most_losses) {
        return facts;
    }
    is_alone = is_quick ? loss->on_probation == 1
                        : facts.losses > 0 && loss->with_most == 1 &&
                              is_similar(facts.age_ms, age_ms);
    add_tag(&facts, sandbox);
    facts.losses = one_more(losses);
    facts.quick = is_quick ? one_more(facts.quick) : 0;
    facts.alone = is_alone ? one_more(facts.alone) : 0;
    facts.is_on_probation = is_quick;
    facts.age_ms = age_ms < TROUBLE_STABLE_MS ? age_ms : TROUBLE_STABLE_MS;
    facts.process = checksum_of(sandbox->worker->process);
    if (facts.quick == QUICK_BATCH && !is_alone && facts.batch == 0) {
        facts.batch = checksum_of(
            bytes_of(sandbox->worker->incarnation, REGISTRY_INCARNATION_SIZE));
    }
    return facts;
}

/* Returns the facts after the node of a trial has died. `quick` and `alone`
 * stay those of the quarantine, so that a retry costs one node, as before. */
static struct trouble_facts fail_trial(const struct command_machine *machine,
                                       const struct sandbox *sandbox)
{
    struct trouble_facts facts = registry_facts(&machine->registry, sandbox);
    uint32_t age_ms = registry_age_ms(sandbox);

    add_tag(&facts, sandbox);
    facts.trial = TRIAL_FAILED;
    facts.losses = facts.losses > 0 ? one_more(facts.losses) : 2;
    facts.age_ms = age_ms < TROUBLE_STABLE_MS ? age_ms : TROUBLE_STABLE_MS;
    facts.process = checksum_of(sandbox->worker->process);
    return facts;
}

void troubles_lose_owner(struct apply *apply, struct sandbox *sandbox)
{
    struct command_machine *machine = apply->machine;
    bool is_lost =
        machine->loss.is_death && sandbox->status != SANDBOX_STOPPING;
    uint8_t tag = sandbox->worker->loss_tag;

    if (is_lost && registry_is_on_trial(&machine->registry, sandbox)) {
        update(apply, sandbox, fail_trial(machine, sandbox));
    } else if (is_lost && sandbox->was_lost && !has_begun(apply, sandbox)) {
        tag = sandbox->loss_tag;
    } else if (is_lost && (sandbox->was_lost || sandbox->is_troubled) &&
               has_begun(apply, sandbox) &&
               registry_put_facts(&machine->registry, sandbox,
                                  judge(machine, sandbox)) != 0) {
        apply->lacks_memory = true;
    }
    apply_lose_owner(apply, sandbox);
    if (is_lost) {
        sandbox->was_lost = true;
        sandbox->loss_tag = tag;
    }
}

/* Returns whether the worker's loss has counted, and makes it the last loss. */
static bool find_loss(struct trouble_facts *facts, const struct worker *worker,
                      uint32_t checksum)
{
    for (size_t i = 0; i < TROUBLE_TAGS && i < facts->losses; i++) {
        if (worker->loss_tag != 0 && facts->tags[i] == worker->loss_tag) {
            memmove(facts->tags + 1, facts->tags, i);
            facts->tags[0] = worker->loss_tag;
            return true;
        }
    }
    return facts->tags[0] == 0 && facts->process == checksum;
}

static void take_back(struct apply *apply, struct sandbox *sandbox,
                      struct trouble_facts facts)
{
    uint8_t tag = facts.tags[0];

    facts = without_last_loss(facts);
    facts.batch = facts.quick >= QUICK_BATCH ? facts.batch : 0;
    update(apply, sandbox, facts);
    if (sandbox->loss_tag == tag && tag != 0) {
        sandbox->loss_tag = facts.tags[0];
    }
}

/* Ends a quarantine whose evidence has turned out wrong. That uses up no trial,
 * and a trial that seemed to have failed continues. */
static void release(struct apply *apply, struct sandbox *sandbox)
{
    struct trouble_facts facts =
        registry_facts(&apply->machine->registry, sandbox);

    ensure(facts.is_quarantined);
    apply_try_again(apply, sandbox);
    if (sandbox->status == SANDBOX_UNPLACED && sandbox->is_troubled) {
        facts.crashes = 0;
        update(apply, sandbox,
               on_probation(facts, facts.trial == TRIAL_DUE ? TRIAL_NONE
                                                            : facts.trial));
    }
}

void troubles_attached(struct apply *apply, const struct worker *worker,
                       struct bytes process)
{
    struct command_machine *machine = apply->machine;
    struct list *troubled = &machine->registry.troubled;
    uint32_t checksum = checksum_of(process);
    struct sandbox *released = NULL;
    struct list *next;

    if (checksum == 0 || !bytes_equal(process, worker->process)) {
        return;
    }
    if (worker->loss_tag != 0) {
        machine->loss_tags.outlived[worker->loss_tag / 8] |=
            bit_of(worker->loss_tag);
    }
    for (struct list *item = troubled->next; item != troubled; item = next) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        struct trouble_facts facts = trouble->facts;

        next = item->next;
        if (!find_loss(&facts, worker, checksum)) {
            continue;
        }
        /* One loss releases one sandbox. Among several the id decides, since
         * the order of the list differs between members. */
        if (!facts.is_quarantined) {
            take_back(apply, trouble->sandbox, facts);
        } else if (released == NULL ||
                   bytes_compare(trouble->sandbox->id, released->id) < 0) {
            released = trouble->sandbox;
        }
    }
    if (released != NULL) {
        struct trouble_facts facts =
            registry_facts(&machine->registry, released);

        ensure(find_loss(&facts, worker, checksum));
        update(apply, released, facts);
        release(apply, released);
    }
}

/* --- Quarantine ----------------------------------------------------------- */

/* Lets a culprit explain the loss of its batch. At most one other sandbox of
 * the batch is quarantined after a single trial, since each quarantine releases
 * the previous one; so the order of the list doesn't matter. */
static void acquit_batch(struct apply *apply, const struct sandbox *culprit,
                         uint32_t batch)
{
    struct list *troubled = &apply->machine->registry.troubled;
    struct sandbox *released = NULL;
    struct list *next;

    for (struct list *item = troubled->next; item != troubled; item = next) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        struct trouble_facts facts = trouble->facts;

        next = item->next;
        if (facts.batch != batch || trouble->sandbox == culprit) {
            continue;
        }
        if (facts.is_quarantined && facts.alone == 1) {
            released = trouble->sandbox;
        } else if (facts.alone == 0 && facts.quick >= QUICK_BATCH) {
            update(apply, trouble->sandbox, without_last_loss(facts));
        }
    }
    if (released != NULL) {
        release(apply, released);
    }
}

/* The leader also sends a sandbox back whose trial can't be placed safely. */
int apply_quarantine(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);
    struct trouble_facts facts;
    int rv;

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    facts = registry_facts(&apply->machine->registry, sandbox);
    if (sandbox->epoch != apply->command->epoch ||
        sandbox->status != SANDBOX_UNPLACED ||
        (!trouble_is_poison(&facts) && facts.trial != TRIAL_RUNNING)) {
        return ERR_STALE_EPOCH;
    }
    rv = registry_put_failures(registry, sandbox, sandbox->failures,
                               bytes_of(quarantined, sizeof(quarantined)));
    if (rv != 0) {
        return rv;
    }
    if (apply_has_version(apply, COMMAND_VERSION_6) &&
        (facts.trial == TRIAL_NONE || facts.trial == TRIAL_RUNNING)) {
        facts.trial = TRIAL_DUE;
    }
    facts.is_on_probation = false;
    facts.is_quarantined = true;
    update(apply, sandbox, facts);
    apply_forget_restore(apply, sandbox);
    registry_fail_sandbox(registry, sandbox);
    apply_emit_sandbox(apply, EVENT_START_FAILED, sandbox, NULL);
    if (facts.batch != 0) {
        acquit_batch(apply, sandbox, facts.batch);
    }
    return 0;
}

int apply_trial(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->epoch != apply->command->epoch ||
        registry_facts(registry, sandbox).trial != TRIAL_DUE) {
        return ERR_STALE_EPOCH;
    }
    if (registry_runs_trial(registry)) {
        return ERR_BUSY;
    }
    apply_try_again(apply, sandbox);
    return 0;
}

void troubles_retry(struct apply *apply, struct sandbox *sandbox)
{
    struct trouble_facts facts =
        registry_facts(&apply->machine->registry, sandbox);

    if (apply->command->type == COMMAND_TRIAL) {
        facts.is_quarantined = false;
        facts.trial = TRIAL_RUNNING;
        facts.batch = 0;
    } else if (facts.is_quarantined || facts.trial == TRIAL_RUNNING) {
        facts = on_probation(facts, apply_has_version(apply, COMMAND_VERSION_6)
                                        ? TRIAL_USED
                                        : TRIAL_NONE);
    }
    facts.crashes = 0;
    update(apply, sandbox, facts);
}
