/* SPDX-License-Identifier: Apache-2.0
 * Deletes what is left of deleted sandboxes and conflict copies. A member
 * misses a deletion if it catches up by a snapshot, if its disk refuses the
 * deletion or goes back in time, or if it copies another member's leftover.
 *
 * Nothing has to remember that. sizes.c reads all records after each start,
 * snapshot and change of the store, and this file compares each step of that
 * walk with the registry:
 *
 *   records ──> suspects ──> linearizable read ──> judged again ──> deleted
 *
 * A state is written only after the log has its key. So after the read the
 * registry knows each record that was on the disk before, however far it had
 * lagged (test/sim/models/sweep.py).
 *
 * An id that may be evicted is left to evicted_cleanup.c, which reads the
 * entries. */
#include "base/fields.h"
#include "node/membership/lineage.h"
#include "node/states/disk/disk.h"
#include "node/states/shared/data.h"
#include "state/replica.h"

enum { SUSPECTS_SIZE_MAX = 2 * 1024 * 1024, CLEANUP_PAUSE_MS = 5000 };

struct seen {
    struct bytes key;
    uint64_t epoch; /* the lowest `until` that deletes anything of it */
    bool has_version;
};

struct verdict {
    enum deletion_reason reason;
    uint64_t until; /* 0: the record stays */
};

static void put_seen(struct buf *page, struct seen seen)
{
    buf_put_block(page, seen.key);
    buf_put_u64(page, seen.epoch);
    buf_put_u8(page, seen.has_version);
}

static bool take_seen(struct fields *page, struct seen *ret_seen)
{
    ret_seen->key = take_block(page, 1, STATE_ID_SIZE_MAX);
    ret_seen->epoch = take_u64(page);
    ret_seen->has_version = take_u8(page) != 0;
    return page->rv == 0;
}

void sweep_put(struct buf *page, struct bytes id,
               const struct state_replica *record)
{
    struct seen seen = {.key = id, .has_version = record->has_version};

    if (record->has_version) {
        seen.epoch = record->stamp.version.epoch;
    } else {
        seen.epoch =
            record->promised != 0 ? record->promised : record->replica_set;
    }
    put_seen(page, seen);
}

/* --- Verdicts ------------------------------------------------------------- */

/* The log of a recovered directory may have missed the creation of a sandbox
 * whose state is here, as its only copy. A recovery raises `epoch_base` above
 * the epochs of such states. */
static bool may_precede_recovery(const struct node *node, struct seen seen)
{
    return seen.epoch <= node->machine.epoch_base &&
           lineage_recovered_from(node, 0) != 0;
}

/* The last entry may be applied only in part, and can still create the key, so
 * its epoch is spared. */
static struct verdict judge(const struct node *node, struct seen seen)
{
    struct verdict verdict = {.reason = DELETION_SWEPT};
    const uint64_t before_last = u64_minus(consensus_applied_epoch(node), 1);
    struct replica_set set;

    if (registry_find_replica_set(&node->machine.registry, seen.key, &set)) {
        verdict.until = u64_minus(set.created_epoch, 1);
    } else if (may_precede_recovery(node, seen)) {
        return verdict;
    } else if (deletion_is_absent(node, seen.key)) {
        verdict.until = before_last;
    } else if (seen.has_version && deletion_is_off_members(node, seen.key)) {
        /* Without holders of entries there is no cleanup. */
        verdict = (struct verdict){DELETION_VERIFIED_MOVED, before_last};
    }
    verdict.until = seen.epoch <= verdict.until ? verdict.until : 0;
    return verdict;
}

/* A move keeps the epoch of its state, so it may have brought a suspect back
 * since the read, by an entry that this member has yet to apply. */
static bool has_all_moves(const struct node *node)
{
    return node->states->replica_set_asked <= consensus_applied_epoch(node);
}

static void delete_suspects(struct node *node, struct consensus_read *read,
                            int rv)
{
    struct disk_sweep *sweep = LIST_ENTRY(read, struct disk_sweep, read);
    struct fields suspects = fields_of(buf_bytes(&sweep->suspects));
    bool may_delete = rv == 0 && !node->is_stopping && has_all_moves(node);
    struct seen seen;

    while (may_delete && take_seen(&suspects, &seen)) {
        const struct verdict verdict = judge(node, seen);

        may_delete =
            verdict.until == 0 ||
            states_delete(node, seen.key, verdict.reason, verdict.until) == 0;
    }
    if (!may_delete) {
        sizes_walk_again(node);
    }
    buf_close(&sweep->suspects);
}

/* --- Events --------------------------------------------------------------- */

void sweep_take(struct node *node, const struct buf *page)
{
    struct disk_sweep *sweep = &node->states->disk_sweep;
    struct fields records = fields_of(buf_bytes(page));
    struct seen seen;

    while (take_seen(&records, &seen)) {
        if (judge(node, seen).until != 0) {
            put_seen(&sweep->suspects, seen);
        }
    }
    /* A merge hides the leftovers of conflict copies until its end. */
    if (buf_error(page) != 0 || node->machine.sources.sandbox_count > 0) {
        sizes_walk_again(node);
    }
    if ((!node->is_ready && page->size > 0) ||
        buf_error(&sweep->suspects) != 0 ||
        (sweep_is_busy(node) && !consensus_has_quorum(node))) {
        buf_close(&sweep->suspects);
        sizes_walk_again(node);
    } else if (sweep_is_busy(node)) {
        consensus_read(node, &sweep->read);
    }
}

bool sweep_is_busy(const struct node *node)
{
    return node->states->disk_sweep.suspects.size > 0;
}

/* A cleanup takes too long to follow each deletion, so it follows those that
 * have failed. */
void sweep_tick(struct node *node)
{
    struct states *states = node->states;
    struct disk_sweep *sweep = &states->disk_sweep;
    const uint64_t refused = states->unqueued_deletions +
                             state_db_figures(states->db)->refused_deletions;

    if (refused != sweep->refused && node->now_ms >= sweep->cleanup_ms) {
        sweep->refused = refused;
        sweep->cleanup_ms = node->now_ms + CLEANUP_PAUSE_MS;
        states->holder.cleanup.is_due = true;
    }
}

void sweep_open(struct node *node)
{
    struct disk_sweep *sweep = &node->states->disk_sweep;

    buf_init(&sweep->suspects, SUSPECTS_SIZE_MAX);
    list_init(&sweep->read.link);
    sweep->read.done = delete_suspects;
}

void sweep_close(struct node *node)
{
    list_remove(&node->states->disk_sweep.read.link);
    buf_close(&node->states->disk_sweep.suspects);
}
