/* SPDX-License-Identifier: Apache-2.0
 * What a member knows of the writes that replicas may lack; a part of data.h.
 * node/states/README.md has the rules. */
#ifndef QUORATE_NODE_STATES_SHARED_LAG_DATA_H
#define QUORATE_NODE_STATES_SHARED_LAG_DATA_H

#include "base/map.h"
#include "cluster/members.h"
#include "node/states/shared/shared.h"

/* A write's place among those that have ended here without all answers. */
struct write_mark {
    uint64_t order;
    uint64_t ended_ms;
};

/* The writes whose last answers may still come; unconfirmed.c */
struct unconfirmed {
    struct map by_ticket;
    struct list queue;   /* the same, the oldest first */
    uint64_t last_order; /* of the newest write */
    size_t count_max;    /* of these writes, and of each peer's ids */
};

enum { MISSED_BATCH_MAX = 256 };

/* The ids that a peer is checking. */
struct missed_batch {
    uint64_t number;
    uint32_t count;          /* 0: there is no batch */
    struct write_mark first; /* of its oldest write */
    struct buf message;
    uint64_t send_ms;
};

/* What this member, as a coordinator, knows that a peer may lack. */
struct missed {
    struct map ids;    /* that are not in the batch yet */
    struct list queue; /* the same, in the order of their first miss */
    struct missed_batch batch;
    uint64_t doubt;      /* the last reason why it may lack anything */
    uint64_t heard;      /* the last doubt that its lag includes */
    bool has_overflowed; /* and its pass has not ended since */
};

/* What one member says about the replicas of another, or about its own. */
struct lag_row {
    uint64_t member;
    struct states_lag lag; /* by its own word, or all while it is doubted */
    uint32_t missed;       /* ids that it has yet to check */
};

/* A question covers the writes that have ended, and the log up to `epoch`. */
struct lag_question {
    uint64_t number;
    uint64_t epoch;
};

/* The content of the message `lag`. Its numbers only grow. */
struct lag_report {
    struct states_lag lag; /* the sender's */
    uint64_t doubt;        /* about the receiver */
    uint64_t heard;        /* the receiver's last doubt */
    uint64_t checked;      /* the receiver's last batch that is done */
    struct lag_question question;
    uint64_t answered; /* the receiver's last question that is settled */
    uint8_t row_count;
    struct lag_row rows[MEMBERS_MAX]; /* the sender and whom it is linked to */
};

/* A connected member, or this member. All of it ends with the link. */
struct peer_lag {
    uint64_t id;   /* 0: the entry is free */
    bool is_known; /* it has reported */
    bool tracks;   /* it is newer than 0.13, and reports more than `lag` */
    struct lag_report report;
    struct missed missed;
    uint64_t batch;    /* its last batch that this member has taken */
    uint64_t checked;  /* ... and has finished */
    uint32_t checks;   /* for that batch, or for that of an earlier link */
    uint64_t question; /* of the peer; answered once all is confirmed ... */
    uint64_t order;    /* ... up to this write */
    uint64_t answered;
    uint64_t told; /* the hash of the last report for it */
    uint64_t tell_ms;
};

/* Which writes the lag of a member covers. */
enum lag_view {
    LAG_SO_FAR,     /* those that a member has missed an answer to */
    LAG_ANSWERED,   /* those before a question that all have answered */
    LAG_UNANSWERED, /* the same, but an answer is missing */
};

/* lags.c and gates.c */
struct lags {
    struct peer_lag peers[MEMBERS_MAX]; /* the first is this member */
    uint64_t last_number;               /* of doubts, batches and questions */
    struct lag_question question;       /* this member's last one */
    bool has_news;                      /* since the last turn */
    uint64_t awaited_order; /* the write that delays an answer; or 0 */
    uint64_t overdue;       /* the last question that a call has given up on */
    enum lag_view view;
    struct list waiting;    /* calls, for the answers to their questions */
    uint64_t exit_question; /* of this member as a leaver; 0: none yet */
    uint64_t exit_ms;       /* when it stops waiting for the answers */
};

#endif
