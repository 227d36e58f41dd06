/* SPDX-License-Identifier: Apache-2.0 */
#include "metrics/outcomes.h"

#include "base/numbers.h"

bool outcomes_add(struct outcomes *outcomes, uint32_t succeeded,
                  uint32_t failed)
{
    const uint32_t mask = (UINT32_C(1) << OUTCOMES_KEPT) - 1;
    uint64_t all = (uint64_t)succeeded + failed;
    uint64_t added = u64_min(all, OUTCOMES_KEPT);
    uint32_t failures;

    for (uint64_t i = 0; i < added; i++) {
        bool is_failure = (i + 1) * failed / all > i * failed / all;

        outcomes->failures = (outcomes->failures << 1 | is_failure) & mask;
    }
    outcomes->count = (uint32_t)u64_min(outcomes->count + added, OUTCOMES_KEPT);
    failures = outcomes_failed(outcomes);
    return failed > 0 && failures >= OUTCOMES_FAILED_MIN &&
           failures * OUTCOMES_FAILED_ONE_IN >= outcomes->count;
}

uint32_t outcomes_failed(const struct outcomes *outcomes)
{
    return (uint32_t)__builtin_popcount(outcomes->failures);
}
