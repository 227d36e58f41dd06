/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/closeness.h"

enum { FIRST_STEP_US = 500 };

uint32_t closeness_steps(uint32_t round_trip_us)
{
    uint32_t steps = CLOSENESS_STEPS - 1;

    if (round_trip_us == 0) {
        return CLOSENESS_STEPS;
    }
    for (uint32_t limit = FIRST_STEP_US; steps > 0 && round_trip_us > limit;
         limit *= 2) {
        steps--;
    }
    return steps;
}

/* Insertion sort: there are at most CLOSENESS_NODES_MAX. */
void closeness_sort(struct round_trip *trips, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        struct round_trip trip = trips[i];
        size_t j = i;

        for (; j > 0 && trips[j - 1].node > trip.node; j--) {
            trips[j] = trips[j - 1];
        }
        trips[j] = trip;
    }
}

uint32_t closeness_find(const struct round_trip *trips, size_t count,
                        uint64_t node)
{
    size_t low = 0;
    size_t high = count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (trips[middle].node < node) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < count && trips[low].node == node ? trips[low].us
                                                  : CLOSENESS_UNKNOWN;
}
