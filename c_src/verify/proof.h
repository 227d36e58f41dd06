/* SPDX-License-Identifier: Apache-2.0
 * Checks the ownership journals of a cluster, or of several: did each strong
 * sandbox have only one owner at a time? verify/README.md
 * has the rules. The check is pure, and never claims more than the records
 * show: undecidable cases are findings with a reason.
 *
 *   file, record, record, ... file, record, ... ──▶ check ──▶ findings
 *
 * The files of a run must be added one after the other, in the order of their
 * numbers. */
#ifndef QUORATE_VERIFY_PROOF_H
#define QUORATE_VERIFY_PROOF_H

#include "base/bytes.h"
#include "journal/record.h"

#include <stddef.h>
#include <stdint.h>

struct proof;

enum {
    PROOF_SANDBOXES_MAX = 4 * 1000 * 1000,
    PROOF_FILES_MAX = 65536,
    PROOF_TAKEOVERS_MAX = 100,
    PROOF_REASON_SIZE_MAX = 256,
};

/* The position of a record: index of the file, and offset in bytes. */
struct proof_place {
    uint32_t file;
    uint64_t offset; /* 0: no record */
};

enum proof_kind {
    PROOF_VIOLATION,  /* two records contradict each other */
    PROOF_LATE,       /* processes outlived their lease */
    PROOF_UNDECIDED,  /* the journals don't tell */
    PROOF_INCOMPLETE, /* records are missing */
    PROOF_KINDS
};

/* Borrowed during the callback. */
struct proof_finding {
    enum proof_kind kind;
    const char *rule;         /* "overlap", "epoch", ... */
    struct bytes sandbox;     /* empty: none */
    const char *reason;       /* a sentence */
    struct proof_place first; /* the contradicting records */
    struct proof_place second;
};

typedef void proof_finding_cb(void *arg, const struct proof_finding *finding);

/* How the end of an owner was proved to precede the next one's beginning. */
enum proof_basis {
    PROOF_BY_ORDER, /* both are in one journal */
    PROOF_BY_CLOCK, /* both times are from one clock */
    PROOF_BY_DEATH, /* the end of the process was seen */
    PROOF_BY_LOG, /* the end was reported before the log chose the next owner */
    PROOF_BY_LEASE, /* its lease had ended long before */
    PROOF_BASES
};

/* Returns the name, such as "clock". */
const char *proof_basis_name(enum proof_basis basis);
const char *proof_kind_name(enum proof_kind kind);

struct proof_counts {
    uint64_t records;
    uint64_t runs;
    uint64_t clusters;
    uint64_t taken_over; /* clusters that merged into another one */
    uint64_t succeeded;  /* clusters that took over through PostgreSQL */
    uint64_t sandboxes;  /* of all clusters */
    uint64_t claims;     /* ownerships granted */
    uint64_t intervals;  /* times of sandboxes on workers */
    uint64_t writes;     /* states accepted or acknowledged */
    uint64_t kept;       /* states that a majority of replicas still has */
    uint64_t unseen;     /* claims older than the journals of their workers */
    uint64_t unread;     /* intervals older than the journals of members */
    uint64_t unclosed;   /* runs without a final record */
    uint64_t together;   /* pairs of owners at the same time, of which the first
                            had an available sandbox */
    uint64_t maybe_together;     /* pairs for which that is possible */
    uint64_t provisional;        /* intervals of epoch 0, without a grant */
    uint64_t bases[PROOF_BASES]; /* pairs of owners, by kind of proof */
    uint64_t findings[PROOF_KINDS];
    /* The records of the last takeovers that were read, as a ring. */
    struct proof_place takeovers[PROOF_TAKEOVERS_MAX];
};

[[nodiscard]] int proof_new(uint64_t seed, struct proof **ret_proof);
void proof_free(struct proof *proof); /* NULL is allowed */

/* Announces a cluster. `former`: the one from which `quorate recover` made it;
 * 0: none. Before any record is added: records without a cluster belong to the
 * one that was announced, if there is only one. ERR_NOMEM. */
[[nodiscard]] int proof_announce(struct proof *proof, uint64_t cluster,
                                 uint64_t former);

/* Begins a file with its first record. ERR_MALFORMED: not an OPEN; ERR_EXISTS:
 * the records were added before; ERR_BADARG: wrong order; ERR_LIMIT,
 * ERR_NOMEM. */
[[nodiscard]] int proof_file(struct proof *proof,
                             const struct journal_record *open,
                             uint64_t offset);

/* Adds the next record of the file. ERR_MALFORMED: not allowed here; ERR_LIMIT,
 * ERR_NOMEM. */
[[nodiscard]] int proof_add(struct proof *proof,
                            const struct journal_record *record,
                            uint64_t offset);

/* Returns the newest acknowledged version of a state in this cluster, among
 * owners since `created_epoch`. False: none. */
struct proof_version {
    uint64_t epoch;
    uint64_t seq;
};
bool proof_acknowledged(const struct proof *proof, uint64_t cluster,
                        struct bytes id, uint64_t created_epoch,
                        struct proof_version *ret_version);

/* The replicas of a sandbox's state, as found on disk. */
struct proof_replicas {
    uint64_t cluster;
    struct bytes id;
    uint64_t created_epoch; /* first epoch of this sandbox; lower ones belong to
                       an earlier one */
    uint32_t count;         /* all replicas */
    uint32_t having;  /* those with the acknowledged version or a newer one */
    uint32_t damaged; /* unreadable ones */
    uint32_t unread;  /* those not checked */
};

/* Adds the replicas of a sandbox. ERR_NOMEM. */
[[nodiscard]] int proof_add_replicas(struct proof *proof,
                                     const struct proof_replicas *replicas);

/* Calls `cb` for each finding. To be called once, after everything was added.
 * ERR_NOMEM. */
[[nodiscard]] int proof_check(struct proof *proof, proof_finding_cb *cb,
                              void *arg);

void proof_counts(const struct proof *proof, struct proof_counts *ret_counts);

#endif
