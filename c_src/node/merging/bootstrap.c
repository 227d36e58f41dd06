/* SPDX-License-Identifier: Apache-2.0
 * A new cluster that waits for `cluster_size` members: the leader completes the
 * bootstrap once they are there (cluster/bootstrap_rule.h), and until then logs
 * who is. If the voters are gone nobody can complete it, and the other members
 * log that. */
#include "cluster/bootstrap_rule.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "node/membership/membership.h"
#include "node/merging/internal.h"

enum {
    AGAIN_MS = 1000,
    TELL_MS = 10000,
    AWAIT_MS = 30000, /* the members of a new cluster start within this time */
    STUCK_MS = 3000,  /* longer than a member takes to start again */
    NAMES_SIZE_MAX = MEMBERS_MAX * (DIRECTORY_NAME_SIZE_MAX + 1) + 1,
};

/* --- Who is there --------------------------------------------------------- */

static bool is_heard(void *arg, uint64_t id)
{
    const struct node *node = (const struct node *)arg;

    return id == node->self->id || parts_are_hearing(node, id);
}

/* Only the leader surely knows whom the voters reach. */
static bool is_there(const struct node *node, const struct member *member)
{
    if (!consensus_is_leader(node)) {
        return member->is_up;
    }
    return member == node->self || parts_are_hearing(node, member->id);
}

static bool is_silent(const struct node *node, const struct member *member)
{
    return !is_there(node, member);
}

/* A member without a log doesn't know who votes. */
static bool is_needed(const struct node *node, const struct member *member)
{
    return !member->is_up &&
           (membership_is_waiting(node) ||
            (membership_roles(consensus_membership(node), member->id) &
             ROLES_VOTING) != 0);
}

typedef bool filter_fn(const struct node *node, const struct member *member);

static uint32_t count_of(const struct node *node, filter_fn *filter)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        count += filter(node, members_at(&node->members, i));
    }
    return count;
}

/* Returns whether this member knows that its cluster has not bootstrapped.
 * After a restart nothing is applied before there is a leader, so that every
 * cluster looks new; then the number of its members tells. */
static bool is_bootstrapping(const struct node *node)
{
    uint32_t joined = node->members.count - membership_is_waiting(node);

    return mode_awaits_members(&node->machine) ||
           (node_awaits_members(node) && joined > 0 &&
            joined < node->settings->cluster_size);
}

static bool lacks_voters(const struct node *node)
{
    uint32_t missing = count_of(node, is_needed);

    return membership_is_waiting(node)
               ? missing == node->members.count - 1
               : 2 * missing >= consensus_membership(node)->voter_count;
}

static bool is_stuck(const struct node *node)
{
    uint64_t since_ms = node->merging->stuck_ms;

    return since_ms != 0 && node->now_ms - since_ms >= STUCK_MS;
}

static void put_list(const struct node *node, filter_fn *filter,
                     struct buf *result)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (filter != NULL && filter(node, member)) {
            etf_put_atom_bytes(term_cons(result), member->name);
        }
    }
    etf_put_nil(result);
}

void bootstrap_put(const struct node *node, struct buf *result)
{
    struct term_map map;

    if (!is_bootstrapping(node)) {
        etf_put_atom(result, "none");
        return;
    }
    map = term_map_begin(result);
    put_list(node, is_there, pair_key(&map, "there"));
    put_list(node, is_silent, pair_key(&map, "silent"));
    put_list(node, is_stuck(node) ? is_needed : NULL, pair_key(&map, "needed"));
}

/* --- The log of the member ------------------------------------------------ */

/* Returns the names with commas between them, or "-". */
static const char *names_of(const struct node *node, filter_fn *filter,
                            char ret_text[NAMES_SIZE_MAX])
{
    size_t size = 0;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (filter(node, member)) {
            memcpy(ret_text + size, member->name.data, member->name.size);
            size += member->name.size;
            ret_text[size++] = ',';
        }
    }
    if (size == 0) {
        return "-";
    }
    ret_text[size - 1] = '\0';
    return ret_text;
}

static bool is_time_to_tell(struct node *node)
{
    struct merging *merging = node->merging;

    if (merging->told_ms != 0 && node->now_ms - merging->told_ms < TELL_MS) {
        return false;
    }
    merging->told_ms = node->now_ms;
    return true;
}

static void tell_awaited(struct node *node, uint32_t count)
{
    struct merging *merging = node->merging;
    char there[NAMES_SIZE_MAX];
    char silent[NAMES_SIZE_MAX];
    bool is_late;

    if (merging->awaited_ms == 0) {
        merging->awaited_ms = node->now_ms;
    }
    is_late = node->now_ms - merging->awaited_ms >= AWAIT_MS;
    log_line(is_late ? LOG_WARN : LOG_INFO, "members_awaited",
             "members=%u cluster_size=%u there=%s silent=%s", (unsigned)count,
             (unsigned)(node->settings->cluster_size > MEMBERSHIP_VOTERS_MAX
                            ? node->settings->cluster_size
                            : node->machine.awaited_members),
             names_of(node, is_there, there),
             names_of(node, is_silent, silent));
}

static void watch_voters(struct node *node)
{
    char needed[NAMES_SIZE_MAX];

    if (!is_bootstrapping(node) || !lacks_voters(node)) {
        node->merging->stuck_ms = 0;
    } else if (node->merging->stuck_ms == 0) {
        node->merging->stuck_ms = node->now_ms;
    } else if (is_stuck(node) && is_time_to_tell(node)) {
        log_line(LOG_ERROR, "founding_stuck",
                 "needs=%s why=\"this new cluster can't bootstrap without "
                 "them; start them again, or if their disks are lost, move the "
                 "data directory of this member away and start it again\"",
                 names_of(node, is_needed, needed));
    }
}

/* --- The bootstrap -------------------------------------------------------- */

/* Proposes AWAIT, and FOUND once the awaited members are there. */
static void propose_bootstrap(struct node *node)
{
    const struct command await = {
        .type = COMMAND_AWAIT,
        .cluster.awaited = (uint32_t)size_min(node->settings->cluster_size,
                                              MEMBERSHIP_VOTERS_MAX)};
    const struct bootstrap_rule rule = {.now = consensus_membership(node),
                                        .awaited = membership_awaited(node),
                                        .voters = node->settings->voters,
                                        .is_heard = is_heard,
                                        .arg = node};
    const struct command found = {.type = COMMAND_FOUND};
    const struct command *command = NULL;

    if (!node_awaits_members(node) || node_is_unfounded(node) ||
        !consensus_is_leader(node) || !consensus_is_caught_up(node) ||
        mode_is_merging(&node->machine)) {
        return;
    }
    if (!mode_awaits_members(&node->machine)) {
        command = &await;
    } else if (bootstrap_rule_is_met(&rule)) {
        command = &found;
    } else if (is_time_to_tell(node)) {
        tell_awaited(node, bootstrap_rule_count(&rule) +
                               membership_count_waiting(node));
    }
    if (command != NULL && node->now_ms >= node->merging->propose_ms) {
        /* If it can't be proposed now, it is tried again. */
        node->merging->propose_ms =
            node->now_ms +
            (consensus_propose(node, command, NULL, NULL) == 0 ? AGAIN_MS : 0);
    }
}

void bootstrap_tick(struct node *node)
{
    propose_bootstrap(node);
    watch_voters(node);
}
