/* SPDX-License-Identifier: Apache-2.0
 * Adds and removes a member, on the leader, one at a time:
 *
 *   add ──▶ GREETING ──▶ NAMING ──▶ LINKING ──▶ CHANGING ──▶ answer
 *             │ its        │ name and  │ its link   │ learner, catch-up,
 *             │ descriptor │ address   │ is up      │ joint, final (raft/)
 *             │            │ to the log│            │
 *             └────────────┴───────────┴────────────┴─▶ error; directory_keep()
 *                                                       cleans up
 *   remove ──▶ POLLING ──▶ NAMING ──▶ EMPTYING ──▶ LINKING ──▶ CHANGING
 *                │ a majority │ later     │ earlier ones  │ polls
 *                │ of the     │ sandboxes │ get other     │ again
 *                │ remaining  │ get no    │ replicas, or
 *                │ voters     │ replica   │ have enough
 *                │ answers    │ there
 *
 * Automatic changes (voters.c) use a part of the same steps: adding a learner
 * starts at NAMING, dropping a failed member is a removal without polls, and
 * changing the voters is only CHANGING. Manual changes take precedence.
 *
 * If the leader is lost, the next one continues from the log: it finishes a
 * joint membership, and removes the entry of a member that doesn't take
 * part. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/internal.h"

enum { REACH_MS = 3000 }; /* timeout for reaching a new member */

static const char *phase_name(enum membership_change_phase phase)
{
    static const char *const names[] = {
        [MEMBERSHIP_CHANGE_NONE] = "none",
        [MEMBERSHIP_CHANGE_LEARNING] = "learning",
        [MEMBERSHIP_CHANGE_CATCH_UP] = "catch_up",
        [MEMBERSHIP_CHANGE_JOINT] = "joint",
        [MEMBERSHIP_CHANGE_FINAL] = "final",
        [MEMBERSHIP_CHANGE_DONE] = "done",
        [MEMBERSHIP_CHANGE_FAILED] = "failed",
    };

    return names[phase];
}

static const char *kind_name(enum member_change_kind kind)
{
    static const char *const names[] = {
        [MEMBER_CHANGE_ADD] = "add",         [MEMBER_CHANGE_REMOVE] = "remove",
        [MEMBER_CHANGE_TAKE_IN] = "take_in", [MEMBER_CHANGE_VOTERS] = "voters",
        [MEMBER_CHANGE_DROP] = "drop",
    };

    return names[kind];
}

static bool is_removal(const struct member_change *change)
{
    return change->kind == MEMBER_CHANGE_REMOVE ||
           change->kind == MEMBER_CHANGE_DROP;
}

/* Returns whether the change is automatic. */
static bool is_own(const struct member_change *change)
{
    return change->kind != MEMBER_CHANGE_ADD &&
           change->kind != MEMBER_CHANGE_REMOVE;
}

/* --- Ending a change ------------------------------------------------------ */

/* Ends the change. Returns the waiting request, if it still exists. */
static struct request *finish(struct node *node, const char *why)
{
    struct member_change *change = &node->membership->change;
    uint64_t number = change->request;

    log_line(LOG_INFO, "members_change_ended", "member=%s kind=%s why=\"%s\"",
             change->entry.name, kind_name(change->kind), why);
    change->phase = MEMBER_CHANGE_IDLE;
    change->request = 0;
    if (is_own(change)) {
        voters_changed(node, strcmp(why, "done") == 0);
    }
    return number == 0 ? NULL : requests_find(node, number);
}

static void fail_with_atom(struct node *node, const char *atom)
{
    struct request *request = finish(node, atom);

    if (request != NULL) {
        request_refuse(node, request, atom);
    }
}

static void fail_with_code(struct node *node, int err)
{
    fail_with_atom(node, err_atom(err));
}

static void put_voters(const struct node *node, struct buf *result)
{
    const struct membership *now = consensus_membership(node);
    struct bytes names[MEMBERSHIP_VOTERS_MAX];
    size_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);

        if (member != NULL) {
            names[count++] = member->name;
        }
    }
    results_put_ok_tuple(result, 2);
    results_put_nodes(result, names, count);
}

static void succeed(struct node *node)
{
    struct request *request = finish(node, "done");

    if (request != NULL) {
        put_voters(node, result_begin(node));
        request_finish(node, request);
    }
}

