/* SPDX-License-Identifier: Apache-2.0
 * Filter, score, choose: one scan for the scores, one to pick among the near
 * ties. The best alone would be chosen by every selector at once (Mitzenmacher,
 * "How useful is old information?", 2000); a random one of the good ones
 * spreads them. */
#include "placement/placement.h"

#include "base/ensure.h"
#include "base/err.h"
#include "placement/constraints.h"
#include "placement/kernel.h"
#include "placement/scores.h"

enum {
    NEAR_TIE = 2 * PLACEMENT_POINT, /* the step of the load reports */
};

static size_t blocks_of(const struct placement_workers *workers)
{
    return (workers->count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
}

/* --- Resources that few requests ask for ---------------------------------- */

static uint64_t with_amount(const uint32_t *free, uint32_t need)
{
    uint64_t set = 0;

    for (size_t i = 0; i < PLACEMENT_BLOCK; i++) {
        set |= (uint64_t)(free[i] >= need) << i;
    }
    return set;
}

/* Amounts are numbers of 32 bits. What can't be counted can't be claimed, also
 * if the capacity is unlimited. */
static void keep_countable(struct placement_workers *workers,
                           const struct placement_request *request)
{
    if ((workers->amounts | request->cpu | request->memory) <= INT32_MAX) {
        return; /* no sum is too large */
    }
    for (size_t i = 0; i < workers->count; i++) {
        const struct placement_candidate *row = &workers->rows[i];

        if (row->cpu_committed > UINT32_MAX - request->cpu ||
            row->memory_committed > UINT32_MAX - request->memory) {
            workers->sets[i / PLACEMENT_BLOCK].eligible &=
                ~((uint64_t)1 << i % PLACEMENT_BLOCK);
        }
    }
}

static void keep_with_custom(struct placement_workers *workers,
                             const struct placement_request *request)
{
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        if (request->custom[i] == 0) {
            continue;
        }
        for (size_t j = 0; j < blocks_of(workers); j++) {
            workers->sets[j].eligible &= with_amount(
                workers->blocks[j].custom_free[i], request->custom[i]);
        }
    }
}

/* --- Scores --------------------------------------------------------------- */

static bool has_preferences(const struct placement_request *request)
{
    for (size_t i = 0; i < request->rule_count; i++) {
        if (request->rules[i].kind == PLACEMENT_PREFERRED) {
            return true;
        }
    }
    return false;
}

static void add_preferences(const struct placement_workers *workers,
                            const struct placement_request *request,
                            int32_t *scores)
{
    for (size_t i = 0; i < workers->count; i++) {
        int32_t least = scores[i] < 0 ? -KERNEL_BUSY : 0;

        if (scores[i] != PLACEMENT_NO_SCORE) {
            scores[i] += placement_preference(request, i);
            scores[i] = scores[i] > least ? scores[i] : least;
        }
    }
}

/* Returns the highest score of the eligible workers, or PLACEMENT_NO_SCORE. */
static int32_t best_of(struct placement_workers *workers,
                       const struct placement_request *request,
                       const int32_t *scores)
{
    int32_t best = PLACEMENT_NO_SCORE;

    keep_countable(workers, request);
    keep_with_custom(workers, request);
    for (size_t i = 0; i < blocks_of(workers); i++) {
        struct placement_sets *sets = &workers->sets[i];
        int32_t score;

        sets->eligible &= sets->has_slot;
        score = kernel_best(scores + i * PLACEMENT_BLOCK, sets->eligible);
        best = score > best ? score : best;
    }
    return best;
}

/* --- The choice ----------------------------------------------------------- */

/* Returns the least score that is a near tie with the best one. Scores are
 * compared in whole thousandths of a point. */
static int32_t near_tie(int32_t best, enum placement_profile profile)
{
    int32_t zero = best < 0 ? -KERNEL_BUSY : 0; /* there are only busy ones */
    int32_t least = (best - zero) / PLACEMENT_WEIGHTS - NEAR_TIE;

    return profile == PLACEMENT_RANDOM || least < 0
               ? zero
               : zero + least * PLACEMENT_WEIGHTS;
}

