/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/balance.h"

#include "base/ensure.h"
#include "placement/planner.h"

enum {
    /* A quarter of the CPUs. Measured loads differ by chance, and no sandbox
     * moves for so small a difference. */
    LOAD_MARGIN = 10 * PLACEMENT_POINT,
    /* The planner sees resources, so they get only the margin of a near tie. */
    RESOURCES_MARGIN = 2 * PLACEMENT_POINT,
    COUNT_MARGIN = 10, /* sandboxes; a near tie as well */
    COUNT_PARTS = 16,  /* or one of so many parts, if that is more */
};

static_assert(100 / COUNT_PARTS < PLANNER_ABOVE_MEAN, "see balance.h");

static bool competes(const struct placement_candidate *row)
{
    return row->condition == PLACEMENT_NORMAL &&
           (row->verdict == PLACEMENT_FITS || row->verdict == PLACEMENT_CHOSEN);
}

static uint64_t count_limit(const struct placement_candidate *row)
{
    uint32_t part = row->sandboxes / COUNT_PARTS;

    return (uint64_t)row->sandboxes +
           (part > COUNT_MARGIN ? part : COUNT_MARGIN);
}

bool placement_keeps_balance(const struct placement_workers *workers,
                             const struct placement_request *request,
                             size_t index)
{
    int64_t margin = request->cpu == 0 && request->memory == 0
                         ? LOAD_MARGIN
                         : RESOURCES_MARGIN;
    const struct placement_candidate *wanted;

    ensure(index < workers->count);
    wanted = &workers->rows[index];
    if (!competes(wanted)) {
        return false;
    }
    for (size_t i = 0; i < workers->count; i++) {
        const struct placement_candidate *other = &workers->rows[i];
        int64_t lead = (int64_t)other->score_milli - wanted->score_milli;
        /* A much busier worker has its few sandboxes for a reason. */
        bool is_emptier =
            lead >= -margin && wanted->sandboxes >= count_limit(other);

        if (competes(other) && (lead > margin || is_emptier)) {
            return false;
        }
    }
    return true;
}
