/* SPDX-License-Identifier: Apache-2.0
 * Deliberate bugs of large values that test/unit/store/state/state_power_test.c
 * must find; see test/sim/mutations.sh. */
#ifndef QUORATE_STORE_STATE_STATE_VALUES_MUTATION_H
#define QUORATE_STORE_STATE_STATE_VALUES_MUTATION_H

enum state_values_mutation {
    STATE_VALUES_MUTATION_NONE,
    STATE_VALUES_MUTATION_REUSED_EARLY, /* before a commit without the place */
    STATE_VALUES_MUTATION_UNFLUSHED,    /* the table has a place too early */
    STATE_VALUES_MUTATION_UNCHECKED,    /* a record counts without its values */
    STATE_VALUES_MUTATION_REPEATED, /* what the table has is carried out again
                                     */
    STATE_VALUES_MUTATION_RECORD_UNFLUSHED, /* since it bypasses the cache */
};

#ifdef RAFT_MUTATIONS
extern enum state_values_mutation state_values_mutation;
#define STATE_VALUES_IS_MUTATED(name) \
    (state_values_mutation == STATE_VALUES_MUTATION_##name)
#else
#define STATE_VALUES_IS_MUTATED(name) false
#endif

#endif
