/* SPDX-License-Identifier: Apache-2.0
 * The only place that deletes this member's replicas, since a wrong deletion
 * can lose a state. `make check` bans other ways. Each deletion has a reason,
 * and the member aborts unless the registry shows its evidence:
 *
 *   REMOVED, MOVED  a log entry has removed the sandbox or conflict copy, or
 *                   has given its state other replicas
 *   SNAPSHOT_...    the same two, found when a snapshot is installed
 *   VERIFIED_...    the same two, shown by the entries of a sound bucket
 *   ERASED          an operator has erased a kept state
 *   SWEPT           the registry lacks the key, or has a later sandbox
 *   SUPERSEDED      an entry shows a later sandbox, which is evicted
 *
 * A deletion covers only what was stored up to the epoch `until`, and so spares
 * a later sandbox with the same id. */
#include "base/ensure.h"
#include "base/fields.h"
#include "command/entry.h"
#include "node/states/disk/disk.h"
#include "node/states/shared/data.h"
#include "registry/kept_states.h"
#include "registry/tables.h"

enum { POSTPONED_SIZE_MAX = 64 * 1024 * 1024 };

const char *deletion_reason_name(enum deletion_reason reason)
{
    static const char *const names[DELETION_REASONS] = {
        [DELETION_REMOVED] = "removed",
        [DELETION_MOVED] = "moved",
        [DELETION_SNAPSHOT_REMOVED] = "snapshot_removed",
        [DELETION_SNAPSHOT_MOVED] = "snapshot_moved",
        [DELETION_VERIFIED_REMOVED] = "verified_removed",
        [DELETION_VERIFIED_MOVED] = "verified_moved",
        [DELETION_ERASED] = "erased",
        [DELETION_SWEPT] = "swept",
        [DELETION_SUPERSEDED] = "superseded"};

    return names[reason];
}

/* Returns whether the id's bucket has lost entries, and this member has yet to
 * search its disk for their states. Such a state may belong to a sandbox that
 * the log no longer knows, and must be kept. */
static bool is_unsearched(const struct node *node, struct bytes id)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    return evicted != NULL &&
           kept_is_unsearched(evicted, evicted_bucket_of(id), node->self->id);
}

static bool is_sound(const struct node *node, struct bytes id)
{
    return node->machine.registry.evicted
               ->buckets[ENTRIES_MEMBERS][evicted_bucket_of(id)]
               .condition == BUCKET_SOUND;
}

/* The states that a merge brings have the keys of conflict copies, but enter
 * the registry only at its end. */
bool deletion_is_absent(const struct node *node, struct bytes key)
{
    const struct registry *registry = &node->machine.registry;
    struct replica_set set;

    if (registry_id_is_reserved(key)) {
        return node->machine.sources.sandbox_count == 0 &&
               !registry_find_replica_set(registry, key, &set);
    }
    return registry_presence(registry, key, 0) == PRESENCE_ABSENT &&
           !is_unsearched(node, key);
}

bool deletion_is_off_members(const struct node *node, struct bytes key)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted *evicted = registry->evicted;

    return evicted != NULL && evicted->holders.count == 0 &&
           evicted->counts[ENTRIES_MEMBERS] == 0 && !registry->is_incomplete &&
           evicted->unsound[ENTRIES_DATABASE] == 0 &&
           evicted_may_have(registry, key) &&
           kept_state(registry, key) == NULL && is_sound(node, key) &&
           !is_unsearched(node, key);
}

static void ensure_evidence(const struct node *node, struct bytes key,
                            enum deletion_reason reason, uint64_t until)
{
    const struct registry *registry = &node->machine.registry;
    struct replica_set set;
    bool is_loaded = registry_find_replica_set(registry, key, &set);

