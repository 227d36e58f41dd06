/* SPDX-License-Identifier: Apache-2.0
 * Resolves a doubt. When a store may have lost entries, its buckets become
 * unchecked, and no id in them counts as absent. The leader compares each
 * bucket with its count and digest in the log, and proposes the result:
 *
 *   unchecked ──same──> sound <──────────────────────────────────────┐
 *             └─other─> lost ──accepted──> load what is left ──> CLEAR
 *
 * A bucket stays lost until an operator accepts the loss. The command CLEAR
 * then resets its count and digest, and voids all its entries, so the sandboxes
 * that still have an entry are loaded first.
 *
 * Before that, the states whose entries are lost must be found, or they would
 * be deleted or overwritten. The members search their disks and report them
 * (registry/kept_states.h). For the database, a pass over its states, the
 * salvage, brings back what it can. It is repeated if more entries disappear
 * before the CLEAR. */
#include "base/ensure.h"
#include "command/without_entry.h"
#include "node/eviction/internal.h"
#include "registry/kept_states.h"

enum { FAILED_MS = 500 };

static void load_next(struct node *node, struct bucket_check *check);

static void end(const struct node *node, struct bucket_check *check, int rv)
{
    check->is_busy = false;
    check->due_ms = rv == 0 ? 0 : node->now_ms + FAILED_MS;
}

static void committed(struct node *node, void *arg,
                      const struct command_result *result)
{
    struct bucket_check *check = arg;
    int rv = result == NULL ? ERR_NOT_LEADER : result->rv;

    if (rv == 0 && check->store == ENTRIES_DATABASE) {
        node->eviction->checks.gaps[check->bucket] = (struct bucket_gap){0};
    }
    end(node, check, rv);
}

static void decide(struct node *node, struct bucket_check *check,
                   enum bucket_step step)
{
    const struct command command = {.type = COMMAND_BUCKET,
                                    .epoch = check->epoch,
                                    .eviction = {.store = (uint8_t)check->store,
                                                 .bucket = check->bucket,
                                                 .step = (uint8_t)step}};

    if (!eviction_leads(node) ||
        consensus_propose(node, &command, committed, check) != 0) {
        end(node, check, ERR_BUSY);
    }
}

/* --- An unchecked bucket -------------------------------------------------- */

static void lose(struct node *node, struct bucket_check *check)
{
    log_line(LOG_ERROR, "bucket_lost",
             "store=%s bucket=%u expected=%u found=%u",
             check->store == ENTRIES_MEMBERS ? "members" : "postgres",
             (unsigned)check->bucket, (unsigned)check->expected,
             (unsigned)check->found);
    decide(node, check, BUCKET_STEP_LOST);
}

/* Takes the result of leftovers.c. ERR_NOT_FOUND: removed sandboxes don't
 * explain the difference. Otherwise the bucket is compared again later. */
static void searched(struct node *node, struct bucket_check *check, int rv)
{
    if (rv == ERR_NOT_FOUND) {
        lose(node, check);
    } else {
        end(node, check, rv);
    }
}

/* Surplus entries may be leftovers: those of removed sandboxes, in a database
 * that has gone back in time. Their removal can make the bucket match. */
static void differs(struct node *node, struct bucket_check *check)
{
    int rv = ERR_NOT_FOUND;

    if (check->found > check->expected &&
        leftovers_are_possible(node, check->store)) {
        rv = leftovers_bury(node, check, searched);
    }
    if (rv != 0) {
        searched(node, check, rv);
    }
}

static void verified(struct node *node, void *arg,
                     const struct bucket_verdict *verdict)
{
    struct bucket_check *check = arg;

    if (verdict->rv != 0) {
        end(node, check, verdict->rv);
    } else if (verdict->is_same) {
        decide(node, check, BUCKET_STEP_SOUND);
    } else {
        check->expected = verdict->expected;
        check->found = verdict->found;
        differs(node, check);
    }
}

