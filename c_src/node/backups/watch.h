/* SPDX-License-Identifier: Apache-2.0
 * The messages between the member that a backup calls (watch.c) and all members
 * that report their writes to it (reports.c), including itself. They are never
 * repeated: a link keeps their order, and its end is the end of the watch.
 * Private to node/backups/. */
#ifndef QUORATE_NODE_BACKUPS_WATCH_H
#define QUORATE_NODE_BACKUPS_WATCH_H

#include "node/backups/internal.h"

enum { WATCHES_MAX = 8 }; /* on a member */

/* The members that report. */
struct watchers {
    uint8_t count;
    uint64_t ids[MEMBERS_MAX];
};

enum watch_step : uint8_t { WATCH_BEGIN, WATCH_ASK, WATCH_PAUSE, WATCH_END };

/* The message `watch`. All steps but the end ask for a report. */
struct watch_order {
    uint64_t run;
    uint64_t question;
    enum watch_step step;
    struct watchers watchers;
};

/* The message `watched`. */
struct watch_report {
    uint64_t run;
    uint64_t question; /* 0: it only brings ids */
    bool has_written;  /* a write has begun or ended since the last answer */
    bool is_lost;
    struct bytes ids; /* blocks: of the writes and seals that have ended */
};

/* reports.c */
void reports_order(struct node *node, const struct watch_order *order);
[[nodiscard]] int reports_receive(struct node *node, struct link *link,
                                  struct bytes content, struct blob *shared);
void reports_member_up(struct node *node, struct member *member);
void reports_member_down(struct node *node, const struct member *member);
void reports_close(struct node *node);

/* watch.c */
void watches_report(struct node *node, uint64_t to,
                    const struct watch_report *report);
[[nodiscard]] int watches_receive(struct node *node, struct link *link,
                                  struct bytes content, struct blob *shared);
void watches_event(struct node *node, const struct command_event *event);
void watches_spoil(struct node *node);
void watches_member_down(struct node *node, const struct member *member);
void watches_link_down(struct node *node, struct link *link);
void watches_turn(struct node *node);
void watches_close(struct node *node);

#endif
