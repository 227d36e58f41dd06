/* SPDX-License-Identifier: Apache-2.0
 * A call that deletes or changes a sandbox is answered once the database has
 * the change. Otherwise an adoption could bring back what was acknowledged as
 * gone. The same holds for `not_found`, which a repeated call gets.
 *
 * With `postgres_failover` that holds for each change that a takeover keeps
 * (api/fate_table.h). */
#include "api/fate_table.h"
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "etf/writer.h"
#include "node/postgres/internal.h"

struct deferred {
    struct list link;
    uint64_t request;    /* its number */
    uint64_t mark;       /* the last one that it waits for */
    uint64_t epoch;      /* of the log, when it was answered */
    bool awaits_scan;    /* for the scan to mark the discarded copies */
    bool awaits_beat;    /* which shows that there is no successor */
    struct bytes answer; /* after this structure */
};

static bool is_error(struct bytes answer, int err)
{
    struct bytes reason = term_untag(answer, "error");

    return err == 0 ? reason.size > 0 : term_is(reason, err_atom(err));
}

static bool discards_copies(enum api_type type)
{
    return type == API_DISCARD_COPY || type == API_DISCARD_COPIES;
}

static bool changes_entry(const struct node *node,
                          const struct api_request *api)
{
    enum command_type command = handler_of(node, api)->command;

    return command == COMMAND_STOP || command == COMMAND_CHANGE ||
           command == COMMAND_PIN || api->type == API_BACKUP_IMPORT_STATE ||
           api->type == API_BACKUP_IMPORT_BYTES ||
           (rule_applies(node) && api_fate(api->type) == FATE_KEPT_IN_ENTRY);
}

/* Returns whether the answer has to wait until all rows that are marked so far
 * (row_entries.c) are written. Until this leader has scanned all rows, a
 * removed sandbox may still have a row whose mark was lost, so its id is marked
 * again. */
static bool needs_database(struct node *node, const struct api_request *api,
                           bool *ret_has_failed)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);
    const struct row_entries *entries = &node->postgres->row_entries;
    bool has_marks = postgres_leads(node) && entries->has_scanned;

    if (sandbox != NULL && !postgres_stores(sandbox) && sandbox->next == NULL) {
        return false;
    }
    /* The database may have been given up after a migration. */
    if (postgres_count(node) == 0 && watch_is_down(node) &&
        !row_entries_are_marked(node, api->id)) {
        return false;
    }
    if (node->postgres->store == NULL) {
        return true;
    }
    if (discards_copies(api->type)) {
        return entries->count > 0 || !has_marks;
    }
    if (sandbox == NULL && has_marks) {
        return row_entries_are_marked(node, api->id);
    }
    if (postgres_leads(node)) {
        (void)row_entries_mark_tables(node); /* it may have enforced a policy */
    }
    *ret_has_failed = !row_entries_mark(node, api->id);
    return true;
}

/* What this member knows of the database may then be out of date. */
static bool may_have_successor(const struct node *node)
{
    return !node_may_serve(node, 0) ||
           postgres_status(node) == POSTGRES_FENCED ||
           postgres_was_adopted(node);
}

static bool defer_until(struct node *node, struct request *request,
                        bool awaits_beat)
{
    struct bytes answer = buf_bytes(&node->result.term);
    struct deferred *deferred = mem_alloc(sizeof(*deferred) + answer.size);
    uint8_t *room;

    ensure(!request->is_settled);
    if (deferred == NULL) {
        results_put_error_code(result_begin(node), ERR_TIMEOUT);
        return false;
    }
    room = (uint8_t *)(deferred + 1);
    deferred->answer = bytes_copy_to(&room, answer);
    deferred->request = request->number;
    deferred->mark = node->postgres->row_entries.number;
    deferred->epoch = postgres_epoch(node);
    deferred->awaits_scan = discards_copies(request->api.type);
    deferred->awaits_beat = awaits_beat;
    list_append(&node->postgres->deferred, &deferred->link);
    list_remove(&request->queue);
    request->waits_for_sandbox = false;
    request->is_settled = true;
    request_phase(node, request, PHASE_REPLICAS);
    return true;
}

static bool defer(struct node *node, struct request *request)
{
    return defer_until(node, request, false);
}

/* An adoption must not bring back the writes that a rollback has dropped. */
static bool defer_deployment(struct node *node, struct request *request)
{
    if (request->is_settled || is_error(buf_bytes(&node->result.term), 0) ||
        !postgres_leads(node) ||
        (postgres_count(node) == 0 && !node->machine.registry.is_incomplete)) {
        return false;
    }
    (void)row_entries_mark_tables(node);
    if (watch_is_down(node)) {
        results_put_error_code(result_begin(node), ERR_STORE);
        return false;
    }
    return defer(node, request);
}

/* If the mark fails, a scan finds the sandbox. */
void postgres_note_restored(struct node *node, const struct sandbox *sandbox)
{
    if (postgres_stores(sandbox) && postgres_leads(node)) {
        (void)row_entries_mark(node, sandbox->id);
    }
}

/* Waits for the entries of a page of restored sandboxes. */
static bool defer_page(struct node *node, struct request *request)
{
    return !request->is_settled && postgres_leads(node) &&
           postgres_count(node) > 0 && node->postgres->row_entries.count > 0 &&
           !is_error(buf_bytes(&node->result.term), 0) && defer(node, request);
}

/* --- Changes of the whole cluster, with takeovers ------------------------- */

bool postgres_has_config(const struct node *node, uint64_t revision)
{
    uint64_t stored = node->postgres->row_entries.config_epoch;

    return stored != 0 && revision <= stored && !may_have_successor(node);
}

