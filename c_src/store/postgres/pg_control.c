/* SPDX-License-Identifier: Apache-2.0
 * The statements about the server and about whole clusters. */
#include "base/ensure.h"
#include "base/err.h"
#include "store/postgres/internal.h"
#include "store/postgres/pg_schema.h"

#include <stdio.h>

enum {
    LOCK_ATTEMPTS_MAX = 4,
    ACTION_SIZE_MAX = 512, /* of its statement */
    LIST_ROWS_MAX = 400,   /* of the greatest size, they fit into an answer */
    SET_ASIDE_SIZE = 64 * 1024 * 1024, /* for its time limit */
};

int pg_run_locking(struct pg_link *link, const char *sql,
                   const struct pg_parameters *parameters, uint64_t key,
                   struct pg_result **ret_result)
{
    int rv = pg_run(link, sql, parameters, 0, ret_result);

    for (int i = 1;
         i < LOCK_ATTEMPTS_MAX && strcmp(link->code, PG_LOCK_TIMEOUT) == 0;
         i++) {
        struct pg_parameters blocked;

        pg_parameters_init(&blocked);
        pg_add_number(&blocked, key);
        rv = pg_run(link, "SELECT quorate.unblock($1)", &blocked, 0, NULL);
        pg_parameters_close(&blocked);
        if (rv != ERR_CLOSED) {
            rv = pg_run(link, sql, parameters, 0, ret_result);
        }
    }
    return rv;
}

#define CLAIM_SQL \
    "SELECT quorate.claim($1, $2, $3, $4), quorate.put_name($1, $5)"
#define FIRST_CLAIM_SQL \
    "SELECT quorate.claim_first($1, $2, $3, $4, $5), quorate.put_name($1, $5)"
/* A person who deletes states sets the beat to 0. A beat that has waited for
 * that transaction would make it 1, which looks like lost commits. So it fails
 * unless it ends above the known beat. The names of the columns are short,
 * because the server sends them with each answer. */
#define BEAT_SQL                                       \
    "SELECT quorate.prune_evicted($1) p,"              \
    " quorate.beat($1, $2, $3, $4, $5, $6) b,"         \
    " quorate.enter($1[1:7] || ($1[8] + 1), false) e," \
    " quorate.put_name($1, $7) n"
#define LEADER_SQL ", quorate.put_leader($1, $8) l"

static void add_array(struct pg_parameters *parameters, const uint64_t *numbers,
                      size_t count)
{
    struct buf *array = pg_add_numbers(parameters, count);

    for (size_t i = 0; i < count; i++) {
        pg_put_number(array, numbers[i]);
    }
}

/* In the order that quorate.put_terms() expects. False: there are none. */
static bool add_terms(struct pg_parameters *parameters,
                      const struct pg_probe *probe)
{
    const struct pg_terms *terms = &probe->subject.terms;
    const uint64_t numbers[] = {terms->epoch,          terms->obstacle,
                                terms->wait_ms,        terms->is_released,
                                terms->is_synchronous, terms->restored_ms,
                                probe->subject.beat,   probe->passed_ms};

    if (terms->wait_ms == 0) {
        return false;
    }
    add_array(parameters, numbers, sizeof(numbers) / sizeof(numbers[0]));
    return true;
}

/* Adds the parameters of a beat, and returns its statement. */
static const char *add_beat(const struct pg_link *link,
                            struct pg_parameters *parameters,
                            const struct pg_probe *probe)
{
    pg_add_number(parameters, probe->subject.epoch);
    pg_add_number(parameters, probe->subject.states);
    pg_add_number(parameters, probe->subject.elsewhere);
    pg_add_number(parameters, probe->subject.merges_into);
    pg_add_number(parameters, probe->horizon);
    (void)pg_add_bytes(parameters, bytes_of_string(probe->name));
    if (!link->has_leaders || probe->leader == NULL) {
        return add_terms(parameters, probe) ? BEAT_SQL
                   ", quorate.put_terms($1, $8) t"
                                            : BEAT_SQL;
    }
    (void)pg_add_bytes(parameters, bytes_of_string(probe->leader));
    return add_terms(parameters, probe) ? BEAT_SQL LEADER_SQL
               ", quorate.put_terms($1, $9) t"
                                        : BEAT_SQL LEADER_SQL;
}

/* Adds the parameters of an action about a row that may be another cluster's,
 * and returns its statement. */
