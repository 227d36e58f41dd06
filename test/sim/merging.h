/* SPDX-License-Identifier: Apache-2.0
 * A cluster merges into another one, under the rules of
 * command/command_merges.c: two command machines, whose commands come in any
 * order that a network, crashes and impatience allow. */
#ifndef QUORATE_TEST_SIM_MERGING_H
#define QUORATE_TEST_SIM_MERGING_H

#include <stdint.h>

#ifdef RAFT_MUTATIONS
/* Deliberate bugs of the node that carries out the steps. */
enum merging_mutation {
    MERGING_MUTATION_NONE,
    MERGING_MUTATION_CHANGE_MISSED, /* no state is brought a second time */
    MERGING_MUTATION_DOUBT_IGNORED, /* a first copy without an answer is sent
                                       again */
};
extern enum merging_mutation merging_mutation;
#endif

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *merging_run(uint64_t seed);

#endif
