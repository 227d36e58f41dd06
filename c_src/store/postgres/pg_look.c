/* SPDX-License-Identifier: Apache-2.0
 * The statement with which each probe ends: it reads the server's identity and
 * the rows of all clusters. It runs up to four times a second, and managed
 * services charge for the bytes. A column costs about 30 of them in each
 * answer, so the numbers come as lists in a few texts. */
#include "base/err.h"
#include "store/postgres/internal.h"
#include "store/postgres/pg_schema.h"

enum {
    COLUMN_SCHEMA,
    COLUMN_SERVER,
    COLUMN_CLUSTER,
    COLUMN_NAME,
    COLUMN_TERMS,
    COLUMN_WORK_HOLD, /* and the origin */
    COLUMN_LEADER,
};

/* Bits of COLUMN_SCHEMA: the steps that a schema may lack. */
enum { HAS_SUPPORT = 1, HAS_TERMS = 2, HAS_LEADERS = 4, HAS_ORIGINS = 8 };

/* clang-format off */
#define NUMBERS(list) " array_to_string(ARRAY[" list "]::bigint[], ' ', '')"
#define HAS(table) " (to_regclass('quorate." table "') IS NOT NULL)::int"

/* A commit that has waited for 3 s has no standby. More of them would use up
 * the server's connections. A missing table starts the migration. The
 * function comes first, since pg_stat_activity shows only the first 1 KiB. */
#define LOOK_SQL(columns, joins)                                             \
    "WITH s AS (SELECT * FROM quorate.server($1)) "                          \
    "SELECT" HAS("partition_support") " *" HAS("mark_support")               \
    " *" HAS("short_write_support")                                          \
    " + 2 *" HAS("terms") " + 4 *" HAS("leaders")                            \
    " + 8 *" HAS("origins") " v,"                                            \
    NUMBERS("s.system_id, s.timeline, s.synchronous,"                        \
        " (s.synchronous > 0 AND EXISTS (SELECT FROM pg_stat_activity"       \
        "  WHERE wait_event = 'SyncRep' AND usename = session_user"          \
        "  AND query_start < now() - interval '3 s'))::int") " s,"           \
    NUMBERS("c.key, c.cluster, c.owner, c.generation, c.beat,"               \
        " greatest(c.epoch, p.epoch), p.epoch, CASE WHEN"                    \
        "  p.generation = c.generation AND c.beat = 0 THEN p.beat END,"      \
        " c.states, c.elsewhere, c.merges_into,"                             \
        " greatest(0, extract(epoch FROM now() - c.seen) * 1000)::bigint,"   \
        " c.system_id, c.timeline, x.holds::int") " c, n.name n," columns    \
    " FROM s LEFT JOIN quorate.clusters c ON true"                           \
    " LEFT JOIN quorate.names n USING (key, owner)"                          \
    " LEFT JOIN quorate.progress p ON p.key = c.key" joins                   \
    " CROSS JOIN LATERAL"                                                    \
    "  (SELECT c.key <> $2 AND quorate.precedes(c, $4) AS holds) x"          \
    " ORDER BY c.key = $2 DESC, x.holds DESC, c.states DESC, c.seen LIMIT $3"

#define TERMS                                                                \
    NUMBERS("quorate.is_rival(c, $4)::int, t.epoch, t.obstacle, t.wait_ms,"  \
        " t.released::int, t.was_released::int, t.synchronous::int,"         \
        " t.restored_ms") " t"
#define JOIN_TERMS                                                           \
    " LEFT JOIN quorate.terms t ON t.key = c.key AND t.owner = c.owner"      \
    " AND t.generation = c.generation"

/* A leader of an earlier release beats without renewing the rows of `leaders`
 * or `origins`. A schema may get the two columns of the cutoff only with its
 * first hold; to_json() works without them. */
#define LEADERS(more) "," NUMBERS("h.epoch, h.adopted, h.pending::int,"      \
    " to_json(h) ->> 'cutoff_ms', to_json(h) ->> 'cutoff_adopted'" more)     \
    " h, l.place l"
#define JOIN_LEADERS                                                         \
    " LEFT JOIN quorate.work_holds h ON h.key = c.key"                       \
    " LEFT JOIN quorate.leaders l ON l.key = c.key AND l.owner = c.owner"    \
    " AND l.key <> $2 AND l.seen > c.seen - interval '20 s'"
#define ORIGINS LEADERS(", o.address, o.in_release::int, o.stopped::int")
#define JOIN_ORIGINS JOIN_LEADERS                                            \
    " LEFT JOIN quorate.origins o ON o.key = c.key AND o.owner = c.owner"    \
    " AND o.seen > c.seen - interval '20 s'"

#define LOOK_WITH(link, columns, joins)                                      \
    ((link)->has_terms ? LOOK_SQL(TERMS columns, JOIN_TERMS joins)           \
                       : LOOK_SQL(" NULL t" columns, joins))
/* clang-format on */

static const char *sql_for(const struct pg_link *link)
{
    if (link->has_origins) {
        return LOOK_WITH(link, ORIGINS, JOIN_ORIGINS);
    }
    return link->has_leaders ? LOOK_WITH(link, LEADERS(""), JOIN_LEADERS)
                             : LOOK_WITH(link, "", "");
}

/* Takes the next bigint of a list, as its 64 bits. A missing one is 0. */
static uint64_t take(struct bytes *list)
{
    bool is_negative = false;
    uint64_t number = 0;

    while (list->size > 0) {
        uint8_t byte = list->data[0];

        *list = bytes_of(list->data + 1, list->size - 1);
        if (byte == ' ') {
            break;
        }
        if (byte == '-') {
            is_negative = true;
        } else {
            number = 10 * number + (byte & 15U);
        }
    }
    return is_negative ? ~number + 1 : number;
}

