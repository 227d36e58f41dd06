/* SPDX-License-Identifier: Apache-2.0
 * Reads states for a backup, from a majority and with write-back
 * (test/sim/models/backup.py).
 *
 *   version ──same as the caller's──────────────────┐
 *      └─ another ─> wait for memory ─> value ─> linearizable read ─> answer
 *
 * The linearizable read comes last. Replicas delete the state of a removed
 * sandbox, so what a majority showed counts only if the sandbox still exists
 * afterwards. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "command/backup_record.h"
#include "etf/term.h"
#include "etf/writer.h"
#include "node/backups/internal.h"
#include "registry/conflict_copies.h"
#include "registry/locks.h"
#include "registry/lost_states.h"

enum {
    /* Values that are read at a time, by their expected sizes; at least one. */
    RESERVED_MAX = 32 * 1024 * 1024,
    UNKNOWN_SIZE = 2 * 1024 * 1024, /* at least, without a replica here */
    RECENT_OF = 64,                 /* values that `recent_size` remembers */
};

enum step {
    STEP_VERSION, /* the next operation reads only the version */
    STEP_VALUE,
    STEP_UNCHANGED, /* this and the next wait for the linearizable read */
    STEP_READ,
};

struct state_export {
    struct states_task task;
    struct list link; /* in `waiting` */
    uint64_t number;  /* of the request; the key in `exports` */
    enum step step;
    bool has_state;  /* by the log, before the read */
    bool is_lost;    /* ... but not by the replicas */
    bool has_task;   /* an operation refers to `task` */
    bool is_orphan;  /* the request is gone */
    uint64_t source; /* the conflict copy that was read; 0: none */
    size_t reserved; /* its share of the part's */
    struct state_version version;
    struct blob *blob; /* held; has `value` */
    struct bytes value;
};

static struct bytes key_of(const uint64_t *number)
{
    return bytes_of(number, sizeof(*number));
}

static struct state_export *find(const struct node *node,
                                 const struct request *request)
{
    struct state_export *export =
        map_get(&node->backups->exports, key_of(&request->number));

    ensure(export != NULL);
    return export;
}

static void drop_value(struct node *node, struct state_export *export)
{
    node->backups->reserved -= export->reserved;
    export->reserved = 0;
    blob_release(export->blob);
    export->blob = NULL;
    export->value = bytes_of(NULL, 0);
}

static void free_export(struct node *node, struct state_export *export)
{
    drop_value(node, export);
    list_remove(&export->link);
    (void)map_remove(&node->backups->exports, key_of(&export->number));
    mem_free(export);
}

static void forget(struct node *node, struct request *request)
{
    struct state_export *export = find(node, request);

    export->is_orphan = true;
    if (!export->has_task) {
        free_export(node, export);
    }
}

/* --- Which state ---------------------------------------------------------- */

/* Finds the state that a request names, and the copy that has it, if any. A
 * sandbox that came with a merge has its state in a copy until it starts. */
static bool find_source(const struct node *node, const struct api_request *api,
                        struct state_request *read, uint64_t *ret_copy)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, api->id);
    const struct copy *copy;

    if (api->copy != 0) {
        copy = registry_copy(registry, api->copy);
        if (copy == NULL) {
            return false;
        }
    } else if (sandbox == NULL ||
               sandbox->created_epoch != api->backup.created_epoch) {
        return false;
    } else {
        copy = registry_copy_with_state(registry, sandbox);
    }
    *ret_copy = copy == NULL ? 0 : copy->number;
    return states_find(
        node, copy == NULL ? api->id : registry_key_of_copy(copy), read);
}

/* --- Results of the replicas ---------------------------------------------- */

void exports_note_size(struct node *node, size_t size)
{
    struct backups_part *part = node->backups;

    part->recent_size -= part->recent_size / RECENT_OF;
    if (size > part->recent_size) {
        part->recent_size = size;
    }
}

/* A large value is held rather than copied, since the answer can share it. */
int exports_keep_value(struct node *node, const struct state_completion *done,
                       struct blob **ret_blob, struct bytes *ret_value)
{
    bool is_shared = done->blob != NULL && done->value.size >= STATE_SHARED_MIN;

    exports_note_size(node, done->value.size);
    if (!done->has_value || done->value.size == 0) {
        return 0;
    }
    *ret_blob = is_shared ? blob_hold(done->blob) : blob_copy(done->value);
    if (*ret_blob == NULL) {
        return ERR_NOMEM;
    }
    *ret_value = is_shared ? done->value : blob_bytes(*ret_blob);
    return 0;
}

/* A merge transfers a sandbox without a state as a copy of this atom. */
static bool is_merged_without_state(const struct node *node,
                                    const struct state_export *export,
                                    const struct request *request)
{
    return export->source != request->api.copy &&
           registry_lock(&node->machine.registry, request->api.id) == NULL &&
           term_is(export->value, "undefined");
}

