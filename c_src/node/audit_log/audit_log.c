/* SPDX-License-Identifier: Apache-2.0
 * One job at a time writes both queues in another thread, and then answers one
 * read. A line stays in its queue until it is on disk. */
#include "base/err.h"
#include "base/mem.h"
#include "node/audit_log/internal.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/shared/metric_read.h"

#include <stdio.h>

enum {
    QUEUE_SIZE_MAX = 1024 * 1024,
    TERM_SIZE_MAX = 64 * 1024 * 1024,
    TALLIES_MS = 1000,
    RETRY_MS = 1000,
    STUCK_MS = 30000,
};

/* Belongs to the thread while that runs, except for `node` and `rest`. */
struct audit_job {
    struct node *node; /* NULL: the member has ended */
    struct audit_files files;
    struct buf lines[AUDIT_SERIES];
    struct audit_written written[AUDIT_SERIES];
    struct audit_reader reader; /* without `done`: none */
    struct buf term;
    int read_rv;
    struct buf rest[AUDIT_SERIES]; /* the queues of a member that has ended */
};

/* --- Jobs ----------------------------------------------------------------- */

static void set_files(const struct node *node, struct audit_files *files)
{
    (void)snprintf(files->dir, sizeof(files->dir), "%s",
                   node->settings->data_dir);
    files->size_max = node->settings->audit_log_size;
}

static void free_job(struct audit_job *job)
{
    for (int i = 0; i < AUDIT_SERIES; i++) {
        buf_close(&job->lines[i]);
        buf_close(&job->rest[i]);
    }
    buf_close(&job->term);
    mem_free(job);
}

static void run_job(void *arg)
{
    struct audit_job *job = (struct audit_job *)arg;

    for (int i = 0; i < AUDIT_SERIES; i++) {
        job->written[i] = audit_write(&job->files, (enum audit_series)i,
                                      buf_bytes(&job->lines[i]));
    }
    if (job->reader.done != NULL) {
        job->read_rv =
            audit_read_files(&job->files, job->reader.limit, &job->term);
    }
}

static void log_failure(const struct audit_files *files,
                        enum audit_series series, int error)
{
    char path[AUDIT_PATH_SIZE];

    audit_path(files, series, false, path);
    log_line(LOG_ERROR, "audit_log_failed", "file=%s why=\"%s\"", path,
             strerror(error));
}

/* Writes the last lines of a member that exits. */
static void write_last(const struct audit_files *files,
                       enum audit_series series, const struct buf *lines)
{
    int error = audit_write(files, series, buf_bytes(lines)).error;

    if (error != 0) {
        log_failure(files, series, error);
    }
}

static void note_written(struct audit_queue *queue, const struct audit_job *job,
                         enum audit_series series)
{
    const struct audit_written *written = &job->written[series];
    char path[AUDIT_PATH_SIZE];

    buf_consume(&queue->lines, written->size);
    queue->written += written->size;
    if (written->error != 0 && written->error != queue->error) {
        log_failure(&job->files, series, written->error);
    }
    queue->error = written->error;
    if (written->has_erased) {
        audit_path(&job->files, series, true, path);
        log_line(LOG_INFO, "audit_log_rotated", "file=%s", path);
    }
}

static void job_done(void *arg)
{
    struct audit_job *job = (struct audit_job *)arg;
    struct node *node = job->node;

    for (int i = 0; i < AUDIT_SERIES; i++) {
        if (node != NULL) {
            note_written(&node->audit_log->queues[i], job,
                         (enum audit_series)i);
        } else {
            buf_consume(&job->rest[i], job->written[i].size);
            write_last(&job->files, (enum audit_series)i, &job->rest[i]);
        }
    }
    if (node != NULL) {
        node->audit_log->job = NULL;
        node->now_ms = loop_now_ms(node->loop);
        if (job->reader.done != NULL) {
            job->reader.done(node, job->reader.number, job->read_rv,
                             buf_bytes(&job->term));
        }
        audit_flush(node);
        loop_wake(node->loop); /* calls wait for their records */
    }
    free_job(job);
}

