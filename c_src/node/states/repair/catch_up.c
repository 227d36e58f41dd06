/* SPDX-License-Identifier: Apache-2.0
 * Brings this member's replicas up to date. A write is done once a majority has
 * it, and is never sent again to a replica that has missed it. Its coordinator
 * has that replica check the state instead (lags.c):
 *
 *   MAJORITY ──> OWN ──older──> REPAIR ──> VERIFY
 *
 * These steps read a majority's version and this member's, write the newest
 * state back, and read this member's version again.
 *
 * If nobody knows which writes it has missed (`is_due`), a member checks all
 * its states in a pass, and the unchecked states count as lacking this replica.
 * That count is its lag. A pass also follows a failed check, and runs daily. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "node/states/entries/entries.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "registry/conflict_copies.h"
#include "registry/records.h"
#include "registry/tables.h"

enum {
    CHECKS_MAX = 512,    /* begun in a tick, and kept at a time */
    EXAMINED_MAX = 5000, /* sandboxes in a tick */
    ASKING_MAX = 64,
    REPAIR_BYTES_MAX = 16 * 1024 * 1024, /* at a time, by the sizes so far */
    TIMEOUT_MS = 10000,
    PAUSE_MS = 1000, /* after a pass with failures; doubles, as the timeout */
    DOUBLINGS_MAX = 6,
    DAY_MS = 24 * 60 * 60 * 1000,
    /* A member of 0.13 doesn't track a write that reaches its majority only
     * after a pass has checked that state. So the pass is repeated. */
    UNTRACKED_MS = 6000,
};

enum step { STEP_MAJORITY, STEP_OWN, STEP_REPAIR, STEP_VERIFY };

struct check {
    struct states_task task;
    struct list link; /* in one of the lists of struct catch_up */
    enum step step;
    uint32_t *counter;         /* of the checks with the same cause */
    uint64_t until_ms;         /* the end of its wait for a move; 0: none */
    uint64_t current;          /* of the pass, when it last asked */
    uint64_t created_epoch;    /* of the sandbox */
    struct state_stamp wanted; /* the version that this replica needs */
    struct bytes key;          /* after this structure */
};

/* With fewer than three replicas, each write needs all of them. */
static bool may_be_stale(const struct node *node, const uint64_t *replicas,
                         size_t count)
{
    return u64_is_among(node->self->id, replicas, count) && count > 2;
}

static bool moves_here(const struct node *node, const struct replica_set *set)
{
    return set->next != NULL &&
           may_be_stale(node, set->next->replicas, set->next->count);
}

static uint64_t count_stored(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        count += may_be_stale(node, set->members, set->count) ? set->states : 0;
    }
    return count;
}

/* --- One state ------------------------------------------------------------ */

static void note_failure(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;

    up->failed++;
    up->again_ms = u64_min(
        up->again_ms, node->now_ms + ((uint64_t)PAUSE_MS << up->doublings));
}

static void finish(struct node *node, struct check *check, bool is_current)
{
    struct catch_up *up = &node->states->catch_up;

    ensure(up->check_count > 0);
    ensure(*check->counter > 0);
    if (!is_current) {
        note_failure(node);
    } else if (check->counter == &up->pass_count) {
        up->current++;
    }
    up->check_count--;
    if (--*check->counter == 0) {
        lags_wake(node);
    }
    list_remove(&check->link);
    mem_free(check);
}

static void leave_to_rounds(struct node *node, struct bytes key)
{
    if (evicted_may_have(&node->machine.registry, key)) {
        entry_rounds_again(node);
    }
}

/* The state was removed or evicted, or has moved away. */
static void finish_absent(struct node *node, struct check *check)
{
    const struct catch_up *up = &node->states->catch_up;

    if (!up->is_routine || check->counter != &up->pass_count) {
        leave_to_rounds(node, check->key);
    }
    finish(node, check, true);
}

static void note_repair(struct catch_up *up, size_t size)
{
    size_t faded = up->big_size - up->big_size / ASKING_MAX;

    up->big_size = size > faded ? size : faded;
    up->window = (uint32_t)size_min(size_min(up->window + 1, ASKING_MAX),
                                    REPAIR_BYTES_MAX / (up->big_size + 1));
}

