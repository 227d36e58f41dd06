/* SPDX-License-Identifier: Apache-2.0
 * The functions only compare and store; all decisions are made in C. They keep
 * each batch to one statement, whose plans the server caches also behind a
 * pooler. Sequential scans are off, since a plan outlives the time when the
 * tables were small.
 *
 * A released step never changes. A later version adds a step, and keeps the
 * functions of the previous version working while members are upgraded. */
#include "store/postgres/pg_schema.h"

#include "base/err.h"
#include "store/postgres/pg_link.h"
#include "store/postgres/pg_steps.h"

enum { SQL_SIZE_MAX = 64 * 1024, MIGRATION_SIZE = 30 * 1024 * 1024 };

static const char *const version_1[] = {
    "CREATE TABLE quorate.version (version bigint NOT NULL);"
    "INSERT INTO quorate.version VALUES (1);"

    "CREATE TABLE quorate.clusters ("
    " key bigint PRIMARY KEY, cluster bigint NOT NULL, owner bigint NOT NULL,"
    " generation bigint NOT NULL, beat bigint NOT NULL DEFAULT 1,"
    " epoch bigint NOT NULL, horizon bigint NOT NULL DEFAULT 0,"
    " states bigint NOT NULL DEFAULT 0, elsewhere bigint NOT NULL DEFAULT 0,"
    " merges_into bigint NOT NULL DEFAULT 0,"
    " system_id bigint NOT NULL, timeline bigint NOT NULL,"
    " lost_elsewhere bigint NOT NULL DEFAULT 0,"
    " server_changed boolean NOT NULL DEFAULT false,"
    " seen timestamptz NOT NULL DEFAULT now());"

    "CREATE TABLE quorate.states ("
    " key bigint NOT NULL, revision bigint NOT NULL, birth bigint NOT NULL,"
    " logged bigint NOT NULL, in_doubt boolean NOT NULL, id bytea NOT NULL,"
    " record bytea NOT NULL, entry bytea NOT NULL, value bytea NOT NULL,"
    " PRIMARY KEY (key, id)) WITH (fillfactor = 70, " VACUUM ");"
    "ALTER TABLE quorate.states ALTER value SET STORAGE EXTERNAL;"
    "CREATE INDEX tombstones ON quorate.states (birth) WHERE birth = 0;"

    "CREATE TABLE quorate.patches ("
    " key bigint NOT NULL, number bigint NOT NULL, id bytea NOT NULL,"
    " patch bytea NOT NULL, PRIMARY KEY (key, id, number)) WITH (" VACUUM ");"
    "ALTER TABLE quorate.patches ALTER patch SET STORAGE EXTERNAL;",

    /* Copies of the rows that an adoption could not bring back. Only a person
     * deletes them. */
    "CREATE TABLE quorate.unadopted ("
    " key bigint NOT NULL, owner bigint NOT NULL, id bytea NOT NULL,"
    " record bytea NOT NULL, entry bytea NOT NULL, value bytea NOT NULL,"
    " PRIMARY KEY (key, owner, id));",

    /* Checks a binding (pg_add_binding()), and returns the horizon. A writer
     * holds the shared lock, so that no write commits after a claim. */
    "CREATE FUNCTION quorate.enter(b bigint[], writes boolean)"
    " RETURNS bigint" FUNCTION "DECLARE s record; h bigint;"
    "BEGIN"
    " s := quorate.server(b[1]);"
    " IF writes THEN PERFORM pg_advisory_xact_lock_shared(b[2]); END IF;"
    " SELECT horizon INTO h FROM quorate.clusters WHERE key = b[2]"
    "  AND owner = b[3] AND generation = b[4] AND beat >= b[8];"
    " IF NOT FOUND OR s.system_id <> b[5] OR s.timeline <> b[6]"
    "  OR s.synchronous < b[7] THEN"
    "  RAISE 'the database is not the one that the log names'"
    "  USING ERRCODE = '" PG_OUTDATED_BINDING "';"
    " END IF;"
    " RETURN h;"
    "END $f$;",

    /* One row for each id. The value is left out above its limit. */
    "CREATE FUNCTION quorate.read(b bigint[], ids bytea[], limits bigint[])"
    " RETURNS TABLE (o_horizon bigint, o_revision bigint, o_birth bigint,"
    " o_logged bigint, o_in_doubt boolean, o_record bytea, o_value bytea,"
    " o_patches bytea)" FUNCTION "DECLARE r record; k bigint := b[2];"
    "BEGIN"
    " o_horizon := quorate.enter(b, false);"
    " FOR r IN SELECT * FROM unnest(ids, limits) u (id, most) LOOP"
    "  SELECT s.revision, s.birth, s.logged, s.in_doubt, s.record,"
    "   CASE WHEN length(s.value) <= r.most THEN s.value END,"
    "   CASE WHEN length(s.value) <= r.most THEN"
    "    (SELECT CASE WHEN sum(length(p.patch)) <= r.most"
    "      THEN string_agg(p.patch, ''::bytea ORDER BY p.number) END"
    "     FROM quorate.patches p WHERE p.key = k AND p.id = r.id) END"
    "  INTO o_revision, o_birth, o_logged, o_in_doubt, o_record, o_value,"
    "   o_patches FROM quorate.states s WHERE s.key = k AND s.id = r.id;"
    "  RETURN NEXT;"
    " END LOOP;"
    "END $f$;",

    /* Writes the rows that still have the expected revision; 0: none. Returns
     * a digit for each. The ids are sorted, against deadlocks. All updates are
     * one statement; the join by ctid leaves the planner no other order. The
     * contents are one string, since the server copies an array more often. */
    "CREATE FUNCTION quorate.write(b bigint[], fresh bigint, ids bytea[],"
    " revisions bigint[], births bigint[], loggeds bigint[], flags bigint[],"
    " records bytea[], entries bytea[], starts bigint[], contents bytea)"
    " RETURNS text SET plan_cache_mode = force_generic_plan" FUNCTION
    "DECLARE k bigint := b[2]; h bigint := quorate.enter(b, true);"
    " done int[] := array_fill(0, ARRAY[cardinality(ids)]); n int;"
    "BEGIN"
    " FOR n IN UPDATE quorate.states s SET revision = fresh, birth = births[i],"
    "   logged = loggeds[i], in_doubt = flags[i] & 1 > 0, record = records[i],"
    "   entry = CASE WHEN flags[i] & 2 > 0 THEN entries[i] ELSE s.entry END,"
    "   value = CASE WHEN flags[i] & 4 > 0 THEN " CONTENT(
        i) " ELSE s.value END"
           "  FROM generate_series(1, cardinality(ids)) i,"
           "   LATERAL (SELECT o.ctid AS place FROM quorate.states o"
           "    WHERE o.key = k AND o.id = ids[i] OFFSET 0) f"
           "  WHERE s.ctid = f.place AND s.revision = revisions[i] RETURNING i "
           "LOOP"
           "  done[n] := 1;"
           " END LOOP;"
           " FOR n IN 1 .. cardinality(ids) LOOP"
           "  IF revisions[n] = 0 AND loggeds[n] >= h THEN"
           "   INSERT INTO quorate.states VALUES (k, fresh, births[n], "
           "loggeds[n],"
           "    flags[n] & 1 > 0, ids[n], records[n], entries[n], " CONTENT(
               n) ")"
                  "    ON CONFLICT DO NOTHING;"
                  "   done[n] := FOUND::int;"
                  "  END IF;"
                  "  CONTINUE WHEN flags[n] < 8 OR done[n] = 0;"
                  "  IF flags[n] & 8 > 0 THEN"
                  "   DELETE FROM quorate.patches p WHERE p.key = k AND p.id = "
                  "ids[n];"
                  "  ELSE"
                  "   INSERT INTO quorate.patches"
                  "    VALUES (k, flags[n] >> 4, ids[n], " CONTENT(
                      n) ");"
                         "  END IF;"
                         " END LOOP;"
                         " RETURN array_to_string(done, '');"
                         "END $f$;",

    "CREATE FUNCTION quorate.list(b bigint[], after bytea, most bigint)"
    " RETURNS TABLE (o_id bytea, o_entry bytea, o_record bytea,"
    " o_in_doubt boolean)" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " RETURN QUERY SELECT s.id, s.entry, s.record, s.in_doubt"
    "  FROM quorate.states s WHERE s.key = b[2] AND s.id > after"
    "  AND s.birth <> 0 ORDER BY s.id LIMIT most;"
    "END $f$;"

    /* Ends the sessions that hold locks while they wait for a frozen member. */
    "CREATE FUNCTION quorate.unblock(k bigint) RETURNS void" FUNCTION "BEGIN"
    " PERFORM pg_terminate_backend(a.pid)"
    "  FROM pg_locks l JOIN pg_stat_activity a USING (pid)"
    "  WHERE l.locktype = 'advisory' AND l.granted AND l.objsubid = 1"
    "  AND (l.classid::bigint << 32 | l.objid::bigint) = k"
    "  AND a.datname = current_database() AND a.wait_event_type = 'Client';"
    "END $f$;",

    "CREATE FUNCTION quorate.set_aside(b bigint[], which bytea)"
    " RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, true);"
    " INSERT INTO quorate.unadopted SELECT s.key, b[3], s.id, s.record,"
    "  s.entry, s.value || coalesce((SELECT"
    "   string_agg(p.patch, ''::bytea ORDER BY p.number)"
    "   FROM quorate.patches p WHERE p.key = b[2] AND p.id = which), '')"
    "  FROM quorate.states s WHERE s.key = b[2] AND s.id = which"
    "  ON CONFLICT DO NOTHING;"
    "END $f$;"

    /* What the binding's adoption has lost; at least one row. */
    "CREATE FUNCTION quorate.losses(b bigint[], most bigint)"
    " RETURNS TABLE (o_count bigint, o_elsewhere bigint, o_changed boolean,"
    " o_id bytea)" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " RETURN QUERY SELECT count(u.id) OVER (), c.lost_elsewhere,"
    "  c.server_changed, u.id FROM quorate.clusters c"
    "  LEFT JOIN quorate.unadopted u USING (key, owner)"
    "  WHERE c.key = b[2] ORDER BY u.id LIMIT most;"
    "END $f$;",

    /* A new owner notes what the former one says about losses. */
    "CREATE FUNCTION quorate.claim(b bigint[], c bigint, former bigint,"
    " e bigint) RETURNS void" FUNCTION "DECLARE s record;"
    "BEGIN"
    " s := quorate.server(b[1]);"
    " IF s.system_id <> b[5] OR s.timeline <> b[6] THEN RETURN; END IF;"
    " PERFORM set_config('lock_timeout', '2s', true);"
    " PERFORM pg_advisory_xact_lock(b[2]);"
    " INSERT INTO quorate.clusters AS o (key, cluster, owner, generation,"
    "   epoch, system_id, timeline)"
    "  VALUES (b[2], c, b[3], b[4], e, b[5], b[6]) ON CONFLICT (key) DO UPDATE"
    "  SET cluster = c, owner = b[3], generation = b[4], beat = 1,"
    "   system_id = b[5], timeline = b[6],"
    "   lost_elsewhere = CASE WHEN o.owner = b[3] THEN o.lost_elsewhere"
    "    ELSE o.elsewhere END,"
    "   server_changed = CASE WHEN o.owner = b[3] THEN o.server_changed"
    "    ELSE (o.system_id, o.timeline) <> (b[5], b[6]) END,"
    "   epoch = greatest(o.epoch, e), merges_into = 0, seen = now()"
    "  WHERE o.owner = former OR (o.owner = b[3] AND o.generation < b[4]);"
    "END $f$;"

    /* Removes tombstones below the previous horizon: no statement that has
     * read an earlier one is still running. */
    "CREATE FUNCTION quorate.beat(b bigint[], e bigint, stored bigint,"
    " others bigint, target bigint, next_horizon bigint)"
    " RETURNS void" FUNCTION "DECLARE h bigint := quorate.enter(b, true);"
    "BEGIN"
    " DELETE FROM quorate.states WHERE ctid = ANY (ARRAY("
    "  SELECT ctid FROM quorate.states WHERE birth = 0 AND key + 0 = b[2]"
    "  AND logged < h LIMIT 10000 FOR UPDATE SKIP LOCKED));"
    " UPDATE quorate.clusters SET beat = beat + 1, epoch = greatest(epoch, e),"
    "  states = stored, elsewhere = others, merges_into = target, seen = now(),"
    "  horizon = greatest(horizon, next_horizon) WHERE key = b[2];"
    "END $f$;"

    /* Deletes rows of a cluster that was merged into this one, or has no
     * states. Its count of states may be older than its first state. */
    "CREATE FUNCTION quorate.drop(b bigint[], k bigint, o bigint)"
    " RETURNS void" FUNCTION "DECLARE target bigint;"
    "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " PERFORM pg_advisory_xact_lock(k);"
    " SELECT merges_into INTO target FROM quorate.clusters"
    "  WHERE key = k AND owner = o;"
    " IF NOT FOUND THEN RETURN; END IF;"
    " IF target <> (SELECT cluster FROM quorate.clusters WHERE key = b[2]) AND"
    "  EXISTS (SELECT FROM quorate.states WHERE key = k AND birth > 1) THEN"
    "  UPDATE quorate.clusters SET states = (SELECT count(*)"
    "   FROM quorate.states WHERE key = k AND birth > 1) WHERE key = k;"
    "  RETURN;"
    " END IF;"
    " WITH gone AS (DELETE FROM quorate.states WHERE key = k AND id IN"
    "  (SELECT id FROM quorate.states WHERE key = k LIMIT 1000) RETURNING id)"
    " DELETE FROM quorate.patches WHERE key = k AND id IN (TABLE gone);"
    " DELETE FROM quorate.clusters WHERE key = k"
    "  AND NOT EXISTS (SELECT FROM quorate.states WHERE key = k);"
    "END $f$;",

    NULL,
};

