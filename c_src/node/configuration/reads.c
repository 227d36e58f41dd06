/* SPDX-License-Identifier: Apache-2.0
 * The calls that read the configuration. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/configuration/internal.h"
#include "registry/custom.h"

static void put_key_and_label(struct term_map *map,
                              const struct config_item *item)
{
    pair_binary(map, "key", item->key);
    pair_optional_binary(map, "label", item->label);
}

static void put_value(struct term_map *map, const char *key, struct bytes value)
{
    if (value.size > 0) {
        pair_raw(map, key, value);
    }
}

/* --- One key -------------------------------------------------------------- */

static bool has_label(const struct worker *worker, struct bytes label)
{
    struct bytes name;
    struct bytes wanted;
    struct bytes value;

    return worker != NULL && config_label_split(label, &name, &wanted) &&
           registry_find_label(worker, name, &value) &&
           bytes_equal(value, wanted);
}

/* Finds the value for the option `label` or `worker`, as a worker does: the
 * first label that fits wins over the general value. Empty: there is none. */
static int find_value(const struct node *node, const struct api_request *api,
                      struct bytes *ret_value, struct buf *answer)
{
    struct cursor cursor = cursor_of(buf_bytes(&node->machine.config.table));
    const struct worker *worker =
        api->worker.size == 0
            ? NULL
            : registry_worker(&node->machine.registry, api->worker);
    struct config_text key;
    struct config_text label;
    struct config_item item;
    int rv = config_input_key(api->config.terms[0], &key, answer);

    rv = rv == 0 ? config_input_label(api->config.label, &label, answer) : rv;
    *ret_value = bytes_of(NULL, 0);
    while (rv == 0 && config_item_next(&cursor, &item)) {
        if (!bytes_equal(item.key, key.bytes)) {
            continue;
        }
        if (item.label.size == 0) {
            *ret_value = item.value;
        } else if (bytes_equal(item.label, label.bytes) ||
                   has_label(worker, item.label)) {
            *ret_value = item.value;
            break;
        }
    }
    return rv;
}

static void answer_get(struct node *node, const struct api_request *api,
                       struct buf *answer)
{
    struct bytes value;

    if (find_value(node, api, &value, answer) != 0) {
        return;
    }
    if (value.size == 0) {
        results_put_error_code(answer, ERR_NOT_FOUND);
        return;
    }
    results_put_ok_tuple(answer, 3);
    etf_put_raw(answer, value);
    etf_put_u64(answer, node->machine.config.revision);
}

static void watch(struct node *node, struct request *request)
{
    const struct api_config *given = &request->api.config;
    uint64_t revision = node->machine.config.revision;
    struct buf *answer = result_begin(node);
    struct bytes value;
    struct term_map map;

    if (find_value(node, &request->api, &value, answer) == 0) {
        if (given->has_revision && given->revision == revision) {
            list_append(&node->configuration->watchers, &request->queue);
            return;
        }
        map = term_map_begin(answer);
        pair_u64(&map, "revision", revision);
        put_value(&map, "value", value);
    }
    request_finish(node, request);
}

void config_answer_watchers(struct node *node)
{
    struct list *watchers = &node->configuration->watchers;
    struct list woken;
    struct list *first;

    list_init(&woken);
    list_append_all(&woken, watchers);
    while ((first = list_take_first(&woken)) != NULL) {
        watch(node, LIST_ENTRY(first, struct request, queue));
    }
}

/* --- Lists ---------------------------------------------------------------- */

static bool has_prefix(struct bytes key, struct bytes prefix)
{
    return bytes_equal(bytes_of(key.data, size_min(key.size, prefix.size)),
                       prefix);
}

static void answer_list(struct node *node, const struct api_request *api,
                        struct buf *answer)
{
    struct cursor cursor = cursor_of(buf_bytes(&node->machine.config.table));
    struct config_item item;
    struct term_map map = term_map_begin(answer);
    struct term_map inner;

    pair_u64(&map, "revision", node->machine.config.revision);
    pair_key(&map, "keys");
    while (config_item_next(&cursor, &item)) {
        if (!has_prefix(item.key, api->prefix)) {
            continue;
        }
        inner = term_map_begin(term_cons(answer));
        put_key_and_label(&inner, &item);
        pair_u64(&inner, "revision", item.revision);
        pair_u64(&inner, "size", item.value.size);
        pair_bool(&inner, "hidden", item.is_hidden);
        put_value(&inner, "value",
                  item.is_hidden ? bytes_of(NULL, 0) : item.value);
    }
    etf_put_nil(answer);
}

