/* SPDX-License-Identifier: Apache-2.0
 * A database that has lost its last commits usually still has the states of the
 * sandboxes that were evicted last, and only lacks their newest entries. The
 * leader's scan adopts such a row again while its bucket is lost. A damaged
 * entry makes its bucket lost, and is then replaced in the same way. So does
 * a missing entry, which only the comparison of its bucket with the log can
 * tell from a deleted sandbox.
 *
 * After a recovery, the scan also adopts the sandboxes that were created in the
 * lost part of the log. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/eviction/verify.h"
#include "node/postgres/internal.h"

uint32_t salvage_count_unsound(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    return evicted == NULL ? 0 : evicted->unsound[ENTRIES_DATABASE];
}

bool salvage_is_due(const struct node *node)
{
    return salvage_count_unsound(node) > 0;
}

static enum bucket_condition condition_of(const struct node *node,
                                          struct bytes id)
{
    ensure(node->machine.registry.evicted != NULL);
    return node->machine.registry.evicted
        ->buckets[ENTRIES_DATABASE][evicted_bucket_of(id)]
        .condition;
}

bool salvage_is_outdated(const struct node *node, const struct entry *item,
                         struct bytes row)
{
    const struct backup_record *was = &item->record;
    struct backup_record now;

    return salvage_is_due(node) && !item->is_tombstone &&
           condition_of(node, item->id) != BUCKET_SOUND &&
           backup_record_decode(row, &now) == 0 &&
           (now.created_epoch != was->created_epoch ||
            now.sandbox.is_pinned != was->sandbox.is_pinned ||
            !bytes_equal(now.sandbox.spec, was->sandbox.spec) ||
            !bytes_equal(now.sandbox.options, was->sandbox.options));
}

/* Returns whether a row belongs to a sandbox that was created in the part of
 * the log that a recovery has lost. An id that is marked for a write doesn't
 * count: it was adopted already, and has been removed since. */
static bool was_missed(const struct node *node, struct bytes id,
                       struct bytes entry)
{
    struct backup_record record;

    return node->machine.database.missed_from != 0 &&
           registry_sandbox(&node->machine.registry, id) == NULL &&
           evicted_removal(&node->machine.registry, id) == NULL &&
           !row_entries_are_marked(node, id) &&
           backup_record_decode(entry, &record) == 0 &&
           database_was_missed(&node->machine.database, record.created_epoch);
}

void salvage_tick(struct node *node)
{
    const struct pg_cluster *row = watch_own_row(node);
    const struct command command = watch_step(node, DATABASE_ADOPTED);

    if (postgres_may_know_more(node) && node->postgres->is_leading &&
        postgres_is_available(node) && !mode_is_adopting(&node->machine) &&
        row != NULL &&
        (row->changed_epoch < node->machine.database.missed_from ||
         node->postgres->row_entries.has_scanned)) {
        consensus_submit(node, &command);
    }
}

/* Adopts a row after the lookup of its id, if no store has a readable entry for
 * it (the two errors), or if a recovery has missed its sandbox. After any other
 * successful lookup the row is rewritten from the log. */
static void was_sought(struct node *node, void *arg, int rv,
                       const struct entry *entry)
{
    struct pg_job *row = arg;

    (void)entry;
    ensure(node->postgres->row_entries.salvaging > 0);
    node->postgres->row_entries.salvaging--;
    if (rv == ERR_STATE_LOST || (rv == ERR_CORRUPT && row->rv == ERR_CORRUPT) ||
        (rv == 0 && was_missed(node, row->id, buf_bytes(&row->entry)))) {
        consensus_submit(
            node, &(struct command){.type = COMMAND_ADOPT,
                                    .checked = row->logged,
                                    .replica_count = 1,
                                    .replicas = {DATABASE_REPLICA},
                                    .backup.record = buf_bytes(&row->entry)});
    } else if (rv == 0) {
        (void)row_entries_mark(node, row->id);
    }
    pg_job_free(row);
}

/* A tombstone from before the loss may have been replaced by an entry that is
 * lost: an id can be created again before its tombstone is written, and a state
 * can return from the members. A late write can also put such a tombstone in
 * the place of a deleted entry. Before cluster version 9 a loss has no date, so
 * no tombstone counts: a removed sandbox that returns is the lesser harm. */
static bool proves_removal(const struct node *node, const struct entry *item,
                           const struct backup_record *row)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    const struct bucket *bucket;

    if (evicted == NULL || !item->is_tombstone) {
        return false;
    }
    bucket = &evicted->buckets[ENTRIES_DATABASE][evicted_bucket_of(row->id)];
    return item->version >= row->created_epoch &&
           (bucket->condition != BUCKET_LOST || bucket->lost_until != 0) &&
           item->version >= u64_max(evicted->doubted, bucket->lost_until);
}