/* A completion must not start an operation; at_read() does that. */
static void stored(struct node *node, struct request *request,
                   const struct state_completion *done)
{
    const struct state_version seen = {.epoch = request->api.epoch,
                                       .seq = request->api.seq};
    struct state_export *export = find(node, request);
    int rv = done->rv;

    if (rv == 0 && export->step == STEP_VERSION) {
        export->step = state_version_compare(done->version, seen) == 0
                           ? STEP_UNCHANGED
                           : STEP_VALUE;
    } else if (rv == 0) {
        export->step = STEP_READ;
        export->version = done->version;
        export->is_lost = export->has_state && !done->has_value;
        rv = exports_keep_value(node, done, &export->blob, &export->value);
        if (rv == 0 && is_merged_without_state(node, export, request)) {
            drop_value(node, export);
        }
    }
    if (rv == 0) {
        request_read(node, request);
    } else {
        /* The next attempt finds that the sandbox was removed, or seals with a
         * newer epoch. */
        request_fail(node, request,
                     rv == ERR_NOT_FOUND || rv == ERR_STALE_EPOCH ? ERR_BUSY
                                                                  : rv);
    }
}

static void task_done(struct node *node, struct states_task *task,
                      const struct state_completion *done)
{
    struct state_export *export = LIST_ENTRY(task, struct state_export, task);
    struct request *request = requests_find(node, export->number);

    export->has_task = false;
    if (export->is_orphan) {
        free_export(node, export);
    } else {
        handler_of(node, &request->api)->stored(node, request, done);
    }
}

/* --- Operations ----------------------------------------------------------- */

static void start_operation(struct node *node, struct request *request,
                            struct state_request *operation)
{
    struct state_export *export = find(node, request);
    int rv;

    if (!states_are_reachable(node, operation)) {
        request_refuse(node, request, "unreachable");
        return;
    }
    export->has_task = operation->only_version || operation->type == STATE_SEAL;
    operation->deadline_ms = request->deadline.key;
    operation->user =
        export->has_task ? (uintptr_t)&export->task : request->number;
    rv = states_start(node, operation);
    if (rv != 0) {
        export->has_task = false;
        request_fail(node, request, rv);
    }
}

/* Reads the value. A final backup seals the state, so that no write is
 * acknowledged after it. */
static void read_value(struct node *node, struct request *request,
                       struct state_request *read)
{
    struct state_export *export = find(node, request);
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, read->id);

    export->has_state = sandbox != NULL && lost_state_if_absent(sandbox);
    if (request->api.backup.seals && export->source == 0) {
        ensure(sandbox != NULL);
        if (!mode_is_stopped(&node->machine) || sandbox->worker != NULL) {
            request_fail(node, request, ERR_IN_USE);
            return;
        }
        read->type = STATE_SEAL;
        /* The entry that stopped the cluster may also have granted an epoch. */
        read->epoch =
            u64_max(command_epoch(&node->machine, node->machine.applied_index),
                    sandbox->epoch + 1);
    }
    start_operation(node, request, read);
}

static size_t expected_size(const struct node *node, struct bytes key)
{
    size_t size = 0;

    if (states_size_here(node, key, &size)) {
        return size;
    }
    return node->backups->recent_size > UNKNOWN_SIZE
               ? node->backups->recent_size
               : UNKNOWN_SIZE;
}

/* Returns false if the export has to wait: for memory, or until the caller has
 * read earlier answers. */
static bool try_start(struct node *node, struct state_export *export)
{
    struct backups_part *part = node->backups;
    struct request *request = requests_find(node, export->number);
    struct state_request read = {.type = STATE_READ};
    size_t size;

    ensure(request != NULL);
    if (request->link == NULL) {
        request_drop(node, request);
        return true;
    }
    if (!find_source(node, &request->api, &read, &export->source)) {
        list_remove(&export->link);
        request_read(node, request);
        return true;
    }
    size = expected_size(node, read.id);
    if ((part->reserved > 0 && part->reserved + size > RESERVED_MAX) ||
        peer_is_busy(request->link->peer)) {
        return false;
    }
    list_remove(&export->link);
    export->reserved = size;
    part->reserved += size;
    read_value(node, request, &read);
    return true;
}

void exports_start_waiting(struct node *node)
{
    struct list *waiting = &node->backups->waiting;

    while (
        !list_is_empty(waiting) &&
        try_start(node, LIST_ENTRY(waiting->next, struct state_export, link))) {
    }
}

static void start_step(struct node *node, struct request *request)
{
    struct state_export *export = find(node, request);
    struct state_request read = {.type = STATE_READ, .only_version = true};

    if (export->step == STEP_VERSION &&
        find_source(node, &request->api, &read, &export->source) &&
        export->source == request->api.copy) {
        start_operation(node, request, &read);
        return;
    }
    export->step = STEP_VALUE;
    drop_value(node, export);
    list_append(&node->backups->waiting, &export->link);
}

/* The record may have changed since it was listed, and its options say how to
 * read the state. */
