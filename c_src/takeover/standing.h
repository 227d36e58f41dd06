/* SPDX-License-Identifier: Apache-2.0
 * A member's standing: the input of the rules in this folder (README.md). */
#ifndef QUORATE_TAKEOVER_STANDING_H
#define QUORATE_TAKEOVER_STANDING_H

#include "settings/settings.h"
#include "takeover/row.h"

/* What a member knows at one moment. */
struct standing {
    const struct settings *settings;
    uint64_t now_ms;
    uint64_t started_ms;
    uint64_t cluster; /* its id */
    bool in_release;  /* its Erlang node */

    /* Its log. */
    const struct database *log;
    const struct database *stored; /* `log`, or with the unapplied entries */
    uint64_t epoch;
    uint64_t epoch_before_term;
    uint64_t restored_ms;
    uint64_t states_in_database;
    uint64_t states_on_members;
    bool is_empty; /* it has no sandbox, lock or conflict copy */
    bool awaits_members;
    bool is_merging;      /* into another cluster */
    bool is_merge_target; /* sandboxes of another cluster are arriving */
    bool is_stopped_or_restoring;

    /* Its role. */
    bool is_ready; /* it has caught up with the log since its start */
    bool is_leaving;
    bool is_releasing; /* it stops as the last member */
    bool is_leader;
    bool leads;      /* and has caught up */
    bool trusts_log; /* false until a leader has compared it with the row */
    bool has_quorum;
    bool has_voters;
    bool is_only_voter;
    bool has_member_without_setting;

    /* The database. */
    uint64_t address;       /* pg_url_address() */
    bool has_used_database; /* since its start */
    bool has_terms;         /* their table exists */
    bool is_held;           /* by a predecessor */
    uint32_t predecessors;
};

static inline bool standing_trusts_service(const struct standing *me)
{
    return me->settings->postgres_durability == SETTINGS_DURABILITY_SERVICE;
}

/* Returns whether the log has recorded that it is older than the database. */
static inline bool standing_is_outdated(const struct standing *me)
{
    return me->log->beat == DATABASE_BEAT_OUTDATED;
}

#endif
