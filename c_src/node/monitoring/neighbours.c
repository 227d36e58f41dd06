/* SPDX-License-Identifier: Apache-2.0
 * Every second, members exchange the findings that only they can have, so that
 * any member can report on the whole cluster. Each message has the sender's
 * time, which reveals clocks that differ. */
#include "base/err.h"
#include "base/version.h"
#include "node/consensus/member_clocks.h"
#include "node/links/links.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/monitoring/tolerance.h"

#include <stdio.h>
#include <stdlib.h>

static struct neighbour *find(const struct node *node, uint64_t id)
{
    struct neighbour *all = node->monitoring->checks.neighbours;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (all[i].id == id) {
            return &all[i];
        }
    }
    return NULL;
}

static void forget(struct neighbour *neighbour)
{
    buf_close(&neighbour->message);
    *neighbour = (struct neighbour){.id = 0};
}

/* There are as many places as members. Places of removed members are reused. */
static struct neighbour *find_or_add(struct node *node, uint64_t id)
{
    struct neighbour *all = node->monitoring->checks.neighbours;
    struct neighbour *neighbour = find(node, id);

    for (size_t i = 0; neighbour == NULL && i < MEMBERS_MAX; i++) {
        if (members_by_id(&node->members, all[i].id) == NULL) {
            neighbour = &all[i];
            forget(neighbour);
            neighbour->id = id;
        }
    }
    return neighbour;
}

const struct neighbour *neighbour_of(const struct node *node,
                                     const struct member *member)
{
    return find(node, member->id);
}

void neighbours_close(struct node *node)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        forget(&node->monitoring->checks.neighbours[i]);
    }
}

/* --- Links ---------------------------------------------------------------- */

void neighbours_dial_failed(struct node *node, struct bytes name,
                            const char *reason)
{
    const struct member *member = members_by_name(&node->members, name);
    struct neighbour *neighbour =
        member == NULL ? NULL : find_or_add(node, member->id);

    if (neighbour == NULL) {
        return;
    }
    neighbour->is_host_there = peers_nobody_listens(reason);
    (void)snprintf(neighbour->reason, sizeof(neighbour->reason), "%s", reason);
}

/* Reports from the previous link are outdated. */
void neighbours_member_up(struct node *node, struct member *member)
{
    struct neighbour *neighbour = find(node, member->id);

    if (neighbour != NULL) {
        forget(neighbour);
    }
}

/* --- What is said --------------------------------------------------------- */

static void fill(const struct findings *findings,
                 struct health_message *message)
{
    for (size_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        const struct health_said said = {
            .name = bytes_of_string(finding->check->name),
            .is_critical = finding->check->severity == CHECK_CRITICAL,
            .since_ms = findings->now_ms - finding->first_ms,
            .about = bytes_of(finding->about, finding->about_size),
            .detail = bytes_of_string(finding->detail)};

        if (finding->check->scope != CHECK_MEMBER ||
            !finding_is_told(findings, finding)) {
            continue;
        }
        if (finding->is_note && message->note_count < HEALTH_NOTES_MAX) {
            message->notes[message->note_count++] = said;
        } else if (!finding->is_note && message->count < HEALTH_SAID_MAX) {
            message->said[message->count++] = said;
        }
    }
}

void neighbours_tell(struct node *node, const struct findings *findings)
{
    struct health_message message = {.release =
                                         bytes_of_string(version_release)};
    struct buf content;

    if (membership_is_waiting(node)) {
        return; /* the others would refuse it */
    }
    fill(findings, &message);
    message.abilities = alerting_abilities(node);
    if (tolerance_sets_zone(node)) {
        message.abilities |= HEALTH_SETS_ZONE;
    }
    message.forecasts[CAPACITY_DISK] = capacity_forecast(node, CAPACITY_DISK);
    message.forecasts[CAPACITY_STATES] =
        capacity_forecast(node, CAPACITY_STATES);
    message.wall_ms = sys_wall_ms();
    buf_init(&content, HEALTH_MESSAGE_SIZE_MAX);
    health_message_encode(&content, &message);
    for (struct link *link = links_next(node, NULL);
         link != NULL && buf_error(&content) == 0;
         link = links_next(node, link)) {
        if (link->member != NULL) {
            links_send_binary(node, link, "health", buf_bytes(&content));
        }
    }
    buf_close(&content);
}

/* --- What is heard -------------------------------------------------------- */

int neighbours_receive(struct node *node, struct link *link,
                       struct bytes content, struct blob *shared)
{
    struct neighbour *neighbour = find_or_add(node, link->member->id);
    struct health_message said;

    (void)shared;
    if (neighbour == NULL || content.size > HEALTH_MESSAGE_SIZE_MAX ||
        health_message_decode(content, &said) != 0) {
        /* It may come from a newer release, so the link stays. */
        node->counters.unknown_messages++;
        return 0;
    }
    member_clocks_note(link->member, said.wall_ms);
    neighbour->clocks_ms[neighbour->clock_count++ % NEIGHBOURS_CLOCKS] =
        (int64_t)(said.wall_ms - sys_wall_ms());
    buf_close(&neighbour->message);
    buf_init(&neighbour->message, HEALTH_MESSAGE_SIZE_MAX);
    buf_put_bytes(&neighbour->message, content);
    neighbour->has_said = buf_error(&neighbour->message) == 0 &&
                          health_message_decode(buf_bytes(&neighbour->message),
                                                &neighbour->said) == 0;
    return 0;
}

/* A delayed message makes the sender's clock look late. So the smallest
 * difference is the most accurate one. */
bool neighbour_clock(const struct neighbour *neighbour, int64_t *ret_ahead_ms)
{
    int64_t nearest_ms = neighbour->clocks_ms[0];

    if (neighbour->clock_count < NEIGHBOURS_CLOCKS) {
        return false;
    }
    for (size_t i = 1; i < NEIGHBOURS_CLOCKS; i++) {
        if (llabs(neighbour->clocks_ms[i]) < llabs(nearest_ms)) {
            nearest_ms = neighbour->clocks_ms[i];
        }
    }
    *ret_ahead_ms = nearest_ms;
    return true;
}
