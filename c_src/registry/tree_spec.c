/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/tree_spec.h"

#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "registry/isolation.h"

#define HELPER_MODULE "quorate_tree_spec"

/* Reads the arguments of {Module, Function, [First, Second]}. */
static bool read_call(struct bytes call, const char *module,
                      const char *function, struct bytes arguments[2])
{
    struct bytes list;
    size_t count = 0;

    if (TERM_MATCH_TUPLE(call, IS_ATOM(module), IS_ATOM(function),
                         AS_RAW(&list)) != 0 ||
        term_string(list).size > 0) {
        return false;
    }
    TERM_FOREACH (argument, list) {
        if (count == 2) {
            return false;
        }
        arguments[count++] = argument;
    }
    return count == 2;
}

static void read_keys(struct bytes spec, struct tree_spec *tree)
{
    tree->restart = term_get(spec, "restart");
    tree->shutdown = term_get(spec, "shutdown");
    tree->type = term_get(spec, "type");
}

static bool is_option(struct bytes rule_key, const char *name)
{
    return term_is(term_at(rule_key, 0), "$quorate_option") &&
           term_is(term_at(rule_key, 1), name);
}

/* A tree without the mark `durable` in `adopt` has never woken unasked. */
static void read_stored(struct bytes options, struct tree_spec *tree)
{
    static const uint8_t never[] = {119, 5, 'f', 'a', 'l', 's', 'e'};
    struct bytes adopt = term_get(options, "adopt");
    struct bytes marked = term_untag(adopt, "durable");
    struct term_iterator rules = term_keywords(tree->children);

    tree->adopts = term_is(adopt, "true") || term_is(marked, "true");
    if (marked.size == 0) {
        tree->wakes = bytes_of(never, sizeof(never));
    }
    while (term_next(&rules)) {
        if (is_option(rules.key, "wake_for_timers")) {
            tree->wakes = term_at(rules.key, 2);
        }
    }
}

bool tree_spec_read(struct bytes stored, struct tree_spec *ret_tree)
{
    struct bytes arguments[2];
    struct bytes spec;

    if (!isolation_unwrap(stored, &spec)) {
        spec = stored;
    }
    if (!read_call(term_get(spec, "start"), TREE_SPEC_MODULE, "start_link",
                   arguments)) {
        return false;
    }
    *ret_tree =
        (struct tree_spec){.start = arguments[0],
                           .on_restart = term_get(arguments[1], "on_restart"),
                           .children = term_get(arguments[1], "children"),
                           .context = term_get(arguments[1], "context"),
                           .resets = term_get(arguments[1], "resets")};
    read_stored(arguments[1], ret_tree);
    read_keys(spec, ret_tree);
    return true;
}

bool tree_spec_is(struct bytes stored)
{
    struct tree_spec tree;

    return tree_spec_read(stored, &tree);
}

struct bytes tree_spec_module(const struct tree_spec *tree)
{
    struct bytes arguments[2];

    return term_atom(
        read_call(tree->start, HELPER_MODULE, "start_module", arguments)
            ? arguments[0]
            : term_at(tree->start, 0));
}

/* Returns the raw module of Module or {Module, Arg}; else empty bytes. */
static struct bytes bare_module(struct bytes spec)
{
    struct bytes module = term_count(spec) == 2 ? term_at(spec, 0) : spec;

    return term_atom(module).size > 0 ? module : bytes_of("", 0);
}

const char *tree_spec_set_child(struct tree_spec *tree, struct bytes spec)
{
    struct bytes module;
    struct bytes function;
    struct bytes arguments;

    tree->context = bytes_of("", 0);
    tree->start = term_has_type(spec, ETF_MAP) ? term_get(spec, "start") : spec;
    read_keys(spec, tree);
    if (bare_module(spec).size > 0) {
        return NULL;
    }
    if (term_has_type(spec, ETF_TUPLE) && term_count(spec) == 6) {
        tree->start = term_at(spec, 1);
        tree->restart = term_at(spec, 2);
        tree->shutdown = term_at(spec, 3);
        tree->type = term_at(spec, 4);
    }
    if (TERM_MATCH_TUPLE(tree->start, AS_ATOM(&module), AS_ATOM(&function),
                         AS_RAW(&arguments)) != 0 ||
        !term_is_list(arguments) || bytes_is(module, TREE_SPEC_MODULE)) {
        return "spec";
    }
    return bytes_is(module, "quorate_server") ? "server" : NULL;
}

static int read_on_restart(struct bytes raw, void *tree)
{
    ((struct tree_spec *)tree)->on_restart = raw;
    return TERM_MATCH(raw, AS_WORD(NULL, "restore", "fresh"));
}

/* A rule is `fresh`, `keep`, `skip_terminate`, or an adapter's module. */
static int read_children(struct bytes raw, void *tree)
{
    struct term_iterator rules = term_keywords(raw);

    ((struct tree_spec *)tree)->children = raw;
    while (term_next(&rules)) {
        if (term_atom(rules.value).size == 0 ||
            TERM_MATCH(rules.value, AS_WORD(NULL, "true", "false", "nil",
                                            "undefined", "restore")) == 0) {
            return ERR_BADARG;
        }
    }
    return rules.error;
}

