/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes are evicted, loaded, removed and created again, by the production
 * log commands, entries and snapshots. */
#ifndef QUORATE_TEST_SIM_EVICTING_H
#define QUORATE_TEST_SIM_EVICTING_H

#include <stdint.h>

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *evicting_run(uint64_t seed);

#endif