static bool touches(const struct config_change *change, struct bytes key)
{
    struct cursor cursor = cursor_of(buf_bytes(&change->undo));
    struct config_item item;

    while (config_item_next(&cursor, &item)) {
        if (key.size == 0 || bytes_equal(item.key, key)) {
            return true;
        }
    }
    return false;
}

static void put_change(struct buf *answer, const struct config_change *change)
{
    static const char *const actions[] = {[CONFIG_SET] = "set",
                                          [CONFIG_REVERT] = "revert",
                                          [CONFIG_MERGE] = "merge",
                                          [CONFIG_RESTORE] = "restore"};
    struct cursor cursor = cursor_of(buf_bytes(&change->undo));
    struct bytes last = bytes_of(NULL, 0);
    struct config_item item;
    struct term_map map = term_map_begin(answer);

    pair_u64(&map, "revision", change->revision);
    pair_u64(&map, "previous", change->previous);
    pair_u64(&map, "time_ms", change->time_ms);
    pair_atom(&map, "action", actions[change->action]);
    pair_key(&map, "keys");
    while (config_item_next(&cursor, &item)) {
        if (!bytes_equal(item.key, last)) {
            etf_put_binary(term_cons(answer), item.key);
        }
        last = item.key;
    }
    etf_put_nil(answer);
}

/* The option `key` is in `prefix`. */
static void answer_history(struct node *node, const struct api_request *api,
                           struct buf *answer)
{
    const struct config_store *store = &node->machine.config;
    uint32_t count = 0;

    for (uint32_t i = store->change_count; i > 0 && count < api->limit; i--) {
        if (touches(&store->changes[i - 1], api->prefix)) {
            put_change(term_cons(answer), &store->changes[i - 1]);
            count++;
        }
    }
    etf_put_nil(answer);
}

static void put_difference(struct buf *answer, struct config_pair pair)
{
    bool is_hidden = pair.left.is_hidden || pair.right.is_hidden;
    const char *change = "changed";
    struct term_map map;

    if (pair.left.value.size == 0 || pair.right.value.size == 0) {
        change = pair.left.value.size == 0 ? "added" : "deleted";
    }
    if (is_hidden) {
        pair.left.value.size = 0;
        pair.right.value.size = 0;
    }
    map = term_map_begin(answer);
    put_key_and_label(&map, &pair.left);
    pair_atom(&map, "change", change);
    pair_bool(&map, "hidden", is_hidden);
    put_value(&map, "old", pair.left.value);
    put_value(&map, "new", pair.right.value);
}

static void answer_diff(struct node *node, const struct api_request *api,
                        struct buf *answer)
{
    struct buf from;
    struct buf to = {.size = 0};
    int rv = config_input_revision(node, api->config.terms[0], &from, answer);

    rv = rv == 0
             ? config_input_revision(node, api->config.terms[1], &to, answer)
             : rv;
    if (rv == 0) {
        struct config_join join =
            config_join_of(buf_bytes(&from), buf_bytes(&to));
        struct config_pair pair;

        while (config_join_next(&join, &pair)) {
            if (config_pair_differs(&pair)) {
                put_difference(term_cons(answer), pair);
            }
        }
        etf_put_nil(answer);
    } else if (rv != ERR_BADARG) {
        results_put_error_code(answer, rv);
    }
    buf_close(&from);
    buf_close(&to);
}

static void answer_export(struct node *node, const struct api_request *api,
                          struct buf *answer)
{
    (void)api;
    etf_put_binary(answer, buf_bytes(&node->machine.config.table));
}

const struct handler config_read_handlers[] = {
    {.type = API_CONFIG_GET, .answer = answer_get},
    {.type = API_CONFIG_WATCH, .at_read = watch},
    {.type = API_CONFIG_LIST, .answer = answer_list},
    {.type = API_CONFIG_HISTORY, .answer = answer_history},
    {.type = API_CONFIG_DIFF, .answer = answer_diff},
    {.type = API_CONFIG_EXPORT, .answer = answer_export},
    {0},
};