    ensure(kept_state(registry, key) == NULL);
    switch (reason) {
    case DELETION_REMOVED:
    case DELETION_ERASED:
        ensure(!is_loaded);
        break;
    case DELETION_MOVED:
    case DELETION_SNAPSHOT_MOVED:
        ensure(is_loaded && !replica_set_names(&set, node->self->id));
        break;
    case DELETION_SNAPSHOT_REMOVED:
        ensure(is_loaded ? until < set.created_epoch
                         : !evicted_may_have(registry, key) &&
                               !is_unsearched(node, key));
        break;
    case DELETION_VERIFIED_REMOVED:
        ensure(registry_presence(registry, key, until) == PRESENCE_ABSENT);
        ensure(is_sound(node, key) && !is_unsearched(node, key));
        break;
    case DELETION_VERIFIED_MOVED:
        ensure(!is_loaded && is_sound(node, key));
        break;
    case DELETION_SWEPT:
        ensure(is_loaded ? until < set.created_epoch
                         : deletion_is_absent(node, key) &&
                               until < consensus_applied_epoch(node));
        break;
    case DELETION_SUPERSEDED:
        ensure(!is_loaded && is_sound(node, key) && !is_unsearched(node, key));
        break;
    case DELETION_REASONS:
        ensure_unreachable();
    }
}

/* After a move the record is retired instead: the former replica keeps refusing
 * the requests of its earlier replica set. */
int states_delete(struct node *node, struct bytes key,
                  enum deletion_reason reason, uint64_t until)
{
    bool has_moved = reason == DELETION_MOVED ||
                     reason == DELETION_SNAPSHOT_MOVED ||
                     reason == DELETION_VERIFIED_MOVED;
    int rv;

    ensure_evidence(node, key, reason, until);
    rv = has_moved ? state_db_retire(node->states->db, key, until)
                   : state_db_delete(node->states->db, key, until);
    if (rv == 0) {
        node->states->deletions[reason]++;
    } else {
        node->states->unqueued_deletions++;
    }
    sizes_walk_again(node); /* only the disk shows that it took effect */
    return rv;
}

/* An entry that is out of date is evidence too, since a sandbox never follows
 * a later one. An adopted state does, but only in a bucket that was lost. */
int deletion_of_predecessor(struct node *node, const struct entry *entry)
{
    const struct registry *registry = &node->machine.registry;

    if (registry_presence(registry, entry->id, 0) == PRESENCE_UNREAD &&
        entry_is_evicted(registry, entry) &&
        kept_state(registry, entry->id) == NULL && is_sound(node, entry->id) &&
        !is_unsearched(node, entry->id)) {
        return states_delete(node, entry->id, DELETION_SUPERSEDED,
                             entry->record.created_epoch - 1);
    }
    return 0;
}

/* Deletes the state of a sandbox or conflict copy that the log entry `index`
 * has removed. `epoch` is its last epoch. */
int states_forget(struct node *node, struct bytes key, uint64_t epoch,
                  uint64_t index)
{
    /* Since version 3 the promises for replica sets go too, whose numbers may
     * be above `epoch`. A new sandbox with this id may be created by the same
     * log entry, so `index` itself is spared. */
    uint64_t last = mode_numbers_replica_sets(&node->machine) ? index - 1 : 0;

    return states_delete(node, key, DELETION_REMOVED, u64_max(last, epoch));
}

/* A takeover may have given the state back since this move, as a copy whose
 * record is older than the move. Only the rest of the log tells, so a member
 * that is catching up postpones the deletion (test/sim/models/takeover.py). */
static int delete_or_postpone(struct node *node,
                              const struct command_event *event)
{
    struct buf *postponed = &node->states->postponed_deletions;

    if (node->is_ready) {
        return states_delete(node, event->key, DELETION_MOVED, event->index);
    }
    buf_put_block(postponed, event->key);
    buf_put_u64(postponed, event->index);
    return buf_error(postponed);
}

/* The successor of an open takeover may have proposed FINISH before its
 * restart. A state that is evicted by now is left to evicted_cleanup.c. */
static bool has_stayed_away(const struct node *node, struct bytes key)
{
    struct replica_set set;

    return node->machine.takeover.to != node->self->id &&
           registry_find_replica_set(&node->machine.registry, key, &set) &&
           !replica_set_names(&set, node->self->id);
}

