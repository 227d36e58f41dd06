/* SPDX-License-Identifier: Apache-2.0
 * The seven days for which a higher cluster version waits once all members
 * support it, so that an upgrade can be undone.
 * node/shared/wait_session.h has its form in the log. */
#include "node/membership/internal.h"
#include "node/shared/wait_session.h"

enum {
    WAIT_S = 7 * 24 * 3600,
    NO_WAIT = 1, /* a nonce for no version */
    SUBMIT_MS = 250,
};

static_assert(MEMBERSHIP_VOTERS_MAX + MEMBERSHIP_LEARNERS_MAX + 2 <=
                  SESSIONS_MAX,
              "the sessions of members must displace neither hold nor wait");

uint64_t version_wait_end_s(const struct node *node)
{
    return wait_end_s(wait_logged(node));
}

static void submit(struct node *node, uint64_t nonce)
{
    const struct command command = wait_command(nonce);

    node->membership->versions.wait_submit_ms = node->now_ms + SUBMIT_MS;
    consensus_submit(node, &command);
}

static void submit_if_due(struct node *node, uint64_t nonce)
{
    if (consensus_leader(node) != 0 &&
        node->now_ms >= node->membership->versions.wait_submit_ms) {
        submit(node, nonce);
    }
}

void version_wait_release(struct node *node)
{
    if (node->machine.version < command_version_known()) {
        submit(node, wait_nonce(command_version_known(), 0));
    }
}

uint32_t version_wait_allows(struct node *node, uint32_t supported)
{
    uint64_t wait = wait_logged(node);
    uint32_t allowed = node->inherited_version;

    if (wait_version(wait) > allowed && sys_wall_s() >= wait_end_s(wait)) {
        allowed = wait_version(wait);
    }
    if (allowed <= node->machine.version && wait_version(wait) < supported &&
        !node->membership->versions.has_founded) {
        submit_if_due(node, wait_nonce(supported, sys_wall_s() + WAIT_S));
    }
    return allowed < supported ? allowed : supported;
}

/* A cluster that begins with the states of another one isn't new. */
static void follow_founding(struct node *node)
{
    struct versions *versions = &node->membership->versions;
    uint64_t free = wait_nonce(command_version_known(), 0);

    if (!node_is_at_floor(node)) {
        return;
    }
    if (node->machine.version >= command_version_known() ||
        wait_logged(node) == free || mode_is_successor(&node->machine) ||
        mode_is_adopting(&node->machine)) {
        versions->has_founded = false;
    } else if (node->lacks_predecessor) {
        submit_if_due(node, free);
    }
}

static bool has_older_member(const struct node *node, uint32_t version)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        uint32_t known = versions_known(node, member);

        if (known != 0 && known < version &&
            membership_roles(consensus_membership(node), member->id) != 0) {
            return true;
        }
    }
    return false;
}

/* After a rollback, the next upgrade gets its own seven days. The leader may be
 * of the older release, so each member looks. */
void version_wait_tick(struct node *node)
{
    uint64_t wait = wait_logged(node);

    if (node->membership->versions.has_founded) {
        follow_founding(node);
    } else if (node->is_ready && wait_end_s(wait) != 0 &&
               wait_version(wait) <= command_version_known() &&
               has_older_member(node, wait_version(wait))) {
        submit_if_due(node, NO_WAIT);
    }
}
