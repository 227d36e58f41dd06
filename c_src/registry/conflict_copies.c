/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/conflict_copies.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/term.h"
#include "registry/iterator.h"

#define KEY_PREFIX "\0copy\0"

enum { KEY_PREFIX_SIZE = sizeof(KEY_PREFIX) - 1 };

static_assert(KEY_PREFIX_SIZE + 8 == REGISTRY_COPY_KEY_SIZE,
              "the prefix and a number");

static struct copy *copy_at(struct list *link)
{
    return LIST_ENTRY(link, struct copy, link);
}

void registry_init_copies(struct registry *registry, uint64_t seed)
{
    const size_t count_max = REGISTRY_COPIES_ALL_MAX + REGISTRY_COPIES_MAX;

    list_init(&registry->copies);
    map_init(&registry->copies_by_key, count_max, seed);
    map_init(&registry->copies_restoring, count_max, seed);
}

struct copy *registry_copy(const struct registry *registry, uint64_t number)
{
    uint8_t key[REGISTRY_COPY_KEY_SIZE];

    registry_copy_key(number, key);
    return map_get(&registry->copies_by_key, bytes_of(key, sizeof(key)));
}

struct copy *registry_restoring(const struct registry *registry,
                                const struct sandbox *sandbox)
{
    struct copy *copy;

    if (!sandbox->is_restoring) {
        return NULL;
    }
    copy = map_get(&registry->copies_restoring, sandbox->id);
    ensure(copy != NULL);
    return copy;
}

bool registry_must_yield(const struct registry *registry,
                         const struct sandbox *sandbox)
{
    const struct copy *copy = registry_restoring(registry, sandbox);

    return copy != NULL && sandbox->worker != NULL &&
           copy->restore_epoch == sandbox->epoch;
}

struct copy *registry_copy_in_the_way(const struct registry *registry,
                                      struct bytes id, uint64_t size,
                                      bool *ret_is_full)
{
    struct copy *oldest = NULL;
    struct copy *oldest_of_id = NULL;
    uint32_t count_of_id = 0;

    LIST_FOREACH (link, &registry->copies) {
        struct copy *copy = copy_at(link);
        bool is_of_id = bytes_equal(copy->id, id);

        if (copy->kind != COPY_OF_DUPLICATE) {
            continue;
        }
        count_of_id += is_of_id;
        if (copy->restore_epoch != 0) {
            continue;
        }
        oldest = oldest == NULL ? copy : oldest;
        oldest_of_id = is_of_id && oldest_of_id == NULL ? copy : oldest_of_id;
    }
    *ret_is_full = false;
    if (count_of_id >= REGISTRY_COPIES_OF_ONE_MAX) {
        return oldest_of_id; /* at most one copy of an id is being restored */
    }
    if (registry->duplicate_count < REGISTRY_COPIES_MAX &&
        size <= REGISTRY_COPIES_SIZE_MAX - registry->copies_size) {
        return NULL;
    }
    *ret_is_full = oldest == NULL;
    return oldest;
}

static bool has_room(const struct registry *registry, const struct copy *values)
{
    if (values->kind != COPY_OF_DUPLICATE) {
        return registry->copy_count < REGISTRY_COPIES_ALL_MAX;
    }
    return registry->duplicate_count < REGISTRY_COPIES_MAX &&
           values->size <= REGISTRY_COPIES_SIZE_MAX - registry->copies_size;
}

/* Makes room in both maps for one more copy. Then neither adding it nor a later
 * restore from it can fail. */
static int reserve(struct registry *registry)
{
    size_t count = (size_t)registry->copy_count + 1;
    int rv = map_reserve(&registry->copies_by_key, count);

    return rv == 0 ? map_reserve(&registry->copies_restoring, count) : rv;
}

static void note_restoring(struct registry *registry, struct copy *copy)
{
    ensure(map_put(&registry->copies_restoring, copy->id, copy) == 0);
}

/* Inserts a copy in the order of the numbers. It is nearly always the last
 * one. */
static void insert(struct registry *registry, struct copy *copy)
{
    struct list *next = &registry->copies;

    while (next->prev != &registry->copies &&
           copy_at(next->prev)->number > copy->number) {
        next = next->prev;
    }
    list_append(next, &copy->link);
    ensure(map_put(&registry->copies_by_key, registry_key_of_copy(copy),
                   copy) == 0);
    if (copy->restore_epoch != 0) {
        note_restoring(registry, copy);
    }
    registry->copy_count++;
    if (copy->kind == COPY_OF_DUPLICATE) {
        registry->duplicate_count++;
        registry->copies_size += copy->size;
    }
    if (copy->number > registry->copy_number_last) {
        registry->copy_number_last = copy->number;
    }
}

size_t registry_count_restore_copies(const struct registry *registry)
{
    size_t count = 0;

    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        count += term_has(copy->about, "revert") ||
                 (copy->kind == COPY_OF_DUPLICATE &&
                  term_has(copy->about, "backup"));
    }
    return count;
}

int registry_add_copy(struct registry *registry, const struct copy *values,
                      struct copy **ret_copy)
{
    struct copy *copy;
    struct replica_set replica_set;
    uint8_t *next;

