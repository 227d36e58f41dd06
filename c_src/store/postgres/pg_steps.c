/* SPDX-License-Identifier: Apache-2.0
 * The steps of the schema for evicted sandboxes, for noticing losses, for
 * partitioned tables, and for takeovers. The rules of pg_schema.c apply: a
 * released step never changes. */
#include "store/postgres/pg_steps.h"

#include "registry/job_marks.h"
#include "store/postgres/pg_schema.h"

#include <stddef.h>

#define OWN " e.key = b[2] AND e.owner = b[3]"

/* Added like `names`. The rows belong to an owner, since only that cluster's
 * log counts them. A tombstone has the alarm -1. Each index has a condition, so
 * that no plan from the time of an empty table uses it for another order. */
const char *const pg_step_eviction[] = {
    "CREATE TABLE quorate.evicted ("
    " key bigint NOT NULL, owner bigint NOT NULL, version bigint NOT NULL,"
    " alarm bigint NOT NULL, bucket smallint NOT NULL, id bytea NOT NULL,"
    " item bytea NOT NULL CHECK (item <> ''), PRIMARY KEY (key, owner, id))"
    " WITH (fillfactor = 90, " VACUUM ");"
    "CREATE INDEX evicted_buckets ON quorate.evicted (key, owner, bucket, id)"
    " WHERE bucket <> -1;"
    "CREATE INDEX evicted_alarms ON quorate.evicted (key, owner, alarm, id)"
    " WHERE alarm NOT IN (0, -1);"
    "CREATE INDEX evicted_tombstones ON quorate.evicted (version)"
    " WHERE alarm < 0;",

    /* The tombstone that would refuse an entry below the horizon may be gone.
     */
    "CREATE FUNCTION quorate.put_evicted(b bigint[], ids bytea[],"
    " buckets bigint[], versions bigint[], alarms bigint[], items bytea[])"
    " RETURNS void" FUNCTION "DECLARE h bigint := quorate.enter(b, true);"
    "BEGIN"
    " IF EXISTS (SELECT FROM unnest(versions, alarms) u (v, a)"
    "  WHERE v < h AND a >= 0) THEN"
    "  RAISE 'an entry is below the horizon'"
    "  USING ERRCODE = '" PG_OUTDATED_BINDING "';"
    " END IF;"
    " INSERT INTO quorate.evicted AS e"
    "  SELECT DISTINCT ON (i) b[2], b[3], v, a, n, i, t"
    "  FROM unnest(ids, buckets, versions, alarms, items) u (i, n, v, a, t)"
    "  ORDER BY i, v DESC, a ON CONFLICT (key, owner, id) DO UPDATE"
    "  SET version = excluded.version, alarm = excluded.alarm,"
    "   item = excluded.item"
    "  WHERE (e.version, e.alarm < 0) <= (excluded.version, excluded.alarm < "
    "0);"
    "END $f$;"

    /* One row for each id; with `compares` also the entry of its state. */
    "CREATE FUNCTION quorate.find_evicted(b bigint[], ids bytea[],"
    " compares bigint) RETURNS TABLE (o_item bytea, o_entry bytea)"
    " SET plan_cache_mode = force_generic_plan" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " RETURN QUERY SELECT (SELECT e.item FROM quorate.evicted e"
    "   WHERE" OWN " AND e.id = u.i),"
    "  CASE WHEN compares > 0 THEN (SELECT s.entry FROM quorate.states s"
    "   WHERE s.key = b[2] AND s.id = u.i) END"
    "  FROM unnest(ids) WITH ORDINALITY u (i, n) ORDER BY u.n;"
    "END $f$;",

    /* `how` is an enum pg_order. An item counts with its size in a block. */
    "CREATE FUNCTION quorate.scan_evicted(b bigint[], low bytea, high bytea,"
    " how bigint, n bigint, until bigint, most bigint, size bigint)"
    " RETURNS SETOF bytea SET enable_sort = off" FUNCTION
    "DECLARE c refcursor; t bytea;"
    "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " IF how = 0 THEN OPEN c FOR SELECT e.item FROM quorate.evicted e"
    "  WHERE" OWN " AND e.id BETWEEN low AND high ORDER BY e.id;"
    " ELSIF how = 1 THEN OPEN c FOR SELECT e.item FROM quorate.evicted e"
    "  WHERE" OWN " AND e.bucket <> -1 AND (e.bucket, e.id) >= (n, low)"
    "  AND e.bucket <= n AND e.id <= high ORDER BY e.bucket, e.id;"
    " ELSE OPEN c FOR SELECT e.item FROM quorate.evicted e"
    "  WHERE" OWN " AND e.alarm NOT IN (0, -1) AND (e.alarm, e.id) >= (n, low)"
    "  AND e.alarm <= until ORDER BY e.alarm, e.id;"
    " END IF;"
    " WHILE most > 0 AND size > 0 LOOP"
    "  FETCH c INTO t;"
    "  EXIT WHEN NOT FOUND;"
    "  RETURN NEXT t;"
    "  most := most - 1; size := size - 4 - length(t);"
    " END LOOP;"
    "END $f$;"

    "CREATE FUNCTION quorate.list_with_items(b bigint[], after bytea,"
    " most bigint) RETURNS TABLE (id bytea, entry bytea, record bytea,"
    " item bytea, in_doubt boolean)" FUNCTION "BEGIN"
    " RETURN QUERY SELECT o_id, o_entry, o_record, (SELECT e.item"
    "   FROM quorate.evicted e WHERE" OWN " AND e.id = o_id), o_in_doubt"
    "  FROM quorate.list(b, after, most) ORDER BY o_id;"
    "END $f$;",

    /* Removes tombstones as quorate.beat() does, and some rows of a former
     * owner, or of a cluster that was dropped. */
    "CREATE FUNCTION quorate.prune_evicted(b bigint[]) RETURNS void"
    " SET enable_sort = off SET enable_bitmapscan = off" FUNCTION
    "DECLARE h bigint := quorate.enter(b, true);"
    " k bigint := 1::bigint << 63; o bigint := k;"
    "BEGIN"
    " DELETE FROM quorate.evicted WHERE ctid = ANY (ARRAY("
    "  SELECT ctid FROM quorate.evicted WHERE alarm < 0 AND version < h"
    "  AND key + 0 = b[2] LIMIT 10000 FOR UPDATE SKIP LOCKED));"
    " LOOP"
    "  SELECT key, owner INTO k, o FROM quorate.evicted"
    "   WHERE (key, owner) > (k, o) ORDER BY key, owner LIMIT 1;"
    "  IF NOT FOUND THEN RETURN; END IF;"
    "  EXIT WHEN (k = b[2] AND o <> b[3]) OR"
    "   NOT (EXISTS (SELECT FROM quorate.clusters WHERE key = k) OR"
    "    EXISTS (SELECT FROM quorate.states WHERE key = k));"
    " END LOOP;"
    " DELETE FROM quorate.evicted WHERE ctid = ANY (ARRAY("
    "  SELECT ctid FROM quorate.evicted WHERE key = k AND owner = o"
    "  LIMIT 5000 FOR UPDATE SKIP LOCKED));"
    "END $f$;",

    NULL,
};