#define SERVICE \
    "set postgres_durability = service if the service keeps all commits"

/* Members that know only version 1 refuse a higher number, and work with these
 * additions. So the table `names` shows that a schema has them. */
static const char *const additions[] = {
    /* A name ends with its owner, since an older adopter stores no name. */
    "CREATE TABLE quorate.names ("
    " key bigint PRIMARY KEY REFERENCES quorate.clusters ON DELETE CASCADE,"
    " owner bigint NOT NULL, name bytea NOT NULL);"

    /* A dismissal ends with the next heartbeat of the dismissed cluster. */
    "CREATE TABLE quorate.dismissals ("
    " key bigint REFERENCES quorate.clusters ON DELETE CASCADE, name bytea,"
    " seen timestamptz NOT NULL, dismissed timestamptz NOT NULL DEFAULT now(),"
    " PRIMARY KEY (key, name));",

    /* Refuses a server that could lose a commit, and describes it. */
    "CREATE OR REPLACE FUNCTION quorate.server(known bigint, OUT system_id "
    "bigint,"
    " OUT timeline bigint, OUT synchronous bigint)" FUNCTION
    "DECLARE why text; have bigint := (SELECT max(version) FROM"
    " quorate.version);"
    " trusts boolean := known >> 32 > 0;"
    "BEGIN"
    " known := known & 65535;"
    " why := CASE WHEN have > known THEN"
    "  format('the schema has version %s, and this release knows %s;"
    " upgrade Quorate', have, known)"
    " WHEN pg_is_in_recovery() OR"
    "  current_setting('transaction_read_only')::boolean THEN"
    "  'the server is read-only; connect to the primary'"
    " WHEN NOT trusts AND NOT current_setting('fsync')::boolean THEN"
    "  'the server has fsync = off, and can lose commits; turn it on,"
    " or " SERVICE "'"
    " WHEN current_setting('transaction_isolation') <> 'read committed' THEN"
    "  'set default_transaction_isolation to read committed for this role'"
    " END;"
    " IF why IS NOT NULL THEN"
    "  RAISE '%', why USING ERRCODE = '" PG_UNSAFE_SERVER "';"
    " END IF;"
    " IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')"
    " THEN PERFORM set_config('synchronous_commit', 'on', true); END IF;"
    /* A commit that the standby lacks is reported by a warning. */
    " IF current_setting('client_min_messages') = 'error'"
    " THEN PERFORM set_config('client_min_messages', 'warning', true); END IF;"
    " system_id := 1; timeline := 1;"
    " BEGIN"
    "  system_id := (pg_control_system()).system_identifier;"
    "  timeline := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))"
    "   ::bit(32)::bigint;"
    " EXCEPTION WHEN OTHERS THEN"
    "  IF NOT trusts THEN"
    "   RAISE 'failovers would go unnoticed (%); " SERVICE "', SQLERRM"
    "   USING ERRCODE = '" PG_UNSAFE_SERVER "';"
    "  END IF;"
    " END;"
    " synchronous := (current_setting('synchronous_standby_names') <> '')::int;"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.put_name(b bigint[], n bytea)"
    " RETURNS void" FUNCTION "BEGIN"
    " INSERT INTO quorate.names SELECT key, owner, n FROM quorate.clusters"
    "  WHERE key = b[2] AND owner = b[3] AND NOT EXISTS (SELECT"
    "   FROM quorate.names WHERE key = b[2] AND owner = b[3] AND name = n)"
    "  ON CONFLICT (key) DO UPDATE SET owner = b[3], name = n;"
    "END $f$;"

    /* Whether a cluster's states hold a new cluster of this name. Its count of
     * states may be older than its first state. */
    "CREATE OR REPLACE FUNCTION quorate.precedes(c quorate.clusters, n bytea)"
    " RETURNS boolean" FUNCTION "BEGIN"
    " RETURN NOT EXISTS (SELECT FROM quorate.names"
    "   WHERE key = c.key AND owner = c.owner AND name <> n)"
    "  AND NOT EXISTS (SELECT FROM quorate.dismissals"
    "   WHERE key = c.key AND name = n AND seen = c.seen)"
    "  AND EXISTS (SELECT FROM quorate.states"
    "   WHERE key = c.key AND birth > 1);"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.dismiss(b bigint[], k bigint, n bytea)"
    " RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.server(b[1]);"
    " INSERT INTO quorate.dismissals SELECT key, n, seen"
    "  FROM quorate.clusters c"
    "  WHERE key = k OR (k = 0 AND quorate.precedes(c, n))"
    "  ON CONFLICT (key, name)"
    "  DO UPDATE SET seen = excluded.seen, dismissed = now();"
    "END $f$;"

    "CREATE OR REPLACE FUNCTION quorate.fence(b bigint[], k bigint, o bigint,"
    " g bigint, watched bigint, fresh bigint) RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.server(b[1]);"
    " PERFORM pg_advisory_xact_lock(k);"
    " UPDATE quorate.clusters SET owner = fresh, seen = now()"
    "  WHERE key = k AND owner = o AND generation = g AND beat = watched;"
    " IF FOUND THEN UPDATE quorate.names SET owner = fresh WHERE key = k;"
    " END IF;"
    "END $f$;",

    NULL,
};

