/* SPDX-License-Identifier: Apache-2.0
 * Connects the Raft engine with the member: gathers commands into entries,
 * carries out the engine's effects (persist, send, read), and informs the
 * callers that wait. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/consensus/internal.h"

enum {
    OUTGOING_SIZE_MAX = 1024 * 1024,
    APPLY_US = 5000, /* time per turn for applying entries */
    EXIT_IOERR = 74,
    EXIT_SOFTWARE = 70,
};

void consensus_drop_proposals(struct node *node, struct list *proposals)
{
    struct list *first;

    while ((first = list_take_first(proposals)) != NULL) {
        struct proposal *proposal = LIST_ENTRY(first, struct proposal, link);

        proposal->done(node, proposal->arg, NULL);
        mem_free(proposal);
    }
}

static void open_consensus(struct node *node)
{
    struct consensus *consensus = node->consensus;

    buf_init(&consensus->batch, RAFT_PROPOSAL_SIZE_MAX);
    buf_init(&consensus->outgoing, OUTGOING_SIZE_MAX);
    list_init(&consensus->batch_proposals);
    list_init(&consensus->proposals);
    list_init(&consensus->reads);
    list_init(&consensus->reads_pending);
    list_init(&consensus->reads_confirmed);
    list_init(&consensus->snapshot.sends);
}

static void close_consensus(struct node *node)
{
    struct consensus *consensus = node->consensus;

    consensus_drop_proposals(node, &consensus->batch_proposals);
    consensus_drop_proposals(node, &consensus->proposals);
    consensus_snapshot_close(node);
    wal_close(consensus->wal);
    raft_free(consensus->raft);
    consensus->wal = NULL;
    consensus->raft = NULL;
    buf_close(&consensus->batch);
    buf_close(&consensus->outgoing);
}

static const char *role_name(enum raft_role role)
{
    switch (role) {
    case RAFT_FOLLOWER:
        return "follower";
    case RAFT_PRE_CANDIDATE:
        return "pre_candidate";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_LEADER:
        return "leader";
    }
    ensure_unreachable();
}

static void count_leader(struct consensus *consensus)
{
    uint64_t leader = raft_leader(consensus->raft);

    if (leader != 0 && leader != consensus->known_leader) {
        consensus->known_leader = leader;
        consensus->leader_changes++;
    }
}

static void role_changed(struct node *node)
{
    const struct member *leader =
        members_by_id(&node->members, raft_leader(node->consensus->raft));
    bool is_leader = consensus_is_leader(node);

    log_line(LOG_INFO, "role_changed", "role=%s term=%llu leader=%.*s",
             role_name(raft_role(node->consensus->raft)),
             (unsigned long long)raft_term(node->consensus->raft),
             leader == NULL ? 1 : (int)leader->name.size,
             leader == NULL ? "-" : (const char *)leader->name.data);
    /* A batch waits while entries are in flight. It must not outlast its term,
     * because a lock that it ends may be renewed in the next term. */
    if (!is_leader && node->consensus->batch.size > 0) {
        node->consensus->is_refused = true;
    }
    if (is_leader != node->consensus->was_leader) {
        node->consensus->was_leader = is_leader;
        node->consensus->leader_since_ms = node->now_ms;
        parts_role_changed(node);
    }
}

static void read_confirmed(struct node *node, const struct raft_read *confirmed)
{
    struct consensus *consensus = node->consensus;
    struct list *next;

    for (struct list *item = consensus->reads_pending.next;
         item != &consensus->reads_pending; item = next) {
        struct consensus_read *read =
            LIST_ENTRY(item, struct consensus_read, link);

        next = item->next;
        if (read->number != confirmed->read_id) {
            /* The list is sorted by number. */
            if (read->number > confirmed->read_id) {
                break;
            }
            continue;
        }
        list_remove(item);
        if (confirmed->is_failed) {
            read->done(node, read, ERR_NO_QUORUM);
        } else {
            read->index = confirmed->index > read->index_min ? confirmed->index
                                                             : read->index_min;
            list_append(&consensus->reads_confirmed, item);
        }
    }
}

