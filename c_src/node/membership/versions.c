/* SPDX-License-Identifier: Apache-2.0 */
#include "api/results.h"
#include "cluster/version_message.h"
#include "etf/build.h"
#include "node/membership/floor.h"
#include "node/membership/internal.h"

enum {
    MESSAGE_SIZE_MAX = 64,
    ASK_MS = 200,     /* interval of VERSION_PREPARE */
    GREET_MS = 500,   /* between two hellos to a peer that isn't admitted */
    SILENT_MS = 2000, /* a peer that tells no version for so long is too old */
};

/* `waiting_ms` of peers that were already refused as too old. */
#define WAITING_TOLD UINT64_MAX

void versions_open(struct node *node)
{
    version_hold_open(node);
    node->membership->versions.followed = COMMAND_VERSION_FIRST;
    /* The leader that asked for it led in this term or an earlier one. */
    node->membership->versions.ready_term = consensus_term(node);
    versions_follow(node); /* a snapshot may have raised it */
}

/* --- What is said --------------------------------------------------------- */

/* Returns whether this member refuses to get ready for the next version. */
static bool is_held_here(const struct node *node)
{
    return version_hold_forbids(node, node->membership->descriptor.version + 1);
}

static void say(struct node *node, struct link *link, enum version_word word,
                uint32_t target)
{
    const struct version_message message = {.word = word,
                                            .known = command_version_known(),
                                            .cluster = node->machine.version,
                                            .target = target,
                                            .term = consensus_term(node),
                                            .is_held = is_held_here(node),
                                            .floor = COMMAND_VERSION_FLOOR};
    struct buf content;

    buf_init(&content, MESSAGE_SIZE_MAX);
    version_message_encode(&content, &message);
    if (buf_error(&content) == 0) {
        links_send_binary(node, link, "version", buf_bytes(&content));
        link->version.was_told_held = message.is_held;
    }
    buf_close(&content);
}

void versions_tell_hold(struct node *node)
{
    bool is_held = is_held_here(node);

    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL && link->version.was_told_held != is_held) {
            say(node, link, VERSION_KNOWN, 0);
        }
    }
}

void versions_tell(struct node *node, struct link *link)
{
    say(node, link, VERSION_KNOWN, 0);
}

static bool is_too_old(const struct node *node, const struct link *link)
{
    return link->version.known < COMMAND_VERSION_FLOOR ||
           link->version.known < node->membership->descriptor.version;
}

bool versions_admit(const struct node *node, const struct link *link)
{
    return !is_too_old(node, link) && floor_admits(node, link);
}

bool versions_may_join(struct node *node, struct link *link)
{
    if (versions_admit(node, link)) {
        link->version.waiting_ms = 0;
        return true;
    }
    if (link->version.waiting_ms == 0) {
        link->version.waiting_ms = node->now_ms;
    }
    return false;
}

/* --- Preparing the directory ---------------------------------------------- */

static bool put_version(struct node *node, uint32_t version)
{
    uint32_t before = node->membership->descriptor.version;

    if (version == before) {
        return true;
    }
    node->membership->descriptor.version = version;
    identity_save(node);
    if (!node->membership->is_descriptor_saved && version > before) {
        node->membership->descriptor.version = before;
    }
    return node->membership->is_descriptor_saved;
}

/* Makes older releases refuse to start with this directory. */
static bool get_ready(struct node *node, uint32_t target, uint64_t term)
{
    if (version_hold_forbids(node, target) ||
        target > command_version_known() ||
        (target > node->membership->descriptor.version &&
         !put_version(node, target))) {
        return false;
    }
    node->membership->versions.ready_term = term;
    return true;
}

/* Resets the directory if the leader that asked for it was lost before it
 * raised the version. After an applied entry of a later term, no entry of that
 * leader can follow. */
static void give_up_ready(struct node *node)
{
    uint32_t version = node->machine.version;

    if (node->membership->descriptor.version > version &&
        consensus_applied_term(node) > node->membership->versions.ready_term &&
        put_version(node, version)) {
        log_line(LOG_INFO, "cluster_version_stays", "version=%u", version);
    }
}

void versions_follow(struct node *node)
{
    if (node->machine.version == node->membership->versions.followed) {
        return;
    }
    node->membership->versions.followed = node->machine.version;
    if (node->machine.version > node->membership->descriptor.version) {
        (void)put_version(node, node->machine.version); /* logs its errors */
    }
    log_line(LOG_INFO, "cluster_version", "version=%u", node->machine.version);
}

