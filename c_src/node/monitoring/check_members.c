/* SPDX-License-Identifier: Apache-2.0
 * Checks of members: quorum, links, clocks, releases. */
#include "api/results.h"
#include "base/version.h"
#include "node/consensus/consensus.h"
#include "node/links/clones.h"
#include "node/links/links.h"
#include "node/membership/membership.h"
#include "node/merging/merging.h"
#include "node/monitoring/internal.h"
#include "node/partitions/partitions.h"
#include "node/postgres/postgres.h"
#include "node/states/states.h"
#include "registry/replica_sets.h"

#include <stdio.h>
#include <stdlib.h>

#define THE_CLUSTER bytes_of(NULL, 0)

/* --- Who decides ---------------------------------------------------------- */

/* The link to a silent member stays up for some seconds. If this member
 * itself was suspended, the silence means nothing. */
static bool is_silent(const struct node *node, const struct member *member)
{
    return !partitions_reaches(node, member) ||
           (partitions_silence(node, member) >= CHECKS_SILENCE_MS &&
            node->now_ms - node->monitoring->checks.awake_ms >=
                CHECKS_SILENCE_MS);
}

static uint32_t count_voters(const struct node *node)
{
    const struct membership *membership = consensus_membership(node);
    uint32_t there = 0;

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, membership->voters[i]);

        there += member == node->self ||
                 (member != NULL && member->is_up && !is_silent(node, member));
    }
    return there;
}

static const struct member *find_failing_voter(const struct node *node)
{
    const struct membership *membership = consensus_membership(node);

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, membership->voters[i]);

        if (member_store_fails(member)) {
            return member;
        }
    }
    return NULL;
}

static uint32_t count_expected_voters(const struct node *node)
{
    const struct membership *membership = consensus_membership(node);
    uint32_t count = 0;

    for (uint32_t i = 0; i < membership->voter_count; i++) {
        count += !membership_has_left(node, membership->voters[i]);
    }
    return count;
}

void check_no_quorum(const struct node *node, struct findings *findings)
{
    const struct membership *membership = consensus_membership(node);
    struct buf names;

    if (consensus_can_write(node) || membership_is_waiting(node)) {
        return;
    }
    if (node->monitoring->is_expelled && !membership_is_outdated(node)) {
        findings_add(findings, node->self->name, "%s",
                     "it was removed from the cluster, so stop it or its "
                     "node, and don't start a recovery");
        return;
    }
    membership_list_missing(node, &names);
    findings_add(
        findings, node->self->name, "%u of %u voters are reachable%s%.*s",
        (unsigned)count_voters(node), (unsigned)membership->voter_count,
        names.size == 0 ? "" : "; waiting for ", (int)names.size,
        names.size == 0 ? "" : (const char *)names.data);
    buf_close(&names);
}

static bool is_small_on_purpose(const struct node *node)
{
    return membership_may_be_small(node) || node->settings->voters == 1 ||
           node->settings->postgres_failover;
}

void check_no_failure_tolerance(const struct node *node,
                                struct findings *findings)
{
    uint32_t count = consensus_membership(node)->voter_count;
    uint32_t there = count_voters(node);
    uint32_t expected = count_expected_voters(node);
    const struct member *failing = find_failing_voter(node);

    if (!consensus_can_write(node) || expected < 2 ||
        (expected == 2 && is_small_on_purpose(node))) {
        return;
    }
    if (count == 2) {
        findings_add(findings, THE_CLUSTER, "%s",
                     "there are two voters, and both are needed; add a third");
    } else if (there <= count / 2 + 1) {
        findings_add(findings, THE_CLUSTER, "%u of %u voters are reachable",
                     (unsigned)there, (unsigned)count);
    } else if (partitions_failure_tolerance(node) == 0 && failing != NULL) {
        findings_add(findings, THE_CLUSTER,
                     "the voter %s can't write to its store",
                     (const char *)failing->name.data);
    } else if (partitions_failure_tolerance(node) == 0) {
        findings_add(findings, THE_CLUSTER, "%s",
                     "some voters do not reach each other");
    }
}

void check_clusters_apart(const struct node *node, struct findings *findings)
{
    uint64_t count = merging_count_apart(node);

    if (count > 0) {
        findings_add(findings, node->self->name, "%llu of them",
                     (unsigned long long)count);
    }
}

void check_beside_lost_majority(const struct node *node,
                                struct findings *findings)
{
    if (node->is_beside_lost) {
        findings_add(findings, node->self->name, "%s", "");
    }
}

void check_peer_refuses(const struct node *node, struct findings *findings)
{
    if (node->awaits_peers && node->peer_search == PEER_SEARCH_REFUSED) {
        findings_add(findings, node->self->name, "%s", node_peers_text(node));
    }
}

void check_few_voters(const struct node *node, struct findings *findings)
{
    uint32_t missing = membership_missing_voters(node);

    if (missing > 0 && !membership_is_waiting(node) &&
        !postgres_can_fail_over(node)) {
        findings_add(findings, THE_CLUSTER, "%u of %u voters",
                     (unsigned)consensus_membership(node)->voter_count,
                     (unsigned)node->settings->voters);
    }
}

/* A cluster that has never had more voters surprises nobody. */
void check_one_copy_left(const struct node *node, struct findings *findings)
{
    const struct membership *membership = consensus_membership(node);
    const struct member *voter =
        membership->voter_count == 1
            ? members_by_id(&node->members, membership->voters[0])
            : NULL;

    if (is_small_on_purpose(node)) {
        findings_as_notes(findings);
    }
    if (voter != NULL && node->machine.outgoing.has_grown &&
        replica_sets_have_members(&node->machine.registry.replica_sets)) {
        findings_add(findings, voter->name, "%s",
                     "one copy of each state is left, on its disk");
    }
}

