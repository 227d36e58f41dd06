/* SPDX-License-Identifier: Apache-2.0
 * The marks of row_entries.c are lost with their leader. So a new leader
 * compares all rows with its log, and repeats that every hour. */
#include "base/ensure.h"
#include "node/postgres/internal.h"
#include "registry/lost_states.h"

enum {
    COMPARISONS_MAX = 16, /* of buckets, which end a page of the scan */
    SCAN_MS = 3600 * 1000,
    MARKING_MS = 1000,     /* between the scans of work_hold.c */
    SCAN_REST_FACTOR = 20, /* times as long as a scan took, if that is more */
};

/* No entry replaces such a row (lost_rows.c), so its sandbox isn't loaded. */
static bool records_loss(const struct pg_listed *listed,
                         const struct entry *entry)
{
    struct backup_record row;

    return backup_record_decode(listed->entry, &row) == 0 &&
           row.kind == BACKUP_SANDBOX &&
           row.created_epoch == entry->record.created_epoch &&
           bytes_equal(row.sandbox.reason, lost_state_reason());
}

/* Returns whether a row has to be rewritten or deleted. Deleting a row that the
 * log doesn't know is safe after an adoption too, since the adoption has set
 * aside a copy of each row that it couldn't adopt. */
static bool differs(struct node *node, const struct pg_listed *listed)
{
    struct pg_job job = {.id = listed->id};
    enum row_entry_kind kind = ROW_ENTRY_LOGGED;
    struct entry entry;
    bool is_same;

    buf_init(&job.entry, PG_ENTRY_SIZE_MAX);
    if (listing_has_entry(node, listed, &entry)) {
        if (records_loss(listed, &entry)) {
            return false;
        }
        entry.record.sandbox.has_run = true; /* as in row_entries.c */
        backup_record_encode(&job.entry, &entry.record);
    } else {
        kind = row_entries_describe(node, &job);
    }
    is_same = bytes_equal(buf_bytes(&job.entry), listed->entry) &&
              job.is_in_doubt == listed->is_in_doubt;
    buf_close(&job.entry);
    return kind == ROW_ENTRY_NONE || (kind == ROW_ENTRY_LOGGED && !is_same);
}

static bool is_past_copies(const struct listing *scan)
{
    uint8_t last[REGISTRY_COPY_KEY_SIZE];

    registry_copy_key(UINT64_MAX, last);
    return bytes_compare(id_buf_bytes(&scan->after),
                         bytes_of(last, sizeof(last))) > 0;
}

static void continue_scan(struct node *node)
{
    struct row_entries *entries = &node->postgres->row_entries;

    if (node->postgres->is_leading && row_entries_may_write(node) &&
        !mode_is_adopting(&node->machine) && !entries->scan.is_asking &&
        node->now_ms >= entries->scan_ms && entries->count < MARKS_MAX / 2 &&
        entries->salvaging == 0 &&
        node->postgres->work_hold.unmarked.size == 0) {
        if (entries->scan.after.size == 0) {
            entries->began_ms = node->now_ms;
            entries->unsound = salvage_count_unsound(node);
        }
        listing_ask(node, &entries->scan);
    }
}

/* False: the page has to be read again. */
static bool compare_page(struct node *node, const struct pg_job *job)
{
    struct listing scan = node->postgres->row_entries.scan;
    struct cursor answer = cursor_of(buf_bytes(&job->answer));
    struct pg_listed listed;
    bool is_done = true;

    node->postgres->row_entries.page = scan;
    while (listing_next(&scan, &answer, &listed)) {
        work_hold_note_row(node, &listed);
        if (salvage_row(node, &listed, job->logged)) {
            is_done = false;
        } else if (differs(node, &listed)) {
            if (!salvage_mark(node, &listed)) {
                return false;
            }
            if (node->postgres->row_entries.salvaging >= COMPARISONS_MAX) {
                break;
            }
        }
    }
    if (is_done) {
        node->postgres->row_entries.scan = scan;
    }
    return is_done;
}

void scan_listed(struct node *node, const struct pg_job *job)
{
    struct row_entries *entries = &node->postgres->row_entries;
    bool is_spoilt = entries->is_scan_spoilt;

    ensure(entries->scan.is_asking);
    entries->scan.is_asking = false;
    entries->is_scan_spoilt = false;
    if (job->rv != 0 || is_spoilt || mode_is_adopting(&node->machine) ||
        job->binding.generation != node->machine.database.generation ||
        !compare_page(node, job)) {
        return;
    }
    entries->has_copies |=
        job->answer.size == 0 || is_past_copies(&entries->scan);
    if (job->answer.size == 0) {
        uint64_t rest_ms =
            SCAN_REST_FACTOR * (node->now_ms - entries->began_ms);

        eviction_note_salvage(node, entries->began_ms);
        entries->has_scanned = true;
        entries->scan.after.size = 0;
        entries->scan_ms =
            node->now_ms +
            (work_hold_end_scan(node) ? u64_max(rest_ms, SCAN_MS) : MARKING_MS);
    } else if (salvage_is_due(node) || postgres_may_know_more(node)) {
        continue_scan(node); /* calls wait for its end */
    }
}

void scan_tick(struct node *node)
{
    struct row_entries *entries = &node->postgres->row_entries;
    uint32_t unsound = salvage_count_unsound(node);

    if (eviction_awaits_salvage(node) || unsound > entries->unsound) {
        entries->scan_ms = 0;
    } else {
        entries->unsound = unsound;
    }
    continue_scan(node);
}
