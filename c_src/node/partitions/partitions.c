/* SPDX-License-Identifier: Apache-2.0
 * Connects the partition detector with the member. Its input: members, links,
 * and the kernel's TCP counters. Its effects: probes, and ends of links. */

#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/partitions/internal.h"

#include <string.h>

static struct reach_effects step(struct node *node, struct reach_event *event)
{
    struct reach_effects effects = {.is_probe_due = false};
    int rv;

    event->now_ms = node->now_ms;
    rv = reach_step(&node->partitions->reach, event, &effects);
    ensure(rv == 0); /* only probes can be refused */
    return effects;
}

static void open_partitions(struct node *node)
{
    list_init(&node->partitions->subscribers);
}

void partitions_start(struct node *node)
{
    const struct reach_config config = {.self = node->self->id,
                                        .number = sys_wall_s() * 1000000};

    node->partitions->since_ms = node->now_ms;
    reach_init(&node->partitions->reach, &config);
}

static void close_partitions(struct node *node)
{
    subscribers_close(node);
    mem_free((void *)(uintptr_t)node->partitions->expected.data);
    node->partitions->expected = bytes_of(NULL, 0);
}

static void note_link(struct node *node, const struct member *member,
                      bool is_up)
{
    struct reach_event event = {.type = is_up ? REACH_LINK_UP : REACH_LINK_DOWN,
                                .from = member->id};

    (void)step(node, &event);
}

static int receive_probe(struct node *node, struct link *link,
                         struct bytes probe, struct blob *shared)
{
    struct reach_event event = {.type = REACH_PROBE,
                                .now_ms = node->now_ms,
                                .now_us = loop_clock_us(),
                                .from = link->member->id,
                                .bytes = probe};
    struct reach_effects effects;
    int rv = reach_step(&node->partitions->reach, &event, &effects);

    (void)shared;
    if (rv == ERR_UNSUPPORTED) {
        /* From a newer release: the probe is ignored, but the link stays. */
        node->counters.unknown_messages++;
        return 0;
    }
    return rv;
}

/* --- Input of the detector ------------------------------------------------ */

static void follow_members(struct node *node)
{
    const struct reach *reach = &node->partitions->reach;
    uint64_t ids[MEMBERS_MAX];
    struct reach_event event = {.type = REACH_MEMBERS, .ids = ids};
    bool is_same = true;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->is_expected) {
            ids[event.count++] = member->id;
            is_same = is_same && reach_peer(reach, member->id) != NULL;
        }
    }
    if (is_same && event.count == reach->count) {
        return;
    }
    (void)step(node, &event);
    for (uint32_t i = 0; i < event.count; i++) {
        const struct reach_peer *peer = reach_peer(reach, ids[i]);
        const struct member *member = members_by_id(&node->members, ids[i]);

        if (links_member(node, ids[i]) != NULL && !peer->is_linked) {
            note_link(node, member, true);
        }
    }
}

static void count_traffic(struct node *node)
{
    const struct reach *reach = &node->partitions->reach;

    for (uint32_t i = 0; i < reach->count; i++) {
        struct reach_event event = {.type = REACH_COUNTERS,
                                    .from = reach->peers[i].id};
        const struct link *link = links_member(node, event.from);

        struct sys_tcp_traffic traffic;

        if (link != NULL && peer_traffic(link->peer, &traffic)) {
            event.packets = traffic.packets;
            event.received = traffic.received;
            event.acked = traffic.acked;
            (void)step(node, &event);
        }
    }
}

/* Reads the TCP counters of the workers' links. The time in which this member
 * did not run doesn't count as their silence. */
static void look_at_agents(struct node *node, uint64_t held_up_ms)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        struct sys_tcp_traffic traffic;

        agent->sign_ms += held_up_ms;
        if (agent->sign_ms > node->now_ms) {
            agent->sign_ms = node->now_ms;
        }
        if (agent->link != NULL && peer_traffic(agent->link->peer, &traffic) &&
            traffic.acked != agent->acked) {
            agent->acked = traffic.acked;
            agent->acked_ms = node->now_ms;
        }
    }
}

/* --- Effects of the detector ---------------------------------------------- */

static void send_probes(struct node *node)
{
    const struct reach *reach = &node->partitions->reach;

    for (uint32_t i = 0; i < reach->count; i++) {
        struct link *link = links_member(node, reach->peers[i].id);
        struct buf probe;

        if (link == NULL) {
            continue;
        }
        buf_init(&probe, REACH_PROBE_SIZE_MAX);
        reach_put_probe(reach, reach->peers[i].id, node->now_ms,
                        loop_clock_us(), &probe);
        if (buf_error(&probe) == 0) {
            links_send_binary(node, link, "probe", buf_bytes(&probe));
        }
        buf_close(&probe);
    }
}

