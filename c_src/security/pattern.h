/* SPDX-License-Identifier: Apache-2.0
 * Patterns of node names in settings. `*` matches any characters, or none; all
 * other characters match themselves. */
#ifndef QUORATE_SECURITY_PATTERN_H
#define QUORATE_SECURITY_PATTERN_H

#include "base/bytes.h"

/* Returns whether the pattern matches the whole name. Takes time proportional
 * to the product of both sizes at most. */
bool pattern_matches(struct bytes pattern, struct bytes name);

#endif
