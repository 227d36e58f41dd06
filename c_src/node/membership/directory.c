/* SPDX-License-Identifier: Apache-2.0
 * Keeps the table of members equal to the directory in the log. The leader also
 * proposes what the directory lacks: the addresses of the first voters, which
 * only the settings have. It proposes every difference, so it doesn't matter at
 * which step an earlier leader was lost. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/internal.h"

enum { EXIT_SOFTWARE = 70 };

static bool takes_part(const struct node *node, uint64_t id)
{
    return membership_roles(consensus_membership(node), id) != 0;
}

static void remove_member(struct node *node, struct member *member)
{
    struct link *own = links_pointing_to(node, member);
    struct link *link = own != NULL ? own : links_find(node, member->name);

    log_line(LOG_INFO, "member_forgotten", "member=%.*s",
             (int)member->name.size, (const char *)member->name.data);
    if (own != NULL) {
        /* The table of a waiting member may have others that wait. */
        hello_refuse(node, own,
                     membership_is_waiting(node) ? "unknown_member"
                                                 : "removed");
        links_member_gone(node, own);
    }
    ensure(links_pointing_to(node, member) == NULL);
    members_remove(&node->members, member);
    if (link != NULL) {
        links_set_role(node, link);
    }
}

/* A new member uses the name of a failed member. */
static void adopt_names(struct node *node, const struct directory *directory)
{
    for (uint32_t i = 0; i < directory->count; i++) {
        const struct directory_entry *entry = &directory->entries[i];
        struct member *member = members_by_id(&node->members, entry->id);
        struct link *link;

        if (member == NULL || member == node->self ||
            bytes_is(member->name, entry->name) ||
            bytes_is(node->self->name, entry->name)) {
            continue;
        }
        link = links_find(node, member->name);
        log_line(LOG_WARN, "name_passed_on", "name=%.*s before=%s",
                 (int)member->name.size, (const char *)member->name.data,
                 entry->name);
        members_rename(member, entry->name);
        if (link != NULL) {
            links_set_role(node, link);
        }
    }
}

void directory_take_back(struct node *node, struct link *link,
                         const struct descriptor *descriptor)
{
    struct member *member = members_by_id(&node->members, descriptor->id);

    if (link->role != ROLE_MEMBER && member != NULL &&
        directory_is_freed(member->name) &&
        member->instance == descriptor->instance &&
        descriptor->cluster == node->membership->descriptor.cluster &&
        members_by_name(&node->members, link->inbox_peer.name) == NULL) {
        members_rename(member, descriptor->name);
        links_set_role(node, link);
    }
}

static int adopt_entry(struct node *node, const struct directory_entry *entry)
{
    struct member *member = members_by_id(&node->members, entry->id);

    if (member == NULL) {
        struct link *link = links_find(node, bytes_of_string(entry->name));
        int rv = members_add(&node->members, entry, NULL);

        if (rv == 0 && link != NULL) {
            /* The link lost its role if a former member had this name. */
            links_set_role(node, link);
        }
        /* This member was replaced, and still has the name or the place. */
        return rv == ERR_EXISTS || rv == ERR_LIMIT ? 0 : rv;
    }
    if (member != node->self && entry->instance != 0 &&
        !members_is_void(member->instance)) {
        member->instance = entry->instance;
    }
    memcpy(member->address, entry->address, sizeof(member->address));
    return 0;
}

/* Returns the size of the table after adding the directory's members. */
static uint32_t count_with(const struct node *node,
                           const struct directory *directory)
{
    uint32_t count = node->members.count;

    for (uint32_t i = 0; i < directory->count; i++) {
        count +=
            members_by_id(&node->members, directory->entries[i].id) == NULL;
    }
    return count;
}

/* Removes the members that the directory lacks. A member that takes part stays,
 * since the first voters enter the directory one by one. But this member's log
 * may be far behind, so it gives way to a successor of the same name, and when
 * the table would overflow. */
static void remove_former(struct node *node, const struct directory *directory)
{
    for (uint32_t i = node->members.count; i > 0; i--) {
        struct member *member = members_at(&node->members, i - 1);

        if (member != node->self &&
            directory_find(directory, member->id) == NULL &&
            (!takes_part(node, member->id) ||
             directory_find_name(directory, member->name) != NULL ||
             count_with(node, directory) > MEMBERS_MAX)) {
            remove_member(node, member);
        }
    }
}

/* Updates the descriptor from the table of members. */
static void copy_to_descriptor(struct node *node)
{
    struct directory *directory = &node->membership->descriptor.directory;

    directory->count = 0;
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct directory_entry entry;
        int rv;

        members_entry(members_at(&node->members, i), &entry);
        rv = directory_put(directory, &entry);
        ensure(rv == 0);
    }
}