static void put_step(struct buf *sql, const char *table,
                     const char *const *parts)
{
    buf_printf(sql,
               "IF NOT EXISTS (SELECT FROM pg_tables WHERE schemaname ="
               " 'quorate' AND tablename = '%s') THEN ",
               table);
    for (; *parts != NULL; parts++) {
        buf_put_bytes(sql, bytes_of_string(*parts));
    }
    buf_printf(sql, "END IF;");
}

/* Members start together, so the lock lets one of them do it. */
int pg_schema_migrate(struct pg_link *link, bool may_create, bool with_terms)
{
    static const char *const refusal[] = {
        "RAISE 'no schema' USING ERRCODE = '" PG_NO_SCHEMA "';", NULL};
    struct buf sql;
    int rv;

    buf_init(&sql, SQL_SIZE_MAX);
    buf_printf(&sql, "DO $m$ BEGIN PERFORM pg_advisory_xact_lock(7369, 1);");
    if (!may_create) {
        put_step(&sql, "version", refusal);
    }
    buf_printf(&sql, "IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname ="
                     " 'quorate') THEN CREATE SCHEMA quorate; END IF;");
    put_step(&sql, "version", version_1);
    put_step(&sql, "names", additions);
    put_step(&sql, "evicted", pg_step_eviction);
    put_step(&sql, "progress", pg_step_progress);
    put_step(&sql, "partition_support", pg_step_partitions);
    put_step(&sql, "mark_support", pg_step_marks);
    put_step(&sql, "leaders", pg_step_leaders);
    put_step(&sql, "short_write_support", pg_step_short_write);
    put_step(&sql, "origins", pg_step_origins);
    if (with_terms) {
        put_step(&sql, "terms", pg_step_terms);
    }
    buf_printf(&sql, "END $m$");
    buf_put_u8(&sql, 0);
    rv = buf_error(&sql) != 0
             ? ERR_NOMEM
             : pg_run(link, (const char *)sql.data, NULL, MIGRATION_SIZE, NULL);
    buf_close(&sql);
    return strcmp(link->code, PG_NO_SCHEMA) == 0 ? ERR_NOT_FOUND : rv;
}
