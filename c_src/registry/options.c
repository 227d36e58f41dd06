/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/options.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "registry/custom.h"
#include "registry/groups.h"
#include "registry/iterator.h"
#include "registry/job_marks.h"
#include "registry/relocations.h"

/* Options end at a key that is no atom. */
static bool next_option(struct term_iterator *pairs, struct bytes *ret_key)
{
    return term_next(pairs) && TERM_MATCH(pairs->key, AS_ATOM(ret_key)) == 0;
}

bool options_are_demanding(struct bytes options)
{
    return term_has(options, "placement") ||
           custom_of_options(options).count > 0;
}

bool options_are_chained(struct bytes options)
{
    struct term_iterator pairs = term_pairs(options);
    struct bytes key;

    while (next_option(&pairs, &key)) {
        if (bytes_is(key, "history") || bytes_is(key, "timers") ||
            bytes_is(key, "patches") || bytes_is(key, "app")) {
            return true;
        }
    }
    return false;
}

bool options_have_history(struct bytes options)
{
    struct bytes value;

    return term_find(options, "history", &value) && !term_is(value, "false");
}

bool options_are_of_lock(struct bytes options)
{
    return term_has(options, "lock") && !options_are_chained(options);
}

void options_note_chain(struct sandbox *sandbox)
{
    sandbox->is_chained = options_are_chained(sandbox->options);
    sandbox->has_timers =
        sandbox->is_chained && term_has(sandbox->options, "timers");
    sandbox->has_app = sandbox->is_chained && term_has(sandbox->options, "app");
    sandbox->is_lock = options_are_of_lock(sandbox->options);
}

static void copy_pair(struct term_map *map, const struct term_iterator *pair)
{
    etf_put_raw(pair_begin(map), pair->key);
    etf_put_raw(map->buf, pair->value);
}

int options_merge(struct bytes present, struct bytes changes,
                  struct buf *merged)
{
    struct term_iterator pairs = term_pairs(present);
    struct term_map map;
    struct bytes key;
    struct bytes value;

    if (term_pairs(changes).error != 0) {
        return ERR_BADARG;
    }
    map = term_map_begin(merged);
    while (next_option(&pairs, &key)) {
        if (!term_find_named(changes, key, &value)) {
            copy_pair(&map, &pairs);
        }
    }
    TERM_FOREACH_PAIR (pair, changes) {
        copy_pair(&map, &pair);
    }
    return buf_error(merged);
}

int options_without(struct bytes options, const char *key, struct buf *rest)
{
    struct term_map map = term_map_begin(rest);
    struct term_iterator pairs = term_pairs(options);
    struct bytes name;

    while (next_option(&pairs, &name)) {
        if (!bytes_is(name, key)) {
            copy_pair(&map, &pairs);
        }
    }
    return buf_error(rest);
}

static void exchange(struct resources *sum, const struct resources *before,
                     const struct resources *after)
{
    sum->cpu = sum->cpu - before->cpu + after->cpu;
    sum->memory = sum->memory - before->memory + after->memory;
}

/* Its worker has this room committed, and the one that it moves to reserved. */
static void put_need(struct registry *registry, struct sandbox *sandbox,
                     const struct resources *need)
{
    const struct relocation *relocation =
        registry_relocation(registry, sandbox);

    if (sandbox->worker != NULL) {
        exchange(&sandbox->worker->committed, &sandbox->need, need);
        registry_worker_changed(registry, sandbox->worker);
    }
    if (relocation != NULL && relocation->target != NULL) {
        exchange(&relocation->target->awaited, &sandbox->need, need);
        registry_worker_changed(registry, relocation->target);
    }
    sandbox->need = *need;
}

static void put_priority(struct registry *registry, struct sandbox *sandbox,
                         uint8_t priority)
{
    ensure(priority <= REGISTRY_PRIORITY_MAX);
    if (sandbox->status == SANDBOX_UNPLACED && sandbox->priority != priority) {
        list_remove(&sandbox->worker_link);
        registry->list_order_last++;
        sandbox->list_order = registry->list_order_last;
        list_append(&registry->unplaced[priority], &sandbox->worker_link);
    }
    sandbox->priority = priority;
}

static void count_in_group(struct registry *registry,
                           const struct sandbox *sandbox, bool is_there)
{
    const struct relocation *relocation =
        registry_relocation(registry, sandbox);
    struct worker *const places[] = {
        sandbox->worker, relocation == NULL ? NULL : relocation->target};

    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        if (places[i] != NULL && is_there) {
            groups_arrive(registry, sandbox, places[i]);
        } else if (places[i] != NULL) {
            groups_depart(registry, sandbox, places[i]);
        }
    }
}

/* `next` has joined the group of the new options. */
static void put_options(struct registry *registry, struct sandbox *sandbox,
                        const struct sandbox *next)
{
    count_in_group(registry, sandbox, false);
    groups_leave(registry, sandbox);
    job_marks_remove(registry, sandbox);
    registry_free_options(sandbox);
    sandbox->options = next->options;
    sandbox->owns_options = true;
    sandbox->has_changed = true;
    sandbox->has_group = next->has_group;
    options_note_chain(sandbox);
    job_marks_add(registry, sandbox);
    count_in_group(registry, sandbox, true);
}

int registry_change_options(struct registry *registry, struct sandbox *sandbox,
                            struct bytes options, const struct resources *need,
                            uint8_t priority)
{
    void *copy = mem_copy(options.data, options.size);
    struct sandbox next = {.options = bytes_of(copy, options.size)};
    int rv = copy == NULL ? ERR_NOMEM : 0;

    ensure(registry_mode_of(options) == sandbox->mode);
    registry_iterator_before_change(registry, &sandbox->item);
    rv = rv == 0 ? groups_join(registry, &next) : rv;
    rv = rv == 0 ? registry_want_replicas(registry, sandbox,
                                          registry_wanted_replicas(options))
                 : rv;
    if (rv != 0) {
        groups_leave(registry, &next);
        mem_free(copy);
        return rv;
    }
    put_options(registry, sandbox, &next);
    put_need(registry, sandbox, need);
    put_priority(registry, sandbox, priority);
    return 0;
}

void registry_free_options(struct sandbox *sandbox)
{
    void *owned;

    if (sandbox->owns_options) {
        memcpy(&owned, &sandbox->options.data, sizeof(owned));
        mem_free(owned);
    }
}
