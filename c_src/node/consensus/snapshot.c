/* SPDX-License-Identifier: Apache-2.0
 * Takes a snapshot. One at a time; each turn encodes a piece, as long as the
 * disk keeps up, and entries are still applied meanwhile. */

#include "base/ensure.h"
#include "base/err.h"
#include "consensus/membership.h"
#include "node/consensus/internal.h"
#include "node/shared/parts.h"

static_assert((int)MEMBERSHIP_SIZE_MAX <= (int)SNAPSHOT_CONFIGURATION_MAX,
              "a membership fits into the header");

enum { REFUSED_RETRY_MS = 500, REMOVED_MIN = 50000 };

static void disk_ready(void *arg)
{
    const struct node *node = (const struct node *)arg;

    loop_wake(node->loop);
}

int consensus_snapshot_open(struct node *node, struct buf *error)
{
    struct snapshots_config config = {
        .dir = node->settings->data_dir, .ready = disk_ready, .arg = node};
    int rv;

    list_init(&node->consensus->snapshot.sends);
    rv = snapshots_open(&config, &node->consensus->snapshot.disk);
    if (rv != 0) {
        buf_printf(error, "the thread of the snapshots cannot start: %s",
                   err_text(rv));
    }
    return rv;
}

void consensus_snapshot_close(struct node *node)
{
    consensus_snapshot_give_up(node);
    consensus_snapshot_install_close(node);
    snapshots_close(node->consensus->snapshot.disk);
    node->consensus->snapshot.disk = NULL;
    consensus_snapshot_move_close(node);
}

void consensus_snapshot_meta(const struct raft_snapshot *snapshot,
                             struct snapshot_meta *ret_meta)
{
    *ret_meta = (struct snapshot_meta){.index = snapshot->index,
                                       .term = snapshot->term,
                                       .size = snapshot->size};
    ret_meta->configuration_size = (uint32_t)membership_encode(
        &snapshot->membership, ret_meta->configuration);
}

void consensus_snapshot_give_up(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    command_snapshot_close(&snapshot->making);
    snapshot->about = (struct raft_snapshot){0};
    snapshot->is_begun = false;
    snapshot->is_finishing = false;
}

/* Keeps the log, and sets the time of the next attempt. */
static void failed(struct node *node, int rv)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    uint64_t pause_ms = SNAPSHOT_RETRY_MS;

    for (uint32_t i = 0;
         i < snapshot->told.failed_in_a_row && pause_ms < SNAPSHOT_RETRY_MAX_MS;
         i++) {
        pause_ms *= 2;
    }
    log_line(LOG_WARN, "snapshot_failed",
             "index=%llu why=\"%s\" again_in_ms=%llu",
             (unsigned long long)snapshot->about.index, err_text(rv),
             (unsigned long long)pause_ms);
    snapshot->told.failed_count++;
    snapshot->told.failed_in_a_row++;
    snapshot->is_wanted = true;
    snapshot->retry_ms = node->now_ms + pause_ms;
    consensus_snapshot_give_up(node);
}

/* A large snapshot allows as large a log, and a restart needs memory for both.
 * So it is replaced once half of its records are evicted or removed. */
static void follow_shrinking(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    const struct registry *registry = &node->machine.registry;
    size_t count = registry->sandboxes.count + registry->names.count;

    if (count > snapshot->records_peak) {
        snapshot->records_peak = count;
    } else if (snapshot->records_peak - count >= u64_max(count, REMOVED_MIN) &&
               snapshot->told.last_size > node_snapshot_log_size(node)) {
        snapshot->is_wanted = true;
    }
}

static bool is_due(const struct node *node)
{
    const struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    uint64_t due = node_snapshot_log_size(node);

    if (snapshot->told.last_size > due) {
        due = snapshot->told.last_size;
    }
    /* Not within an entry: no other member has such a state. */
    return node->consensus->applying.index == 0 &&
           node->now_ms >= snapshot->retry_ms &&
           (snapshot->is_wanted || snapshot->log_bytes >= due);
}

static void begin(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    int rv;

    /* Refused: this state already has a snapshot, or this member doesn't know
     * the membership of that time yet. */
    if (raft_snapshot_at(node->consensus->raft, node->machine.applied_index,
                         &snapshot->about) != 0) {
        snapshot->about.index = 0;
        snapshot->retry_ms = node->now_ms + REFUSED_RETRY_MS;
        return;
    }
    snapshot->began_ms = node->now_ms;
    rv = command_snapshot_begin(&snapshot->making, &node->machine,
                                SNAPSHOT_BUFFER_MAX);
    if (rv != 0) {
        failed(node, rv);
        return;
    }
    snapshot->log_bytes = 0;
    snapshot->records_peak = 0;
    snapshot->is_wanted = false;
}

