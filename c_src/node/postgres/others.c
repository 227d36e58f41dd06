/* SPDX-License-Identifier: Apache-2.0
 * Which other members reach the database. They tell the leader after each
 * probe. Only the leader seals states, so one that is alone in its outage
 * transfers the leadership. */
#include "node/postgres/internal.h"

enum {
    CONNECTED_MS = 5000,
    FRESH_MS = 2000,
    /* Longer than FRESH_MS, and than members differ at the end of an outage. */
    ALONE_TICKS_MAX = 4 * TICKS_A_SECOND,
};

int others_receive(struct node *node, struct link *link, struct bytes message,
                   struct blob *shared)
{
    struct connected *all = node->postgres->connected;
    struct connected *place = all;

    (void)message;
    (void)shared;
    for (size_t i = 0; i < MEMBERS_MAX && place->id != link->member->id; i++) {
        if (all[i].id == link->member->id ||
            all[i].heard_ms < place->heard_ms) {
            place = &all[i];
        }
    }
    *place =
        (struct connected){.id = link->member->id, .heard_ms = node->now_ms};
    return 0;
}

/* A member that is cut off from the database has to stop sandboxes too. */
int others_receive_fenced(struct node *node, struct link *link,
                          struct bytes message, struct blob *shared)
{
    (void)link;
    (void)message;
    (void)shared;
    node->postgres->watch.was_adopted |=
        node->postgres->watch.status == POSTGRES_UNAVAILABLE;
    return 0;
}

void others_tell_all(struct node *node, const char *kind)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self) {
            links_send_member(node, member->id, kind, bytes_of_string("+"));
        }
    }
}

void others_tell(struct node *node)
{
    const struct watch *watch = &node->postgres->watch;

    if (postgres_is_available(node) && !consensus_is_leader(node)) {
        links_send_member(node, consensus_leader(node), "postgres",
                          bytes_of_string("+"));
    }
    if (watch->was_adopted && watch->status == POSTGRES_FENCED) {
        others_tell_all(node, "postgres_fenced");
    }
}

static bool has_reported(const struct node *node, uint64_t id,
                         uint64_t within_ms)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (node->postgres->connected[i].id == id) {
            return node->postgres->connected[i].heard_ms + within_ms >
                   node->now_ms;
        }
    }
    return false;
}

const struct member *others_find_unconnected(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self && member->is_up &&
            !has_reported(node, member->id, CONNECTED_MS)) {
            return member;
        }
    }
    return NULL;
}

static const struct member *find_successor(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->is_up && has_reported(node, member->id, FRESH_MS) &&
            (membership_roles(consensus_membership(node), member->id) &
             ROLE_VOTER) != 0) {
            return member;
        }
    }
    return NULL;
}

void others_tick(struct node *node)
{
    struct postgres *postgres = node->postgres;
    enum postgres_status status = postgres_status(node);
    bool is_cut_off = status == POSTGRES_UNAVAILABLE ||
                      (status == POSTGRES_NOT_CONFIGURED &&
                       postgres->is_leading && postgres_count(node) > 0);
    const struct member *next =
        postgres->is_leading && is_cut_off ? find_successor(node) : NULL;

    postgres->alone_ticks = next == NULL ? 0 : postgres->alone_ticks + 1;
    if (next != NULL && postgres->alone_ticks >= ALONE_TICKS_MAX) {
        postgres->alone_ticks = 0;
        if (consensus_transfer(node, next->id) == 0) {
            log_line(LOG_WARN, "postgres_leader_cut_off", "to=%.*s",
                     (int)next->name.size, (const char *)next->name.data);
        }
    }
}
