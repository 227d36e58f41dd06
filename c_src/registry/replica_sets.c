/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/replica_sets.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/term.h"
#include "registry/conflict_copies.h"
#include "registry/database.h"
#include "registry/evicted.h"
#include "registry/iterator.h"
#include "registry/registry.h"
#include "registry/tables.h"

enum {
    ROOM_MIN = 4,
    NEW_SETS_MAX = 2, /* by one change */
};

static_assert((int)REPLICA_SET_SIZE_MAX == (int)REGISTRY_REPLICAS_MAX,
              "a home is a set of replicas");

/* --- Counts --------------------------------------------------------------- */

static struct replica_group make_set(const uint64_t *replicas, uint8_t count,
                                     uint8_t wanted)
{
    struct replica_group set = {.count = count, .wanted = wanted};

    ensure(count <= REPLICA_SET_SIZE_MAX);
    for (uint8_t i = 0; i < count; i++) {
        uint8_t place = i;

        for (; place > 0 && set.members[place - 1] > replicas[i]; place--) {
            set.members[place] = set.members[place - 1];
        }
        set.members[place] = replicas[i];
    }
    return set;
}

static struct replica_group *find_set(const struct replica_sets *replica_sets,
                                      const struct replica_group *like)
{
    for (uint32_t i = 0; i < replica_sets->count; i++) {
        struct replica_group *set = &replica_sets->sets[i];

        if (set->wanted == like->wanted &&
            memcmp(set->members, like->members, sizeof(set->members)) == 0) {
            return set;
        }
    }
    return NULL;
}

void replica_sets_init(struct replica_sets *replica_sets)
{
    *replica_sets = (struct replica_sets){0};
    list_init(&replica_sets->moves);
}

/* The moves belong to their states, which are gone. */
void replica_sets_close(struct replica_sets *replica_sets)
{
    mem_free(replica_sets->sets);
    replica_sets_init(replica_sets);
}

void replica_sets_move(struct replica_sets *to, struct replica_sets *from)
{
    *to = *from;
    list_init(&to->moves);
    list_append_all(&to->moves, &from->moves);
    replica_sets_init(from);
}

void replica_sets_free_next(struct next_set *next)
{
    if (next != NULL) {
        list_remove(&next->link);
        mem_free(next->replicas);
        mem_free(next);
    }
}

static int make_room(struct replica_sets *replica_sets)
{
    struct replica_group *sets;
    uint32_t room = replica_sets->room == 0 ? ROOM_MIN : 2 * replica_sets->room;

    if (replica_sets->room - replica_sets->count >= NEW_SETS_MAX) {
        return 0;
    }
    sets = mem_realloc(replica_sets->sets, room * sizeof(*sets));
    if (sets == NULL) {
        return ERR_NOMEM;
    }
    replica_sets->sets = sets;
    replica_sets->room = room;
    return 0;
}

/* Returns the set, which is new if need be; make_room() comes first. */
static struct replica_group *take_set(struct replica_sets *replica_sets,
                                      const uint64_t *replicas, uint8_t count,
                                      uint8_t wanted)
{
    struct replica_group like = make_set(replicas, count, wanted);
    struct replica_group *set = find_set(replica_sets, &like);

    if (set == NULL) {
        ensure(replica_sets->count < replica_sets->room);
        set = &replica_sets->sets[replica_sets->count];
        *set = like;
        replica_sets->count++;
    }
    return set;
}

static void drop_if_empty(struct replica_sets *replica_sets,
                          struct replica_group *set)
{
    if (set->states == 0 && set->coming == 0) {
        ensure(set->moving == 0);
        replica_sets->count--;
        *set = replica_sets->sets[replica_sets->count];
    }
}

int replica_sets_add(struct replica_sets *replica_sets,
                     const struct replica_set *replica_set)
{
    if (make_room(replica_sets) != 0) {
        return ERR_NOMEM;
    }
    take_set(replica_sets, replica_set->replicas, replica_set->count,
             replica_set->wanted)
        ->states++;
    return 0;
}