/* Returns the worker at this place in the sets of all blocks. */
static size_t worker_at(const struct placement_workers *workers, uint64_t place)
{
    size_t i = 0;
    uint64_t set = workers->sets[0].eligible;

    while (place >= (uint64_t)__builtin_popcountll(set)) {
        place -= (uint64_t)__builtin_popcountll(set);
        i++;
        ensure(i < blocks_of(workers));
        set = workers->sets[i].eligible;
    }
    for (; place > 0; place--) {
        set &= set - 1;
    }
    return i * PLACEMENT_BLOCK + (size_t)__builtin_ctzll(set);
}

static size_t pick(struct placement_workers *workers, const int32_t *scores,
                   int32_t least, struct rng *rng)
{
    uint64_t count = 0;

    for (size_t i = 0; i < blocks_of(workers); i++) {
        struct placement_sets *sets = &workers->sets[i];

        sets->eligible &= kernel_at_least(scores + i * PLACEMENT_BLOCK, least);
        count += (uint64_t)__builtin_popcountll(sets->eligible);
    }
    return worker_at(workers, rng_below(rng, count));
}

int placement_choose(struct placement_workers *workers,
                     const struct placement_request *request, struct rng *rng,
                     size_t *ret_index)
{
    const struct placement_size size = {.cpu = request->cpu,
                                        .memory = request->memory,
                                        .profile = request->profile};
    int32_t *scores = placement_scores_for(workers, &size);
    int32_t best;

    if (scores == NULL) {
        return ERR_NOMEM;
    }
    if (has_preferences(request)) {
        add_preferences(workers, request, scores);
        placement_scores_forget(workers, &size);
    }
    placement_constrain(workers, request, false, false);
    best = best_of(workers, request, scores);
    if (best == PLACEMENT_NO_SCORE) {
        placement_constrain(workers, request, true, false);
        best = best_of(workers, request, scores);
    }
    if (best == PLACEMENT_NO_SCORE) {
        return ERR_NO_CAPACITY;
    }
    *ret_index = pick(workers, scores, near_tie(best, request->profile), rng);
    return 0;
}

/* --- Replicas ------------------------------------------------------------- */

/* FNV-1a (Fowler, Noll, Vo), 64 bits. */
static uint64_t hash_bytes(const uint8_t *data, size_t size)
{
    uint64_t hash = 0xcbf29ce484222325U;

    for (size_t i = 0; i < size; i++) {
        hash = (hash ^ data[i]) * 0x100000001b3U;
    }
    return hash;
}

/* Returns the weight of a member for an id: one step of SplitMix64 from a state
 * that depends on both. It must never change, since replicas were placed by
 * it. */
static uint64_t weight_of(uint64_t id_hash, uint64_t member)
{
    struct rng rng;

    rng_init(&rng, id_hash);
    rng_init(&rng, rng_next(&rng) ^ member);
    return rng_next(&rng);
}

/* Returns whether (weight, member) comes before the other: by greater weight,
 * then by greater id. */
static bool comes_before(uint64_t weight, uint64_t member,
                         uint64_t other_weight, uint64_t other_member)
{
    return weight != other_weight ? weight > other_weight
                                  : member > other_member;
}

void placement_replicas(const uint8_t *id, size_t id_size,
                        const uint64_t *members, size_t member_count,
                        size_t count, uint64_t *ret_chosen)
{
    uint64_t id_hash = hash_bytes(id, id_size);

    ensure(count <= member_count);
    /* Inserts each member into a short sorted list. */
    for (size_t i = 0; i < member_count; i++) {
        uint64_t weight = weight_of(id_hash, members[i]);
        size_t place = i < count ? i : count;

        while (place > 0 &&
               comes_before(weight, members[i],
                            weight_of(id_hash, ret_chosen[place - 1]),
                            ret_chosen[place - 1])) {
            if (place < count) {
                ret_chosen[place] = ret_chosen[place - 1];
            }
            place--;
        }
        if (place < count) {
            ret_chosen[place] = members[i];
        }
    }
}

uint64_t placement_weight(struct bytes id, struct bytes name)
{
    return weight_of(hash_bytes(id.data, id.size),
                     hash_bytes(name.data, name.size));
}
