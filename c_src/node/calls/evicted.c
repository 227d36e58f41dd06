/* SPDX-License-Identifier: Apache-2.0
 * Calls about an id that may be evicted. Before a handler gets such a call, the
 * sandbox is found or loaded, or known not to exist. If it is evicted while the
 * handler works, the log refuses the command, or the handler finds no sandbox;
 * the call then begins again. */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/match.h"
#include "node/calls/internal.h"
#include "node/eviction/eviction.h"
#include "registry/kept_states.h"
#include "registry/sleeping.h"

enum { KEPT_MAX = 256 }; /* calls, in a tick */

enum need {
    NEEDS_NOTHING,
    NEEDS_ENTRY,   /* its answer() uses requests_sandbox() */
    NEEDS_STATE,   /* its handler uses request_sandbox() */
    NEEDS_SANDBOX, /* in the registry */
    NEEDS_OWNED,   /* the same, once this member knows the call's epoch */
    NEEDS_RECORD,  /* the same for the id in a backup record */
};

static const enum need needs[API_TYPES] = {
    [API_SANDBOX] = NEEDS_ENTRY,
    [API_SPECIFICATION] = NEEDS_ENTRY,
    [API_REPLICAS] = NEEDS_ENTRY,
    [API_LOCK_INFO] = NEEDS_ENTRY,
    [API_CREATE_SANDBOX] = NEEDS_SANDBOX,
    [API_ENSURE_SANDBOX] = NEEDS_SANDBOX,
    [API_STOP_SANDBOX] = NEEDS_SANDBOX,
    [API_RETRY_SANDBOX] = NEEDS_SANDBOX,
    [API_CHANGE_SANDBOX] = NEEDS_SANDBOX,
    [API_MOVE_SANDBOX] = NEEDS_SANDBOX,
    [API_SCHEDULE_CHECKPOINTS] = NEEDS_SANDBOX,
    [API_CHECKPOINT_NOW] = NEEDS_SANDBOX,
    [API_PIN] = NEEDS_SANDBOX,
    [API_UNPIN] = NEEDS_SANDBOX,
    [API_SLEEP] = NEEDS_SANDBOX,
    [API_WAKE] = NEEDS_SANDBOX,
    [API_EXPLAIN] = NEEDS_SANDBOX,
    [API_ENFORCE_ISOLATION] = NEEDS_SANDBOX,
    [API_SET_CODE_POLICY] = NEEDS_SANDBOX,
    [API_REMOVE_POLICY] = NEEDS_SANDBOX,
    [API_ACQUIRE_LOCK] = NEEDS_SANDBOX,
    [API_REPLICATE_UNOWNED] = NEEDS_SANDBOX,
    [API_REPLICATE_STATE] = NEEDS_OWNED,
    [API_DELETE_STATE] = NEEDS_OWNED,
    [API_WRITE_CHAIN] = NEEDS_OWNED,
    [API_RECOVER_STATE] = NEEDS_STATE,
    [API_GET_STATE] = NEEDS_STATE,
    [API_STATE_HISTORY] = NEEDS_STATE,
    [API_STATE_AT] = NEEDS_STATE,
    [API_REVERT_STATE] = NEEDS_SANDBOX,
    [API_TIMERS] = NEEDS_STATE,
    [API_STORED_VALUE] = NEEDS_STATE,
    [API_RESTORE_COPY] = NEEDS_SANDBOX,
    [API_RESOLVE_DUPLICATES] = NEEDS_SANDBOX,
    [API_KEEP_COPY] = NEEDS_SANDBOX,
    [API_MERGE_BRING] = NEEDS_SANDBOX,
    [API_MERGE_TAKE] = NEEDS_SANDBOX,
    [API_MERGE_TAKE_CHANGED] = NEEDS_SANDBOX,
    [API_MERGE_PEEK] = NEEDS_SANDBOX,
    [API_BACKUP_EXPORT] = NEEDS_SANDBOX,
    [API_BACKUP_IMPORT] = NEEDS_RECORD,
    [API_BACKUP_IMPORT_STATE] = NEEDS_RECORD,
    [API_BACKUP_IMPORT_BYTES] = NEEDS_RECORD,
};

struct miss {
    uint64_t number; /* of the request, which may end first */
    request_step_fn *again;
};

