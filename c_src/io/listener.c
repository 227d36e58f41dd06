/* SPDX-License-Identifier: Apache-2.0
 * Accepts connections, and decides about peers that send their name.
 *
 * Anyone who reaches the port can open connections and leave them idle. When
 * there is no capacity for another handshake, an old one is closed. Two rules
 * keep a flood of connections from pushing out honest peers:
 *
 * A turn accepts few connections, and the next one reads their input before it
 * accepts more, so none is closed unread.
 *
 * Connections are counted by address (IPv6: the first 64 bits), in buckets with
 * a random seed. The closed one belongs to the fullest bucket: its oldest
 * connection without a name, or else the one that sent its name first. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/peers_internal.h"
#include "io/sys.h"
#include "io/tcp_listen.h"
#include "io/tls_link.h"

#include <string.h>
#include <sys/resource.h>

enum {
    /* Connections, and as many again for files and other uses. */
    DESCRIPTORS_WANTED = 2 * PEERS_CONNECTIONS_MAX,
    DESCRIPTORS_SHARE = 4, /* part of the descriptors for handshakes */
    /* Reserved descriptors: the log must be able to begin new files, or the
     * member ends. About 25 files are always open. */
    DESCRIPTORS_KEPT = 64,
    DIALS_KEPT = 16, /* connections reserved for our own attempts */
};

static void on_connection(uv_stream_t *stream, int status)
{
    struct peers *peers = (struct peers *)stream->data;

    if (status != 0) {
        /* Most likely there are no descriptors left. libuv has closed the
         * connection and continues listening. */
        log_line(LOG_WARN, "accept_failed", "reason=\"%s\"",
                 uv_strerror(status));
        return;
    }
    listener_accept(peers);
}

/* Returns the bucket of a peer's address. Many addresses share a bucket, but a
 * peer can't choose with which. */
static uint8_t origin_of(const struct peers *peers, const uv_tcp_t *tcp)
{
    struct sockaddr_storage storage = {0};
    void *any = &storage;
    const struct sockaddr_in *v4 = any;
    const struct sockaddr_in6 *v6 = any;
    int size = sizeof(storage);
    uint64_t hash = peers->origin_seed;
    const uint8_t *bytes = (const uint8_t *)&v4->sin_addr;
    size_t count = sizeof(v4->sin_addr);

    if (uv_tcp_getpeername(tcp, (struct sockaddr *)any, &size) != 0) {
        return 0;
    }
    if (storage.ss_family == AF_INET6) {
        /* An owner of one IPv6 address has its whole network. */
        bytes = (const uint8_t *)&v6->sin6_addr;
        count = sizeof(v6->sin6_addr) / 2;
    }
    for (size_t i = 0; i < count; i++) {
        hash = (hash ^ bytes[i]) * UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 32;
    }
    return (uint8_t)(hash % PEERS_ORIGINS);
}

/* A connection within this host comes from the loopback, or from the address to
 * which it goes. Listening on the loopback wouldn't do, because a node dials
 * the host in the member's name. */
static bool admits_local(const uv_tcp_t *tcp)
{
    struct sockaddr_storage own = {0};
    struct sockaddr_storage other = {0};
    void *own_any = &own;
    void *other_any = &other;
    int own_size = sizeof(own);
    int other_size = sizeof(other);
    char to[INET6_ADDRSTRLEN] = "";
    char from[INET6_ADDRSTRLEN] = "";

    if (uv_tcp_getsockname(tcp, own_any, &own_size) != 0 ||
        uv_tcp_getpeername(tcp, other_any, &other_size) != 0 ||
        uv_ip_name(own_any, to, sizeof(to)) != 0 ||
        uv_ip_name(other_any, from, sizeof(from)) != 0) {
        return false;
    }
    if (strcmp(from, to) == 0 || strcmp(from, "::1") == 0 ||
        strncmp(from, "127.", strlen("127.")) == 0) {
        return true;
    }
    log_line(LOG_WARN, "accept_failed",
             "reason=\"%s is another host; to admit it, set only_local to "
             "false\"",
             from);
    return false;
}

static bool has_name(const struct peer *peer)
{
    return peer->handshake != NULL &&
           peer->handshake->state != HANDSHAKE_RECV_NAME;
}

