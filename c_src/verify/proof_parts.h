/* SPDX-License-Identifier: Apache-2.0
 * The data that a proof keeps of the records. Private to verify/.
 *
 *   proof ──< run ──< span (open ones)
 *     │                 │
 *     ├──< cluster ──< subject ──< span, claim ──< order
 *     ├──< lease ──< hearing
 *     └──< life ──< death */
#ifndef QUORATE_VERIFY_PROOF_PARTS_H
#define QUORATE_VERIFY_PROOF_PARTS_H

#include "base/list.h"
#include "base/map.h"
#include "verify/proof.h"

enum { PROOF_CLUSTERS_MAX = 65536 };

/* A cluster: indices, epochs and leases are compared only within one. */
struct proof_cluster {
    uint8_t key[8]; /* its number; the map's key. 0: records name none */
    /* `quorate recover` made it from this one, and the log continues: both are
     * one here. NULL: none. */
    struct proof_cluster *former;
    bool is_seen; /* has records */
    /* Entries of its own log. 0: not read. */
    uint64_t departed; /* the last one by which all owners had ended */
    uint64_t remained; /* the last one after which it worked on */
    /* The one that it has merged into; NULL: none. */
    const struct proof_cluster *target;
    uint64_t admitted;      /* entry of the host's log */
    struct list admissions; /* struct proof_order: when it was applied */
    /* The one that has taken over from it through PostgreSQL; NULL: none. */
    const struct proof_cluster *successor;
};

/* Returns the entry by which a cluster had ended permanently; 0: not read. */
static inline uint64_t proof_departure(const struct proof_cluster *cluster)
{
    return cluster->departed > cluster->remained ? cluster->departed : 0;
}

/* An interned text. */
struct proof_name {
    struct bytes text;   /* after the structure; the map's key */
    bool is_worker;      /* a worker with a journal */
    bool is_missed;      /* its missing journal was reported */
    struct list reaches; /* struct proof_reach, one for each cluster */
};

/* The first index of a cluster's log that the journals of a worker know. */
struct proof_reach {
    struct list link; /* in name->reaches */
    const struct proof_cluster *cluster;
    uint64_t from;
};

/* A run of a process that writes a journal. */
struct proof_run {
    struct list link; /* in proof->runs */
    uint8_t key[JOURNAL_RUN_SIZE];
    enum journal_role role;
    struct proof_cluster *cluster; /* of the last record that has one; or
                                      NULL */
    struct proof_name *name;
    const struct proof_name *boot; /* runs of one boot have one clock */
    uint32_t resolution;           /* of its clock, ms */
    uint64_t next;                 /* number of the next record */
    uint64_t last_clock;
    uint64_t number; /* records so far, in the order of this run */
    bool is_closed;
    bool is_closing; /* the last record so far is a final one */
    struct proof_place last;
    uint64_t gaps;       /* gaps in the records so far */
    struct list open;    /* struct proof_span, by open_link */
    struct list gones;   /* struct proof_gone, unsorted */
    struct list tenures; /* of a worker: struct proof_tenure, sorted */
    /* The log entries covered by a member's records. */
    uint64_t from; /* exclusive */
    uint64_t to;
};

/* A later run of this worker saw that this run's process had ended. Each later
 * run records it again, and files can be read in any order. */
struct proof_gone {
    struct list link; /* in run->gones */
    const struct proof_run *run;
    uint64_t clock;
};

/* A lease that a worker held from this record on. */
struct proof_tenure {
    struct list link; /* in run->tenures */
    uint64_t number;  /* of the record in the run */
    const struct proof_cluster *cluster;
    uint64_t lease;
};

/* The time of a sandbox on a worker, in one epoch. */
struct proof_span {
    struct list link;      /* in subject->spans */
    struct list open_link; /* in run->open, until its end is read */
    struct proof_subject *subject;
    struct proof_run *run;
    uint8_t life[JOURNAL_RUN_SIZE]; /* incarnation of the agent */
    uint64_t epoch;
    uint64_t lease;
    uint64_t until; /* end of the lease as known to the worker at the span's
                       end, or else its beginning; 0: no lease */
    uint64_t begin; /* clocks, ms */
    uint64_t end;
    bool has_end;
    bool is_fenced;
    enum journal_mode mode; /* as the worker recorded it */
    uint64_t begin_number;  /* numbers of the records in the run */
    uint64_t end_number;
    struct proof_place begin_place;
    struct proof_place end_place;
};

