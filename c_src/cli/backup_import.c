/* SPDX-License-Identifier: Apache-2.0
 * Each entry of the manifest takes two calls: its record, then its state. Many
 * entries are under way at a time, in the order of the packs. */
#include "cli/backup_import.h"

#include "backup/notes.h"
#include "base/err.h"
#include "base/mem.h"
#include "cli/backup_cluster.h"
#include "cli/backup_export.h"
#include "cli/backup_policies.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "io/sys.h"
#include "state/coordinator.h"
#include "state/timers.h"

enum {
    WINDOW = SESSION_CALLS_MAX - 1,
    WINDOW_SIZE = 8 * 1024 * 1024, /* of states under way, besides one more */
    KEPT_SIZE_MAX = 64 * 1024,
    ABOUT_SIZE_MAX = 128,
};

enum progress { TO_IMPORT, IMPORTED, LEFT_OUT };

/* An entry that is under way. */
struct transfer {
    struct backup_record record;
    struct buf state;
    bool has_birth; /* the record has that of the target */
};

struct pipeline {
    struct import *import;
    struct member_session *session;
    struct transfer transfers[WINDOW];
    uint32_t free[WINDOW]; /* positions in `transfers` */
    size_t free_count;
    size_t size; /* of their states */
    uint64_t done;
    uint64_t birth; /* of the last entry that was created */
    struct buf record;
};

/* --- The manifest --------------------------------------------------------- */

static struct manifest_entry entry_at(const struct import *import, size_t index,
                                      struct backup_record *ret_record)
{
    const struct manifest *manifest = &import->reader.manifest;

    return manifest_entry(manifest, &manifest->places[index], ret_record);
}

const struct manifest_place *import_find(const struct import *import,
                                         const struct backup_record *record)
{
    uint8_t number[8];

    for (size_t i = 0; i < sizeof(number); i++) {
        number[i] = (uint8_t)(record->birth >> (56 - 8 * i));
    }
    return record->kind == BACKUP_COPY
               ? map_get(&import->places[1], bytes_of(number, sizeof(number)))
               : map_get(&import->places[0], record->id);
}

int import_open(struct import *import, struct backup_job *job,
                const struct backup_summary *summary)
{
    struct manifest *manifest = &import->reader.manifest;
    uint64_t seed;
    int rv;

    *import = (struct import){.job = job};
    sys_random(&seed, sizeof(seed));
    map_init(&import->places[0], UINT32_MAX, seed);
    map_init(&import->places[1], UINT32_MAX, seed);
    rv = backup_reader_open(&import->reader, &job->repository, summary);
    if (rv != 0) {
        return rv;
    }
    import->progress = mem_alloc(manifest->entry_count);
    rv = import->progress == NULL ? ERR_NOMEM : 0;
    for (size_t i = 0; rv == 0 && i < manifest->entry_count; i++) {
        struct backup_record record;
        struct bytes bytes = entry_at(import, i, &record).record;
        bool is_copy = record.kind == BACKUP_COPY;

        /* The number of a copy follows its kind. */
        rv = map_put(&import->places[is_copy],
                     is_copy ? bytes_of(bytes.data + 1, 8) : record.id,
                     &manifest->places[i]);
    }
    return rv;
}

void import_close(struct import *import)
{
    map_close(&import->places[0]);
    map_close(&import->places[1]);
    mem_free(import->progress);
    listing_close(&import->erasures);
    backup_reader_close(&import->reader);
}

/* --- Transfers ------------------------------------------------------------ */

static struct buf *begin_call(struct pipeline *pipeline, const char *function,
                              const struct backup_record *record,
                              uint32_t arity, uint32_t pairs)
{
    struct buf *call =
        session_begin_backup(pipeline->session, function, arity, 2 + pairs);

    buf_clear(&pipeline->record);
    backup_record_encode(&pipeline->record, record);
    call->error = call->error != 0 ? call->error : buf_error(&pipeline->record);
    session_put_number(call, "run", pipeline->import->run);
    session_put_binary(call, "record", buf_bytes(&pipeline->record));
    return call;
}

static int send_record(struct pipeline *pipeline,
                       const struct backup_record *record, struct bytes state)
{
    uint32_t position = pipeline->free[--pipeline->free_count];
    struct transfer *transfer = &pipeline->transfers[position];
    int rv;

    transfer->record = *record;
    transfer->has_birth = false;
    buf_clear(&transfer->state);
    buf_put_bytes(&transfer->state, state);
    rv = buf_error(&transfer->state);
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
    (void)begin_call(pipeline, "import", record, 1, 0);
    return session_send(pipeline->session, position);
}

