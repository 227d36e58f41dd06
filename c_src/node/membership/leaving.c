/* SPDX-License-Identifier: Apache-2.0
 * Members tell each other that they are stopping, must not get a vote, or have
 * a copy of the states:
 *
 *   member ── flags(enum member_flag) ──▶ each member, when they change and on
 *                                         each new link
 *          ◀── stop_seen ───────────────  if they say that it is stopping
 *
 * A link keeps the order of messages. So of two members that stop at the same
 * time and wait for `stop_seen`, at least one knows that both are stopping.
 *
 * The leader acts on them: voters.c moves the votes,
 * node/states/repair/rereplication.c the replicas. */
#include "base/err.h"
#include "node/membership/internal.h"
#include "registry/replica_sets.h"

enum {
    /* MEMBER_KEEPS_SIZE implies these flags. They aren't sent. */
    KEEPS_SIZE_IMPLIES = MEMBER_LEAVING | MEMBER_MAY_RETURN,
};

static uint16_t implied_by(uint16_t flags)
{
    return (flags & MEMBER_KEEPS_SIZE) != 0 ? KEEPS_SIZE_IMPLIES : 0;
}

/* The low byte comes first. The high byte is left out if it is 0. */
void leaving_tell(struct node *node, struct link *link)
{
    uint16_t flags =
        (uint16_t)(node->self->flags & ~implied_by(node->self->flags));
    const uint8_t content[] = {(uint8_t)flags, (uint8_t)(flags >> 8)};

    if (flags != 0) {
        links_send_binary(node, link, "flags",
                          bytes_of(content, content[1] == 0 ? 1 : 2));
    }
}

static void note(const struct node *node, struct member *member, uint16_t flags)
{
    if ((member->flags & MEMBER_STOPPING) == 0) {
        member->stopping_ms = node->now_ms;
    }
    member->flags = flags | implied_by(flags);
}

/* Returns the place of a member among those that have sent `stop_seen`, or
 * MEMBERS_MAX. */
static size_t find_informed(const struct node *node, uint64_t id)
{
    size_t i = 0;

    while (i < MEMBERS_MAX && node->membership->informed[i] != id) {
        i++;
    }
    return i;
}

int leaving_receive_seen(struct node *node, struct link *link,
                         struct bytes content, struct blob *shared)
{
    uint64_t *informed = node->membership->informed;
    size_t place = find_informed(node, link->member->id);

    (void)content;
    (void)shared;
    for (size_t i = 0; place == MEMBERS_MAX && i < MEMBERS_MAX; i++) {
        if (members_by_id(&node->members, informed[i]) == NULL) {
            informed[i] = link->member->id;
            break;
        }
    }
    return 0;
}

bool membership_is_stop_known(const struct node *node)
{
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL &&
            find_informed(node, link->member->id) == MEMBERS_MAX) {
            return false;
        }
    }
    return true;
}

static void confirm(struct node *node, struct link *link)
{
    if ((link->flags & MEMBER_STOPPING) != 0) {
        links_send_binary(node, link, "stop_seen", bytes_of(NULL, 0));
    }
}

void leaving_member_up(struct node *node, struct member *member)
{
    struct link *link = links_member(node, member->id);
    size_t place = find_informed(node, member->id);

    if (place < MEMBERS_MAX) {
        node->membership->informed[place] = 0; /* it may have restarted */
    }
    member->flags = 0;
    if (link != NULL) {
        note(node, member, link->flags);
        leaving_tell(node, link);
        confirm(node, link);
    }
}

int leaving_receive(struct node *node, struct link *link, struct bytes content)
{
    if (content.size == 0) {
        return ERR_MALFORMED;
    }
    link->flags = (uint16_t)(content.data[0] |
                             (content.size > 1 ? content.data[1] << 8 : 0));
    if (link->member != NULL) {
        note(node, link->member, link->flags);
        confirm(node, link);
    } else if ((link->flags & MEMBER_STOPPING) != 0) {
        newcomers_forget(node, link);
    }
    return 0;
}

bool membership_may_be_small(const struct node *node)
{
    return node->settings->cluster_size == 1 ||
           node->settings->cluster_size == 2;
}

/* A member with a disk is expected back. If the others shrank the cluster, the
 * last one would acknowledge writes alone, and the other disks couldn't serve
 * without it. A volatile disk would take the majority with it instead. */
static enum settings_on_stop how_to_stop(const struct node *node)
{
    return node->settings->on_stop == SETTINGS_STOP_AUTO &&
                   !node->is_disk_volatile && !leaving_may_shrink(node) &&
                   !membership_may_be_small(node)
               ? SETTINGS_STOP_KEEP_SIZE
               : node->settings->on_stop;
}

void membership_announce_stop(struct node *node, bool is_graceful)
{
    enum settings_on_stop how = how_to_stop(node);
    unsigned flags = node->self->flags | MEMBER_STOPPING;

    if (voters_are_chosen(node) && !mode_is_merging(&node->machine)) {
        if (how == SETTINGS_STOP_LEAVE) {
            flags |= MEMBER_LEAVING;
        } else if (how == SETTINGS_STOP_AUTO && is_graceful) {
            flags |= MEMBER_LEAVING | MEMBER_MAY_RETURN;
        } else if (how == SETTINGS_STOP_KEEP_SIZE && is_graceful) {
            flags |= MEMBER_KEEPS_SIZE;
        }
    }
    membership_set_flags(node, flags, flags);
}

void membership_set_flags(struct node *node, unsigned mask, unsigned flags)
{
    uint16_t next = (uint16_t)((node->self->flags & ~mask) | flags);

    if (next == node->self->flags) {
        return;
    }
    note(node, node->self, next);
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->role == ROLE_MEMBER) {
            leaving_tell(node, link);
        }
    }
}

bool leaving_may_shrink(const struct node *node)
{
    return node->settings->cluster_size < 3 &&
           node->machine.database.rule == LEASE_RULE_ON &&
           !replica_sets_have_members(&node->machine.registry.replica_sets);
}

static bool are_majority(const struct node *node, bool must_stay)
{
    const struct membership *now = consensus_membership(node);
    uint32_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);

        count +=
            must_stay ? member_stays(member) : member != NULL && member->is_up;
    }
    return count > now->voter_count / 2;
}

bool membership_has_majority(const struct node *node)
{
    return are_majority(node, false);
}

bool membership_has_staying_majority(const struct node *node)
{
    return are_majority(node, true);
}
