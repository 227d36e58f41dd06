/* SPDX-License-Identifier: Apache-2.0 */
#include "node/releases/verdict.h"

#include "registry/release_limits.h"

enum { FAILED_MIN = 3, SCALE = 100 };

static uint64_t root_of(uint64_t square)
{
    uint64_t root = 0;

    for (uint64_t bit = UINT64_C(1) << 31; bit > 0; bit >>= 1) {
        root |= (root | bit) * (root | bit) <= square ? bit : 0;
    }
    return root;
}

uint64_t verdict_allowed(uint64_t canary_size, struct sample others,
                         uint32_t tolerance)
{
    uint64_t size = others.size > others.failed ? others.size : others.failed;
    uint64_t expected =
        size == 0 ? 0 : SCALE * canary_size * others.failed / size;

    return (2 * expected + 3 * root_of(SCALE * expected) +
            SCALE * canary_size * tolerance / RELEASE_SHARE_ALL) /
           SCALE;
}

/* A sandbox that fails on several workers is counted by each of them. */
bool verdict_is_worse(struct sample canary, struct sample others,
                      uint32_t tolerance)
{
    uint64_t failed = canary.failed < canary.size ? canary.failed : canary.size;

    return (failed >= FAILED_MIN || failed == canary.size) &&
           failed > verdict_allowed(canary.size, others, tolerance);
}

bool verdict_is_doubtful(struct sample canary, struct sample others,
                         uint32_t tolerance)
{
    uint64_t failed = canary.failed < canary.size ? canary.failed : canary.size;

    return failed > 1 &&
           failed > verdict_allowed(canary.size, others, tolerance);
}

bool verdict_is_more_frequent(struct rate canary, struct rate others)
{
    double expected;
    double excess;

    if (others.ms == 0) {
        return false;
    }
    expected = (double)others.count * (double)canary.ms / (double)others.ms;
    excess = (double)canary.count - 2 * expected;
    return canary.count >= FAILED_MIN && excess > 0 &&
           excess * excess > 9 * expected;
}