bool evicted_only_reads(const struct api_request *api)
{
    return needs[api->type] == NEEDS_ENTRY || needs[api->type] == NEEDS_STATE;
}

/* Returns the id that a call is about; empty: none. */
static struct bytes id_of(const struct node *node,
                          const struct api_request *api)
{
    enum need need = needs[api->type];
    struct backup_record record;

    if (need == NEEDS_NOTHING ||
        (need == NEEDS_OWNED && api->epoch > eviction_epoch(node))) {
        return bytes_of(NULL, 0);
    }
    return need == NEEDS_RECORD &&
                   backup_record_decode(api->backup.record, &record) == 0
               ? record.id
               : api->id;
}

static void note_absence(struct node *node, struct bytes id)
{
    struct calls *calls = node->calls;

    if (calls->absences == NULL) {
        calls->absences = mem_alloc_array(ABSENCES, sizeof(struct absence));
    }
    if (calls->absences != NULL && id.size > 0 &&
        id.size <= REGISTRY_ID_SIZE_MAX) {
        struct absence *absence =
            &calls->absences[evicted_bucket_of(id) % ABSENCES];

        absence->epoch = eviction_epoch(node);
        id_buf_set(&absence->id, id);
    }
}

/* Returns the epoch at which a read has last missed this id, or 0. */
static uint64_t last_missed(const struct node *node, struct bytes id)
{
    const struct absence *absence = node->calls->absences;

    if (absence == NULL) {
        return 0;
    }
    absence += evicted_bucket_of(id) % ABSENCES;
    return bytes_equal(id, id_buf_bytes(&absence->id)) ? absence->epoch : 0;
}

bool evicted_is_asked(const struct node *node, const struct api_request *api)
{
    const struct registry *registry = &node->machine.registry;
    struct bytes id;

    if (registry->evicted == NULL) {
        return false;
    }
    id = id_of(node, api);
    if (!evicted_may_have(registry, id) ||
        (api->type == API_STOP_SANDBOX && kept_state(registry, id) != NULL)) {
        return false;
    }
    return !presence_is_known(
        registry_presence(registry, id, last_missed(node, id)));
}

static bool is_in_doubt(const struct node *node, const struct request *request)
{
    return evicted_is_asked(node, &request->api) &&
           !evicted_read_is_valid(node, request) &&
           !presence_is_known(registry_presence(&node->machine.registry,
                                                id_of(node, &request->api),
                                                request->checked));
}

const struct sandbox *requests_sandbox(const struct node *node, struct bytes id)
{
    return node->calls->described != NULL
               ? node->calls->described
               : registry_sandbox(&node->machine.registry, id);
}

static void describe(struct node *node, struct request *request,
                     const struct entry *entry)
{
    const struct sandbox sandbox =
        entry_sandbox(&node->machine.registry, entry);

    node->calls->described = &sandbox;
    handler_of(node, &request->api)
        ->answer(node, &request->api, result_begin(node));
    node->calls->described = NULL;
    request_finish(node, request);
}

static void fail(struct node *node, struct request *request, int rv)
{
    if (rv == ERR_BUSY || rv == ERR_TIMEOUT || request->is_unknown) {
        request->is_parked = true; /* its timeout then says `no_quorum` */
        list_append(&node->calls->waiting_entries, &request->queue);
    } else if (rv == ERR_LIMIT) {
        request_refuse(node, request, "too_many_sandboxes");
    } else {
        request_fail(node, request, rv);
    }
}

static bool is_of_refused_lock(const struct node *node,
                               const struct request *request,
                               const struct entry *entry)
{
    const struct sandbox sandbox =
        entry_sandbox(&node->machine.registry, entry);

    return lock_ids_refuse(&request->api, &sandbox);
}