int replica_sets_count(struct replica_sets *replica_sets,
                       const struct replica_set *replica_set, int64_t change)
{
    struct replica_group *set;

    if (change == 0) {
        return 0;
    }
    if (change > 0 && make_room(replica_sets) != 0) {
        return ERR_NOMEM;
    }
    set = take_set(replica_sets, replica_set->replicas, replica_set->count,
                   replica_set->wanted);
    set->states += (uint32_t)change;
    drop_if_empty(replica_sets, set);
    return 0;
}

/* Counts a state as one that moves, or doesn't any more. */
static void count_next(struct replica_sets *replica_sets,
                       const struct replica_set *replica_set,
                       const struct next_set *next)
{
    take_set(replica_sets, next->replicas, next->count, replica_set->wanted)
        ->coming++;
    take_set(replica_sets, replica_set->replicas, replica_set->count,
             replica_set->wanted)
        ->moving++;
    replica_sets->moving++;
}

static void uncount_next(struct replica_sets *replica_sets,
                         const struct replica_set *replica_set,
                         const struct next_set *next)
{
    struct replica_group *set;

    take_set(replica_sets, replica_set->replicas, replica_set->count,
             replica_set->wanted)
        ->moving--;
    set = take_set(replica_sets, next->replicas, next->count,
                   replica_set->wanted);
    ensure(set->coming > 0);
    set->coming--;
    replica_sets->moving--;
    drop_if_empty(replica_sets, set);
}

void replica_sets_drop(struct replica_sets *replica_sets,
                       const struct replica_set *replica_set)
{
    struct replica_group *set;

    if (replica_set->next != NULL) {
        uncount_next(replica_sets, replica_set, replica_set->next);
        replica_sets_free_next(replica_set->next);
    }
    set = take_set(replica_sets, replica_set->replicas, replica_set->count,
                   replica_set->wanted);
    ensure(set->states > 0);
    set->states--;
    drop_if_empty(replica_sets, set);
}

int registry_want_replicas(struct registry *registry, struct sandbox *sandbox,
                           uint8_t wanted)
{
    struct replica_sets *replica_sets = &registry->replica_sets;
    struct replica_set replica_set = registry_replica_set_of(sandbox);
    struct replica_group *set;

    if (wanted == replica_set.wanted) {
        return 0;
    }
    if (make_room(replica_sets) != 0) {
        return ERR_NOMEM;
    }
    if (replica_set.next != NULL) {
        uncount_next(replica_sets, &replica_set, replica_set.next);
    }
    set = take_set(replica_sets, replica_set.replicas, replica_set.count,
                   replica_set.wanted);
    set->states--;
    drop_if_empty(replica_sets, set);
    sandbox->replicas_wanted = wanted & 0xfU;
    replica_set.wanted = wanted;
    take_set(replica_sets, replica_set.replicas, replica_set.count, wanted)
        ->states++;
    if (replica_set.next != NULL) {
        count_next(replica_sets, &replica_set, replica_set.next);
    }
    return 0;
}

int replica_sets_replace(struct replica_sets *replica_sets,
                         struct replica_set replica_set, uint64_t from,
                         uint64_t to)
{
    uint64_t *replicas; /* of the state, which owns them */

    ensure(replica_set.next == NULL);
    if (make_room(replica_sets) != 0) {
        return ERR_NOMEM;
    }
    replica_sets_drop(replica_sets, &replica_set);
    memcpy((void *)&replicas, (const void *)&replica_set.replicas,
           sizeof(replicas));
    for (uint8_t i = 0; i < replica_set.count; i++) {
        replicas[i] = replicas[i] == from ? to : replicas[i];
    }
    take_set(replica_sets, replicas, replica_set.count, replica_set.wanted)
        ->states++;
    return 0;
}