void deletion_tick(struct node *node)
{
    struct buf *postponed = &node->states->postponed_deletions;
    struct fields fields = fields_of(buf_bytes(postponed));

    if (!node->is_ready) {
        return;
    }
    for (;;) {
        size_t left = cursor_left(&fields.cursor);
        struct bytes key = take_block(&fields, 1, STATE_ID_SIZE_MAX);
        uint64_t index = take_u64(&fields);

        if (fields.rv != 0) {
            buf_close(postponed);
            return;
        }
        if (has_stayed_away(node, key) &&
            states_delete(node, key, DELETION_MOVED, index) != 0) {
            buf_consume(postponed, postponed->size - left);
            return; /* the store's queue is full */
        }
    }
}

/* Later deletions don't count, or a busy member would never get a snapshot. */
bool deletion_delays_snapshot(struct node *node, uint64_t index)
{
    struct states *states = node->states;

    if (states->snapshot_index != index) {
        states->snapshot_index = index;
        states->snapshot_deletions = 0;
        for (int reason = 0; reason < DELETION_REASONS; reason++) {
            states->snapshot_deletions += states->deletions[reason];
        }
    }
    return states->db != NULL &&
           state_db_figures(states->db)->deletions < states->snapshot_deletions;
}

void deletion_open(struct node *node)
{
    buf_init(&node->states->postponed_deletions, POSTPONED_SIZE_MAX);
}

void deletion_close(struct node *node)
{
    buf_close(&node->states->postponed_deletions);
}

/* `left` lists the members that are no longer replicas after this event's
 * move. */
static void delete_moved(struct node *node, const struct command_event *event)
{
    /* The log is replayed at each start. Since this log entry the state may
     * have been evicted, and have moved back here with its set. That leaves its
     * record as old as it was, so the deletion would not spare it. Hence log
     * entries that the store of entries has already seen delete nothing. */
    if (event->left_count > 0 &&
        event->index <=
            entry_db_status(node->states->holder.db).head.progress.applied) {
        return;
    }
    for (size_t i = 0; i < event->left_count; i++) {
        if (event->left[i] == node->self->id &&
            delete_or_postpone(node, event) != 0) {
            log_line(LOG_WARN, "state_left_behind", "home=%llu",
                     (unsigned long long)event->index);
        }
    }
}

void deletion_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_ERASED &&
        states_delete(node, event->key, DELETION_ERASED, event->index - 1) !=
            0) {
        node->states->holder.cleanup.is_due = true;
    }
    delete_moved(node, event);
}

static bool is_replica(const struct node *node, const struct sandbox *sandbox)
{
    const struct replica_set set = registry_replica_set_of(sandbox);

    return replica_set_names(&set, node->self->id);
}

/* Called after a snapshot was installed, for a sandbox of the earlier registry.
 * Deletes its state if it is gone, or has moved away from this member. If its
 * id has a new sandbox, only older states are deleted. A state that may be
 * evicted is left to evicted_cleanup.c. */
int states_sandbox_replaced(struct node *node, const struct sandbox *was)
{
    const struct sandbox *now =
        registry_sandbox(&node->machine.registry, was->id);
    uint64_t until =
        command_epoch(&node->machine, consensus_restored_index(node));

    if (node->states->db == NULL || node->is_stopping ||
        evicted_may_have(&node->machine.registry, was->id) ||
        (now == NULL && is_unsearched(node, was->id))) {
        return 0;
    }
    if (now == NULL || now->created_epoch != was->created_epoch) {
        return states_delete(node, was->id, DELETION_SNAPSHOT_REMOVED,
                             now != NULL ? now->created_epoch - 1 : until);
    }
    /* The successor of a takeover keeps the record, which may be its copy of
     * the leaver's record by now. */
    if (node->machine.takeover.to == node->self->id ||
        now->replica_set == was->replica_set || is_replica(node, now) ||
        !is_replica(node, was)) {
        return 0;
    }
    return states_delete(node, was->id, DELETION_SNAPSHOT_MOVED, until);
}
