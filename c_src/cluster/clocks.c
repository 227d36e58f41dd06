/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/clocks.h"

#include <stdlib.h>

static int compare(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left;
    uint64_t b = *(const uint64_t *)right;

    return (a > b) - (a < b);
}

struct majority_time clocks_majority(uint64_t *clocks_ms, uint32_t count,
                                     uint32_t voters)
{
    uint32_t most = (count > voters ? count : voters) / 2 + 1;

    if (count < most) {
        return (struct majority_time){.count = 0};
    }
    qsort(clocks_ms, count, sizeof(*clocks_ms), compare);
    return (struct majority_time){.earliest_ms = clocks_ms[count - most],
                                  .latest_ms = clocks_ms[most - 1],
                                  .count = count};
}
