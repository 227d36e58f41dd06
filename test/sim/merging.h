/* SPDX-License-Identifier: Apache-2.0
 * A cluster goes over into another one, under the rules of
 * command/command_guests.c: two command machines, whose commands come in any
 * order that a network, crashes and impatience allow. */
#ifndef QUORATE_TEST_SIM_MERGING_H
#define QUORATE_TEST_SIM_MERGING_H

#include <stdint.h>

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *merging_run(uint64_t seed);

#endif
