/* SPDX-License-Identifier: Apache-2.0
 * The handshake between two members. Each member sends its descriptor first,
 * and its peer checks it:
 *
 *   A ── hello(descriptor) ────▶ B   does A belong to this cluster, and has
 *                                    its name always had this data directory?
 *   A ◀── welcome(descriptor) ── B   yes
 *   A ◀── refused(code) ──────── B   no
 *
 * A member that waits to be added also sends a hello to the members in its
 * --join settings. They answer, so that it learns who the members are, but they
 * accept nothing else from it. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/links/clones.h"
#include "node/membership/internal.h"

#include <string.h>

static const struct {
    const char *code;
    const char *theirs; /* for our log, about the peer */
    const char *ours;   /* for our log, about this member */
} refusals[] = {
    {"other_cluster",
     "the peer belongs to another cluster; give all initial voters the same "
     "--member list, and a new member an empty --data-dir and --join",
     "the peer belongs to another cluster; give all initial voters the same "
     "--member list, or start this member with a new --data-dir and --join"},
    {"lost_disk",
     "this is not the data directory that the member of this name had; remove "
     "the member and add it again, or give it that directory",
     "the member of this name had another data directory; give it that one, or "
     "remove the member and add it again with an empty one and --join; with "
     "`voters` the cluster does that automatically after replace_after_ms"},
    {"outdated",
     "its data directory is an old copy, and lacks what it had acknowledged; "
     "see `quorate health`",
     "the data directory of this member is an old copy, and lacks what it had "
     "acknowledged; see `quorate health`"},
    {"unknown_member",
     "the peer is not a member of this cluster; add it with `quorate member "
     "add`, or correct the --member lists",
     "the peer does not know this member; add it with `quorate member add`, or "
     "correct the --member lists"},
    {"gone_over", "its cluster was merged into this cluster",
     "the cluster of this member was merged into the peer's cluster; start "
     "this member with an empty --data-dir and --join"},
    {"removed", "it was removed from the cluster",
     "this member was removed from the cluster; stop it"},
    {"too_old",
     "its release is too old for this cluster; upgrade it. If it is older than "
     "0.13, roll all members and workers to 0.13 first",
     "this release does not support the cluster version; upgrade this member"},
};

static bool is_joined(const struct node *node, struct bytes name)
{
    for (uint32_t i = 0; i < node->settings->join_count; i++) {
        if (bytes_is(name, node->settings->joins[i].name)) {
            return true;
        }
    }
    return false;
}

bool hello_is_candidate(const struct node *node, const struct link *link)
{
    struct bytes name = link->inbox_peer.name;
    const struct member *member = members_by_name(&node->members, name);

    if (member != NULL) {
        return member != node->self;
    }
    return member_change_awaits(node, name) ||
           (membership_is_waiting(node) && is_joined(node, name));
}

/* The table of a waiting member is no copy of a directory: it has that member,
 * and lacks a voter whose name it uses. So no peer may prefer it to its own. */
void membership_print_descriptor(const struct node *node, struct buf *text)
{
    struct descriptor descriptor = node->membership->descriptor;

    descriptor.version = COMMAND_VERSION_FIRST; /* `version` has it */
    if (membership_is_waiting(node)) {
        descriptor.directory.index = 0;
    }
    descriptor_print(text, &descriptor);
}

static void show_descriptor(struct node *node, struct link *link,
                            const char *kind)
{
    struct buf text;

    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    membership_print_descriptor(node, &text);
    if (buf_error(&text) == 0) {
        versions_tell(node, link);
        links_send_binary(node, link, kind, buf_bytes(&text));
    }
    buf_close(&text);
}

void hello_link_up(struct node *node, struct link *link)
{
    if (link->role == ROLE_MEMBER) {
        newcomers_say(node, link);
        show_descriptor(node, link, "hello");
    }
}

void hello_welcome(struct node *node, struct link *link)
{
    show_descriptor(node, link, "welcome");
}

