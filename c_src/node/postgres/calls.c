/* SPDX-License-Identifier: Apache-2.0
 * store_manager: status, migrate and accept. */
#include "api/merge.h"
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/postgres/internal.h"

/* --- The status ----------------------------------------------------------- */

static void put_id(struct term_map *map, const char *key, uint64_t id)
{
    pair_key(map, key);
    if (id == 0) {
        etf_put_atom(map->buf, "undefined");
    } else {
        merge_put_cluster(map->buf, id);
    }
}

static void put_others(const struct node *node, struct term_map *map)
{
    const struct pg_probe *look = &node->postgres->watch.look;
    struct term_map inner;

    pair_key(map, "other_clusters");
    for (uint32_t i = watch_own_row(node) != NULL; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];

        inner = term_map_begin(term_cons(map->buf));
        pair_optional_string(&inner, "name", row->name);
        pair_optional_string(&inner, "leader", row->leader);
        pair_bool(&inner, "predecessor", row->is_predecessor);
        put_id(&inner, "cluster", row->cluster);
        put_id(&inner, "key", row->key);
        pair_u64(&inner, "states", row->states);
        pair_u64(&inner, "silent_ms", row->silent_ms);
    }
    etf_put_nil(map->buf);
}

static void put_counts(const struct node *node, struct term_map *map)
{
    pair_u64(map, "in_postgres", postgres_count(node));
    pair_u64(map, "on_members", postgres_count_others(node));
}

static void put_status(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    static const char *const statuses[] = {
        [POSTGRES_NOT_CONFIGURED] = "not_configured",
        [POSTGRES_STARTING] = "starting",
        [POSTGRES_READY] = "ready",
        [POSTGRES_UNAVAILABLE] = "unavailable",
        [POSTGRES_SUSPECT] = "suspect",
        [POSTGRES_FENCED] = "fenced"};
    const struct database *database = &node->machine.database;
    struct term_map map = term_map_begin(result);

    (void)api;
    pair_key(&map, "postgres");
    if (postgres_status(node) == POSTGRES_STARTING && postgres_is_held(node)) {
        /* Scripts wait for `ready` before they restore or adopt. */
        etf_put_atom(result, node->settings->await_restore ? "ready" : "held");
    } else {
        etf_put_atom(result, statuses[postgres_status(node)]);
    }
    pair_string(&map, "why", postgres_why(node));
    pair_atom(&map, "default",
              choice_is_wanted(node, bytes_of(NULL, 0)) ? "postgres"
                                                        : "members");
    put_counts(node, &map);
    put_id(&map, "cluster", node->postgres->cluster);
    put_id(&map, "key", database->key);
    pair_u64(&map, "timeline", database->server.timeline);
    pair_bool(&map, "synchronous", database->server.is_synchronous);
    pair_bool(&map, "hold_pending", node->postgres->work_hold.row.is_pending);
    pair_bool(&map, "holds_timers", true); /* for commands of 0.13 */
    put_others(node, &map);
}

/* --- Migration ------------------------------------------------------------ */

/* A bucket that is unchecked or lost still needs the database. */
static void answer_progress(struct node *node, struct request *request)
{
    struct term_map map = term_map_begin(term_tagged(result_begin(node), "ok"));

    pair_bool(&map, "done",
              node->postgres->is_leading && !postgres_is_migrating(node) &&
                  row_entries_are_current(node) &&
                  !(node->machine.database.target == STORE_MEMBERS &&
                    salvage_is_due(node)));
    put_counts(node, &map);
    request_finish(node, request);
}

static void migration_begun(struct node *node, struct request *request,
                            const struct command_result *result)
{
    if (result->rv != 0) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    migration_reconsider_all(node);
    answer_progress(node, request);
}

