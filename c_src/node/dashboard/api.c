/* SPDX-License-Identifier: Apache-2.0
 * The paths of the JSON API. Most are the answer of a member function, reduced
 * to the fields in their row, so that a new field of a function is not served
 * until somebody has named it here. */
#include "base/ensure.h"
#include "etf/build.h"
#include "metrics/history.h"
#include "node/calls/handlers.h"
#include "node/dashboard/internal.h"
#include "node/violations/violations.h"

#include "json/json.h"

enum {
    ARGUMENTS_SIZE_MAX = 1024,
    VIOLATIONS_SHOWN = 200,
    CONFIG_CHANGES_SHOWN = 10
};

/* A member function that answers from memory. */
struct source {
    const char *module;
    const char *function;
    const char *fields;
};

struct path {
    const char *name;
    struct source source; /* for a row without a page */
    const char *id_field; /* of its maps that need a "key" for links */
    void (*page)(struct node *node, const struct http_request *request,
                 struct http_answer *answer);
};

void dashboard_refuse(struct http_answer *answer, unsigned status,
                      const char *message)
{
    answer->status = status;
    buf_printf(&answer->body, "{\"error\":\"%s\",\"message\":",
               status == 404 ? "not_found" : "badarg");
    json_put_string(&answer->body, bytes_of_string(message));
    buf_printf(&answer->body, "}");
}

/* Appends the answer of a function. `argument` is a raw term, or empty. */
static void put_answer(struct node *node, const struct source *source,
                       const char *id_field, struct bytes argument,
                       struct buf *body)
{
    struct api_request api;
    struct buf arguments;
    struct buf *result = result_begin(node);
    int rv;

    buf_init(&arguments, ARGUMENTS_SIZE_MAX);
    if (argument.size > 0) {
        etf_put_raw(term_cons(&arguments), argument);
    }
    etf_put_nil(&arguments);
    rv = buf_error(&arguments);
    rv = rv != 0 ? rv
                 : api_decode(bytes_of_string(source->module),
                              bytes_of_string(source->function),
                              buf_bytes(&arguments), argument.size > 0 ? 1 : 0,
                              &api, result);
    if (rv == 0) {
        /* HTTP has neither roles nor an audit log. */
        ensure(api.function->right != RIGHT_MANAGE);
        api.route = API_LOCAL;
        ensure(handler_answer(node, &api, result));
        rv = buf_error(result);
    }
    body->error = rv != 0 ? rv
                          : json_put_with_keys(body, buf_bytes(result),
                                               source->fields, id_field);
    result_end(node);
    buf_close(&arguments);
}

/* The ages of the points count back from `uptime_ms`, so that a client can join
 * the points of several answers. */
static void page_metrics(struct node *node, const struct http_request *request,
                         struct http_answer *answer)
{
    static const struct source source = {"quorate", "history", "names points"};
    uint64_t limit = HISTORY_POINTS;
    struct buf options;
    struct term_map map;

    if (!http_request_number(request, "limit", 1, HISTORY_POINTS, &limit)) {
        dashboard_refuse(answer, 400, "limit must be a number from 1 to 900");
        return;
    }
    buf_init(&options, ARGUMENTS_SIZE_MAX);
    map = term_map_begin(&options);
    pair_u64(&map, "limit", limit);
    answer->body.error = buf_error(&options);
    buf_printf(&answer->body, "{\"uptime_ms\":%llu,\"history\":",
               (unsigned long long)(node->now_ms - node->started_ms));
    if (buf_error(&answer->body) == 0) {
        put_answer(node, &source, NULL, buf_bytes(&options), &answer->body);
    }
    buf_printf(&answer->body, "}");
    buf_close(&options);
}

static void page_violations(struct node *node,
                            const struct http_request *request,
                            struct http_answer *answer)
{
    char room[HTTP_TARGET_SIZE_MAX];
    struct bytes id = bytes_of(NULL, 0);
    struct buf *rows;
    int rv;

    if (http_request_query(request, "id", NULL) &&
        !dashboard_read_id(request, room, answer, &id)) {
        return;
    }
    rows = result_begin(node);
    violations_put(node, id, VIOLATIONS_SHOWN, rows);
    rv = buf_error(rows);
    answer->body.error =
        rv != 0
            ? rv
            : json_put_with_keys(&answer->body, buf_bytes(rows),
                                 "sandbox kind object count worker first last",
                                 "sandbox");
    result_end(node);
}

/* The last changes. A change may list thousands of keys. */
static void page_config_history(struct node *node,
                                const struct http_request *request,
                                struct http_answer *answer)
{
    static const struct source source = {
        "config_sync", "history", "revision previous time_ms action keys"};
    struct buf options;
    struct term_map map;

    (void)request;
    buf_init(&options, ARGUMENTS_SIZE_MAX);
    map = term_map_begin(&options);
    pair_u64(&map, "limit", CONFIG_CHANGES_SHOWN);
    answer->body.error = buf_error(&options);
    if (buf_error(&options) == 0) {
        put_answer(node, &source, NULL, buf_bytes(&options), &answer->body);
    }
    buf_close(&options);
}