/* Added like `names`. `progress` is not a part of `clusters`, whose row each
 * statement reads. Each statement locks these two rows last, against deadlocks.
 */
const char *const pg_step_progress[] = {
    /* Writes queue behind the lock that a new trigger waits for. */
    "PERFORM set_config('lock_timeout', '2s', true);"

    /* `generation` and `beat` are those of the last deletion by a person. */
    "CREATE TABLE quorate.progress ("
    " key bigint PRIMARY KEY REFERENCES quorate.clusters ON DELETE CASCADE,"
    " epoch bigint NOT NULL DEFAULT 0, generation bigint NOT NULL DEFAULT 0,"
    " beat bigint NOT NULL DEFAULT 0) WITH (" VACUUM ");"

    /* These two follow a function that has checked the binding. */
    "CREATE FUNCTION quorate.advance(b bigint[], e bigint)"
    " RETURNS void" FUNCTION "BEGIN"
    " INSERT INTO quorate.progress AS p VALUES (b[2], e)"
    "  ON CONFLICT (key) DO UPDATE SET epoch = e WHERE p.epoch < e;"
    "END $f$;"

    "CREATE FUNCTION quorate.raise_beat(b bigint[], OUT raised bigint)" FUNCTION
    "BEGIN"
    " UPDATE quorate.clusters SET beat = beat + 1 WHERE key = b[2]"
    "  AND beat >= b[8] RETURNING beat INTO raised;"
    " IF NOT FOUND THEN"
    "  RAISE 'the database is not the one that the log names'"
    "  USING ERRCODE = '" PG_OUTDATED_BINDING "';"
    " END IF;"
    "END $f$;",

    /* As quorate.put_evicted(), but a late entry of an earlier sandbox is left
     * out. It would take the place of an item that a person has deleted. */
    "CREATE FUNCTION quorate.put_items(b bigint[], ids bytea[],"
    " buckets bigint[], versions bigint[], alarms bigint[], items bytea[])"
    " RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.put_evicted(b, array_agg(u.i), array_agg(u.n),"
    "   array_agg(u.v), array_agg(u.a), array_agg(u.t))"
    "  FROM unnest(ids, buckets, versions, alarms, items) u (i, n, v, a, t)"
    "  WHERE u.a < 0 OR u.v >= coalesce((SELECT s.birth FROM quorate.states s"
    "   WHERE s.key = b[2] AND s.id = u.i), 0);"
    "END $f$;",

    /* As quorate.find_evicted(), but an id without an entry always gets the
     * entry of its state. */
    "CREATE FUNCTION quorate.find_with_rows(b bigint[], ids bytea[],"
    " compares bigint) RETURNS TABLE (o_item bytea, o_entry bytea)"
    " SET plan_cache_mode = force_generic_plan" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " RETURN QUERY SELECT f.item,"
    "  CASE WHEN compares > 0 OR coalesce(f.alarm, -1) < 0 THEN (SELECT s.entry"
    "   FROM quorate.states s WHERE s.key = b[2] AND s.id = u.i) END"
    "  FROM unnest(ids) WITH ORDINALITY u (i, n) LEFT JOIN LATERAL"
    "   (SELECT e.item, e.alarm FROM quorate.evicted e"
    "    WHERE" OWN " AND e.id = u.i OFFSET 0) f ON true ORDER BY u.n;"
    "END $f$;",

    /* Members delete only tombstones, and the rows of a merged cluster. After
     * any other deletion, the beat 0 has all statements refused until the
     * leader has begun a new generation. */
    "CREATE FUNCTION quorate.note_deletion() RETURNS trigger"
    " SECURITY DEFINER" FUNCTION "DECLARE keys bigint[]; c record;"
    "BEGIN"
    " IF TG_OP = 'TRUNCATE' THEN"
    "  keys := ARRAY(SELECT key FROM quorate.clusters);"
    " ELSE"
    "  keys := ARRAY(SELECT DISTINCT key FROM gone WHERE birth > 1);"
    " END IF;"
    " PERFORM set_config('lock_timeout', '10s', true);"
    " FOR c IN SELECT key, generation, beat FROM quorate.clusters"
    "  WHERE key = ANY (keys) AND beat > 0 AND merges_into = 0"
    "  FOR NO KEY UPDATE LOOP"
    "  UPDATE quorate.clusters SET beat = 0 WHERE key = c.key;"
    "  INSERT INTO quorate.progress VALUES (c.key, 0, c.generation, c.beat)"
    "   ON CONFLICT (key)"
    "   DO UPDATE SET generation = c.generation, beat = c.beat;"
    " END LOOP;"
    " RETURN NULL;"
    "END $f$;"

    "CREATE TRIGGER deleted AFTER DELETE ON quorate.states"
    " REFERENCING OLD TABLE AS gone"
    " FOR EACH STATEMENT EXECUTE FUNCTION quorate.note_deletion();"
    "CREATE TRIGGER truncated AFTER TRUNCATE ON quorate.states"
    " FOR EACH STATEMENT EXECUTE FUNCTION quorate.note_deletion();",

    NULL,
};

