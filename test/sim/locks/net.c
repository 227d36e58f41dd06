/* SPDX-License-Identifier: Apache-2.0
 * Links as TCP gives them: frames arrive in their order, however late, until
 * the link breaks. Each end learns of that in its own time. */
#include "base/ensure.h"
#include "base/list.h"
#include "dist/batch.h"
#include "dist/flags.h"
#include "dist/frame.h"
#include "io/peers.h"
#include "sim/locks/world.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { OUT_SIZE_MAX = 16 * 1024 * 1024, NOTICE_MAX_MS = 300 };

struct packet {
    struct list link;
    uint64_t due_ms;
    struct buf frames;
};

struct peer {
    struct host *host;  /* at the other end */
    struct peer *other; /* NULL: the link is broken */
    uint64_t down_ms;   /* when this end learns of that */
    uint32_t creation;
    bool is_up;
    struct list packets; /* for this end */
    struct buf out;
    struct batch batch;
    void *data;
};

struct peers {
    struct host *host;
    struct peers_config config;
    struct peers_counters counters;
    uint32_t creation;
    struct peer *links[HOSTS];
};

static size_t index_of(const struct host *host)
{
    return (size_t)(host - world.hosts);
}

static struct host *host_named(struct bytes name)
{
    for (size_t i = 0; i < HOSTS; i++) {
        if (bytes_is(name, world.hosts[i].name)) {
            return &world.hosts[i];
        }
    }
    return NULL;
}

static bool is_stalled(const struct host *from, const struct host *to)
{
    return world.now_ms < world.stalled_until_ms[index_of(from)][index_of(to)];
}

/* --- Links ---------------------------------------------------------------- */

static void free_packet(struct list *link)
{
    struct packet *packet = LIST_ENTRY(link, struct packet, link);

    buf_close(&packet->frames);
    free(packet);
}

static void break_link(struct peer *peer)
{
    struct peer *const ends[] = {peer, peer->other};

    for (size_t i = 0; i < 2 && ends[1] != NULL; i++) {
        ends[i]->other = NULL;
        ends[i]->down_ms = world.now_ms + draw(NOTICE_MAX_MS);
    }
}

static void free_peer(struct peers *peers, struct peer *peer)
{
    struct list *first;

    break_link(peer);
    while ((first = list_take_first(&peer->packets)) != NULL) {
        free_packet(first);
    }
    peers->links[index_of(peer->host)] = NULL;
    buf_close(&peer->out);
    free(peer);
}

void net_break(struct host *a, struct host *b)
{
    if (a->peers != NULL && a->peers->links[index_of(b)] != NULL) {
        break_link(a->peers->links[index_of(b)]);
    }
}

static struct peer *new_peer(struct peers *peers, struct host *to)
{
    struct peer *peer = calloc(1, sizeof(*peer));

    ensure(peer != NULL);
    peer->host = to;
    peer->creation = to->peers->creation;
    list_init(&peer->packets);
    buf_init(&peer->out, OUT_SIZE_MAX);
    peers->links[index_of(to)] = peer;
    return peer;
}

/* An attempt that fails is not reported, since members repeat it anyway. */
int peers_dial(struct peers *peers, struct bytes name, const char *address,
               uint16_t port)
{
    struct host *from = peers->host;
    struct host *to = host_named(name);

    (void)address;
    (void)port;
    if (to != NULL && to->peers != NULL &&
        world.now_ms >= to->frozen_until_ms &&
        peers->links[index_of(to)] == NULL &&
        to->peers->links[index_of(from)] == NULL && !is_stalled(from, to) &&
        !is_stalled(to, from)) {
        struct peer *near = new_peer(peers, to);

        near->other = new_peer(to->peers, from);
        near->other->other = near;
    }
    return 0;
}

/* --- Traffic -------------------------------------------------------------- */

void net_flush(struct peers *peers)
{
    for (size_t i = 0; i < HOSTS; i++) {
        struct peer *peer = peers->links[i];

        if (peer == NULL || peer->out.size == 0) {
            continue;
        }
        ensure(buf_error(&peer->out) == 0);
        if (peer->other != NULL) {
            struct packet *packet = calloc(1, sizeof(*packet));

            ensure(packet != NULL);
            packet->due_ms = world.now_ms + draw(world.latency_ms + 1);
            packet->frames = peer->out;
            buf_init(&peer->out, OUT_SIZE_MAX);
            list_append(&peer->other->packets, &packet->link);
        }
        buf_clear(&peer->out);
        peer->batch = (struct batch){0};
    }
}

static void deliver(struct peers *peers, struct peer *peer, struct bytes input)
{
    while (input.size > 0) {
        struct bytes frame;
        size_t used;

        ensure(frame_next(input, FRAME_SIZE_MAX, &frame, &used) == 0);
        peers->config.callbacks.frame(peers->config.arg, peer, frame);
        input = bytes_of(input.data + used, input.size - used);
    }
}

static bool has_packet(const struct peers *peers, const struct peer *peer)
{
    return !list_is_empty(&peer->packets) &&
           !is_stalled(peer->host, peers->host) &&
           LIST_ENTRY(peer->packets.next, struct packet, link)->due_ms <=
               world.now_ms;
}

