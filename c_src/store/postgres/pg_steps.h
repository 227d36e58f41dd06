/* SPDX-License-Identifier: Apache-2.0
 * The later steps of the schema. Private to the files that define it. */
#ifndef QUORATE_STORE_POSTGRES_PG_STEPS_H
#define QUORATE_STORE_POSTGRES_PG_STEPS_H

#define FUNCTION                                                        \
    " LANGUAGE plpgsql SET enable_seqscan = off SET jit = off"          \
    " SET lock_timeout = '200ms' SET search_path = pg_catalog, pg_temp" \
    " AS $f$ "

/* Each write replaces a row, so autovacuum must run early and at full speed. */
#define VACUUM                                      \
    "autovacuum_vacuum_scale_factor = 0.02,"        \
    " autovacuum_vacuum_cost_delay = 0,"            \
    " toast.autovacuum_vacuum_scale_factor = 0.02," \
    " toast.autovacuum_vacuum_cost_delay = 0, toast_tuple_target = 8160"

/* The value or the patch of a row in quorate.write(). */
#define CONTENT(i)                              \
    "substr(contents, starts[" #i "]::int + 1," \
    " (starts[" #i " + 1] - starts[" #i "])::int)"

/* Whether a cluster holds a new one of this name even without states, since it
 * may have names, or a member has seen that the database has lost its states.
 * Its count of states may be older than its rows. The step of the origins
 * replaces the function of 0.13, which ignored such a loss. */
#define IS_RIVAL                                                               \
    "CREATE OR REPLACE FUNCTION quorate.is_rival(c quorate.clusters, n bytea)" \
    " RETURNS boolean" FUNCTION "BEGIN"                                        \
    " RETURN EXISTS (SELECT FROM quorate.names"                                \
    "  JOIN quorate.terms USING (key, owner)"                                  \
    "  WHERE key = c.key AND owner = c.owner AND generation = c.generation"    \
    "  AND name = n AND obstacle IN (1, 5)) AND NOT EXISTS"                    \
    "  (SELECT FROM quorate.states WHERE key = c.key AND birth > 1);"          \
    "END $f$;"

/* Parts of SQL, up to a NULL. */
extern const char *const pg_step_eviction[];
extern const char *const pg_step_progress[];
extern const char *const pg_step_partitions[];
extern const char *const pg_step_marks[];
extern const char *const pg_step_terms[];
extern const char *const pg_step_leaders[];
extern const char *const pg_step_origins[];     /* pg_origins.c */
extern const char *const pg_step_short_write[]; /* pg_short_write.c */

#endif