static void take_cluster(struct bytes list, struct pg_cluster *row)
{
    row->key = take(&list);
    row->cluster = take(&list);
    row->owner = take(&list);
    row->generation = take(&list);
    row->beat = take(&list);
    row->epoch = take(&list);
    row->changed_epoch = take(&list);
    row->beat_at_deletion = take(&list);
    row->states = take(&list);
    row->elsewhere = take(&list);
    row->merges_into = take(&list);
    row->silent_ms = take(&list);
    row->server.system = take(&list);
    row->server.timeline = (uint32_t)take(&list);
    row->is_predecessor = take(&list) != 0;
}

static void take_terms(struct bytes list, struct pg_cluster *row)
{
    row->is_rival = take(&list) != 0;
    row->terms.epoch = take(&list);
    row->terms.obstacle = take(&list);
    row->terms.wait_ms = take(&list);
    row->terms.is_released = take(&list) != 0;
    row->terms.was_released = take(&list) != 0;
    row->terms.is_synchronous = take(&list) != 0;
    row->terms.restored_ms = take(&list);
}

static void take_hold_and_origin(struct bytes list, struct pg_cluster *row)
{
    row->work_hold.epoch = take(&list);
    row->work_hold.adopted = take(&list);
    row->work_hold.is_pending = take(&list) != 0;
    row->work_hold.cutoff_ms = take(&list);
    row->work_hold.cutoff_adopted = take(&list);
    row->origin.address = take(&list);
    row->origin.in_release = take(&list) != 0;
    row->origin.is_stopped = take(&list) != 0;
}

static void take_look(const struct pg_result *result, struct pg_probe *probe)
{
    struct bytes server = pg_bytes(result, 0, COLUMN_SERVER);

    probe->server.system = take(&server);
    probe->server.timeline = (uint32_t)take(&server);
    probe->server.is_synchronous = take(&server) != 0;
    probe->is_stalled = take(&server) != 0;
    for (int i = 0; i < PG_CLUSTERS_MAX; i++) {
        struct pg_cluster row = {.key = 0};

        take_cluster(pg_bytes(result, i, COLUMN_CLUSTER), &row);
        if (row.key == 0) {
            break;
        }
        take_terms(pg_bytes(result, i, COLUMN_TERMS), &row);
        take_hold_and_origin(pg_bytes(result, i, COLUMN_WORK_HOLD), &row);
        pg_copy_line(pg_bytes(result, i, COLUMN_NAME), row.name,
                     sizeof(row.name));
        pg_copy_line(pg_bytes(result, i, COLUMN_LEADER), row.leader,
                     sizeof(row.leader));
        probe->clusters[probe->count++] = row;
    }
}

bool pg_lacks_schema(const struct pg_link *link)
{
    return strcmp(link->code, "3F000") == 0 ||
           strcmp(link->code, "42P01") == 0 ||
           strcmp(link->code, PG_NO_FUNCTION) == 0;
}

/* Returns whether that changes the statement. */
static bool note_schema(struct pg_link *link, uint64_t bits)
{
    const char *was = sql_for(link);

    link->has_terms = (bits & HAS_TERMS) != 0;
    link->has_leaders = (bits & HAS_LEADERS) != 0;
    link->has_origins = link->has_leaders && (bits & HAS_ORIGINS) != 0;
    return sql_for(link) != was;
}

/* Reads the optional tables too, if they exist. */
static int read_clusters(struct pg_link *link, const struct pg_job *job,
                         struct pg_result **ret_result)
{
    struct pg_parameters parameters;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_number(&parameters, pg_known_version(&job->binding));
    pg_add_number(&parameters, job->binding.key);
    pg_add_number(&parameters, PG_CLUSTERS_MAX);
    (void)pg_add_bytes(&parameters, bytes_of_string(job->probe->name));
    rv = pg_run(link, sql_for(link), &parameters, 0, ret_result);
    if (pg_lacks_schema(link) && note_schema(link, 0)) {
        rv = pg_run(link, sql_for(link), &parameters, 0, ret_result);
    }
    if (rv == 0 &&
        note_schema(link, pg_number(*ret_result, 0, COLUMN_SCHEMA))) {
        libpq.clear(*ret_result);
        rv = pg_run(link, sql_for(link), &parameters, 0, ret_result);
    }
    pg_parameters_close(&parameters);
    return rv;
}

/* A role that may create nothing keeps working with the schema of 0.6.0. */
int pg_look(struct pg_link *link, const struct pg_job *job)
{
    struct pg_probe *probe = job->probe;
    struct pg_result *result = NULL;
    int rv = read_clusters(link, job, &result);
    bool must_migrate = pg_lacks_schema(link);
    bool should_migrate =
        rv == 0 && !link->may_not_create &&
        ((pg_number(result, 0, COLUMN_SCHEMA) & HAS_SUPPORT) == 0 ||
         !link->has_origins || (probe->wants_terms && !link->has_terms));

    if (must_migrate || should_migrate) {
        if (rv == 0) {
            libpq.clear(result);
        }
        rv = pg_schema_migrate(link, probe->may_create, probe->wants_terms);
        if (!must_migrate && strcmp(link->code, PG_NO_PRIVILEGE) == 0) {
            link->may_not_create = true;
            pg_copy_line(bytes_of_string("this role may not update the schema "
                                         "quorate; let it own the schema"),
                         link->warning, sizeof(link->warning));
            rv = 0;
        }
        rv = rv != 0 ? rv : read_clusters(link, job, &result);
    }
    if (rv == 0) {
        probe->has_terms = link->has_terms;
        probe->has_work_holds = link->has_origins;
        probe->address = link->address;
        take_look(result, probe);
        libpq.clear(result);
    }
    return rv;
}
