/* SPDX-License-Identifier: Apache-2.0
 * One job at a time writes both queues in another thread, and then answers one
 * read. A line stays in its queue until it is on disk. */
#include "base/err.h"
#include "base/mem.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/shared/metric_read.h"
#include "node/trail/internal.h"

#include <stdio.h>

enum {
    QUEUE_SIZE_MAX = 1024 * 1024,
    TERM_SIZE_MAX = 64 * 1024 * 1024,
    TALLIES_MS = 1000,
    RETRY_MS = 1000,
    STUCK_MS = 30000,
};

/* Belongs to the thread while that runs, except for `node` and `rest`. */
struct trail_job {
    struct node *node; /* NULL: the member has ended */
    struct trail_files files;
    struct buf lines[TRAIL_SERIES];
    struct trail_written written[TRAIL_SERIES];
    struct trail_reader reader; /* without `done`: none */
    struct buf term;
    int read_rv;
    struct buf rest[TRAIL_SERIES]; /* the queues of a member that has ended */
};

/* --- Jobs ----------------------------------------------------------------- */

static void set_files(const struct node *node, struct trail_files *files)
{
    (void)snprintf(files->dir, sizeof(files->dir), "%s",
                   node->settings->data_dir);
    files->size_max = node->settings->audit_log_size;
}

static void free_job(struct trail_job *job)
{
    for (int i = 0; i < TRAIL_SERIES; i++) {
        buf_close(&job->lines[i]);
        buf_close(&job->rest[i]);
    }
    buf_close(&job->term);
    mem_free(job);
}

static void run_job(void *arg)
{
    struct trail_job *job = (struct trail_job *)arg;

    for (int i = 0; i < TRAIL_SERIES; i++) {
        job->written[i] = trail_write(&job->files, (enum trail_series)i,
                                      buf_bytes(&job->lines[i]));
    }
    if (job->reader.done != NULL) {
        job->read_rv =
            trail_read_files(&job->files, job->reader.limit, &job->term);
    }
}

static void log_failure(const struct trail_files *files,
                        enum trail_series series, int error)
{
    char path[TRAIL_PATH_SIZE];

    trail_path(files, series, false, path);
    log_line(LOG_ERROR, "audit_log_failed", "file=%s why=\"%s\"", path,
             strerror(error));
}

/* Writes the last lines of a member that exits. */
static void write_last(const struct trail_files *files,
                       enum trail_series series, const struct buf *lines)
{
    int error = trail_write(files, series, buf_bytes(lines)).error;

    if (error != 0) {
        log_failure(files, series, error);
    }
}

static void note_written(struct trail_queue *queue, const struct trail_job *job,
                         enum trail_series series)
{
    const struct trail_written *written = &job->written[series];
    char path[TRAIL_PATH_SIZE];

    buf_consume(&queue->lines, written->size);
    queue->written += written->size;
    if (written->error != 0 && written->error != queue->error) {
        log_failure(&job->files, series, written->error);
    }
    queue->error = written->error;
    if (written->has_erased) {
        trail_path(&job->files, series, true, path);
        log_line(LOG_INFO, "audit_log_rotated", "file=%s", path);
    }
}

static void job_done(void *arg)
{
    struct trail_job *job = (struct trail_job *)arg;
    struct node *node = job->node;

    for (int i = 0; i < TRAIL_SERIES; i++) {
        if (node != NULL) {
            note_written(&node->trail->queues[i], job, (enum trail_series)i);
        } else {
            buf_consume(&job->rest[i], job->written[i].size);
            write_last(&job->files, (enum trail_series)i, &job->rest[i]);
        }
    }
    if (node != NULL) {
        node->trail->job = NULL;
        node->now_ms = loop_now_ms(node->loop);
        if (job->reader.done != NULL) {
            job->reader.done(node, job->reader.number, job->read_rv,
                             buf_bytes(&job->term));
        }
        trail_flush(node);
        loop_wake(node->loop); /* calls wait for their records */
    }
    free_job(job);
}

static bool has_work(const struct node *node)
{
    const struct trail *trail = node->trail;

    for (int i = 0; i < TRAIL_SERIES; i++) {
        if (trail->queues[i].lines.size > 0 &&
            (trail->queues[i].error == 0 ||
             node->now_ms >= trail->job_ms + RETRY_MS)) {
            return true;
        }
    }
    return trail->reader_count > 0;
}

/* After a failure here the next tick tries again. */
void trail_flush(struct node *node)
{
    struct trail *trail = node->trail;
    struct trail_job *job =
        trail->job == NULL && has_work(node) ? mem_alloc(sizeof(*job)) : NULL;
    int rv = 0;

    if (job == NULL) {
        return;
    }
    job->node = node;
    set_files(node, &job->files);
    for (int i = 0; i < TRAIL_SERIES; i++) {
        buf_init(&job->lines[i], QUEUE_SIZE_MAX);
        buf_put_bytes(&job->lines[i], buf_bytes(&trail->queues[i].lines));
        rv = rv != 0 ? rv : buf_error(&job->lines[i]);
    }
    buf_init(&job->term, TERM_SIZE_MAX);
    if (trail->reader_count > 0) {
        job->reader = trail->readers[0];
    }
    if (rv != 0 || loop_work(node->loop, run_job, job_done, job) != 0) {
        free_job(job);
        return;
    }
    trail->job = job;
    trail->job_ms = node->now_ms;
    if (trail->reader_count > 0) {
        trail->reader_count--;
        memmove(trail->readers, trail->readers + 1,
                trail->reader_count * sizeof(trail->readers[0]));
    }
}

