/* SPDX-License-Identifier: Apache-2.0
 * Isolation policies as raw terms (docs/guides/isolation.md). A *normal* policy
 * is a map with its keys in one order and without default values, whose texts
 * are binaries. erl/base/quorate_policy.erl accepts the same terms.
 *
 * Commands of the log use these rules, so a released rule never changes. */
#ifndef QUORATE_REGISTRY_POLICY_H
#define QUORATE_REGISTRY_POLICY_H

#include "base/buf.h"

/* A normal policy can be longer than the given one. */
enum { POLICY_NORMAL_SIZE_MAX = 32 * 1024 };

struct policy_error {
    struct bytes key; /* raw, borrowed; empty: the whole policy is wrong */
    const char *why;  /* static */
};

/* Initializes `ret_normal`, which the caller closes, also after an error.
 * `given` is a valid term. ERR_BADARG, with `ret_error` unless that is NULL;
 * ERR_NOMEM. */
[[nodiscard]] int policy_normalize(struct bytes given, struct buf *ret_normal,
                                   struct policy_error *ret_error);

/* Returns whether a normal policy certainly allows nothing that `outer`
 * denies. */
bool policy_is_within(struct bytes inner, struct bytes outer);

/* Appends the normal policy that allows only what both allow. Addresses and
 * functions count if both have the same entry. */
void policy_intersect(struct bytes first, struct bytes second, struct buf *out);

#endif
