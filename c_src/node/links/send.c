/* SPDX-License-Identifier: Apache-2.0
 * Output: to members by id, to agents by pid. A peer with the name of a member
 * that is not treated as one gets nothing. */
#include "base/err.h"
#include "etf/writer.h"
#include "node/links/internal.h"

/* Bytes of a message; longer ones are cut. */
enum { WHOLE_SIZE_MAX = 96 * 1024 };

struct link *links_find(const struct node *node, struct bytes name)
{
    struct peer *peer = peers_find(node->links->peers, name);

    return peer == NULL ? NULL : (struct link *)peer_data(peer);
}

static struct link *link_of(const struct node *node, const struct member *to)
{
    struct link *link = to == NULL ? NULL : links_find(node, to->name);

    /* The name may have passed from the link's member to this one. */
    return link != NULL && link->member == to ? link : NULL;
}

struct link *links_next(const struct node *node, const struct link *link)
{
    const struct list *all = &node->links->all;
    struct list *next = link == NULL ? all->next : link->node_link.next;

    return next == all ? NULL : LIST_ENTRY(next, struct link, node_link);
}

struct link *links_pointing_to(const struct node *node,
                               const struct member *member)
{
    struct link *link = links_next(node, NULL);

    while (link != NULL && link->member != member) {
        link = links_next(node, link);
    }
    return link;
}

bool links_have_unread(const struct node *node)
{
    LIST_FOREACH (first, &node->links->all) {
        const struct link *link = LIST_ENTRY(first, struct link, node_link);

        if (link->member != NULL && peer_is_paused(link->peer)) {
            return true;
        }
    }
    return false;
}

struct link *links_member(const struct node *node, uint64_t member_id)
{
    return link_of(node, members_by_id(&node->members, member_id));
}

void links_send_binary(struct node *node, struct link *link, const char *kind,
                       struct bytes content)
{
    struct buf *out = peer_out(link->peer);
    size_t begin =
        outbox_begin(&node->links->inbox, "quorate_member", kind, out);

    etf_put_binary(out, content);
    outbox_end(out, begin);
}

void links_send_member(struct node *node, uint64_t member_id, const char *kind,
                       struct bytes content)
{
    struct link *link = links_member(node, member_id);

    if (link != NULL) {
        links_send_binary(node, link, kind, content);
    }
}

static int send_in_parts(struct node *node, struct link *link, const char *kind,
                         const struct chunks_message *body)
{
    struct chunks_message message = *body;
    struct buf head;
    int rv;

    buf_init(&head, CHUNKS_CHUNK_MAX);
    outbox_put_envelope(kind, &head);
    buf_put_bytes(&head, body->head);
    rv = buf_error(&head);
    if (rv == 0) {
        message.head = buf_bytes(&head);
        rv = chunks_send(&link->chunks, &node->links->inbox, &message,
                         node->now_ms, peer_bulk(link->peer));
    }
    buf_close(&head);
    return rv;
}

static int send_a_copy(struct node *node, struct link *link, const char *kind,
                       const struct chunks_message *body)
{
    struct chunks_message message = *body;
    int rv;

    message.blob = blob_copy(body->body);
    if (message.blob == NULL) {
        return ERR_NOMEM;
    }
    message.body = blob_bytes(message.blob);
    rv = send_in_parts(node, link, kind, &message);
    blob_release(message.blob);
    return rv;
}

/* Returns whether to cut a message into chunks, so that later ones need not
 * wait for it. One that is barely longer than a chunk goes in one piece, which
 * costs less, unless much is waiting already. */
static bool is_to_cut(struct link *link, size_t size)
{
    return size > CHUNKS_MESSAGE_MIN &&
           (size > WHOLE_SIZE_MAX ||
            peer_out(link->peer)->size + size > CHUNK_WINDOW_MAX);
}

int links_send(struct node *node, struct link *link, const char *kind,
               const struct chunks_message *body)
{
    struct buf *out;
    size_t begin;

    if (is_to_cut(link, body->head.size + body->body.size + body->end.size)) {
        return body->blob != NULL ? send_in_parts(node, link, kind, body)
                                  : send_a_copy(node, link, kind, body);
    }
    out = peer_out(link->peer);
    begin = outbox_begin(&node->links->inbox, "quorate_member", kind, out);
    buf_put_bytes(out, body->head);
    buf_put_bytes(out, body->body);
    buf_put_bytes(out, body->end);
    outbox_end(out, begin);
    return 0;
}

bool links_send_term(struct node *node, struct link *link, const char *kind,
                     const struct buf *term)
{
    const struct chunks_message body = {.body = buf_bytes(term)};

    return link != NULL && buf_error(term) == 0 &&
           links_send(node, link, kind, &body) == 0;
}

void links_tell(struct node *node, struct link *link, const char *kind,
                const struct buf *term)
{
    if (link != NULL && !links_send_term(node, link, kind, term)) {
        node->counters.dropped_messages++;
    }
}

void links_tell_members(struct node *node, const char *kind,
                        const struct buf *term)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self) {
            links_tell(node, links_member(node, member->id), kind, term);
        }
    }
}

void links_send_pid(struct node *node, struct link *link, struct bytes pid,
                    const char *kind)
{
    const struct call_splice *insert = &node->result.splice;
    struct bytes body = buf_bytes(&node->result.term);
    struct buf *out = peer_out(link->peer);
    size_t begin = outbox_begin_pid(&node->links->inbox, &link->inbox_peer, pid,
                                    kind, out);

    buf_put(out, body.data, insert->at);
    if (insert->blob != NULL) {
        peer_out_shared(link->peer, insert->bytes, insert->blob);
    }
    buf_put(out, body.data + insert->at, body.size - insert->at);
    outbox_end_without(out, begin, insert->bytes.size);
}
