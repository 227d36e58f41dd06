/* SPDX-License-Identifier: Apache-2.0
 * Replaces the connections to PostgreSQL, and the SQL of pg_schema.c. Rows
 * follow pg_row_decide(). A struct pg_store is its host. */
#include "node/postgres/internal.h"
#include "sim/eviction/world.h"

static bool has_item(const struct row *row, struct entry *ret_item)
{
    return entry_decode(packet_bytes(&row->item), ret_item) == 0;
}

static int put_entry(const struct pg_job *job)
{
    struct row *row = &world.primary.rows[number_of_id(job->id)];
    struct pg_change change;

    pg_row_decide(&row->row, job, world.primary.horizon, &change);
    if (change.rv == 0 && change.writes) {
        row->row = change.next;
        row->row.revision = 1;
        row->value = change.sets_value ? 0 : row->value;
        if (change.sets_entry) {
            row->entry = packet_of(buf_bytes(&job->entry));
        }
        world_trace("row %.*s: created_epoch=%d logged=%d", (int)job->id.size,
                    job->id.data, (int)row->row.created_epoch,
                    (int)row->row.logged);
    }
    world.is_changed = true;
    return change.rv;
}

/* All items of a statement have the same version. */
static int put_items(const struct pg_job *job)
{
    struct cursor items = cursor_of(buf_bytes(&job->entry));
    struct entry item;
    struct entry old;

    while (entry_next(&items, &item) == 0) {
        struct row *row = &world.primary.rows[number_of_id(item.id)];

        if (!item.is_tombstone && item.version < world.primary.horizon) {
            return ERR_BUSY;
        }
        if (!item.is_tombstone && item.version < row->row.created_epoch) {
            continue;
        }
        if (!has_item(row, &old) || !entry_is_newer(&old, &item)) {
            row->item = packet_of(item.item);
            if (item.is_tombstone) {
                row->last_tombstone = item.version;
            }
            world_trace("item %.*s: version=%d", (int)item.id.size,
                        item.id.data, (int)item.version);
        }
    }
    return 0;
}

static void find_items(struct pg_job *job)
{
    struct fields ids = fields_of(buf_bytes(&job->entry));

    while (fields_more(&ids)) {
        const struct row *row =
            &world.primary.rows[number_of_id(take_block(&ids, 1, SIZE_MAX))];
        struct entry item;
        bool shows_row =
            job->is_in_doubt || !has_item(row, &item) || item.is_tombstone;

        buf_put_block(&job->answer, packet_bytes(&row->item));
        buf_put_block(&job->answer, shows_row ? packet_bytes(&row->entry)
                                              : bytes_of(NULL, 0));
    }
}

/* No sandbox has an alarm. */
static void scan_items(struct pg_job *job)
{
    uint32_t count = 0;

    for (size_t id = 0; id < IDS && count < job->range.count; id++) {
        const struct row *row = &world.primary.rows[id];
        struct entry item;

        if (has_item(row, &item) && bytes_compare(item.id, job->id) > 0 &&
            (job->range.order == PG_BY_ID ||
             (job->range.order == PG_BY_BUCKET &&
              evicted_bucket_of(item.id) == job->range.from))) {
            buf_put_block(&job->answer, item.item);
            count++;
        }
    }
}

static void list_rows(struct pg_job *job)
{
    uint32_t count = 0;

    for (size_t id = 0; id < IDS && count < world.page_max; id++) {
        const struct row *row = &world.primary.rows[id];
        uint8_t record[STATE_RECORD_SIZE_MAX];
        size_t size = state_record_encode(&row->row.record, id_of(id), record);

        if (row->row.created_epoch != 0 &&
            bytes_compare(id_of(id), job->id) > 0) {
            buf_put_block(&job->answer, id_of(id));
            buf_put_block(&job->answer, packet_bytes(&row->entry));
            buf_put_block(&job->answer, bytes_of(record, size));
            buf_put_block(&job->answer, packet_bytes(&row->item));
            buf_put_u8(&job->answer, row->row.is_in_doubt);
            count++;
        }
    }
}

static void return_job(struct event *event)
{
    if (event->run == event->host->run) {
        event->host->result = event->job;
        event->job = NULL;
        postgres_drain(&event->host->node);
    }
}

