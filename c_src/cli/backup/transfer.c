/* SPDX-License-Identifier: Apache-2.0
 * Each entry of the manifest takes two calls: its record, then its state. Many
 * entries are under way at a time, in the order of the packs. */
#include "cli/backup/transfer.h"

#include "base/err.h"
#include "base/mem.h"
#include "etf/match.h"
#include "etf/reader.h"
#include "io/sys.h"
#include "registry/lost_states.h"
#include "state/coordinator.h"
#include "state/timers.h"

enum {
    WINDOW = SESSION_CALLS_MAX - 1,
    WINDOW_SIZE = 8 * 1024 * 1024, /* of states under way, besides one more */
    KEPT_SIZE_MAX = 64 * 1024,
};

/* An entry that is under way. */
struct transfer {
    struct backup_record record;
    struct buf state;
    uint8_t *progress;
    bool has_created_epoch; /* the record has that of the target */
};

struct pipeline {
    struct import *import;
    struct member_session *session;
    struct transfer transfers[WINDOW];
    uint32_t free[WINDOW]; /* positions in `transfers` */
    size_t free_count;
    size_t size;            /* of their states */
    uint64_t created_epoch; /* of the last entry that was created */
    struct buf record;
};

static struct term_map *begin_call(struct pipeline *pipeline,
                                   const char *function,
                                   const struct backup_record *record,
                                   uint32_t arity)
{
    struct term_map *call =
        session_begin_backup(pipeline->session, function, arity);

    buf_clear(&pipeline->record);
    backup_record_encode(&pipeline->record, record);
    cells_fail(call->buf, buf_error(&pipeline->record));
    pair_u64(call, "run", pipeline->import->run);
    pair_binary(call, "record", buf_bytes(&pipeline->record));
    return call;
}

static int send_record(struct pipeline *pipeline,
                       const struct backup_record *record, struct bytes state,
                       uint8_t *progress)
{
    uint32_t position = pipeline->free[--pipeline->free_count];
    struct transfer *transfer = &pipeline->transfers[position];
    struct buf options;
    int rv;

    transfer->record = *record;
    transfer->has_created_epoch = false;
    transfer->progress = progress;
    rv = import_copy_state(pipeline->import, record->id, state,
                           &transfer->state);
    /* The log has the time of a restore only for a whole cluster. The state in
     * a conflict copy returns through its next owner. */
    if (rv == 0 && pipeline->import->run == 0 &&
        record->kind == BACKUP_SANDBOX) {
        rv = timers_return(&transfer->state, sys_wall_ms());
    }
    if (rv != 0) {
        return rv;
    }
    pipeline->size += transfer->state.size;
    rv = import_hold_work(pipeline->import,
                          pipeline->import->job->options->local.copy != 0,
                          &transfer->record, &options);
    if (rv == 0) {
        (void)begin_call(pipeline, "import", &transfer->record, 1);
        rv = session_send(pipeline->session, position);
    }
    transfer->record.sandbox.options = record->sandbox.options;
    buf_close(&options);
    return rv;
}

/* A value that is a term goes as a term, so that the member validates it. */
static int send_state(struct pipeline *pipeline, uint32_t position)
{
    struct transfer *transfer = &pipeline->transfers[position];
    struct bytes state = buf_bytes(&transfer->state);
    enum etf_type type;

    transfer->has_created_epoch = true;
    transfer->record.sandbox.spec = bytes_of(NULL, 0);
    transfer->record.sandbox.options = bytes_of(NULL, 0);
    if (etf_type_of(state, &type) == 0) {
        etf_put_raw(
            begin_call(pipeline, "import_state", &transfer->record, 2)->buf,
            state);
    } else {
        pair_binary(begin_call(pipeline, "import_bytes", &transfer->record, 1),
                    "bytes", state);
    }
    return session_send(pipeline->session, position);
}

static int tell_refusal(struct pipeline *pipeline,
                        const struct transfer *transfer,
                        const struct session_answer *answer)
{
    struct backup_job *job = pipeline->import->job;

    if (bytes_is(answer->error, "in_use")) {
        return backup_fail(job, ERR_REFUSED,
                           "another restore has begun in this cluster");
    }
    if (bytes_is(answer->error, "locked")) {
        return backup_fail(job, ERR_REFUSED,
                           "the lock %s is held; stop its holder and its "
                           "standbys, and repeat the command",
                           backup_label(transfer->record.id).text);
    }
    if (bytes_is(answer->error, "already_exists") &&
        pipeline->import->run == 0) {
        return 0;
    }
    (void)backup_fail(
        job, 0, "cannot restore %s: ", backup_label(transfer->record.id).text);
    return session_unexpected(pipeline->session, answer);
}

