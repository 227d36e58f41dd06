/* SPDX-License-Identifier: Apache-2.0
 * A new server gets calls before the log has its start, by the production log
 * commands. */
#ifndef QUORATE_TEST_SIM_FIRST_START_H
#define QUORATE_TEST_SIM_FIRST_START_H

#include <stdint.h>

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *first_start_run(uint64_t seed);

#endif
