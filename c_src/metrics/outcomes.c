/* SPDX-License-Identifier: Apache-2.0 */
#include "metrics/outcomes.h"

#include "base/numbers.h"

#include <string.h>

static struct outcome_share recent(const struct outcomes *outcomes,
                                   uint64_t now_ms)
{
    struct outcome_share share = {0};

    while (share.count < OUTCOMES_KEPT &&
           now_ms < outcomes->until_ms[share.count]) {
        share.failed += outcomes->failures >> share.count & 1;
        share.count++;
    }
    return share;
}

static bool is_too_high(struct outcome_share share)
{
    return share.failed >= OUTCOMES_FAILED_MIN &&
           share.failed * OUTCOMES_FAILED_ONE_IN >= share.count;
}

void outcomes_add(struct outcomes *outcomes, uint32_t succeeded,
                  uint32_t failed, uint64_t now_ms, uint64_t age_ms)
{
    uint64_t all = (uint64_t)succeeded + failed;
    uint64_t added = u64_min(all, OUTCOMES_KEPT);
    struct outcome_share share;

    memmove(&outcomes->until_ms[added], outcomes->until_ms,
            (OUTCOMES_KEPT - added) * sizeof(outcomes->until_ms[0]));
    for (uint64_t i = 0; i < added; i++) {
        bool is_failure = (i + 1) * failed / all > i * failed / all;

        outcomes->failures = outcomes->failures << 1 | is_failure;
        outcomes->until_ms[i] = now_ms + age_ms;
    }
    outcomes->has_succeeded = outcomes->has_succeeded || succeeded > 0;
    outcomes->in_a_row =
        succeeded > 0 ? 0
                      : (uint32_t)u64_min((uint64_t)outcomes->in_a_row + failed,
                                          OUTCOMES_KEPT);
    share = recent(outcomes, now_ms);
    if (!is_too_high(share)) {
        share = (struct outcome_share){outcomes->in_a_row, outcomes->in_a_row};
    }
    if (failed > 0 && is_too_high(share)) {
        outcomes->alarming = share;
        outcomes->alarming_until_ms = now_ms + age_ms;
    }
}

/* A first failure may be a rare failure, so a success ends its alarm. */
bool outcomes_are_alarming(const struct outcomes *outcomes, uint64_t now_ms,
                           struct outcome_share *ret_share)
{
    if (now_ms < outcomes->alarming_until_ms) {
        *ret_share = outcomes->alarming;
        return true;
    }
    *ret_share = (struct outcome_share){outcomes->in_a_row, outcomes->in_a_row};
    return !outcomes->has_succeeded && now_ms < outcomes->until_ms[0];
}