/* A seal may leave a stale replica with a promise that makes it refuse the
 * wanted version. So does a record that a release before 0.12 has retired by
 * mistake. Only a move, which the leader is asked for, overrides that. */
static bool refuses_repair(const struct state_replica *own,
                           struct state_stamp wanted)
{
    return own->promised > wanted.version.epoch ||
           (own->promised == wanted.version.epoch && wanted.version.seq == 0) ||
           own->replica_set > wanted.replica_set;
}

/* A completion must not start an operation, so the next step is queued. */
static void answered(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    struct catch_up *up = &node->states->catch_up;
    struct check *check = LIST_ENTRY(task, struct check, task);
    struct state_stamp found = {.replica_set = done->found_replica_set,
                                .version = done->found};
    bool is_own = check->step == STEP_OWN || check->step == STEP_VERIFY;

    ensure(up->asking > 0);
    ensure(check->step != STEP_REPAIR || up->repairing > 0);
    up->asking--;
    up->repairing -= check->step == STEP_REPAIR;
    if (done->rv == ERR_NOT_FOUND) {
        finish_absent(node, check);
        return;
    }
    /* A busy store may serve only some of the queries. If the others failed the
     * pass, the next one would ask them all together again. */
    if (done->rv == ERR_TIMEOUT && check->step != STEP_REPAIR &&
        up->current > check->current) {
        list_remove(&check->link);
        list_append(&up->ready, &check->link);
        return;
    }
    if (done->rv != 0) {
        finish(node, check, false);
        return;
    }
    if (is_own && state_stamp_compare(found, check->wanted) >= 0) {
        up->repaired += check->step == STEP_VERIFY;
        finish(node, check, true);
        return;
    }
    if (check->step == STEP_VERIFY) {
        if (refuses_repair(done->record, check->wanted)) {
            (void)damaged_tell(node, check->key);
        }
        finish(node, check, false);
        return;
    }
    if (check->step == STEP_REPAIR) {
        note_repair(up, done->value.size);
    }
    up->has_stale |= is_own;
    check->wanted = found;
    check->step++;
    list_remove(&check->link);
    list_append(is_own ? &up->stale : &up->ready, &check->link);
}

/* This member may have missed the copy of a move whose end is not in its log
 * yet. Only then can the copy be checked. */
static bool awaits_move(struct node *node, struct check *check)
{
    struct replica_set set;

    if (!registry_find_replica_set(&node->machine.registry, check->key, &set) ||
        !moves_here(node, &set)) {
        return false;
    }
    if (check->until_ms == 0) {
        check->until_ms = node->now_ms + TIMEOUT_MS;
    }
    if (node->now_ms < check->until_ms) {
        check->step = STEP_MAJORITY;
        list_append(&node->states->catch_up.moving, &check->link);
    } else {
        finish(node, check, false);
    }
    return true;
}

static void ask(struct node *node, struct check *check)
{
    struct catch_up *up = &node->states->catch_up;
    struct state_request read = {
        .type = STATE_READ,
        .id = check->key,
        .created_epoch = check->created_epoch,
        .only_version = check->step != STEP_REPAIR,
        .is_repair = check->step == STEP_REPAIR,
        .deadline_ms = node->now_ms +
                       ((uint64_t)TIMEOUT_MS
                        << (check->step == STEP_REPAIR ? up->doublings : 0)),
        .user = (uintptr_t)&check->task};

    ensure(up->asking < ASKING_MAX);
    ensure(list_is_empty(&check->link));
    if (awaits_move(node, check)) {
        return;
    }
    if (!states_find_replica_set(node, &read) ||
        !may_be_stale(node, read.replicas, read.replica_count)) {
        finish_absent(node, check);
        return;
    }
    if (!replica_sets_has_majority(node, read.replicas, read.replica_count)) {
        finish(node, check, false);
        return;
    }
    if (check->step == STEP_OWN || check->step == STEP_VERIFY) {
        read.replica_set = STATE_REPLICA_SET_ANY;
        read.replicas[0] = node->self->id;
        read.replica_count = 1;
    }
    if (states_start(node, &read) != 0) {
        finish(node, check, false);
        return;
    }
    check->current = up->current;
    list_append(&up->asked, &check->link);
    up->asking++;
    up->repairing += read.is_repair;
}

