/* SPDX-License-Identifier: Apache-2.0
 * Deliberate bugs of replicas that the simulator must find; see
 * test/sim/mutations.sh. */
#ifndef QUORATE_STATE_MUTATION_H
#define QUORATE_STATE_MUTATION_H

/* The numbers continue those of enum command_mutation. */
enum state_mutation {
    STATE_MUTATION_NONE,
    STATE_MUTATION_OLD_HOME_SERVES = 12, /* in spite of its promise */
    STATE_MUTATION_HOME_UNWRITTEN = 13,  /* answers before the promise is on
                                            disk */
    STATE_MUTATION_HOME_IGNORED = 16,    /* the newer version wins, whatever its
                                            replica set */
    STATE_MUTATION_BASE_UNCHECKED = 40,  /* appends to whatever it has */
    STATE_MUTATION_REFUSAL_COUNTS = 41,  /* of an append, for the majority */
};

#ifdef RAFT_MUTATIONS
extern enum state_mutation state_mutation;
#define STATE_IS_MUTATED(name) (state_mutation == STATE_MUTATION_##name)
#else
#define STATE_IS_MUTATED(name) false
#endif

#endif
