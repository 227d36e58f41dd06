/* SPDX-License-Identifier: Apache-2.0
 * /api/sandboxes and /api/sandbox. A search examines a slice of the table, and
 * says where the next slice begins; the client merges the slices. */
#include "base/ascii.h"
#include "base/err.h"
#include "base/smallest.h"
#include "node/dashboard/internal.h"
#include "registry/alarms.h"
#include "registry/options.h"
#include "registry/tree_spec.h"
#include "registry/troubles.h"
#include "settings/text.h"

#include "json/json.h"

enum { ROWS_DEFAULT = 100, OWNERS_SHOWN = 32 };

static const char *const statuses[] = {
    [SANDBOX_STARTING] = "starting", [SANDBOX_RUNNING] = "running",
    [SANDBOX_UNPLACED] = "unplaced", [SANDBOX_STOPPING] = "stopping",
    [SANDBOX_FAILED] = "failed",     [SANDBOX_SLEEPING] = "sleeping",
};

enum { STATUSES = sizeof(statuses) / sizeof(statuses[0]) };

static const char *name_of(bool value)
{
    return value ? "true" : "false";
}

void dashboard_begin_sandbox(struct buf *body, const struct sandbox *sandbox)
{
    buf_printf(body, "{\"id\":");
    json_put_string(body, sandbox->id);
    buf_printf(body, ",\"key\":\"");
    json_put_percent(body, sandbox->id);
    buf_printf(body,
               "\",\"status\":\"%s\",\"epoch\":%llu,\"moving\":%s,"
               "\"pinned\":%s,\"worker\":",
               statuses[sandbox->status], (unsigned long long)sandbox->epoch,
               name_of(sandbox->is_moving), name_of(sandbox->is_pinned));
    if (sandbox->worker == NULL) {
        buf_printf(body, "null");
    } else {
        json_put_string(body, sandbox->worker->name);
    }
}

/* --- Searching ------------------------------------------------------------ */

struct search {
    struct bytes text;
    struct bytes after;
    struct bytes worker; /* empty: any */
    size_t status;       /* STATUSES: any */
    uint64_t limit;
    uint64_t from;
    char room[3][HTTP_TARGET_SIZE_MAX];
};

/* Returns what is wrong with the query, or NULL. */
static const char *read_search(const struct http_request *request,
                               struct search *search)
{
    struct bytes status =
        http_request_value(request, "status", search->room[0]);

    search->status = 0;
    while (search->status < STATUSES &&
           !text_is(status, statuses[search->status])) {
        search->status++;
    }
    if (status.size > 0 && search->status == STATUSES) {
        return "status must be starting, running, unplaced, stopping, failed "
               "or sleeping";
    }
    search->text = http_request_value(request, "search", search->room[0]);
    search->after = http_request_value(request, "after", search->room[1]);
    search->worker = http_request_value(request, "worker", search->room[2]);
    if (!http_request_number(request, "limit", 1, DASHBOARD_ROWS_MAX,
                             &search->limit)) {
        return "limit must be a number from 1 to 1000";
    }
    return http_request_number(request, "from", 0, UINT32_MAX, &search->from)
               ? NULL
               : "from must be the value of next in the previous answer";
}

/* Ignores the case of ASCII letters. */
static bool contains(struct bytes id, struct bytes text)
{
    for (size_t at = 0; at + text.size <= id.size; at++) {
        size_t same = 0;

        while (same < text.size && ascii_lower(id.data[at + same]) ==
                                       ascii_lower(text.data[same])) {
            same++;
        }
        if (same == text.size) {
            return true;
        }
    }
    return false;
}

/* Returns the position of the next slice; 0: this was the last slice. */
static size_t scan(const struct map *sandboxes, const struct search *search,
                   struct smallest *found, uint32_t counts[STATUSES])
{
    size_t position = (size_t)search->from;

    for (size_t i = 0; i < DASHBOARD_SCAN_MAX; i++) {
        const struct sandbox *sandbox = map_next(sandboxes, &position);

        if (sandbox == NULL) {
            return 0;
        }
        if ((search->worker.size > 0 &&
             (sandbox->worker == NULL ||
              !bytes_equal(sandbox->worker->name, search->worker))) ||
            !contains(sandbox->id, search->text)) {
            continue;
        }
        if (sandbox->is_lock) {
            continue;
        }
        counts[sandbox->status]++;
        if ((search->status == STATUSES ||
             search->status == (size_t)sandbox->status) &&
            bytes_compare(sandbox->id, search->after) > 0) {
            smallest_add(found, sandbox->id, sandbox);
        }
    }
    return position;
}