/* --- Receiving ------------------------------------------------------------ */

static void refuse(struct node *node, struct link *link)
{
    if (link->version.waiting_ms != WAITING_TOLD) {
        link->version.waiting_ms = WAITING_TOLD;
        hello_refuse(node, link, "too_old");
    }
    if (link->member != NULL) {
        /* The version has risen since it was admitted. */
        links_member_gone(node, link);
    }
}

static void prepare(struct node *node, struct link *link,
                    const struct version_message *message)
{
    if (link->member != NULL && link->member->id == consensus_leader(node) &&
        message->term == consensus_term(node) &&
        get_ready(node, message->target, message->term)) {
        say(node, link, VERSION_READY, message->target);
    }
}

/* Raises the directory before the entries arrive, because this member was added
 * or is behind. A node that returns with an empty disk has a member's name too,
 * but a cluster of its own with the newest version. */
static void follow_peer(struct node *node, const struct link_version *peer)
{
    if (peer->shares_cluster && peer->cluster >= COMMAND_VERSION_FLOOR &&
        peer->cluster > node->membership->descriptor.version &&
        peer->cluster <= command_version_known()) {
        (void)put_version(node, peer->cluster); /* logs its errors */
        node->membership->versions.ready_term = consensus_term(node);
    }
}

void versions_greeted(struct node *node, struct link *link, uint64_t cluster)
{
    uint64_t own = node->membership->descriptor.cluster;

    link->version.shares_cluster = cluster == own || cluster == 0 || own == 0;
    link->version.has_first_version |= link->version.known == 0;
    follow_peer(node, &link->version);
}

int versions_receive(struct node *node, struct link *link, struct bytes content)
{
    struct link_version *version = &link->version;
    struct version_message message;
    int rv = version_message_decode(content, &message);

    if (rv != 0) {
        return rv;
    }
    version->known = message.known;
    version->cluster = message.cluster;
    version->is_held = message.is_held;
    version->has_floor = message.floor != 0;
    if (is_too_old(node, link)) {
        refuse(node, link);
        return 0;
    }
    switch (message.word) {
    case VERSION_KNOWN:
        break;
    case VERSION_PREPARE:
        prepare(node, link, &message);
        break;
    case VERSION_READY:
        version->ready_for = message.target;
        version->ready_term = message.term;
        break;
    }
    follow_peer(node, version);
    if (version->waiting_ms != 0 && versions_admit(node, link)) {
        version->waiting_ms = 0;
        hello_link_up(node, link);
    }
    return 0;
}

/* --- The leader ----------------------------------------------------------- */

/* Returns the version that a voter or learner supports; 0: it has no link, or
 * the version is held there. */
static uint32_t known_by(const struct node *node, uint64_t id)
{
    const struct link *link;

    if (id == node->self->id) {
        return version_hold_is_on(node) ? 0 : command_version_known();
    }
    link = links_member(node, id);
    return link == NULL || link->version.is_held ? 0 : link->version.known;
}

static bool is_ready(struct node *node, uint64_t id, uint32_t target,
                     bool may_ask)
{
    struct link *link = links_member(node, id);

    if (id == node->self->id) {
        return true; /* raise_version() prepares it last */
    }
    if (link != NULL && link->version.ready_for == target &&
        link->version.ready_term == consensus_term(node)) {
        return true;
    }
    if (link != NULL && may_ask) {
        say(node, link, VERSION_PREPARE, target);
    }
    return false;
}

/* Returns the highest version that all members support. */
static uint32_t find_target(const struct node *node,
                            const struct membership *now)
{
    uint32_t target = command_version_known();

    for (uint32_t i = 0; i < now->voter_count + now->learner_count; i++) {
        uint32_t known = known_by(
            node, i < now->voter_count ? now->voters[i]
                                       : now->learners[i - now->voter_count]);

        target = known < target ? known : target;
    }
    return target;
}

static bool are_ready(struct node *node, const struct membership *now,
                      uint32_t target)
{
    bool may_ask = node->now_ms >= node->membership->versions.due_ms;
    bool are_all = true;

    for (uint32_t i = 0; i < now->voter_count + now->learner_count; i++) {
        uint64_t id = i < now->voter_count
                          ? now->voters[i]
                          : now->learners[i - now->voter_count];

        are_all = is_ready(node, id, target, may_ask) && are_all;
    }
    if (may_ask) {
        node->membership->versions.due_ms = node->now_ms + ASK_MS;
    }
    return are_all;
}

