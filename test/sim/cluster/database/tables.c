/* SPDX-License-Identifier: Apache-2.0
 * The simulator's own SQL on the members' tables. */
#include "base/ensure.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>
#include <string.h>

static uint64_t number_at(const PGresult *result, int column)
{
    struct cursor cursor = cursor_of(pg_bytes(result, 0, column));
    uint64_t number;

    ensure(cursor_u64(&cursor, &number) == 0);
    return number;
}

struct row_head database_read(uint64_t key, const char *id, struct buf *value)
{
    struct row_head head = {.birth = 0};
    PGresult *result = backend_query(
        "SELECT birth, revision, value || coalesce((SELECT string_agg(patch,"
        " ''::bytea ORDER BY number) FROM quorate.patches p WHERE p.key = s.key"
        " AND p.id = s.id), '') FROM quorate.states s"
        " WHERE key = (%" PRId64 ") AND id = '%s' AND birth <> 0",
        (int64_t)key, id);

    if (PQntuples(result) > 0) {
        head.birth = number_at(result, 0);
        head.revision = number_at(result, 1);
        buf_put_bytes(value, pg_bytes(result, 0, 2));
    }
    PQclear(result);
    return head;
}

struct stored_hold database_read_hold(uint64_t key)
{
    struct stored_hold hold = {.cutoff_ms = 0};
    PGresult *result = backend_query(
        "SELECT coalesce(cutoff_ms, 0),"
        " (extract(epoch FROM seen) * 1000)::bigint FROM quorate.clusters"
        " LEFT JOIN quorate.work_holds USING (key) WHERE key = (%" PRId64 ")",
        (int64_t)key);

    if (PQntuples(result) > 0) {
        hold.cutoff_ms = number_at(result, 0);
        hold.seen_ms = number_at(result, 1);
    }
    PQclear(result);
    return hold;
}

void tables_empty_unlogged(void)
{
    (void)backend_run(NULL,
                      "DO $$ DECLARE t regclass; BEGIN"
                      " FOR t IN SELECT oid FROM pg_class"
                      "  WHERE relpersistence = 'u' AND relkind = 'r' LOOP"
                      "  EXECUTE format('DELETE FROM %%s', t);"
                      " END LOOP; END $$");
    holds_note_crash();
}

/* Triggers are off, as on a standby. The members may add columns at any time,
 * so a copy begins with new tables. Later columns get their defaults. */
void tables_copy(const char *from, const char *to)
{
    (void)backend_run(
        NULL,
        "DO $$ DECLARE t text; f text := '%s'; o text := '%s'; BEGIN"
        " SET LOCAL session_replication_role = replica;"
        " IF o <> 'quorate' THEN EXECUTE format("
        "  'DROP SCHEMA IF EXISTS %%1$s CASCADE; CREATE SCHEMA %%1$s', o);"
        " END IF;"
        " FOR t IN SELECT tablename FROM pg_tables WHERE schemaname = f LOOP"
        "  EXECUTE format('CREATE TABLE IF NOT EXISTS %%2$s.%%3$s"
        "    (LIKE %%1$s.%%3$s);"
        "   DELETE FROM %%2$s.%%3$s;"
        "   INSERT INTO %%2$s.%%3$s TABLE %%1$s.%%3$s', f, o, t);"
        " END LOOP; END $$",
        from, to);
    if (strcmp(to, "quorate") == 0) {
        holds_note_crash(); /* the unlogged rows are those of a dump */
    }
}
