/* SPDX-License-Identifier: Apache-2.0
 * The rows as terms. Of a reported exception only the keys that are named here
 * are passed on. */
#include "etf/build.h"
#include "etf/term.h"
#include "node/server_modules/internal.h"

enum { TREND_SLOTS = 24 };

/* One row, none, or all of them. */
struct selection {
    struct module_row *const *rows;
    size_t count;
    const struct call_window *window;
};

static void put_values(const struct selection *selection, uint64_t now_ms,
                       struct term_map *map)
{
    struct call_counts minute = call_window_minute(selection->window, now_ms);
    struct server_counts servers = {0};
    struct module_gauges gauges = {0};

    for (size_t i = 0; i < selection->count; i++) {
        const struct module_row *row = selection->rows[i];

        servers.awake += row->servers.awake;
        servers.asleep += row->servers.asleep;
        gauges.timers_failing += row->gauges.timers_failing;
        gauges.waiting_work += row->gauges.waiting_work;
    }
    pair_u64(map, "awake", servers.awake);
    pair_u64(map, "asleep", servers.asleep);
    pair_double(map, "calls_per_second",
                call_window_rate(selection->window, now_ms));
    pair_u64(map, "calls", minute.calls);
    pair_u64(map, "errors", minute.errors);
    pair_u64(map, "raised", minute.raised);
    pair_u64(map, "exceptions", minute.exceptions);
    pair_optional_u64(map, "p99_us", call_counts_p99_us(&minute));
    pair_u64(map, "timers_failing", gauges.timers_failing);
    pair_u64(map, "waiting_work", gauges.waiting_work);
    pair_bool(map, "keeps_raising",
              call_window_keeps_raising(selection->window, now_ms));
}

static void put_calls(const struct call_counts *slot, struct buf *out)
{
    etf_put_u64(out, slot->calls);
}

static void put_errors(const struct call_counts *slot, struct buf *out)
{
    etf_put_u64(out, slot->errors + slot->job_errors);
}

static void put_p99(const struct call_counts *slot, struct buf *out)
{
    uint64_t us = call_counts_p99_us(slot);

    if (us == 0) {
        etf_put_atom(out, "undefined");
    } else {
        etf_put_u64(out, us);
    }
}

/* The oldest slot first. */
static void put_series(const struct call_window *window, uint64_t now_ms,
                       size_t slots,
                       void (*put)(const struct call_counts *, struct buf *),
                       struct buf *out)
{
    struct term_list list = term_list_begin(out);

    for (size_t age = slots; age > 0; age--) {
        put(call_window_slot(window, age, now_ms), term_list_add(&list));
    }
    term_list_end(&list);
}

static void put_rows(const struct selection *selection, uint64_t now_ms,
                     bool has_trend, struct buf *out)
{
    struct term_list list = term_list_begin(out);

    for (size_t i = 0; i < selection->count; i++) {
        const struct module_row *row = selection->rows[i];
        struct term_map map = term_map_begin(term_list_add(&list));

        pair_binary(&map, "module", row->name);
        put_values(&(struct selection){&selection->rows[i], 1, &row->window},
                   now_ms, &map);
        if (has_trend) {
            put_series(&row->window, now_ms, TREND_SLOTS, put_calls,
                       pair_key(&map, "trend"));
        }
    }
    term_list_end(&list);
}

static void put_exception(const struct module_exception *exception,
                          struct buf *out)
{
    static const char *const texts[] = {"module", "id", "callback", "kind"};
    struct term_map map = term_map_begin(out);
    struct term_list frames;

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        pair_binary(&map, texts[i], term_get_binary(exception->term, texts[i]));
    }
    pair_u64(&map, "group", exception->group);
    pair_u64(&map, "count", exception->count);
    pair_u64(&map, "time", exception->time_ms);
    pair_binary(&map, "worker", exception->worker);
    frames = pair_list(&map, "frames");
    TERM_FOREACH (frame, term_get(exception->term, "frames")) {
        etf_put_binary(term_list_add(&frames), term_binary(frame));
    }
    term_list_end(&frames);
}

static const struct module_exception *
newest_before(const struct selection *selection, uint64_t number)
{
    const struct module_exception *newest = NULL;

    for (size_t i = 0; i < selection->count; i++) {
        for (size_t j = 0; j < SERVER_EXCEPTIONS_MAX; j++) {
            const struct module_exception *each =
                selection->rows[i]->exceptions[j];

            if (each != NULL && each->number < number &&
                (newest == NULL || each->number > newest->number)) {
                newest = each;
            }
        }
    }
    return newest;
}

static void put_exceptions(const struct selection *selection, struct buf *out)
{
    const struct module_exception *each = newest_before(selection, UINT64_MAX);
    struct term_list list = term_list_begin(out);

    while (each != NULL && list.count < SERVER_EXCEPTIONS_MAX) {
        put_exception(each, term_list_add(&list));
        each = newest_before(selection, each->number);
    }
    term_list_end(&list);
}

static struct selection select_all(struct node *node)
{
    const struct server_modules *own = node->server_modules;

    server_modules_count(node);
    return (struct selection){own->rows, own->count, &own->all};
}

void server_modules_put_view(struct node *node, struct bytes name,
                             struct buf *out)
{
    static const struct call_window empty = {0};
    struct selection selection = select_all(node);
    struct module_row *row = server_modules_find(node, name);
    struct term_map view = term_map_begin(out);
    uint64_t now_ms = node->now_ms;
    struct term_map map;

    if (name.size > 0) {
        selection = row == NULL ? (struct selection){&row, 0, &empty}
                                : (struct selection){&row, 1, &row->window};
    }
    put_rows(&selection, now_ms, true, pair_key(&view, "modules"));
    map = pair_map(&view, "total");
    put_values(&selection, now_ms, &map);
    map = pair_map(&view, "history");
    pair_u64(&map, "slot_ms", CALL_SLOT_MS);
    put_series(selection.window, now_ms, CALL_SLOTS, put_calls,
               pair_key(&map, "calls"));
    put_series(selection.window, now_ms, CALL_SLOTS, put_errors,
               pair_key(&map, "errors"));
    put_series(selection.window, now_ms, CALL_SLOTS, put_p99,
               pair_key(&map, "p99_us"));
    put_exceptions(&selection, pair_key(&view, "latest_exceptions"));
    job_limits_put(node->server_modules, pair_key(&view, "limits"));
}

bool server_modules_next_raising(const struct node *node, size_t *position,
                                 struct raising_module *ret_module)
{
    while (*position < node->server_modules->count) {
        const struct module_row *row =
            node->server_modules->rows[(*position)++];

        if (call_window_keeps_raising(&row->window, node->now_ms)) {
            struct call_counts minute =
                call_window_minute(&row->window, node->now_ms);

            *ret_module =
                (struct raising_module){row->name, minute.calls, minute.raised};
            return true;
        }
    }
    return false;
}

static void put_modules(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    const struct selection all = select_all(node);

    (void)api;
    put_rows(&all, node->now_ms, false, result);
}

/* The check of the caller's right and the audit log are all that it needs. */
static void accept_action(struct node *node, const struct api_request *api,
                          struct buf *result)
{
    (void)node;
    (void)api;
    etf_put_atom(result, "ok");
}

const struct handler server_modules_handlers[] = {
    {.type = API_ANNOUNCE_ACTION, .answer = accept_action},
    {.type = API_SERVER_MODULES, .answer = put_modules},
    {0},
};