void catch_up_turn(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;

    while (up->check_count > 0 && up->asking < ASKING_MAX) {
        struct list *first = up->repairing == 0 || up->repairing < up->window
                                 ? list_take_first(&up->stale)
                                 : NULL;

        first = first != NULL ? first : list_take_first(&up->ready);
        if (first == NULL) {
            return;
        }
        ask(node, LIST_ENTRY(first, struct check, link));
    }
}

/* --- A pass over all states ----------------------------------------------- */

static void add(struct node *node, struct bytes key,
                struct replica_set replica_set, uint32_t *counter)
{
    struct catch_up *up = &node->states->catch_up;
    struct check *check;

    if (!may_be_stale(node, replica_set.replicas, replica_set.count) &&
        !moves_here(node, &replica_set)) {
        return;
    }
    check = mem_alloc(sizeof(*check) + key.size);
    if (check == NULL) {
        note_failure(node);
        return;
    }
    memcpy(check + 1, key.data, key.size);
    check->key = bytes_of(check + 1, key.size);
    check->created_epoch = replica_set.created_epoch;
    check->task.done = answered;
    list_init(&check->link);
    list_append(&up->ready, &check->link);
    check->counter = counter;
    ++*counter;
    up->check_count++;
}

/* Returns whether all states have been added. The pass continues after the id
 * that it saw last, so it skips no sandbox when others are added or removed. */
static bool add_more(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct catch_up *up = &node->states->catch_up;

    if (!up->has_log || up->pass_count > CHECKS_MAX / 2 ||
        states_are_taken_over(node)) {
        return false;
    }
    for (uint32_t i = 0; !up->has_sandboxes; i++) {
        const struct sandbox *sandbox;

        if (i == EXAMINED_MAX || up->pass_count >= CHECKS_MAX) {
            return false;
        }
        sandbox =
            records_after(registry, RECORDS_ALL, id_buf_bytes(&up->after));
        up->has_sandboxes = sandbox == NULL;
        if (!up->has_sandboxes) {
            id_buf_set(&up->after, sandbox->id);
            add(node, sandbox->id, registry_replica_set_of(sandbox),
                &up->pass_count);
        }
    }
    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (up->pass_count >= CHECKS_MAX) {
            return false;
        }
        if (copy->number > up->copy) {
            up->copy = copy->number;
            add(node, registry_key_of_copy(copy),
                registry_replica_set_of_copy(copy), &up->pass_count);
        }
    }
    return true;
}

static void log_read(struct node *node, struct consensus_read *read, int rv)
{
    (void)read;
    node->states->catch_up.has_log = rv == 0;
}

/* A pass first reads the log, which may lack a sandbox or a move whose write
 * this member has missed. */
static void begin_pass(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;

    ensure(up->pass_count == 0);
    list_remove(&up->read.link);
    up->has_log = false;
    up->is_passing = true;
    up->is_routine = !up->is_due && up->failed == 0;
    up->failed_before = up->is_due ? UINT64_MAX : up->failed;
    up->is_due = false;
    up->has_sandboxes = false;
    up->after.size = 0;
    up->copy = 0;
    up->current = 0;
    up->failed = 0;
    up->window = 0;
}

static void end_pass(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;

    ensure(up->doublings <= DOUBLINGS_MAX);
    up->is_passing = false;
    up->again_ms =
        node->now_ms +
        (up->failed > 0 ? (uint64_t)PAUSE_MS << up->doublings : DAY_MS);
    if (up->failed == 0 && !up->is_routine && !lags_are_tracked_by_all(node)) {
        up->again_ms = node->now_ms + UNTRACKED_MS;
    }
    up->doublings =
        up->failed == 0 ? 0 : up->doublings + (up->doublings < DOUBLINGS_MAX);
}

/* --- The lag -------------------------------------------------------------- */

/* A daily pass (`is_routine`) adds no lag. UINT64_MAX: all states lag. */
struct states_lag catch_up_lag(const struct node *node)
{
    const struct catch_up *up = &node->states->catch_up;
    uint64_t stored = count_stored(node);
    uint64_t count = up->is_due ? stored : up->failed;

