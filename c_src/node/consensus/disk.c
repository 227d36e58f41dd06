/* SPDX-License-Identifier: Apache-2.0
 * The disk of the replicated log: opens it, and handles the reports of its
 * thread. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/consensus/internal.h"

enum {
    TRAILING_SIZE_MAX = 16 * 1024 * 1024,
    EXIT_IOERR = 74,
};

static void wal_done(void *arg, uint64_t seq, int status)
{
    struct node *node = (struct node *)arg;

    if (status != 0) {
        atomic_store(&node->consensus->wal_done_status, status);
    } else {
        atomic_store(&node->consensus->wal_done_seq, seq);
    }
    loop_wake(node->loop);
}

static void wal_full(void *arg, bool is_full)
{
    struct node *node = (struct node *)arg;

    atomic_store(&node->consensus->wal_is_full, is_full);
    loop_wake(node->loop);
}

/* Returns the size of the log kept after a snapshot, for members that are
 * behind. */
static uint64_t trailing_size(const struct node *node)
{
    uint64_t size = node_snapshot_log_size(node) / 4;

    return size < TRAILING_SIZE_MAX ? size : TRAILING_SIZE_MAX;
}

static int open_raft(struct node *node, const struct consensus_config *first,
                     const struct wal_recovery *recovery,
                     const struct raft_snapshot *snapshot)
{
    struct raft_config config = {
        .id = node->self->id,
        .voter_count = first->voter_count,
        .election_timeout_ms = node->settings->election_timeout_ms,
        .heartbeat_interval_ms = node->settings->heartbeat_interval_ms,
        .seed = rng_next(&node->rng),
        .trailing_size = trailing_size(node),
    };
    struct raft_recovered recovered = {
        .term = recovery->term,
        .voted_for = recovery->voted_for,
        .snapshot = snapshot->index == 0 ? NULL : snapshot,
        .entries = recovery->entries,
        .entry_count = recovery->entry_count};

    memcpy(config.voters, first->voters, sizeof(config.voters));
    node->consensus->updates.has_membership = true;
    return raft_new(&config, &recovered, node->now_ms, &node->consensus->raft);
}

/* Refuses a log without an identity: half of the directory is missing. As a new
 * member, this one would count votes and entries as its own that it doesn't
 * know. */
static int check_owner(const struct node *node, bool is_begun,
                       const struct wal_recovery *recovery, struct buf *error)
{
    if (is_begun || recovery->term == 0) {
        return 0;
    }
    buf_printf(error,
               "%s has a log, but the file identity is missing: restore the "
               "whole directory, or keep it and give a new --data-dir",
               node->settings->data_dir);
    return ERR_CORRUPT;
}

/* Reads the newest snapshot, and the log after it. */
static int recover(struct node *node, bool is_begun,
                   struct raft_snapshot *ret_snapshot,
                   struct wal_recovery *ret_recovery, struct buf *error)
{
    struct wal_config config = {.dir = node->settings->data_dir,
                                .is_begun = is_begun,
                                .done = wal_done,
                                .full = wal_full,
                                .arg = node};
    int rv = consensus_snapshot_restore(node, ret_snapshot, error);

    if (rv != 0) {
        return rv;
    }
    if (error->size > 0) {
        buf_printf(error, ". Without it: ");
    }
    config.covered_index = ret_snapshot->index;
    rv = wal_open(&config, ret_recovery, error, &node->consensus->wal);
    if (rv == 0) {
        buf_clear(error); /* an older snapshot was enough, or none was needed */
    }
    return rv;
}

static void tell_if_cached(const struct node *node)
{
    if (!wal_is_direct(node->consensus->wal)) {
        log_line(LOG_INFO, "log_not_direct", "dir=%s",
                 node->settings->data_dir);
    }
}

int consensus_open(struct node *node, const struct consensus_config *config,
                   struct buf *error)
{
    struct raft_snapshot snapshot;
    struct wal_recovery recovery = {0};
    int rv;

    rv = recover(node, config->is_begun, &snapshot, &recovery, error);
    if (rv != 0) {
        return rv;
    }
    rv = check_owner(node, config->is_begun, &recovery, error);
    if (rv != 0) {
        wal_recovery_close(&recovery);
        return rv;
    }
    rv = open_raft(node, config, &recovery, &snapshot);
    if (rv != 0) {
        buf_printf(error, "the log cannot be used: %s", err_text(rv));
    } else {
        log_line(LOG_INFO, "log_recovered",
                 "snapshot=%llu entries=%zu term=%llu torn_bytes=%llu",
                 (unsigned long long)snapshot.index, recovery.entry_count,
                 (unsigned long long)recovery.term,
                 (unsigned long long)recovery.torn_bytes);
        tell_if_cached(node);
    }
    wal_recovery_close(&recovery);
    return rv == 0 ? consensus_snapshot_open(node, error) : rv;
}

/* A member that waits for disk space acknowledges nothing and doesn't vote. A
 * leader transfers the leadership, and tries again if that fails. */
static void make_way(struct node *node)
{
    if (!consensus_is_leader(node) ||
        consensus_membership(node)->voter_count == 1 ||
        node->now_ms < node->consensus->make_way_ms) {
        return;
    }
    node->consensus->make_way_ms =
        node->now_ms + node->settings->election_timeout_ms;
    consensus_step_down(node);
}

static void full_changed(struct node *node, bool is_full)
{
    node->consensus->is_full = is_full;
    if (!is_full) {
        log_line(LOG_INFO, "log_has_room", "waiting=no");
        return;
    }
    log_line(LOG_WARN, "log_full", "dir=%s", node->settings->data_dir);
}

bool consensus_disk(struct node *node, uint64_t *ret_seq)
{
    int status = atomic_load(&node->consensus->wal_done_status);
    bool is_full = atomic_load(&node->consensus->wal_is_full);

    if (status != 0) {
        node_fail(node, EXIT_IOERR, "log_write_failed", err_text(status));
        return false;
    }
    if (is_full != node->consensus->is_full) {
        full_changed(node, is_full);
    }
    if (is_full) {
        make_way(node);
    }
    *ret_seq = atomic_load(&node->consensus->wal_done_seq);
    return true;
}
