/* SPDX-License-Identifier: Apache-2.0
 * Handles peers that connect and disconnect, decodes their frames, and passes
 * calls, messages of members and messages of agents to the parts that answer
 * them. */
#include "base/err.h"
#include "base/mem.h"
#include "dist/batch.h"
#include "dist/control_scan.h"
#include "dist/frame.h"
#include "etf/match.h"
#include "node/links/access.h"
#include "node/links/clones.h"
#include "node/links/internal.h"
#include "node/links/secrets.h"

enum { PROTOCOL_VERSION = 1 };

/* A peer that belongs to the members by name, but may not be one by a setting
 * or its certificate, gets no messages, and its own are ignored. */
void links_set_role(const struct node *node, struct link *link)
{
    access_set_role(node, link);
    if (parts_may_be_member(node, link) && link->role != ROLE_MEMBER) {
        log_line(LOG_WARN, "member_refused", "member=%.*s role=%s",
                 (int)link->inbox_peer.name.size, link->inbox_peer.name.data,
                 role_text(link->role));
    }
}

static struct buf *out_of_peer(void *arg)
{
    return peer_out((struct peer *)arg);
}

void links_member_up(struct node *node, struct link *link,
                     struct member *member)
{
    link->member = member;
    peer_set_paced(link->peer, true);
    members_set_up(&node->members, member, true, node->now_ms);
    parts_member_up(node, member);
    log_line(LOG_INFO, "member_up", "member=%.*s", (int)member->name.size,
             (const char *)member->name.data);
}

void links_member_gone(struct node *node, struct link *link)
{
    struct member *member = link->member;

    link->member = NULL;
    peer_set_paced(link->peer, false);
    members_set_up(&node->members, member, false, node->now_ms);
    parts_member_down(node, member);
}

static void peer_up(void *arg, struct peer *peer)
{
    struct node *node = (struct node *)arg;
    struct link *link = mem_alloc(sizeof(*link));

    if (link == NULL) {
        peer_cut_for_memory(peer);
        return;
    }
    link->peer = peer;
    link->inbox_peer.name = peer_name(peer);
    link->inbox_peer.flags = peer_flags(peer);
    link->inbox_peer.out = out_of_peer;
    link->inbox_peer.arg = peer;
    list_init(&link->requests);
    chunks_init(&link->chunks);
    list_init(&link->node_link);
    list_append(&node->links->all, &link->node_link);
    peer_set_data(peer, link);
    links_set_role(node, link);
    log_line(LOG_DEBUG, "peer_up", "peer=%.*s role=%s",
             (int)link->inbox_peer.name.size, link->inbox_peer.name.data,
             role_text(link->role));
    parts_link_up(node, link);
}

static void dispatch(struct node *node, struct link *link,
                     const struct inbox_event *event)
{
    const struct part *part = node->links->inbox_parts[event->type];

    if (event->type == INBOX_DOWN) {
        parts_process_down(node, link, event); /* several parts monitor */
    } else if (part != NULL) {
        part->inbox[event->type](node, link, event);
    }
}

/* Reports the ends of monitors and links to processes of the lost node. */
static void forget(struct node *node, struct link *link)
{
    struct inbox_event event;

    while (inbox_next_lost(&node->links->inbox, &link->inbox_peer, &event)) {
        dispatch(node, link, &event);
    }
    parts_link_down(node, link);
    chunks_close(&link->chunks);
    mem_free(link->scan);
    mem_free(link);
}

static void log_down(const struct link *link, const char *reason)
{
    struct bytes name = link->inbox_peer.name;

    if (link->member != NULL && (link->member->flags & MEMBER_STOPPING) != 0) {
        log_line(LOG_INFO, "member_down", "peer=%.*s reason=\"%s\"",
                 (int)name.size, name.data, reason);
        return;
    }
    log_line(link->member != NULL ? LOG_WARN : LOG_DEBUG,
             link->member != NULL ? "member_down" : "peer_down",
             "peer=%.*s reason=\"%s\"", (int)name.size, name.data, reason);
}

static void peer_down(void *arg, struct peer *peer, const char *reason)
{
    struct node *node = (struct node *)arg;
    struct link *link = (struct link *)peer_data(peer);

    if (link == NULL) {
        return;
    }
    log_down(link, reason);
    if (link->member != NULL) {
        links_member_gone(node, link);
    }
    peer_set_data(peer, NULL);
    list_remove(&link->node_link);
    forget(node, link);
}

/* Splits {quorate, 1, Kind, Body}. ERR_BADARG: another term; ERR_UNSUPPORTED:
 * another version. */
static int open_envelope(struct bytes message, struct bytes *ret_kind,
                         struct bytes *ret_body)
{
    struct etf_reader reader = etf_reader_of(message);
    uint64_t version;
    int rv = etf_read_tuple_of(&reader, 4);

