/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/terms.h"

#include "base/ensure.h"
#include "takeover/lease_limit.h"

enum {
    EXTENSION_PERCENT = 106, /* a renewal needs LEASE_FAST_PERCENT of it */
    /* Of the wait, this much is left for late beats and for an election. */
    SLACK_MS_MIN = 2000,
    SLACK_ELECTIONS = 4,
};

static uint64_t wanted_wait_ms(const struct settings *settings,
                               const struct map *workers)
{
    uint64_t slack_ms =
        u64_max(SLACK_MS_MIN,
                (uint64_t)SLACK_ELECTIONS * settings->election_timeout_ms);
    uint64_t term_ms = settings->ttl_leader_ms;
    uint64_t extension_ms = 0;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0) {
            term_ms = u64_max(term_ms, worker->term_ms);
            extension_ms = u64_max(extension_ms, worker->extension_ms);
        }
    }
    return u64_max(settings->adopt_after_ms,
                   term_ms * LEASE_FAST_PERCENT / 100 + slack_ms) +
           extension_ms * EXTENSION_PERCENT / 100;
}

/* The row of an empty source must keep holding its target. Otherwise that would
 * get a row too, and both would serve if the merge is abandoned. */
enum pg_obstacle terms_find_obstacle(const struct standing *me)
{
    if (me->states_on_members > 0 || me->log->target == STORE_MEMBERS) {
        return PG_OBSTACLE_STATES;
    }
    if ((me->is_merging && !me->is_empty) || me->is_merge_target ||
        (me->is_stopped_or_restoring && !me->log->is_adopting)) {
        return PG_OBSTACLE_BUSY;
    }
    return me->has_member_without_setting ? PG_OBSTACLE_MEMBER
                                          : PG_OBSTACLE_NONE;
}

static enum pg_obstacle obstacle_of_terms(const struct standing *me)
{
    enum pg_obstacle obstacle = terms_find_obstacle(me);

    if (!me->settings->postgres_failover) {
        return PG_OBSTACLE_NO_RULE;
    }
    return obstacle == PG_OBSTACLE_NONE && me->log->rule == LEASE_RULE_OFF
               ? PG_OBSTACLE_NO_RULE
               : obstacle;
}

struct pg_terms terms_of(const struct standing *me, const struct map *workers,
                         bool is_proposing)
{
    const struct pg_terms terms = {
        .epoch = me->epoch,
        .obstacle = obstacle_of_terms(me),
        .wait_ms = wanted_wait_ms(me->settings, workers),
        .is_released = me->log->rule == LEASE_RULE_RELEASED &&
                       me->is_releasing && !is_proposing,
        .is_synchronous = me->log->server.is_synchronous,
        .restored_ms = me->restored_ms};

    ensure(terms.wait_ms > me->settings->ttl_leader_ms);
    ensure(terms.obstacle != PG_OBSTACLE_NONE ||
           me->log->rule != LEASE_RULE_OFF);
    return terms;
}

uint64_t terms_passed_ms(const struct row_sighting *last, uint64_t now_us)
{
    return (now_us - last->arrived_us) / 1000 * LEASE_SLOW_PERCENT / 100;
}

bool terms_begin_with_rule(const struct standing *me)
{
    return me->settings->postgres_failover && me->has_terms &&
           terms_find_obstacle(me) == PG_OBSTACLE_NONE;
}

enum lease_rule terms_wanted_rule(const struct standing *me,
                                  const struct pg_terms *terms)
{
    /* A late beat can replace an earlier leader's terms, but not its own. */
    if (!me->leads || terms->epoch <= me->epoch_before_term) {
        return me->log->rule;
    }
    if (terms->is_released || me->is_releasing) {
        return me->log->rule;
    }
    if (!me->settings->postgres_failover) {
        return terms->obstacle == PG_OBSTACLE_NO_RULE ? LEASE_RULE_OFF
                                                      : me->log->rule;
    }
    if (me->log->rule == LEASE_RULE_OFF &&
        (me->awaits_members || me->log->is_adopting ||
         terms_find_obstacle(me) != PG_OBSTACLE_NONE)) {
        return LEASE_RULE_OFF;
    }
    return LEASE_RULE_ON;
}