static int take_answer(struct pipeline *pipeline)
{
    struct session_answer answer;
    struct transfer *transfer;
    int rv = session_take(pipeline->session, &answer);

    if (rv != 0) {
        return rv;
    }
    transfer = &pipeline->transfers[answer.user];
    if (!transfer->has_created_epoch &&
        TERM_MATCH_TUPLE(answer.term, IS_ATOM("ok"),
                         AS_U64(&transfer->record.created_epoch)) == 0) {
        pipeline->created_epoch = transfer->record.created_epoch;
        return send_state(pipeline, (uint32_t)answer.user);
    }
    pipeline->size -= transfer->state.size;
    pipeline->free[pipeline->free_count++] = (uint32_t)answer.user;
    if (transfer->state.capacity > KEPT_SIZE_MAX) {
        buf_close(&transfer->state);
    }
    if (!transfer->has_created_epoch || !term_is(answer.term, "ok")) {
        return tell_refusal(pipeline, transfer, &answer);
    }
    pipeline->import->done++;
    *transfer->progress = IMPORT_DONE;
    return 0;
}

static int drain(struct pipeline *pipeline)
{
    int rv = 0;

    while (rv == 0 && pipeline->free_count < WINDOW) {
        rv = take_answer(pipeline);
    }
    return rv;
}

static struct pipeline *pipeline_new(struct import *import,
                                     struct member_session *session)
{
    struct pipeline *pipeline = mem_alloc(sizeof(*pipeline));

    if (pipeline == NULL) {
        return NULL;
    }
    pipeline->import = import;
    pipeline->session = session;
    buf_init(&pipeline->record, BACKUP_RECORD_SIZE_MAX);
    for (uint32_t i = 0; i < WINDOW; i++) {
        buf_init(&pipeline->transfers[i].state, STATE_SIZE_MAX);
        pipeline->free[pipeline->free_count++] = i;
    }
    return pipeline;
}

static void pipeline_free(struct pipeline *pipeline)
{
    for (size_t i = 0; i < WINDOW; i++) {
        buf_close(&pipeline->transfers[i].state);
    }
    buf_close(&pipeline->record);
    mem_free(pipeline);
}

/* A sandbox must not start as if it never had a state. `recover` gives this
 * reason, too. */
static void mark_state_lost(struct backup_record *record)
{
    record->sandbox.status = BACKUP_FAILED;
    record->sandbox.reason = lost_state_reason();
}

static int send_entry(struct pipeline *pipeline, size_t index)
{
    struct import *import = pipeline->import;
    struct backup_record record;
    const struct manifest_entry entry = import_entry(import, index, &record);
    struct bytes state;
    int rv = 0;

    while (rv == 0 &&
           (pipeline->free_count == 0 || pipeline->size > WINDOW_SIZE)) {
        rv = take_answer(pipeline);
        backup_progress(import->job, "restored", import->earlier + import->done,
                        import->sandboxes + import->copies);
    }
    if (entry.is_unreadable) {
        mark_state_lost(&record);
    }
    rv = rv != 0 ? rv : backup_reader_state(&import->reader, &entry, &state);
    return rv != 0 ? rv
                   : send_record(pipeline, &record, state,
                                 &import->progress[index]);
}

int transfer_entries(struct import *import, struct member_session *session)
{
    struct pipeline *pipeline = pipeline_new(import, session);
    int rv = 0;

    if (pipeline == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; rv == 0 && i < import->reader.part->entry_count; i++) {
        rv = import->progress[i] == IMPORT_DUE ? send_entry(pipeline, i) : 0;
    }
    rv = rv != 0 ? rv : drain(pipeline);
    pipeline_free(pipeline);
    return rv;
}

int transfer_copy(struct import *import, const struct backup_record *copy,
                  struct bytes state, uint64_t *ret_number)
{
    struct pipeline *pipeline = pipeline_new(import, import->job->session);
    uint8_t progress = IMPORT_DUE;
    int rv;

    if (pipeline == NULL) {
        return ERR_NOMEM;
    }
    rv = send_record(pipeline, copy, state, &progress);
    rv = rv != 0 ? rv : drain(pipeline);
    *ret_number = pipeline->created_epoch;
    pipeline_free(pipeline);
    return rv;
}