void check_leader_changes(const struct node *node, struct findings *findings)
{
    const struct checks *checks = &node->monitoring->checks;
    uint64_t oldest_ms =
        checks->leader_ms[checks->leader_changes % CHECKS_LEADERS_MAX];

    if (checks->leader_changes >= CHECKS_LEADERS_MAX &&
        node->now_ms - oldest_ms < CHECKS_LEADERS_MS) {
        findings_add(findings, THE_CLUSTER, "%u times in %llu s",
                     (unsigned)CHECKS_LEADERS_MAX,
                     (unsigned long long)(node->now_ms - oldest_ms) / 1000);
    }
}

/* --- One member ----------------------------------------------------------- */

enum absence { PRESENT, DOWN, SILENT, REFUSED };

static enum absence absence_of(const struct node *node,
                               const struct member *member)
{
    const struct neighbour *neighbour = neighbour_of(node, member);

    if (member == node->self || !member->is_expected ||
        members_is_void(member->instance) ||
        membership_has_left(node, member->id)) {
        return PRESENT;
    }
    if (member->is_up) {
        return is_silent(node, member) ? SILENT : PRESENT;
    }
    if (links_find(node, member->name) != NULL) {
        return REFUSED;
    }
    return neighbour != NULL && neighbour->is_host_there ? DOWN : SILENT;
}

static void add_absent(const struct node *node, struct findings *findings,
                       const struct member *member, const char *cause)
{
    struct bytes own = node->settings->supervised
                           ? members_node_of(member->name)
                           : bytes_of(NULL, 0);

    if (own.size == 0) {
        findings_add(findings, member->name, "%s", cause);
    } else {
        findings_add(findings, member->name, "%s%sits node is %.*s", cause,
                     cause[0] == '\0' ? "" : "; ", (int)own.size,
                     (const char *)own.data);
    }
}

static void find_absent(const struct node *node, struct findings *findings,
                        enum absence absence)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);
        uint64_t silent_ms = partitions_silence(node, member);
        char silence[64] = "";

        if (absence_of(node, member) != absence) {
            continue;
        }
        if (absence != REFUSED && !member->is_up && neighbour != NULL &&
            neighbour->reason[0] != '\0') {
            add_absent(node, findings, member, neighbour->reason);
            continue;
        }
        if (absence != REFUSED && silent_ms != RESULTS_NEVER_HEARD) {
            (void)snprintf(silence, sizeof(silence), "no heartbeat for %llu s",
                           (unsigned long long)silent_ms / 1000);
        }
        add_absent(node, findings, member, silence);
    }
}

void check_member_down(const struct node *node, struct findings *findings)
{
    find_absent(node, findings, DOWN);
}

void check_member_silent(const struct node *node, struct findings *findings)
{
    find_absent(node, findings, SILENT);
}

void check_member_refused(const struct node *node, struct findings *findings)
{
    find_absent(node, findings, REFUSED);
}

void check_member_outdated(const struct node *node, struct findings *findings)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        uint64_t needing;

        if (!member->is_expected ||
            !(member == node->self ? membership_is_outdated(node)
                                   : members_is_void(member->instance))) {
            continue;
        }
        needing = replicas_count_needing(node, member->id);
        if (needing == 0) {
            findings_add(findings, member->name, "%s", "");
        } else {
            findings_add(findings, member->name,
                         "%llu states have no majority without it; see "
                         "`quorate recover states`",
                         (unsigned long long)needing);
        }
    }
}

void check_member_cloned(const struct node *node, struct findings *findings)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const char *address = clones_address(node, member);

        if (address != NULL) {
            findings_add(findings, member->name, "it connects from %s to %s",
                         address, node->settings->name);
        }
    }
}

void check_files_set_aside(const struct node *node, struct findings *findings)
{
    if (states_set_aside(node)[0] != '\0') {
        findings_add(findings, node->self->name, "%s", states_set_aside(node));
    }
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->set_aside[0] != '\0') {
            findings_add(findings, link->inbox_peer.name, "%s",
                         link->set_aside);
        }
    }
}

void check_members_apart(const struct node *node, struct findings *findings)
{
    const struct member *one;
    const struct member *other;
    uint32_t position = 0;

    while (partitions_next_apart(node, &position, &one, &other)) {
        if (!is_silent(node, one) && !is_silent(node, other)) {
            findings_add(findings, one->name, "it does not reach %.*s",
                         (int)other->name.size, (const char *)other->name.data);
        }
    }
}

/* --- What members say ----------------------------------------------------- */

void check_clock_differs(const struct node *node, struct findings *findings)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);
        int64_t ahead_ms;

        if (neighbour != NULL && member->is_up &&
            neighbour_clock(neighbour, &ahead_ms) &&
            llabs(ahead_ms) >= NEIGHBOURS_CLOCK_MS) {
            findings_add(findings, member->name, "%lld s %s",
                         (llabs(ahead_ms) + 500) / 1000,
                         ahead_ms > 0 ? "ahead" : "behind");
        }
    }
}

void check_releases_differ(const struct node *node, struct findings *findings)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);
        struct bytes release = neighbour != NULL && neighbour->has_said
                                   ? neighbour->said.release
                                   : bytes_of_string("an older one");

        if (member != node->self && member->is_up &&
            !bytes_is(release, version_release)) {
            findings_add(findings, member->name, "%.*s there, %s here",
                         (int)release.size, (const char *)release.data,
                         version_release);
        }
    }
}
