/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/homes.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/reader.h"
#include "registry/conflict_copies.h"
#include "registry/iterator.h"
#include "registry/registry.h"
#include "registry/tables.h"

enum {
    ROOM_MIN = 4,
    NEW_SETS_MAX = 2, /* by one change */
};

_Static_assert((int)HOMES_REPLICAS_MAX == (int)REGISTRY_REPLICAS_MAX,
               "a home is a set of replicas");

/* --- Counts --------------------------------------------------------------- */

static struct home_set make_set(const uint64_t *replicas, uint8_t count,
                                uint8_t wanted)
{
    struct home_set set = {.count = count, .wanted = wanted};

    ensure(count <= HOMES_REPLICAS_MAX);
    for (uint8_t i = 0; i < count; i++) {
        uint8_t place = i;

        for (; place > 0 && set.members[place - 1] > replicas[i]; place--) {
            set.members[place] = set.members[place - 1];
        }
        set.members[place] = replicas[i];
    }
    return set;
}

static struct home_set *find_set(const struct homes *homes,
                                 const struct home_set *like)
{
    for (uint32_t i = 0; i < homes->count; i++) {
        struct home_set *set = &homes->sets[i];

        if (set->wanted == like->wanted &&
            memcmp(set->members, like->members, sizeof(set->members)) == 0) {
            return set;
        }
    }
    return NULL;
}

void homes_init(struct homes *homes)
{
    *homes = (struct homes){0};
    list_init(&homes->moves);
}

/* The moves belong to their states, which are gone. */
void homes_close(struct homes *homes)
{
    mem_free(homes->sets);
    homes_init(homes);
}

void homes_move(struct homes *to, struct homes *from)
{
    *to = *from;
    list_init(&to->moves);
    list_append_all(&to->moves, &from->moves);
    homes_init(from);
}

void homes_free_next(struct next_home *next)
{
    if (next != NULL) {
        list_remove(&next->link);
        mem_free(next->replicas);
        mem_free(next);
    }
}

static int make_room(struct homes *homes)
{
    struct home_set *sets;
    uint32_t room = homes->room == 0 ? ROOM_MIN : 2 * homes->room;

    if (homes->room - homes->count >= NEW_SETS_MAX) {
        return 0;
    }
    sets = mem_realloc(homes->sets, room * sizeof(*sets));
    if (sets == NULL) {
        return ERR_NOMEM;
    }
    homes->sets = sets;
    homes->room = room;
    return 0;
}

/* Returns the set, which is new if need be; make_room() comes first. */
static struct home_set *take_set(struct homes *homes, const uint64_t *replicas,
                                 uint8_t count, uint8_t wanted)
{
    struct home_set like = make_set(replicas, count, wanted);
    struct home_set *set = find_set(homes, &like);

    if (set == NULL) {
        ensure(homes->count < homes->room);
        set = &homes->sets[homes->count];
        *set = like;
        homes->count++;
    }
    return set;
}

static void drop_if_empty(struct homes *homes, struct home_set *set)
{
    if (set->states == 0 && set->coming == 0) {
        ensure(set->moving == 0);
        homes->count--;
        *set = homes->sets[homes->count];
    }
}

int homes_add(struct homes *homes, const struct home *home)
{
    if (make_room(homes) != 0) {
        return ERR_NOMEM;
    }
    take_set(homes, home->replicas, home->count, home->wanted)->states++;
    return 0;
}

/* Counts a state as one that moves, or doesn't any more. */
static void count_next(struct homes *homes, const struct home *home,
                       const struct next_home *next)
{
    take_set(homes, next->replicas, next->count, home->wanted)->coming++;
    take_set(homes, home->replicas, home->count, home->wanted)->moving++;
    homes->moving++;
}

static void uncount_next(struct homes *homes, const struct home *home,
                         const struct next_home *next)
{
    struct home_set *set;

    take_set(homes, home->replicas, home->count, home->wanted)->moving--;
    set = take_set(homes, next->replicas, next->count, home->wanted);
    ensure(set->coming > 0);
    set->coming--;
    homes->moving--;
    drop_if_empty(homes, set);
}