/* --- Changing the membership of the log ----------------------------------- */

static void without(uint64_t *ids, uint32_t *count, uint64_t id)
{
    for (uint32_t i = 0; i < *count; i++) {
        if (ids[i] == id) {
            (*count)--;
            ids[i] = ids[*count];
            return;
        }
    }
}

static int ask_for_change(struct node *node)
{
    const struct member_change *change = &node->membership->change;
    struct membership target = *consensus_membership(node);
    uint64_t id = change->entry.id;

    if (membership_is_joint(&target)) {
        return ERR_BUSY;
    }
    if (change->kind == MEMBER_CHANGE_VOTERS) {
        return consensus_change_membership(node, &change->target);
    }
    without(target.learners, &target.learner_count, id);
    without(target.voters, &target.voter_count, id);
    if (change->kind == MEMBER_CHANGE_ADD) {
        if (target.voter_count == MEMBERSHIP_VOTERS_MAX) {
            return ERR_LIMIT;
        }
        target.voters[target.voter_count] = id;
        target.voter_count++;
    } else if (change->kind == MEMBER_CHANGE_TAKE_IN) {
        if (target.learner_count == MEMBERSHIP_LEARNERS_MAX) {
            return ERR_LIMIT;
        }
        target.learners[target.learner_count] = id;
        target.learner_count++;
    }
    return consensus_change_membership(node, &target);
}

static void begin_change(struct node *node)
{
    int rv;

    consensus_updates(node)->change =
        (struct membership_change){.phase = MEMBERSHIP_CHANGE_NONE};
    rv = ask_for_change(node);
    if (rv == 0) {
        node->membership->change.phase = MEMBER_CHANGE_CHANGING;
    } else if (rv != ERR_BUSY ||
               node->now_ms >= node->membership->change.due_ms) {
        fail_with_code(node, rv == ERR_NOT_LEADER ? ERR_NO_QUORUM : rv);
    }
}

static void changed(struct node *node)
{
    struct membership_change report = consensus_updates(node)->change;

    if (report.phase == MEMBERSHIP_CHANGE_NONE) {
        return;
    }
    consensus_updates(node)->change =
        (struct membership_change){.phase = MEMBERSHIP_CHANGE_NONE};
    log_line(LOG_INFO, "members_change", "member=%s phase=%s",
             node->membership->change.entry.name, phase_name(report.phase));
    if (report.phase == MEMBERSHIP_CHANGE_DONE) {
        succeed(node);
    } else if (report.phase == MEMBERSHIP_CHANGE_FAILED) {
        switch (report.reason) {
        case MEMBERSHIP_CHANGE_STALLED:
            fail_with_atom(node, "stalled");
            return;
        case MEMBERSHIP_CHANGE_TOO_SLOW:
            fail_with_atom(node, "too_slow");
            return;
        case MEMBERSHIP_CHANGE_LEADER_LOST:
            fail_with_code(node, ERR_TIMEOUT);
            return;
        }
        ensure_unreachable();
    }
}

/* --- Removing: replicas --------------------------------------------------- */

uint64_t membership_leaving(const struct node *node)
{
    const struct member_change *change = &node->membership->change;

    return is_removal(change) && change->phase != MEMBER_CHANGE_IDLE &&
                   change->phase != MEMBER_CHANGE_POLLING
               ? change->entry.id
               : 0;
}

static void empty(struct node *node)
{
    struct member_change *change = &node->membership->change;
    uint64_t count = replicas_count_blocking(node);
    struct request *request;

    if (count == 0) {
        change->phase = MEMBER_CHANGE_LINKING;
        change->due_ms = node->now_ms + REACH_MS;
    } else if (!replicas_may_leave(node, count)) {
        request = finish(node, "holds_states");
        if (request != NULL) {
            results_put_error_number(result_begin(node), "holds_states", count);
            request_finish(node, request);
        }
    }
}

static void named(struct node *node, int rv)
{
    struct member_change *change = &node->membership->change;

    if (change->phase != MEMBER_CHANGE_NAMING) {
        return;
    }
    if (rv != 0) {
        fail_with_code(node, rv == ERR_LIMIT ? ERR_BUSY : rv);
        return;
    }
    if (is_removal(change)) {
        change->phase = MEMBER_CHANGE_EMPTYING;
        change->needing = UINT64_MAX;
        empty(node);
        return;
    }
    change->phase = MEMBER_CHANGE_LINKING;
    change->due_ms = node->now_ms + REACH_MS;
}