static void verify(struct node *node, struct bucket_check *check,
                   bucket_verdict_fn *done)
{
    int rv =
        bucket_verify(node, check->store, check->bucket, NULL, done, check);

    if (rv != 0) {
        end(node, check, rv);
    }
}

/* --- A lost bucket -------------------------------------------------------- */

static void await_salvage(struct node *node, struct bucket_check *check,
                          int64_t missing)
{
    struct bucket_checks *checks = &node->eviction->checks;

    checks->gaps[check->bucket] = (struct bucket_gap){node->now_ms, missing};
    checks->salvage_ms = node->now_ms;
    end(node, check, 0);
}

/* All entries are loaded, so the log counts only the missing entries. */
static void clear(struct node *node, struct bucket_check *check)
{
    const struct bucket_gap *gap = &node->eviction->checks.gaps[check->bucket];
    int64_t missing =
        node->machine.registry.evicted->buckets[check->store][check->bucket]
            .count;

    if (check->store == ENTRIES_DATABASE && missing > 0 &&
        missing > gap->missing) {
        await_salvage(node, check, missing);
    } else {
        decide(node, check, BUCKET_STEP_CLEAR);
    }
}

/* When all loads of a page have ended, reads the next page after the id
 * `after`, or clears the bucket. */
static void loaded(struct node *node, void *arg, int rv,
                   const struct entry *entry)
{
    struct bucket_check *check = arg;

    (void)entry;
    /* ERR_STATE_LOST: the entry is outdated, and there is nothing to load. */
    check->rv = rv != 0 && rv != ERR_STATE_LOST ? rv : check->rv;
    ensure(check->pending > 0);
    if (--check->pending > 0) {
        return;
    }
    if (check->rv != 0) {
        end(node, check, check->rv);
    } else if (check->after_size > 0) {
        load_next(node, check);
    } else {
        clear(node, check);
    }
}

static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *page)
{
    struct bucket_check *check = arg;

    if (rv != 0) {
        end(node, check, rv);
        return;
    }
    /* Held until the call of loaded() below, which also ends an empty page. */
    check->pending = 1;
    for (size_t i = 0; rv == 0 && i < page->count; i++) {
        rv = loads_begin(node, &page->entries[i], loaded, check);
        if (rv == 0) {
            check->pending++;
        }
    }
    check->after_size = (uint8_t)page->last.size;
    if (page->last.size > 0) {
        memcpy(check->after, page->last.data, page->last.size);
    }
    loaded(node, check, rv, NULL);
}

static void load_next(struct node *node, struct bucket_check *check)
{
    const struct eviction_query query = {
        .after = bytes_of(check->after, check->after_size),
        .has_bucket = true,
        .bucket = check->bucket,
        .limit = ENTRY_JOB_ITEMS_MAX / BUCKET_CHECKS_MAX,
        .skips = {check->store != ENTRIES_MEMBERS,
                  check->store != ENTRIES_DATABASE},
        .accepts_loss = true};
    int rv = eviction_scan(node, &query, scanned, check);

    if (rv != 0) {
        end(node, check, rv);
    }
}

/* Nothing is loaded for a bucket that has to wait anyway, since such buckets
 * could fill the registry. */
static void counted(struct node *node, void *arg,
                    const struct bucket_verdict *verdict)
{
    struct bucket_check *check = arg;
    const struct bucket_gap *gap = &node->eviction->checks.gaps[check->bucket];
    int64_t missing = (int64_t)verdict->expected - verdict->found;

    if (verdict->rv != 0) {
        end(node, check, verdict->rv);
    } else if (gap->counted_ms == 0 || missing > gap->missing) {
        await_salvage(node, check, missing);
    } else {
        load_next(node, check);
    }
}

/* Returns whether an operator has accepted the loss at this leader. The
 * decision ends with the term, and with a later doubt (the epoch `doubted`). */