/* A value that is a term goes as a term, so that the member validates it. */
static int send_state(struct pipeline *pipeline, uint32_t position)
{
    struct transfer *transfer = &pipeline->transfers[position];
    struct bytes state = buf_bytes(&transfer->state);
    enum etf_type type;

    transfer->has_birth = true;
    transfer->record.sandbox.spec = bytes_of(NULL, 0);
    transfer->record.sandbox.options = bytes_of(NULL, 0);
    if (etf_type_of(state, &type) == 0) {
        etf_put_raw(
            begin_call(pipeline, "import_state", &transfer->record, 2, 0),
            state);
    } else {
        session_put_binary(
            begin_call(pipeline, "import_bytes", &transfer->record, 1, 1),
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
    if (bytes_is(answer->error, "already_exists") &&
        pipeline->import->run == 0) {
        return ERR_EXISTS;
    }
    (void)backup_fail(
        job, 0, "cannot restore %s: ", backup_label(transfer->record.id).text);
    return session_unexpected(pipeline->session, answer);
}

static int take_answer(struct pipeline *pipeline)
{
    struct session_answer answer;
    struct transfer *transfer;
    struct etf_reader reader;
    int rv = session_take(pipeline->session, &answer);

    if (rv != 0) {
        return rv;
    }
    transfer = &pipeline->transfers[answer.user];
    reader = etf_reader_of(answer.term);
    if (!transfer->has_birth && etf_read_tuple_of(&reader, 2) == 0 &&
        etf_take_atom(&reader, "ok") &&
        etf_read_u64(&reader, &transfer->record.birth) == 0) {
        pipeline->birth = transfer->record.birth;
        return send_state(pipeline, (uint32_t)answer.user);
    }
    pipeline->size -= transfer->state.size;
    pipeline->free[pipeline->free_count++] = (uint32_t)answer.user;
    if (transfer->state.capacity > KEPT_SIZE_MAX) {
        buf_close(&transfer->state);
    }
    pipeline->done++;
    return transfer->has_birth && etf_take_atom(&reader, "ok")
               ? 0
               : tell_refusal(pipeline, transfer, &answer);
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

/* --- A whole cluster ------------------------------------------------------ */

/* A sandbox must not start as if it never had a state. `recover` gives this
 * reason, too. */
static void mark_state_lost(struct backup_record *record)
{
    static const uint8_t state_lost[] = {119, 10,  's', 't', 'a', 't',
                                         'e', '_', 'l', 'o', 's', 't'};

    record->sandbox.status = BACKUP_FAILED;
    record->sandbox.reason = bytes_of(state_lost, sizeof(state_lost));
}

static int import_entry(struct pipeline *pipeline, size_t index)
{
    struct import *import = pipeline->import;
    struct backup_record record;
    const struct manifest_entry entry = entry_at(import, index, &record);
    struct bytes state;
    int rv = 0;

    while (rv == 0 &&
           (pipeline->free_count == 0 || pipeline->size > WINDOW_SIZE)) {
        rv = take_answer(pipeline);
        backup_progress(import->job, "restored",
                        import->earlier + pipeline->done,
                        import->sandboxes + import->copies);
    }
    if (entry.is_unreadable) {
        mark_state_lost(&record);
    }
    rv = rv != 0 ? rv : backup_reader_state(&import->reader, &entry, &state);
    return rv != 0 ? rv : send_record(pipeline, &record, state);
}

static void choose_entries(struct import *import)
{
    for (size_t i = 0; i < import->reader.manifest.entry_count; i++) {
        struct backup_record record;
        const struct manifest_entry entry = entry_at(import, i, &record);
        bool is_copy = record.kind == BACKUP_COPY;

        if (notes_is_erased(&import->job->repository, &import->erasures,
                            &record)) {
            import->progress[i] = LEFT_OUT;
            import->erased++;
        } else if (is_copy && entry.is_unreadable) {
            import->progress[i] = LEFT_OUT;
        } else {
            import->sandboxes += !is_copy;
            import->copies += is_copy;
        }
    }
}

struct comparison {
    struct import *import;
    struct member_session *session;
    uint64_t since;
};

/* Keeps what an interrupted restore of this backup has completed, and removes
 * what doesn't belong here. Nothing tells whether a copy has its state, so
 * copies are imported again. */
static int compare(void *arg, const struct listed_record *listed)
{
    const struct comparison *comparison = (const struct comparison *)arg;
    struct import *import = comparison->import;
    const struct backup_record *record = &listed->record;
    const struct manifest_place *place = import_find(import, record);
    uint8_t *progress =
        place == NULL
            ? NULL
            : &import->progress[place - import->reader.manifest.places];
    bool is_copy = record->kind == BACKUP_COPY;
    struct session_answer answer;
    struct buf *call;
    int rv;

    if (progress != NULL && *progress != LEFT_OUT &&
        (is_copy || record->birth >= comparison->since)) {
        if (!is_copy && record->sandbox.status != BACKUP_IMPORTING) {
            *progress = IMPORTED;
            import->earlier++;
        }
        return 0;
    }
    call = is_copy ? session_begin(comparison->session, "conflict_resolver",
                                   "discard_copy", 2)
                   : session_begin(comparison->session, "quorate",
                                   "stop_sandbox", 1);
    etf_put_binary(call, record->id);
    if (is_copy) {
        etf_put_u64(call, record->birth);
    }
    rv = session_send(comparison->session, 0);
    /* If a removal fails, the cluster refuses the end of the restore. */
    return rv == 0 && session_pending(comparison->session) == WINDOW
               ? session_take(comparison->session, &answer)
               : rv;
}

static int begin_restore(struct import *import, struct member_session *session,
                         uint64_t epoch, struct bytes ancestors)
{
    struct buf *call = session_begin_backup(session, "begin_restore", 1, 4);
    struct session_answer answer;
    int rv;

    sys_random(&import->run, sizeof(import->run));
    import->run |= 1;
    session_put_number(call, "run", import->run);
    session_put_number(call, "epoch", epoch);
    session_put_binary(call, "name",
                       bytes_of_string(import->reader.summary.name.text));
    session_put_binary(call, "ancestors", ancestors);
    rv = session_call(session, &answer);
    if (rv == 0 && bytes_is(answer.error, "already_exists")) {
        return backup_fail(import->job, ERR_REFUSED,
                           "the cluster is not empty any more; start its "
                           "members with `await_restore`");
    }
    return rv == 0 && answer.error.size > 0
               ? session_unexpected(session, &answer)
               : rv;
}

static int end_restore(struct import *import, struct member_session *session)
{
    struct buf *call = session_begin_backup(session, "end_restore", 1, 3);
    struct session_answer answer;
    int rv;

    session_put_number(call, "run", import->run);
    session_put_number(call, "sandboxes", import->sandboxes);
    session_put_number(call, "copies", import->copies);
    rv = session_call(session, &answer);
    if (rv == 0 && (bytes_is(answer.error, "not_found") ||
                    bytes_is(answer.error, "in_use"))) {
        return backup_fail(import->job, ERR_TIMEOUT,
                           "another command has changed the cluster during "
                           "the restore");
    }
    return rv == 0 && answer.error.size > 0
               ? session_unexpected(session, &answer)
               : rv;
}

static int import_entries(struct import *import, struct member_session *session)
{
    struct pipeline *pipeline = pipeline_new(import, session);
    int rv = 0;

    if (pipeline == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; rv == 0 && i < import->reader.manifest.entry_count;
         i++) {
        rv = import->progress[i] == TO_IMPORT ? import_entry(pipeline, i) : 0;
    }
    rv = rv != 0 ? rv : drain(pipeline);
    pipeline_free(pipeline);
    return rv;
}

/* The erasures are read once the cluster refuses new ones. */
int import_cluster(struct import *import, struct member_session *session,
                   uint64_t epoch, struct bytes ancestors)
{
    struct comparison comparison = {.import = import, .session = session};
    struct cluster_view view;
    int rv = cluster_restore_revocations(session, &import->reader.manifest);

    rv = rv != 0 ? rv : begin_restore(import, session, epoch, ancestors);
    rv = rv != 0 ? rv
                 : policies_restore(session, &import->reader.manifest,
                                    bytes_of(NULL, 0));
    rv = rv != 0 ? rv : cluster_view_ask(session, &view);
    rv = rv != 0 ? rv
                 : repository_list(&import->job->repository, NOTES_ERASURES,
                                   &import->erasures);
    if (rv != 0) {
        return rv;
    }
    choose_entries(import);
    comparison.since = view.since;
    rv = backup_list_records(session, compare, &comparison);
    rv = rv != 0 ? rv : import_entries(import, session);
    rv = rv != 0 ? rv
                 : cluster_restore_labels(session, &import->reader.manifest,
                                          &import->labels_skipped);
    rv = rv != 0 ? rv
                 : cluster_restore_config(session, &import->reader.manifest);
    rv = rv != 0 ? rv
                 : cluster_restore_releases(session, &import->reader.manifest,
                                            import->run);
    return rv != 0 ? rv : end_restore(import, session);
}

/* --- One sandbox ---------------------------------------------------------- */

static int call_with_copy(struct pipeline *pipeline, const char *function,
                          struct bytes id, bool has_timeout)
{
    struct buf *call = session_begin(pipeline->session, "conflict_resolver",
                                     function, has_timeout ? 3 : 2);
    struct session_answer answer;
    int rv;

    etf_put_binary(call, id);
    etf_put_u64(call, pipeline->birth);
    if (has_timeout) {
        etf_put_map(call, 1);
        session_put_number(call, "timeout",
                           pipeline->import->job->options->timeout_ms);
    }
    rv = session_call(pipeline->session, &answer);
    return rv == 0 && answer.error.size > 0
               ? session_unexpected(pipeline->session, &answer)
               : rv;
}

/* Restarts the sandbox with the state, by way of a conflict copy. Its next
 * owner keeps the state that it replaces as another copy. */
static int replace_state(struct pipeline *pipeline, struct bytes id,
                         struct bytes state)
{
    struct backup_job *job = pipeline->import->job;
    struct backup_record copy = {
        .kind = BACKUP_COPY, .id = id, .copy.size = state.size};
    struct buf about;
    int rv;

    if (state.size == 0) {
        return backup_fail(job, ERR_REFUSED,
                           "%s exists, and had saved no state in this backup",
                           backup_label(id).text);
    }
    buf_init(&about, ABOUT_SIZE_MAX);
    etf_put_map(&about, 1);
    session_put_binary(
        &about, "backup",
        bytes_of_string(pipeline->import->reader.summary.name.text));
    copy.copy.about = buf_bytes(&about);
    rv = buf_error(&about);
    rv = rv != 0 ? rv : send_record(pipeline, &copy, state);
    rv = rv != 0 ? rv : drain(pipeline);
    buf_close(&about);
    rv = rv != 0 ? rv : call_with_copy(pipeline, "restore_copy", id, true);
    if (rv == 0 && call_with_copy(pipeline, "discard_copy", id, false) != 0) {
        backup_tell_error(job, "; the restored state stays as a conflict copy");
    }
    return rv;
}

int import_sandbox(struct import *import, struct member_session *session,
                   struct bytes id, bool *ret_has_replaced)
{
    struct backup_job *job = import->job;
    struct backup_record record = {.kind = BACKUP_SANDBOX, .id = id};
    const struct manifest_place *place = import_find(import, &record);
    struct manifest_entry entry = {.is_unreadable = true};
    struct pipeline *pipeline;
    struct bytes state;
    int rv =
        repository_list(&job->repository, NOTES_ERASURES, &import->erasures);

    if (rv != 0) {
        return rv;
    }
    if (place != NULL) {
        entry = manifest_entry(&import->reader.manifest, place, &record);
    }
    if (entry.is_unreadable) {
        return backup_fail(job, ERR_NOT_FOUND,
                           "backup %s has no %s %s; --backup names another "
                           "backup",
                           import->reader.summary.name.text,
                           place == NULL ? "sandbox" : "readable state of",
                           backup_label(id).text);
    }
    if (notes_is_erased(&job->repository, &import->erasures, &record)) {
        return backup_fail(job, ERR_REFUSED, "%s was erased after this backup",
                           backup_label(id).text);
    }
    rv = backup_reader_state(&import->reader, &entry, &state);
    rv = rv != 0 ? rv : policies_restore(session, &import->reader.manifest, id);
    pipeline = rv == 0 ? pipeline_new(import, session) : NULL;
    if (pipeline == NULL) {
        return rv != 0 ? rv : ERR_NOMEM;
    }
    rv = send_record(pipeline, &record, state);
    rv = rv != 0 ? rv : drain(pipeline);
    *ret_has_replaced = rv == ERR_EXISTS;
    rv = rv == ERR_EXISTS ? replace_state(pipeline, id, state) : rv;
    pipeline_free(pipeline);
    return rv;
}
