/* SPDX-License-Identifier: Apache-2.0
 * The links of this node to its peers: listening, connecting, handshakes,
 * ticks, framing, and the registration with epmd. There is one link for each
 * peer name.
 *
 * Callers append whole frames (dist/frame.h) to peer_out() during a turn. They
 * are written once at its end. A link with more output than the hard limit is
 * cut. The end of a link is reported once, with its reason. */
#ifndef QUORATE_IO_PEERS_H
#define QUORATE_IO_PEERS_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum {
    PEERS_HANDSHAKES_MAX = 2048,  /* unfinished, of accepted connections; fewer
                                     if the system has few descriptors */
    PEERS_CONNECTIONS_MAX = 4096, /* fewer too, to leave room for files;
                                     accepted ones leave room for our own */
    PEERS_OUT_SOFT_MAX = 64 * 1024 * 1024,  /* bytes: peer_is_busy() */
    PEERS_OUT_HARD_MAX = 256 * 1024 * 1024, /* bytes: the link is cut */
    PEERS_TICK_MS = 1000,     /* silence after which a tick is sent */
    PEERS_PROBE_MS = 5000,    /* silence after which a peer must answer */
    PEERS_SILENCE_MS = 15000, /* silence after which such a peer is cut */
    PEERS_QUIET_MS = 60000,   /* the same for peers without monitors */
    PEERS_CONNECT_MS = 2000,  /* time to connect to one address */
    PEERS_ADDRESS_SIZE = 46,  /* bytes of a numeric address as text */
};

struct loop;
struct peers;
struct tls;
struct tls_identity;
struct peer;

struct peers_callbacks {
    void (*up)(void *arg, struct peer *peer);
    /* Handles a frame, never a tick. It is borrowed for the call; see also
     * peer_take_frame(). */
    void (*frame)(void *arg, struct peer *peer, struct bytes frame);
    /* Reports progress of a long frame: `beginning` is the part that has
     * arrived. `frame` follows when it is complete. Borrowed for the call.
     * NULL: not wanted. */
    void (*piece)(void *arg, struct peer *peer, struct bytes beginning,
                  size_t frame_size);
    /* Handles the beginning of a frame that is too long to be kept. The rest is
     * skipped. Borrowed for the call. NULL: the link is cut. */
    void (*beginning)(void *arg, struct peer *peer, struct bytes beginning);
    /* Reports the end of a link. The peer is freed after the call. */
    void (*down)(void *arg, struct peer *peer, const char *reason);
    /* Called when a node connects under the name of an existing link. Returns
     * true to keep that link and refuse the new connection; `creation` is that
     * of the new node. NULL: the new link replaces the old one. */
    bool (*keeps)(void *arg, struct bytes name, uint32_t creation);
    /* Called when a handshake has succeeded. Returns true to close the new
     * connection, which then replaces no link. NULL: none is refused. */
    bool (*refuses)(void *arg, const struct peer *peer);
    /* Reports that peers_dial() has failed. */
    void (*dial_failed)(void *arg, struct bytes name, const char *reason);
};

struct peers_config {
    struct bytes name;   /* own node name NAME@HOST; copied */
    struct bytes cookie; /* copied; wiped at the end */
    /* Returns the cookie for a peer by its name, at most 255 bytes, borrowed
     * until the next call. It gets `arg`. NULL: `cookie` for all peers. */
    struct bytes (*find_cookie)(void *arg, struct bytes peer_name);
    /* The same two for a second cookie. It is accepted, and tried if a peer
     * refuses the first cookie. Empty: none. */
    struct bytes alternate;
    struct bytes (*find_alternate)(void *arg, struct bytes peer_name);
    const char *listen_address; /* numeric, IPv4 or IPv6; NULL: no listener */
    uint16_t listen_port;       /* 0: any */
    bool is_only_local;         /* other hosts can't connect */
    bool use_epmd;              /* register, and keep registered */
    uint32_t creation;          /* own; 0: random */
    struct tls *tls;            /* for all links; borrowed; NULL: no TLS */
    bool is_tls_optional;       /* peers without TLS get plain links */
    struct peers_callbacks callbacks;
    void *arg;
};

/* The reasons for the end of a link that was up. */
enum peers_end {
    PEERS_END_CLOSED,      /* closed by the peer, or the connection broke */
    PEERS_END_SILENT,      /* no sign of life */
    PEERS_END_REPLACED,    /* replaced by a newer link of the same name */
    PEERS_END_INPUT,       /* cut because of the peer's input */
    PEERS_END_UNREAD,      /* cut because the peer did not read its output */
    PEERS_END_MEMORY,      /* cut for lack of memory */
    PEERS_END_CREDENTIALS, /* cut because they are no longer valid */
    PEERS_END_COUNT
};