static bool has_work(const struct node *node)
{
    const struct audit_log *audit_log = node->audit_log;

    for (int i = 0; i < AUDIT_SERIES; i++) {
        if (audit_log->queues[i].lines.size > 0 &&
            (audit_log->queues[i].error == 0 ||
             node->now_ms >= audit_log->job_ms + RETRY_MS)) {
            return true;
        }
    }
    return audit_log->reader_count > 0;
}

/* After a failure here the next tick tries again. */
void audit_flush(struct node *node)
{
    struct audit_log *audit_log = node->audit_log;
    struct audit_job *job = audit_log->job == NULL && has_work(node)
                                ? mem_alloc(sizeof(*job))
                                : NULL;
    int rv = 0;

    if (job == NULL) {
        return;
    }
    job->node = node;
    set_files(node, &job->files);
    for (int i = 0; i < AUDIT_SERIES; i++) {
        buf_init(&job->lines[i], QUEUE_SIZE_MAX);
        buf_put_bytes(&job->lines[i], buf_bytes(&audit_log->queues[i].lines));
        rv = rv != 0 ? rv : buf_error(&job->lines[i]);
    }
    buf_init(&job->term, TERM_SIZE_MAX);
    if (audit_log->reader_count > 0) {
        job->reader = audit_log->readers[0];
    }
    if (rv != 0 || loop_work(node->loop, run_job, job_done, job) != 0) {
        free_job(job);
        return;
    }
    audit_log->job = job;
    audit_log->job_ms = node->now_ms;
    if (audit_log->reader_count > 0) {
        audit_log->reader_count--;
        memmove(audit_log->readers, audit_log->readers + 1,
                audit_log->reader_count * sizeof(audit_log->readers[0]));
    }
}

int audit_read(struct node *node, uint32_t limit, audit_read_cb *done,
               uint64_t number)
{
    struct audit_log *audit_log = node->audit_log;

    if (audit_log->reader_count == AUDIT_READS_MAX) {
        return ERR_BUSY;
    }
    audit_record_tallies(node);
    audit_record_losses(node);
    audit_log->readers[audit_log->reader_count++] =
        (struct audit_reader){.done = done, .number = number, .limit = limit};
    audit_flush(node);
    return 0;
}

const char *audit_problem(const struct node *node)
{
    const struct audit_log *audit_log = node->audit_log;

    for (int i = 0; i < AUDIT_SERIES; i++) {
        if (audit_log->queues[i].error != 0) {
            return strerror(audit_log->queues[i].error);
        }
    }
    return audit_log->job != NULL &&
                   node->now_ms >= audit_log->job_ms + STUCK_MS
               ? "the disk doesn't answer"
               : NULL;
}

/* --- Queues --------------------------------------------------------------- */

void audit_note_lost(struct node *node, enum audit_series series,
                     uint64_t count)
{
    struct audit_log *audit_log = node->audit_log;

    if (audit_log->queues[series].lost == 0) {
        log_line(LOG_ERROR, "audit_records_lost", "total=%llu",
                 (unsigned long long)audit_log->lost + count);
    }
    audit_log->queues[series].lost += count;
    audit_log->lost += count;
}

/* `line` lacks its end. */
static void enqueue(struct node *node, enum audit_series series,
                    struct bytes line, uint64_t count)
{
    struct buf *lines = &node->audit_log->queues[series].lines;
    uint8_t *room = buf_reserve(lines, line.size + 1);

    if (room == NULL) {
        lines->error = 0; /* the earlier lines are whole */
        audit_note_lost(node, series, count);
        return;
    }
    (void)bytes_copy_to(&room, line);
    *room = '\n';
    buf_commit(lines, line.size + 1);
}

