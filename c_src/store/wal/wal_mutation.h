/* SPDX-License-Identifier: Apache-2.0
 * Deliberate bugs of the log that the simulator must find; see
 * test/sim/mutations.sh. */
#ifndef QUORATE_STORE_WAL_WAL_MUTATION_H
#define QUORATE_STORE_WAL_WAL_MUTATION_H

enum wal_mutation {
    WAL_MUTATION_NONE,
    WAL_MUTATION_TORN_TAIL,       /* damage counts as the end of the log */
    WAL_MUTATION_FLUSH_IGNORED,   /* a write is reported before its flush */
    WAL_MUTATION_UNPROVEN,        /* recovered records are not flushed */
    WAL_MUTATION_MARKED_REMOVED,  /* removes a file that the mark may name */
    WAL_MUTATION_NAME_UNFLUSHED,  /* the name of a new file is not flushed */
    WAL_MUTATION_DIRECT_UNFLUSHED /* a direct write is not flushed */
};

#ifdef RAFT_MUTATIONS
extern enum wal_mutation wal_mutation;
#define WAL_IS_MUTATED(name) (wal_mutation == WAL_MUTATION_##name)
#else
#define WAL_IS_MUTATED(name) false
#endif

#endif
