/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/placement/select.h"

#include "base/ensure.h"
#include "base/err.h"
#include "placement/judge.h"
#include "placement/kernel.h"

enum {
    NEAR_TIE = 2 * PLACEMENT_POINT,
    COUNT_POINTS = 20 * PLACEMENT_POINT,
    SANDBOX_POINTS = PLACEMENT_POINT / 5,
};

static void judge(struct placement_candidate *candidate,
                  const struct placement_request *request)
{
    candidate->score_milli = 0;
    candidate->verdict = judge_state(candidate);
    if (candidate->verdict == PLACEMENT_FITS) {
        candidate->verdict = judge_resources(candidate, request);
    }
    if (candidate->verdict == PLACEMENT_FITS ||
        candidate->verdict == PLACEMENT_BUSY) {
        struct placement_terms terms = judge_terms(candidate, request);

        candidate->score_milli = judge_score(&terms, request->profile);
    }
}

/* Returns how good a candidate is. Those whose load leaves no capacity come
 * after all others, and suspects after these; -1: it can't be chosen. */
static int64_t merit_of(const struct placement_candidate *candidate)
{
    int64_t merit = candidate->score_milli;

    if (candidate->verdict != PLACEMENT_FITS &&
        candidate->verdict != PLACEMENT_BUSY) {
        return -1;
    }
    merit += candidate->verdict == PLACEMENT_FITS ? KERNEL_BUSY : 0;
    merit += candidate->condition == PLACEMENT_NORMAL ? 2 * KERNEL_BUSY : 0;
    return merit;
}

/* Returns the least merit of the same kind within a distance of the best. */
static int64_t least_within(int64_t best, int64_t distance)
{
    int64_t kind = best - best % KERNEL_BUSY;

    return best - distance > kind ? best - distance : kind;
}

/* Returns the merit by which near ties are found; INT64_MIN: it is none. */
static int64_t rank_of(const struct placement_candidate *candidate,
                       const struct placement_request *request, int64_t best)
{
    int64_t merit = merit_of(candidate);

    if (request->profile == PLACEMENT_RANDOM) {
        return merit >= least_within(best, KERNEL_BUSY) ? 0 : INT64_MIN;
    }
    if (merit < least_within(best, COUNT_POINTS)) {
        return INT64_MIN;
    }
    return request->profile == PLACEMENT_PACK || request->cpu != 0 ||
                   request->memory != 0
               ? merit
               : merit - (int64_t)judge_surplus(candidate) * SANDBOX_POINTS;
}

int placement_select(struct placement_candidate *candidates, size_t count,
                     const struct placement_request *request, struct rng *rng,
                     size_t *ret_index)
{
    int64_t best = -1;
    int64_t least = INT64_MIN;
    uint64_t ties = 0;
    uint64_t skip;
    size_t i;

    ensure(request->rule_count == 0);
    ensure(request->group == NULL);
    for (i = 0; i < count; i++) {
        judge(&candidates[i], request);
        best =
            merit_of(&candidates[i]) > best ? merit_of(&candidates[i]) : best;
    }
    if (best < 0) {
        return ERR_NO_CAPACITY;
    }
    for (i = 0; i < count; i++) {
        int64_t rank = rank_of(&candidates[i], request, best);

        least = rank > least ? rank : least;
    }
    least -= NEAR_TIE;
    for (i = 0; i < count; i++) {
        ties += rank_of(&candidates[i], request, best) >= least;
    }
    skip = rng_below(rng, ties);
    for (i = 0; rank_of(&candidates[i], request, best) < least || skip-- > 0;
         i++) {
        ensure(i + 1 < count);
    }
    candidates[i].verdict = PLACEMENT_CHOSEN;
    *ret_index = i;
    return 0;
}
