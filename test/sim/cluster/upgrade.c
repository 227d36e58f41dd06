/* SPDX-License-Identifier: Apache-2.0
 * A rolling upgrade with a held or a waiting cluster version, as
 * docs/operations/upgrading.md describes it. Both releases are today's code,
 * but a new member knows one more cluster version, which has no rules. */
#include "node/membership/membership.h"
#include "sim/cluster/oracle/oracle.h"

#include <string.h>

enum {
    NEXT_VERSION = COMMAND_VERSION_MAX + 1,
    RELEASES_MAX = 20,
    RETRY_MS = 500
};

static enum { ALL_OLD, FIRST_NEW, HELD, RELEASED } stage;
static const struct host *first;
static bool is_new[MEMBER_HOSTS];

static bool is_upgrading(void)
{
    return world.shape.upgrades && stage != RELEASED;
}

/* The oracle calls the product too, as a host
 * without a disk. */
uint32_t upgrade_known_version(void)
{
    const struct host *host = world.current;

    return world.shape.upgrades &&
                   (host->disk == NULL || host_is_stranger(host) ||
                    is_new[host_index(host)])
               ? NEXT_VERSION
               : COMMAND_VERSION_MAX;
}

void upgrade_start_member(const struct host *host)
{
    is_new[host_index(host)] =
        !is_upgrading() || stage == HELD || host == first;
}

uint32_t upgrade_expected_version(void)
{
    return world.shape.upgrades && !is_upgrading() ? NEXT_VERSION
                                                   : COMMAND_VERSION_MAX;
}

/* recovery.md: the survivor's log may lack later changes, such as the hold. */
void upgrade_check_version(const struct node *node)
{
    if (is_upgrading() && stage == HELD && !world.is_recovered &&
        node->machine.version == NEXT_VERSION) {
        world_fail("hold ignored", "the version rises before its release");
    }
}

static bool is_old(const struct host *host)
{
    return host->node != NULL && !is_new[host_index(host)];
}

/* One at a time, but without waiting for a gate, since a crash needs none. */
static void restart_old_members(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (is_old(host)) {
            member_crash(host, 0);
            operator_pause("a restart");
        }
    }
}

void upgrade_hold(struct host *host)
{
    const struct caller *answer;

    if (!is_upgrading() || stage != ALL_OLD) {
        return;
    }
    first = host;
    stage = FIRST_NEW;
    member_crash(host, 0);
    if (rng_below(&world.hosts[OPERATOR].rng, 2) == 0) {
        stage = HELD; /* by its wait, which outlasts any run */
        restart_old_members();
        return;
    }
    do {
        operator_pause("the hold");
        answer =
            operator_ask(host, "quorum_manager:hold_cluster_version", "[]");
    } while (caller_is_unclear(answer) && !faults_are_over());
    stage = strstr((const char *)answer->text.data, "hold_committed=>true")
                ? HELD
                : RELEASED;
    if (stage == HELD) {
        tally(TALLY_OF_HOLDS);
    }
    restart_old_members();
}

/* A hold whose call timed out may arrive after the version has risen. */
static bool is_held(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL && versions_are_held(host->node)) {
            return true;
        }
    }
    return false;
}

void upgrade_finish(void)
{
    const struct host *leader;
    int attempts = 0;

    stage = RELEASED;
    restart_old_members();
    leader = members_leader();
    if (world.shape.upgrades &&
        (leader == NULL || is_held() ||
         leader->node->machine.version < NEXT_VERSION)) {
        const struct caller *answer;

        do {
            world_pass(attempts == 0 ? 0 : RETRY_MS);
            answer = operator_ask(
                NULL, "quorum_manager:release_cluster_version", "[]");
        } while (caller_is_unclear(answer) && ++attempts < RELEASES_MAX);
    }
}