static bool is_accepted(const struct node *node)
{
    const struct bucket_checks *checks = &node->eviction->checks;

    return checks->accepted_term == consensus_term(node) &&
           checks->accepted_epoch >= node->machine.registry.evicted->doubted;
}

/* Returns whether a member has searched its disk since the log last accepted a
 * loss. Both values are epochs. */
static bool has_searched(const struct evicted *evicted, uint64_t member)
{
    return kept_searched(evicted, member) >= evicted->kept.accepted;
}

/* Returns whether a write may have reached this member, but no member that has
 * searched: in one of its sets, the replicas that haven't searched are a
 * majority. */
static bool may_have_only_copy(const struct evicted *evicted, uint64_t member)
{
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];
        uint32_t done = 0;

        for (uint8_t j = 0; j < set->count; j++) {
            if (has_searched(evicted, set->replicas[j])) {
                done++;
            }
        }
        if (set->states > 0 && evicted_set_has(set, member) &&
            done + set->count / 2U + 1 <= set->count) {
            return true;
        }
    }
    return false;
}

/* Returns whether the clearing of buckets waits for this member's search. A
 * member that is down is awaited only if it may have the only copy of a state.
 * An operator gives it up by removing it, or by `quorate recover states`, after
 * which it is no holder. A recovered member that has left is awaited too. */
bool eviction_awaits_search(const struct node *node,
                            const struct member *member)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (evicted == NULL || has_searched(evicted, member->id) ||
        membership_roles(consensus_membership(node), member->id) == 0 ||
        !kept_has_accepted(evicted)) {
        return false;
    }
    if (without_entry_unlisted(&node->machine, member->id) > 0 &&
        (evicted_set_has(&evicted->holders, member->id) ||
         membership_roles(consensus_membership(node), member->id) ==
             ROLE_LEARNER)) {
        return true;
    }
    return member == node->self || member->is_up ||
           (evicted_set_has(&evicted->holders, member->id) &&
            may_have_only_copy(evicted, member->id));
}

bool eviction_awaits_searches(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        if (eviction_awaits_search(node, members_at(&node->members, i))) {
            return true;
        }
    }
    return false;
}

/* Returns whether the log records this store's states without an entry. It then
 * also records the operator's decision, in `evicted->kept`. */
static bool keeps_states(enum entry_store store)
{
    return store == ENTRIES_MEMBERS;
}

/* Clearing loads sandboxes, so it also waits for capacity in the registry. */
static bool may_clear(const struct node *node, enum entry_store store)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (!eviction_has_room(node) || eviction_is_behind(node)) {
        return false;
    }
    if (keeps_states(store)) {
        return evicted->kept.accepted > evicted->doubted &&
               !eviction_awaits_searches(node);
    }
    return is_accepted(node);
}

static bool is_to_clear(const struct node *node, enum entry_store store,
                        uint32_t bucket)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct bucket_checks *checks = &node->eviction->checks;

    if (evicted->buckets[store][bucket].condition != BUCKET_LOST) {
        return false;
    }
    if (store == ENTRIES_DATABASE) {
        return checks->gaps[bucket].counted_ms == 0 ||
               checks->gaps[bucket].counted_ms < checks->salvaged_ms;
    }
    return !keeps_states(store) ||
           evicted->kept.losses[bucket] == LOSS_ACCEPTED;
}

/* Puts the operator's decision into the log, which makes the members search.
 * One search serves all buckets, so this waits until all are compared. */
static void begin_searches(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    struct bucket_checks *checks = &node->eviction->checks;
    const struct command accept = {.type = COMMAND_KEPT_STATES,
                                   .epoch = checks->accepted_epoch,
                                   .kept.step = KEPT_STEP_ACCEPT};

    if (node->now_ms < checks->accept_ms || !eviction_leads(node) ||
        !keeps_states(ENTRIES_MEMBERS) || !is_accepted(node)) {
        return;
    }
    checks->accept_ms = node->now_ms + FAILED_MS;
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        if (evicted->buckets[ENTRIES_MEMBERS][i].condition ==
            BUCKET_UNCHECKED) {
            return;
        }
    }
    if (kept_may_accept(evicted)) {
        consensus_submit(node, &accept);
    }
}

