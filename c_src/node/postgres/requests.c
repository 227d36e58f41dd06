/* SPDX-License-Identifier: Apache-2.0
 * Requests of this member's coordinator to the database. One that fails for a
 * reason that may pass is dropped, and the coordinator repeats it. Only when
 * the database is known to be down does it get a refusal. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/backup_record.h"
#include "node/postgres/internal.h"
#include "registry/locks.h"
#include "state/replica.h"

static struct bytes ticket_of(const struct state_message *request)
{
    return bytes_of(&request->ticket, sizeof(request->ticket));
}

static void refuse(struct node *node, struct pg_job *job,
                   enum state_status status)
{
    struct state_message answer;

    state_replica_refuse(&job->request, status, &answer);
    buf_clear(&job->answer);
    if (state_message_encode(&answer, &job->answer) == 0) {
        list_append(&node->postgres->answers, &job->link);
        loop_wake(node->loop);
    } else {
        pg_job_free(job);
    }
}

/* Returns the epoch up to which this member knows what the log says about the
 * request's state. The last log entry may be only partly applied, so it counts
 * only if it has created this sandbox, begun this move or granted this lock.
 * The result is never above the log, although the number of a conflict copy may
 * be.
 *
 * So the seal of a lock replaces any earlier entry of its row, and a successor
 * knows that the lock is held, and for how long, before its holder does. */
static uint64_t logged_of(const struct node *node,
                          const struct state_message *request)
{
    uint64_t epoch = postgres_epoch(node);

    return request->created_epoch == epoch ||
                   registry_lock_at(&node->machine.registry, request->id,
                                    epoch) != NULL ||
                   (request->is_move && request->stamp.replica_set == epoch)
               ? epoch
               : epoch - 1;
}

/* False: the log has no such state in the database. */
static bool add_entry(const struct node *node, struct pg_job *job)
{
    enum row_entry_kind kind = row_entries_describe(node, job);

    job->logged = logged_of(node, &job->request);
    if (kind == ROW_ENTRY_ARRIVING) {
        job->created_epoch = job->request.created_epoch;
    }
    if (kind == ROW_ENTRY_NONE ||
        job->created_epoch != job->request.created_epoch ||
        buf_error(&job->entry) != 0) {
        buf_clear(&job->entry);
        job->is_in_doubt = true;
    }
    return job->entry.size > 0;
}

/* Returns whether a restore is importing this sandbox. It has no seal before
 * its first write, so that write has to create the row. */
static bool is_restored(const struct node *node, struct bytes id)
{
    const struct sandbox *sandbox =
        mode_is_restoring(&node->machine)
            ? registry_sandbox(&node->machine.registry, id)
            : NULL;

    return sandbox != NULL && backup_is_importing(sandbox);
}

static void start(struct node *node, struct pg_job *job)
{
    struct postgres *postgres = node->postgres;

    ensure(job->type == PG_REQUEST);
    ensure(map_get(&postgres->requests, ticket_of(&job->request)) == NULL);
    if (map_put(&postgres->requests, ticket_of(&job->request), job) != 0) {
        pg_job_free(job);
        return;
    }
    postgres->request_size += job->request.value.size;
    watch_submit(node, job);
}

void postgres_submit(struct node *node, const struct state_send *send)
{
    struct postgres *postgres = node->postgres;
    struct state_message request;
    struct pg_job *job;
    bool is_down = watch_is_down(node);
    bool brings_entry;

    if (state_message_decode_pieces(send->message, send->value, &request) !=
        0) {
        return;
    }
    if (!is_down &&
        (!node->is_ready || node->machine.database.key == 0 ||
         postgres->request_size > STATE_OPERATION_BYTES_MAX ||
         map_get(&postgres->requests, ticket_of(&request)) != NULL)) {
        return;
    }
    /* The standby may not be recorded yet: see awaits_synchronous(). */
    if (postgres_status(node) == POSTGRES_STARTING &&
        postgres->watch.look.server.is_synchronous) {
        return;
    }
    /* A merge seals each state first. Its target later deletes the rows, but
     * only if the database names it. */
    if (!is_down && request.kind == STATE_KIND_PROMISE && !request.is_move &&
        watch_lacks_merge(node)) {
        return;
    }
    brings_entry =
        request.kind == STATE_KIND_PROMISE || request.is_move ||
        (request.kind == STATE_KIND_WRITE && is_restored(node, request.id));
    if (!is_down && brings_entry && !watch_trusts_log(node)) {
        return;
    }
    request.blob = send->value.size > 0 ? send->blob : NULL;
    job = pg_job_new(PG_REQUEST, request.id, &request);
    if (job == NULL) {
        return;
    }
    if (is_down) {
        refuse(node, job, STATE_STATUS_IO);
        return;
    }
    job->logged = logged_of(node, &request);
    if (brings_entry) {
        (void)add_entry(node, job);
        postgres->row_entries.seal_ms = node->now_ms;
    } else if (request.kind == STATE_KIND_READ) {
        job->must_have_row =
            row_entries_need_row(node, request.id, request.created_epoch);
    }
    start(node, job);
}

/* Refuses a request for a state whose row is lost. The log records the loss
 * only when a start fails, and a move or a merge can't continue before that. So
 * a sleeping sandbox is woken, and a lock fails at once. */
static void refuse_lost(struct node *node, struct pg_job *job)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, job->id);
    const struct command wake = {.type = COMMAND_WAKE, .id = job->id};

    if (sandbox != NULL && sandbox->is_lock) {
        consensus_submit(node, &(struct command){.type = COMMAND_UNLOCK,
                                                 .id = job->id,
                                                 .epoch = sandbox->epoch,
                                                 .lock.is_lost = 1});
    } else if (sandbox != NULL && sandbox->status == SANDBOX_SLEEPING) {
        consensus_submit(node, &wake);
    }
    refuse(node, job, STATE_STATUS_IO);
}

void requests_done(struct node *node, struct pg_job *job)
{
    struct postgres *postgres = node->postgres;

    ensure(map_get(&postgres->requests, ticket_of(&job->request)) == job);
    ensure(postgres->request_size >= job->request.value.size);
    (void)map_remove(&postgres->requests, ticket_of(&job->request));
    postgres->request_size -= job->request.value.size;
    if (job->rv == 0) {
        list_append(&postgres->answers, &job->link);
    } else if (job->rv == ERR_NOT_FOUND && watch_trusts_log(node) &&
               add_entry(node, job)) {
        start(node, job);
    } else if (job->rv == ERR_REFUSED) {
        refuse_lost(node, job);
    } else if (job->rv == ERR_NO_SPACE) {
        refuse(node, job, STATE_STATUS_NO_SPACE);
    } else if (job->rv == ERR_STORE || watch_is_down(node)) {
        refuse(node, job, STATE_STATUS_IO);
    } else {
        pg_job_free(job);
    }
}

bool postgres_has_lost(const struct node *node, struct bytes id)
{
    return bytes_equal(id, id_buf_bytes(&node->postgres->lost));
}

bool postgres_take(struct node *node, struct buf *ret_message)
{
    struct list *first = list_take_first(&node->postgres->answers);
    struct pg_job *job;

    node->postgres->lost.size = 0;
    if (first == NULL) {
        return false;
    }
    job = LIST_ENTRY(first, struct pg_job, link);
    if (job->rv == ERR_REFUSED) {
        id_buf_set(&node->postgres->lost, job->id);
    }
    *ret_message = job->answer;
    buf_init(&job->answer, 0);
    pg_job_free(job);
    return true;
}
