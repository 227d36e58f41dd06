/* SPDX-License-Identifier: Apache-2.0
 * A batch of jobs with different ids: read the rows, decide, write where the
 * revision is unchanged, and begin again for the rows that have changed.
 *
 * A job that writes may be decided by the last known row, since its write
 * checks the revision. All other answers come from a fresh read. */
#include "base/crc32c.h"
#include "base/err.h"
#include "io/loop.h"
#include "store/postgres/internal.h"
#include "store/postgres/pg_schema.h"

enum { ROUNDS_MAX = 8 };

/* The columns of quorate.read(). */
enum { HORIZON, REVISION, BIRTH, LOGGED, IN_DOUBT, RECORD, VALUE, PATCHES };

/* Returns the next job that is not done, after `slot` or from the beginning. */
static struct pg_slot *next_open(struct pg_lane *lane, struct pg_slot *slot)
{
    slot = slot == NULL ? lane->slots : slot + 1;
    while (slot < lane->slots + lane->count && slot->is_done) {
        slot++;
    }
    return slot < lane->slots + lane->count ? slot : NULL;
}

static bool may_show_value(const struct pg_job *job)
{
    return job->type == PG_REQUEST && job->request.kind != STATE_KIND_WRITE &&
           !job->request.is_brief;
}

static size_t limit_of(const struct pg_job *job)
{
    /* The value may grow before it is read again. */
    return job->size > PG_SMALL_SIZE_MAX ? 2 * job->size : PG_SMALL_SIZE_MAX;
}

static void finish(struct pg_slot *slot, int rv)
{
    slot->job->rv = rv;
    slot->is_done = true;
}

/* --- Answers -------------------------------------------------------------- */

static bool is_intact(const struct pg_slot *slot)
{
    const struct state_replica *replica = &slot->row.record.replica;

    return slot->value.size + slot->patches.size == replica->size &&
           crc32c(crc32c(0, slot->value), slot->patches) == replica->crc;
}

static void answer(struct pg_slot *slot)
{
    struct state_decision *decision = &slot->change.decision;
    struct pg_job *job = slot->job;
    struct state_message message;

    if (job->type != PG_REQUEST) {
        finish(slot, 0);
        return;
    }
    if (decision->shows_value && !is_intact(slot)) {
        decision->status = STATE_STATUS_CORRUPT;
        decision->shows_value = false;
    }
    state_replica_answer(&job->request, decision,
                         bytes_of(NULL, decision->next.size), &message);
    if (state_message_encode_head(&message, &job->answer) == 0 &&
        decision->shows_value) {
        buf_put_bytes(&job->answer, slot->value);
        buf_put_bytes(&job->answer, slot->patches);
    }
    finish(slot, buf_error(&job->answer));
}

/* Decides by a fresh row, and finishes the job unless it writes. */
static void decide(struct pg_slot *slot, uint64_t horizon)
{
    size_t size = slot->row.record.replica.size;

    pg_row_decide(&slot->row, slot->job, horizon, &slot->change);
    if (slot->change.rv != 0) {
        finish(slot, slot->change.rv);
    } else if (slot->change.decision.shows_value &&
               size > limit_of(slot->job)) {
        slot->job->size = size;
        finish(slot, ERR_LIMIT);
    } else if (!slot->change.writes) {
        answer(slot);
    }
}

/* --- Reading -------------------------------------------------------------- */

#define READ_SQL "SELECT * FROM quorate.read($1, $2, $3)"

static struct pg_row row_of(const struct pg_result *result, int i,
                            struct bytes id)
{
    struct pg_row row = {.revision = pg_number(result, i, REVISION),
                         .created_epoch = pg_number(result, i, BIRTH),
                         .logged = pg_number(result, i, LOGGED),
                         .is_in_doubt = pg_number(result, i, IN_DOUBT) != 0};

