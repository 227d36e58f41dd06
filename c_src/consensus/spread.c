/* SPDX-License-Identifier: Apache-2.0 */
#include "consensus/spread.h"

#include "base/ensure.h"
#include "base/numbers.h"

/* More than any count of one level, so that the levels compare in order. */
enum { LEVEL_WEIGHT = 2 * SPREAD_SET_MAX + 2 };

void spread_add(struct spread *spread, uint64_t id,
                struct spread_domains domains)
{
    ensure(spread->count < SPREAD_MEMBERS_MAX);
    for (size_t level = 0; level < SPREAD_LEVELS; level++) {
        bool is_new = domains.at[level] != 0;

        for (size_t i = 0; is_new && i < spread->count; i++) {
            is_new = spread->domains[i].at[level] != domains.at[level];
        }
        if (is_new) {
            spread->spans[level]++;
        }
    }
    spread->ids[spread->count] = id;
    spread->domains[spread->count++] = domains;
}

struct spread_set spread_set_of(const uint64_t *ids, size_t count)
{
    struct spread_set set = {.count = 0};

    for (size_t i = 0; i < count; i++) {
        spread_set_add(&set, ids[i]);
    }
    return set;
}

void spread_set_add(struct spread_set *set, uint64_t id)
{
    ensure(set->count < SPREAD_SET_MAX);
    set->ids[set->count++] = id;
}

static uint64_t domain_of(const struct spread *spread, uint64_t id,
                          size_t level)
{
    for (size_t i = 0; i < spread->count; i++) {
        if (spread->ids[i] == id) {
            return spread->domains[i].at[level];
        }
    }
    return 0;
}

static bool is_ignored(const struct spread *spread, size_t level)
{
    return spread->spans[level] < SPREAD_DOMAINS_MIN;
}

uint32_t spread_count(const struct spread *spread, const struct spread_set *set,
                      enum spread_level level, uint64_t domain)
{
    uint32_t count = 0;

    for (size_t i = 0; domain != 0 && i < set->count; i++) {
        if (domain_of(spread, set->ids[i], level) == domain) {
            count++;
        }
    }
    return count;
}

/* Counts the members that come after their domain has its share. */
static uint32_t excess_at(const struct spread *spread,
                          const struct spread_set *set, size_t level,
                          size_t share)
{
    uint64_t domains[SPREAD_SET_MAX];
    uint32_t excess = 0;

    for (size_t i = 0; i < set->count; i++) {
        size_t before = 0;

        domains[i] = domain_of(spread, set->ids[i], level);
        for (size_t j = 0; domains[i] != 0 && j < i; j++) {
            if (domains[j] == domains[i]) {
                before++;
            }
        }
        if (before >= share) {
            excess++;
        }
    }
    return excess;
}

uint32_t spread_excess(const struct spread *spread,
                       const struct spread_set *set, size_t size)
{
    size_t share = size < 3 ? 1 : (size - 1) / 2;
    uint32_t excess = 0;

    for (size_t level = 0; level < SPREAD_LEVELS; level++) {
        excess *= LEVEL_WEIGHT;
        if (!is_ignored(spread, level)) {
            excess += excess_at(spread, set, level, share);
        }
    }
    return excess;
}

uint32_t spread_crowding(const struct spread *spread,
                         const struct spread_set *set, uint64_t id)
{
    uint32_t crowding = 0;

    for (enum spread_level level = 0; level < SPREAD_LEVELS; level++) {
        uint64_t domain = domain_of(spread, id, level);

        crowding *= LEVEL_WEIGHT;
        if (spread->spans[level] > 1) {
            crowding +=
                domain == 0 ? 1 : 2 * spread_count(spread, set, level, domain);
        }
    }
    return crowding;
}

uint32_t spread_intrusion(const struct spread *spread,
                          const struct spread_set *set, uint64_t replaced,
                          uint64_t id)
{
    uint32_t intrusion = 0;

    for (enum spread_level level = 0; level < SPREAD_LEVELS; level++) {
        uint64_t domain = domain_of(spread, id, level);

        intrusion *= LEVEL_WEIGHT;
        if (!is_ignored(spread, level) &&
            (domain == 0 || (domain != domain_of(spread, replaced, level) &&
                             spread_count(spread, set, level, domain) > 0))) {
            intrusion++;
        }
    }
    return intrusion;
}

/* Returns the next member for a set; 0: it has all candidates. */
static uint64_t find_next(const struct spread *spread,
                          const struct spread_set *set, size_t size,
                          const struct spread_set *candidates)
{
    uint32_t present = spread_excess(spread, set, size);
    uint32_t least = UINT32_MAX;
    uint64_t best = 0;

    for (size_t i = 0; least > present && i < candidates->count; i++) {
        struct spread_set next = *set;
        uint32_t excess;

        if (u64_is_among(candidates->ids[i], set->ids, set->count)) {
            continue;
        }
        spread_set_add(&next, candidates->ids[i]);
        excess = spread_excess(spread, &next, size);
        if (excess < least) {
            least = excess;
            best = candidates->ids[i];
        }
    }
    return best;
}

void spread_fill(const struct spread *spread, struct spread_set *set,
                 size_t size, const struct spread_set *candidates)
{
    uint64_t id;

    while (set->count < size &&
           (id = find_next(spread, set, size, candidates)) != 0) {
        spread_set_add(set, id);
    }
}

static bool is_located(const struct spread *spread, uint64_t id)
{
    for (size_t level = 0; level < SPREAD_LEVELS; level++) {
        if (!is_ignored(spread, level) && domain_of(spread, id, level) == 0) {
            return false;
        }
    }
    return true;
}

struct spread_swap spread_find_swap(const struct spread *spread,
                                    const struct spread_set *set,
                                    uint64_t keeps, const uint64_t *candidates,
                                    size_t candidate_count)
{
    uint32_t least = spread_excess(spread, set, set->count);
    struct spread_swap best = {.gains = 0};

    for (size_t i = 0; least > 0 && i < candidate_count; i++) {
        if (u64_is_among(candidates[i], set->ids, set->count) ||
            !is_located(spread, candidates[i])) {
            continue;
        }
        for (size_t j = set->count; j-- > 0;) {
            struct spread_set next = *set;
            uint32_t excess;

            next.ids[j] = candidates[i];
            excess = spread_excess(spread, &next, next.count);
            if (set->ids[j] != keeps && excess < least) {
                least = excess;
                best = (struct spread_swap){set->ids[j], candidates[i]};
            }
        }
    }
    return best;
}

bool spread_repair(const struct spread *spread, struct spread_set *set,
                   const struct spread_set *candidates)
{
    bool has_changed = false;

    /* It ends, since each swap lowers the excess. */
    for (;;) {
        struct spread_swap swap = spread_find_swap(
            spread, set, 0, candidates->ids, candidates->count);

        if (swap.gains == 0) {
            return has_changed;
        }
        for (size_t i = 0; i < set->count; i++) {
            set->ids[i] = set->ids[i] == swap.loses ? swap.gains : set->ids[i];
        }
        has_changed = true;
    }
}