/* --- Adding --------------------------------------------------------------- */

bool member_change_awaits(const struct node *node, struct bytes name)
{
    return node->membership->change.phase == MEMBER_CHANGE_GREETING &&
           bytes_is(name, node->membership->change.entry.name);
}

void member_change_greeted(struct node *node,
                           const struct descriptor *descriptor)
{
    struct member_change *change = &node->membership->change;

    if (member_change_awaits(node, bytes_of_string(descriptor->name))) {
        change->entry.id = descriptor->id;
        change->entry.instance = descriptor->instance;
        change->phase = MEMBER_CHANGE_NAMING;
    }
}

void member_change_refused(struct node *node, struct bytes name,
                           const char *code)
{
    struct member_change *change = &node->membership->change;
    struct request *request;

    if (is_removal(change) || !bytes_is(name, change->entry.name) ||
        (change->phase != MEMBER_CHANGE_GREETING &&
         change->phase != MEMBER_CHANGE_LINKING)) {
        return;
    }
    request = finish(node, code);
    if (request != NULL) {
        results_put_error_atoms(result_begin(node), "refused", code);
        request_finish(node, request);
    }
}

/* Returns whether no change is in progress. An automatic change is abandoned
 * for a manual change, unless the log is changing already. */
static bool give_way(struct node *node)
{
    struct member_change *change = &node->membership->change;

    if (change->phase != MEMBER_CHANGE_IDLE && is_own(change) &&
        change->phase != MEMBER_CHANGE_CHANGING) {
        change->naming_done = NULL;
        (void)finish(node, "gives_way");
        newcomers_put_off(node, change->entry.id, 0); /* it is not at fault */
    }
    return change->phase == MEMBER_CHANGE_IDLE;
}

static bool may_begin(struct node *node, struct request *request)
{
    if (!consensus_is_caught_up(node)) {
        /* A new leader must first apply what the log says about members. */
        request_read(node, request);
        return false;
    }
    if (!give_way(node) || membership_is_joint(consensus_membership(node))) {
        request_fail(node, request, ERR_BUSY);
        return false;
    }
    return true;
}

static void begin(struct node *node, const struct directory_entry *entry,
                  enum member_change_kind kind, uint64_t request)
{
    struct member_change *change = &node->membership->change;

    ensure(change->phase == MEMBER_CHANGE_IDLE);
    change->entry = *entry;
    change->kind = kind;
    change->request = request;
    change->began_ms = node->now_ms;
    change->due_ms = node->now_ms + REACH_MS;
    change->redial = (struct redial){.due_ms = 0};
    log_line(LOG_INFO, "members_change_begins", "member=%s kind=%s address=%s",
             entry->name, kind_name(kind),
             entry->address[0] == '\0' ? "-" : entry->address);
}

static void member_change_add(struct node *node, struct request *request)
{
    const struct membership *now = consensus_membership(node);
    struct member_change *change = &node->membership->change;
    const struct member *member =
        members_by_name(&node->members, request->api.node);
    uint32_t roles = member == NULL ? 0 : membership_roles(now, member->id);
    struct directory_entry entry = {.id = 0};
    struct bytes name = request->api.node;
    struct bytes address = request->api.address;

    if (!may_begin(node, request)) {
        return;
    }
    if ((roles & ROLES_VOTING) != 0) {
        request_refuse(node, request, "already_member");
        return;
    }
    if (now->voter_count == MEMBERSHIP_VOTERS_MAX) {
        request_fail(node, request, ERR_LIMIT);
        return;
    }
    memcpy(entry.name, name.data, name.size);
    if (address.size > 0) {
        memcpy(entry.address, address.data, address.size);
    }
    begin(node, &entry, MEMBER_CHANGE_ADD, request->number);
    change->phase = MEMBER_CHANGE_GREETING;
    if (roles != 0) {
        /* It is a learner already, after an interrupted change. */
        change->entry.id = member->id;
        change->phase = MEMBER_CHANGE_LINKING;
    }
    hello_all(node);
}

/* --- Removing ------------------------------------------------------------- */