static const struct path paths[] = {
    {"status",
     .source = {"quorate", "status",
                "name version commit cluster_version role leader term "
                "commit_index "
                "applied_index quorum members members_up failure_tolerance "
                "workers store sandboxes sandboxes_failed sandboxes_sleeping "
                "sandboxes_evicted locks locks_held locks_failed locks_evicted "
                "provisional conflict_copies names moving states "
                "states_complete uptime_ms memory_bytes"}},
    {"health",
     .source = {"health_checker", "perform_health_check",
                "verdict member findings more notes name severity "
                "about since detail meaning action advice postgres_failover"}},
    {"members", .source = {"quorate", "members",
                           "name up role standing outdated address version "
                           "silent_ms lost left zone host"}},
    {"partitions", .source = {"partition_detector", "partition_report",
                              "verdict since quorum deadline expected missing "
                              "unheard groups one_way rtt last median"}},
    {"replicas", .source = {"quorate", "replicas",
                            "name up stores states complete moving waiting "
                            "unreachable"}},
    {"workers", .source = {"quorate", "workers",
                           "name member up serves standing sandboxes capacity "
                           "committed load cpu memory run_queue cpu_pressure "
                           "memory_pressure age_ms silent_ms labels"}},
    {"heaviest",
     .source = {"quorate", "heaviest",
                "memory reductions messages state cpu missing id "
                "worker value"},
     .id_field = "id"},
    {"capacity",
     .source =
         {"quorate", "capacity",
          "member resources resource used limit trend growth_per_day "
          "full_in_ms hours failover without name fits majority sandboxes "
          "no_capacity no_worker unchecked failover_age_ms eviction "
          "evicted evictable not_evictable reason disk_limit"}},
    {"alerts", .source = {"quorate", "alerts",
                          "member receivers kind number active sent failed "
                          "failing error last_success_ms last_failure_ms "
                          "alerts name severity about status since detail"}},
    {"backups", .source = {"backup_manager", "status",
                           "phase last_backup last_drill backup_failed_ms "
                           "drill_failed_ms restore name time_ms duration_ms "
                           "sandboxes size"}},
    {"config",
     .source = {"config_sync", "list", "revision keys key label size hidden"}},
    {"config-history", .page = page_config_history},
    {"store", .source = {"store_manager", "status",
                         "postgres why default in_postgres on_members timeline "
                         "synchronous"}},
    {"deployments",
     .source = {"deployment", "list",
                "apps app current offered vsn digest schema workers "
                "deployments deployment from to canary rollback status reason "
                "started_ms changed_ms moved dropped sandboxes writes kept"}},
    {"metrics", .page = page_metrics},
    {"sandboxes", .page = dashboard_sandboxes},
    {"sandbox", .page = dashboard_sandbox},
    {"locks", .page = dashboard_locks},
    {"servers", .page = dashboard_servers},
    {"server-keys", .page = dashboard_server_keys},
    {"tree", .page = dashboard_tree},
    {"server", .page = dashboard_server},
    {"jobs", .page = dashboard_jobs},
    {"traces", .page = dashboard_traces},
    {"violations", .page = page_violations},
    {"events", .page = dashboard_events},
};

enum { PATHS = sizeof(paths) / sizeof(paths[0]) };

static void refuse_path(struct http_answer *answer)
{
    struct buf message;

    buf_init(&message, ARGUMENTS_SIZE_MAX);
    buf_printf(&message, "there is");
    for (size_t i = 0; i < PATHS; i++) {
        buf_printf(&message, " " HTTP_API_PATH "%s", paths[i].name);
    }
    buf_put_u8(&message, 0);
    answer->body.error = buf_error(&message);
    if (buf_error(&message) == 0) {
        dashboard_refuse(answer, 404, (const char *)message.data);
    }
    buf_close(&message);
}

void dashboard_write_page(struct node *node, const struct http_request *request,
                          struct http_answer *answer)
{
    struct bytes path = http_request_path(request);
    size_t skipped = strlen(HTTP_API_PATH);
    struct bytes name = bytes_of(path.data + skipped, path.size - skipped);
    size_t i = 0;

    while (i < PATHS && !bytes_is(name, paths[i].name)) {
        i++;
    }
    if (i == PATHS) {
        refuse_path(answer);
    } else if (paths[i].page != NULL) {
        paths[i].page(node, request, answer);
    } else {
        put_answer(node, &paths[i].source, paths[i].id_field, bytes_of(NULL, 0),
                   &answer->body);
    }
}

void dashboard_api(void *arg, const struct http_request *request,
                   struct http_answer *answer)
{
    answer->content_type = "application/json";
    if (!dashboard_take_page(arg, request, answer)) {
        dashboard_write_page(arg, request, answer);
    }
    if (!answer->is_pending) {
        buf_printf(&answer->body, "\n");
    }
}