void hello_all(struct node *node)
{
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member == NULL && hello_is_candidate(node, link)) {
            links_set_role(node, link);
            hello_link_up(node, link);
        }
    }
}

void hello_members(struct node *node)
{
    for (struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL || link->is_welcomed) {
            show_descriptor(node, link, "hello");
        }
    }
}

static size_t refusal_of(struct bytes code)
{
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++) {
        if (bytes_is(code, refusals[i].code)) {
            return i;
        }
    }
    return SIZE_MAX;
}

void hello_refuse(struct node *node, struct link *link, const char *code)
{
    size_t i = refusal_of(bytes_of_string(code));

    ensure(i != SIZE_MAX);
    log_line(LOG_WARN, "member_refused", "member=%.*s why=\"%s\"",
             (int)link->inbox_peer.name.size, link->inbox_peer.name.data,
             refusals[i].theirs);
    links_send_binary(node, link, "refused", bytes_of_string(code));
    member_change_refused(node, link->inbox_peer.name, code);
}

static void refused(struct node *node, struct link *link, struct bytes code)
{
    bool is_removed = bytes_is(code, "removed");
    size_t i;

    if (is_removed && dropped_is_too_early(node, link->member)) {
        is_removed = false;
        code = bytes_of_string("unknown_member");
    }
    if (bytes_is(code, "gone_over") && dropped_merged(node)) {
        return;
    }
    i = refusal_of(code);
    if (i == SIZE_MAX || link->role != ROLE_MEMBER ||
        ((is_removed || bytes_is(code, "unknown_member")) &&
         dropped_refused(node, is_removed, link->member))) {
        return;
    }
    log_line(LOG_ERROR, "refused_by_member", "member=%.*s why=\"%s\"",
             (int)link->inbox_peer.name.size, link->inbox_peer.name.data,
             refusals[i].ours);
    member_change_refused(node, link->inbox_peer.name, refusals[i].code);
    if (link->member != NULL) {
        links_member_gone(node, link);
    }
    if (is_removed) {
        parts_expelled(node);
    } else if (bytes_is(code, "outdated")) {
        membership_give_up(node);
    }
}

/* Validates the descriptor of a peer that has a member's name. Returns the
 * refusal code, or NULL. */
static const char *fault_of(const struct node *node,
                            const struct descriptor *descriptor)
{
    const struct member *member =
        members_by_name(&node->members, bytes_of_string(descriptor->name));
    bool is_same =
        member != NULL && member->id == descriptor->id &&
        (member->instance == 0 || member->instance == descriptor->instance);

    /* A member that has just been added has no cluster number yet. */
    if (descriptor->cluster != 0 &&
        descriptor->cluster != node->membership->descriptor.cluster) {
        return lineage_has_merged(node, descriptor->cluster) ? "gone_over"
                                                             : "other_cluster";
    }
    if (member == NULL || is_same) {
        return NULL;
    }
    return members_void_instance(descriptor->instance) == member->instance
               ? "outdated"
               : "lost_disk";
}

/* Returns whether the peer's directory is newer. A member that was away may not
 * know the current addresses of the others. The directory is not accepted from
 * a peer that knows this member with another data directory: that peer is left
 * over from a cluster with the same names. */
static bool knows_better(const struct node *node,
                         const struct descriptor *descriptor)
{
    const struct directory_entry *self =
        directory_find(&descriptor->directory, node->membership->descriptor.id);

    return descriptor->cluster == node->membership->descriptor.cluster &&
           descriptor->directory.index >
               node->membership->descriptor.directory.index &&
           (membership_is_waiting(node) ||
            (self != NULL &&
             self->instance == node->membership->descriptor.instance));
}