    if (rv != 0 || !etf_take_atom(&reader, "quorate")) {
        return ERR_BADARG;
    }
    rv = etf_read_u64(&reader, &version);
    if (rv != 0) {
        return rv;
    }
    if (version != PROTOCOL_VERSION) {
        return ERR_UNSUPPORTED;
    }
    rv = etf_read_atom(&reader, ret_kind);
    /* The body is the rest of a message that was already validated. */
    return rv == 0 ? etf_read_rest(&reader, ret_body) : rv;
}

/* Returns the content of a body that must be a binary. */
static int open_binary(struct bytes body, struct bytes *ret_content)
{
    return TERM_MATCH(body, AS_BINARY(ret_content));
}

static void refused(void *arg, struct peer *peer, const char *cause)
{
    struct node *node = (struct node *)arg;

    node->counters.refused_frames++;
    log_line(LOG_WARN, "frame_refused", "peer=%.*s cause=\"%s\"",
             (int)peer_name(peer).size, peer_name(peer).data, cause);
}

/* --- Messages of members -------------------------------------------------- */

static const struct member_message *find_message(const struct node *node,
                                                 struct bytes kind)
{
    const struct links *links = node->links;

    for (size_t i = 0; i < links->message_count; i++) {
        if (bytes_is(kind, links->messages[i]->kind)) {
            return links->messages[i];
        }
    }
    return NULL;
}

static int receive(struct node *node, struct link *link,
                   const struct member_message *message, struct bytes body,
                   struct blob *shared)
{
    struct bytes content = body;
    int rv = message->is_binary ? open_binary(body, &content) : 0;

    return rv != 0 ? rv : message->receive(node, link, content, shared);
}

/* Handles a message that was assembled from chunks. `shared` has its bytes. */
static int member_message(struct node *node, struct link *link,
                          struct bytes kind, struct bytes body,
                          struct blob *shared)
{
    const struct member_message *message = find_message(node, kind);

    if (message == NULL || message->is_first) {
        node->counters.unknown_messages++;
        return 0;
    }
    return receive(node, link, message, body, shared);
}

static int receive_chunk(struct node *node, struct link *link,
                         struct bytes body)
{
    struct blob *whole = NULL;
    struct bytes kind;
    int rv = chunks_receive(&link->chunks, &node->links->inbox, body,
                            peer_out(link->peer), &whole);

    if (rv != 0 || whole == NULL) {
        return rv;
    }
    rv = open_envelope(blob_bytes(whole), &kind, &body);
    if (rv == 0) {
        rv = member_message(node, link, kind, body, whole);
    }
    blob_release(whole);
    return rv;
}

static int chunk_message(struct node *node, struct link *link,
                         struct bytes kind, struct bytes body)
{
    if (bytes_is(kind, "part")) {
        link->chunk_ms = node->now_ms;
        return receive_chunk(node, link, body);
    }
    if (bytes_is(kind, "part_ack")) {
        link->chunk_ms = node->now_ms;
        return chunks_acknowledge(&link->chunks, &node->links->inbox, body,
                                  node->now_ms, peer_bulk(link->peer));
    }
    node->counters.unknown_messages++;
    return 0;
}

static void agent_message(struct node *node, struct link *link,
                          struct bytes kind, struct bytes body)
{
    if (access_allows_message(node, link, RIGHT_AGENT, kind)) {
        node->links->agents->agent_message(node, link, kind, body);
    }
}

/* Handles calls of several processes that their node has sent together. The
 * first item may be {answers_to, Pid}. */
static void receive_calls(struct node *node, struct link *link,
                          struct bytes body)
{
    struct term_iterator calls = term_elements(body);
    struct bytes answers_to = bytes_of(NULL, 0);
    struct inbox_event event;

    while (term_next(&calls)) {
        if (calls.index == BATCH_ITEMS_MAX) {
            refused(node, link->peer, "too many calls in one message");
            peer_cut(link->peer, "too many calls in one message");
            return;
        }
        if (inbox_open_batched(&node->links->inbox, &link->inbox_peer,
                               calls.value, peer_out(link->peer), &event)) {
            event.call.answers_to = answers_to;
            dispatch(node, link, &event);
        } else if (calls.index == 0) {
            struct bytes pid = term_untag(calls.value, "answers_to");

            answers_to = term_has_type(pid, ETF_PID) ? pid : answers_to;
        }
    }
}

static void receive_message(struct node *node, struct link *link,
                            const struct inbox_event *event)
{
    const struct member_message *known;
    struct bytes kind;
    struct bytes body;
    int rv = open_envelope(event->message, &kind, &body);

    if (rv != 0) {
        node->counters.unknown_messages++;
        return;
    }
    if (bytes_is(event->name, "quorate") && bytes_is(kind, "calls")) {
        receive_calls(node, link, body);
        return;
    }
    if (bytes_is(event->name, "quorate")) {
        agent_message(node, link, kind, body);
        return;
    }
    known = find_message(node, kind);
    if (known != NULL && known->is_first) {
        rv = receive(node, link, known, body, NULL);
        if (rv != 0 && link->role != ROLE_MEMBER) {
            node->counters.unknown_messages++;
            return;
        }
    } else if ((link->member == NULL &&
                (link->join_ms != 0 || link->is_welcomed)) ||
               !access_allows_message(node, link, RIGHT_MEMBER, kind)) {
        /* A newcomer raises no alarm: it may learn of its admission first. */
        return;
    } else if (link->member == NULL) {
        /* The peer doesn't know yet that it isn't treated as a member. */
        node->counters.unknown_messages++;
    } else if (known != NULL) {
        rv = receive(node, link, known, body, NULL);
    } else {
        rv = chunk_message(node, link, kind, body);
    }
    if (rv != 0) {
        node->counters.refused_frames++;
        peer_cut(link->peer, "malformed member message");
    }
}