void directory_adopt(struct node *node, const struct directory *directory)
{
    int rv = 0;

    outdated_learn(node, directory);
    remove_former(node, directory);
    adopt_names(node, directory);
    for (uint32_t i = 0; rv == 0 && i < directory->count; i++) {
        rv = adopt_entry(node, &directory->entries[i]);
    }
    if (rv != 0) {
        node_fail(node, EXIT_SOFTWARE, "out_of_memory", "too many members");
    }
    /* A peer may get the descriptor in this turn, and trusts its index. */
    copy_to_descriptor(node);
    node->membership->descriptor.directory.index = directory->index;
}

/* A waiting member of 0.12 may have sent a directory that lacks a member. */
static void add_missing(struct node *node, const struct directory *directory)
{
    for (uint32_t i = 0; i < directory->count; i++) {
        if (members_by_id(&node->members, directory->entries[i].id) == NULL &&
            adopt_entry(node, &directory->entries[i]) != 0) {
            node_fail(node, EXIT_SOFTWARE, "out_of_memory", "too many members");
        }
    }
}

void directory_follow(struct node *node)
{
    struct consensus_updates *updates = consensus_updates(node);

    if (!node->membership->has_updates && !updates->has_membership) {
        return;
    }
    node->membership->has_updates = false;
    updates->has_membership = false;
    if (node->machine.directory.index >
        node->membership->descriptor.directory.index) {
        directory_adopt(node, &node->machine.directory);
    } else if (node->machine.directory.index > 0 &&
               node->machine.directory.index ==
                   node->membership->descriptor.directory.index) {
        /* The log has caught up with a directory that a peer has sent. */
        remove_former(node, &node->machine.directory);
        add_missing(node, &node->machine.directory);
    }
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct member *member = members_at(&node->members, i);

        member->is_expected = takes_part(node, member->id);
    }
    copy_to_descriptor(node);
    if (!membership_is_waiting(node)) {
        identity_save(node);
    } else if (voters_admit_this_member(node)) {
        identity_save_members(node);
    }
    hello_all(node);
    parts_members_changed(node);
}

/* --- The leader ----------------------------------------------------------- */

static void proposed(struct node *node, void *arg,
                     const struct command_result *result)
{
    struct member_change *change = (struct member_change *)arg;
    directory_done_fn *done = change->naming_done;

    change->is_naming = false;
    change->naming_done = NULL;
    if (done != NULL) {
        done(node, result == NULL ? ERR_NO_QUORUM : result->rv);
    }
}

bool directory_propose(struct node *node, const struct directory_entry *entry,
                       bool is_drop, directory_done_fn *done)
{
    struct member_change *change = &node->membership->change;
    const struct command command = {
        .type = is_drop ? COMMAND_DROP_MEMBER : COMMAND_PUT_MEMBER,
        .member.id = entry->id,
        .member.node = bytes_of_string(entry->name),
        .member.address = bytes_of_string(entry->address),
        .member.instance = entry->instance};

    if (change->is_naming ||
        consensus_propose(node, &command, proposed, change) != 0) {
        return false;
    }
    change->is_naming = true;
    change->naming_done = done;
    return true;
}

static bool is_same(const struct directory_entry *a,
                    const struct directory_entry *b)
{
    return a->instance == b->instance && strcmp(a->name, b->name) == 0 &&
           strcmp(a->address, b->address) == 0;
}

/* Finds a member whose entry in the log is out of date. */
static bool find_updates(struct node *node, struct directory_entry *ret_entry)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        const struct directory_entry *present =
            directory_find(&node->machine.directory, member->id);
        struct directory_entry entry;

        if (!member->is_expected) {
            continue;
        }
        members_entry(member, &entry);
        if (member == node->self &&
            node->membership->descriptor.voter_count > 0) {
            memcpy(entry.address, node->membership->descriptor.address,
                   sizeof(entry.address));
        }
        if (present == NULL || !is_same(&entry, present)) {
            *ret_entry = entry;
            return true;
        }
    }
    return false;
}

static const struct directory_entry *find_leftover(const struct node *node)
{
    const struct directory *directory = &node->machine.directory;
    const struct member_change *change = &node->membership->change;

    for (uint32_t i = 0; i < directory->count; i++) {
        const struct directory_entry *entry = &directory->entries[i];

        if (!takes_part(node, entry->id) &&
            (change->phase == MEMBER_CHANGE_IDLE ||
             change->entry.id != entry->id)) {
            return entry;
        }
    }
    return NULL;
}

void directory_keep(struct node *node)
{
    const struct directory_entry *leftover;
    struct directory_entry updates;

    if (node->membership->change.is_naming || !consensus_is_leader(node) ||
        !consensus_is_caught_up(node) ||
        !consensus_is_membership_committed(node)) {
        return;
    }
    leftover = find_leftover(node);
    if (leftover != NULL) {
        /* Repeated after an error. */
        (void)directory_propose(node, leftover, true, NULL);
    } else if (find_updates(node, &updates)) {
        (void)directory_propose(node, &updates, false, NULL);
    }
}
