/* SPDX-License-Identifier: Apache-2.0
 * A worker's member renews its lease while no fault is in effect, and the
 * leader stays. A worker that hears nothing attaches again, so the checks after
 * the faults would miss that. But its lease can expire meanwhile. */
#include "base/numbers.h"
#include "command/modes.h"
#include "node/consensus/consensus.h"
#include "node/shared/node.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/system.h"

enum {
    SILENCE_MS = 1400,   /* a worker gives up its member at 1500 */
    RENEWAL_MS = 900,    /* the next keepalive, round of renewals, and commit */
    STANDSTILL_MS = 600, /* of the log, which renewals alone keep going */
};

static uint64_t disturbed_until_ms;
static uint64_t term;
static uint64_t applied_index;
static uint64_t applied_ms;
static uint64_t failed_ms[MEMBER_HOSTS]; /* when it last didn't serve */

void delays_excuse(uint64_t ms)
{
    disturbed_until_ms = u64_max(disturbed_until_ms, world.now_ms + ms);
}

static bool is_calm_for(uint64_t ms)
{
    return world.now_ms >= disturbed_until_ms + ms;
}

static bool serves(const struct host *member)
{
    return member->node != NULL && member->node->is_ready &&
           reign_includes(member->node) &&
           !mode_is_merging(&member->node->machine) &&
           !member->node->is_leaving && consensus_has_quorum(member->node) &&
           consensus_leader(member->node) != 0;
}

static void check_renewals(const struct host *worker)
{
    const struct host *member = worker_silent_member(worker, SILENCE_MS);

    if (member != NULL &&
        world.now_ms >= failed_ms[host_index(member)] + RENEWAL_MS &&
        net_is_linked(worker, member) && is_calm_for(RENEWAL_MS)) {
        world_fail("lease isn't renewed", "%s hears nothing from %s",
                   worker->name, member->name);
    }
}

void delays_check(void)
{
    const struct host *leader = members_leader();

    if (applied_index != oracle_applied_index()) {
        applied_index = oracle_applied_index();
        applied_ms = world.now_ms;
    }
    if (leader == NULL || !serves(leader) ||
        world.now_ms >= applied_ms + STANDSTILL_MS || world.is_private ||
        consensus_term(leader->node) != term) {
        term = leader != NULL ? consensus_term(leader->node) : 0;
        delays_excuse(0);
    }
    FOREACH_MEMBER_HOST (member) {
        if (!serves(member)) {
            failed_ms[host_index(member)] = world.now_ms;
        }
    }
    FOREACH_WORKER_HOST(worker)
    {
        check_renewals(worker);
    }
}