    row.is_damaged =
        row.revision != 0 &&
        state_record_decode(pg_bytes(result, i, RECORD), id, &row.record) != 0;
    return row;
}

static void take_row(struct pg_slot *slot, const struct pg_result *result,
                     int i)
{
    slot->row = row_of(result, i, slot->job->id);
    slot->job->has_progress = slot->row.revision != 0;
    slot->job->progress = pg_row_progress(&slot->row);
    slot->value = pg_bytes(result, i, VALUE);
    slot->patches = pg_bytes(result, i, PATCHES);
    decide(slot, pg_number(result, i, HORIZON));
}

/* Reads the rows of the jobs that are not decided. */
static int read_rows(struct pg_lane *lane, struct pg_result **ret_result)
{
    struct pg_parameters parameters;
    struct buf *ids;
    struct buf *limits;
    size_t count = 0;
    size_t size = 0;
    int i = 0;
    int rv;

    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        count += !slot->change.writes;
    }
    if (count == 0) {
        return 0;
    }
    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &lane->slots[0].job->binding);
    ids = pg_add_byte_strings(&parameters, count);
    limits = pg_add_numbers(&parameters, count);
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        if (!slot->change.writes) {
            buf_put_block(ids, slot->job->id);
            pg_put_number(limits, may_show_value(slot->job)
                                      ? limit_of(slot->job)
                                      : UINT64_MAX);
            size += slot->job->size;
        }
    }
    rv = pg_run(&lane->link, READ_SQL, &parameters, size, ret_result);
    pg_parameters_close(&parameters);
    if (rv != 0 || libpq.rows(*ret_result) != (int)count) {
        return rv != 0 ? rv : ERR_STORE;
    }
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        if (!slot->change.writes) {
            take_row(slot, *ret_result, i++);
        }
    }
    lane->store->figures.read += count;
    return 0;
}

/* Checks the next batch of the rows of a PG_CHECK_ROWS. */
static int check_some(struct pg_link *link, const struct pg_job *job,
                      struct fields *rows)
{
    struct row_progress seen[PG_BATCH_JOBS_MAX];
    struct bytes ids[PG_BATCH_JOBS_MAX];
    struct pg_parameters parameters;
    struct pg_result *result;
    struct buf *id_array;
    struct buf *limits;
    size_t count = 0;
    int rv;

    while (count < PG_BATCH_JOBS_MAX &&
           witness_take_row(rows, &ids[count], &seen[count])) {
        count++;
    }
    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    id_array = pg_add_byte_strings(&parameters, count);
    limits = pg_add_numbers(&parameters, count);
    for (size_t i = 0; i < count; i++) {
        buf_put_block(id_array, ids[i]);
        pg_put_number(limits, UINT64_MAX); /* -1: no value */
    }
    rv = pg_run(link, READ_SQL, &parameters, 0, &result);
    pg_parameters_close(&parameters);
    if (rv != 0) {
        return rv;
    }
    for (size_t i = 0; rv == 0 && i < count; i++) {
        const struct pg_row row = row_of(result, (int)i, ids[i]);
        const struct row_progress found = pg_row_progress(&row);

        rv = row_progress_is_before(&found, &seen[i]) ? ERR_STATE_LOST : 0;
    }
    libpq.clear(result);
    return rv;
}

int pg_check_rows(struct pg_link *link, const struct pg_job *job)
{
    struct fields rows = fields_of(buf_bytes(&job->entry));
    int rv = buf_error(&job->entry);

    while (rv == 0 && fields_more(&rows)) {
        rv = check_some(link, job, &rows);
    }
    return rv;
}

/* --- Writing -------------------------------------------------------------- */

/* A person who deletes a row leaves its patches behind. So the first row of a
 * sandbox drops them too, although its predecessor names none. */
static bool may_have_patches(const struct pg_slot *slot)
{
    return slot->row.record.piece_count > 0 || slot->row.is_damaged ||
           slot->row.revision == 0 ||
           slot->row.created_epoch != slot->change.next.created_epoch;
}

