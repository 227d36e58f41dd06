/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/explain.h"

#include "base/ensure.h"
#include "placement/constraints.h"
#include "placement/judge.h"

#include <string.h>

static const char *const verdict_names[PLACEMENT_VERDICTS] = {
    [PLACEMENT_CHOSEN] = "chosen",
    [PLACEMENT_FITS] = "fits",
    [PLACEMENT_NOT_READY] = "not_ready",
    [PLACEMENT_NO_CPU] = "no_cpu",
    [PLACEMENT_NO_MEMORY] = "no_memory",
    [PLACEMENT_NO_SLOT] = "no_slot",
    [PLACEMENT_EXCLUDED] = "excluded",
    [PLACEMENT_NO_RESOURCE] = "no_resource",
    [PLACEMENT_DOWN] = "down",
    [PLACEMENT_CORDONED] = "cordoned",
    [PLACEMENT_DRAINING] = "draining",
    [PLACEMENT_NO_CODE] = "no_code",
    [PLACEMENT_LABEL] = "label",
    [PLACEMENT_AFFINITY] = "affinity",
    [PLACEMENT_ANTI_AFFINITY] = "anti_affinity",
    [PLACEMENT_GROUP_FULL] = "group_full",
    [PLACEMENT_NO_DOMAIN] = "no_domain",
    [PLACEMENT_SKEW] = "skew",
    [PLACEMENT_UNAVAILABLE] = "unavailable",
    [PLACEMENT_BUSY] = "busy",
    [PLACEMENT_REFUSED] = "refused",
    [PLACEMENT_RELEASE] = "release",
};

const char *placement_verdict_name(enum placement_verdict verdict)
{
    ensure(verdict < PLACEMENT_VERDICTS);
    return verdict_names[verdict];
}

struct placement_terms
placement_terms_of(const struct placement_workers *workers,
                   const struct placement_request *request, size_t index)
{
    struct placement_terms terms;

    ensure(index < workers->count);
    terms = judge_terms(&workers->rows[index], request);
    terms.preference = placement_preference(request, index) / PLACEMENT_WEIGHTS;
    return terms;
}

uint32_t placement_score_of(const struct placement_workers *workers,
                            const struct placement_request *request,
                            size_t index)
{
    struct placement_terms terms = placement_terms_of(workers, request, index);

    return judge_score(&terms, request->profile);
}

void placement_explain(struct placement_workers *workers,
                       const struct placement_request *request, size_t chosen)
{
    placement_constrain(workers, request, true, true);
    for (size_t i = 0; i < workers->count; i++) {
        struct placement_candidate *row = &workers->rows[i];

        row->score_milli = 0;
        if (row->verdict == PLACEMENT_FITS) {
            row->verdict = judge_resources(row, request);
        }
        if (row->verdict == PLACEMENT_FITS || row->verdict == PLACEMENT_BUSY) {
            row->score_milli = placement_score_of(workers, request, i);
        }
    }
    if (chosen != SIZE_MAX) {
        ensure(chosen < workers->count);
        ensure(workers->rows[chosen].verdict == PLACEMENT_FITS ||
               workers->rows[chosen].verdict == PLACEMENT_BUSY);
        workers->rows[chosen].verdict = PLACEMENT_CHOSEN;
    }
}

void placement_count_verdicts(const struct placement_workers *workers,
                              uint32_t *ret_counts)
{
    memset(ret_counts, 0, PLACEMENT_VERDICTS * sizeof(*ret_counts));
    for (size_t i = 0; i < workers->count; i++) {
        ret_counts[workers->rows[i].verdict]++;
    }
}