static void found(struct node *node, void *arg, int rv,
                  const struct entry *entry)
{
    const struct miss miss = *(struct miss *)arg;
    struct request *request = node->is_stopping || rv == ERR_CLOSED
                                  ? NULL
                                  : requests_find(node, miss.number);

    mem_free(arg);
    if (request == NULL) {
        return;
    }
    request->is_parked = false;
    if (request->call == NULL && request->link == NULL) {
        request_drop(node, request); /* the forwarding member repeats it */
    } else if (rv != 0) {
        fail(node, request, rv);
    } else if (entry == NULL) {
        note_absence(node, id_of(node, &request->api));
        request->checked = eviction_epoch(node);
        miss.again(node, request);
    } else if (is_of_refused_lock(node, request, entry)) {
        request_fail(node, request, ERR_NOT_A_SANDBOX);
    } else if (needs[request->api.type] == NEEDS_ENTRY) {
        describe(node, request, entry);
    } else if (needs[request->api.type] == NEEDS_STATE) {
        evicted_read_begin(node, request, entry);
        miss.again(node, request);
    } else if (!handler_of(node, &request->api)
                    ->lead_evicted(node, request, entry)) {
        miss.again(node, request);
    }
}

static bool wants_entry(const struct node *node, const struct request *request)
{
    if (needs[request->api.type] == NEEDS_STATE) {
        return evicted_read_is_wanted(request);
    }
    return needs[request->api.type] == NEEDS_ENTRY ||
           (handler_of(node, &request->api)->lead_evicted != NULL &&
            !request->has_missed);
}

bool evicted_holds(struct node *node, struct request *request,
                   request_step_fn *again)
{
    struct miss *miss;
    int rv = ERR_NOMEM;

    request->is_handled_here = true;
    if (!request->is_unknown && lock_ids_refuse_loaded(node, &request->api)) {
        request_fail(node, request, ERR_NOT_A_SANDBOX);
        return true;
    }
    if (evicted_read_is_valid(node, request)) {
        return false;
    }
    evicted_read_end(request);
    if (!is_in_doubt(node, request)) {
        if (node->machine.registry.evicted != NULL &&
            id_of(node, &request->api).size > 0) {
            request->checked = eviction_epoch(node);
        }
        return false;
    }
    miss = mem_alloc(sizeof(*miss));
    if (miss != NULL) {
        *miss = (struct miss){.number = request->number, .again = again};
        rv = (wants_entry(node, request) ? eviction_find : eviction_load)(
            node, id_of(node, &request->api), found, miss);
        request->has_missed = true;
    }
    if (rv != 0) {
        mem_free(miss);
        fail(node, request, rv);
    } else {
        request->is_parked = true;
    }
    return true;
}

void request_check_again(struct node *node, struct request *request)
{
    if (needs[request->api.type] == NEEDS_NOTHING) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    list_remove(&request->queue);
    request->attempts = 0;
    request->checked = 0;
    if (!evicted_holds(node, request, request_start)) {
        list_append(&node->calls->waiting_entries, &request->queue);
    }
}

bool evicted_takes_back(struct node *node, struct request *request)
{
    if (!request->is_handled_here || request->waits_for_sandbox ||
        !traces_may_be_error(node) || !is_in_doubt(node, request) ||
        TERM_MATCH_TUPLE(buf_bytes(&node->result.term), IS_ATOM("error"),
                         IS_ATOM("not_found")) != 0) {
        return false;
    }
    if (request->forget != NULL) { /* its handler can't begin again */
        results_put_error_code(result_begin(node), ERR_BUSY);
        return false;
    }
    result_end(node);
    list_remove(&request->queue);
    list_append(&node->calls->waiting_entries, &request->queue);
    return true;
}

/* With a small `sleeping_max`, a slow call might otherwise never finish. */
static void keep_used(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    const struct request *request;
    size_t position = 0;

    for (size_t i = 0; i < size_min(node->calls->requests.count, KEPT_MAX) &&
                       (request = requests_next(node, &position)) != NULL;
         i++) {
        struct sandbox *sandbox =
            needs[request->api.type] > NEEDS_ENTRY
                ? registry_sandbox(registry, request->api.id)
                : NULL;

        if (sandbox != NULL && sandbox->status == SANDBOX_SLEEPING) {
            registry_queue_sleeper(registry, sandbox);
        }
    }
}

void evicted_calls_tick(struct node *node)
{
    struct list again;
    struct list *first;

    if (node->machine.registry.sleeping_count > node_sleeping_max(node)) {
        keep_used(node);
    }
    list_init(&again);
    list_append_all(&again, &node->calls->waiting_entries);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        request->is_parked = false;
        if (request->call == NULL && request->link == NULL) {
            request_drop(node, request);
        } else {
            request_start(node, request);
        }
    }
}
