/* SPDX-License-Identifier: Apache-2.0
 * Offline recovery: the remaining data directories
 * of a cluster, and what is known of the states in them. */
#ifndef QUORATE_RECOVERY_RECOVER_H
#define QUORATE_RECOVERY_RECOVER_H

#include "base/buf.h"
#include "recovery/evicted_walk.h"
#include "recovery/survivor.h"

#include <stddef.h>
#include <stdint.h>

enum { RECOVER_DIRS_MAX = REGISTRY_REPLICAS_MAX };

struct recover {
    struct survivor survivors[RECOVER_DIRS_MAX];
    size_t count;      /* opened directories, in the given order */
    size_t newest;     /* index of the most advanced log */
    uint32_t left;     /* remaining voters of the newest membership */
    uint64_t epoch;    /* recover_apply(): all later epochs are greater */
    uint32_t left_old; /* the same, of its old half */
    /* recover_apply(): sandboxes whose states it lacks, or may lack writes of.
     * Unknown if an interrupted recovery had taken all states. */
    uint64_t lacking;
    uint64_t maybe_older;
    /* If no replica has a state, it is taken from any other directory. */
    bool takes_any_copy;
    /* The members whose states are here: the survivors, and the lost replicas
     * of such copies. The log fails every sandbox that names none of them. */
    uint64_t present[RECOVER_DIRS_MAX];
    size_t present_count;
};

/* What remains of a sandbox's state. */
enum recover_find {
    RECOVER_KEPT,   /* a copy that includes all acknowledged writes */
    RECOVER_BEHIND, /* a copy; the lost replicas may have a newer one */
    RECOVER_NONE,   /* a replica is here, but no state was saved */
    RECOVER_LOST,   /* no directory has it */
    RECOVER_FINDS
};

/* Opens the directories. Errors are those of survivor_open(); ERR_BADARG: they
 * don't belong together. Must be closed also after an error. */
[[nodiscard]] int recover_open(struct recover *recover, const char *const *dirs,
                               size_t count, struct buf *error);
void recover_close(struct recover *recover);

/* Returns whether the remaining voters can elect a leader. */
bool recover_has_quorum(const struct recover *recover);

/* The newest copy of a sandbox's state in all directories. */
struct recover_found {
    enum recover_find find;
    struct survivor *holder; /* NULL: none has a copy */
    struct state_stamp stamp;
    bool is_from_other; /* the holder is no replica */
};

/* A pass over the states of one survivor's log. */
struct recover_pass {
    struct survivor *log;
    bool fills_entries;  /* that survivor gets the entries of all */
    struct bucket *sums; /* as in struct evicted_walk */
    /* An error ends the pass. */
    int (*visit)(void *arg, const struct sandbox *sandbox,
                 const struct recover_found *found);
    void *arg;
};

/* Visits the sandboxes, evicted or not, and the conflict copies, which have
 * reserved ids. An error has a line in `error`. */
[[nodiscard]] int recover_visit(struct recover *recover,
                                const struct recover_pass *pass,
                                struct buf *error);

/* Returns a walk over all directories, by the log of one of them. */
struct evicted_walk recover_walk(struct recover *recover, struct survivor *log);

/* Calls `visit` for each state that has no entry, in the buckets whose `sums`
 * differ from the log. Elsewhere such a state is left over from a removal. */
[[nodiscard]] int recover_visit_without_entry(const struct evicted_walk *walk,
                                              void (*visit)(void *arg,
                                                            struct bytes id),
                                              void *arg);

struct recover_request {
    const char *cluster;  /* its id, as a confirmation */
    const char *position; /* TERM:INDEX that the log must reach, or NULL */
    const char *name;     /* a valid new name of the member, or NULL */
    bool behind;          /* accept a log that lacks entries */
    bool runs_work;       /* in place of holding it */
};

/* Makes the first directory the only member of a new cluster. */
[[nodiscard]] int recover_apply(struct recover *recover,
                                const struct recover_request *request,
                                struct buf *error);

#endif
