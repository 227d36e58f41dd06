/* SPDX-License-Identifier: Apache-2.0
 * The statements about quorate.evicted, which has the newest item
 * (command/entry.h) of each id that was evicted. */
#include "base/err.h"
#include "command/entry.h"
#include "store/postgres/internal.h"

static const char *add_items(const struct pg_job *job,
                             struct pg_parameters *parameters)
{
    struct buf *ids = pg_add_byte_strings(parameters, job->range.count);
    struct buf *buckets = pg_add_numbers(parameters, job->range.count);
    struct buf *versions = pg_add_numbers(parameters, job->range.count);
    struct buf *alarms = pg_add_numbers(parameters, job->range.count);
    struct buf *items = pg_add_byte_strings(parameters, job->range.count);
    struct cursor given = cursor_of(buf_bytes(&job->entry));
    struct entry entry;

    while (entry_next(&given, &entry) == 0) {
        buf_put_block(ids, entry.id);
        pg_put_number(buckets, evicted_bucket_of(entry.id));
        pg_put_number(versions, entry.version);
        pg_put_number(alarms, entry.is_tombstone ? UINT64_MAX : entry.alarm_ms);
        buf_put_block(items, entry.item);
    }
    return "SELECT quorate.put_items($1, $2, $3, $4, $5, $6),"
           " quorate.raise_beat($1)";
}

static const char *add_ids(const struct pg_job *job,
                           struct pg_parameters *parameters)
{
    buf_put_bytes(pg_add_byte_strings(parameters, job->range.count),
                  buf_bytes(&job->entry));
    pg_add_number(parameters, job->is_in_doubt);
    return "SELECT * FROM quorate.find_with_rows($1, $2, $3)";
}

/* The statement gets the least and the greatest id that may match. */
static const char *add_range(const struct pg_job *job,
                             struct pg_parameters *parameters)
{
    struct bytes prefix = buf_bytes(&job->entry);
    struct buf *last;

    if (bytes_compare(job->id, prefix) < 0) {
        (void)pg_add_bytes(parameters, prefix);
    } else {
        buf_put_u8(pg_add_bytes(parameters, job->id), 0);
    }
    last = pg_add_bytes(parameters, prefix);
    for (size_t i = prefix.size; i < REGISTRY_ID_SIZE_MAX; i++) {
        buf_put_u8(last, UINT8_MAX);
    }
    if (job->range.order == PG_MARKED_BY_ID) {
        pg_add_number(parameters, job->range.count);
        pg_add_number(parameters, job->size);
        return "SELECT quorate.scan_marked($1, $2, $3, $4, $5)";
    }
    pg_add_number(parameters, job->range.order);
    pg_add_number(parameters, job->range.from);
    pg_add_number(parameters, job->range.until);
    pg_add_number(parameters, job->range.count);
    pg_add_number(parameters, job->size);
    return "SELECT quorate.scan_evicted($1, $2, $3, $4, $5, $6, $7, $8)";
}

int pg_evicted_run(struct pg_link *link, struct pg_job *job)
{
    struct pg_parameters parameters;
    struct pg_result *result;
    const char *sql;
    int rv;

    pg_parameters_init(&parameters);
    pg_add_binding(&parameters, &job->binding);
    if (job->type == PG_PUT_EVICTED) {
        sql = add_items(job, &parameters);
    } else if (job->type == PG_FIND_EVICTED) {
        sql = add_ids(job, &parameters);
    } else {
        sql = add_range(job, &parameters);
    }
    rv = pg_run_locking(link, sql, &parameters, job->binding.key, &result);
    pg_parameters_close(&parameters);
    if (rv != 0) {
        return rv;
    }
    if (job->type == PG_PUT_EVICTED) {
        job->beat = pg_number(result, 0, 1);
    }
    for (int i = 0; i < libpq.rows(result); i++) {
        struct bytes item = pg_bytes(result, i, 0);
        struct entry entry;

        if (job->type == PG_SCAN_EVICTED && entry_decode(item, &entry) != 0) {
            rv = ERR_CORRUPT;
        }
        buf_put_block(&job->answer, item);
        if (job->type == PG_FIND_EVICTED) {
            buf_put_block(&job->answer, pg_bytes(result, i, 1));
        }
    }
    libpq.clear(result);
    return buf_error(&job->answer) == 0 ? rv : ERR_NOMEM;
}