struct peers_counters {
    uint64_t accepted;
    uint64_t handshakes_failed; /* wrong cookie, wrong bytes, too slow, ... */
    uint64_t frames_in;
    uint64_t frames_out_bytes;
    uint64_t cut; /* links that we cut: the last four reasons */
    uint64_t ended[PEERS_END_COUNT]; /* links that were up */
};

/* Whether a reason of dial_failed() says that the peer's host answers, and that
 * no such program listens there. */
bool peers_nobody_listens(const char *reason);

/* ERR_IN_USE: the port is taken; ERR_BADARG: name or address; ERR_IO. */
[[nodiscard]] int peers_new(struct loop *loop,
                            const struct peers_config *config,
                            struct peers **ret_peers);
/* Closes all links (without `down`) and the listener. NULL is allowed. */
void peers_free(struct peers *peers);

uint16_t peers_port(const struct peers *peers); /* as bound */
/* Returns whether epmd may give out another process's port for this name. */
bool peers_name_may_be_taken(const struct peers *peers);
uint32_t peers_creation(const struct peers *peers);
const struct peers_counters *peers_counters(const struct peers *peers);
size_t peers_link_count(const struct peers *peers); /* links that are up */
/* All connections, and the number of them at which no more are accepted. */
size_t peers_connection_count(const struct peers *peers);
size_t peers_accepted_max(const struct peers *peers);

/* Starts connecting, unless there is a link or an attempt already. `address` is
 * numeric, with `port`; NULL resolves the host in the name and asks its epmd.
 * The outcome is reported by `up` or `dial_failed`, never within this call. */
[[nodiscard]] int peers_dial(struct peers *peers, struct bytes name,
                             const char *address, uint16_t port);

/* Returns the link to `name`, or NULL. */
struct peer *peers_find(const struct peers *peers, struct bytes name);

struct bytes peer_name(const struct peer *peer);
/* Within `frame`, for a long frame: gives its memory to the caller. NULL: the
 * memory is shared between peers, or there is no memory. */
[[nodiscard]] struct blob *peer_take_frame(struct peer *peer);
uint64_t peer_flags(const struct peer *peer); /* agreed */
uint32_t peer_creation(const struct peer *peer);
/* Returns the role in the peer's certificate: "member", "worker" or "client";
 * "" if it has none, or without TLS. A static text. */
struct bytes peer_certificate_role(const struct peer *peer);
/* Returns the peer's certificate; NULL: a plain link. */
const struct tls_identity *peer_certificate(const struct peer *peer);
/* Returns sys_cookie_id() of the cookie that the peer has proved. */
uint32_t peer_cookie_id(const struct peer *peer);
/* Writes the peer's IP address, or "-". */
void peer_address(const struct peer *peer, char ret_text[PEERS_ADDRESS_SIZE]);
struct buf *peer_out(struct peer *peer); /* append whole frames */
/* Returns the last batch in peer_out() (dist/batch.h). */
struct batch *peer_batch(struct peer *peer);
/* As peer_out(), for frames that may wait. They keep their order, but those of
 * peer_out() overtake them: at most 128 KiB of this bulk output (or one frame,
 * if it is longer) go to the socket at once, after all urgent output. */
struct buf *peer_bulk(struct peer *peer);
/* Adds bytes of a blob at the current end of peer_out(), without copying them.
 * They belong to a frame, whose length includes them. The blob is held until
 * they are sent. Without memory for it the link is cut. */
void peer_out_shared(struct peer *peer, struct bytes bytes, struct blob *blob);
bool peer_is_busy(const struct peer *peer);
/* Returns whether the peer has used its share of this turn, so that more of its
 * input may be waiting. */
bool peer_is_paused(const struct peer *peer);
/* Cuts the link because of the peer's input, or for lack of memory. `down`
 * follows later in the turn. */
void peer_cut(struct peer *peer, const char *reason);
void peer_cut_for_memory(struct peer *peer);
void peer_cut_for_credentials(struct peer *peer, const char *reason);
void peer_cut_for_silence(struct peer *peer); /* as the caller decides */
/* Returns sys_tcp_traffic() of the peer's connection. */
struct sys_tcp_traffic;
[[nodiscard]] bool peer_traffic(const struct peer *peer,
                                struct sys_tcp_traffic *ret_traffic);
/* Marks a link whose traffic follows the latency of disks and networks, as that
 * of other members does. The loop doesn't delay to batch its input. Off by
 * default. */
void peer_set_paced(struct peer *peer, bool is_paced);
/* The caller's own record of the peer. */
void peer_set_data(struct peer *peer, void *data);
void *peer_data(const struct peer *peer);

#endif