static void migrate(struct node *node, struct request *request)
{
    bool is_in = term_is(request->api.meta, "postgres");
    /* The workers of such a member could save nothing afterwards. */
    const struct member *member = is_in ? others_find_unconnected(node) : NULL;
    const struct command command =
        watch_step(node, is_in ? DATABASE_TO_POSTGRES : DATABASE_TO_MEMBERS);

    if (!is_in && !term_is(request->api.meta, "members")) {
        request_badarg(node, request, "store");
    } else if (node->postgres->store == NULL) {
        request_badarg(node, request, "no_postgres");
    } else if (!is_in && rule_applies(node)) {
        request_badarg(node, request, "postgres_failover");
    } else if (!postgres_is_available(node) ||
               (!is_in && node->postgres->work_hold.row.is_pending)) {
        request_fail(node, request, watch_is_down(node) ? ERR_STORE : ERR_BUSY);
    } else if (member == NULL && node->machine.database.target ==
                                     (is_in ? STORE_POSTGRES : STORE_MEMBERS)) {
        answer_progress(node, request);
    } else if (member != NULL) {
        results_put_node(
            results_begin_error(result_begin(node), "not_connected"),
            member->name);
        request_finish(node, request);
    } else {
        request_propose(node, request, &command, migration_begun);
    }
}

/* --- After lost commits --------------------------------------------------- */

static void answer_accept(struct node *node, struct request *request,
                          const struct database_server *server)
{
    struct term_map map = term_map_begin(term_tagged(result_begin(node), "ok"));
    struct bytes options = request->api.meta;

    pair_u64(&map, "system_identifier", server->system);
    pair_u64(&map, "timeline", server->timeline);
    pair_bool(&map, "work_held", work_hold_is_wanted(options));
    pair_bool(&map, "timers_held", work_hold_is_wanted(options));
    pair_bool(&map, "dry_run", term_get_bool(options, "dry_run"));
    census_put(node, &map);
    request_finish(node, request);
}

static void accepted(struct node *node, struct request *request,
                     const struct command_result *result)
{
    const struct database_server *server = &node->machine.database.server;

    if (result->rv != 0) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    census_note_accepted(node);
    log_line(LOG_WARN, "postgres_accepted",
             "system_identifier=%llu timeline=%u states=\"%s\"",
             (unsigned long long)server->system, (unsigned)server->timeline,
             node->postgres->census.accepted);
    answer_accept(node, request, server);
}

static void count_and_accept(struct node *node, struct request *request)
{
    const struct command command = watch_step(node, DATABASE_BIND);
    const struct pg_work_hold hold = {.epoch = postgres_epoch(node) + 1};

    if (census_defers(node, request)) {
        return;
    }
    if (term_get_bool(request->api.meta, "dry_run")) {
        answer_accept(node, request, &node->postgres->watch.look.server);
    } else if (!work_hold_defers(node, request, node->machine.database.key,
                                 hold)) {
        request_propose(node, request, &command, accepted);
    }
}

static void accept_server(struct node *node, struct request *request)
{
    const struct database_server *was = &node->machine.database.server;
    const struct watch *watch = &node->postgres->watch;
    struct bytes options = request->api.meta;
    bool is_former = watch->has_look &&
                     watch->look.server.system == was->system &&
                     watch->look.server.timeline < was->timeline;

    if (work_hold_refuses(node, request)) {
        return;
    }
    if (options.size > 0 && !term_has(options, "hold_work") &&
        !term_has(options, "hold_timers") && !term_has(options, "dry_run")) {
        request_badarg(node, request, "hold_work");
    } else if (watch->lacks_schema && watch->status == POSTGRES_UNAVAILABLE) {
        if (term_get_bool(options, "dry_run")) {
            count_and_accept(node, request); /* creates no schema */
        } else {
            list_append(&node->postgres->accepting, &request->queue);
        }
    } else if (postgres_status(node) == POSTGRES_FENCED ||
               (!node->machine.database.is_suspect &&
                watch->status != POSTGRES_SUSPECT && !is_former)) {
        request_refuse(node, request, "not_suspect");
    } else if (!watch->has_look) {
        request_fail(node, request, ERR_STORE);
    } else {
        count_and_accept(node, request);
    }
}

void calls_continue_accepting(struct node *node)
{
    struct list *first;
    struct list again;

    list_init(&again);
    list_append_all(&again, &node->postgres->accepting);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (node->postgres->watch.has_look) {
            request_read(node, request);
        } else {
            request_fail(node, request, ERR_STORE);
        }
    }
}

const struct handler store_handlers[] = {
    {.type = API_STORE_STATUS, .answer = put_status},
    {.type = API_STORE_MIGRATE,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = migrate},
    {.type = API_STORE_ACCEPT, .lead = request_read, .at_read = accept_server},
    {0},
};
