/* SPDX-License-Identifier: Apache-2.0
 * A sandbox with a durable timer sleeps and wakes, by the production log
 * commands and snapshots. */
#ifndef QUORATE_TEST_SIM_TIMERS_H
#define QUORATE_TEST_SIM_TIMERS_H

#include <stdint.h>

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *timers_run(uint64_t seed);

#endif
