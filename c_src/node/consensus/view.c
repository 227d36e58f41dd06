/* SPDX-License-Identifier: Apache-2.0
 * Answers the questions of consensus.h from the engine's state. */
#include "base/ensure.h"
#include "base/numbers.h"
#include "node/consensus/internal.h"

#include <string.h>

uint64_t consensus_deadline_ms(const struct node *node)
{
    uint64_t due_ms = raft_deadline_ms(node->consensus->raft);

    return consensus_batch_waits(node)
               ? u64_min(due_ms, node->consensus->batch_due_ms)
               : due_ms;
}

bool consensus_is_leader(const struct node *node)
{
    return raft_role(node->consensus->raft) == RAFT_LEADER;
}

uint64_t consensus_leader(const struct node *node)
{
    return raft_leader(node->consensus->raft);
}

uint64_t consensus_leader_changes(const struct node *node)
{
    return node->consensus->leader_changes;
}

uint64_t consensus_term(const struct node *node)
{
    return raft_term(node->consensus->raft);
}

uint64_t consensus_leader_since_ms(const struct node *node)
{
    return node->consensus->leader_since_ms;
}

const char *consensus_role(const struct node *node)
{
    if (!raft_is_voter(node->consensus->raft) && !consensus_is_leader(node)) {
        return "learner";
    }
    switch (raft_role(node->consensus->raft)) {
    case RAFT_LEADER:
        return "leader";
    case RAFT_FOLLOWER:
        return "follower";
    case RAFT_PRE_CANDIDATE:
    case RAFT_CANDIDATE:
        return "candidate";
    }
    ensure_unreachable();
}

uint64_t consensus_applied_term(const struct node *node)
{
    return raft_term_at(node->consensus->raft, node->machine.applied_index);
}

uint64_t consensus_epoch_before_term(const struct node *node)
{
    return node->consensus->applying.epoch_before_term;
}

bool consensus_is_caught_up(const struct node *node)
{
    return consensus_applied_term(node) == consensus_term(node) &&
           node_is_at_floor(node);
}

bool consensus_has_quorum(const struct node *node)
{
    return raft_has_quorum(node->consensus->raft, node->now_ms);
}

bool consensus_can_write(const struct node *node)
{
    return raft_can_write(node->consensus->raft, node->now_ms);
}

bool consensus_accepts_changes(const struct node *node)
{
    return consensus_can_write(node) && !node_awaits_members(node);
}

uint64_t consensus_commit_index(const struct node *node)
{
    return raft_commit_index(node->consensus->raft);
}

uint64_t consensus_stored_index(const struct node *node)
{
    return raft_persisted_index(node->consensus->raft);
}

bool consensus_has_log(const struct node *node, uint64_t id, uint64_t index)
{
    return raft_match(node->consensus->raft, id) >= index;
}

bool consensus_has_answered(const struct node *node, uint64_t id,
                            uint64_t after_ms)
{
    return id == node->self->id ||
           raft_heard_ms(node->consensus->raft, id) > after_ms;
}

const struct membership *consensus_membership(const struct node *node)
{
    return raft_membership(node->consensus->raft);
}

bool consensus_is_membership_committed(const struct node *node)
{
    return raft_membership_index(node->consensus->raft) <=
           consensus_commit_index(node);
}

bool consensus_peek(const struct node *node, uint64_t index,
                    struct bytes *ret_batch)
{
    const struct applying *applying = &node->consensus->applying;
    struct raft_entry entry;

    *ret_batch = bytes_of(NULL, 0);
    if (index > consensus_commit_index(node) ||
        raft_entry_get(node->consensus->raft, index, &entry) != 0) {
        return false;
    }
    if (entry.type == RAFT_ENTRY_COMMAND) {
        size_t done = index == applying->index ? applying->done_size : 0;

        ensure(done <= entry.data.size);
        *ret_batch = bytes_of(entry.data.data + done, entry.data.size - done);
    }
    return true;
}

bool consensus_peek_proposed(const struct node *node, uint64_t index,
                             struct bytes *ret_batch)
{
    struct raft_entry entry;

    if (index <= consensus_commit_index(node) ||
        raft_entry_get(node->consensus->raft, index, &entry) != 0) {
        return false;
    }
    *ret_batch =
        entry.type == RAFT_ENTRY_COMMAND && entry.term == consensus_term(node)
            ? entry.data
            : bytes_of(NULL, 0);
    return true;
}

bool consensus_peek_stored(const struct node *node, uint64_t index,
                           struct bytes *ret_batch)
{
    struct raft_entry entry;

    if (raft_entry_get(node->consensus->raft, index, &entry) != 0) {
        return false;
    }
    *ret_batch =
        entry.type == RAFT_ENTRY_COMMAND ? entry.data : bytes_of(NULL, 0);
    return true;
}

uint64_t consensus_applying(const struct node *node)
{
    return node->consensus->applying.index;
}

uint64_t consensus_applied_epoch(const struct node *node)
{
    uint64_t index = node->machine.applied_index;
    bool is_partial = index != 0 && consensus_applying(node) == index;

    return command_epoch(&node->machine, is_partial ? index - 1 : index);
}

struct consensus_updates *consensus_updates(const struct node *node)
{
    return &node->consensus->updates;
}

const struct consensus_snapshots *consensus_snapshots(const struct node *node)
{
    return &node->consensus->snapshot.told;
}

uint64_t consensus_restored_index(const struct node *node)
{
    return node->consensus->snapshot.told.last_index;
}

void consensus_replace_mark(struct node *node)
{
    wal_rewrite_mark(node->consensus->wal);
}

uint64_t consensus_oldest_segment(const struct node *node)
{
    return wal_oldest_segment(node->consensus->wal);
}

bool consensus_is_full(const struct node *node)
{
    return node->consensus->is_full;
}