static int read_wakes(struct bytes raw, void *tree)
{
    ((struct tree_spec *)tree)->wakes = raw;
    return TERM_MATCH(raw, AS_WORD(NULL, "true", "false"));
}

static int read_save_calls(struct bytes raw, void *unused)
{
    struct bytes module;
    struct bytes function;

    (void)unused;
    if (term_is(raw, "true") || term_is(raw, "false")) {
        return 0;
    }
    return TERM_MATCH_TUPLE(raw, AS_ATOM(&module), AS_ATOM(&function));
}

int tree_spec_set_options(struct tree_spec *tree, struct bytes given,
                          struct bytes *ret_key)
{
    const struct term_key keys[] = {
        {"on_restart", AS_CALL(read_on_restart, tree)},
        {"children", AS_CALL(read_children, tree)},
        {"durable", IS_ATOM("true")},
        {"carry", AS_WORD(NULL, "all", "state")},
        {"wake_for_timers", AS_CALL(read_wakes, tree)},
        {"save_calls", AS_CALL(read_save_calls, NULL)},
    };

    *ret_key = bytes_of("", 0);
    tree->on_restart = bytes_of("", 0);
    tree->children = bytes_of("", 0);
    tree->given = given;
    return TERM_MATCH(given, IS_ATOM_OR("true", AS_KEYWORDS(keys, ret_key)));
}

bool tree_spec_allows_checkpoint(struct bytes checkpoint)
{
    struct bytes callback = term_get(checkpoint, "callback");

    return !term_is(checkpoint, "manual") &&
           (callback.size == 0 || term_is(callback, "get_state"));
}

/* Only a worker can look into a module for its start function. */
static void put_start(struct buf *out, struct bytes start)
{
    struct bytes module = bare_module(start);

    if (module.size == 0) {
        etf_put_raw(out, start);
        return;
    }
    TERM_PUT_TUPLE(out, OF_ATOM(HELPER_MODULE), OF_ATOM("start_module"),
                   OF_NEXT);
    etf_put_list(out, 2);
    etf_put_raw(out, module);
    if (term_count(start) == 2) {
        etf_put_raw(term_cons(out), term_at(start, 1));
    }
    etf_put_nil(out);
    etf_put_nil(out);
}

static void put_present(struct term_map *map, const char *key,
                        struct bytes value)
{
    if (value.size > 0) {
        pair_raw(map, key, value);
    }
}

static void put_option(struct buf *rules, struct term_value key,
                       struct bytes value)
{
    TERM_PUT_TUPLE(term_cons(rules),
                   OF_TUPLE(OF_ATOM("$quorate_option"), key, OF_RAW(value)),
                   OF_ATOM("keep"));
}

static bool is_later_option(struct bytes key)
{
    return term_is(key, "carry") || term_is(key, "save_calls");
}

static bool has_later_option(struct term_iterator options)
{
    while (term_next(&options)) {
        if (is_later_option(options.key)) {
            return true;
        }
    }
    return false;
}

/* Other options are stored among the rules, which then become a list. */
static void put_children(struct term_map *map, const struct tree_spec *tree)
{
    struct term_iterator options = term_keywords(tree->given);
    struct term_iterator rules = term_keywords(tree->children);
    struct buf *out;

    if (tree->wakes.size == 0 && !has_later_option(options)) {
        put_present(map, "children", tree->children);
        return;
    }
    out = pair_key(map, "children");
    if (tree->wakes.size > 0) {
        put_option(out, (struct term_value)OF_ATOM("wake_for_timers"),
                   tree->wakes);
    }
    while (term_next(&options)) {
        if (is_later_option(options.key)) {
            put_option(out, (struct term_value)OF_RAW(options.key),
                       options.value);
        }
    }
    while (term_next(&rules)) {
        if (!is_option(rules.key, "wake_for_timers")) {
            TERM_PUT_TUPLE(term_cons(out), OF_RAW(rules.key),
                           OF_RAW(rules.value));
        }
    }
    etf_put_nil(out);
}

void tree_spec_put(struct buf *stored, const struct tree_spec *tree)
{
    struct term_map spec = term_map_begin(stored);
    struct term_map options;

    put_present(&spec, "restart", tree->restart);
    put_present(&spec, "shutdown", tree->shutdown);
    put_present(&spec, "type", tree->type);
    TERM_PUT_TUPLE(pair_key(&spec, "start"), OF_ATOM(TREE_SPEC_MODULE),
                   OF_ATOM("start_link"), OF_NEXT);
    etf_put_list(stored, 2);
    put_start(stored, tree->start);
    options = term_map_begin(stored);
    put_present(&options, "on_restart", tree->on_restart);
    put_children(&options, tree);
    put_present(&options, "context", tree->context);
    TERM_PUT_TUPLE(pair_key(&options, "adopt"), OF_ATOM("durable"),
                   OF_BOOL(tree->adopts));
    put_present(&options, "resets", tree->resets);
    etf_put_nil(stored);
}