static bool receive(struct peers *peers, struct peer *peer)
{
    const struct peers_config *config = &peers->config;
    bool has_input = !peer->is_up;

    if (!peer->is_up) {
        peer->is_up = true;
        config->callbacks.up(config->arg, peer);
    }
    while (has_packet(peers, peer)) {
        struct list *first = list_take_first(&peer->packets);

        deliver(peers, peer,
                buf_bytes(&LIST_ENTRY(first, struct packet, link)->frames));
        free_packet(first);
        has_input = true;
    }
    if (peer->other == NULL && peer->down_ms <= world.now_ms) {
        config->callbacks.down(config->arg, peer, "closed");
        free_peer(peers, peer);
        return true;
    }
    return has_input;
}

/* After a pause, any link may be the first that is read. */
bool net_receive(struct peers *peers)
{
    size_t first = (size_t)(world.now_ms % HOSTS);
    bool has_input = false;

    for (size_t i = 0; i < HOSTS; i++) {
        struct peer *peer = peers->links[(first + i) % HOSTS];

        if (peer != NULL && receive(peers, peer)) {
            has_input = true;
        }
    }
    return has_input;
}

/* --- The rest of io/peers.h ----------------------------------------------- */

int peers_new(struct loop *loop, const struct peers_config *config,
              struct peers **ret_peers)
{
    struct peers *peers = calloc(1, sizeof(*peers));

    (void)loop;
    ensure(peers != NULL);
    peers->host = host_named(config->name);
    peers->config = *config;
    peers->creation = draw_between(4, INT32_MAX);
    peers->host->peers = peers;
    *ret_peers = peers;
    return 0;
}

void peers_free(struct peers *peers)
{
    if (peers == NULL) {
        return;
    }
    for (size_t i = 0; i < HOSTS; i++) {
        if (peers->links[i] != NULL) {
            free_peer(peers, peers->links[i]);
        }
    }
    peers->host->peers = NULL;
    free(peers);
}

struct peer *peers_find(const struct peers *peers, struct bytes name)
{
    const struct host *host = host_named(name);
    struct peer *peer =
        host == NULL || peers == NULL ? NULL : peers->links[index_of(host)];

    return peer != NULL && peer->is_up ? peer : NULL;
}

size_t peers_link_count(const struct peers *peers)
{
    size_t count = 0;

    for (size_t i = 0; i < HOSTS; i++) {
        count += peers->links[i] != NULL;
    }
    return count;
}

void peer_cut(struct peer *peer, const char *reason)
{
    world_fail("%s cuts its link to %s: %s", world.current->name,
               peer->host->name, reason);
}

void peer_cut_for_memory(struct peer *peer)
{
    peer_cut(peer, "no memory");
}

void peer_cut_for_credentials(struct peer *peer, const char *reason)
{
    peer_cut(peer, reason);
}

void peer_cut_for_silence(struct peer *peer)
{
    break_link(peer);
}

void peer_out_shared(struct peer *peer, struct bytes bytes, struct blob *blob)
{
    (void)blob;
    buf_put_bytes(&peer->out, bytes);
}

void peer_address(const struct peer *peer, char ret_text[PEERS_ADDRESS_SIZE])
{
    (void)peer;
    (void)snprintf(ret_text, PEERS_ADDRESS_SIZE, "127.0.0.1");
}

void peer_set_data(struct peer *peer, void *data)
{
    peer->data = data;
}

void peer_set_paced(struct peer *peer, bool is_paced)
{
    (void)peer;
    (void)is_paced;
}

bool peer_traffic(const struct peer *peer, struct sys_tcp_traffic *ret_traffic)
{
    (void)peer;
    (void)ret_traffic;
    return false;
}

/* Functions that only return a value. */
#define RETURNS(declaration, parameter, value) \
    declaration                                \
    {                                          \
        (void)(parameter);                     \
        return value;                          \
    }

/* clang-format off */
RETURNS(uint16_t peers_port(const struct peers *p), p, p->config.listen_port)
RETURNS(uint32_t peers_creation(const struct peers *p), p, p->creation)
RETURNS(bool peers_name_may_be_taken(const struct peers *p), p, false)
RETURNS(bool peers_nobody_listens(const char *reason), reason, false)
RETURNS(const struct peers_counters *peers_counters(const struct peers *p), p,
        &p->counters)
RETURNS(struct bytes peer_name(const struct peer *p), p,
        bytes_of_string(p->host->name))
RETURNS(uint64_t peer_flags(const struct peer *p), p, DIST_FLAGS_OFFERED)
RETURNS(uint32_t peer_creation(const struct peer *p), p, p->creation)
RETURNS(void *peer_data(const struct peer *p), p, p->data)
RETURNS(struct buf *peer_out(struct peer *p), p, &p->out)
RETURNS(struct buf *peer_bulk(struct peer *p), p, &p->out)
RETURNS(struct batch *peer_batch(struct peer *p), p, &p->batch)
RETURNS(struct blob *peer_take_frame(struct peer *p), p, NULL)
RETURNS(bool peer_is_busy(const struct peer *p), p, false)
RETURNS(bool peer_is_paused(const struct peer *p), p, false)
RETURNS(uint32_t peer_cookie_id(const struct peer *p), p, 0)
RETURNS(const struct tls_identity *peer_certificate(const struct peer *p), p,
        NULL)
RETURNS(struct bytes peer_certificate_role(const struct peer *p), p,
        bytes_of_string(""))
/* clang-format on */
