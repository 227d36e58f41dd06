/* SPDX-License-Identifier: Apache-2.0 */
#include "node/links/clones.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "cluster/reach.h"
#include "node/links/internal.h"

/* A member dials, and sends `processes`, at least once a second. */
enum {
    /* Longer than the link of an ended process lasts, with a margin for a busy
     * member that cuts it late. */
    OVERLAP_MS = REACH_CUT_MS + 500,
    SUSPECT_MS = 4000,
    BARRED_MS = 60000,
    GONE_MS = 5000, /* without an attempt to connect */
    SIGHTING_MS = 1500,
    PROCESS_SIZE = 8 + 4,
};

static struct clone *find(const struct node *node, uint64_t member_id)
{
    struct clone *clones = node->links->clones;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (clones[i].member == member_id) {
            return &clones[i];
        }
    }
    return NULL;
}

/* This member needs no place, so a place is always free. */
static struct clone *find_free(const struct node *node)
{
    struct clone *clones = node->links->clones;
    size_t i = 0;

    while (members_by_id(&node->members, clones[i].member) != NULL) {
        i++;
        ensure(i < MEMBERS_MAX);
    }
    return &clones[i];
}

/* Returns the member's place, or else a free one. */
static struct sighting *sighting_of(const struct node *node, uint64_t member_id)
{
    struct sighting *sightings = node->links->sightings;
    struct sighting *spare = NULL;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (sightings[i].member == member_id) {
            return &sightings[i];
        }
        if (members_by_id(&node->members, sightings[i].member) == NULL) {
            spare = &sightings[i];
        }
    }
    ensure(spare != NULL); /* this member has no place */
    return spare;
}

/* Returns whether another process of the member has a link, here or to a
 * member that this one reaches. */
static bool has_other_process(struct node *node, const struct member *member,
                              const struct peer *peer)
{
    const struct link *first = links_find(node, peer_name(peer));
    const struct sighting *seen = sighting_of(node, member->id);
    const struct member *reporter =
        members_by_id(&node->members, seen->reporter);

    if (first != NULL && first->member != NULL) {
        return peer_creation(first->peer) != peer_creation(peer);
    }
    return seen->member == member->id && node->now_ms < seen->until_ms &&
           reporter != NULL && reporter->is_up &&
           seen->creation != peer_creation(peer);
}

static bool is_trying(const struct node *node, const struct clone *clone)
{
    return node->now_ms - clone->refused_ms < GONE_MS;
}

/* Records a refusal. Returns NULL if a third process has the member's place. */
static struct clone *note(struct node *node, const struct member *member,
                          const struct peer *peer)
{
    struct clone *clone = find(node, member->id);

    if (clone == NULL || clone->creation != peer_creation(peer)) {
        if (clone != NULL && is_trying(node, clone)) {
            return NULL;
        }
        clone = clone != NULL ? clone : find_free(node);
        *clone = (struct clone){.member = member->id,
                                .creation = peer_creation(peer),
                                .since_ms = node->now_ms};
        peer_address(peer, clone->address);
    }
    clone->refused_ms = node->now_ms;
    return clone;
}

/* Called while another process of the member has a link, here or elsewhere. */
static void note_overlap(struct node *node, const struct member *member,
                         struct clone *clone)
{
    if (node->now_ms - clone->since_ms < OVERLAP_MS) {
        return;
    }
    if (!clone->is_confirmed) {
        log_line(LOG_WARN, "member_cloned",
                 "member=%.*s address=%s why=\"a second process uses the name "
                 "of this running member, and is refused; stop it\"",
                 (int)member->name.size, member->name.data, clone->address);
    }
    clone->is_confirmed = true;
    clone->barred_ms = node->now_ms + BARRED_MS;
}

bool clones_refuse(struct node *node, const struct peer *peer)
{
    const struct member *member =
        members_by_name(&node->members, peer_name(peer));
    struct clone *clone;

    if (member == NULL || member == node->self) {
        return false;
    }
    if (has_other_process(node, member, peer)) {
        clone = note(node, member, peer);
        if (clone != NULL) {
            note_overlap(node, member, clone);
        }
        return true;
    }
    clone = find(node, member->id);
    if (clone == NULL || clone->creation != peer_creation(peer)) {
        return false;
    }
    if (node->now_ms < clone->barred_ms) {
        clone->refused_ms = node->now_ms;
        return true;
    }
    if (!clone->is_suspect) {
        *clone = (struct clone){.member = 0}; /* the member has restarted */
    }
    return false;
}

bool clones_suspect(struct node *node, struct link *link)
{
    struct clone *clone = note(node, link->member, link->peer);

    if (clone != NULL && clone->is_suspect) {
        *clone = (struct clone){.member = 0}; /* no other process has come */
        return false;
    }
    if (clone != NULL) {
        clone->is_suspect = true;
        clone->barred_ms = node->now_ms + SUSPECT_MS;
    }
    links_member_gone(node, link);
    peer_cut(link->peer, "its log is older than what it has acknowledged");
    return true;
}

void clones_tell(struct node *node)
{
    struct buf content;

    buf_init(&content, (size_t)MEMBERS_MAX * PROCESS_SIZE);
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->member != NULL) {
            buf_put_u64(&content, link->member->id);
            buf_put_u32(&content, peer_creation(link->peer));
        }
    }
    for (struct link *link = links_next(node, NULL);
         link != NULL && buf_error(&content) == 0;
         link = links_next(node, link)) {
        if (link->member != NULL) {
            links_send_binary(node, link, "processes", buf_bytes(&content));
        }
    }
    buf_close(&content);
}

static void note_sighting(struct node *node, const struct member *member,
                          uint32_t creation, const struct member *reporter)
{
    struct clone *clone = find(node, member->id);

    *sighting_of(node, member->id) =
        (struct sighting){.member = member->id,
                          .creation = creation,
                          .reporter = reporter->id,
                          .until_ms = node->now_ms + SIGHTING_MS};
    if (clone != NULL && clone->creation != creation &&
        (clone->is_suspect || clone->is_confirmed)) {
        note_overlap(node, member, clone);
    }
}

int clones_receive(struct node *node, struct link *link, struct bytes content,
                   struct blob *shared)
{
    struct fields fields = fields_of(content);

    (void)shared;
    if (content.size % PROCESS_SIZE != 0) {
        return ERR_MALFORMED;
    }
    if (link->member == NULL) {
        return 0;
    }
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (node->links->sightings[i].reporter == link->member->id) {
            node->links->sightings[i].until_ms = 0;
        }
    }
    while (fields_more(&fields)) {
        const struct member *member =
            members_by_id(&node->members, take_u64(&fields));
        uint32_t creation = take_u32(&fields);

        if (member != NULL && member != node->self) {
            note_sighting(node, member, creation, link->member);
        }
    }
    return 0;
}

const char *clones_address(const struct node *node, const struct member *member)
{
    const struct clone *clone = find(node, member->id);

    return clone != NULL && clone->is_confirmed && is_trying(node, clone)
               ? clone->address
               : NULL;
}
