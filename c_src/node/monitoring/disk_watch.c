/* SPDX-License-Identifier: Apache-2.0
 * Reports a disk that has failed although no store has seen an error: it hangs,
 * it broke while the member was idle, or the data directory is gone. It also
 * starts the repair after a snapshot or another file of the log was deleted.
 *
 * None of these changes readiness, leadership or membership. Shared storage can
 * stall on all members at once, and the process of a member whose directory was
 * deleted may have the last copy of the states. */
#include "base/err.h"
#include "node/monitoring/internal.h"
#include "store/snapshot/snapshot_file.h"
#include "store/wal/wal_mark.h"
#include "store/wal/wal_segment.h"

#include <string.h>

enum {
    HUNG_MS = 10000,
    ROUND_MS = 1000,
    IDLE_MS = 2000, /* without a flush: the probe makes its own */
};

int disk_watch_start(struct node *node, struct buf *error)
{
    struct disk_watch *watch = &node->monitoring->watch;
    int rv = dir_probe_open(node->settings->data_dir, &watch->probe);

    if (rv != 0) {
        buf_printf(error, "%s can't be watched: %s", node->settings->data_dir,
                   err_text(rv));
    }
    watch->round_due_ms = node->now_ms + ROUND_MS;
    watch->flushed_ms = node->now_ms;
    return rv;
}

void disk_watch_close(struct node *node)
{
    dir_probe_close(node->monitoring->watch.probe);
    node->monitoring->watch.probe = NULL;
}

bool disk_watch_is_hung(const struct node *node)
{
    return node->monitoring->watch.waited_ms >= HUNG_MS;
}

bool disk_watch_has_failed(const struct node *node)
{
    return disk_watch_is_hung(node) || node->is_dir_missing ||
           node->monitoring->watch.found.write_error != 0;
}

static void sample_calls(struct node *node)
{
    struct disk_watch *watch = &node->monitoring->watch;
    bool was_hung = disk_watch_is_hung(node);

    watch->waited_ms = disk_calls_sample(&watch->calls, node->now_ms);
    if (disk_watch_is_hung(node) && !was_hung) {
        log_line(LOG_WARN, "disk_hung", "dir=%s", node->settings->data_dir);
    }
}

static void take_result(struct node *node)
{
    struct disk_watch *watch = &node->monitoring->watch;
    const struct dir_probe_result found = dir_probe_result(watch->probe);

    if (found.missing[0] != '\0' && !node->is_dir_missing) {
        log_line(LOG_ERROR, "data_dir_missing",
                 "dir=%s file=%s why=\"it was deleted, replaced or mounted "
                 "over; keep this member running, and see `quorate health`\"",
                 node->settings->data_dir, found.missing);
    }
    if (found.write_error != 0 && watch->found.write_error == 0) {
        log_line(LOG_ERROR, "disk_failing", "dir=%s why=\"%s\"",
                 node->settings->data_dir, strerror(found.write_error));
    }
    if (found.lacks_only_mark) {
        log_line(LOG_WARN, "log_file_missing", "dir=%s file=" WAL_MARK_NAME,
                 node->settings->data_dir);
        consensus_replace_mark(node);
    }
    watch->found = found;
    node->is_dir_missing = found.missing[0] != '\0';
}

/* Ignores the files that the member has given up since the last round began. */
static void replace_deleted(struct node *node, struct dir_probe_log needed)
{
    struct disk_watch *watch = &node->monitoring->watch;
    const struct dir_probe_log absent = watch->found.absent;
    bool was_complete = watch->deleted[0] == '\0';

    if (absent.snapshot != 0 && absent.snapshot == needed.snapshot) {
        snapshot_name(absent.snapshot, SNAPSHOT_WHOLE, watch->deleted);
        consensus_replace_snapshot(node);
    } else if (absent.segment >= needed.segment) {
        wal_segment_name(absent.segment, watch->deleted);
        consensus_replace_segments(node);
    } else {
        watch->deleted[0] = '\0';
    }
    if (was_complete && watch->deleted[0] != '\0') {
        log_line(LOG_WARN, "log_file_missing", "dir=%s file=%s",
                 node->settings->data_dir, watch->deleted);
    }
}

static void begin_round(struct node *node)
{
    struct disk_watch *watch = &node->monitoring->watch;
    uint32_t count = disk_calls_flushed();
    const struct dir_probe_log needed = {
        .snapshot = consensus_snapshots(node)->last_index,
        .segment = consensus_oldest_segment(node)};

    replace_deleted(node, needed);
    if (count != watch->flushed) {
        watch->flushed = count;
        watch->flushed_ms = node->now_ms;
    }
    watch->round_due_ms = node->now_ms + ROUND_MS;
    dir_probe_begin(watch->probe, node->now_ms >= watch->flushed_ms + IDLE_MS,
                    needed);
}

void disk_watch_tick(struct node *node)
{
    const struct disk_watch *watch = &node->monitoring->watch;
    bool had_failed = disk_watch_has_failed(node);

    sample_calls(node);
    take_result(node);
    if (had_failed && !disk_watch_has_failed(node)) {
        log_line(LOG_INFO, "disk_works", "dir=%s", node->settings->data_dir);
    }
    if (node->now_ms >= watch->round_due_ms) {
        begin_round(node);
    }
}

/* --- Findings ------------------------------------------------------------- */

void check_disk_hung(const struct node *node, struct findings *findings)
{
    if (disk_watch_is_hung(node)) {
        findings_add(findings, node->self->name, "no answer for %llu s in %s",
                     (unsigned long long)node->monitoring->watch.waited_ms /
                         1000,
                     node->settings->data_dir);
    }
}

void check_disk_failing(const struct node *node, struct findings *findings)
{
    int error = node->monitoring->watch.found.write_error;

    if (error != 0) {
        findings_add(findings, node->self->name, "%s: %s",
                     node->settings->data_dir, strerror(error));
    }
}

void check_log_file_missing(const struct node *node, struct findings *findings)
{
    const char *name = node->monitoring->watch.deleted;

    if (name[0] != '\0') {
        findings_add(findings, node->self->name, "%s/%s",
                     node->settings->data_dir, name);
    }
}

void check_data_dir_missing(const struct node *node, struct findings *findings)
{
    const char *name = node->monitoring->watch.found.missing;

    if (strcmp(name, ".") == 0) {
        findings_add(findings, node->self->name, "%s",
                     node->settings->data_dir);
    } else if (node->is_dir_missing) {
        findings_add(findings, node->self->name, "%s/%s",
                     node->settings->data_dir, name);
    }
}