/* Returns the table that a function changes, or NULL. */
static const char *table_of(enum api_fate fate)
{
    static const char *const names[FATE_LOST + 1] = {
        [FATE_KEPT_IN_CONFIGURATION] = "configuration",
        [FATE_KEPT_IN_POLICIES] = "isolation_policies",
        [FATE_KEPT_IN_DEPLOYMENTS] = "deployments",
        [FATE_KEPT_IN_REVOCATIONS] = "revocations",
        [FATE_KEPT_IN_WORKERS] = "workers"};

    return names[fate];
}

static bool is_about_cluster(enum api_fate fate)
{
    return table_of(fate) != NULL || fate == FATE_KEPT_IN_CARRYOVER ||
           fate == FATE_GATE;
}

/* Returns whether the database has the part of a change that no mark covers. */
static bool is_stored(struct node *node, enum api_fate fate, uint64_t epoch)
{
    const struct postgres *postgres = node->postgres;

    if (fate == FATE_GATE && postgres->watch.look.has_terms &&
        postgres->rule.last.row.terms.epoch < epoch) {
        return false;
    }
    return (fate != FATE_GATE && fate != FATE_KEPT_IN_CARRYOVER) ||
           carryover_is_written(node);
}

static bool defer_cluster_change(struct node *node, struct request *request)
{
    enum api_fate fate = api_fate(request->api.type);
    struct bytes answer = buf_bytes(&node->result.term);
    bool is_pending;

    if (request->is_settled ||
        (is_error(answer, 0) && !is_error(answer, ERR_NOT_FOUND))) {
        return false;
    }
    if (table_of(fate) == NULL) {
        is_pending = !is_stored(node, fate, postgres_epoch(node));
    } else {
        const struct id_buf key = tables_key(table_of(fate));

        /* Only a leader knows which tables the database has. */
        if (node->postgres->is_leading
                ? !row_entries_mark_tables(node)
                : !row_entries_mark(node, id_buf_bytes(&key))) {
            results_put_error_code(result_begin(node), ERR_STORE);
            return false;
        }
        is_pending = row_entries_are_marked(node, id_buf_bytes(&key));
    }
    if (!is_pending && !may_have_successor(node)) {
        return false;
    }
    if (watch_is_down(node)) {
        results_put_error_code(result_begin(node), ERR_STORE);
        return false;
    }
    return defer_until(node, request, !is_pending);
}

/* --- Answers -------------------------------------------------------------- */

/* No event tells of the outcome of a conflict copy. The call that restores the
 * copy is answered later, and so waits for this mark too. */
static void mark_copy(struct node *node, uint64_t number)
{
    uint8_t key[REGISTRY_COPY_KEY_SIZE];

    registry_copy_key(number, key);
    (void)row_entries_mark(node, bytes_of(key, sizeof(key)));
}

bool answers_defer(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct bytes answer = buf_bytes(&node->result.term);
    bool has_failed = false;

    if (rule_applies(node) && is_about_cluster(api_fate(api->type))) {
        return defer_cluster_change(node, request);
    }
    if (api->type == API_RESTORED && rule_applies(node) &&
        !request->is_settled && !is_error(answer, 0)) {
        mark_copy(node, api->copy);
    }
    if (api->type >= API_DEPLOY_START && api->type <= API_DEPLOY_FORGET) {
        return defer_deployment(node, request);
    }
    if (api->type == API_BACKUP_IMPORT_PAGE) {
        return defer_page(node, request);
    }
    if (api->id.size == 0) {
        return false;
    }
    if (is_error(answer, ERR_TIMEOUT)) {
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, api->id);

        if (sandbox != NULL && postgres_stores(sandbox) &&
            api->route != API_READ && watch_is_in_doubt(node)) {
            results_put_error_code(result_begin(node), ERR_STORE);
        }
        return false;
    }
    if (request->is_settled ||
        !(discards_copies(api->type) || changes_entry(node, api)) ||
        (is_error(answer, 0) && !is_error(answer, ERR_NOT_FOUND)) ||
        !needs_database(node, api, &has_failed)) {
        return false;
    }
    if (has_failed || watch_is_down(node)) {
        results_put_error_code(result_begin(node), ERR_STORE);
        return false;
    }
    return defer(node, request);
}

/* Sends a deferred answer, or an error if the database is down. Returns false
 * if the answer still has to wait. */
static bool release(struct node *node, struct deferred *deferred)
{
    struct request *request = requests_find(node, deferred->request);

    if (request == NULL) {
        return true;
    }
    if (deferred->awaits_scan && node->postgres->row_entries.has_copies) {
        deferred->awaits_scan = false;
        deferred->mark = node->postgres->row_entries.number;
    }
    if (!deferred->awaits_scan &&
        !(deferred->awaits_beat && may_have_successor(node)) &&
        row_entries_have_written(node, deferred->mark) &&
        is_stored(node, api_fate(request->api.type), deferred->epoch)) {
        etf_put_raw(result_begin(node), deferred->answer);
        request_finish(node, request);
    } else if (watch_is_down(node)) {
        request_fail(node, request, ERR_STORE);
    } else {
        return false;
    }
    return true;
}

void answers_release(struct node *node)
{
    struct list *all = &node->postgres->deferred;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        struct deferred *deferred = LIST_ENTRY(link, struct deferred, link);

        next = link->next;
        if (release(node, deferred)) {
            list_remove(link);
            mem_free(deferred);
        }
    }
}

void answers_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->postgres->deferred)) != NULL) {
        mem_free(LIST_ENTRY(first, struct deferred, link));
    }
}
