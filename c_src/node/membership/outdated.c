/* SPDX-License-Identifier: Apache-2.0
 * Members whose data directory is an old copy. They have forgotten promises:
 * entries, votes, states. So all members invalidate that directory permanently:
 * the log stores members_void_instance() in its place, which no directory has,
 * and members refuse a peer with the old one.
 *
 *   raft/lapse.c ────┐
 *   progress.c ──────┼─▶ a member's table ──▶ directory_keep() ──▶ the log
 *   its own message ─┘     │                                         │
 *                          └─ its descriptor, if the log has         ▼
 *                             no majority ────────▶ tables of all others
 *
 * Once the log has that, the other members are a majority without it. If that
 * also holds for the replicas of each state, the leader invites it to set its
 * files aside, and to join as a new member, which gets its place (voters.c).
 * Until then a recovery may need the files. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/internal.h"
#include "node/membership/rejoin.h"

enum { INVITE_MS = 1000 };

static const char remedy[] =
    "If the other members are a majority of the voters and of all replicas, it "
    "moves its files aside and joins as a new member; otherwise see `quorate "
    "health`, and keep the directory for `quorate recover`";

static void let_go(struct node *node, struct link *link)
{
    if (link->member != NULL) {
        links_member_gone(node, link);
    }
}

void outdated_tell(struct node *node, struct link *link)
{
    uint8_t instance[8];

    big_endian_put(instance, node->membership->descriptor.instance, 8);
    links_send_binary(node, link, "outdated", bytes_of(instance, 8));
}

void membership_give_up(struct node *node)
{
    if (node->membership->is_outdated) {
        return;
    }
    node->membership->is_outdated = true;
    log_line(LOG_ERROR, "outdated",
             "dir=%s why=\"this is an old copy of the data directory: it lacks "
             "what was acknowledged since, so the others do not count this "
             "member. %s\"",
             node->settings->data_dir, remedy);
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL) {
            outdated_tell(node, link);
        }
        let_go(node, link);
    }
    parts_expelled(node);
}

void outdated_shut_out(struct node *node, struct member *member)
{
    struct link *link = links_pointing_to(node, member);

    member->instance = members_void_instance(member->instance);
    node->membership->has_updates = true;
    log_line(LOG_ERROR, "member_outdated",
             "member=%.*s why=\"it lacks what it had acknowledged: it was "
             "started on an old copy of its data directory, or its disk lost "
             "something. It is no longer counted. %s\"",
             (int)member->name.size, member->name.data, remedy);
    if (link != NULL) {
        hello_refuse(node, link, "outdated");
        let_go(node, link);
    }
}

void outdated_turn(struct node *node)
{
    struct consensus_updates *updates = consensus_updates(node);
    struct member *member = members_by_id(&node->members, updates->outdated);

    updates->outdated = 0;
    if (member != NULL && !members_is_void(member->instance)) {
        ensure(member != node->self);
        outdated_shut_out(node, member);
    }
}

int outdated_receive(struct node *node, struct link *link, struct bytes content,
                     struct blob *shared)
{
    struct member *member = link->member;

    (void)shared;
    if (content.size != 8) {
        return ERR_MALFORMED;
    }
    if (member != NULL && member->instance == big_endian_get(content.data, 8)) {
        outdated_shut_out(node, member);
    }
    return 0;
}

static void invite(struct node *node, const struct directory_entry *entry)
{
    struct link *link = links_find(node, bytes_of_string(entry->name));
    uint8_t instance[8];

    if (link != NULL && link->member == NULL) {
        big_endian_put(instance, entry->instance, 8);
        links_send_binary(node, link, "rejoin", bytes_of(instance, 8));
    }
}

void outdated_tick(struct node *node)
{
    const struct directory *committed = &node->machine.directory;

    if (node->now_ms < node->membership->invite_ms ||
        !consensus_is_leader(node) || !consensus_is_caught_up(node) ||
        !consensus_has_quorum(node)) {
        return;
    }
    node->membership->invite_ms = node->now_ms + INVITE_MS;
    for (uint32_t i = 0; i < committed->count; i++) {
        if (members_is_void(committed->entries[i].instance) &&
            replicas_count_needing(node, committed->entries[i].id) == 0) {
            invite(node, &committed->entries[i]);
        }
    }
}

int outdated_receive_rejoin(struct node *node, struct link *link,
                            struct bytes content, struct blob *shared)
{
    uint64_t own = members_void_instance(node->membership->descriptor.instance);

    (void)shared;
    if (content.size != 8) {
        return ERR_MALFORMED;
    }
    /* After an error the next invitation tries again. */
    if (link->role == ROLE_MEMBER && node->membership->is_outdated &&
        !node->is_stopping && !node->is_leaving &&
        big_endian_get(content.data, 8) == own &&
        rejoin_keep_predecessor(node) == 0) {
        (void)dropped_rejoin(node, "its data directory is an old copy");
    }
    return 0;
}

void outdated_learn(struct node *node, const struct directory *directory)
{
    for (uint32_t i = 0; i < directory->count; i++) {
        const struct directory_entry *entry = &directory->entries[i];
        struct member *member = members_by_id(&node->members, entry->id);

        if (member == NULL || !members_is_void(entry->instance) ||
            members_is_void(member->instance) ||
            members_void_instance(member->instance) != entry->instance) {
            continue;
        }
        if (member == node->self) {
            membership_give_up(node);
        } else {
            outdated_shut_out(node, member);
        }
    }
}

uint64_t membership_count_outdated(const struct node *node)
{
    uint64_t count = node->membership->is_outdated;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        count += member->is_expected && members_is_void(member->instance);
    }
    return count;
}
