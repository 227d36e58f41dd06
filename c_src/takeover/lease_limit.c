/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/lease_limit.h"

#include "takeover/row.h"

/* A held cluster grants no lease, since it could give away a name that its
 * running predecessor has too. Nor does one that is about to get the rule. */
bool lease_limit_allows(const struct lease_limit *limit,
                        const struct lease_request *request)
{
    const struct worker *worker = request->worker;
    uint64_t term_ms = request->settings->ttl_leader_ms;

    if (request->settings->postgres_failover && request->is_new &&
        (request->may_be_held || request->is_leader)) {
        return false;
    }
    if (worker != NULL && worker->lease != 0) {
        term_ms = u64_max(term_ms, worker->term_ms) +
                  (uint64_t)worker->extension_ms * LEASE_FAST_PERCENT / 100;
    }
    return lease_limit_covers(limit, request->log, request->is_adopting_first,
                              request->now_ms + term_ms);
}

/* Returns a time before the commit of the row's beat, or 0. A follower only
 * knows that its previous read lacked that beat. */
static uint64_t before_beat_ms(const struct row_sighting *previous,
                               const struct row_sighting *now, bool has_beaten)
{
    if (has_beaten) {
        return now->sent_ms;
    }
    return server_is_same(&previous->server, &now->server) &&
                   row_is_behind(&previous->row, &now->row)
               ? previous->sent_ms
               : 0;
}

void lease_limit_extend(struct lease_limit *limit, const struct database *log,
                        const struct row_sighting *previous,
                        const struct row_sighting *now, bool has_beaten)
{
    const struct pg_terms *terms = &now->row.terms;
    uint64_t since_ms = before_beat_ms(previous, now, has_beaten);

    if (now->row.owner != log->owner) {
        return;
    }
    if (limit->owner != log->owner || terms->is_released) {
        *limit = (struct lease_limit){.owner = log->owner};
    }
    if (since_ms != 0 && !terms->is_released) {
        limit->until_ms =
            u64_max(limit->until_ms,
                    since_ms + terms->wait_ms * LEASE_SLOW_PERCENT / 100);
    }
}
