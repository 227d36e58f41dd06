/* SPDX-License-Identifier: Apache-2.0
 * The step of the schema by which a new node tells the original database from a
 * copy (takeover/origin.h). The rules of pg_schema.c apply.
 *
 * The marker is a row of `originals`. That table is unlogged, so a crash, a
 * standby and a copy of a running server's disk lack the row. A database that
 * was made from a template has another OID, and a row that was loaded from a
 * dump has another xmin. */
#include "store/postgres/pg_steps.h"

#include <stddef.h>

#define DATABASE \
    "(SELECT oid FROM pg_database WHERE datname = current_database())"

const char *const pg_step_origins[] = {
    "CREATE TABLE quorate.origins (key bigint PRIMARY KEY,"
    " owner bigint NOT NULL, address bigint NOT NULL,"
    " in_release boolean NOT NULL, stopped boolean NOT NULL,"
    " seen timestamptz NOT NULL);"

    "CREATE UNLOGGED TABLE IF NOT EXISTS quorate.originals ("
    " key bigint PRIMARY KEY, database oid NOT NULL, written text NOT NULL);",

    /* Its lock would stop all probes for as long as a dump runs. So a schema
     * that is in use gets these columns only with its first hold. */
    "CREATE OR REPLACE FUNCTION quorate.add_cutoff() RETURNS void" FUNCTION
    "BEGIN"
    " IF NOT EXISTS (SELECT FROM pg_attribute WHERE attname = 'cutoff_ms'"
    "  AND attrelid = 'quorate.work_holds'::regclass) THEN"
    "  ALTER TABLE quorate.work_holds ADD IF NOT EXISTS cutoff_ms bigint,"
    "   ADD IF NOT EXISTS cutoff_adopted bigint;"
    " END IF;"
    "END $f$;"

    "IF NOT EXISTS (SELECT FROM quorate.clusters) THEN"
    " PERFORM quorate.add_cutoff();"
    "END IF;"

    "CREATE OR REPLACE FUNCTION quorate.put_hold(k bigint, e bigint, o bigint,"
    " cutoff bigint) RETURNS void" FUNCTION "BEGIN"
    " PERFORM quorate.add_cutoff();"
    " INSERT INTO quorate.work_holds AS h VALUES (k, e, o, true, cutoff, o)"
    "  ON CONFLICT (key) DO UPDATE SET epoch = greatest(e, h.epoch + 1),"
    "   adopted = o, pending = true, cutoff_ms = cutoff, cutoff_adopted = o;"
    "END $f$;",

    "CREATE OR REPLACE FUNCTION quorate.is_original(k bigint)"
    " RETURNS boolean" FUNCTION "BEGIN"
    " RETURN EXISTS (SELECT FROM quorate.originals m WHERE m.key = k"
    "  AND m.database = " DATABASE " AND m.written = m.xmin::text);"
    "END $f$;",

    /* Follows a beat, a claim or a fence; pg_control.c fills `t`. */
    "CREATE OR REPLACE FUNCTION quorate.put_origin(t bigint[])"
    " RETURNS void" FUNCTION "DECLARE k bigint := t[1];"
    "BEGIN"
    " PERFORM FROM quorate.clusters WHERE key = k AND owner = t[2];"
    " IF NOT FOUND THEN RETURN; END IF;"
    " IF NOT quorate.is_original(k) THEN"
    "  IF t[7] > 0 THEN PERFORM quorate.put_hold(k, t[6], t[2], t[7]); END IF;"
    "  INSERT INTO quorate.originals VALUES (k, " DATABASE ", '')"
    "   ON CONFLICT (key) DO UPDATE SET database = excluded.database;"
    "  UPDATE quorate.originals SET written = xmin::text WHERE key = k;"
    " END IF;"
    " INSERT INTO quorate.origins"
    "  SELECT k, t[2], t[3], t[4] > 0, t[5] > 0, now() WHERE NOT EXISTS"
    "   (SELECT FROM quorate.origins WHERE key = k"
    "    AND seen > now() - interval '10 s' AND (owner, address, in_release,"
    "     stopped) = (t[2], t[3], t[4] > 0, t[5] > 0))"
    "  ON CONFLICT (key) DO UPDATE SET owner = t[2], address = t[3],"
    "   in_release = t[4] > 0, stopped = t[5] > 0, seen = now();"
    "END $f$;",

    "IF to_regclass('quorate.terms') IS NOT NULL THEN " IS_RIVAL "END IF;",

    NULL,
};
