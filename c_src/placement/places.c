/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/places.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

void placement_places_init(struct placement_places *places, size_t count_max,
                           uint64_t seed)
{
    *places = (struct placement_places){0};
    map_init(&places->map, count_max, seed);
}

static void place_free(struct placement_place *place)
{
    if (place != NULL) {
        mem_free(place->workers);
        mem_free(place->members);
        mem_free(place);
    }
}

void placement_places_close(struct placement_places *places)
{
    struct placement_place *place;
    size_t position = 0;

    while ((place = map_next(&places->map, &position)) != NULL) {
        place_free(place);
    }
    map_close(&places->map);
    places->words = 0;
}

int placement_places_resize(struct placement_places *places,
                            size_t worker_count)
{
    size_t words = (worker_count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
    struct placement_place *place;
    size_t position = 0;

    if (words <= places->words) {
        return 0;
    }
    while ((place = map_next(&places->map, &position)) != NULL) {
        uint64_t *longer = mem_realloc(place->workers, words * sizeof(*longer));

        if (longer == NULL) {
            return ERR_NOMEM; /* the longer ones do no harm */
        }
        memset(longer + places->words, 0,
               (words - places->words) * sizeof(*longer));
        place->workers = longer;
    }
    places->words = words;
    return 0;
}

/* The name is behind the structure. */
static struct placement_place *place_new(const struct placement_places *places,
                                         struct bytes name)
{
    struct placement_place *place = mem_alloc(sizeof(*place) + name.size);

    if (place == NULL) {
        return NULL;
    }
    if (name.size > 0) {
        memcpy(place + 1, name.data, name.size);
    }
    place->name = bytes_of(place + 1, name.size);
    place->workers = mem_alloc_array(places->words, sizeof(*place->workers));
    if (place->workers == NULL) {
        place_free(place);
        return NULL;
    }
    return place;
}

static bool has_worker(const struct placement_place *place, uint32_t worker)
{
    return (place->workers[worker / PLACEMENT_BLOCK] >>
                worker % PLACEMENT_BLOCK &
            1) != 0;
}

/* The worker must be there. */
static struct placement_member *member_of(const struct placement_place *place,
                                          uint32_t worker)
{
    size_t i = 0;

    while (place->members[i].worker != worker) {
        i++;
        ensure(i < place->member_count);
    }
    return &place->members[i];
}

static int add_member(struct placement_place *place, uint32_t worker)
{
    if (place->member_count == place->member_capacity) {
        size_t capacity =
            place->member_capacity == 0 ? 4 : 2 * place->member_capacity;
        struct placement_member *longer =
            mem_realloc(place->members, capacity * sizeof(*longer));

        if (longer == NULL) {
            return ERR_NOMEM;
        }
        place->members = longer;
        place->member_capacity = capacity;
    }
    place->members[place->member_count++] =
        (struct placement_member){.worker = worker, .count = 1};
    place->workers[worker / PLACEMENT_BLOCK] |= (uint64_t)1
                                                << worker % PLACEMENT_BLOCK;
    return 0;
}

int placement_places_add(struct placement_places *places, struct bytes name,
                         uint32_t worker)
{
    struct placement_place *place = map_get(&places->map, name);
    bool is_new = place == NULL;
    int rv = 0;

    ensure(worker < places->words * PLACEMENT_BLOCK);
    if (!is_new && has_worker(place, worker)) {
        member_of(place, worker)->count++;
        return 0;
    }
    place = is_new ? place_new(places, name) : place;
    if (place == NULL) {
        return ERR_NOMEM;
    }
    rv = add_member(place, worker);
    if (rv == 0 && is_new) {
        rv = map_put(&places->map, place->name, place);
    }
    if (rv != 0 && is_new) {
        place_free(place);
    }
    return rv;
}

void placement_places_remove(struct placement_places *places, struct bytes name,
                             uint32_t worker)
{
    struct placement_place *place = map_get(&places->map, name);
    struct placement_member *member;

    if (place == NULL || worker >= places->words * PLACEMENT_BLOCK ||
        !has_worker(place, worker)) {
        return;
    }
    member = member_of(place, worker);
    member->count--;
    if (member->count > 0) {
        return;
    }
    *member = place->members[--place->member_count];
    place->workers[worker / PLACEMENT_BLOCK] &=
        ~((uint64_t)1 << worker % PLACEMENT_BLOCK);
    if (place->member_count == 0) {
        place_free(map_remove(&places->map, place->name));
    }
}

const struct placement_place *
placement_places_find(const struct placement_places *places, struct bytes name)
{
    return map_get(&places->map, name);
}