/* Passes the encoded bytes to the disk thread. False: it has to wait. */
static bool hand_over(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    int rv = 0;

    if (snapshots_waiting(snapshot->disk) > SNAPSHOT_QUEUE_MAX) {
        return false;
    }
    if (!snapshot->is_begun) {
        rv = snapshots_begin(snapshot->disk, snapshot->about.index);
        snapshot->is_begun = rv == 0;
    }
    if (rv == 0 && snapshot->making.bytes.size > 0) {
        rv = snapshots_append(snapshot->disk,
                              buf_bytes(&snapshot->making.bytes));
    }
    if (rv == ERR_BUSY) {
        return false;
    }
    if (rv != 0) {
        failed(node, rv);
        return false;
    }
    snapshot->about.size += snapshot->making.bytes.size;
    buf_clear(&snapshot->making.bytes);
    return true;
}

static void finish(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    struct snapshot_meta meta;
    int rv;

    consensus_snapshot_meta(&snapshot->about, &meta);
    rv = snapshots_finish(snapshot->disk, &meta);
    if (rv == 0) {
        snapshot->is_finishing = true;
        command_snapshot_close(&snapshot->making);
    } else if (rv != ERR_BUSY) {
        failed(node, rv);
    }
}

/* Encodes a piece. The next one follows in the next turn, or when the disk has
 * room. */
static void make(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    if (!snapshot->making.is_whole) {
        int rv = command_snapshot_make(&snapshot->making, SNAPSHOT_SLICE);

        if (rv != 0) {
            failed(node, rv);
            return;
        }
    }
    if (!hand_over(node)) {
        return;
    }
    if (snapshot->making.is_whole) {
        if (parts_delay_snapshot(node, snapshot->about.index)) {
            return; /* until the next tick */
        }
        finish(node);
    }
    loop_wake(node->loop);
}

static void taken(struct node *node, const struct snapshots_result *result)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    struct raft_event event = {.type = RAFT_SNAPSHOT_TAKEN,
                               .snapshot_index = result->meta.index,
                               .snapshot_size = result->meta.size};

    if (result->meta.index != snapshot->about.index) {
        return; /* another snapshot has replaced it */
    }
    if (result->status != 0) {
        failed(node, result->status);
        return;
    }
    log_line(LOG_INFO, "snapshot_taken", "index=%llu bytes=%llu ms=%llu",
             (unsigned long long)result->meta.index,
             (unsigned long long)result->meta.size,
             (unsigned long long)(node->now_ms - snapshot->began_ms));
    snapshot->told.last_index = result->meta.index;
    snapshot->told.last_size = result->meta.size;
    snapshot->told.last_time_s = sys_wall_s();
    snapshot->told.taken_count++;
    snapshot->told.failed_in_a_row = 0;
    consensus_snapshot_give_up(node);
    consensus_tell(node, &event);
    wal_release(node->consensus->wal,
                raft_first_index(node->consensus->raft) - 1);
}

void consensus_replace_snapshot(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    if (snapshot->about.index == 0) {
        snapshot->is_wanted = true;
    }
}

/* Segments before a gap are useless, so even those that are kept for slow
 * members are removed. If that wasn't enough, it takes a newer snapshot. */
void consensus_replace_segments(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    if (snapshot->released < snapshot->told.last_index) {
        snapshot->released = snapshot->told.last_index;
        wal_release(node->consensus->wal, snapshot->released);
    } else {
        consensus_replace_snapshot(node);
    }
}

static void drain(struct node *node)
{
    struct snapshots_result result;

    while (!node->is_stopping &&
           snapshots_take(node->consensus->snapshot.disk, &result) == 0) {
        if (result.type == SNAPSHOTS_TAKEN) {
            taken(node, &result);
        } else {
            consensus_snapshot_moved(node, &result);
        }
        buf_close(&result.data);
    }
}

/* Names the files to keep: those being sent, and the one that the engine
 * needs. */
static void tell_needed(struct node *node)
{
    uint64_t needed = raft_snapshot_needed(node->consensus->raft);

    if (needed != node->consensus->snapshot.needed_told) {
        node->consensus->snapshot.needed_told = needed;
        snapshots_need(node->consensus->snapshot.disk, needed);
    }
}

void consensus_snapshot_tick(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    tell_needed(node);
    drain(node);
    consensus_snapshot_move_tick(node);
    consensus_snapshot_take_apart(node);
    follow_shrinking(node);
    if (snapshot->about.index == 0 && is_due(node)) {
        begin(node);
    }
    if (snapshot->about.index != 0 && !snapshot->is_finishing) {
        make(node);
    }
}