    if (node->states->succession.to == node->self->id) {
        return (struct states_lag){.count = UINT64_MAX};
    }
    if (!up->is_due && up->is_passing && !up->is_routine) {
        count = stored > up->current ? stored - up->current : 1;
        count = count < up->failed_before ? count : up->failed_before;
    }
    count = u64_max(count, up->loaded_count + entry_rounds_lag(node));
    count = u64_max(count, entry_rounds_unreached(node));
    return (struct states_lag){.count = count < stored ? count : stored,
                               .has_stale = up->has_stale};
}

/* Returns whether each state was tried since writes may have been missed. */
bool catch_up_has_passed(const struct node *node)
{
    const struct catch_up *up = &node->states->catch_up;

    return catch_up_lag(node).count == 0 ||
           (!up->is_due && entry_rounds_lag(node) == 0 &&
            node->states->succession.to != node->self->id &&
            (!up->is_passing || up->failed_before != UINT64_MAX));
}

/* --- Events --------------------------------------------------------------- */

static void note_caught_up(struct catch_up *up)
{
    if (up->has_stale && !up->is_passing && !up->is_due && up->failed == 0 &&
        up->check_count == 0) {
        log_line(LOG_INFO, "replicas_caught_up", "repaired=%llu",
                 (unsigned long long)(up->repaired - up->repaired_told));
        up->repaired_told = up->repaired;
        up->has_stale = false;
    }
}

void catch_up_tick(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;

    if (node->states->db == NULL) {
        return;
    }
    list_append_all(&up->ready, &up->moving);
    /* A failing store has refused writes. A leaver abandons its pass, which
     * would slow its handover. */
    up->is_due |= node->states->db_trouble != 0 || node->is_leaving;
    if (!up->is_passing && node->is_ready && !node->is_leaving &&
        node->states->db_trouble == 0 && !member_disk_has_failed(node->self) &&
        (up->is_due || node->now_ms >= up->again_ms)) {
        begin_pass(node);
    }
    if (up->is_passing && !up->has_log && list_is_empty(&up->read.link) &&
        consensus_leader(node) != 0) {
        consensus_read(node, &up->read);
    }
    if (up->is_passing && (up->is_due || add_more(node)) &&
        up->pass_count == 0) {
        end_pass(node);
    }
    note_caught_up(up);
}

void catch_up_again(struct node *node)
{
    node->states->catch_up.is_due = true;
    entry_rounds_again(node);
}

/* A pass that is due covers the state. */
void catch_up_missed(struct node *node, struct bytes key, uint32_t *checks)
{
    struct replica_set set;

    if (!registry_find_replica_set(&node->machine.registry, key, &set)) {
        leave_to_rounds(node, key);
    } else if (!node->states->catch_up.is_due) {
        add(node, key, set, checks);
    }
}

void catch_up_loaded(struct node *node, struct bytes id)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id);
    struct catch_up *up = &node->states->catch_up;

    up->is_due |= up->loaded_count >= 2 * CHECKS_MAX;
    if (sandbox != NULL && !up->is_due) {
        add(node, id, registry_replica_set_of(sandbox), &up->loaded_count);
    }
}

void catch_up_evicted(struct node *node, struct bytes id)
{
    const struct catch_up *up = &node->states->catch_up;

    if (up->is_due || up->failed > 0 ||
        (up->is_passing && !up->is_routine && !up->has_sandboxes &&
         bytes_compare(id, id_buf_bytes(&up->after)) > 0)) {
        entry_rounds_again(node);
    }
}

void catch_up_open(struct node *node)
{
    list_init(&node->states->catch_up.ready);
    list_init(&node->states->catch_up.stale);
    list_init(&node->states->catch_up.asked);
    list_init(&node->states->catch_up.moving);
    list_init(&node->states->catch_up.read.link);
    node->states->catch_up.read.done = log_read;
    catch_up_again(node);
}

void catch_up_close(struct node *node)
{
    struct catch_up *up = &node->states->catch_up;
    struct list *first;

    list_append_all(&up->ready, &up->stale);
    list_append_all(&up->ready, &up->asked);
    list_append_all(&up->ready, &up->moving);
    list_remove(&up->read.link);
    while ((first = list_take_first(&up->ready)) != NULL) {
        mem_free(LIST_ENTRY(first, struct check, link));
    }
}