static void learn(struct node *node, const struct descriptor *descriptor)
{
    bool is_first = node->membership->descriptor.cluster == 0 &&
                    descriptor->cluster != 0 && membership_is_waiting(node);

    if (is_first) {
        node->membership->descriptor.cluster = descriptor->cluster;
        node->membership->is_descriptor_saved = false;
        log_line(LOG_INFO, "cluster_found", "member=%s members=%u",
                 descriptor->name, descriptor->directory.count);
    }
    if (is_first || knows_better(node, descriptor)) {
        directory_adopt(node, &descriptor->directory);
        node->membership->has_updates = true;
    } else if (descriptor->cluster == node->membership->descriptor.cluster) {
        /* The member that noticed it may have lacked the majority to commit
         * it. */
        outdated_learn(node, &descriptor->directory);
    }
}

/* All members that this member knows may have been replaced. If it was replaced
 * too, the directory lacks it, and the new members tell it so (dropped.c). */
void membership_learn(struct node *node, const struct descriptor *descriptor)
{
    const struct descriptor *own = &node->membership->descriptor;
    const struct directory_entry *self =
        directory_find(&descriptor->directory, own->id);

    if (descriptor->cluster == own->cluster &&
        descriptor->directory.index > own->directory.index &&
        (self == NULL || self->instance == own->instance)) {
        directory_adopt(node, &descriptor->directory);
        node->membership->has_updates = true;
    }
}

static void accept(struct node *node, struct link *link,
                   const struct descriptor *descriptor)
{
    struct member *member =
        members_by_name(&node->members, link->inbox_peer.name);

    if (!versions_may_join(node, link)) {
        return; /* another hello follows */
    }
    if (member == NULL) {
        member_change_greeted(node, descriptor);
        return;
    }
    if (member->instance != descriptor->instance) {
        member->instance = descriptor->instance;
        node->membership->has_updates = true;
    }
    if (descriptor->address[0] != '\0' &&
        descriptor->id == members_id_of(link->inbox_peer.name)) {
        /* Only a first voter itself knows its address. */
        memcpy(member->address, descriptor->address, sizeof(member->address));
    }
    if (link->member == NULL) {
        links_member_up(node, link, member);
    }
}

static int receive_refused(struct node *node, struct link *link,
                           struct bytes code, struct blob *shared)
{
    (void)shared;
    refused(node, link, code);
    return 0;
}

/* Answers the hello of a peer that is not a member. If it wants to join, the
 * welcome tells it who the members are. */
static void answer_stranger(struct node *node, struct link *link,
                            const struct descriptor *descriptor)
{
    bool wants_to_join = descriptor->cluster == 0 || link->join_ms != 0 ||
                         newcomers_find(node, descriptor->id) != NULL;

    if (wants_to_join && role_may(link->role, RIGHT_READ)) {
        link->is_welcomed =
            role_may(link->role, RIGHT_MANAGE) || link->may_manage;
        hello_welcome(node, link);
        return;
    }
    /* If all members that this member knows have been replaced, only a stranger
     * can tell it. That one dials again, and is a member by then. */
    if (role_may(link->role, RIGHT_MANAGE) || link->may_manage) {
        membership_learn(node, descriptor);
    }
    /* A waiting member asks to be admitted once it knows the version. */
    versions_tell(node, link);
    if (lineage_has_merged(node, descriptor->cluster)) {
        hello_refuse(node, link, "gone_over");
    } else if (!dropped_ask(node, descriptor)) {
        hello_refuse(node, link, "unknown_member");
    }
}

/* Handles the hello or the welcome of a peer with the role of a member. */
static void meet_member(struct node *node, struct link *link,
                        const struct descriptor *descriptor, bool is_hello)
{
    const char *fault;

    /* Learn before judging the peer: its directory may be newer than ours, or
     * show that our own data is an old copy. */
    learn(node, descriptor);
    if (node->membership->is_outdated) {
        outdated_tell(node, link);
        return;
    }
    fault = fault_of(node, descriptor);
    if (fault != NULL) {
        /* A member with an empty disk needs the version to ask for admission as
         * a new member. */
        versions_tell(node, link);
        hello_refuse(node, link, fault);
        return;
    }
    accept(node, link, descriptor);
    if (is_hello) {
        hello_welcome(node, link);
    }
    /* This must precede any vote, so that the peer can first tell whether our
     * log has lost entries. */
    progress_tell(node, link);
}

