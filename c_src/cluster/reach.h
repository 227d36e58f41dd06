/* SPDX-License-Identifier: Apache-2.0
 * The partition detector. Each member sends a message to each other one every
 * REACH_PROBE_MS (reach_report.h), with what it knows about who hears whom, so
 * that all of them get the same matrix of links:
 *
 *            hears q1 q2 q3        a row is said by its member, with a number
 *   q1 says        x  x  .         that grows, and is passed on by those who
 *   q2 says        x  x  x         hear it; one that is not said again is
 *   q3 says        .  x  x         forgotten (REACH_ROW_MS)
 *
 * Two members reach one another if one of them hears the other. One direction
 * is enough: if TCP loses one direction permanently, nothing new arrives in the
 * other one either, while packets that are lost by chance delay only one
 * direction. So a packet that is lost three times is not a partition.
 *
 * A member learns in two ways whether its messages arrive: from the other's
 * messages, and from the acknowledgements of its system. If one direction is
 * cut, the sender gets no acknowledgements, but still packets, without new
 * bytes.
 *
 * The system of a stopped member still acknowledges packets. Such a member
 * counts as silent only after REACH_STOPPED_MS. And a member that did not run
 * itself first has to read its input, since that time was not the others'
 * silence.
 *
 * A pure state machine. docs/guides/partitions.md describes the results for
 * users. */
#ifndef QUORATE_CLUSTER_REACH_H
#define QUORATE_CLUSTER_REACH_H

#include "base/buf.h"
#include "base/bytes.h"
#include "cluster/reach_report.h"

#include <stdint.h>

enum {
    REACH_TICK_MS = 50,      /* normal interval of ticks */
    REACH_PROBE_MS = 250,    /* interval of messages to a member */
    REACH_SILENCE_MS = 1750, /* silence after which a member is not heard */
    REACH_DOUBT_MS = 1000,   /* the same for one without acknowledgements */
    REACH_ROW_MS = 1500,     /* age at which a row from others is ignored */
    REACH_STOPPED_MS = 3000, /* the same for one whose system answers, if no
                                other member hears it */
    REACH_DELAYED_MS = 7000, /* or if another one hears it, or there is no
                                other: five losses in a row take 6.2 s */
    REACH_DOWN_MS = 500,     /* the same for one whose link has ended */
    REACH_CUT_MS = 2000, /* silence after which a link is cut, since TCP would
                            notice the end of a partition late */
    REACH_ANSWERED_MS = 1700, /* longest answer time of a system: three losses
                                 in a row take 1.4 s */
    REACH_STRAY_MS = 300, /* time after which packets without new bytes are not
                             just retransmissions */
    /* Delay of a tick that shows that this member was stopped. */
    REACH_LATE_MS = 200,
    REACH_UNREAD_TICKS = 8, /* ticks that wait for unread input */
    REACH_RTT_SAMPLES = 16, /* samples for the median */
    REACH_GROUPS_MAX = 32,  /* groups in a view */
};

/* This member's knowledge of one member. */
struct reach_peer {
    uint64_t id;
    bool is_heard;    /* its messages arrive here */
    bool is_arriving; /* its packets arrive here, and ours don't arrive there */
    bool is_deaf;     /* its message arrived, and said that ours don't */
    bool is_linked;   /* there is a link */
    bool was_heard;   /* `is_heard` was true on this link */
    bool has_counters;   /* the counters below belong to this link */
    uint64_t heard_ms;   /* time of its last message; 0: never */
    uint64_t packets;    /* received on the link */
    uint64_t received;   /* new bytes in them */
    uint64_t acked;      /* our bytes that its system has acknowledged */
    uint64_t acked_ms;   /* last growth of `acked` */
    uint64_t good_ms;    /* last growth of `received` or `acked` */
    uint64_t stray_ms;   /* time of packets without growth of either */
    uint64_t down_ms;    /* end of the last link; 0: there is a link */
    uint64_t stamp_us;   /* its last stamp; 0: none */
    uint64_t stamped_us; /* its arrival, by our clock */
    uint32_t rtt_us[REACH_RTT_SAMPLES];
    uint32_t rtt_count;   /* all so far */
    struct reach_row row; /* its last report; bits are our positions */
    uint64_t row_ms;      /* time of that report */
};

