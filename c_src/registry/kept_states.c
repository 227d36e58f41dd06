/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/kept_states.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

/* --- Ids ------------------------------------------------------------------ */

uint32_t kept_count(const struct registry *registry)
{
    return registry->evicted == NULL ? 0 : registry->evicted->kept.count;
}

/* Returns the place of a member, or else a free one, or KEPT_KEEPERS_MAX. */
static size_t find_keeper(const struct kept_states *all, uint64_t member)
{
    size_t free_place = KEPT_KEEPERS_MAX;

    for (size_t i = 0; i < KEPT_KEEPERS_MAX; i++) {
        if (all->keepers[i].count == 0) {
            free_place = i;
        } else if (all->keepers[i].member == member) {
            return i;
        }
    }
    return free_place;
}

static void count_keepers(struct kept_states *all,
                          const struct kept_state *kept, bool is_added)
{
    for (uint8_t i = 0; i < kept->count; i++) {
        const size_t place = find_keeper(all, kept->replicas[i]);

        if (place < KEPT_KEEPERS_MAX && is_added) {
            all->keepers[place].member = kept->replicas[i];
            all->keepers[place].count++;
        } else if (place < KEPT_KEEPERS_MAX && all->keepers[place].count > 0) {
            all->keepers[place].count--;
        }
    }
}

uint32_t kept_count_at(const struct registry *registry, uint64_t member)
{
    const size_t place = kept_count(registry) == 0
                             ? KEPT_KEEPERS_MAX
                             : find_keeper(&registry->evicted->kept, member);

    return place < KEPT_KEEPERS_MAX
               ? registry->evicted->kept.keepers[place].count
               : 0;
}

struct kept_state *kept_state(const struct registry *registry, struct bytes id)
{
    struct kept_state *kept =
        kept_count(registry) == 0
            ? NULL
            : tree_from(&registry->evicted->kept.by_id, id);

    return kept != NULL && bytes_equal(kept->id, id) ? kept : NULL;
}

const struct kept_state *kept_state_after(const struct registry *registry,
                                          struct bytes id)
{
    return kept_count(registry) == 0
               ? NULL
               : tree_after(&registry->evicted->kept.by_id, id);
}

static bool is_newer(const struct kept_state *a, const struct kept_state *b)
{
    return a->epoch != b->epoch ? a->epoch > b->epoch : a->seq > b->seq;
}

bool kept_is_news(const struct registry *registry,
                  const struct kept_state *found)
{
    const struct kept_state *kept = kept_state(registry, found->id);

    if (kept == NULL || is_newer(found, kept)) {
        return true;
    }
    return !is_newer(kept, found) && kept->count < REPLICA_SET_SIZE_MAX &&
           !u64_is_among(found->replicas[0], kept->replicas, kept->count);
}