static void end_links(struct node *node, uint16_t cut)
{
    const struct reach *reach = &node->partitions->reach;

    for (uint32_t i = 0; i < reach->count; i++) {
        const struct link *link = (cut & (1U << i)) == 0
                                      ? NULL
                                      : links_member(node, reach->peers[i].id);

        if (link != NULL) {
            peer_cut_for_silence(link->peer);
        }
    }
}

static bool is_recent(const struct node *node, uint64_t at_ms)
{
    return at_ms != 0 && node->now_ms - at_ms < PARTITIONS_START_MS;
}

/* Returns whether the verdict is due to normal operation: a node has just come
 * or gone gracefully, or the missing members have announced their stop. */
static bool is_planned(const struct node *node,
                       const struct partitions_picture *picture)
{
    bool is_changing = is_recent(node, node->partitions->resized_ms);
    bool has_stopped = false;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if ((member->flags & MEMBER_STOPPING) != 0) {
            has_stopped = true;
            is_changing = is_changing || is_recent(node, member->stopping_ms);
        } else if (member != node->self && !member->is_up &&
                   member->changed_ms != 0) {
            return false;
        }
        is_changing = is_changing || is_recent(node, member->changed_ms);
    }
    return is_changing || (has_stopped && picture->has_quorum &&
                           picture->missing_workers == 0);
}

static void log_verdict(struct node *node)
{
    struct partitions *partitions = node->partitions;
    const struct partitions_picture *picture = &partitions->picture;
    bool is_normal =
        picture->verdict != PARTITION_NONE && is_planned(node, picture);

    /* What looked planned and lasts is logged again, as a warning. */
    if ((picture->verdict == partitions->logged &&
         (is_normal || !partitions->was_planned)) ||
        (partitions->logged == PARTITION_NONE &&
         node->now_ms - node->started_ms < PARTITIONS_START_MS)) {
        return;
    }
    partitions->logged = picture->verdict;
    partitions->was_planned = is_normal;
    if (picture->verdict == PARTITION_NONE) {
        log_line(LOG_INFO, "partition_healed", "expected=%u",
                 picture->expected);
    } else if (is_normal) {
        log_line(
            LOG_INFO, "partition", "verdict=%s quorum=%s",
            partition_verdict_name((enum partition_verdict)picture->verdict),
            picture->has_quorum ? "yes" : "no");
    } else {
        log_line(
            LOG_WARN, "partition", "verdict=%s quorum=%s",
            partition_verdict_name((enum partition_verdict)picture->verdict),
            picture->has_quorum ? "yes" : "no");
    }
}

static bool is_same_matrix(const struct reach_matrix *a,
                           const struct reach_matrix *b)
{
    return a->known == b->known &&
           memcmp(a->links, b->links, sizeof(a->links)) == 0 &&
           memcmp(a->one_way, b->one_way, sizeof(a->one_way)) == 0;
}

static bool is_same_picture(const struct partitions_picture *a,
                            const struct partitions_picture *b)
{
    return is_same_matrix(&a->matrix, &b->matrix) && a->verdict == b->verdict &&
           a->expected == b->expected &&
           a->missing_workers == b->missing_workers &&
           a->has_quorum == b->has_quorum && a->missing_hash == b->missing_hash;
}

static void look(struct node *node)
{
    struct partitions *partitions = node->partitions;
    struct partitions_picture old = partitions->picture;
    struct partitions_picture *new = &partitions->picture;

    partitions->looked_ms = node->now_ms;
    report_picture(node, new);
    if (new->expected != old.expected) {
        partitions->resized_ms = node->now_ms;
    }
    log_verdict(node);
    if (is_same_picture(&old, new)) {
        return;
    }
    if (old.verdict != new->verdict) {
        partitions->since_ms = node->now_ms;
    }
    if (new->verdict != PARTITION_NONE) {
        subscribers_tell(node, "partition");
    } else if (old.verdict != PARTITION_NONE) {
        subscribers_tell(node, "healed");
    }
}