void audit_add(struct node *node, enum audit_series series,
               const struct buf *line, uint64_t count)
{
    const char *kind = series == AUDIT_CALLS ? "audited" : "audited_refusal";
    struct bytes text;

    if (buf_error(line) != 0) {
        audit_note_lost(node, series, count);
        return;
    }
    text = bytes_of(line->data, line->size - 1);
    node->audit_log->recorded++;
    enqueue(node, series, text, count);
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        /* The others would refuse a copy of a member that waits to be added.
         * The links end before the log is closed. */
        if (link->member == NULL ||
            consensus_membership(node)->voter_count == 0) {
            continue;
        }
        if (peer_is_busy(link->peer)) {
            node->counters.dropped_messages++;
        } else {
            links_send_binary(node, link, kind, text);
        }
    }
}

/* A member that is being added sends its records before all members know it.
 * They are dropped without a warning. */
static int receive(struct node *node, const struct link *link,
                   enum audit_series series, struct bytes line)
{
    struct audit_record record;

    /* A later release may send another format. */
    if (link->member == NULL || line.size >= AUDIT_LINE_SIZE_MAX ||
        !audit_parse(line, &record)) {
        node->counters.unknown_messages++;
    } else {
        enqueue(node, series, line, record.count);
    }
    return 0;
}

static int receive_call(struct node *node, struct link *link, struct bytes line,
                        struct blob *shared)
{
    (void)shared;
    return receive(node, link, AUDIT_CALLS, line);
}

static int receive_refusal(struct node *node, struct link *link,
                           struct bytes line, struct blob *shared)
{
    (void)shared;
    return receive(node, link, AUDIT_REFUSED, line);
}

/* --- The part ------------------------------------------------------------- */

static void tick(struct node *node)
{
    if (node->now_ms >= node->audit_log->tallies_due_ms) {
        node->audit_log->tallies_due_ms = node->now_ms + TALLIES_MS;
        audit_record_tallies(node);
        audit_record_losses(node);
    }
    audit_flush(node);
}

static void open_audit_log(struct node *node)
{
    for (int i = 0; i < AUDIT_SERIES; i++) {
        buf_init(&node->audit_log->queues[i].lines, QUEUE_SIZE_MAX);
    }
}

/* A job under way ends while the loop is freed, and then writes the rest. */
static void close_audit_log(struct node *node)
{
    struct audit_log *audit_log = node->audit_log;
    struct audit_files files = {.size_max = 0};

    audit_record_tallies(node);
    audit_record_losses(node);
    set_files(node, &files);
    for (int i = 0; i < AUDIT_SERIES; i++) {
        if (audit_log->job != NULL) {
            audit_log->job->node = NULL;
            audit_log->job->rest[i] = audit_log->queues[i].lines;
        } else {
            write_last(&files, (enum audit_series)i,
                       &audit_log->queues[i].lines);
            buf_close(&audit_log->queues[i].lines);
        }
    }
    for (size_t i = 0; i < AUDIT_TALLIES_MAX; i++) {
        buf_close(&audit_log->tallies[i].caller);
        buf_close(&audit_log->tallies[i].arguments);
    }
}

METRIC_READ(recorded, node->audit_log->recorded)
METRIC_READ(lost, node->audit_log->lost)

static const struct metric metrics[] = {
    {"quorate_audit_records_total", METRIC_COUNTER, METRIC_COUNT,
     "Records of the audit log about management calls to this member.",
     .read = read_recorded},
    {"quorate_audit_records_lost_total", METRIC_COUNTER, METRIC_COUNT,
     "Records that are missing in the audit log of this member, because its "
     "disk failed or was too slow.",
     .read = read_lost},
    {0},
};

static const struct member_message messages[] = {
    {.kind = "audited",
     .is_first = true,
     .is_binary = true,
     .receive = receive_call},
    {.kind = "audited_refusal",
     .is_first = true,
     .is_binary = true,
     .receive = receive_refusal},
    {.kind = NULL},
};

const struct part audit_part = {.name = "audit_log",
                                .size = sizeof(struct audit_log),
                                .place = offsetof(struct node, audit_log),
                                .messages = messages,
                                .metrics = metrics,
                                .open = open_audit_log,
                                .close = close_audit_log,
                                .tick = tick};