/* Begins the next comparison or clearing in one of a store's BUCKET_CHECKS_MAX
 * concurrent checks. Check number `share` takes in turn the buckets with that
 * remainder, so no two checks have the same bucket. */
static void begin(struct node *node, enum entry_store store, uint32_t share)
{
    struct bucket_check *check = &node->eviction->checks.all[store][share];
    const struct bucket *all = node->machine.registry.evicted->buckets[store];
    uint32_t bucket =
        check->bucket / BUCKET_CHECKS_MAX * BUCKET_CHECKS_MAX + share;
    bool clears;

    if (check->is_busy || node->now_ms < check->due_ms) {
        return;
    }
    clears = may_clear(node, store);
    for (uint32_t i = 0; i < EVICTED_BUCKETS / BUCKET_CHECKS_MAX; i++) {
        bucket = (bucket + BUCKET_CHECKS_MAX) % EVICTED_BUCKETS;
        if (all[bucket].condition == BUCKET_UNCHECKED ||
            (clears && is_to_clear(node, store, bucket))) {
            *check = (struct bucket_check){.is_busy = true,
                                           .store = store,
                                           .bucket = (uint16_t)bucket,
                                           .epoch = eviction_epoch(node)};
            if (all[bucket].condition == BUCKET_UNCHECKED) {
                verify(node, check, verified);
            } else if (store == ENTRIES_DATABASE) {
                verify(node, check, counted);
            } else {
                load_next(node, check);
            }
            return;
        }
    }
    check->due_ms = node->now_ms + FAILED_MS;
}

void bucket_checks_turn(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (evicted == NULL || evicted->unsound[ENTRIES_MEMBERS] +
                                   evicted->unsound[ENTRIES_DATABASE] ==
                               0) {
        node->eviction->checks.accepted_term = 0;
        return;
    }
    begin_searches(node);
    for (enum entry_store store = 0; store < ENTRY_STORES; store++) {
        for (uint32_t i = 0;
             i < BUCKET_CHECKS_MAX && evicted->unsound[store] > 0 &&
             eviction_leads(node);
             i++) {
            begin(node, store, i);
        }
    }
}

uint32_t eviction_count_buckets(const struct node *node,
                                enum bucket_condition condition)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint32_t count = 0;

    for (size_t store = 0; evicted != NULL && store < ENTRY_STORES; store++) {
        for (size_t i = 0; evicted->unsound[store] > 0 && i < EVICTED_BUCKETS;
             i++) {
            if (evicted->buckets[store][i].condition == condition) {
                count++;
            }
        }
    }
    return count;
}

/* Only a salvage that began after the operator's decision counts. */
bool eviction_awaits_salvage(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct bucket_checks *checks = &node->eviction->checks;

    return evicted != NULL && evicted->unsound[ENTRIES_DATABASE] > 0 &&
           checks->salvage_ms != 0 && checks->salvaged_ms <= checks->salvage_ms;
}

void eviction_note_salvage(struct node *node, uint64_t began_ms)
{
    node->eviction->checks.salvaged_ms = began_ms;
}

/* Notes the operator's decision. A repeated call keeps the first epoch, or it
 * would need a further salvage. */
void eviction_accept_loss(struct node *node)
{
    struct bucket_checks *checks = &node->eviction->checks;

    if (node->machine.registry.evicted == NULL || is_accepted(node)) {
        return;
    }
    checks->accepted_term = consensus_term(node);
    checks->accepted_epoch = eviction_epoch(node);
    checks->salvage_ms = node->now_ms;
    memset(checks->gaps, 0, sizeof(checks->gaps));
}
