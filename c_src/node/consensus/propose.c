/* SPDX-License-Identifier: Apache-2.0
 * Gathers commands into entries: the leader proposes them, another member sends
 * them to the leader. */
#include "base/err.h"
#include "base/mem.h"
#include "node/consensus/internal.h"

/* Stores the time of the proposal; apply.c calculates the duration. */
static void time_entry(struct consensus *consensus, uint64_t index)
{
    consensus->proposed[index % CONSENSUS_TIMED_ENTRIES].index = index;
    consensus->proposed[index % CONSENSUS_TIMED_ENTRIES].us = loop_clock_us();
}

static void clear_batch(struct consensus *consensus)
{
    buf_clear(&consensus->batch);
    consensus->batch_count = 0;
    consensus->waiting_count = 0;
    consensus->is_hurried = false;
}

/* Raft may refuse the batch, for example during a transfer of the leadership.
 * That is only noted here, because a part may be in the middle of a proposal.
 * Until the parts are told, later batches are dropped too, so that no command
 * is applied without those that were proposed before it. */
void consensus_propose_batch(struct node *node)
{
    struct raft_event event = {.type = RAFT_PROPOSE,
                               .bytes = buf_bytes(&node->consensus->batch)};
    struct raft_effects effects = {0};
    struct list *first;

    if (node->consensus->batch.size == 0) {
        return;
    }
    if (!node->consensus->is_refused) {
        node->consensus->is_refused =
            consensus_step(node, &event, &effects) != 0;
    }
    clear_batch(node->consensus);
    if (node->consensus->is_refused) {
        return;
    }
    node->consensus->proposed_index = effects.proposed_index;
    time_entry(node->consensus, effects.proposed_index);
    while ((first = list_take_first(&node->consensus->batch_proposals)) !=
           NULL) {
        struct proposal *proposal = LIST_ENTRY(first, struct proposal, link);

        proposal->index = effects.proposed_index;
        proposal->term = effects.proposed_term;
        list_append(&node->consensus->proposals, first);
    }
}

void consensus_report_refusal(struct node *node)
{
    struct consensus *consensus = node->consensus;
    struct list lost;
    struct list *first;

    if (!consensus->is_refused) {
        return;
    }
    /* A callback may propose again, which begins a new batch. */
    list_init(&lost);
    while ((first = list_take_first(&consensus->batch_proposals)) != NULL) {
        list_append(&lost, first);
    }
    clear_batch(consensus);
    consensus->is_refused = false;
    consensus_drop_proposals(node, &lost);
    /* The parts propose their commands again. */
    parts_role_changed(node);
}

bool consensus_is_empty(const struct node *node)
{
    return raft_last_index(node->consensus->raft) == 0;
}

uint64_t consensus_settle(struct node *node)
{
    consensus_propose_batch(node);
    return raft_last_index(node->consensus->raft);
}

int consensus_propose(struct node *node, const struct command *command,
                      proposal_done_fn *done, void *arg)
{
    struct proposal *proposal = NULL;
    size_t size = node->consensus->batch.size;

    if (!consensus_is_leader(node)) {
        return ERR_NOT_LEADER;
    }
    if (node->consensus->is_full) {
        return ERR_NO_SPACE;
    }
    if (!node_is_at_floor(node) && command->type != COMMAND_RAISE) {
        return ERR_BUSY;
    }
    if (command_since(command->type) > node->machine.version) {
        return ERR_UNSUPPORTED;
    }
    if (command->replica_count > 0 && parts_delay_command(node, command)) {
        return ERR_BUSY;
    }
    if (done != NULL) {
        proposal = mem_alloc(sizeof(*proposal));
        if (proposal == NULL) {
            return ERR_NOMEM;
        }
        *proposal = (struct proposal){.done = done, .arg = arg};
    }
    command_encode(&node->consensus->batch, command);
    if (buf_error(&node->consensus->batch) != 0) {
        int rv = buf_error(&node->consensus->batch);

        node->consensus->batch.size = size;
        node->consensus->batch.error = 0;
        mem_free(proposal);
        return rv;
    }
    if (proposal != NULL) {
        proposal->ordinal = node->consensus->batch_count;
        list_append(&node->consensus->batch_proposals, &proposal->link);
    }
    node->consensus->batch_count++;
    if (node->consensus->batch.size >= CONSENSUS_BATCH_SIZE_MAX) {
        consensus_propose_batch(node);
    }
    return 0;
}

void consensus_submit(struct node *node, const struct command *command)
{
    if (!node_is_at_floor(node) ||
        command_since(command->type) > node->machine.version) {
        return;
    }
    if (!consensus_is_leader(node)) {
        command_encode(&node->consensus->outgoing, command);
        return;
    }
    if (consensus_propose(node, command, NULL, NULL) != 0) {
        node->counters.dropped_commands++;
    }
}

void consensus_let_wait(struct node *node)
{
    struct consensus *consensus = node->consensus;
    bool is_frequent = node->now_ms < consensus->frequent_until_ms;

    consensus->frequent_until_ms = node->now_ms + CONSENSUS_FREQUENT_MS;
    if (!is_frequent || !consensus_is_leader(node) ||
        consensus->waiting_count == consensus->batch_count) {
        return;
    }
    if (consensus->waiting_count == 0) {
        consensus->batch_due_ms = node->now_ms + CONSENSUS_WAIT_MS;
    }
    consensus->waiting_count++;
}

void consensus_hurry(struct node *node)
{
    node->consensus->is_hurried = true;
}

bool consensus_batch_waits(const struct node *node)
{
    const struct consensus *consensus = node->consensus;

    return consensus->waiting_count > 0 &&
           consensus->waiting_count == consensus->batch_count &&
           !consensus->is_hurried && node->now_ms < consensus->batch_due_ms;
}

void consensus_send_outgoing(struct node *node)
{
    struct consensus *consensus = node->consensus;
    uint64_t leader = raft_leader(consensus->raft);

    if (leader != 0 && !consensus_is_leader(node)) {
        if (consensus->outgoing.size > 0 &&
            buf_error(&consensus->outgoing) == 0) {
            links_send_member(node, leader, "commands",
                              buf_bytes(&consensus->outgoing));
        }
        if (consensus->is_hurried) {
            links_send_member(node, leader, "hurry", bytes_of(NULL, 0));
            consensus->is_hurried = false;
        }
    }
    buf_clear(&consensus->outgoing);
}

int consensus_submit_batch(struct node *node, struct bytes batch)
{
    struct cursor cursor = cursor_of(batch);
    struct command command;
    int rv;

    while ((rv = command_decode(&cursor, &command)) == 0) {
        if (command.type == COMMAND_RECOVER) {
            return ERR_MALFORMED; /* only written offline */
        }
        if (consensus_is_leader(node)) {
            consensus_submit(node, &command);
            parts_submitted(node, &command);
        }
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}
