/* SPDX-License-Identifier: Apache-2.0
 * Handles members that were removed, or whose cluster was merged, while they
 * were offline. A returning member sends a hello with its old identity, and is
 * told:
 *
 *   returned ── hello ──────────────▶ any member   reads what the cluster has
 *            ◀── refused(removed) ──               decided until now
 *            ◀── refused(gone_over) ──
 *
 * If it may join automatically, it rejoins (rejoin.h) as a new member that
 * knows the other members. So it never bootstraps a cluster again, whatever its
 * settings say.
 *
 * A running learner rejoins in the same way after the message `make_room`, by
 * which the leader announces that it needs the place for another member. */
#include "base/err.h"
#include "base/numbers.h"
#include "node/membership/internal.h"
#include "node/membership/rejoin.h"
#include "node/shared/parts.h"

#include <string.h>

enum {
    AGAIN_MS = 1000,
    FAILED_AGAIN_MS = 5000,
    THERE_MS = 5000,
    ALONE_AGAIN_MS = 15000,
    MAKE_ROOM_MS = 60000
};

/* --- The cluster's side --------------------------------------------------- */

static bool is_known(const struct node *node, uint64_t id)
{
    return directory_find(&node->machine.directory, id) != NULL ||
           membership_roles(consensus_membership(node), id) != 0;
}

static void read_done(struct node *node, struct consensus_read *read, int rv)
{
    struct dropped *dropped = &node->membership->dropped;
    struct link *link = links_find(node, bytes_of_string(dropped->name));

    (void)read;
    dropped->is_reading = false;
    if (link == NULL || link->member != NULL) {
        return;
    }
    hello_refuse(node, link,
                 rv == 0 && !is_known(node, dropped->id) ? "removed"
                                                         : "unknown_member");
}

bool dropped_ask(struct node *node, const struct descriptor *descriptor)
{
    struct dropped *dropped = &node->membership->dropped;

    if (!voters_are_chosen(node) || dropped->is_reading ||
        descriptor->cluster != node->membership->descriptor.cluster ||
        consensus_leader(node) == 0) {
        return false;
    }
    dropped->is_reading = true;
    dropped->id = descriptor->id;
    memcpy(dropped->name, descriptor->name, sizeof(dropped->name));
    dropped->read.done = read_done;
    consensus_read(node, &dropped->read);
    return true;
}

/* --- Who returned --------------------------------------------------------- */

bool dropped_rejoin(struct node *node, const char *why)
{
    int rv = rejoin_begin(node, &node->membership->descriptor);

    if (rv != 0) {
        log_line(LOG_ERROR, "begin_anew_failed", "why=\"%s\"", err_text(rv));
        node->membership->dropped.again_ms = node->now_ms + FAILED_AGAIN_MS;
        return false;
    }
    log_line(LOG_WARN, "begins_anew",
             "why=\"%s; this member moves its files aside, and rejoins as a "
             "new member\"",
             why);
    node->begins_anew = true;
    node->is_stopping = true;
    loop_stop(node->loop);
    return true;
}

int dropped_receive_make_room(struct node *node, struct link *link,
                              struct bytes content, struct blob *shared)
{
    (void)link;
    (void)content;
    (void)shared;
    node->membership->dropped.makes_room_ms = node->now_ms + MAKE_ROOM_MS;
    return 0;
}

/* Returns whether this member was removed by an operator, who is about to stop
 * it. A failed member may also return just when the cluster drops it, or spend
 * a long time with another member that hasn't heard of the drop. */
static bool is_by_operator(const struct node *node, const struct member *by)
{
    return by != NULL && node->now_ms - by->redial.linked_ms >= THERE_MS &&
           node->now_ms < node->membership->dropped.led_until_ms;
}

/* A member that believed such a refusal could reset itself while it gets the
 * only vote. Its next hello gets an answer from the log. */