#define IS_MARKED " position('" JOB_MARK_KEY "'::bytea IN item) > 0"

/* Finds the entries whose options may have a mark (registry/job_marks.h). The
 * table has no rows. Building the index blocks evictions, so that of a large
 * table is left to its operator. */
const char *const pg_step_marks[] = {
    "CREATE TABLE quorate.mark_support ();"

    "IF NOT EXISTS (SELECT FROM quorate.evicted OFFSET 2000000) THEN"
    " CREATE INDEX IF NOT EXISTS evicted_marks"
    "  ON quorate.evicted (key, owner, id) WHERE" IS_MARKED ";"
    "END IF;"

    /* As quorate.scan_evicted(). */
    "CREATE OR REPLACE FUNCTION quorate.scan_marked(b bigint[], low bytea, "
    "high bytea,"
    " most bigint, size bigint) RETURNS SETOF bytea"
    " SET enable_sort = off" FUNCTION "DECLARE c refcursor; t bytea;"
    "BEGIN"
    " PERFORM quorate.enter(b, false);"
    " OPEN c FOR SELECT item FROM quorate.evicted e WHERE" OWN
    "  AND e.id BETWEEN low AND high AND" IS_MARKED " ORDER BY e.id;"
    " WHILE most > 0 AND size > 0 LOOP"
    "  FETCH c INTO t;"
    "  EXIT WHEN NOT FOUND;"
    "  RETURN NEXT t;"
    "  most := most - 1; size := size - 4 - length(t);"
    " END LOOP;"
    "END $f$;",

    NULL,
};

