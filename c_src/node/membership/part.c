/* SPDX-License-Identifier: Apache-2.0
 * The `membership` subsystem: initialization, and the order of its steps. */
#include "node/consensus/consensus.h"
#include "node/membership/floor.h"
#include "node/membership/internal.h"
#include "node/membership/rejoin.h"
#include "store/postgres/pg_url.h"

int membership_open(struct node *node, struct consensus_config *ret_config,
                    struct buf *error)
{
    const struct descriptor *descriptor = &node->membership->descriptor;
    int rv = identity_open(node, error);

    *ret_config = (struct consensus_config){
        .voter_count = descriptor->voter_count,
        .is_begun = node->membership->is_descriptor_saved};
    for (uint32_t i = 0; rv == 0 && i < descriptor->voter_count; i++) {
        ret_config->voters[i] =
            members_id_of(bytes_of_string(descriptor->voters[i]));
    }
    return rv;
}

int membership_verify(struct node *node, struct buf *error)
{
    int rv;

    node->self->flags =
        (uint16_t)(MEMBER_KNOWS_TREES | MEMBER_HOLDS_TIMERS |
                   (node->settings->vote ? 0 : MEMBER_NO_VOTE) |
                   (node->settings->postgres_failover ? MEMBER_FAILS_OVER : 0) |
                   (pg_url_is_given(node->settings->postgres_url_file)
                        ? MEMBER_HOLDS_WORK
                        : 0));
    versions_open(node);
    lineage_open(node);
    progress_open(node);
    reconnect_open(node);
    node->membership->has_rejoined =
        rejoin_has_happened(node->settings->data_dir);
    rv = identity_check(node, error);
    return rv != 0 ? rv : floor_check(node, error);
}

const struct descriptor *membership_descriptor(const struct node *node)
{
    return &node->membership->descriptor;
}

bool membership_is_outdated(const struct node *node)
{
    return node->membership->is_outdated;
}

void membership_turn(struct node *node)
{
    outdated_turn(node);
    versions_turn(node);
    directory_follow(node);
    member_change_tick(node);
    leadership_turn(node);
}

static void tick(struct node *node)
{
    reconnect_tick(node);
    directory_keep(node);
    versions_tick(node);
    newcomers_tick(node);
    dropped_tick(node);
    progress_tick(node);
    outdated_tick(node);
    locations_tick(node);
    calm_tick(node);
    voters_tick(node);
    missing_voters_tick(node);
}

static void on_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_MEMBERS_CHANGED) {
        node->membership->has_updates = true;
    } else if (event->type == EVENT_VERSION_RAISED) {
        versions_follow(node);
    } else if (event->type == EVENT_WORKER_CHANGED) {
        locations_hurry(node);
    }
}

static void member_up(struct node *node, struct member *member)
{
    reconnect_note_link(node, member, true);
    leaving_member_up(node, member);
    locations_hurry(node);
}

static void member_down(struct node *node, struct member *member)
{
    /* Until the others are told, they would refuse its next process. */
    node->membership->progress.due_ms = 0;
    reconnect_note_link(node, member, false);
}

const struct part membership_part = {
    .name = "membership",
    .size = sizeof(struct membership_part),
    .metrics = membership_metrics,
    .place = offsetof(struct node, membership),
    .handlers = PART_HANDLERS(member_change_handlers, leadership_handlers,
                              versions_handlers, version_hold_handlers),
    .messages = hello_messages,
    .close = progress_close,
    .tick = tick,
    .link_up = hello_link_up,
    .member_up = member_up,
    .member_down = member_down,
    .dial_failed = reconnect_failed,
    .event = on_event,
    .state_restored = versions_follow,
    .may_be_member = hello_is_candidate,
    .delays_command = replicas_are_misplaced,
    .continues = membership_continues,
    .is_bound = identity_bind};
