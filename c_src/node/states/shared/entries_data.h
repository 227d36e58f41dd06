/* SPDX-License-Identifier: Apache-2.0
 * What entries/ and evicted/ keep in memory, as a part of `node->states`
 * (data.h). */
#ifndef QUORATE_NODE_STATES_SHARED_ENTRIES_DATA_H
#define QUORATE_NODE_STATES_SHARED_ENTRIES_DATA_H

#include "node/shared/entry_store.h"
#include "node/states/shared/shared.h"
#include "registry/id_buf.h"
#include "state/inventory.h"
#include "store/state/entry_db.h"

/* --- entry_calls.c -------------------------------------------------------- */

/* Zeros, and `done`, make a call that is ready for use. */
struct entry_call {
    /* Called once, and never from entry_call_start(). The answer's error may
     * also be ERR_TIMEOUT, or ERR_NO_QUORUM after a lost link. */
    void (*done)(struct node *node, struct entry_call *call,
                 const struct entry_message *answer);
    struct list link;
    uint64_t ticket; /* 0: it is not under way */
    uint64_t to;
    uint64_t deadline_ms;
};

/* --- entry_rounds.c ------------------------------------------------------- */

/* entry_round.c has the table of allowed moves. */
enum round_step {
    ROUND_IDLE,
    ROUND_UNCHECK, /* a new replica has to compare all states, not only new ones
                    */
    ROUND_PROBE,   /* asks the next holder for its digest */
    ROUND_SCAN,    /* pulls all items of that holder, the first time */
    ROUND_CHANGES, /* pulls what it has stored since the last round */
    ROUND_SAVE,    /* stores how complete this member is */
    ROUND_COMPARE, /* copies the states of the unchecked entries */
    ROUND_STEPS
};

/* The steps PROBE, SCAN and CHANGES, for one holder after the other. */
struct round_pull {
    uint32_t first;      /* place of the holder that is asked first */
    uint32_t next_first; /* the same for the next round */
    uint32_t asked;      /* holders that are done, or have failed */
    uint32_t pulled;     /* holders whose items are here, with this member */
    uint64_t position;   /* the highest among the holders that were probed */
    uint64_t horizon;    /* the highest among the holders, if they were asked */
    uint32_t horizons_left;   /* holders to ask for it */
    struct entry_cursor goal; /* this holder's cursor, once it is pulled */
    uint64_t change;          /* the last change that has arrived */
    uint32_t returns;         /* to the previous holder */
    uint32_t timeouts;        /* in a row, of one page */
    bool has_more;            /* pages follow the page that is being merged */
    bool may_return;          /* the previous holder counts in `pulled` */
};

/* The result of the last round. */
struct round_result {
    int rv;
    uint64_t epoch; /* at its beginning */
    uint64_t failed_sets;
    uint64_t unreached; /* see entry_rounds_unreached() */
    uint64_t took_ms;
    uint64_t ended_ms;
};

/* A long round rests between pages while callers need the disks. */
struct round_pace {
    uint64_t resume_ms;
    uint64_t rested_ms;  /* in this round */
    uint64_t callers_ms; /* until when the cluster counts as in use */
};

/* Each flag implies the flag before it. */
struct round_standby {
    bool keeps_all;      /* this member is the standby, and wants all states */
    bool has_all;        /* it has the states of all checked entries */
    bool is_prepared;    /* a round was short enough for a takeover */
    uint32_t slow_count; /* rounds in a row that were too long for that */
};

enum { ROUND_BURIED_MAX = 1024 };

/* The ids that have got a tombstone since the round began. */
struct round_buried {
    uint64_t hashes[ROUND_BURIED_MAX];
    uint64_t count; /* may be more than fit */
};

struct entry_round {
    enum round_step step; /* changed only by entry_round_move() */
    struct entry_call call;
    struct id_buf after;            /* the last id of the previous page */
    struct entry_progress progress; /* what ROUND_SAVE will store */
    struct round_pull pull;
    struct round_pace pace;
    struct round_buried buried;

    /* What the log said when the round began. */
    uint64_t began_ms;
    uint64_t epoch;
    uint64_t expected; /* entries, at least */
    uint64_t written;  /* the highest version of an EVICT or a BURY */
    uint64_t synced;   /* the lowest version that these can still have */
    struct evicted_set holders;

