/* SPDX-License-Identifier: Apache-2.0
 * Decides whether a new release fails more than the old release. Pure. */
#ifndef QUORATE_NODE_RELEASES_VERDICT_H
#define QUORATE_NODE_RELEASES_VERDICT_H

#include <stdint.h>

/* Those of a group that have failed, and the size of that group. */
struct sample {
    uint64_t failed;
    uint64_t size;
};

/* Returns how many of the canary may fail: twice as many as the rate of the
 * others predicts, three standard deviations more, and the tolerance, a share
 * of RELEASE_SHARE_ALL. */
uint64_t verdict_allowed(uint64_t canary_size, struct sample others,
                         uint32_t tolerance);

/* Returns whether more have failed than that, and at least three, or all. One
 * sandbox may be broken under any release. */
bool verdict_is_worse(struct sample canary, struct sample others,
                      uint32_t tolerance);

/* The same from two failed sandboxes on. */
bool verdict_is_doubtful(struct sample canary, struct sample others,
                         uint32_t tolerance);

/* Events, and the running time of all sandboxes in which they were counted. */
struct rate {
    uint64_t count;
    uint64_t ms; /* 0: unknown */
};

/* Returns whether the canary has over twice as many events as the other rate
 * predicts, and three standard deviations more. */
bool verdict_is_more_frequent(struct rate canary, struct rate others);

#endif