void listener_wait(struct peer *peer)
{
    struct peers_origin *origin = &peer->peers->origins[peer->origin];

    peer->is_named = has_name(peer);
    list_append(peer->is_named ? &origin->named : &origin->nameless,
                &peer->waiting);
    origin->count++;
}

void listener_wait_no_more(struct peer *peer)
{
    struct peers_origin *origin = &peer->peers->origins[peer->origin];

    ensure(origin->count > 0);
    list_remove(&peer->waiting);
    origin->count--;
}

void listener_heard(struct peer *peer)
{
    if (peer->stage == PEER_ACCEPTED && !peer->is_named && has_name(peer)) {
        listener_wait_no_more(peer);
        listener_wait(peer);
    }
}

/* Closes a connection when there are too many: in the fullest bucket the oldest
 * one without a name, else the first one with a name. So a flood from one place
 * doesn't affect other places, and silent connections don't affect others. */
static struct peer *give_way(struct peers *peers)
{
    struct peers_origin *most = &peers->origins[0];
    const struct list *from;

    for (size_t i = 1; i < PEERS_ORIGINS; i++) {
        most =
            peers->origins[i].count > most->count ? &peers->origins[i] : most;
    }
    from = list_is_empty(&most->nameless) ? &most->named : &most->nameless;
    ensure(!list_is_empty(from));
    return LIST_ENTRY(from->next, struct peer, waiting);
}

static void set_origin(struct peer *peer)
{
    listener_wait_no_more(peer);
    peer->origin = origin_of(peer->peers, &peer->tcp);
    listener_wait(peer);
}

size_t peers_connection_count(const struct peers *peers)
{
    return peers->connection_count;
}

size_t peers_accepted_max(const struct peers *peers)
{
    size_t kept = peers->connections_max / DESCRIPTORS_SHARE;

    kept = kept < DIALS_KEPT ? kept : DIALS_KEPT;
    return peers->connections_max - kept;
}

static bool is_full(const struct peers *peers)
{
    return peers->connection_count >= peers_accepted_max(peers);
}

static void free_refused(uv_handle_t *handle)
{
    mem_free(handle);
}

/* Refuses a connection. An unanswered one would wait, and block all later
 * ones. */
static void refuse(struct peers *peers)
{
    void *listener = &peers->listener;
    uv_tcp_t *tcp = mem_alloc(sizeof(*tcp));
    void *stream = tcp;

    if (tcp == NULL || uv_tcp_init(loop_uv(peers->loop), tcp) != 0) {
        mem_free(tcp);
        peers->is_accept_due = true;
        return;
    }
    log_line(LOG_WARN, "accept_failed",
             "reason=\"%zu connections are open, which is the maximum: raise "
             "the limit on file descriptors (ulimit -n)\"",
             peers->connection_count);
    /* Closed at once, even if the peer has left. */
    (void)uv_accept((uv_stream_t *)listener, (uv_stream_t *)stream);
    uv_close((uv_handle_t *)stream, free_refused);
}

void listener_accept(struct peers *peers)
{
    void *listener = &peers->listener;
    struct peer *peer;
    int rv;

    peers->is_accept_due = false;
    if (peers->turn_accepts >= PEERS_ACCEPTS_MAX) {
        peers->is_accept_held = true;
        return;
    }
    peers->is_accept_held = false;
    peers->turn_accepts++;
    if (peers->accepted_count >= peers->handshakes_max) {
        peer_fail_handshake(give_way(peers),
                            "too many handshakes are under way");
    }
    if (is_full(peers)) {
        refuse(peers);
        return;
    }
    rv = peer_new(peers, PEER_ACCEPTED, &peer);
    if (rv != 0) {
        /* The connection stays in the backlog, with all later ones. */
        peers->is_accept_due = true;
        log_line(LOG_WARN, "accept_failed", "reason=\"%s\"", err_text(rv));
        return;
    }
    peers->counters.accepted++;
    rv = uv_accept((uv_stream_t *)listener, peer_stream(peer));
    if (rv != 0 || (peers->is_only_local && !admits_local(&peer->tcp))) {
        peer_close(peer);
        return;
    }
    set_origin(peer);
    if (peer_start(peer, false) != 0) {
        peer_fail_handshake(peer, "out of memory");
    }
}

void listener_resume(struct peers *peers)
{
    if (peers->is_accept_held && peers->turn_accepts == 0) {
        listener_accept(peers);
    }
}

