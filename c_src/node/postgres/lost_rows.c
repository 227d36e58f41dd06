/* SPDX-License-Identifier: Apache-2.0
 * Only the log knows that a sandbox should have a row, so a successor would
 * start it empty. Rows can only be missing in a new generation of the database.
 * The leader then passes over all sandboxes, and gives each that lacks its row
 * the entry of a sandbox that has failed with `state_lost`.
 *
 * That changes nothing for the running cluster: the state still counts as lost,
 * and the next write of a running owner replaces the row. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "node/eviction/walk.h"
#include "node/postgres/internal.h"
#include "registry/lost_states.h"

enum {
    PAGE_ROWS_MAX = 400,
    PAGE_SIZE_MAX = PG_ENTRY_SIZE_MAX / 2,
    REPORTED_MS = 24 * 3600 * 1000,
};

uint64_t postgres_count_lost(const struct node *node)
{
    const struct lost_rows *pass = &node->postgres->lost_rows;

    return node->now_ms < pass->found_ms + REPORTED_MS ? pass->count : 0;
}

/* The generation of an adoption has only sandboxes that came from rows. */
bool lost_rows_are_due(const struct node *node)
{
    uint64_t generation = node->machine.database.generation;

    return rule_applies(node) && generation != node->machine.backups.since &&
           generation != node->postgres->carryover.value.compared;
}

static void add(const struct node *node, struct pg_job *job,
                const struct sandbox *sandbox)
{
    struct backup_record record;
    size_t begin;

    if (!postgres_stores(sandbox) || sandbox->status == SANDBOX_STOPPING ||
        !(lost_state_is_recorded(sandbox) ||
          row_entries_need_row(node, sandbox->id, sandbox->created_epoch))) {
        return;
    }
    record = backup_record_of_sandbox(&node->machine.registry, sandbox);
    record.sandbox.status = BACKUP_FAILED;
    record.sandbox.reason = lost_state_reason();
    record.sandbox.has_run = false;
    begin = block_begin(&job->entry);
    backup_record_encode(&job->entry, &record);
    block_end(&job->entry, begin);
    job->range.count++;
}

static struct eviction_query next_query(const struct lost_rows *pass)
{
    return (struct eviction_query){.after = id_buf_bytes(&pass->after),
                                   .limit = PAGE_ROWS_MAX,
                                   .skips[ENTRIES_MEMBERS] = true,
                                   .accepts_loss = true};
}

/* `page` is NULL if nothing is evicted. */
static void send_page(struct node *node, const struct eviction_page *page)
{
    struct lost_rows *pass = &node->postgres->lost_rows;
    const struct eviction_query query = next_query(pass);
    struct pg_job *job = pg_job_new(PG_PUT_LOST, bytes_of(NULL, 0), NULL);
    const struct sandbox *sandbox;
    struct sandbox_walk walk;

    if (job == NULL) {
        return;
    }
    id_buf_set(&pass->last, page == NULL ? bytes_of(NULL, 0) : page->last);
    sandbox_walk_begin(&walk, &node->machine.registry, &query, page);
    for (int seen = 1; (sandbox = sandbox_walk_next(&walk)) != NULL; seen++) {
        add(node, job, sandbox);
        if (seen == PAGE_ROWS_MAX || job->entry.size >= PAGE_SIZE_MAX) {
            id_buf_set(&pass->last, sandbox->id);
            break;
        }
    }
    if (buf_error(&job->entry) != 0) {
        pg_job_free(job);
        return;
    }
    job->logged = eviction_epoch(node);
    pass->is_asking = true;
    watch_submit(node, job);
}

static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *page)
{
    (void)arg;
    if (rv == ERR_CLOSED) {
        return;
    }
    node->postgres->lost_rows.is_asking = false;
    if (rv == 0) {
        send_page(node, page);
    }
}

void lost_rows_continue(struct node *node)
{
    struct lost_rows *pass = &node->postgres->lost_rows;
    struct eviction_query query;

    if (pass->is_asking || !lost_rows_are_due(node) || !postgres_leads(node) ||
        !carryover_is_read(node) || !row_entries_may_write(node) ||
        mode_is_adopting(&node->machine)) {
        return;
    }
    if (pass->generation != node->machine.database.generation) {
        *pass =
            (struct lost_rows){.generation = node->machine.database.generation};
    }
    query = next_query(pass);
    if (eviction_has_any(node, RECORDS_ALL)) {
        pass->is_asking = eviction_scan(node, &query, scanned, NULL) == 0;
    } else {
        send_page(node, NULL);
    }
}

void lost_rows_done(struct node *node, const struct pg_job *job)
{
    struct lost_rows *pass = &node->postgres->lost_rows;
    struct fields answer = fields_of(buf_bytes(&job->answer));
    uint64_t count = take_u64(&answer);

    ensure(pass->is_asking);
    pass->is_asking = false;
    if (job->rv != 0) {
        return; /* the next tick repeats the page */
    }
    if (count > 0) {
        pass->count += count;
        pass->found_ms = node->now_ms;
        log_line(LOG_ERROR, "postgres_states_lost", "count=%llu",
                 (unsigned long long)count);
    }
    pass->after = pass->last;
    if (pass->last.size == 0) {
        node->postgres->carryover.value.compared = pass->generation;
    }
    lost_rows_continue(node);
}