static void run_job(struct event *event)
{
    struct pg_job *job = event->job;

    if (job->binding.generation !=
        world.committed.machine.database.generation) {
        job->rv = ERR_BUSY;
    } else if (job->type == PG_ENTRY) {
        job->rv = tables_name(job->id).size > 0 ? 0 : put_entry(job);
    } else if (job->type == PG_PUT_EVICTED) {
        job->rv = put_items(job);
    } else if (job->type == PG_FIND_EVICTED) {
        find_items(job);
    } else if (job->type == PG_SCAN_EVICTED) {
        scan_items(job);
    } else {
        ensure(job->type == PG_LIST);
        list_rows(job);
    }
    if (event->run == event->host->run) {
        event->job = NULL;
        world_schedule(event->host, QUEUE_RESULTS,
                       (struct event){.happen = return_job, .job = job});
    }
}

void pg_store_submit(struct pg_store *store, struct pg_job *job)
{
    world_schedule((void *)store, job->size > 0 ? QUEUE_BIG_ROWS : QUEUE_ROWS,
                   (struct event){.happen = run_job, .job = job});
}

void pg_store_take(struct pg_store *store, struct list *done)
{
    const struct host *host = (void *)store;

    list_append(done, &host->result->link);
}

void pg_store_release(struct pg_store *store)
{
    (void)store;
}

bool postgres_is_available(const struct node *node)
{
    return node->is_ready;
}

bool watch_is_down(const struct node *node)
{
    return !node->is_ready;
}

void watch_note(struct node *node, const struct pg_job *job)
{
    (void)node;
    (void)job;
}

/* --- Owners and faults ---------------------------------------------------- */

void sql_write(size_t id, uint64_t value)
{
    struct pg_job *job = pg_job_new(PG_ENTRY, id_of(id), NULL);

    ensure(job != NULL);
    (void)row_entries_describe(&world.committed, job);
    job->logged = world.index;
    job->must_have_row = false;
    must(put_entry(job));
    world.primary.rows[id].value = value;
    pg_job_free(job);
}

void sql_bind(void)
{
    must(!sim_commit((struct command){
        .type = COMMAND_DATABASE,
        .epoch = world.committed.machine.database.generation,
        .database = {.action = DATABASE_BIND, .key = 1, .owner = 1}}));
}

void sql_prune(uint64_t horizon)
{
    world.primary.horizon = u64_max(world.primary.horizon, horizon);
    for (size_t id = 0; id < IDS; id++) {
        struct row *row = &world.primary.rows[id];
        struct entry item;

        if (has_item(row, &item) && item.is_tombstone &&
            item.version < horizon) {
            row->item.size = 0;
        }
        if (row->row.created_epoch == 0 && row->row.logged < horizon) {
            row->row = (struct pg_row){0};
        }
    }
}

/* A standby without the last commits is promoted, and accepted. */
void sql_fail_over(void)
{
    world_trace("the database loses its last commits");
    for (size_t id = 0; id < IDS; id++) {
        const struct row *was = &world.primary.rows[id];
        const struct row *row = &world.standby.rows[id];
        struct fact *fact = &world.facts[id];

        fact->is_doubtful |=
            row->value != was->value ||
            row->last_tombstone != was->last_tombstone ||
            !bytes_equal(packet_bytes(&row->item), packet_bytes(&was->item));
        if (fact->created_epoch != 0 && fact->store == ENTRIES_DATABASE) {
            fact->is_lost |= row->row.created_epoch != fact->created_epoch ||
                             row->value != fact->value;
            fact->is_doubtful |= fact->is_lost;
        }
    }
    world.primary = world.standby;
    sql_bind();
}

/* Somebody deletes a row of the table `evicted`, which raises no doubt. */
void sql_delete_item(size_t id)
{
    struct row *row = &world.primary.rows[id];

    if (world.facts[id].evicted != 0 &&
        world.facts[id].store == ENTRIES_DATABASE) {
        world_trace("the item of %s is deleted", id_of(id).data);
        row->item.size = 0;
        world.facts[id].is_doubtful = true;
    }
}