static void carry_out(struct node *node, const struct raft_effects *effects)
{
    if (effects->persist.seq != 0) {
        int rv = wal_submit(node->consensus->wal, &effects->persist);

        if (rv != 0) {
            node_fail(node, EXIT_IOERR, "log_write_failed", err_text(rv));
            return;
        }
    }
    for (size_t i = 0; i < effects->send_count; i++) {
        links_send_member(node, effects->sends[i].to, "raft",
                          effects->sends[i].bytes);
    }
    for (size_t i = 0; i < effects->read_count; i++) {
        read_confirmed(node, &effects->reads[i]);
    }
    if (effects->role_changed) {
        count_leader(node->consensus);
        role_changed(node);
    }
    if (effects->change.phase != MEMBERSHIP_CHANGE_NONE) {
        node->consensus->updates.change = effects->change;
    }
    node->consensus->updates.has_membership |= effects->membership_changed;
    node->consensus->updates.has_transfer_failed |=
        effects->leadership_transfer_failed;
    if (effects->lapsed != 0) {
        node->consensus->updates.outdated = effects->lapsed;
    }
    consensus_snapshot_carry_out(node, effects);
}

int consensus_step(struct node *node, struct raft_event *event,
                   struct raft_effects *effects)
{
    int rv;

    event->now_ms = node->now_ms;
    rv = raft_step(node->consensus->raft, event, effects);
    if (rv == ERR_NOMEM) {
        node_fail(node, EXIT_SOFTWARE, "out_of_memory", "the log cannot grow");
    }
    if (rv == 0) {
        carry_out(node, effects);
    }
    return rv;
}

/* Steps with an event that only fails without memory; step() then ends the
 * node. */
static void step_surely(struct node *node, struct raft_event *event,
                        struct raft_effects *effects)
{
    int rv = consensus_step(node, event, effects);

    ensure(rv == 0 || rv == ERR_NOMEM);
}

void consensus_tell(struct node *node, struct raft_event *event)
{
    struct raft_effects effects;

    step_surely(node, event, &effects);
}

int consensus_change_membership(struct node *node,
                                const struct membership *target)
{
    struct raft_event event = {.type = RAFT_CHANGE, .target = target};
    struct raft_effects effects;

    return consensus_step(node, &event, &effects);
}

/* Returns whether to read input before an election timeout counts. After a
 * pause or much work, heartbeats can wait in a socket behind parts of a big
 * message. The number of such turns is limited, since the input may have no
 * heartbeats. */
static bool must_read_first(const struct node *node)
{
    return !consensus_is_leader(node) &&
           node->consensus->late_turns < CONSENSUS_LATE_TURNS_MAX &&
           (node->consensus->late_turns == 0 || links_have_unread(node));
}

static void tick(struct node *node)
{
    struct raft_event event = {.type = RAFT_TICK};
    struct raft_effects effects;
    bool is_due = raft_deadline_ms(node->consensus->raft) <= node->now_ms;

    if (is_due && must_read_first(node)) {
        node->consensus->late_turns++;
        return;
    }
    node->consensus->late_turns = 0;
    if (is_due) {
        step_surely(node, &event, &effects);
    }
}

void consensus_tick(struct node *node)
{
    consensus_snapshot_tick(node);
    tick(node);
    node->consensus->applying.until_us = loop_clock_us() + APPLY_US;
}

static void receive_message(struct node *node, const struct link *link,
                            struct bytes message)
{
    struct raft_event event = {
        .type = RAFT_MESSAGE, .from = link->member->id, .bytes = message};
    struct raft_effects effects;
    int rv = consensus_step(node, &event, &effects);

    if (rv == ERR_MALFORMED) {
        node->counters.refused_frames++;
        peer_cut(link->peer, "malformed raft message");
    }
}

static void link_lost(struct node *node, struct member *member)
{
    struct raft_event event = {.type = RAFT_LINK_LOST, .from = member->id};
    struct raft_effects effects;

    /* When the node closes, its links end as well. */
    if (node->consensus->raft != NULL && !node->is_stopping) {
        step_surely(node, &event, &effects);
    }
}

