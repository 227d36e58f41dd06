/* SPDX-License-Identifier: Apache-2.0
 * Members tell each other how many of their replicas may be stale (catch_up.c),
 * so that any of them can report whether all states are complete. */
#include "base/err.h"
#include "base/fields.h"
#include "node/membership/membership.h"
#include "node/states/repair/repair.h"
#include "node/states/shared/data.h"

enum { TELL_MS = 5000, REPORT_SIZE = 9 };

/* Returns the place of a member's entry, or of a free entry. */
static struct peer_lag *peer_of(const struct node *node, uint64_t id)
{
    struct peer_lag *peers = node->states->catch_up.peers;
    struct peer_lag *spare = NULL;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (peers[i].id == id) {
            return &peers[i];
        }
        if (spare == NULL &&
            (peers[i].id == 0 ||
             members_by_id(&node->members, peers[i].id) == NULL)) {
            spare = &peers[i];
        }
    }
    return spare;
}

struct states_lag states_lag(const struct node *node,
                             const struct member *member)
{
    const struct peer_lag *peer;

    if (member == NULL || !member->is_up) {
        return (struct states_lag){0};
    }
    if (member == node->self) {
        return catch_up_lag(node);
    }
    peer = peer_of(node, member->id);
    return peer != NULL && peer->id == member->id && peer->is_known
               ? peer->lag
               : (struct states_lag){.count = UINT64_MAX};
}

static struct peer_lag *take_peer(struct node *node, uint64_t id)
{
    struct peer_lag *peer = peer_of(node, id);

    if (peer != NULL && peer->id != id) {
        *peer = (struct peer_lag){.id = id};
    }
    return peer;
}

void lags_tell(struct node *node)
{
    struct states_lag lag = catch_up_lag(node);
    struct buf report;

    buf_init(&report, REPORT_SIZE);
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        struct peer_lag *peer = member != node->self && member->is_up
                                    ? take_peer(node, member->id)
                                    : NULL;

        if (peer == NULL ||
            (peer->told == lag.count && node->now_ms < peer->tell_ms)) {
            continue;
        }
        buf_clear(&report);
        buf_put_u64(&report, lag.count);
        buf_put_u8(&report, lag.has_stale);
        if (buf_error(&report) == 0) {
            links_send_member(node, member->id, "lag", buf_bytes(&report));
            peer->told = lag.count;
            peer->tell_ms = node->now_ms + TELL_MS;
        }
    }
    buf_close(&report);
}

int lags_receive(struct node *node, struct link *link, struct bytes message,
                 struct blob *shared)
{
    struct peer_lag *peer = take_peer(node, link->member->id);
    struct fields fields = fields_of(message);
    uint64_t count = take_u64(&fields);
    bool has_stale = take_u8(&fields) != 0;

    (void)shared;
    if (fields.rv != 0) {
        return ERR_MALFORMED;
    }
    if (peer != NULL) {
        peer->is_known = true;
        peer->lag = (struct states_lag){.count = count, .has_stale = has_stale};
    }
    return 0;
}

void lags_member_up(struct node *node, struct member *member)
{
    struct peer_lag *peer = peer_of(node, member->id);

    if (peer != NULL) {
        *peer = (struct peer_lag){.id = member->id};
    }
}