int registry_replace_replica(struct registry *registry, struct sandbox *sandbox,
                             uint64_t from, uint64_t to)
{
    registry_iterator_before_change(registry, &sandbox->item);
    return replica_sets_replace(&registry->replica_sets,
                                registry_replica_set_of(sandbox), from, to);
}

bool replica_set_has(const struct replica_set *replica_set, uint64_t member)
{
    return u64_is_among(member, replica_set->replicas, replica_set->count);
}

bool replica_set_names(const struct replica_set *replica_set, uint64_t member)
{
    return replica_set_has(replica_set, member) ||
           (replica_set->next != NULL &&
            u64_is_among(member, replica_set->next->replicas,
                         replica_set->next->count));
}

bool replica_group_has(const struct replica_group *set, uint64_t member)
{
    return u64_is_among(member, set->members, set->count);
}

bool replica_sets_have_members(const struct replica_sets *replica_sets)
{
    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (set->count > 0 && !database_is_among(set->members, set->count)) {
            return true;
        }
    }
    return false;
}

uint32_t registry_states_at(const struct registry *registry, uint64_t member)
{
    const struct replica_sets *replica_sets = &registry->replica_sets;
    uint32_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        if (replica_group_has(&replica_sets->sets[i], member)) {
            count +=
                replica_sets->sets[i].states + replica_sets->sets[i].coming;
        }
    }
    return count;
}

uint8_t registry_wanted_replicas(struct bytes options)
{
    uint64_t wanted = term_get_u64(options, "rf");

    return wanted >= 1 && wanted <= REPLICA_SET_SIZE_MAX
               ? (uint8_t)wanted
               : REPLICA_SET_SIZE_DEFAULT;
}

/* --- The replica sets of one state
 * ----------------------------------------------- */

/* Returns the copy with this key, or NULL. */
static struct copy *copy_of(const struct registry *registry, struct bytes key)
{
    return registry_id_is_reserved(key) && key.size == REGISTRY_COPY_KEY_SIZE
               ? registry_copy(registry,
                               big_endian_get(key.data + key.size - 8, 8))
               : NULL;
}

bool registry_find_replica_set(const struct registry *registry,
                               struct bytes key, struct replica_set *ret_set)
{
    const struct sandbox *sandbox = registry_sandbox(registry, key);
    const struct copy *copy;

    if (sandbox != NULL) {
        *ret_set = registry_replica_set_of(sandbox);
        return true;
    }
    copy = copy_of(registry, key);
    if (copy != NULL) {
        *ret_set = registry_replica_set_of_copy(copy);
    }
    return copy != NULL;
}

/* Says that a sandbox is about to change, and returns its or the copy's next
 * replica set, and its own key. */
static struct next_set **next_of(struct registry *registry, struct bytes key,
                                 struct bytes *ret_key)
{
    struct sandbox *sandbox = registry_sandbox(registry, key);
    struct copy *copy;

    if (sandbox != NULL) {
        registry_iterator_before_change(registry, &sandbox->item);
        *ret_key = sandbox->id;
        return &sandbox->next;
    }
    copy = copy_of(registry, key);
    ensure(copy != NULL);
    *ret_key = registry_key_of_copy(copy);
    return &copy->next;
}

int registry_begin_move(struct registry *registry, struct bytes key,
                        uint64_t number, const uint64_t *replicas,
                        uint8_t count)
{
    struct next_set *next = mem_alloc(sizeof(*next));
    struct next_set **place;
    struct replica_set replica_set;

    ensure(count > 0);
    if (next == NULL) {
        return ERR_NOMEM;
    }
    list_init(&next->link);
    next->replicas = mem_copy(replicas, count * sizeof(replicas[0]));
    if (next->replicas == NULL || make_room(&registry->replica_sets) != 0) {
        replica_sets_free_next(next);
        return ERR_NOMEM;
    }
    next->number = number;
    next->count = count;
    place = next_of(registry, key, &next->key);
    ensure(registry_find_replica_set(registry, key, &replica_set));
    if (replica_set.next != NULL) {
        uncount_next(&registry->replica_sets, &replica_set, replica_set.next);
        replica_sets_free_next(replica_set.next);
    }
    *place = next;
    list_append(&registry->replica_sets.moves, &next->link);
    count_next(&registry->replica_sets, &replica_set, next);
    return 0;
}

