/* SPDX-License-Identifier: Apache-2.0
 * Members whose data directory is an old copy. They have forgotten promises:
 * entries, votes, states. So all members invalidate that directory permanently:
 * the log stores members_void_instance() in its place, which no directory has,
 * and members refuse a peer with the old one.
 *
 *   raft/lapse.c ──▶ the leader's table ──▶ directory_keep() ──▶ the log
 *                         │                                           │
 *                         └─ its descriptor, if the log has           ▼
 *                            no majority ──────────▶ tables of all others */
#include "base/ensure.h"
#include "node/membership/internal.h"

static void let_go(struct node *node, struct link *link)
{
    if (link->member != NULL) {
        links_member_gone(node, link);
    }
}

void outdated_give_up(struct node *node)
{
    if (node->membership->is_outdated) {
        return;
    }
    node->membership->is_outdated = true;
    log_line(LOG_ERROR, "outdated",
             "dir=%s why=\"this is an old copy of the data directory: it lacks "
             "what was acknowledged since, so the others do not count this "
             "member. Replace it: quorate member remove %s; start it with an "
             "empty --data-dir and --join; quorate member add %s=ADDR:PORT\"",
             node->settings->data_dir, node->membership->descriptor.name,
             node->membership->descriptor.name);
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        let_go(node, link);
    }
    parts_expelled(node);
}

static void shut_out(struct node *node, struct member *member)
{
    struct link *link = links_find(node, member->name);

    member->instance = members_void_instance(member->instance);
    node->membership->has_updates = true;
    log_line(LOG_ERROR, "member_outdated",
             "member=%.*s why=\"it lacks what it had acknowledged: it was "
             "started on an old copy of its data directory, or its disk lost "
             "something. It is not counted any more. Replace it: quorate "
             "member remove %.*s; start it with an empty --data-dir and "
             "--join; quorate member add %.*s=ADDR:PORT\"",
             (int)member->name.size, member->name.data, (int)member->name.size,
             member->name.data, (int)member->name.size, member->name.data);
    if (link != NULL && link->member == member) {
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
        shut_out(node, member);
    }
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
            outdated_give_up(node);
        } else {
            shut_out(node, member);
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
