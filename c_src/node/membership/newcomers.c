/* SPDX-License-Identifier: Apache-2.0
 * Members waiting for admission. They ask all members every second:
 *
 *   newcomer ── join(descriptor) ──▶ each member ── the same ──▶ the leader
 *                                    it knows
 *
 * Each keeps it in a table, and the leader admits the newcomer (voters.c). A
 * newcomer whose cluster doesn't admit automatically only waits: its settings
 * say so, and it sends nothing.
 *
 * When all places are taken it waits for as long as it runs. The members then
 * send it each newer directory, so that it can always reach them. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/internal.h"

#include <string.h>

enum {
    SAY_MS = 1000,
    SILENT_MS = 3000,
    SPARE_MS = 1500, /* a free place is given sooner */
};

static bool has_to_say(const struct node *node)
{
    return membership_is_waiting(node) && voters_admit_this_member(node) &&
           !node->is_leaving;
}

static bool has_link(const struct node *node)
{
    const struct link *link = links_next(node, NULL);

    while (link != NULL && link->member == NULL) {
        link = links_next(node, link);
    }
    return link != NULL;
}

bool membership_is_spare(const struct node *node)
{
    return membership_is_waiting(node) && voters_are_chosen(node) &&
           node->membership->descriptor.cluster != 0 && has_link(node) &&
           (!node->settings->vote ||
            node->now_ms - node->started_ms >= SPARE_MS);
}

static uint32_t count_waiting(const struct node *node, uint8_t flags)
{
    uint32_t count = 0;

    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        count += link->member == NULL && link->join_ms != 0 &&
                 node->now_ms - link->join_ms < SILENT_MS &&
                 (link->flags & flags) == flags;
    }
    return count;
}

uint32_t membership_count_waiting(const struct node *node)
{
    return count_waiting(node, 0);
}

/* The log counts up to seven; beyond that the leader's own setting decides. */
uint32_t membership_awaited(const struct node *node)
{
    uint32_t awaited = node->machine.awaited_members;
    uint32_t without_vote;

    if (awaited == 0) {
        return 0;
    }
    if (node->settings->cluster_size > MEMBERSHIP_VOTERS_MAX &&
        members_up(&node->members) + count_waiting(node, 0) <
            node->settings->cluster_size) {
        return UINT32_MAX;
    }
    without_vote = count_waiting(node, MEMBER_NO_VOTE);
    return without_vote < awaited ? awaited - without_vote : 1;
}

/* Not a cluster that may be below the floor. */
static bool may_ask(const struct node *node, const struct link *link)
{
    return node->membership->descriptor.version >= COMMAND_VERSION_FLOOR ||
           versions_admit(node, link);
}

void newcomers_say(struct node *node, struct link *link)
{
    struct descriptor descriptor = node->membership->descriptor;
    struct buf text;

    if (!has_to_say(node) || !may_ask(node, link)) {
        return;
    }
    leaving_tell(node, link);
    locations_tell(node, link);
    descriptor.version = COMMAND_VERSION_FIRST; /* as in a hello */
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&text, &descriptor);
    if (buf_error(&text) == 0) {
        links_send_binary(node, link, "join", buf_bytes(&text));
    }
    buf_close(&text);
}

void newcomers_tick(struct node *node)
{
    struct voters *voters = &node->membership->voters;

    if (!has_to_say(node) || node->now_ms - voters->said_ms < SAY_MS) {
        return;
    }
    voters->said_ms = node->now_ms;
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->role == ROLE_MEMBER) {
            newcomers_say(node, link);
        }
    }
}

static bool is_there(const struct node *node, const struct newcomer *newcomer)
{
    return newcomer->entry.id != 0 &&
           node->now_ms - newcomer->heard_ms < SILENT_MS;
}

const struct newcomer *newcomers_at(const struct node *node, uint32_t position)
{
    const struct newcomer *newcomer =
        &node->membership->voters.newcomers[position];

    ensure(position < NEWCOMERS_MAX);
    return is_there(node, newcomer) ? newcomer : NULL;
}

const struct newcomer *newcomers_find(const struct node *node, uint64_t id)
{
    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        const struct newcomer *newcomer = newcomers_at(node, i);

        if (newcomer != NULL && newcomer->entry.id == id) {
            return newcomer;
        }
    }
    return NULL;
}

void newcomers_forget(struct node *node, struct link *link)
{
    struct newcomer *newcomers = node->membership->voters.newcomers;

    link->join_ms = 0;
    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        if (bytes_is(link->inbox_peer.name, newcomers[i].entry.name)) {
            newcomers[i].entry.id = 0;
        }
    }
}

bool newcomers_overflow(const struct node *node)
{
    uint32_t count = count_waiting(node, MEMBER_NO_VOTE);

    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        count += newcomers_at(node, i) != NULL;
    }
    return count_waiting(node, 0) > count;
}

void newcomers_put_off(struct node *node, uint64_t id, uint64_t ms)
{
    struct newcomer *newcomers = node->membership->voters.newcomers;

    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        if (newcomers[i].entry.id == id) {
            newcomers[i].due_ms = node->now_ms + ms;
        }
    }
}

/* Returns a newcomer's slot, else a free slot, else NULL. */
static struct newcomer *place_of(struct node *node, uint64_t id)
{
    struct newcomer *newcomers = node->membership->voters.newcomers;
    struct newcomer *place = NULL;

    for (uint32_t i = 0; i < NEWCOMERS_MAX; i++) {
        if (newcomers[i].entry.id == id) {
            place = &newcomers[i];
            break;
        }
        if (place == NULL && !is_there(node, &newcomers[i])) {
            place = &newcomers[i];
        }
    }
    if (place != NULL && (place->entry.id != id || !is_there(node, place))) {
        *place = (struct newcomer){.since_ms = node->now_ms};
    }
    return place;
}

/* Forwards it to the leader, since a newcomer may know only this member. */
static void pass_on(struct node *node, const struct link *link,
                    struct bytes content)
{
    uint64_t leader = consensus_leader(node);

    if (link->member == NULL && leader != 0 && leader != node->self->id) {
        links_send_member(node, leader, "join", content);
    }
}

int newcomers_receive(struct node *node, struct link *link,
                      struct bytes content)
{
    struct descriptor descriptor;
    struct newcomer *newcomer;
    int rv = descriptor_parse(content, &descriptor);

    if (rv == 0 &&
        ((link->member == NULL &&
          !bytes_is(link->inbox_peer.name, descriptor.name)) ||
         descriptor.id != members_id_of_added(bytes_of_string(descriptor.name),
                                              descriptor.instance))) {
        rv = ERR_MALFORMED;
    }
    if (rv != 0 ||
        (descriptor.cluster != 0 &&
         descriptor.cluster != node->membership->descriptor.cluster)) {
        return rv;
    }
    if (link->member == NULL) {
        link->join_ms = node->now_ms;
        versions_tell(node, link); /* it may have been raised */
        leaving_tell(node, link);
        if (descriptor.cluster != 0 &&
            descriptor.directory.index <
                node->membership->descriptor.directory.index) {
            hello_welcome(node, link);
        }
    }
    if (link->member == NULL && (link->flags & MEMBER_NO_VOTE) != 0) {
        return 0; /* it needs no place */
    }
    newcomer = place_of(node, descriptor.id);
    if (newcomer == NULL) {
        return 0;
    }
    pass_on(node, link, content);
    newcomer->heard_ms = node->now_ms;
    return directory_entry_init(
        &newcomer->entry, descriptor.id, descriptor.instance,
        bytes_of_string(descriptor.name), bytes_of_string(descriptor.address));
}