/* An ownership granted by the log. */
struct proof_claim {
    struct list link; /* in subject->claims */
    uint8_t key[16];  /* epoch and subject number; the map's key */
    uint64_t index;
    uint64_t epoch;
    uint64_t prior;
    uint64_t lease;
    struct proof_name *worker; /* NULL: the grant was not read */
    uint8_t life[JOURNAL_RUN_SIZE];
    struct proof_place place;
    uint64_t end_index; /* entry that ended it; 0: not read */
    uint8_t end_cause;
    struct list orders;
    enum journal_mode mode; /* as the log has it */
    bool is_started;        /* by the log */
    bool has_span;          /* by a worker's journal */
    bool is_imported; /* the epoch is that of a restore, not of a worker */
    struct proof_place started_place;
    /* Writes in this epoch: any one, and the last acknowledged one. */
    struct proof_place write_place;
    struct proof_place acked_place; /* offset 0: none */
    uint64_t acked_seq;
    uint64_t acked_cluster; /* as the record names it; 0: not named */
    /* The version found by the seal of this epoch; the lowest of several. */
    struct proof_place sealed_place; /* offset 0: none */
    uint64_t sealed_epoch;
    uint64_t sealed_seq;
    uint64_t sealed_cluster;
};

/* Other records about an epoch also create its claim, so a claim can exist
 * although none of the given journals has its grant. */
static inline bool proof_has_grant(const struct proof_claim *claim)
{
    return claim != NULL && claim->place.offset != 0;
}

/* The highest epoch that a replica promised or accepted for a sandbox. */
struct proof_floor {
    uint8_t key[8 + JOURNAL_RUN_SIZE]; /* subject number and run */
    uint64_t gaps;                     /* gaps of the run at that time */
    uint64_t epoch;
    struct proof_place place;
};

/* A clock reading of a member: before an owner could begin; or when it applied
 * that a cluster was taken over. */
struct proof_order {
    struct list link;
    const struct proof_run *run;
    uint64_t clock;
    struct proof_place place; /* of an admission */
};

enum { PROOF_LEASE_KEY_SIZE = 24 };

struct proof_lease {
    uint8_t key[PROOF_LEASE_KEY_SIZE]; /* number, worker, cluster; the map's
                                            key */
    uint64_t worker_clock;
    uint64_t until;
    uint64_t end_index; /* 0: the end was not read */
    uint8_t end_cause;
    struct proof_place place;
    struct list hearings;
};

/* The clock of a member when it applied the last renewal. */
struct proof_hearing {
    struct list link;
    const struct proof_run *run;
    uint64_t clock;
};

/* An incarnation of an agent. */
struct proof_life {
    uint8_t key[JOURNAL_RUN_SIZE]; /* the map's key */
    struct proof_cluster *cluster; /* that gave it leases; NULL: not named */
    struct list deaths;
};

struct proof_death {
    struct list link;
    const struct proof_run *run; /* run of the member that recorded it */
    uint64_t clock;
    uint64_t index; /* last entry applied at that time */
    enum journal_cause cause;
    struct proof_place place;
};

/* A sandbox of one cluster. */
struct proof_subject {
    const struct proof_cluster *cluster;
    struct bytes id; /* after the structure, behind the cluster's number. Both
                        are the map's key */
    uint64_t number;
    struct list claims;
    struct list spans;
    /* The leader's last choice of a worker, in the current run. */
    const struct proof_run *placed_run; /* NULL: none */
    const struct proof_name *placed_worker;
    uint64_t placed_prior;
    uint64_t placed_clock;
};

/* A finding made while records were added. */
struct proof_note {
    struct list link; /* in proof->notes */
    struct proof_finding finding;
    char reason[PROOF_REASON_SIZE_MAX];
};

struct proof {
    struct map clusters;
    uint32_t named_count; /* clusters with a number */
    struct map names;
    struct map runs_by_key;
    struct map subjects;
    struct map claims;
    struct map leases;
    struct map lives;
    struct map floors;
    struct list runs;
    struct list notes;
    uint64_t note_count;
    uint32_t file_count;
    struct proof_run *run; /* run of the current file */
    struct proof_counts counts;
    proof_finding_cb *cb; /* set during the check */
    void *cb_arg;
};

/* proof_tables.c: find or create a record. NULL: no memory, or too many. */
struct proof_name *proof_name(struct proof *proof, struct bytes text);
/* These two are of the cluster of the present record. */
struct proof_subject *proof_subject(struct proof *proof, struct bytes id);
struct proof_claim *proof_claim(struct proof *proof,
                                struct proof_subject *subject, uint64_t epoch,
                                bool *ret_is_new);
