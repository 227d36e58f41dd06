/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/merges.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

struct merge_source *merge_sources_find(const struct merge_sources *sources,
                                        uint64_t cluster)
{
    for (uint32_t i = 0; i < sources->count; i++) {
        if (sources->items[i]->cluster == cluster) {
            return sources->items[i];
        }
    }
    return NULL;
}

static void remove_at(struct merge_sources *sources, uint32_t position)
{
    struct merge_source *source = sources->items[position];

    ensure(list_is_empty(&source->sandboxes));
    sources->count--;
    for (uint32_t i = position; i < sources->count; i++) {
        sources->items[i] = sources->items[i + 1];
    }
    map_close(&source->by_id);
    mem_free(source);
}

static int make_room(struct merge_sources *sources)
{
    for (uint32_t i = 0;
         sources->count == MERGE_SOURCES_MAX && i < MERGE_SOURCES_MAX; i++) {
        if (sources->items[i]->answer == SOURCE_REFUSED) {
            remove_at(sources, i);
        }
    }
    return sources->count < MERGE_SOURCES_MAX ? 0 : ERR_LIMIT;
}

void merge_sources_forget_oldest(struct merge_sources *sources)
{
    uint32_t i = 0;

    while (i < sources->count && sources->items[i]->answer != SOURCE_ADMITTED) {
        i++;
    }
    ensure(i < sources->count);
    remove_at(sources, i);
}

int merge_sources_add(struct merge_sources *sources, uint64_t cluster,
                      uint64_t attempt, struct merge_source **ret_source)
{
    struct merge_source *source;
    int rv = make_room(sources);

    ensure(merge_sources_find(sources, cluster) == NULL);
    if (rv != 0) {
        return rv;
    }
    source = mem_alloc(sizeof(*source));
    if (source == NULL) {
        return ERR_NOMEM;
    }
    source->cluster = cluster;
    source->attempt = attempt;
    list_init(&source->sandboxes);
    /* Both numbers come from random ones. */
    map_init(&source->by_id, MERGE_SANDBOXES_MAX, cluster ^ attempt);
    sources->items[sources->count] = source;
    sources->count++;
    *ret_source = source;
    return 0;
}

struct merge_sandbox *merge_source_sandbox(const struct merge_source *source,
                                           struct bytes id)
{
    return map_get(&source->by_id, id);
}

static uint64_t size_of(const struct merge_sandbox *sandbox)
{
    return sandbox->spec.size + sandbox->options.size;
}

int merge_sources_receive(struct merge_sources *sources,
                          struct merge_source *source,
                          const struct merge_sandbox *values)
{
    const struct copy *copy = &values->copy;
    struct merge_sandbox *sandbox;
    uint8_t *next;
    int rv;

    ensure(merge_source_sandbox(source, copy->id) == NULL);
    if (sources->sandbox_count >= MERGE_SANDBOXES_MAX ||
        size_of(values) > MERGE_SIZE_MAX - sources->size) {
        return ERR_LIMIT;
    }
    sandbox = mem_alloc(sizeof(*sandbox) + copy->id.size + copy->about.size +
                        values->spec.size + values->options.size);
    if (sandbox == NULL) {
        return ERR_NOMEM;
    }
    *sandbox = *values;
    next = (uint8_t *)(sandbox + 1);
    sandbox->copy.id = bytes_copy_to(&next, copy->id);
    sandbox->copy.about = bytes_copy_to(&next, copy->about);
    sandbox->spec = bytes_copy_to(&next, values->spec);
    sandbox->options = bytes_copy_to(&next, values->options);
    rv = map_put(&source->by_id, sandbox->copy.id, sandbox);
    if (rv != 0) {
        mem_free(sandbox);
        return rv;
    }
    list_append(&source->sandboxes, &sandbox->link);
    sources->sandbox_count++;
    sources->size += size_of(sandbox);
    return 0;
}

void merge_sources_take(struct merge_sources *sources,
                        struct merge_source *source,
                        struct merge_sandbox *sandbox)
{
    ensure(map_remove(&source->by_id, sandbox->copy.id) == sandbox);
    list_remove(&sandbox->link);
    sources->sandbox_count--;
    sources->size -= size_of(sandbox);
}

void merge_sources_close(struct merge_sources *sources)
{
    while (sources->count > 0) {
        struct merge_source *source = sources->items[sources->count - 1];
        struct list *first;

        while ((first = list_take_first(&source->sandboxes)) != NULL) {
            mem_free(LIST_ENTRY(first, struct merge_sandbox, link));
        }
        remove_at(sources, sources->count - 1);
    }
    sources->sandbox_count = 0;
    sources->size = 0;
}

void merge_sources_check(const struct merge_sources *sources)
{
    uint64_t size = 0;
    uint32_t count = 0;

    ensure(sources->count <= MERGE_SOURCES_MAX);
    for (uint32_t i = 0; i < sources->count; i++) {
        const struct merge_source *source = sources->items[i];
        uint32_t own = 0;

        ensure(merge_sources_find(sources, source->cluster) == source);
        LIST_FOREACH (link, &source->sandboxes) {
            size += size_of(LIST_ENTRY(link, struct merge_sandbox, link));
            own++;
        }
        ensure(own == source->by_id.count);
        ensure(own == 0 || source->answer == SOURCE_OPEN);
        count += own;
    }
    ensure(count == sources->sandbox_count);
    ensure(size == sources->size);
}
