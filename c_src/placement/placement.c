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

#include <string.h>

enum {
    NEAR_TIE = 2 * PLACEMENT_POINT, /* the step of the load reports */
    /* What the number of sandboxes can take from a score. */
    COUNT_POINTS = 20 * PLACEMENT_POINT,
};

static size_t blocks_of(const struct placement_workers *workers)
{
    return (workers->count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
}

/* --- Resources that few requests ask for ---------------------------------- */

static void keep_with_custom(struct placement_workers *workers,
                             const struct placement_request *request)
{
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        if (request->custom[i] == 0) {
            continue;
        }
        for (size_t j = 0; j < blocks_of(workers); j++) {
            workers->sets[j].eligible &= kernel_with_amount(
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

/* Returns the scores with the points of all preferences. */
static const int32_t *with_preferences(const struct placement_workers *workers,
                                       const struct placement_request *request,
                                       const int32_t *scores)
{
    int32_t *sums = placement_scores_spare(workers);

    memset(sums, 0, blocks_of(workers) * PLACEMENT_BLOCK * sizeof(*sums));
    for (size_t i = 0; i < request->rule_count && i < PLACEMENT_RULES_MAX;
         i++) {
        int32_t points = placement_rule_points(&request->rules[i]);

        for (size_t j = 0; points != 0 && j < blocks_of(workers); j++) {
            kernel_add(request->rules[i].workers[j], points,
                       sums + j * PLACEMENT_BLOCK);
        }
    }
    for (size_t i = 0; i < blocks_of(workers); i++) {
        kernel_prefer(scores + i * PLACEMENT_BLOCK, sums + i * PLACEMENT_BLOCK);
    }
    return sums;
}

/* Returns the highest score of the eligible workers, or PLACEMENT_NO_SCORE. */
static int32_t best_of(struct placement_workers *workers,
                       const struct placement_request *request,
                       const int32_t *scores)
{
    int32_t best = PLACEMENT_NO_SCORE;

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

/* Returns the least score that is at most `distance` below the best one. Scores
 * are compared in whole thousandths of a point. */
static int32_t within(int32_t best, int32_t distance)
{
    int32_t zero = best < 0 ? -KERNEL_BUSY : 0; /* there are only busy ones */
    int32_t least = (best - zero) / PLACEMENT_WEIGHTS - distance;

    return least < 0 ? zero : zero + least * PLACEMENT_WEIGHTS;
}

/* Keeps the workers with at least this score, and returns their number. */
static uint64_t keep_at_least(struct placement_workers *workers,
                              const int32_t *scores, int32_t least)
{
    uint64_t count = 0;

    for (size_t i = 0; i < blocks_of(workers); i++) {
        struct placement_sets *sets = &workers->sets[i];

        sets->eligible &= kernel_at_least(scores + i * PLACEMENT_BLOCK, least);
        count += (uint64_t)__builtin_popcountll(sets->eligible);
    }
    return count;
}

/* Nothing but their number shows where sandboxes without resources have gone,
 * until their load is measured. */
static bool surplus_matters(const struct placement_workers *workers,
                            const struct placement_request *request)
{
    uint64_t with_surplus = 0;

    if (request->cpu != 0 || request->memory != 0 ||
        (request->profile != PLACEMENT_SPREAD &&
         request->profile != PLACEMENT_BALANCED)) {
        return false;
    }
    for (size_t i = 0; i < blocks_of(workers); i++) {
        with_surplus |=
            workers->sets[i].eligible & workers->sets[i].has_surplus;
    }
    return with_surplus != 0;
}

/* Works like keep_at_least() for the near ties, if all sandboxes count. They
 * outweigh no more of the load than the first hundred can. */
static uint64_t keep_emptiest(struct placement_workers *workers,
                              const int32_t *scores, int32_t best)
{
    int32_t *counted = placement_scores_spare(workers);
    int32_t least = within(best, COUNT_POINTS);
    int32_t best_counted = best; /* counting only adds to a score */

    for (size_t i = 0; i < blocks_of(workers); i++) {
        struct placement_sets *sets = &workers->sets[i];
        size_t first = i * PLACEMENT_BLOCK;
        int32_t score;

        sets->eligible &= kernel_at_least(scores + first, least);
        kernel_count_surplus(&workers->blocks[i], scores + first,
                             counted + first);
        score = kernel_best(counted + first, sets->eligible);
        best_counted = score > best_counted ? score : best_counted;
    }
    return keep_at_least(workers, counted,
                         best_counted - NEAR_TIE * PLACEMENT_WEIGHTS);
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

static size_t pick(struct placement_workers *workers,
                   const struct placement_request *request,
                   const int32_t *scores, int32_t best, struct rng *rng)
{
    int32_t distance =
        request->profile == PLACEMENT_RANDOM ? INT32_MAX : NEAR_TIE;
    uint64_t count =
        surplus_matters(workers, request)
            ? keep_emptiest(workers, scores, best)
            : keep_at_least(workers, scores, within(best, distance));

    return worker_at(workers, rng_below(rng, count));
}

int placement_choose(struct placement_workers *workers,
                     const struct placement_request *request, struct rng *rng,
                     size_t *ret_index)
{
    const struct placement_size size = {.cpu = request->cpu,
                                        .memory = request->memory,
                                        .profile = request->profile};
    const int32_t *scores = placement_scores_for(workers, &size);
    int32_t best;

    if (scores == NULL) {
        return ERR_NOMEM;
    }
    if (has_preferences(request)) {
        scores = with_preferences(workers, request, scores);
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
    *ret_index = pick(workers, request, scores, best, rng);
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