struct proof_lease *proof_lease(struct proof *proof, struct bytes name,
                                uint64_t number);

struct proof_life *proof_life(struct proof *proof, const uint8_t *key);
struct proof_floor *proof_floor(struct proof *proof,
                                const struct proof_subject *subject);
struct proof_run *proof_run(struct proof *proof, const uint8_t *key);
/* Lowers the first index that a worker's journals know. ERR_NOMEM. */
[[nodiscard]] int proof_reach(struct proof_name *name,
                              const struct proof_cluster *cluster,
                              uint64_t index);
/* Find a record. */
struct proof_subject *proof_find_subject(const struct proof *proof,
                                         const struct proof_cluster *cluster,
                                         struct bytes id);
struct proof_claim *proof_find_claim(const struct proof *proof,
                                     const struct proof_subject *subject,
                                     uint64_t epoch);
const struct proof_lease *proof_find_lease(const struct proof *proof,
                                           const struct proof_cluster *cluster,
                                           const struct proof_name *worker,
                                           uint64_t number);
const struct proof_life *proof_find_life(const struct proof *proof,
                                         const uint8_t *key);

/* proof_clusters.c: proof_enter() finds the cluster of a record, and makes it
 * that of its run. proof_add_merge() adds a record of a cluster that merges
 * into another one. */
[[nodiscard]] int proof_enter(struct proof *proof,
                              const struct journal_record *record);
[[nodiscard]] int proof_add_merge(struct proof *proof,
                                  const struct journal_record *record,
                                  struct proof_place place);
const struct proof_cluster *proof_find_cluster(const struct proof *proof,
                                               uint64_t number);
void proof_count_clusters(struct proof *proof);

/* Returns the first owner of a sandbox after its cluster had merged into
 * another one. NULL: none. */
const struct proof_span *proof_next_owner(const struct proof *proof,
                                          const struct proof_subject *subject);

/* Adds the record of a takeover through PostgreSQL; and returns the first owner
 * of a sandbox after such takeovers, or NULL. */
[[nodiscard]] int proof_add_takeover(struct proof *proof,
                                     const struct journal_record *record,
                                     struct proof_place place);
const struct proof_span *
proof_owner_in_successor(const struct proof *proof,
                         const struct proof_subject *subject);

/* proof_worker.c: adds a record of a worker. */
[[nodiscard]] int proof_add_worker(struct proof *proof,
                                   const struct journal_record *record,
                                   struct proof_place place);

/* proof_log.c: adds a record of a member. */
[[nodiscard]] int proof_add_member(struct proof *proof,
                                   const struct journal_record *record,
                                   struct proof_place place);

/* proof_states.c: proof_add_state() adds a record about states.
 * proof_check_states() checks them for one subject, whose claims must be
 * sorted. */
[[nodiscard]] int proof_add_state(struct proof *proof,
                                  const struct journal_record *record,
                                  struct proof_place place);
void proof_check_states(struct proof *proof,
                        const struct proof_subject *subject,
                        const struct proof_claim *const *claims, size_t count);

/* proof.c: report a finding, now or (proof_note) during the check. */
void proof_find(struct proof *proof, const struct proof_finding *finding);
[[nodiscard]] int proof_note(struct proof *proof,
                             const struct proof_finding *finding);

/* Returns whether a member's records cover the entry with this index of a
 * cluster's log. */
bool proof_is_covered(const struct proof *proof,
                      const struct proof_cluster *cluster, uint64_t index);

/* proof_check.c */
[[nodiscard]] int proof_check_subjects(struct proof *proof);

/* proof_order.c: judges whether `before` ended before `after` began. */
enum proof_verdict {
    PROOF_ORDERED,   /* yes; `basis` has the proof */
    PROOF_UNORDERED, /* no */
    PROOF_OVERDUE,   /* no, but its lease had ended */
    PROOF_UNKNOWN,   /* unknown; `reason` says why */
};

struct proof_judgement {
    enum proof_verdict verdict;
    enum proof_basis basis;
    const char *reason;
    struct proof_place place; /* of the contradicting record, or of the end */
};

void proof_judge(const struct proof *proof, const struct proof_span *before,
                 const struct proof_span *after,
                 struct proof_judgement *ret_judgement);

/* Returns whether an owner was still there when its cluster had been taken over
 * by another one, and what that is: UNORDERED or OVERDUE. */
bool proof_outlived(const struct proof *proof, const struct proof_span *span,
                    struct proof_judgement *ret_judgement,
                    struct proof_place *ret_admission);

#endif
