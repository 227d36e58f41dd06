/* SPDX-License-Identifier: Apache-2.0
 * The rule on leases, which keeps one owner through a takeover
 * (test/sim/models/adoption.py). Each beat records how long a successor must
 * watch it stand still. No member tells a worker of a lease that could outlast
 * that:
 *
 *   a beat is sent          the last renewal             a successor may begin
 *        |-----------------------|--- lease ---|-- stop budget --|
 *        |<---------------------- wait_ms ---------------------->|
 *
 * The rule is in the log, so it also binds a member without the setting. The
 * terms allow a takeover only after the log has the rule. The log drops the
 * rule, or a release, only after the terms have withdrawn that. */
#ifndef QUORATE_TAKEOVER_LEASE_LIMIT_H
#define QUORATE_TAKEOVER_LEASE_LIMIT_H

#include "registry/database.h"
#include "registry/registry.h"
#include "settings/settings.h"

struct row_sighting;

/* Two clocks differ by up to 2 %. */
enum { LEASE_SLOW_PERCENT = 98, LEASE_FAST_PERCENT = 103 };

/* No successor of the database's owner `owner` begins before `until_ms`. */
struct lease_limit {
    uint64_t owner;
    uint64_t until_ms;
};

struct lease_request {
    const struct settings *settings;
    const struct database *log;
    const struct worker *worker; /* NULL: the log doesn't know it */
    uint64_t now_ms;
    bool is_new; /* the cluster is empty, and has not bound the database */
    bool may_be_held;
    bool is_leader;
    bool is_adopting_first;
};

/* Returns whether a member may answer for its cluster until this time. */
static inline bool lease_limit_covers(const struct lease_limit *limit,
                                      const struct database *log,
                                      bool is_adopting_first, uint64_t time_ms)
{
    return log->rule == LEASE_RULE_OFF ||
           (log->rule == LEASE_RULE_ON && !is_adopting_first &&
            limit->owner == log->owner && time_ms < limit->until_ms);
}

/* Returns whether a worker may learn that its lease was granted or renewed. */
bool lease_limit_allows(const struct lease_limit *limit,
                        const struct lease_request *request);

/* Takes in a probe. `has_beaten`: it has committed a beat itself. */
void lease_limit_extend(struct lease_limit *limit, const struct database *log,
                        const struct row_sighting *previous,
                        const struct row_sighting *now, bool has_beaten);

#endif