bool dropped_is_too_early(const struct node *node, const struct member *by)
{
    if (membership_is_waiting(node)) {
        return by == NULL;
    }
    return node->now_ms < node->membership->dropped.new_until_ms &&
           (by == NULL || by->id != consensus_leader(node)) &&
           membership_roles(consensus_membership(node), node->self->id) != 0;
}

bool dropped_refused(struct node *node, bool is_removed,
                     const struct member *by)
{
    struct dropped *dropped = &node->membership->dropped;
    bool makes_room = node->now_ms < dropped->makes_room_ms;

    if (node->begins_anew) {
        return true;
    }
    if (!voters_admit_this_member(node)) {
        return false;
    }
    if (node->is_leaving) {
        if (is_removed) {
            dropped->is_expelled = true;
            parts_expelled(node); /* another member needed its place */
        }
        return true;
    }
    if (membership_is_waiting(node) ||
        (!is_removed && (node->now_ms - node->started_ms < THERE_MS ||
                         node->now_ms < dropped->new_until_ms))) {
        /* The peer doesn't know yet that this member waits, or has joined. */
        dropped->again_ms = node->now_ms + AGAIN_MS;
        return by == NULL;
    }
    if (is_removed && !makes_room && is_by_operator(node, by)) {
        dropped->is_expelled = true;
    }
    if (is_removed && !dropped->is_expelled) {
        if (!dropped_rejoin(node, makes_room
                                      ? "a member in another zone or on "
                                        "another host needs its place, or it "
                                        "has given its replicas away"
                                      : "it was replaced while it was away")) {
            return false;
        }
        rejoin_mark_dropped(node->settings->data_dir);
        return true;
    }
    if (!dropped->is_expelled) {
        /* The peer may not have been able to find out. */
        dropped->again_ms = node->now_ms + AGAIN_MS;
    }
    return false;
}

bool dropped_merged(struct node *node)
{
    if (node->begins_anew || !voters_are_chosen(node)) {
        return node->begins_anew;
    }
    if (rejoin_is_early(node)) {
        node->membership->dropped.again_ms = node->now_ms + AGAIN_MS;
        return true;
    }
    return dropped_rejoin(node, "its cluster was merged into another cluster");
}

/* Returns for how long after the loss of its leader a removal can be an
 * operator's. That time must end well before the cluster may drop it. */
static uint64_t recently_led_ms(const struct node *node)
{
    uint64_t replaces_ms = membership_replaces_after_ms(node);

    return replaces_ms == 0 ? THERE_MS : u64_min(THERE_MS, replaces_ms / 4);
}

void dropped_tick(struct node *node)
{
    struct dropped *dropped = &node->membership->dropped;

    if (membership_is_waiting(node)) {
        dropped->new_until_ms = node->now_ms + THERE_MS;
    }
    if (consensus_leader(node) != 0) {
        dropped->led_until_ms = node->now_ms + recently_led_ms(node);
    }
    /* A copy from before its admission has nothing that a recovery could need.
     * It still asks for admission, so the leader would take it in and drop it
     * again and again, each time before it could invite it. */
    if (node->membership->is_outdated && membership_is_waiting(node) &&
        voters_admit_this_member(node) && !node->is_stopping &&
        !node->is_leaving && node->now_ms >= dropped->again_ms) {
        (void)dropped_rejoin(node, "its data directory is an old copy");
        return;
    }
    /* It may have been dropped, and nobody says so unasked. An outdated member
     * may be dropped before the leader invites it, and a peer that refused an
     * earlier hello may have joined the cluster since. */
    if ((node->membership->is_outdated ||
         (consensus_leader(node) == 0 && !membership_is_waiting(node))) &&
        dropped->again_ms == 0 && !dropped->is_expelled &&
        voters_admit_this_member(node)) {
        dropped->again_ms = node->now_ms + ALONE_AGAIN_MS;
    }
    if (dropped->again_ms != 0 && node->now_ms >= dropped->again_ms) {
        dropped->again_ms = 0;
        hello_all(node);
    }
}