    /* These outlast a round. */
    struct round_result last;
    struct round_standby standby;
    uint64_t unchecked_epoch; /* of the last round that unchecked all */
    uint64_t buried_version;  /* no tombstone has a greater version */
    uint64_t report_ms;       /* earliest time for a report of writes */
    bool is_due;              /* entries have changed since it began */
    bool has_missed; /* this member may have missed writes since then */
    bool is_current; /* a round has made up for all missed writes */
    bool has_writes; /* of states, since the last report */
};

/* A member's last ENTRIES_REPORT. */
struct holder_report {
    uint64_t member;
    uint64_t synced;
    uint64_t applied;
    uint64_t compared;
    uint64_t failed_sets;
    int rv;
};

/* --- evicted_compare.c ---------------------------------------------------- */

/* Tells its writes from those of transfer.c. */
#define COMPARE_TICKET (UINT64_C(1) << 62)

struct evicted_compare {
    struct entry_call call;
    struct compare_page *page;
    struct id_buf after;
    uint64_t failed_sets;
    uint64_t unreached;
    uint64_t stored_ms;
    uint32_t serial; /* of the page */
    uint32_t storing;
    uint32_t loads;
    int rv;
    bool has_more;
};

/* --- suspects.c ----------------------------------------------------------- */

/* What a pass of the cleanup has done so far. */
struct cleanup_counts {
    uint64_t deleted;
    uint64_t reported;
    uint64_t postponed;
    uint64_t unsearched; /* states in buckets that this member has to search */
    uint64_t unreported; /* ... that the log may not know yet */
};

/* The states that a pass suspects, until their buckets are verified. */
struct suspects {
    struct entry_call call;
    struct buf all; /* of struct suspect */
    struct buf ids;
    size_t first; /* the suspects of the current bucket */
    size_t end;
    uint64_t epoch; /* of its verdict */
    uint64_t due_ms;
    bool is_judging;
    bool is_busy;
    struct cleanup_counts counts;
};

/* --- evicted_cleanup.c ---------------------------------------------------- */

/* With zeros, a pass begins. */
struct evicted_cleanup {
    struct entry_call call;
    struct buf inventory;
    struct inventory rest; /* of it */
    struct id_buf after;
    struct suspects suspects;
    uint64_t began;    /* epoch; 0: the pass has not read its first page */
    uint64_t searched; /* epoch of its last search, as the log has it */
    uint64_t named_sets;
    uint64_t due_ms;
    uint64_t postponed_ms; /* when a pass with postponed states is repeated */
    bool has_sent_search;  /* since the start */
    bool is_scanning;
    bool needs_majority; /* its own entries don't explain the next id */
    bool is_due;         /* another pass */
};

/* --- entry_repair.c ------------------------------------------------------- */

struct entry_scrub {
    struct entry_call call;
    struct id_buf after;
    uint64_t began_ms;
    uint64_t due_ms;
    uint64_t found;
    uint64_t damaged; /* by the last scrub */
};

struct entry_repair {
    struct entry_call call;
    struct id_buf id;
    struct evicted_set holders;
    struct buf newest;
    uint64_t epoch;
    uint64_t doubt_ms; /* when the buckets may be doubted again */
    uint64_t repaired; /* since the start */
    uint32_t asked;    /* holders, like the next two */
    uint32_t whole;
    uint32_t damaged;
    uint32_t doubts;
};

enum { HOLDER_IN_USE_MS = 10000 }; /* after a caller's write */

/* All that a member keeps in memory about the entries. */
struct holder {
    uint64_t in_use_until_ms; /* callers share the disk, so commits are paced */
    struct entry_db *db;
    struct map tickets; /* of struct entry_call */
    struct list calls;
    uint64_t ticket;
    struct list jobs;
    uint64_t preferred; /* a holder that answered while another was slow */
    struct entry_round round;
    struct evicted_compare compare;
    struct evicted_cleanup cleanup;
    struct entry_scrub scrub;
    struct entry_repair repair;
    struct holder_report reports[MEMBERS_MAX];
    uint64_t failed; /* leader: the new replica at which a move has failed */
    uint64_t failed_ms;
    uint32_t proposals;
};

#endif