static void tick(struct node *node)
{
    struct partitions *partitions = node->partitions;
    struct reach_event event = {.type = REACH_TICK,
                                .has_unread = links_have_unread(node)};
    uint64_t pause_ms = node->now_ms - partitions->ticked_ms;
    bool is_late = partitions->ticked_ms != 0 && pause_ms > REACH_LATE_MS;
    struct reach_effects effects;

    partitions->ticked_ms = node->now_ms;
    look_at_agents(node, is_late ? pause_ms - REACH_TICK_MS : 0);
    follow_members(node);
    count_traffic(node);
    effects = step(node, &event);
    if (effects.is_probe_due) {
        send_probes(node);
    }
    end_links(node, effects.cut);
    if (effects.is_probe_due || !is_same_matrix(&partitions->picture.matrix,
                                                &partitions->reach.matrix)) {
        look(node);
    }
}

/* Looks again, since the last look may be out of date. */
enum partition_verdict partitions_verdict(struct node *node)
{
    look(node);
    return node->partitions->picture.verdict;
}

/* --- The majority --------------------------------------------------------- */

static enum majority look_at_voter(const struct node *node, uint64_t id)
{
    const struct reach *reach = &node->partitions->reach;
    const struct reach_peer *self = reach_peer(reach, node->self->id);
    const struct reach_peer *peer = reach_peer(reach, id);
    uint16_t reached;

    if (id == node->self->id) {
        return MAJORITY_THERE;
    }
    if (self == NULL || peer == NULL || peer->heard_ms == 0) {
        return MAJORITY_IN_DOUBT;
    }
    reached = reach->matrix.links[self - reach->peers];
    if ((reached & (1U << (peer - reach->peers))) == 0) {
        return MAJORITY_GONE;
    }
    return node->now_ms < peer->heard_ms + REACH_SILENCE_MS ? MAJORITY_THERE
                                                            : MAJORITY_IN_DOUBT;
}

static enum majority look_at_voters(const struct node *node,
                                    const uint64_t *ids, uint32_t count)
{
    uint32_t seen[MAJORITY_GONE + 1] = {0};

    for (uint32_t i = 0; i < count; i++) {
        seen[look_at_voter(node, ids[i])]++;
    }
    if (seen[MAJORITY_THERE] > count / 2) {
        return MAJORITY_THERE;
    }
    return count - seen[MAJORITY_GONE] > count / 2 ? MAJORITY_IN_DOUBT
                                                   : MAJORITY_GONE;
}

static enum majority majority(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    enum majority half = look_at_voters(node, now->voters, now->voter_count);
    enum majority old_half = half;

    if (membership_is_joint(now)) {
        old_half = look_at_voters(node, now->voters_old, now->voter_old_count);
    }
    return old_half > half ? old_half : half;
}

/* Members exchange whom they hear, so a voter counts that only another one
 * hears. */
static bool is_heard(const struct node *node, uint64_t id)
{
    const struct reach *reach = &node->partitions->reach;
    const struct membership *now = consensus_membership(node);
    const struct reach_peer *peer = reach_peer(reach, id);

    if (id == node->self->id) {
        return true;
    }
    for (uint32_t i = 0; peer != NULL && i < now->voter_count; i++) {
        const struct reach_peer *voter = reach_peer(reach, now->voters[i]);

        if (voter != NULL && voter != peer &&
            (reach->matrix.links[voter - reach->peers] &
             (1U << (peer - reach->peers))) != 0) {
            return true;
        }
    }
    return false;
}

uint64_t partitions_silence(const struct node *node,
                            const struct member *member)
{
    const struct reach_peer *peer =
        reach_peer(&node->partitions->reach, member->id);

    return peer == NULL || peer->heard_ms == 0 ? RESULTS_NEVER_HEARD
                                               : node->now_ms - peer->heard_ms;
}

/* --- The part ------------------------------------------------------------- */

static void member_up(struct node *node, struct member *member)
{
    note_link(node, member, true);
}

static void member_down(struct node *node, struct member *member)
{
    note_link(node, member, false);
}

static void down(struct node *node, struct link *link,
                 const struct inbox_event *event)
{
    (void)link;
    subscribers_down(node, event->reference);
}

static const struct member_message messages[] = {
    {.kind = "probe", .is_binary = true, .receive = receive_probe},
    {.kind = NULL},
};

const struct part partitions_part = {.name = "partitions",
                                     .size = sizeof(struct partitions),
                                     .metrics = partitions_metrics,
                                     .place = offsetof(struct node, partitions),
                                     .handlers = PART_HANDLERS(report_handlers),
                                     .messages = messages,
                                     .process_down = down,
                                     .open = open_partitions,
                                     .close = close_partitions,
                                     .tick = tick,
                                     .member_up = member_up,
                                     .member_down = member_down,
                                     .majority = majority,
                                     .is_heard = is_heard};