void homes_drop(struct homes *homes, const struct home *home)
{
    struct home_set *set;

    if (home->next != NULL) {
        uncount_next(homes, home, home->next);
        homes_free_next(home->next);
    }
    set = take_set(homes, home->replicas, home->count, home->wanted);
    ensure(set->states > 0);
    set->states--;
    drop_if_empty(homes, set);
}

int registry_want_replicas(struct registry *registry, struct sandbox *sandbox,
                           uint8_t wanted)
{
    struct homes *homes = &registry->homes;
    struct home home = registry_home_of(sandbox);
    struct home_set *set;

    if (wanted == home.wanted) {
        return 0;
    }
    if (make_room(homes) != 0) {
        return ERR_NOMEM;
    }
    if (home.next != NULL) {
        uncount_next(homes, &home, home.next);
    }
    set = take_set(homes, home.replicas, home.count, home.wanted);
    set->states--;
    drop_if_empty(homes, set);
    sandbox->replicas_wanted = wanted & 0xfU;
    home.wanted = wanted;
    take_set(homes, home.replicas, home.count, wanted)->states++;
    if (home.next != NULL) {
        count_next(homes, &home, home.next);
    }
    return 0;
}

int homes_replace(struct homes *homes, struct home home, uint64_t from,
                  uint64_t to)
{
    uint64_t *replicas; /* of the state, which owns them */

    ensure(home.next == NULL);
    if (make_room(homes) != 0) {
        return ERR_NOMEM;
    }
    homes_drop(homes, &home);
    memcpy((void *)&replicas, (const void *)&home.replicas, sizeof(replicas));
    for (uint8_t i = 0; i < home.count; i++) {
        replicas[i] = replicas[i] == from ? to : replicas[i];
    }
    take_set(homes, replicas, home.count, home.wanted)->states++;
    return 0;
}

int registry_replace_replica(struct registry *registry, struct sandbox *sandbox,
                             uint64_t from, uint64_t to)
{
    registry_iterator_before_change(registry, &sandbox->item);
    return homes_replace(&registry->homes, registry_home_of(sandbox), from, to);
}

static bool is_among(uint64_t member, const uint64_t *members, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (members[i] == member) {
            return true;
        }
    }
    return false;
}

bool home_has(const struct home *home, uint64_t member)
{
    return is_among(member, home->replicas, home->count);
}

bool home_names(const struct home *home, uint64_t member)
{
    return home_has(home, member) ||
           (home->next != NULL &&
            is_among(member, home->next->replicas, home->next->count));
}

bool home_set_has(const struct home_set *set, uint64_t member)
{
    return is_among(member, set->members, set->count);
}

uint32_t registry_states_at(const struct registry *registry, uint64_t member)
{
    const struct homes *homes = &registry->homes;
    uint32_t count = 0;

    for (uint32_t i = 0; i < homes->count; i++) {
        if (home_set_has(&homes->sets[i], member)) {
            count += homes->sets[i].states + homes->sets[i].coming;
        }
    }
    return count;
}

uint8_t registry_wanted_replicas(struct bytes options)
{
    struct etf_reader reader = etf_reader_of(options);
    uint32_t pairs;
    int64_t wanted;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        if (etf_take_atom(&reader, "rf")) {
            return etf_read_i64(&reader, &wanted) == 0 && wanted >= 1 &&
                           wanted <= HOMES_REPLICAS_MAX
                       ? (uint8_t)wanted
                       : HOMES_WANTED_DEFAULT;
        }
        rv = etf_skip(&reader);
        rv = rv == 0 ? etf_skip(&reader) : rv;
    }
    return HOMES_WANTED_DEFAULT;
}

/* --- The homes of one state ----------------------------------------------- */

/* Returns the copy with this key, or NULL. */
static struct copy *copy_of(const struct registry *registry, struct bytes key)
{
    struct cursor cursor = cursor_of(key);
    struct bytes prefix;
    uint64_t number;

    return registry_id_is_reserved(key) && key.size == REGISTRY_COPY_KEY_SIZE &&
                   cursor_take(&cursor, key.size - 8, &prefix) == 0 &&
                   cursor_u64(&cursor, &number) == 0
               ? registry_copy(registry, number)
               : NULL;
}

bool registry_find_home(const struct registry *registry, struct bytes key,
                        struct home *ret_home)
{
    const struct sandbox *sandbox = registry_sandbox(registry, key);
    const struct copy *copy;