static bool keeps(void *arg, struct bytes name, uint32_t creation)
{
    return parts_keep_link((const struct node *)arg, name, creation);
}

static bool refuses(void *arg, const struct peer *peer)
{
    return clones_refuse((struct node *)arg, peer);
}

/* Scans a long frame while it arrives. Scanning it at once would delay other
 * links. */
static void piece(void *arg, struct peer *peer, struct bytes beginning,
                  size_t frame_size)
{
    struct link *link = (struct link *)peer_data(peer);
    const char *cause = NULL;

    if (link == NULL) {
        return;
    }
    if (link->scan == NULL) {
        link->scan = mem_alloc(sizeof(*link->scan));
        if (link->scan == NULL) {
            return; /* it is scanned when it is complete */
        }
        control_scan_init(link->scan);
    }
    if (control_scan_step(link->scan, beginning, frame_size, peer_flags(peer),
                          SIZE_MAX, &cause) != 0) {
        refused(arg, peer, cause);
        peer_cut(peer, cause);
    }
}

static void handle(struct node *node, struct link *link,
                   struct inbox_event *event)
{
    if (event->type != INBOX_NONE) {
        node->now_ms = loop_now_ms(node->loop);
    }
    if (event->type == INBOX_MESSAGE) {
        receive_message(node, link, event);
    } else {
        dispatch(node, link, event);
    }
}

static void frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct node *node = (struct node *)arg;
    struct link *link = (struct link *)peer_data(peer);
    struct control_scan *scan = link == NULL ? NULL : link->scan;
    struct inbox_event event;
    const char *cause = "malformed frame";
    int rv;

    if (link == NULL) {
        return;
    }
    link->scan = NULL;
    link->inbox_peer.scan = scan;
    if (scan != NULL) {
        control_scan_settle(scan, frame);
    }
    rv = inbox_receive(&node->links->inbox, &link->inbox_peer, frame,
                       peer_out(peer), &event, &cause);
    if (rv != 0) {
        refused(node, peer, cause);
        peer_cut(peer, cause);
    } else {
        handle(node, link, &event);
    }
    if (scan != NULL) {
        mem_free(scan); /* the call used it until now */
    }
}

/* Handles the beginning of a frame that is too long, so that a caller gets an
 * error. */
static void beginning(void *arg, struct peer *peer, struct bytes beginning)
{
    struct link *link = (struct link *)peer_data(peer);

    if (link != NULL) {
        link->inbox_peer.is_beginning = true;
        frame(arg, peer, beginning);
        link->inbox_peer.is_beginning = false;
    }
}

static void dial_failed(void *arg, struct bytes name, const char *reason)
{
    parts_dial_failed((struct node *)arg, name, reason);
}

int links_listen(struct node *node, struct buf *error)
{
    const struct settings *settings = node->settings;
    struct links *links = node->links;
    struct peers_config config = {.name = bytes_of_string(settings->name),
                                  .find_cookie = secrets_find_cookie,
                                  .find_alternate = secrets_find_alternate,
                                  .is_tls_optional = settings->tls_optional,
                                  .listen_address = settings->listen.host,
                                  .listen_port = settings->listen.port,
                                  .is_only_local = settings->only_local,
                                  .use_epmd = settings->epmd,
                                  .tls = links->tls,
                                  .arg = node,
                                  .callbacks = {.up = peer_up,
                                                .frame = frame,
                                                .piece = piece,
                                                .beginning = beginning,
                                                .down = peer_down,
                                                .keeps = keeps,
                                                .refuses = refuses,
                                                .dial_failed = dial_failed}};
    int rv = peers_new(node->loop, &config, &links->peers);

    if (rv != 0) {
        buf_printf(error, "cannot listen on %s: %s%s", settings->listen.text,
                   err_text(rv),
                   rv == ERR_IN_USE
                       ? "; choose another port with --listen ADDR:PORT, or "
                         "stop the process that uses it"
                       : "");
        return rv;
    }
    inbox_init(&links->inbox, node->self->name, peers_creation(links->peers));
    inbox_set_seed(&links->inbox, rng_next(&node->rng));
    return 0;
}

void links_leave(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->links->all)) != NULL) {
        struct link *link = LIST_ENTRY(first, struct link, node_link);

        peer_set_data(link->peer, NULL);
        link->member = NULL;
        forget(node, link);
    }
}