static void raised(struct node *node, void *arg,
                   const struct command_result *result)
{
    (void)arg;
    (void)result; /* after a loss the next leader begins again */
    node->membership->versions.is_raising = false;
}

static void propose(struct node *node, uint32_t version)
{
    const struct command command = {.type = COMMAND_RAISE,
                                    .cluster.version = version};

    node->membership->versions.is_raising =
        get_ready(node, version, consensus_term(node)) &&
        consensus_propose(node, &command, raised, NULL) == 0;
}

/* A link keeps the order of messages, so each member prepares its directory
 * before it gets the entry. */
void versions_turn(struct node *node)
{
    if (node_is_at_floor(node) || !consensus_is_leader(node) ||
        node->membership->versions.is_raising ||
        consensus_applied_term(node) != consensus_term(node) ||
        !get_ready(node, COMMAND_VERSION_FLOOR, consensus_term(node))) {
        return;
    }
    node->membership->versions.has_founded =
        node->machine.version == COMMAND_VERSION_FIRST &&
        command_is_new(&node->machine);
    (void)are_ready(node, consensus_membership(node), COMMAND_VERSION_FLOOR);
    propose(node, COMMAND_VERSION_FLOOR);
}

static void raise_version(struct node *node)
{
    const struct membership *now = consensus_membership(node);
    uint32_t target;

    if (node->machine.version >= command_version_known() ||
        node->membership->versions.is_raising || !consensus_is_leader(node) ||
        !consensus_is_caught_up(node) ||
        node->membership->change.phase != MEMBER_CHANGE_IDLE ||
        membership_is_joint(now) || !consensus_is_membership_committed(node)) {
        return;
    }
    target = find_target(node, now);
    if (target > node->machine.version) {
        target = version_wait_allows(node, target);
    }
    if (target > node->machine.version && are_ready(node, now, target)) {
        propose(node, target);
    }
}

void versions_tick(struct node *node)
{
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        uint64_t since_ms = link->version.waiting_ms;

        if (since_ms == 0 || since_ms == WAITING_TOLD) {
            continue;
        }
        if (link->version.known == 0 && node->now_ms - since_ms >= SILENT_MS) {
            refuse(node, link);
        } else if (link->version.known != 0 &&
                   node->now_ms - since_ms >= GREET_MS) {
            /* The answer has the version that it has applied by now. */
            link->version.waiting_ms = 0;
            hello_link_up(node, link);
        }
    }
    version_hold_tick(node);
    version_wait_tick(node);
    give_up_ready(node);
    raise_version(node);
    floor_tick(node);
}

/* --- Calls ---------------------------------------------------------------- */

uint32_t versions_known(const struct node *node, const struct member *member)
{
    const struct link *link;

    if (member == node->self) {
        return command_version_known();
    }
    link = links_member(node, member->id);
    return link == NULL ? 0 : link->version.known;
}

void versions_put_members(const struct node *node, struct buf *result)
{
    struct term_map map = term_map_begin(result);

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        uint32_t known = versions_known(node, member);

        results_put_node(pair_begin(&map), member->name);
        if (known == 0) {
            etf_put_atom(result, "undefined");
        } else {
            etf_put_u64(result, known);
        }
    }
}

void versions_put_info(const struct node *node, struct buf *result)
{
    struct term_map map = term_map_begin(result);

    pair_u64(&map, "version", node->machine.version);
    pair_u64(&map, "known", command_version_known());
    pair_bool(&map, "held", version_hold_is_on(node));
    pair_bool(&map, "hold_committed", version_hold_is_committed(node));
    if (version_wait_end_s(node) != 0) {
        pair_u64(&map, "waits_until", version_wait_end_s(node) * 1000);
    }
    versions_put_members(node, pair_key(&map, "members"));
}

static void put_cluster_version(struct node *node,
                                const struct api_request *api,
                                struct buf *result)
{
    (void)api;
    versions_put_info(node, result);
}

const struct handler versions_handlers[] = {
    {.type = API_CLUSTER_VERSION, .answer = put_cluster_version},
    {0},
};