static void put_record(const struct registry *registry,
                       const struct api_request *api, struct buf *result)
{
    const struct backup_record record =
        api->copy != 0
            ? backup_record_of_copy(registry_copy(registry, api->copy))
            : backup_record_of_sandbox(registry,
                                       registry_sandbox(registry, api->id));
    size_t start;

    etf_put_binary_head(result, 0);
    start = result->size;
    backup_record_encode(result, &record);
    block_end(result, start);
}

/* Answers `unchanged`, or {ok, Epoch, Seq, Record, Bytes}. The version is 0, 0
 * if it isn't one of the state that was asked for. */
static void answer(struct node *node, struct request *request)
{
    const struct state_export *export = find(node, request);
    bool is_own = export->source == request->api.copy;
    struct buf *result = result_begin(node);

    if (export->step == STEP_UNCHANGED) {
        etf_put_atom(result, "unchanged");
        request_finish(node, request);
        return;
    }
    if (export->is_lost) {
        request_fail(node, request, ERR_STATE_LOST);
        return;
    }
    results_put_ok_tuple(result, 5);
    etf_put_u64(result, is_own ? export->version.epoch : 0);
    etf_put_u64(result, is_own ? export->version.seq : 0);
    put_record(&node->machine.registry, &request->api, result);
    etf_put_binary_head(result, export->value.size);
    if (export->value.size >= STATE_SHARED_MIN) {
        result_splice(node, export->value, export->blob);
    } else {
        buf_put_bytes(result, export->value);
    }
    node->backups->exported++;
    request_finish(node, request);
}

static void at_read(struct node *node, struct request *request)
{
    const struct state_export *export = find(node, request);
    struct state_request read = {.type = STATE_READ};
    uint64_t source = 0;

    if (!find_source(node, &request->api, &read, &source)) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (export->step >= STEP_UNCHANGED && source == export->source) {
        answer(node, request);
    } else {
        start_step(node, request);
    }
    exports_start_waiting(node);
}

/* NULL: the request has failed. */
static struct state_export *add_export(struct node *node,
                                       struct request *request)
{
    struct state_export *export = mem_alloc(sizeof(*export));

    if (export != NULL) {
        export->number = request->number;
        export->task.done = task_done;
        list_init(&export->link);
        if (map_put(&node->backups->exports, key_of(&export->number), export) ==
            0) {
            request->forget = forget;
            return export;
        }
    }
    mem_free(export);
    request_fail(node, request, ERR_BUSY);
    return NULL;
}

/* The version of a lost state may be that of an earlier backup. */
static bool compares_versions(const struct node *node,
                              const struct api_request *api)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);

    return api->epoch != 0 && !api->backup.seals &&
           (sandbox == NULL || !lost_state_is_recorded(sandbox));
}

static void start_export(struct node *node, struct request *request)
{
    struct state_export *export = add_export(node, request);

    if (export != NULL) {
        listing_find_birth(&node->machine.registry, &request->api);
        export->step =
            compares_versions(node, &request->api) ? STEP_VERSION : STEP_VALUE;
        start_step(node, request);
        exports_start_waiting(node);
    }
}

/* --- What one member stores ----------------------------------------------- */

/* Answers {ok, Epoch} of the version on the member's disk; 0: none. */
static void inspected(struct node *node, struct request *request,
                      const struct state_completion *done)
{
    if (done->rv != 0) {
        request_fail(node, request, done->rv);
        return;
    }
    results_put_ok_tuple(result_begin(node), 2);
    etf_put_u64(&node->result.term, done->version.epoch);
    request_finish(node, request);
}

static void inspect(struct node *node, struct request *request)
{
    const struct member *member =
        members_by_name(&node->members, request->api.node);
    uint8_t key[REGISTRY_COPY_KEY_SIZE];
    struct state_request read = {.type = STATE_READ,
                                 .id = request->api.id,
                                 .created_epoch = 1,
                                 .only_version = true,
                                 .replica_set = STATE_REPLICA_SET_ANY,
                                 .replica_count = 1};

    if (member == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if (request->api.copy != 0) {
        registry_copy_key(request->api.copy, key);
        read.id = bytes_of(key, sizeof(key));
    }
    read.replicas[0] = member->id;
    if (add_export(node, request) != NULL) {
        start_operation(node, request, &read);
    }
}

/* --- The part ------------------------------------------------------------- */

void exports_open(struct node *node)
{
    map_init(&node->backups->exports, node->settings->requests_max,
             rng_next(&node->rng));
    list_init(&node->backups->waiting);
}

/* The requests and the operations have ended before. */
void exports_close(struct node *node)
{
    struct state_export *export;
    size_t position = 0;

    while ((export = map_next(&node->backups->exports, &position)) != NULL) {
        blob_release(export->blob);
        mem_free(export);
    }
    map_close(&node->backups->exports);
}

const struct handler backups_export_handlers[] = {
    {.type = API_BACKUP_EXPORT,
     .repeat = HANDLER_AGAIN,
     .start = start_export,
     .at_read = at_read,
     .stored = stored},
    {.type = API_BACKUP_STORED,
     .repeat = HANDLER_AGAIN,
     .start = inspect,
     .stored = inspected},
    {0},
};