    if (!has_room(registry, values)) {
        return ERR_LIMIT;
    }
    copy = mem_alloc(sizeof(*copy) + values->id.size + values->about.size);
    if (copy == NULL) {
        return ERR_NOMEM;
    }
    *copy = *values;
    next = (uint8_t *)(copy + 1);
    copy->id = bytes_copy_to(&next, values->id);
    copy->about = bytes_copy_to(&next, values->about);
    copy->outcome = bytes_of(NULL, 0);
    copy->next = NULL;
    registry_copy_key(copy->number, copy->key);
    replica_set = registry_replica_set_of_copy(copy);
    if (reserve(registry) != 0 ||
        registry_put_outcome(copy, values->outcome) != 0 ||
        replica_sets_add(&registry->replica_sets, &replica_set) != 0) {
        registry_free_copy(copy);
        return ERR_NOMEM;
    }
    insert(registry, copy);
    *ret_copy = copy;
    return 0;
}

void registry_restore_from(struct registry *registry, struct sandbox *sandbox,
                           struct copy *copy, enum copy_restore how)
{
    struct copy *before = registry_restoring(registry, sandbox);

    if (before != NULL) {
        ensure(map_remove(&registry->copies_restoring, sandbox->id) == before);
        before->restore_epoch = 0;
        before->how = COPY_TAKE;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->is_restoring = copy != NULL;
    if (copy != NULL) {
        ensure(bytes_equal(copy->id, sandbox->id));
        copy->restore_epoch = sandbox->epoch;
        copy->how = how;
        note_restoring(registry, copy);
    }
}

int registry_put_outcome(struct copy *copy, struct bytes outcome)
{
    void *owned;
    void *replacement = NULL;

    if (outcome.size > 0) {
        replacement = mem_copy(outcome.data, outcome.size);
        if (replacement == NULL) {
            return ERR_NOMEM;
        }
    }
    memcpy(&owned, &copy->outcome.data, sizeof(owned));
    mem_free(owned);
    copy->outcome = bytes_of(replacement, outcome.size);
    return 0;
}

struct replica_set registry_replica_set_of_copy(const struct copy *copy)
{
    return (struct replica_set){.created_epoch = copy->number,
                                .number = copy->replica_set,
                                .replicas = copy->replicas,
                                .count = copy->replica_count,
                                .wanted = REPLICA_SET_SIZE_DEFAULT,
                                .next = copy->next};
}

void registry_put_replica_set_of_copy(struct copy *copy,
                                      const struct next_set *next)
{
    copy->replica_set = next->number;
    copy->replica_count = next->count;
    memcpy(copy->replicas, next->replicas,
           next->count * sizeof(next->replicas[0]));
}

void registry_take_copy(struct registry *registry, struct copy *copy)
{
    struct replica_set replica_set = registry_replica_set_of_copy(copy);

    ensure(copy->restore_epoch == 0);
    ensure(registry->copy_count > 0);
    list_remove(&copy->link);
    ensure(map_remove(&registry->copies_by_key, registry_key_of_copy(copy)) ==
           copy);
    replica_sets_drop(&registry->replica_sets, &replica_set);
    copy->next = NULL;
    registry->copy_count--;
    if (copy->kind == COPY_OF_DUPLICATE) {
        registry->duplicate_count--;
        registry->copies_size -= copy->size;
    }
}

void registry_free_copy(struct copy *copy)
{
    if (copy != NULL) {
        int rv = registry_put_outcome(copy, bytes_of(NULL, 0));

        ensure(rv == 0); /* nothing is allocated */
        replica_sets_free_next(copy->next);
        mem_free(copy);
    }
}

void registry_free_copies(struct registry *registry)
{
    struct list *first;

    while ((first = list_take_first(&registry->copies)) != NULL) {
        registry_free_copy(copy_at(first));
    }
    map_close(&registry->copies_by_key);
    map_close(&registry->copies_restoring);
    registry->copy_count = 0;
    registry->duplicate_count = 0;
    registry->copies_size = 0;
}

void registry_copy_key(uint64_t number, uint8_t ret_key[REGISTRY_COPY_KEY_SIZE])
{
    memcpy(ret_key, KEY_PREFIX, KEY_PREFIX_SIZE);
    big_endian_put(ret_key + KEY_PREFIX_SIZE, number, 8);
}

bool registry_id_is_reserved(struct bytes id)
{
    return id.size >= KEY_PREFIX_SIZE &&
           memcmp(id.data, KEY_PREFIX, KEY_PREFIX_SIZE) == 0;
}

void registry_check_copies(const struct registry *registry)
{
    uint64_t size = 0;
    uint64_t number = 0;
    uint32_t duplicates = 0;
    uint32_t restoring = 0;
    uint32_t count = 0;

    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = copy_at(link);
        const struct sandbox *sandbox = registry_sandbox(registry, copy->id);

        ensure(copy->number > number);
        number = copy->number;
        ensure(registry_copy(registry, number) == copy);
        ensure(copy->about.size <= REGISTRY_COPY_ABOUT_SIZE_MAX);
        ensure(copy->outcome.size <= REGISTRY_REASON_SIZE_MAX);
        if (copy->restore_epoch != 0) {
            ensure(sandbox != NULL);
            ensure(registry_restoring(registry, sandbox) == copy);
            ensure(copy->restore_epoch <= sandbox->epoch);
            restoring++;
        }
        if (copy->kind == COPY_OF_DUPLICATE) {
            size += copy->size;
            duplicates++;
        }
        count++;
    }
    ensure(number <= registry->copy_number_last);
    ensure(size == registry->copies_size);
    ensure(count == registry->copy_count);
    ensure(count == registry->copies_by_key.count);
    ensure(restoring == registry->copies_restoring.count);
    ensure(duplicates == registry->duplicate_count);
    ensure(duplicates <= REGISTRY_COPIES_MAX);
}