/* The known part of the matrix. Bits are positions of members. */
struct reach_matrix {
    uint16_t known; /* members that are heard, or that others hear */
    /* Who reaches whom; symmetric; includes itself. */
    uint16_t links[REACH_MAX];
    uint16_t one_way[REACH_MAX]; /* [a] bit b: a's messages reach b, but not the
                                    other way */
};

struct reach {
    uint64_t self; /* id */
    uint64_t number;
    uint64_t ticked_ms; /* 0: never */
    uint64_t sent_ms;   /* time of the last messages */
    bool is_due;        /* there are changes to be sent */
    uint32_t unread_ticks;
    uint32_t count;
    /* By ascending id, including this member. */
    struct reach_peer peers[REACH_MAX];
    struct reach_matrix matrix;
};

struct reach_config {
    uint64_t self;   /* id; never 0 */
    uint64_t number; /* greater than in earlier runs: a time */
};

enum reach_event_type {
    REACH_TICK,      /* every REACH_TICK_MS */
    REACH_MEMBERS,   /* ids, count: the current members */
    REACH_PROBE,     /* from, bytes */
    REACH_LINK_UP,   /* from */
    REACH_LINK_DOWN, /* from */
    REACH_COUNTERS,  /* from, packets, received, acked: counters of its link,
                        before a tick */
};

struct reach_event {
    enum reach_event_type type;
    uint64_t now_ms;
    uint64_t now_us; /* PROBE: a clock for measuring only */
    bool has_unread; /* TICK: there is unread input from members */
    const uint64_t *ids;
    uint32_t count;
    uint64_t from;
    struct bytes bytes;
    uint64_t packets;
    uint64_t received;
    uint64_t acked;
};

struct reach_effects {
    bool is_probe_due; /* send reach_put_probe() to all linked members */
    bool is_changed;   /* the matrix has changed */
    uint16_t cut;      /* links to be cut; bits are positions */
};

void reach_init(struct reach *reach, const struct reach_config *config);

/* 0; ERR_MALFORMED, ERR_UNSUPPORTED: the probe cannot be read, ERR_LIMIT: more
 * than REACH_MAX members. Nothing has changed then. */
[[nodiscard]] int reach_step(struct reach *reach,
                             const struct reach_event *event,
                             struct reach_effects *ret_effects);

/* Appends the message for one member. */
void reach_put_probe(const struct reach *reach, uint64_t to, uint64_t now_ms,
                     uint64_t now_us, struct buf *out);

void reach_check(const struct reach *reach); /* the invariants */

/* Returns a member by its id; NULL: not a member. */
const struct reach_peer *reach_peer(const struct reach *reach, uint64_t id);

/* --- For users (reach_view.c) --------------------------------------------- */

struct reach_view {
    /* The largest sets of members that all reach one another. No set is part of
     * another one, but a member may be in several. Ordered by size, the largest
     * first, then by their lowest bits. */
    uint16_t groups[REACH_GROUPS_MAX];
    uint32_t group_count;
    bool has_more;     /* there are more groups than REACH_GROUPS_MAX */
    uint16_t missing;  /* members that this one does not reach */
    uint16_t unheard;  /* members that none of the known ones hears */
    uint32_t together; /* size of the largest group with this member */
};

void reach_view(const struct reach *reach, struct reach_view *ret_view);

/* Returns the last round-trip time, and the median of the last
 * REACH_RTT_SAMPLES. False: there was none. */
bool reach_rtt(const struct reach_peer *peer, uint32_t *ret_last_us,
               uint32_t *ret_median_us);

/* Finds the groups of a symmetric matrix among `members`. */
void reach_groups(const uint16_t links[REACH_MAX], uint16_t members,
                  struct reach_view *view);

#endif