static int receive_descriptor(struct node *node, struct link *link,
                              struct bytes content, bool is_hello)
{
    struct descriptor descriptor;
    int rv = descriptor_parse(content, &descriptor);

    if (rv == 0 && !bytes_is(link->inbox_peer.name, descriptor.name)) {
        rv = ERR_MALFORMED;
    }
    if (rv != 0) {
        return rv;
    }
    /* This comes first because it can change the link's role: a lost member
     * that returns with its disk becomes a member again. */
    directory_take_back(node, link, &descriptor);
    /* A peer that this member asked for admission may not be a member. It would
     * be welcomed, and never learn that it was removed. */
    if (is_hello && link->role == ROLE_MEMBER &&
        !hello_is_candidate(node, link)) {
        links_set_role(node, link);
    }
    versions_greeted(node, link, descriptor.cluster);
    if (link->role == ROLE_MEMBER) {
        meet_member(node, link, &descriptor, is_hello);
    } else if (is_hello) {
        answer_stranger(node, link, &descriptor);
    } else if (link->is_welcomed) {
        /* It was waiting when it connected, and may be a member by now. */
        membership_learn(node, &descriptor);
        hello_all(node);
    }
    return 0;
}

static int receive_hello(struct node *node, struct link *link,
                         struct bytes content, struct blob *shared)
{
    (void)shared;
    return receive_descriptor(node, link, content, true);
}

static int receive_welcome(struct node *node, struct link *link,
                           struct bytes content, struct blob *shared)
{
    (void)shared;
    return receive_descriptor(node, link, content, false);
}

/* Ignored unless the peer has the role of a member. */
static int receive_version(struct node *node, struct link *link,
                           struct bytes content, struct blob *shared)
{
    (void)shared;
    return link->role == ROLE_MEMBER ? versions_receive(node, link, content)
                                     : 0;
}

/* The sender needs the right to add a member, since that is what it does. */
static int receive_join(struct node *node, struct link *link,
                        struct bytes content, struct blob *shared)
{
    (void)shared;
    return role_may(link->role, RIGHT_MANAGE) || link->may_manage
               ? newcomers_receive(node, link, content)
               : 0;
}

static int receive_flags(struct node *node, struct link *link,
                         struct bytes content, struct blob *shared)
{
    (void)shared;
    return leaving_receive(node, link, content);
}

const struct member_message hello_messages[] = {
    {.kind = "hello",
     .is_first = true,
     .is_binary = true,
     .receive = receive_hello},
    {.kind = "welcome",
     .is_first = true,
     .is_binary = true,
     .receive = receive_welcome},
    {.kind = "refused",
     .is_first = true,
     .is_binary = true,
     .receive = receive_refused},
    {.kind = "version",
     .is_first = true,
     .is_binary = true,
     .receive = receive_version},
    {.kind = "join",
     .is_first = true,
     .is_binary = true,
     .receive = receive_join},
    {.kind = "flags",
     .is_first = true,
     .is_binary = true,
     .receive = receive_flags},
    {.kind = "outdated",
     .is_first = true,
     .is_binary = true,
     .receive = outdated_receive},
    {.kind = "rejoin",
     .is_first = true,
     .is_binary = true,
     .receive = outdated_receive_rejoin},
    {.kind = "progress",
     .is_first = true,
     .is_binary = true,
     .receive = progress_receive},
    {.kind = "location",
     .is_first = true,
     .is_binary = true,
     .receive = locations_receive},
    {.kind = "processes", .is_binary = true, .receive = clones_receive},
    {.kind = "make_room",
     .is_binary = true,
     .receive = dropped_receive_make_room},
    {.kind = "stop_seen", .is_binary = true, .receive = leaving_receive_seen},
    {.kind = NULL},
};