static int add_new(struct kept_states *all, const struct kept_state *found)
{
    struct kept_state *kept;
    uint8_t *room;

    if (all->count == KEPT_STATES_MAX) {
        return ERR_LIMIT;
    }
    kept = mem_alloc(sizeof(*kept) + found->id.size);
    if (kept == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(kept + 1);
    *kept = *found;
    kept->id = bytes_copy_to(&room, found->id);
    tree_add(&all->by_id, kept);
    all->count++;
    count_keepers(all, kept, true);
    return 0;
}

int kept_add(struct registry *registry, const struct kept_state *found)
{
    struct kept_state *kept = kept_state(registry, found->id);

    ensure(found->count > 0);
    if (kept == NULL) {
        return add_new(&registry->evicted->kept, found);
    }
    if (!kept_is_news(registry, found)) {
        return 0;
    }
    count_keepers(&registry->evicted->kept, kept, false);
    if (is_newer(found, kept)) {
        kept->epoch = found->epoch;
        kept->seq = found->seq;
        kept->count = 0;
    }
    kept->replicas[kept->count++] = found->replicas[0];
    count_keepers(&registry->evicted->kept, kept, true);
    return 0;
}

void kept_drop(struct registry *registry, struct bytes id)
{
    struct kept_state *kept = kept_state(registry, id);

    if (kept != NULL) {
        count_keepers(&registry->evicted->kept, kept, false);
        tree_remove(&registry->evicted->kept.by_id, kept);
        registry->evicted->kept.count--;
        mem_free(kept);
    }
}

struct bytes kept_adopted_reason(void)
{
    static const char atom[] = "w\012entry_lost";

    return bytes_of(atom, sizeof(atom) - 1);
}

bool kept_is_adopted(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_FAILED && sandbox->has_run &&
           bytes_equal(sandbox->reason, kept_adopted_reason());
}

/* --- Searches ------------------------------------------------------------- */

uint64_t kept_searched(const struct evicted *evicted, uint64_t member)
{
    for (uint8_t i = 0; i < evicted->kept.search_count; i++) {
        if (evicted->kept.searches[i].member == member) {
            return evicted->kept.searches[i].epoch;
        }
    }
    return 0;
}

/* A full table forgets the oldest search; that member would search again. */
void kept_note_search(struct evicted *evicted, struct kept_search search)
{
    struct kept_states *kept = &evicted->kept;
    struct kept_search *oldest = kept->searches;

    for (uint8_t i = 0; i < kept->search_count; i++) {
        struct kept_search *each = &kept->searches[i];

        if (each->member == search.member) {
            each->epoch = u64_max(each->epoch, search.epoch);
            return;
        }
        oldest = each->epoch < oldest->epoch ? each : oldest;
    }
    if (kept->search_count < KEPT_SEARCHES_MAX) {
        kept->searches[kept->search_count++] = search;
    } else {
        *oldest = search;
    }
}

bool kept_is_unsearched(const struct evicted *evicted, uint32_t bucket,
                        uint64_t member)
{
    uint64_t floor = evicted->buckets[ENTRIES_MEMBERS][bucket].floor;
    uint64_t searched = kept_searched(evicted, member);

    if (evicted->kept.losses[bucket] == LOSS_ACCEPTED) {
        return true;
    }
    if (evicted->kept.losses[bucket] == LOSS_CLEARED) {
        return searched < u64_min(floor, evicted->kept.cleared);
    }
    /* Before cluster version 6, only the floor shows that it was cleared. */
    return searched == 0 && evicted->doubted != 0 && floor > evicted->doubted;
}

/* --- Buckets -------------------------------------------------------------- */

/* A set keeps its `recovered` while any bucket is unsound. */
uint32_t kept_count_unrecovered(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;

    if (evicted == NULL || evicted->unsound[ENTRIES_MEMBERS] == 0) {
        return 0;
    }
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (evicted->sets[i].recovered != 0) {
            return evicted->unsound[ENTRIES_MEMBERS];
        }
    }
    return 0;
}

bool kept_precedes_loss(const struct evicted *evicted, uint32_t bucket,
                        uint64_t epoch)
{
    return evicted->kept.losses[bucket] == LOSS_ACCEPTED ||
           epoch < evicted->buckets[ENTRIES_MEMBERS][bucket].floor;
}

bool kept_has_accepted(const struct evicted *evicted)
{
    return memchr(evicted->kept.losses, LOSS_ACCEPTED, EVICTED_BUCKETS) != NULL;
}

/* `expected` counts the ids that the table has, or may get from other buckets.
 */
static bool fits(const struct evicted *evicted, uint32_t number,
                 uint64_t expected)
{
    const struct bucket *bucket = &evicted->buckets[ENTRIES_MEMBERS][number];

    return bucket->condition == BUCKET_LOST &&
           (expected == 0 || expected + bucket->count <= KEPT_STATES_WANTED);
}

bool kept_may_accept(const struct evicted *evicted)
{
    /* The searches have to be repeated after a further doubt. */
    if (kept_has_accepted(evicted)) {
        return evicted->kept.accepted <= evicted->doubted;
    }
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        if (fits(evicted, i, evicted->kept.count)) {
            return true;
        }
    }
    return false;
}

void kept_accept(struct evicted *evicted, uint64_t epoch)
{
    uint64_t expected = evicted->kept.count;

    evicted->kept.accepted = epoch;
    if (kept_has_accepted(evicted)) {
        return;
    }
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        if (fits(evicted, i, expected)) {
            evicted->kept.losses[i] = LOSS_ACCEPTED;
            expected += evicted->buckets[ENTRIES_MEMBERS][i].count;
        }
    }
}