static uint64_t flags_of(const struct pg_slot *slot)
{
    const struct pg_change *change = &slot->change;
    bool has_patches = may_have_patches(slot);

    return (change->next.is_in_doubt ? PG_IS_IN_DOUBT : 0U) |
           (change->sets_entry ? PG_SETS_ENTRY : 0U) |
           (change->sets_value ? PG_SETS_VALUE : 0U) |
           (change->sets_value && has_patches ? PG_DROPS_PATCHES : 0U) |
           (change->adds_patch
                ? (uint64_t)change->next.record.piece_count << PG_PATCH_SHIFT
                : 0U);
}

static void add_rows(struct pg_lane *lane, size_t count,
                     struct pg_parameters *parameters)
{
    struct buf *ids = pg_add_byte_strings(parameters, count);
    struct buf *revisions = pg_add_numbers(parameters, count);
    struct buf *creations = pg_add_numbers(parameters, count);
    struct buf *loggeds = pg_add_numbers(parameters, count);
    struct buf *flags = pg_add_numbers(parameters, count);
    struct buf *records = pg_add_byte_strings(parameters, count);
    struct buf *entries = pg_add_byte_strings(parameters, count);
    struct buf *starts = pg_add_numbers(parameters, count + 1);
    struct buf *contents = pg_add_bytes(parameters, bytes_of(NULL, 0));

    pg_put_number(starts, 0);
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        const struct pg_change *change = &slot->change;
        const struct pg_job *job = slot->job;
        uint8_t record[STATE_RECORD_SIZE_MAX];
        size_t size =
            state_record_encode(&change->next.record, job->id, record);

        buf_put_block(ids, job->id);
        pg_put_number(revisions, slot->row.revision);
        pg_put_number(creations, change->next.created_epoch);
        pg_put_number(loggeds, change->next.logged);
        pg_put_number(flags, flags_of(slot));
        buf_put_block(records, bytes_of(record, size));
        buf_put_block(entries, change->sets_entry ? buf_bytes(&job->entry)
                                                  : bytes_of(NULL, 0));
        buf_put_bytes(contents, change->content);
        pg_put_number(starts, contents->size);
    }
}

/* The first row that a commit has advanced stands for the rest of them. */
static void answer_written(struct pg_lane *lane)
{
    bool has_advanced = false;

    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        if (!slot->change.writes) {
            continue;
        }
        slot->job->has_progress = !has_advanced;
        if (!has_advanced) {
            const struct row_progress before = pg_row_progress(&slot->row);

            slot->job->progress = pg_row_progress(&slot->change.next);
            has_advanced =
                row_progress_is_before(&before, &slot->job->progress);
        }
        answer(slot);
    }
}

static void take_outcomes(struct pg_lane *lane, struct bytes digits,
                          uint64_t revision, uint64_t took_us)
{
    struct pg_store *store = lane->store;
    size_t i = 0;

    (void)pthread_mutex_lock(&store->lock);
    histogram_count(&store->figures.commits, took_us);
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        slot->change.writes = i < digits.size && digits.data[i] == '1';
        slot->change.next.revision = revision;
        if (slot->change.writes) {
            pg_cache_put(store, slot->job->id, &slot->change.next);
        }
        store->figures.written += slot->change.writes;
        store->figures.conflicts += !slot->change.writes;
        i++;
    }
    (void)pthread_mutex_unlock(&store->lock);
    answer_written(lane);
}

/* Returns the latest epoch at which the leader creates or deletes a row of the
 * batch, or changes a table that takeovers keep; or 0. The beat alone would
 * tell the database a second later. */
