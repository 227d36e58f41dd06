/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/reachability.h"

#include "base/numbers.h"

#include <stdlib.h>

static int compare(const void *a, const void *b)
{
    return u64_compare(((const struct reachability_worker *)a)->id,
                       ((const struct reachability_worker *)b)->id);
}

static void count_reports(struct reachability_worker *workers, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        workers[i].reported_by = 0;
    }
    for (size_t i = 0; i < count; i++) {
        const struct reachability_report *report = workers[i].report;

        for (uint32_t j = 0; j < report->count; j++) {
            const struct reachability_worker key = {.id = report->peers[j]};
            struct reachability_worker *peer =
                bsearch(&key, workers, count, sizeof(key), compare);

            if (peer != NULL && peer != &workers[i]) {
                peer->reported_by++;
            }
        }
    }
}

void reachability_judge(struct reachability_worker *workers, size_t count)
{
    size_t unreachable = 0;

    qsort(workers, count, sizeof(*workers), compare);
    count_reports(workers, count);
    for (size_t i = 0; i < count; i++) {
        workers[i].is_unreachable = workers[i].reported_by > (count - 1) / 2;
        unreachable += workers[i].is_unreachable;
    }
    for (size_t i = 0; 2 * unreachable >= count && i < count; i++) {
        workers[i].is_unreachable = false;
    }
}