static bool shows_sleeping(const struct search *search)
{
    return search->status == STATUSES || search->status == SANDBOX_SLEEPING;
}

/* The first slice has the evicted sandboxes that begin with the text. Of these
 * it counts only what it reads. */
static struct dashboard_found find_evicted(struct node *node,
                                           const struct http_request *request,
                                           struct http_answer *answer,
                                           const struct search *search,
                                           uint32_t *ret_count)
{
    bool has_text = search->text.size > 0;
    const struct eviction_query query = {
        .after = search->after,
        .prefix = search->text,
        .kind = RECORDS_SANDBOXES,
        .limit = has_text ? DASHBOARD_ROWS_MAX : (uint32_t)search->limit};
    struct dashboard_found found = {.rv = 0};

    if (search->from > 0 || search->worker.size > 0) {
        return found;
    }
    if (has_text || shows_sleeping(search)) {
        found = dashboard_scan(node, request, answer, &query);
    }
    *ret_count = (uint32_t)(has_text ? found.page.count
                                     : records_count(&node->machine.registry,
                                                     RECORDS_SANDBOXES)
                                           .evicted);
    found.page.count = shows_sleeping(search) ? found.page.count : 0;
    return found;
}

static void put_rows(const struct registry *registry,
                     const struct smallest *found, struct buf *body)
{
    buf_printf(body, "{\"sandboxes\":[");
    for (size_t i = 0; i < found->count; i++) {
        const struct smallest_entry *row = &found->entries[i];

        if (registry_sandbox(registry, row->key) != NULL) {
            dashboard_begin_sandbox(body, row->value);
        } else {
            const struct sandbox evicted = entry_sandbox(registry, row->value);

            dashboard_begin_sandbox(body, &evicted);
        }
        buf_printf(body, "}%s", i + 1 < found->count ? "," : "");
    }
    buf_printf(body, "]");
}

/* During an outage it shows the others, and says why it is incomplete. */
void dashboard_sandboxes(struct node *node, const struct http_request *request,
                         struct http_answer *answer)
{
    struct buf *body = &answer->body;
    struct search search = {.limit = ROWS_DEFAULT};
    const char *problem = read_search(request, &search);
    uint32_t counts[STATUSES] = {0};
    struct dashboard_found evicted;
    struct smallest found;
    size_t next;

    if (problem != NULL) {
        dashboard_refuse(answer, 400, problem);
        return;
    }
    evicted =
        find_evicted(node, request, answer, &search, &counts[SANDBOX_SLEEPING]);
    if (answer->is_pending) {
        return;
    }
    body->error = smallest_init(&found, (size_t)search.limit);
    if (body->error != 0) {
        return;
    }
    for (size_t i = 0; i < evicted.page.count; i++) {
        smallest_add(&found, evicted.page.entries[i].id,
                     &evicted.page.entries[i]);
    }
    next = scan(&node->machine.registry.sandboxes, &search, &found, counts);
    smallest_sort(&found);
    put_rows(&node->machine.registry, &found, body);
    smallest_close(&found);
    if (evicted.rv != 0) {
        buf_printf(body, ",\"evicted_error\":\"%s\"", err_atom(evicted.rv));
    }
    buf_printf(body, ",\"counts\":");
    for (size_t i = 0; i < STATUSES; i++) {
        buf_printf(body, "%s\"%s\":%u", i == 0 ? "{" : ",", statuses[i],
                   (unsigned)counts[i]);
    }
    if (next == 0) {
        buf_printf(body, "},\"next\":null}");
    } else {
        buf_printf(body, "},\"next\":%zu}", next);
    }
}

/* --- One sandbox ---------------------------------------------------------- */

/* The versions and the timers themselves are in the state. */
static void put_history(const struct sandbox *sandbox, uint64_t alarm_ms,
                        struct buf *body)
{
    buf_printf(body, ",\"history\":%s,\"timers\":%s,\"next_timer\":",
               name_of(options_have_history(sandbox->options)),
               name_of(sandbox->has_timers));
    if (alarm_ms == 0 || alarm_ms == ALARM_UNREAD) {
        buf_printf(body, "null");
    } else {
        buf_printf(body, "%llu", (unsigned long long)alarm_ms);
    }
}

