/* SPDX-License-Identifier: Apache-2.0
 * The step of the schema for writes of one row. quorate.write() calls two more
 * functions, opens a subtransaction and joins arrays, which costs more than
 * the row itself. quorate.write_one() has the same arguments and makes the same
 * checks, those of quorate.server() and quorate.enter(), but handles only
 * success. In any other case it has changed nothing, and calls quorate.write()
 * for the result or the error.
 *
 * It remembers nothing in the session, so a pooler may change the server
 * between any two writes. A released step never changes. */
#include "store/postgres/pg_steps.h"

#include <stddef.h>

/* clang-format off */
#define BOUND_CLUSTER                                                        \
    " FROM quorate.clusters c WHERE c.key = b[2] AND c.owner = b[3]"         \
    " AND c.generation = b[4] AND c.beat >= b[8] AND NOT EXISTS"             \
    " (SELECT FROM quorate.version WHERE version > b[1] & 65535)"

/* The table is only a mark. */
const char *const pg_step_short_write[] = {
    "CREATE TABLE quorate.short_write_support ();"

    "CREATE OR REPLACE FUNCTION quorate.write_one(b bigint[], fresh bigint,"
    " ids bytea[], revisions bigint[], births bigint[], loggeds bigint[],"
    " flags bigint[], records bytea[], entries bytea[], starts bigint[],"
    " contents bytea)"
    " RETURNS text SET plan_cache_mode = force_generic_plan" FUNCTION
    "DECLARE locked text;"
    "BEGIN"
    /* Only CASE fixes the order, and a standby has no current WAL position. */
    " IF (CASE WHEN cardinality(ids) = 1 AND NOT pg_is_in_recovery()"
    "  AND current_setting('transaction_read_only') = 'off'"
    "  AND current_setting('fsync') = 'on'"
    "  AND current_setting('transaction_isolation') = 'read committed'"
    "  AND current_setting('synchronous_commit') IN ('on', 'remote_apply')"
    "  AND current_setting('client_min_messages') <> 'error'"
    "  AND (b[7] = 0 OR current_setting('synchronous_standby_names') <> '')"
    "  THEN (pg_control_system()).system_identifier = b[5]"
    "   AND ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))"
    "    ::bit(32)::bigint = b[6] END) THEN"
    /* The lock is an earlier statement, so that the snapshot of the write has
     * the fence for which it may have waited. PERFORM would cost a plan. */
    "  locked := pg_advisory_xact_lock_shared(b[2])::text;"
    "  IF revisions[1] <> 0 THEN"
    "   UPDATE quorate.states s SET revision = fresh, birth = births[1],"
    "    logged = loggeds[1], in_doubt = flags[1] & 1 > 0, record = records[1],"
    "    entry = CASE WHEN flags[1] & 2 > 0 THEN entries[1] ELSE s.entry END,"
    "    value = CASE WHEN flags[1] & 4 > 0 THEN contents ELSE s.value END"
    "   WHERE s.key = b[2] AND s.id = ids[1] AND s.revision = revisions[1]"
    "   AND EXISTS (SELECT" BOUND_CLUSTER ");"
    "  ELSE"
    "   INSERT INTO quorate.states SELECT b[2], fresh, births[1], loggeds[1],"
    "    flags[1] & 1 > 0, ids[1], records[1], entries[1], contents"
        BOUND_CLUSTER " AND c.horizon <= loggeds[1] ON CONFLICT DO NOTHING;"
    "  END IF;"
    "  IF FOUND THEN"
    "   IF flags[1] & 8 > 0 THEN"
    "    DELETE FROM quorate.patches p WHERE p.key = b[2] AND p.id = ids[1];"
    "   ELSIF flags[1] > 8 THEN"
    "    INSERT INTO quorate.patches"
    "     VALUES (b[2], flags[1] >> 4, ids[1], contents);"
    "   END IF;"
    "   RETURN '1';"
    "  END IF;"
    " END IF;"
    " RETURN quorate.write(b, fresh, ids, revisions, births, loggeds, flags,"
    "  records, entries, starts, contents);"
    "END $f$;",

    NULL,
};
/* clang-format on */