int trail_read(struct node *node, uint32_t limit, trail_read_cb *done,
               uint64_t number)
{
    struct trail *trail = node->trail;

    if (trail->reader_count == TRAIL_READS_MAX) {
        return ERR_BUSY;
    }
    trail_record_tallies(node);
    trail_record_losses(node);
    trail->readers[trail->reader_count++] =
        (struct trail_reader){.done = done, .number = number, .limit = limit};
    trail_flush(node);
    return 0;
}

const char *trail_problem(const struct node *node)
{
    const struct trail *trail = node->trail;

    for (int i = 0; i < TRAIL_SERIES; i++) {
        if (trail->queues[i].error != 0) {
            return strerror(trail->queues[i].error);
        }
    }
    return trail->job != NULL && node->now_ms >= trail->job_ms + STUCK_MS
               ? "the disk doesn't answer"
               : NULL;
}

/* --- Queues --------------------------------------------------------------- */

void trail_note_lost(struct node *node, enum trail_series series,
                     uint64_t count)
{
    struct trail *trail = node->trail;

    if (trail->queues[series].lost == 0) {
        log_line(LOG_ERROR, "audit_records_lost", "total=%llu",
                 (unsigned long long)trail->lost + count);
    }
    trail->queues[series].lost += count;
    trail->lost += count;
}

/* `line` lacks its end. */
static void enqueue(struct node *node, enum trail_series series,
                    struct bytes line, uint64_t count)
{
    struct buf *lines = &node->trail->queues[series].lines;
    uint8_t *room = buf_reserve(lines, line.size + 1);

    if (room == NULL) {
        lines->error = 0; /* the earlier lines are whole */
        trail_note_lost(node, series, count);
        return;
    }
    (void)bytes_copy_to(&room, line);
    *room = '\n';
    buf_commit(lines, line.size + 1);
}

void trail_add(struct node *node, enum trail_series series,
               const struct buf *line, uint64_t count)
{
    const char *kind = series == TRAIL_CALLS ? "audited" : "audited_refusal";
    struct bytes text;

    if (buf_error(line) != 0) {
        trail_note_lost(node, series, count);
        return;
    }
    text = bytes_of(line->data, line->size - 1);
    node->trail->recorded++;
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
                   enum trail_series series, struct bytes line)
{
    struct trail_record record;

    /* A later release may send another format. */
    if (link->member == NULL || line.size >= TRAIL_LINE_SIZE_MAX ||
        !trail_parse(line, &record)) {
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
    return receive(node, link, TRAIL_CALLS, line);
}

static int receive_refusal(struct node *node, struct link *link,
                           struct bytes line, struct blob *shared)
{
    (void)shared;
    return receive(node, link, TRAIL_REFUSED, line);
}

/* --- The part ------------------------------------------------------------- */

static void tick(struct node *node)
{
    if (node->now_ms >= node->trail->tallies_due_ms) {
        node->trail->tallies_due_ms = node->now_ms + TALLIES_MS;
        trail_record_tallies(node);
        trail_record_losses(node);
    }
    trail_flush(node);
}

static void open_trail(struct node *node)
{
    for (int i = 0; i < TRAIL_SERIES; i++) {
        buf_init(&node->trail->queues[i].lines, QUEUE_SIZE_MAX);
    }
}

/* A job under way ends while the loop is freed, and then writes the rest. */
static void close_trail(struct node *node)
{
    struct trail *trail = node->trail;
    struct trail_files files = {.size_max = 0};

    trail_record_tallies(node);
    trail_record_losses(node);
    set_files(node, &files);
    for (int i = 0; i < TRAIL_SERIES; i++) {
        if (trail->job != NULL) {
            trail->job->node = NULL;
            trail->job->rest[i] = trail->queues[i].lines;
        } else {
            write_last(&files, (enum trail_series)i, &trail->queues[i].lines);
            buf_close(&trail->queues[i].lines);
        }
    }
    for (size_t i = 0; i < TRAIL_TALLIES_MAX; i++) {
        buf_close(&trail->tallies[i].caller);
        buf_close(&trail->tallies[i].arguments);
    }
}

METRIC_READ(recorded, node->trail->recorded)
METRIC_READ(lost, node->trail->lost)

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

const struct part trail_part = {.name = "trail",
                                .size = sizeof(struct trail),
                                .place = offsetof(struct node, trail),
                                .messages = messages,
                                .metrics = metrics,
                                .open = open_trail,
                                .close = close_trail,
                                .tick = tick};