void consensus_drain(struct node *node)
{
    struct raft_event event = {.type = RAFT_PERSISTED};
    struct raft_effects effects;
    uint64_t seq;

    if (consensus_disk(node, &seq) && seq > node->consensus->wal_seen_seq) {
        node->consensus->wal_seen_seq = seq;
        event.persisted_seq = seq;
        step_surely(node, &event, &effects);
    }
}

/* Raft refuses proposals during a transfer of the leadership. */
static void propose_waiting(struct node *node)
{
    if (consensus_batch_waits(node)) {
        consensus_propose_batch(node);
    }
}

int consensus_transfer(struct node *node, uint64_t member_id)
{
    struct raft_event event = {.type = RAFT_HANDOVER, .successor = member_id};
    struct raft_effects effects;

    propose_waiting(node);
    return consensus_step(node, &event, &effects);
}

void consensus_step_down(struct node *node)
{
    struct raft_event event = {.type = RAFT_HANDOVER};
    struct raft_effects effects;

    propose_waiting(node);
    /* Refused if a transfer is in progress, or there is no other voter. */
    (void)consensus_step(node, &event, &effects);
}

void consensus_read(struct node *node, struct consensus_read *read)
{
    list_append(&node->consensus->reads, &read->link);
}

bool consensus_has_stuck_reads(const struct node *node)
{
    return !list_is_empty(&node->consensus->reads_confirmed);
}

void consensus_fail_stuck_reads(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->consensus->reads_confirmed)) !=
           NULL) {
        struct consensus_read *read =
            LIST_ENTRY(first, struct consensus_read, link);

        read->done(node, read, ERR_TIMEOUT);
    }
}

static void start_reads(struct node *node)
{
    struct raft_event event = {.type = RAFT_READ};
    struct raft_effects effects;
    struct list *first;
    int rv;

    if (list_is_empty(&node->consensus->reads)) {
        return;
    }
    node->consensus->read_number++;
    event.read_id = node->consensus->read_number;
    /* Moved before the step, whose effects may already confirm them. */
    while ((first = list_take_first(&node->consensus->reads)) != NULL) {
        LIST_ENTRY(first, struct consensus_read, link)->number =
            node->consensus->read_number;
        list_append(&node->consensus->reads_pending, first);
    }
    rv = consensus_step(node, &event, &effects);
    if (rv != 0) {
        read_confirmed(
            node, &(struct raft_read){.read_id = node->consensus->read_number,
                                      .is_failed = true});
    }
}

void consensus_flush(struct node *node)
{
    uint64_t committed = raft_commit_index(node->consensus->raft);

    start_reads(node);
    if (node->consensus->proposed_index <
            committed + CONSENSUS_ENTRIES_IN_FLIGHT &&
        !consensus_batch_waits(node)) {
        consensus_propose_batch(node);
    }
    consensus_report_refusal(node);
    consensus_send_outgoing(node);
}

/* --- The part ------------------------------------------------------------- */

static int receive_raft(struct node *node, struct link *link,
                        struct bytes content, struct blob *shared)
{
    (void)shared;
    if (parts_are_bound(node)) {
        receive_message(node, link, content);
    }
    return 0;
}

static int receive_commands(struct node *node, struct link *link,
                            struct bytes batch, struct blob *shared)
{
    (void)link;
    (void)shared;
    return consensus_submit_batch(node, batch);
}

static int receive_hurry(struct node *node, struct link *link,
                         struct bytes content, struct blob *shared)
{
    (void)link;
    (void)content;
    (void)shared;
    if (consensus_is_leader(node)) {
        consensus_hurry(node);
    }
    return 0;
}

static const struct member_message messages[] = {
    {.kind = "raft", .is_binary = true, .receive = receive_raft},
    {.kind = "commands", .is_binary = true, .receive = receive_commands},
    {.kind = "hurry", .is_binary = true, .receive = receive_hurry},
    {.kind = NULL},
};

const struct part consensus_part = {.name = "consensus",
                                    .size = sizeof(struct consensus),
                                    .metrics = consensus_metrics,
                                    .place = offsetof(struct node, consensus),
                                    .messages = messages,
                                    .open = open_consensus,
                                    .close = close_consensus,
                                    .member_down = link_lost};