static const char *add_subject(struct pg_parameters *parameters,
                               const struct pg_probe *probe)
{
    const struct pg_cluster *subject = &probe->subject;

    pg_add_number(parameters, subject->key);
    pg_add_number(parameters, subject->owner);
    if (probe->action == PG_ACTION_DROP) {
        return "SELECT quorate.drop($1, $2, $3)";
    }
    pg_add_number(parameters, subject->generation);
    if (probe->action == PG_ACTION_OBJECT) {
        return "SELECT quorate.put_objection($1, $2, $3, $4)";
    }
    pg_add_number(parameters, subject->beat);
    pg_add_number(parameters, probe->new_owner);
    if (probe->action == PG_ACTION_FENCE) {
        return "SELECT quorate.fence($1, $2, $3, $4, $5, $6)";
    }
    ensure(probe->action == PG_ACTION_SUCCEED);
    pg_add_number(parameters, subject->server.system);
    pg_add_number(parameters, subject->server.timeline);
    return "SELECT quorate.succeed($1, $2, $3, $4, $5, $6, $7, $8)";
}

/* Adds the parameters of a hold, and returns its statement. */
static const char *add_hold(struct pg_parameters *parameters,
                            const struct pg_cluster *subject)
{
    pg_add_number(parameters, subject->key);
    pg_add_number(parameters, subject->work_hold.epoch);
    pg_add_number(parameters, subject->work_hold.adopted);
    pg_add_number(parameters, subject->work_hold.cutoff_ms);
    return "SELECT quorate.put_hold($2, $3, $4, $5)"
           " FROM quorate.server(($1::bigint[])[1])";
}

static bool is_fence(const struct pg_probe *probe)
{
    return probe->action == PG_ACTION_FENCE ||
           probe->action == PG_ACTION_SUCCEED;
}

/* Adds the parameter of quorate.put_origin(). */
static void add_origin(const struct pg_link *link,
                       struct pg_parameters *parameters,
                       const struct pg_job *job)
{
    const struct pg_probe *probe = job->probe;
    const uint64_t numbers[] = {
        is_fence(probe) ? probe->subject.key : job->binding.key,
        is_fence(probe) ? probe->new_owner : job->binding.owner,
        link->address,
        probe->in_release,
        probe->is_stopped,
        probe->unless_original.epoch,
        probe->unless_original.cutoff_ms};

    add_array(parameters, numbers, sizeof(numbers) / sizeof(numbers[0]));
}

static int act(struct pg_link *link, const struct pg_job *job)
{
    const struct pg_probe *probe = job->probe;
    const struct pg_cluster *subject = &probe->subject;
    struct pg_parameters parameters;
    uint64_t key = job->binding.key;
    char with_origin[ACTION_SIZE_MAX];
    const char *sql;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    if (probe->action == PG_ACTION_CLAIM) {
        pg_add_number(&parameters, subject->cluster);
        pg_add_number(&parameters, probe->former_owner);
        pg_add_number(&parameters, subject->epoch);
        (void)pg_add_bytes(&parameters, bytes_of_string(probe->name));
        if (!add_terms(&parameters, probe)) {
            sql = CLAIM_SQL;
        } else if (probe->must_be_first) {
            sql = FIRST_CLAIM_SQL ", quorate.put_terms($1, $6)";
        } else {
            sql = CLAIM_SQL ", quorate.put_terms($1, $6)";
        }
    } else if (probe->action == PG_ACTION_BEAT) {
        sql = add_beat(link, &parameters, probe);
    } else if (probe->action == PG_ACTION_HOLD_WORK) {
        sql = add_hold(&parameters, subject);
    } else if (probe->action == PG_ACTION_END_HOLD) {
        sql = "SELECT quorate.end_work_hold($1, $2)";
        pg_add_number(&parameters, subject->work_hold.epoch);
    } else if (probe->action == PG_ACTION_DISMISS) {
        sql = "SELECT quorate.dismiss($1, $2, $3)";
        pg_add_number(&parameters, probe->dismissed);
        (void)pg_add_bytes(&parameters, bytes_of_string(probe->name));
    } else {
        sql = add_subject(&parameters, probe);
        key = probe->action == PG_ACTION_DROP ? key : subject->key;
    }
    if (link->has_origins &&
        (is_fence(probe) || probe->action == PG_ACTION_CLAIM ||
         probe->action == PG_ACTION_BEAT)) {
        add_origin(link, &parameters, job);
        ensure(snprintf(with_origin, sizeof(with_origin),
                        "%s, quorate.put_origin($%d) o", sql,
                        parameters.count) < ACTION_SIZE_MAX);
        sql = with_origin;
    }
    rv = pg_run_locking(link, sql, &parameters, key, NULL);
    pg_parameters_close(&parameters);
    return rv;
}

/* The look shows why a binding was refused. A full disk still serves reads. */
static int act_and_look(struct pg_link *link, struct pg_job *job)
{
    if (job->probe->reconnects) {
        pg_disconnect(link);
    }
    if (job->probe->action != PG_ACTION_NONE) {
        int rv = act(link, job);

        job->probe->has_acted = rv == 0;
        job->probe->may_not_alter = job->probe->action == PG_ACTION_HOLD_WORK &&
                                    strcmp(link->code, PG_NO_PRIVILEGE) == 0;
        if (rv == ERR_CLOSED || (rv == ERR_STORE && !pg_lacks_schema(link) &&
                                 !job->probe->may_not_alter)) {
            return rv;
        }
    }
    return pg_look(link, job);
}

