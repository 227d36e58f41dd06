/* SPDX-License-Identifier: Apache-2.0
 * Leaves out runs of faults, first long and then short ones, as long as the
 * same rule fails (Zeller and Hildebrandt, "Simplifying and Isolating
 * Failure-Inducing Input", 2002). Leaving out a fault shifts all later events,
 * so a race may need faults that are no part of its cause. Once nothing more
 * can go, other seeds for the same faults often let more go. */
#include "sim/cluster/program/program.h"

#include <string.h>

enum { SEEDS_MAX = 4, SHORT_ENOUGH = 10 };

static uint64_t runs_left;

/* Faults after the failure have had no part in it. */
static void drop_later_faults(struct plan *plan, const struct outcome *failed)
{
    while (plan->count > 0 &&
           failed->formed_ms + plan->faults[plan->count - 1].at_ms >
               failed->end_ms) {
        plan->count--;
    }
}

/* Takes the shorter plan if the rule fails with it, under one of `seeds`. */
static bool try_without(struct plan *plan, size_t first, size_t count,
                        const char *rule, uint64_t seeds)
{
    static struct plan shorter;
    struct child_result result;

    shorter = *plan;
    count = first + count < plan->count ? count : plan->count - first;
    shorter.count -= count;
    memmove(&shorter.faults[first], &shorter.faults[first + count],
            (shorter.count - first) * sizeof(struct fault));
    for (uint64_t i = 0; i < seeds && runs_left > 0; i++) {
        shorter.seed = plan->seed + i;
        runs_left--;
        children_start(&shorter, SHOW_NOTHING);
        children_await(&result);
        if (strcmp(result.outcome.rule, rule) == 0) {
            drop_later_faults(&shorter, &result.outcome);
            *plan = shorter;
            return true;
        }
    }
    return false;
}

/* From the end, since the events before a fault then stay as they are. */
static void shrink_with(struct plan *plan, const char *rule, uint64_t seeds)
{
    for (size_t size = (plan->count + 1) / 2; size > 0; size /= 2) {
        for (size_t end = plan->count; end > 0;) {
            const size_t first = end > size ? end - size : 0;

            (void)try_without(plan, first, end - first, rule, seeds);
            end = first < plan->count ? first : plan->count;
        }
    }
}

void shrink(struct plan *plan, const struct outcome *failed, uint64_t runs)
{
    size_t before;

    runs_left = runs;
    drop_later_faults(plan, failed);
    do {
        before = plan->count;
        shrink_with(plan, failed->rule, 1);
        if (plan->count == before && plan->count > SHORT_ENOUGH) {
            shrink_with(plan, failed->rule, SEEDS_MAX);
        }
    } while (plan->count < before && runs_left > 0);
}