/* False: the row can't be adopted. */
static bool adopt_again(struct node *node, const struct pg_listed *listed,
                        uint64_t checked)
{
    struct entry item = {.version = 0};
    int rv = listed->item.size == 0 ? 0 : entry_decode(listed->item, &item);
    struct backup_record record;
    struct pg_job *row;

    if (!adopt_read_row(node, listed, &record) ||
        record.kind != BACKUP_SANDBOX || record.created_epoch == 0 ||
        record.created_epoch > checked ||
        (rv == 0 && proves_removal(node, &item, &record))) {
        return false;
    }
    if (record.sandbox.status == BACKUP_ACTIVE &&
        !was_missed(node, listed->id, listed->entry)) {
        record.sandbox.status = BACKUP_SLEEPING;
    }
    row = pg_job_new(PG_ENTRY, listed->id, NULL);
    if (row == NULL) {
        return true;
    }
    row->rv = rv;
    row->logged = checked;
    backup_record_encode(&row->entry, &record);
    if (buf_error(&row->entry) == 0 &&
        eviction_load(node, row->id, was_sought, row) == 0) {
        node->postgres->row_entries.salvaging++;
    } else {
        pg_job_free(row);
    }
    return true;
}

/* Overwrites a damaged entry with a tombstone of the current epoch. The
 * tombstone can't hide a valid entry: nothing is evicted into a lost bucket, so
 * any later entry has a higher version. */
static void replace_damaged(struct node *node, struct bytes id)
{
    const struct entry tombstone = {
        .id = id, .version = eviction_epoch(node), .is_tombstone = true};
    struct pg_job *job = pg_job_new(PG_PUT_EVICTED, id, NULL);

    if (job != NULL) {
        entry_put(&job->entry, &tombstone);
        job->range.count = 1;
        watch_submit(node, job);
    }
}

void salvage_report_loss(struct node *node, uint32_t bucket)
{
    log_line(LOG_ERROR, "postgres_entry_damaged", "bucket=%u",
             (unsigned)bucket);
    consensus_submit(node,
                     &(struct command){.type = COMMAND_BUCKET,
                                       .epoch = eviction_epoch(node),
                                       .eviction = {.store = ENTRIES_DATABASE,
                                                    .bucket = bucket,
                                                    .step = BUCKET_STEP_LOST}});
}

bool salvage_row(struct node *node, const struct pg_listed *listed,
                 uint64_t checked)
{
    const struct registry *registry = &node->machine.registry;
    uint32_t bucket = evicted_bucket_of(listed->id);
    enum bucket_condition condition;
    struct entry entry;
    bool is_damaged;

    /* The check of its bucket must know of the recovery (leftovers.c). */
    if (was_missed(node, listed->id, listed->entry) &&
        (listing_has_entry(node, listed, &entry)
             ? condition_of(node, listed->id) == BUCKET_UNCHECKED
             : adopt_again(node, listed, checked))) {
        return true;
    }
    /* Its entry may turn out to be a leftover. */
    if (listing_has_entry(node, listed, &entry) &&
        leftovers_may_include(node, &entry)) {
        return true;
    }
    if (registry->evicted == NULL ||
        (listing_has_entry(node, listed, &entry) &&
         !salvage_is_outdated(node, &entry, listed->entry))) {
        return false;
    }
    condition = condition_of(node, listed->id);
    is_damaged =
        listed->item.size > 0 && entry_decode(listed->item, &entry) != 0;
    if (is_damaged && condition != BUCKET_LOST) {
        salvage_report_loss(node, bucket);
    } else if (condition != BUCKET_SOUND &&
               evicted_may_have(registry, listed->id) &&
               (condition == BUCKET_UNCHECKED ||
                adopt_again(node, listed, checked))) {
        return true;
    } else if (is_damaged) {
        replace_damaged(node, listed->id);
    }
    return is_damaged;
}

/* --- Rows without an entry in a sound bucket ------------------------------ */

struct comparison {
    struct bytes id; /* of the row; after this structure */
};

static void compared(struct node *node, void *arg,
                     const struct bucket_verdict *verdict)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct comparison *comparison = arg;
    bool counts = verdict->rv == 0 && postgres_leads(node) &&
                  condition_of(node, comparison->id) == BUCKET_SOUND;

    ensure(entries->salvaging > 0);
    entries->salvaging--;
    if (counts && verdict->is_same) {
        (void)row_entries_mark(node, comparison->id);
    } else {
        entries->scan = entries->page;
    }
    if (verdict->rv == ERR_CORRUPT || (counts && !verdict->is_same)) {
        salvage_report_loss(node, evicted_bucket_of(comparison->id));
    }
    mem_free(comparison);
}

bool salvage_mark(struct node *node, const struct pg_listed *listed)
{
    const struct registry *registry = &node->machine.registry;
    uint32_t bucket = evicted_bucket_of(listed->id);
    struct comparison *comparison;
    struct entry entry;
    uint8_t *room;

    if (!evicted_may_have(registry, listed->id) ||
        registry->evicted->buckets[ENTRIES_DATABASE][bucket].count == 0 ||
        condition_of(node, listed->id) != BUCKET_SOUND ||
        listing_has_entry(node, listed, &entry)) {
        return row_entries_mark(node, listed->id);
    }
    comparison = mem_alloc(sizeof(*comparison) + listed->id.size);
    if (comparison == NULL) {
        return false;
    }
    room = (uint8_t *)(comparison + 1);
    comparison->id = bytes_copy_to(&room, listed->id);
    if (bucket_verify(node, ENTRIES_DATABASE, bucket, NULL, compared,
                      comparison) != 0) {
        mem_free(comparison);
        return false;
    }
    node->postgres->row_entries.salvaging++;
    return true;
}