    if (sandbox != NULL) {
        *ret_home = registry_home_of(sandbox);
        return true;
    }
    copy = copy_of(registry, key);
    if (copy != NULL) {
        *ret_home = registry_home_of_copy(copy);
    }
    return copy != NULL;
}

/* Says that a sandbox is about to change, and returns its or the copy's next
 * home, and its own key. */
static struct next_home **next_of(struct registry *registry, struct bytes key,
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
    struct next_home *next = mem_alloc(sizeof(*next));
    struct next_home **place;
    struct home home;

    ensure(count > 0);
    if (next == NULL) {
        return ERR_NOMEM;
    }
    list_init(&next->link);
    next->replicas = mem_copy(replicas, count * sizeof(replicas[0]));
    if (next->replicas == NULL || make_room(&registry->homes) != 0) {
        homes_free_next(next);
        return ERR_NOMEM;
    }
    next->number = number;
    next->count = count;
    place = next_of(registry, key, &next->key);
    ensure(registry_find_home(registry, key, &home));
    if (home.next != NULL) {
        uncount_next(&registry->homes, &home, home.next);
        homes_free_next(home.next);
    }
    *place = next;
    list_append(&registry->homes.moves, &next->link);
    count_next(&registry->homes, &home, next);
    return 0;
}

void registry_end_move(struct registry *registry, struct bytes key)
{
    struct bytes own_key;
    struct next_home **place = next_of(registry, key, &own_key);
    struct next_home *next = *place;
    struct sandbox *sandbox;
    struct home home;

    ensure(next != NULL);
    ensure(registry_find_home(registry, key, &home));
    /* Its set is there, and stays. */
    take_set(&registry->homes, next->replicas, next->count, home.wanted)
        ->states++;
    uncount_next(&registry->homes, &home, next);
    *place = NULL;
    home.next = NULL;
    homes_drop(&registry->homes, &home);
    sandbox = registry_sandbox(registry, key);
    if (sandbox != NULL) {
        registry_put_home(sandbox, next);
    } else {
        registry_put_home_of_copy(copy_of(registry, key), next);
    }
    homes_free_next(next);
}

int registry_lone_home(struct registry *registry, struct bytes key,
                       uint64_t number, uint64_t member)
{
    struct home home;
    int rv;

    ensure(registry_find_home(registry, key, &home));
    if (home.count == 0) {
        return 0;
    }
    rv = registry_begin_move(registry, key, number, &member, 1);
    if (rv == 0) {
        registry_end_move(registry, key);
    }
    return rv;
}

/* --- Checks --------------------------------------------------------------- */

static void check_home(const struct registry *registry, const struct home *home,
                       uint64_t *moving)
{
    const struct next_home *next = home->next;
    struct home_set like = make_set(home->replicas, home->count, home->wanted);
    const struct home_set *set = find_set(&registry->homes, &like);

    ensure(set != NULL);
    ensure(set->states > 0);
    if (next != NULL) {
        ensure(next->number > home->number);
        ensure(next->number > home->birth);
        ensure(next->count > 0);
        ensure(set->moving > 0);
        like = make_set(next->replicas, next->count, home->wanted);
        set = find_set(&registry->homes, &like);
        ensure(set != NULL);
        ensure(set->coming > 0);
        (*moving)++;
    }
}

void registry_check_homes(const struct registry *registry)
{
    const struct homes *homes = &registry->homes;
    const struct sandbox *sandbox;
    size_t position = 0;
    uint64_t moving = 0;
    uint64_t states = 0;
    uint64_t leaving = 0;
    uint64_t coming = 0;

    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        struct home home = registry_home_of(sandbox);

        check_home(registry, &home, &moving);
    }
    LIST_FOREACH (link, &registry->copies) {
        struct home home =
            registry_home_of_copy(LIST_ENTRY(link, struct copy, link));

        check_home(registry, &home, &moving);
    }
    for (uint32_t i = 0; i < homes->count; i++) {
        ensure(homes->sets[i].states > 0 || homes->sets[i].coming > 0);
        states += homes->sets[i].states;
        leaving += homes->sets[i].moving;
        coming += homes->sets[i].coming;
    }
    ensure(moving == homes->moving);
    ensure(moving == leaving);
    ensure(moving == coming);
    ensure(states == registry->sandboxes.count + registry->copy_count);
}