static uint64_t find_changed_epoch(struct pg_lane *lane)
{
    uint64_t epoch = 0;

    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        uint64_t created_epoch = slot->change.next.created_epoch;

        if (slot->job->is_leaders &&
            (created_epoch != slot->row.created_epoch ||
             (created_epoch == PG_TABLE_CREATED_EPOCH &&
              slot->job->keeps_tables))) {
            epoch = u64_max(epoch, slot->job->logged);
        }
    }
    return epoch;
}

#define ROWS          "($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)"
#define WRITE_SQL     "SELECT quorate.write" ROWS
#define WRITE_ONE_SQL "SELECT quorate.write_one" ROWS
#define ADVANCE_SQL   ", quorate.advance($1, $12)"

/* An older schema lacks the function for one row, and a role may be unable to
 * add or run it. The refused statement has changed nothing. */
static int run_write(struct pg_lane *lane, size_t count, bool advances,
                     const struct pg_parameters *parameters,
                     struct pg_result **ret_result)
{
    const struct pg_binding *binding = &lane->slots[0].job->binding;
    struct pg_link *link = &lane->link;

    if (count == 1 && !binding->trusts_service && !link->lacks_short_write) {
        int rv = pg_run_locking(
            link, advances ? WRITE_ONE_SQL ADVANCE_SQL : WRITE_ONE_SQL,
            parameters, binding->key, ret_result);

        if (strcmp(link->code, PG_NO_FUNCTION) != 0 &&
            strcmp(link->code, PG_NO_PRIVILEGE) != 0) {
            return rv;
        }
        link->lacks_short_write = true;
    }
    return pg_run_locking(link, advances ? WRITE_SQL ADVANCE_SQL : WRITE_SQL,
                          parameters, binding->key, ret_result);
}

static int write_rows(struct pg_lane *lane)
{
    uint64_t changed_epoch = find_changed_epoch(lane);
    const struct pg_binding *binding = &lane->slots[0].job->binding;
    uint64_t revision = rng_next(&lane->rng) | 1;
    uint64_t began_us = loop_clock_us();
    struct pg_parameters parameters;
    struct pg_result *result;
    size_t count = 0;
    int rv;

    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        count++;
    }
    if (count == 0) {
        return 0;
    }
    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, binding);
    pg_add_number(&parameters, revision);
    add_rows(lane, count, &parameters);
    if (changed_epoch != 0) {
        pg_add_number(&parameters, changed_epoch);
    }
    rv = run_write(lane, count, changed_epoch != 0, &parameters, &result);
    pg_parameters_close(&parameters);
    if (rv == 0) {
        take_outcomes(lane, pg_bytes(result, 0, 0), revision,
                      loop_clock_us() - began_us);
        libpq.clear(result);
    }
    return rv;
}

/* --- The batch ------------------------------------------------------------ */

/* A first seal usually finds no row, and expects that. */
static void decide_by_cache(struct pg_lane *lane)
{
    (void)pthread_mutex_lock(&lane->store->lock);
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        const struct pg_job *job = slot->job;

        slot->row = pg_cache_get(lane->store, job->id);
        pg_row_decide(&slot->row, job, 0, &slot->change);
        slot->change.writes &=
            slot->change.rv == 0 && !slot->change.decision.shows_value &&
            (slot->row.revision != 0 ||
             (job->type == PG_REQUEST &&
              job->request.stamp.version.epoch == job->request.created_epoch));
    }
    (void)pthread_mutex_unlock(&lane->store->lock);
}

int pg_batch_run(struct pg_lane *lane)
{
    int rv = 0;

    decide_by_cache(lane);
    for (int round = 0; rv == 0 && round < ROUNDS_MAX; round++) {
        struct pg_result *result = NULL;

        rv = read_rows(lane, &result);
        rv = rv != 0 ? rv : write_rows(lane);
        if (result != NULL) {
            libpq.clear(result);
        }
    }
    for (struct pg_slot *slot = NULL; (slot = next_open(lane, slot)) != NULL;) {
        finish(slot, rv != 0 ? rv : ERR_BUSY);
    }
    return rv;
}