void listener_end_turn(struct peers *peers)
{
    peers->turn_accepts = 0;
    if (peers->is_accept_held) {
        loop_again(peers->loop);
    }
}

/* Many systems give a process no more descriptors than there may be handshakes,
 * and allow it to take more. */
static void find_limits(struct peers *peers)
{
    struct rlimit limit = {.rlim_cur = DESCRIPTORS_SHARE};
    rlim_t share;
    rlim_t kept;

    (void)getrlimit(RLIMIT_NOFILE, &limit); /* cannot fail */
    if (limit.rlim_cur < DESCRIPTORS_WANTED) {
        rlim_t had = limit.rlim_cur;

        limit.rlim_cur = limit.rlim_max < DESCRIPTORS_WANTED
                             ? limit.rlim_max
                             : DESCRIPTORS_WANTED;
        limit.rlim_cur =
            setrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_cur : had;
    }
    share = limit.rlim_cur / DESCRIPTORS_SHARE;
    peers->handshakes_max =
        share < PEERS_HANDSHAKES_MAX ? (size_t)share : PEERS_HANDSHAKES_MAX;
    peers->handshakes_max += peers->handshakes_max == 0 ? 1 : 0;
    /* With few descriptors, files need more than half of them. */
    kept = limit.rlim_cur / 8 * 5;
    kept = kept < DESCRIPTORS_KEPT ? kept : DESCRIPTORS_KEPT;
    peers->connections_max = limit.rlim_cur - kept < PEERS_CONNECTIONS_MAX
                                 ? (size_t)(limit.rlim_cur - kept)
                                 : PEERS_CONNECTIONS_MAX;
}

int listener_start(struct peers *peers, const char *address, uint16_t port)
{
    if (uv_tcp_init(loop_uv(peers->loop), &peers->listener) != 0) {
        return ERR_IO;
    }
    peers->listener.data = peers;
    find_limits(peers);
    for (size_t i = 0; i < PEERS_ORIGINS; i++) {
        list_init(&peers->origins[i].nameless);
        list_init(&peers->origins[i].named);
    }
    sys_random(&peers->origin_seed, sizeof(peers->origin_seed));
    peers->has_listener = true;
    peers->reference_count++;
    return tcp_listen(&peers->listener, address, port, PEERS_BACKLOG,
                      on_connection, &peers->port);
}

enum handshake_verdict listener_verdict(void *arg, struct bytes name)
{
    struct peer *peer = (struct peer *)arg;
    struct peers *peers = peer->peers;
    struct dial *dial = dials_find(peers, name);
    struct simultaneous_connect crossing = peers_crossing(peers, name, dial);
    enum handshake_verdict verdict = simultaneous_verdict(&crossing);

    if (peer->tls != NULL && !tls_link_may_be(peer->tls, name)) {
        peer->refusal = "the peer's certificate is of another node";
        return HANDSHAKE_NOT_ALLOWED;
    }
    if (verdict == HANDSHAKE_ALIVE && peers->callbacks.keeps != NULL &&
        peers->callbacks.keeps(peers->arg, name,
                               peer->handshake->peer_creation)) {
        peer->refusal = "another node of this name has its lease";
        return HANDSHAKE_NOT_ALLOWED;
    }
    if (verdict == HANDSHAKE_NOK) {
        peer->is_crossed = true;
        dial_refuses(dial);
    } else if (verdict == HANDSHAKE_SIMULTANEOUS &&
               simultaneous_holds(&crossing)) {
        dial_hold(dial);
    }
    return verdict;
}

static bool is_unproven(const struct peer *peer, struct bytes name)
{
    return peer->handshake != NULL &&
           simultaneous_is_unproven(peer->handshake, name);
}

bool listener_has_unproven(const struct peers *peers, struct bytes name)
{
    LIST_FOREACH (node, &peers->accepted) {
        if (is_unproven(LIST_ENTRY(node, struct peer, link), name)) {
            return true;
        }
    }
    return false;
}

void listener_drop_unproven(struct peers *peers, struct bytes name)
{
    struct list *next;

    for (struct list *node = peers->accepted.next; node != &peers->accepted;
         node = next) {
        struct peer *peer = LIST_ENTRY(node, struct peer, link);

        next = node->next;
        if (is_unproven(peer, name)) {
            peer_close(peer);
        }
    }
}
