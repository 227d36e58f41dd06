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
