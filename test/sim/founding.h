/* SPDX-License-Identifier: Apache-2.0
 * New clusters that wait for members (cluster/bootstrap_rule.h), meet, and
 * merge into one another, while nodes are cut off and lose their disks. */
#ifndef QUORATE_TEST_SIM_FOUNDING_H
#define QUORATE_TEST_SIM_FOUNDING_H

#include <stdint.h>

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *founding_run(uint64_t seed);

#endif