void registry_end_move(struct registry *registry, struct bytes key)
{
    struct bytes own_key;
    struct next_set **place = next_of(registry, key, &own_key);
    struct next_set *next = *place;
    struct sandbox *sandbox;
    struct replica_set replica_set;

    ensure(next != NULL);
    ensure(registry_find_replica_set(registry, key, &replica_set));
    /* Its set is there, and stays. */
    take_set(&registry->replica_sets, next->replicas, next->count,
             replica_set.wanted)
        ->states++;
    uncount_next(&registry->replica_sets, &replica_set, next);
    *place = NULL;
    replica_set.next = NULL;
    replica_sets_drop(&registry->replica_sets, &replica_set);
    sandbox = registry_sandbox(registry, key);
    if (sandbox != NULL) {
        registry_put_replica_set(sandbox, next);
    } else {
        struct copy *copy = copy_of(registry, key);

        ensure(copy != NULL);
        registry_put_replica_set_of_copy(copy, next);
    }
    replica_sets_free_next(next);
}

int registry_lone_replica_set(struct registry *registry, struct bytes key,
                              uint64_t number, uint64_t member)
{
    struct replica_set replica_set;
    int rv;

    ensure(registry_find_replica_set(registry, key, &replica_set));
    if (replica_set.count == 0) {
        return 0;
    }
    rv = registry_begin_move(registry, key, number, &member, 1);
    if (rv == 0) {
        registry_end_move(registry, key);
    }
    return rv;
}

/* --- Checks --------------------------------------------------------------- */

static void check_replica_set(const struct registry *registry,
                              const struct replica_set *replica_set,
                              uint64_t *moving)
{
    const struct next_set *next = replica_set->next;
    struct replica_group like = make_set(
        replica_set->replicas, replica_set->count, replica_set->wanted);
    const struct replica_group *set = find_set(&registry->replica_sets, &like);

    ensure(set != NULL);
    ensure(set->states > 0);
    if (next != NULL) {
        ensure(next->number > replica_set->number);
        ensure(next->number > replica_set->created_epoch);
        ensure(next->count > 0);
        ensure(set->moving > 0);
        like = make_set(next->replicas, next->count, replica_set->wanted);
        set = find_set(&registry->replica_sets, &like);
        ensure(set != NULL);
        ensure(set->coming > 0);
        (*moving)++;
    }
}

void registry_check_replica_sets(const struct registry *registry)
{
    const struct replica_sets *replica_sets = &registry->replica_sets;
    const struct sandbox *sandbox;
    size_t position = 0;
    uint64_t moving = 0;
    uint64_t states = 0;
    uint64_t leaving = 0;
    uint64_t coming = 0;

    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        struct replica_set replica_set = registry_replica_set_of(sandbox);

        check_replica_set(registry, &replica_set, &moving);
    }
    LIST_FOREACH (link, &registry->copies) {
        struct replica_set replica_set =
            registry_replica_set_of_copy(LIST_ENTRY(link, struct copy, link));

        check_replica_set(registry, &replica_set, &moving);
    }
    for (uint32_t i = 0; i < replica_sets->count; i++) {
        ensure(replica_sets->sets[i].states > 0 ||
               replica_sets->sets[i].coming > 0);
        states += replica_sets->sets[i].states;
        leaving += replica_sets->sets[i].moving;
        coming += replica_sets->sets[i].coming;
    }
    ensure(moving == replica_sets->moving);
    ensure(moving == leaving);
    ensure(moving == coming);
    ensure(states == registry->sandboxes.count + registry->copy_count +
                         evicted_count(registry));
}