/* Deletes the first rows of a table that aren't locked. Needs a record `r`. */
#define DELETE_SOME(table, where_and_limit)                  \
    " FOR r IN SELECT part, array_agg(place) AS places FROM" \
    "  (SELECT tableoid AS part, ctid AS place FROM " table  \
    "   WHERE " where_and_limit " FOR UPDATE SKIP LOCKED) f" \
    "  GROUP BY part LOOP"                                   \
    "  DELETE FROM " table " WHERE ctid = ANY (r.places)"    \
    "   AND tableoid = r.part;"                              \
    " END LOOP;"

/* A ctid is unique only within one partition. So this replaces the functions
 * that find rows by it, which now also compare the tableoid. That keeps their
 * plans, and earlier releases call them as before. The table is only a mark. */
/* clang-format off */
const char *const pg_step_partitions[] = {
    "CREATE TABLE quorate.partition_support ();"

    "CREATE OR REPLACE FUNCTION quorate.write(b bigint[], fresh bigint,"
    " ids bytea[], revisions bigint[], births bigint[], loggeds bigint[],"
    " flags bigint[], records bytea[], entries bytea[], starts bigint[],"
    " contents bytea)"
    " RETURNS text SET plan_cache_mode = force_generic_plan" FUNCTION
    "DECLARE k bigint := b[2]; h bigint := quorate.enter(b, true);"
    " done int[] := array_fill(0, ARRAY[cardinality(ids)]); n int;"
    "BEGIN"
    " FOR n IN UPDATE quorate.states s SET revision = fresh, birth = births[i],"
    "   logged = loggeds[i], in_doubt = flags[i] & 1 > 0, record = records[i],"
    "   entry = CASE WHEN flags[i] & 2 > 0 THEN entries[i] ELSE s.entry END,"
    "   value = CASE WHEN flags[i] & 4 > 0 THEN " CONTENT(i) " ELSE s.value END"
    "  FROM generate_series(1, cardinality(ids)) i,"
    "   LATERAL (SELECT o.tableoid AS part, o.ctid AS place"
    "    FROM quorate.states o WHERE o.key = k AND o.id = ids[i] OFFSET 0) f"
    "  WHERE s.ctid = f.place AND s.tableoid = f.part"
    "  AND s.revision = revisions[i] RETURNING i LOOP"
    "  done[n] := 1;"
    " END LOOP;"
    " FOR n IN 1 .. cardinality(ids) LOOP"
    "  IF revisions[n] = 0 AND loggeds[n] >= h THEN"
    "   INSERT INTO quorate.states VALUES (k, fresh, births[n], loggeds[n],"
    "    flags[n] & 1 > 0, ids[n], records[n], entries[n], " CONTENT(n) ")"
    "    ON CONFLICT DO NOTHING;"
    "   done[n] := FOUND::int;"
    "  END IF;"
    "  CONTINUE WHEN flags[n] < 8 OR done[n] = 0;"
    "  IF flags[n] & 8 > 0 THEN"
    "   DELETE FROM quorate.patches p WHERE p.key = k AND p.id = ids[n];"
    "  ELSE"
    "   INSERT INTO quorate.patches"
    "    VALUES (k, flags[n] >> 4, ids[n], " CONTENT(n) ");"
    "  END IF;"
    " END LOOP;"
    " RETURN array_to_string(done, '');"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.beat(b bigint[], e bigint,"
    " stored bigint, others bigint, target bigint, next_horizon bigint)"
    " RETURNS void" FUNCTION
    "DECLARE h bigint := quorate.enter(b, true); r record;"
    "BEGIN"
    DELETE_SOME("quorate.states",
                "birth = 0 AND key + 0 = b[2] AND logged < h LIMIT 10000")
    " UPDATE quorate.clusters SET beat = beat + 1, epoch = greatest(epoch, e),"
    "  states = stored, elsewhere = others, merges_into = target, seen = now(),"
    "  horizon = greatest(horizon, next_horizon) WHERE key = b[2];"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.prune_evicted(b bigint[]) RETURNS void"
    " SET enable_sort = off SET enable_bitmapscan = off" FUNCTION
    "DECLARE h bigint := quorate.enter(b, true); r record;"
    " k bigint := 1::bigint << 63; o bigint := k;"
    "BEGIN"
    DELETE_SOME("quorate.evicted",
                "alarm < 0 AND version < h AND key + 0 = b[2] LIMIT 10000")
    " LOOP"
    "  SELECT key, owner INTO k, o FROM quorate.evicted"
    "   WHERE (key, owner) > (k, o) ORDER BY key, owner LIMIT 1;"
    "  IF NOT FOUND THEN RETURN; END IF;"
    "  EXIT WHEN (k = b[2] AND o <> b[3]) OR"
    "   NOT (EXISTS (SELECT FROM quorate.clusters WHERE key = k) OR"
    "    EXISTS (SELECT FROM quorate.states WHERE key = k));"
    " END LOOP;"
    DELETE_SOME("quorate.evicted", "key = k AND owner = o LIMIT 5000")
    "END $f$;",

    NULL,
};

/* Added like `names`. The columns are those of struct pg_terms, and the numbers
 * of obstacles those of enum pg_obstacle. */
const char *const pg_step_terms[] = {
    "PERFORM set_config('lock_timeout', '2s', true);"

    "CREATE TABLE quorate.terms ("
    " key bigint PRIMARY KEY REFERENCES quorate.clusters ON DELETE CASCADE,"
    " owner bigint NOT NULL, generation bigint NOT NULL, epoch bigint NOT NULL,"
    " obstacle bigint NOT NULL, wait_ms bigint NOT NULL,"
    " released boolean NOT NULL, synchronous boolean NOT NULL,"
    " restored_ms bigint NOT NULL, was_released boolean NOT NULL DEFAULT false)"
    " WITH (" VACUUM ");",

    IS_RIVAL

    /* The lock lasts until the statement has stored the name and the terms. */
    "CREATE FUNCTION quorate.claim_first(b bigint[], own bigint, former bigint,"
    " e bigint, n bytea) RETURNS void" FUNCTION "BEGIN"
    " PERFORM pg_advisory_xact_lock(7369, 2);"
    " IF EXISTS (SELECT FROM quorate.clusters WHERE key = b[2]) OR"
    "  NOT EXISTS (SELECT FROM quorate.clusters c"
    "   WHERE quorate.precedes(c, n) OR quorate.is_rival(c, n)) THEN"
    "  PERFORM quorate.claim(b, own, former, e);"
    " END IF;"
    "END $f$;",

    /* Follows a beat or a claim. Members rely on the recorded wait, so it
     * shrinks only by the time that has passed since the previous beat. */
    "CREATE FUNCTION quorate.put_terms(b bigint[], t bigint[])"
    " RETURNS void" FUNCTION "DECLARE passed bigint;"
    "BEGIN"
    " SELECT CASE WHEN beat = t[7] + 1 THEN t[8] ELSE 0 END INTO passed"
    "  FROM quorate.clusters"
    "  WHERE key = b[2] AND owner = b[3] AND generation = b[4];"
    " IF NOT FOUND THEN RETURN; END IF;"
    " INSERT INTO quorate.terms AS o VALUES (b[2], b[3], b[4], t[1], t[2],"
    "   t[3], t[4] > 0, t[5] > 0, t[6]) ON CONFLICT (key) DO UPDATE"
    "  SET owner = b[3], generation = b[4], epoch = t[1], obstacle = t[2],"
    "   wait_ms = greatest(t[3],"
    "    CASE WHEN o.owner = b[3] THEN o.wait_ms - passed END),"
    "   released = t[4] > 0, synchronous = t[5] > 0, restored_ms = t[6]"
    "  WHERE o.owner <> b[3] OR o.generation <> b[4] OR o.epoch <= t[1];"
    "END $f$;",

    /* The terms pass to the fresh owner, since it may be lost before its claim.
     * Without the release, others leave it time for that claim. */
    "CREATE FUNCTION quorate.succeed(b bigint[], k bigint, o bigint, g bigint,"
    " watched bigint, fresh bigint, system bigint, line bigint)"
    " RETURNS void" FUNCTION "DECLARE s record;"
    "BEGIN"
    " s := quorate.server(b[1]);"
    " IF s.system_id <> system OR s.timeline <> line THEN RETURN; END IF;"
    " PERFORM pg_advisory_xact_lock(k);"
    " PERFORM FROM quorate.terms WHERE key = k AND owner = o"
    "  AND generation = g AND obstacle = 1 FOR UPDATE;"
    " IF NOT FOUND THEN RETURN; END IF;"
    " PERFORM quorate.fence(b, k, o, g, watched, fresh);"
    " UPDATE quorate.terms SET owner = fresh, released = false,"
    "  was_released = released WHERE key = k AND EXISTS (SELECT FROM quorate.clusters"
    "   WHERE key = k AND owner = fresh);"
    "END $f$;"

    "CREATE FUNCTION quorate.put_objection(b bigint[], k bigint, o bigint,"
    " g bigint) RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.server(b[1]);"
    " UPDATE quorate.terms SET obstacle = 5"
    "  WHERE key = k AND owner = o AND generation = g;"
    "END $f$;",

    NULL,
};
/* clang-format on */

/* Added like `names`. A hold has no owner, since it must outlive takeovers. It
 * may also precede the row of its cluster. */
const char *const pg_step_leaders[] = {
    "CREATE TABLE quorate.leaders ("
    " key bigint PRIMARY KEY,"
    " owner bigint NOT NULL, place bytea NOT NULL, seen timestamptz NOT NULL);"

    "CREATE TABLE IF NOT EXISTS quorate.work_holds (key bigint PRIMARY KEY,"
    " epoch bigint NOT NULL, adopted bigint NOT NULL,"
    " pending boolean NOT NULL);",

    /* Follows a beat, which has checked the binding. */
    "CREATE OR REPLACE FUNCTION quorate.put_leader(b bigint[], p bytea)"
    " RETURNS void" FUNCTION "BEGIN"
    " INSERT INTO quorate.leaders SELECT b[2], b[3], p, now()"
    "  WHERE NOT EXISTS (SELECT FROM quorate.leaders WHERE key = b[2]"
    "   AND owner = b[3] AND place = p AND seen > now() - interval '10 s')"
    "  ON CONFLICT (key) DO UPDATE SET owner = b[3], place = p, seen = now();"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.hold_work(b bigint[], k bigint,"
    " e bigint, o bigint) RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.server(b[1]);"
    " INSERT INTO quorate.work_holds AS h VALUES (k, e, o, true)"
    "  ON CONFLICT (key) DO UPDATE"
    "  SET epoch = greatest(e, h.epoch + 1), adopted = o, pending = true;"
    "END $f$;"

    "CREATE OR REPLACE FUNCTION quorate.end_work_hold(b bigint[], e bigint)"
    " RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.enter(b, true);"
    " UPDATE quorate.work_holds SET pending = false"
    "  WHERE key = b[2] AND epoch = e;"
    "END $f$;",

    NULL,
};