static void put_details(struct node *node, const struct sandbox *sandbox,
                        uint64_t alarm_ms, struct buf *body)
{
    struct trouble_facts facts =
        registry_facts(&node->machine.registry, sandbox);

    dashboard_begin_sandbox(body, sandbox);
    put_history(sandbox, alarm_ms, body);
    buf_printf(body,
               ",\"tree\":%s,\"pid\":", name_of(tree_spec_is(sandbox->spec)));
    if (sandbox->pid.size == 0) {
        buf_printf(body, "null");
    } else {
        body->error = json_put_term(body, sandbox->pid);
    }
    buf_printf(body,
               ",\"mode\":\"%s\",\"priority\":%u,\"cpu\":%u,\"memory\":%u,"
               "\"failures\":%u,\"crashes\":%u,\"quarantined\":%s,"
               "\"replicas\":[",
               registry_mode_name(sandbox->mode), (unsigned)sandbox->priority,
               (unsigned)sandbox->need.cpu, (unsigned)sandbox->need.memory,
               (unsigned)sandbox->failures,
               (unsigned)(facts.crashes + facts.restarts),
               name_of(facts.is_quarantined));
    for (size_t i = 0; i < sandbox->replica_count; i++) {
        const struct member *member =
            members_by_id(&node->members, sandbox->replicas[i]);

        buf_printf(body, "%s", i == 0 ? "" : ",");
        if (member == NULL) {
            buf_printf(body, sandbox->replicas[i] == DATABASE_REPLICA
                                 ? "\"postgres\""
                                 : "null");
        } else {
            json_put_string(body, member->name);
        }
    }
    buf_printf(body, "]}");
}

static void put_owners(const struct past_owners *owners, struct bytes id,
                       struct buf *body)
{
    struct ownership found[OWNERS_SHOWN];
    size_t count = past_owners_find(owners, id, found, OWNERS_SHOWN);
    uint64_t since_ms = owners->since_ms;

    buf_printf(body, "\"owners\":[");
    for (size_t i = 0; i < count; i++) {
        buf_printf(body, "%s{\"worker\":", i == 0 ? "" : ",");
        json_put_string(body, found[i].worker);
        if (heat_percents_are_set(found[i].hot_load)) {
            buf_printf(body, ",\"load\":{\"cpu\":%u,\"memory\":%u}",
                       (unsigned)found[i].hot_load.cpu,
                       (unsigned)found[i].hot_load.memory);
        }
        buf_printf(body, ",\"epoch\":%llu,\"cause\":\"%s\",\"ended\":",
                   (unsigned long long)found[i].epoch,
                   dashboard_cause_name(found[i].cause));
        if (found[i].ended_ms == 0) {
            buf_printf(body, "null}");
        } else {
            buf_printf(body, "%llu}", (unsigned long long)found[i].ended_ms);
        }
    }
    if (count == OWNERS_SHOWN && found[count - 1].ended_ms > since_ms) {
        since_ms = found[count - 1].ended_ms;
    }
    buf_printf(body, "],\"owners_since\":%llu", (unsigned long long)since_ms);
}

bool dashboard_read_id(const struct http_request *request,
                       char room[HTTP_TARGET_SIZE_MAX],
                       struct http_answer *answer, struct bytes *ret_id)
{
    *ret_id = http_request_value(request, "id", room);
    if (ret_id->size == 0 || ret_id->size > REGISTRY_ID_SIZE_MAX) {
        dashboard_refuse(answer, 400, "id must have 1 to 255 bytes");
        return false;
    }
    return true;
}

void dashboard_sandbox(struct node *node, const struct http_request *request,
                       struct http_answer *answer)
{
    char room[HTTP_TARGET_SIZE_MAX];
    struct bytes id;
    struct buf *body = &answer->body;
    struct dashboard_sandbox found;

    if (!dashboard_read_id(request, room, answer, &id) ||
        !dashboard_find(node, request, answer, id, &found)) {
        return;
    }
    buf_printf(body, "{\"sandbox\":");
    if (found.sandbox == NULL) {
        buf_printf(body, "null");
    } else {
        put_details(node, found.sandbox, found.alarm_ms, body);
    }
    buf_printf(body, ",");
    put_owners(&node->dashboard->owners, id, body);
    buf_printf(body, "}");
}