/* Members of all releases share the functions, which lack two of these
 * columns. */
static const char find_rows_sql[] =
    "SELECT s.id, s.entry, s.record, (SELECT e.item FROM quorate.evicted e"
    "  WHERE e.key = b[2] AND e.owner = b[3] AND e.id = u.i), s.in_doubt"
    " FROM (SELECT $1::bigint[] AS b, quorate.enter($1, false) OFFSET 0) c"
    " CROSS JOIN unnest($2::bytea[]) WITH ORDINALITY u (i, n)"
    " LEFT JOIN LATERAL (SELECT id, entry, record, in_doubt FROM quorate.states"
    "  WHERE key = b[2] AND id = u.i AND birth <> 0 OFFSET 0) s ON true"
    " ORDER BY u.n";

static int list(struct pg_link *link, struct pg_job *job)
{
    const char *sql = "SELECT * FROM quorate.list_with_items($1, $2, $3)";
    struct pg_parameters parameters;
    struct pg_result *result;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    if (job->type == PG_FIND_ROWS) {
        sql = find_rows_sql;
        buf_put_bytes(pg_add_byte_strings(&parameters, job->range.count),
                      buf_bytes(&job->entry));
    } else {
        (void)pg_add_bytes(&parameters, job->id);
        pg_add_number(&parameters, LIST_ROWS_MAX);
    }
    rv = pg_run(link, sql, &parameters, PG_BATCH_SIZE_MAX, &result);
    pg_parameters_close(&parameters);
    if (rv != 0) {
        return rv;
    }
    for (int i = 0; i < libpq.rows(result); i++) {
        for (int column = 0; column < 4; column++) {
            buf_put_block(&job->answer, pg_bytes(result, i, column));
        }
        buf_put_u8(&job->answer, pg_number(result, i, 4) != 0);
    }
    libpq.clear(result);
    return buf_error(&job->answer);
}

static int set_aside(struct pg_link *link, const struct pg_job *job)
{
    struct pg_parameters parameters;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    (void)pg_add_bytes(&parameters, job->id);
    rv = pg_run(link, "SELECT quorate.set_aside($1, $2)", &parameters,
                SET_ASIDE_SIZE, NULL);
    pg_parameters_close(&parameters);
    return rv;
}

static int read_losses(struct pg_link *link, struct pg_job *job)
{
    struct pg_parameters parameters;
    struct pg_result *result;
    uint64_t count;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    pg_add_number(&parameters, PG_LOSSES_MAX);
    rv = pg_run(link, "SELECT * FROM quorate.losses($1, $2)", &parameters, 0,
                &result);
    pg_parameters_close(&parameters);
    if (rv != 0) {
        return rv;
    }
    count = pg_number(result, 0, 0);
    buf_put_u64(&job->answer, count);
    buf_put_u64(&job->answer, pg_number(result, 0, 1));
    buf_put_u8(&job->answer, pg_number(result, 0, 2) != 0);
    for (int i = 0; count > 0 && i < libpq.rows(result); i++) {
        buf_put_block(&job->answer, pg_bytes(result, i, 3));
    }
    libpq.clear(result);
    return buf_error(&job->answer);
}

/* The URL may lead to a standby or another database by now. */
static int check_server(struct pg_link *link, const struct pg_job *job)
{
    struct pg_parameters parameters;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_number(&parameters, pg_known_version(&job->binding));
    rv = pg_run(link, "SELECT 1 FROM quorate.server($1)", &parameters, 0, NULL);
    pg_parameters_close(&parameters);
    return rv;
}

int pg_control_run(struct pg_link *link, struct pg_job *job)
{
    if (job->type == PG_PROBE) {
        job->rv = pg_carryover_pass_on(link, job);
        job->rv = job->rv != 0 ? job->rv : act_and_look(link, job);
    } else if (job->type >= PG_READ_CARRYOVER && job->type <= PG_PUT_LOST) {
        job->rv = pg_carryover_run(link, job);
    } else if (job->type == PG_LIST || job->type == PG_FIND_ROWS) {
        job->rv = list(link, job);
    } else if (job->type == PG_SET_ASIDE) {
        job->rv = set_aside(link, job);
    } else if (job->type == PG_CHECK_ROWS) {
        job->rv = pg_check_rows(link, job);
    } else if (job->type == PG_TRY_CONNECTION) {
        job->rv = check_server(link, job);
    } else if (job->type == PG_LOSSES) {
        job->rv = read_losses(link, job);
    } else {
        job->rv = pg_evicted_run(link, job);
    }
    return job->rv;
}
