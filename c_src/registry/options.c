/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/options.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "registry/custom.h"
#include "registry/groups.h"
#include "registry/iterator.h"
#include "registry/relocations.h"

static bool find_key(struct bytes options, struct bytes key,
                     struct bytes *ret_value)
{
    struct etf_reader reader = etf_reader_of(options);
    struct bytes name;
    struct bytes value;
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        rv = etf_read_atom(&reader, &name);
        rv = rv == 0 ? etf_read_raw(&reader, &value) : rv;
        if (rv == 0 && bytes_equal(name, key)) {
            *ret_value = value;
            return true;
        }
    }
    return false;
}

static bool have_key(struct bytes options, struct bytes key)
{
    struct bytes value;

    return find_key(options, key, &value);
}

bool options_have(struct bytes options, const char *key)
{
    return have_key(options, bytes_of_string(key));
}

bool options_find(struct bytes options, const char *key,
                  struct bytes *ret_value)
{
    return find_key(options, bytes_of_string(key), ret_value);
}

bool options_are_demanding(struct bytes options)
{
    return options_have(options, "placement") ||
           custom_of_options(options).count > 0;
}

bool options_are_chained(struct bytes options)
{
    struct etf_reader reader = etf_reader_of(options);
    struct bytes key;
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        rv = etf_read_atom(&reader, &key);
        if (rv == 0 && (bytes_is(key, "history") || bytes_is(key, "timers") ||
                        bytes_is(key, "patches") || bytes_is(key, "app"))) {
            return true;
        }
        rv = rv == 0 ? etf_skip(&reader) : rv;
    }
    return false;
}

bool options_have_history(struct bytes options)
{
    struct etf_reader reader;
    struct bytes value;

    if (!options_find(options, "history", &value)) {
        return false;
    }
    reader = etf_reader_of(value);
    return !etf_take_atom(&reader, "false");
}

void options_note_chain(struct sandbox *sandbox)
{
    sandbox->is_chained = options_are_chained(sandbox->options);
    sandbox->has_timers =
        sandbox->is_chained && options_have(sandbox->options, "timers");
    sandbox->has_app =
        sandbox->is_chained && options_have(sandbox->options, "app");
}

/* Counts the pairs of `present` whose keys `changes` doesn't have, and appends
 * them if `merged` isn't NULL. */
static uint32_t keep_others(struct bytes present, struct bytes changes,
                            struct buf *merged)
{
    struct etf_reader reader = etf_reader_of(present);
    uint32_t kept = 0;
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct etf_reader name_reader = reader;
        struct bytes name;
        struct bytes key;
        struct bytes value;

        rv = etf_read_atom(&name_reader, &name);
        rv = rv == 0 ? etf_read_raw(&reader, &key) : rv;
        rv = rv == 0 ? etf_read_raw(&reader, &value) : rv;
        if (rv == 0 && !have_key(changes, name)) {
            kept++;
            if (merged != NULL) {
                etf_put_raw(merged, key);
                etf_put_raw(merged, value);
            }
        }
    }
    return kept;
}

int options_merge(struct bytes present, struct bytes changes,
                  struct buf *merged)
{
    struct etf_reader reader = etf_reader_of(changes);
    struct bytes rest;
    uint32_t pairs;

    if (etf_read_map(&reader, &pairs) != 0) {
        return ERR_BADARG;
    }
    etf_put_map(merged, pairs + keep_others(present, changes, NULL));
    (void)keep_others(present, changes, merged);
    if (pairs > 0 && etf_read_rest(&reader, &rest) == 0) {
        etf_put_raw(merged, rest);
    }
    return buf_error(merged);
}

int options_without(struct bytes options, const char *key, struct buf *rest)
{
    struct buf only;
    int rv;

    buf_init(&only, REGISTRY_OPTIONS_SIZE_MAX);
    etf_put_map(&only, 1);
    etf_put_atom(&only, key);
    etf_put_nil(&only);
    etf_put_map(rest, keep_others(options, buf_bytes(&only), NULL));
    (void)keep_others(options, buf_bytes(&only), rest);
    rv = buf_error(&only);
    buf_close(&only);
    return rv == 0 ? buf_error(rest) : rv;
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
        registry->ring_order_last++;
        sandbox->ring_order = registry->ring_order_last;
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
    registry_free_options(sandbox);
    sandbox->options = next->options;
    sandbox->owns_options = true;
    sandbox->has_changed = true;
    sandbox->has_group = next->has_group;
    options_note_chain(sandbox);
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