static void member_change_remove(struct node *node, struct request *request)
{
    struct directory_entry entry;
    const struct membership *now = consensus_membership(node);
    const struct member *member =
        members_by_name(&node->members, request->api.node);
    uint32_t roles = member == NULL ? 0 : membership_roles(now, member->id);

    if (!may_begin(node, request)) {
        return;
    }
    if (roles == 0) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if ((roles & ROLE_VOTER) != 0 && now->voter_count == 1) {
        request_refuse(node, request, "last_member");
        return;
    }
    members_entry(member, &entry);
    begin(node, &entry, MEMBER_CHANGE_REMOVE, request->number);
    node->membership->change.phase = MEMBER_CHANGE_POLLING;
}

/* --- The cluster's own changes -------------------------------------------- */

void member_change_learner(struct node *node,
                           const struct directory_entry *entry, bool is_drop)
{
    begin(node, entry, is_drop ? MEMBER_CHANGE_DROP : MEMBER_CHANGE_TAKE_IN, 0);
    node->membership->change.phase = MEMBER_CHANGE_NAMING;
}

void member_change_voters(struct node *node,
                          const struct directory_entry *entry,
                          const struct membership *target)
{
    struct member_change *change = &node->membership->change;

    begin(node, entry, MEMBER_CHANGE_VOTERS, 0);
    change->target = *target;
    change->due_ms = node->now_ms; /* now or never: the target gets outdated */
    begin_change(node);
}

/* --- Every tick ----------------------------------------------------------- */

/* A change can't be taken back, so one that needs a lost voter would stop the
 * cluster permanently. voters.c checks the same for its own changes. */
static bool leaves_majority(const struct node *node)
{
    const struct member_change *change = &node->membership->change;
    const struct membership *now = consensus_membership(node);
    uint32_t others = 0;
    uint32_t answered = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        if (now->voters[i] != change->entry.id) {
            others++;
            answered += consensus_has_answered(node, now->voters[i],
                                               change->due_ms - REACH_MS);
        }
    }
    return answered > others / 2;
}

/* Returns true once enough of the remaining voters have answered. */
static bool poll_voters(struct node *node)
{
    if (leaves_majority(node)) {
        return true;
    }
    if (node->now_ms >= node->membership->change.due_ms) {
        fail_with_code(node, ERR_NO_QUORUM);
    }
    return false;
}

static void link_new(struct node *node)
{
    const struct member *member =
        members_by_id(&node->members, node->membership->change.entry.id);

    if (node->membership->change.kind == MEMBER_CHANGE_DROP &&
        node->membership->voters.plan.type == VOTER_PLAN_DROP &&
        member_stays(member)) {
        (void)finish(node, "returned");
        return;
    }
    if (node->membership->change.kind == MEMBER_CHANGE_REMOVE &&
        !poll_voters(node)) {
        return;
    }
    if (is_removal(&node->membership->change) ||
        (member != NULL && member->is_up)) {
        begin_change(node);
    } else if (node->now_ms >= node->membership->change.due_ms) {
        fail_with_atom(node, "unreachable");
    }
}

void member_change_tick(struct node *node)
{
    struct member_change *change = &node->membership->change;

    if (change->phase == MEMBER_CHANGE_CHANGING) {
        changed(node);
    }
    if (change->phase != MEMBER_CHANGE_IDLE && !consensus_is_leader(node)) {
        fail_with_code(node, ERR_TIMEOUT);
    }
    switch (change->phase) {
    case MEMBER_CHANGE_GREETING:
        if (node->now_ms >= change->due_ms) {
            fail_with_atom(node, "unreachable");
        }
        break;
    case MEMBER_CHANGE_POLLING:
        if (poll_voters(node)) {
            change->phase = MEMBER_CHANGE_NAMING;
        }
        break;
    case MEMBER_CHANGE_NAMING:
        /* Proposed once. The entry may exist from an earlier attempt. */
        if (!change->is_naming) {
            (void)directory_propose(node, &change->entry, false, named);
        }
        break;
    case MEMBER_CHANGE_EMPTYING:
        empty(node);
        break;
    case MEMBER_CHANGE_LINKING:
        link_new(node);
        break;
    case MEMBER_CHANGE_CHANGING:
    case MEMBER_CHANGE_IDLE:
        break;
    }
}

const struct handler member_change_handlers[] = {
    {.type = API_ADD_MEMBER,
     .lead = member_change_add,
     .at_read = request_start},
    {.type = API_REMOVE_MEMBER,
     .lead = member_change_remove,
     .at_read = request_start},
    {0},
};
