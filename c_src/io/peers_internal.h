/* SPDX-License-Identifier: Apache-2.0
 * The functions that the files behind io/peers.h share.
 *
 *   listener.c ──accepted──▶ peer.c ◀──connected── dialer.c ──▶ epmd_client.c
 *                              │ handshake done, frames, cuts
 *                              ▼
 *                           peers.c  (table of names, callbacks, sweep)
 *
 * Each connection is a `struct peer` from its first byte on, in one list of
 * `struct peers` by its stage. Handles close asynchronously. Each holds a
 * reference on `struct peers`, which is freed with the last one. */
#ifndef QUORATE_IO_PEERS_INTERNAL_H
#define QUORATE_IO_PEERS_INTERNAL_H

#include "base/list.h"
#include "base/map.h"
#include "dist/batch.h"
#include "dist/frame.h"
#include "dist/handshake.h"
#include "dist/inbox.h"
#include "dist/simultaneous_connect.h"
#include "io/loop_internal.h"
#include "io/peers.h"
#include "io/tls.h"

#include <uv.h>

enum {
    PEERS_INPUT_MAX = FRAME_HEADER_SIZE + FRAME_SIZE_MAX,
    PEERS_READ_SIZE = 64 * 1024,   /* size of the shared read buffer */
    PEERS_BEGIN_SIZE = 64 * 1024,  /* bytes kept of a frame that is too long */
    PEERS_PIECE_SIZE = 256 * 1024, /* bytes of a long frame read at once */
    PEERS_TURN_SIZE = 128 * 1024,  /* input of one peer in one turn */
    PEERS_OUT_KEEP_MAX = 256 * 1024, /* output buffer kept when idle */
    PEERS_STAGE_MAX = 256 * 1024,    /* output staged in one turn */
    PEERS_BULK_MAX = 128 * 1024,     /* bulk output in one write */
    PEERS_DIALS_MAX = 256,           /* at once */
    PEERS_ADDRESSES_MAX = 8,         /* tried for one host */
    PEERS_BACKLOG = 4096,            /* of listen(2) */
    PEERS_ACCEPTS_MAX = 32,          /* in one turn */
    PEERS_ORIGINS = 256,             /* hash buckets for addresses */
    PEERS_KEEPALIVE_S = 60, /* TCP keepalive, in case ticks are blocked */
};

/* Times that tests shorten. */
struct peers_timing {
    uint64_t tick_ms;
    uint64_t probe_ms;
    uint64_t silence_ms;
    uint64_t quiet_ms;
    uint64_t handshake_ms;
    uint64_t connect_ms; /* of one address */
    uint64_t epmd_retry_min_ms;
    uint64_t epmd_retry_max_ms;
    uint64_t sweep_ms; /* interval of the checks of these times */
};

enum peer_stage {
    PEER_ACCEPTED, /* in the handshake; in peers->accepted */
    PEER_DIALLED,  /* connecting or in the handshake; in no list */
    PEER_UP,       /* in peers->links and peers->names */
    PEER_CUT,      /* `down` is due; in peers->cuts */
    PEER_CLOSED,   /* its handle is closing */
};

struct dial;
struct registration;

struct peer {
    uv_tcp_t tcp;
    uv_write_t write;
    uv_connect_t connect;
    struct peers *peers;
    struct list link;    /* in the list of `stage` */
    struct list dirty;   /* in peers->dirty while there is output */
    struct list paused;  /* in peers->paused until the turn ends */
    struct list waiting; /* PEER_ACCEPTED: in a list of its origin */
    enum peer_stage stage;
    bool is_writing;     /* `write` is under way */
    bool is_paced;       /* peer_set_paced() */
    bool is_named;       /* PEER_ACCEPTED: in origin->named */
    bool has_spoken;     /* a byte has arrived */
    const char *refusal; /* reason for not_allowed */
    /* PEER_ACCEPTED: refused by nok, our own attempt continues. */
    bool is_crossed;
    struct dial *dial;           /* PEER_DIALLED */
    struct handshake *handshake; /* owned; NULL once finished */
    const char *cut_reason;      /* PEER_CUT */
    struct buf input;            /* an incomplete frame or packet */
    size_t input_need;   /* bytes that `input` must have before it is handled */
    size_t input_skip;   /* bytes of further input to be skipped */
    struct buf out;      /* collected in this turn */
    struct batch batch;  /* its last one, until the next flush */
    size_t out_staged;   /* bytes of it that are in `staged` */
    struct list inserts; /* blobs between the bytes of `out` */
    size_t insert_bytes; /* their bytes that are not in `staged` yet */
    struct buf bulk;     /* frames of peer_bulk() */
    size_t bulk_taken;   /* bytes of `bulk` that were moved to `out` */
    struct buf staged;   /* the next piece for the socket: encrypted, or copied
                            together */
    struct tls_link *tls; /* owned; NULL: a plain connection */
    struct buf writing;   /* handed to libuv */
    uint64_t turn;        /* turn in which `turn_bytes` were read */
    size_t turn_bytes;
    uint64_t started_ms;
    uint64_t sent_ms;
    uint64_t received_ms;
    uint64_t alive_ms;  /* when it last sent, or read our output */
    uint64_t probed_ms; /* time of the last ping */
    size_t unsent_size; /* unsent output at the last check */
    uint64_t flags;
    uint32_t creation;
    uint32_t cookie_id;
    uint8_t origin; /* PEER_ACCEPTED: bucket of its address */
    size_t name_size;
    char name[HANDSHAKE_NODE_NAME_MAX];
    void *data; /* the caller's */
};

/* The peers in `accepted` whose addresses share a bucket, linked by
 * `waiting`. */
struct peers_origin {
    struct list nameless; /* peers without a name so far, oldest first */
    /* Peers with a name, in the order of their names' arrival. */
    struct list named;
    uint16_t count; /* of both */
};

struct peers {
    struct loop *loop;
    struct loop_hook hook;
    struct peers_callbacks callbacks;
    void *arg;
    struct peers_counters counters;
    struct peers_timing timing;
    uint64_t turn;       /* number of the loop's turn */
    size_t turn_frames;  /* frames in this turn, except those of paced peers */
    struct inbox prober; /* makes the references of pings */
    uint64_t swept_ms;   /* time of the last sweep */
    struct buf name;     /* own */
    struct buf cookie;   /* wiped at the end */
    struct bytes (*find_cookie)(void *arg, struct bytes peer_name);
    struct buf alternate; /* wiped at the end */
    struct bytes (*find_alternate)(void *arg, struct bytes peer_name);
    bool is_tls_optional;
    uint32_t creation;
    uint16_t port;
    uint16_t epmd_port;
    bool has_listener;
    bool is_only_local;
    bool is_accept_due; /* a connection was not accepted for lack of memory; the
                           sweep tries again */
    bool is_accept_held;    /* a connection waits for the next turn */
    size_t handshakes_max;  /* at once */
    size_t connections_max; /* of both kinds */
    size_t turn_accepts;    /* connections accepted in this turn */
    uint64_t origin_seed;   /* random, so that peers can't choose a bucket */
    struct peers_origin origins[PEERS_ORIGINS];
    size_t reference_count;  /* handles, requests and the owner */
    size_t connection_count; /* of struct peer */
    size_t accepted_count;   /* in `accepted` */
    size_t dial_count;       /* in `dials` and `dials_failed` */
    uv_tcp_t listener;
    uv_timer_t sweep;
    struct list accepted;     /* of struct peer, oldest first */
    struct list links;        /* of struct peer that are up */
    struct list cuts;         /* of struct peer */
    struct list dirty;        /* of struct peer, by `dirty` */
    struct list paused;       /* of struct peer, by `paused` */
    struct list dials;        /* of struct dial */
    struct list dials_failed; /* of struct dial: dial_failed() is due */
    struct map names;         /* of struct peer that are up */
    struct registration *registration; /* NULL: epmd is not used */
    struct tls *tls;                   /* borrowed; NULL: links are plain */
    uint8_t *read_room;                /* owned; PEERS_READ_SIZE bytes */
    uint8_t *plain_room; /* the same for decrypted bytes; NULL without TLS */
};

/* peers.c */
struct handshake_config peers_handshake_config(struct peers *peers);
void peers_release(struct peers *peers); /* drops a reference */
void peers_settle(struct peers *peers);  /* calls `down` and `dial_failed` */
/* Returns the state of the connection attempts between this node and that name;
 * `dial` may be NULL. */
struct simultaneous_connect peers_crossing(const struct peers *peers,
                                           struct bytes name,
                                           const struct dial *dial);
/* Registers the link under its name, in place of an older one. */
void peers_link_up(struct peers *peers, struct peer *peer);
/* For tests. Takes effect at once. */
void peers_set_timing(struct peers *peers, const struct peers_timing *timing);

/* peer_input.c, peer_output.c */
[[nodiscard]] int peer_read_start(struct peer *peer);
void peer_mark_dirty(struct peer *peer); /* has output to be flushed */
void peer_flush(struct peer *peer);
void peer_tick(struct peer *peer, uint64_t now_ms);

/* Handles input of a connection without TLS. */
void peer_take_plain(struct peer *peer, struct bytes input);
/* Empties it, and frees a large buffer. */
void peer_trim_output(struct buf *buf);
void peer_write_last(struct peer *peer); /* a last answer before the close */

/* peer_tls.c */
/* With the first input of a connection: drops TLS if it is optional, and the
 * accepted peer doesn't speak it. */
void peer_choose_transport(struct peer *peer, uint8_t first_byte);
void peer_take_sealed(struct peer *peer, struct bytes sealed);

/* peer_gather.c: output that is not written straight from `out`, because of TLS
 * or blobs. */
bool peer_is_staged(const struct peer *peer);
/* Returns whether some output is not in `staged` yet. */
bool peer_has_unstaged(const struct peer *peer);
/* Puts the next piece into `staged`: 0, ERR_MALFORMED, ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int peer_stage(struct peer *peer);
void peer_drop_inserts(struct peer *peer);

/* peer_bulk.c: returns the waiting bulk output; appends its next part to the
 * output. */
size_t peer_bulk_size(const struct peer *peer);
void peer_take_bulk(struct peer *peer);

/* peer_fair_read.c */
void peer_give_piece(struct peer *peer); /* reports progress of a long frame */
void peer_pause(struct peer *peer);      /* stops reading in this turn */
/* Counts handled input, and pauses a peer that has used its share of the
 * turn. */
void peer_count_input(struct peer *peer, size_t size);
void peers_resume(struct peers *peers);

/* peer.c: peer_new() returns a peer with an initialized handle, in no list. */
[[nodiscard]] int peer_new(struct peers *peers, enum peer_stage stage,
                           struct peer **ret_peer);
/* Begins the handshake on an established connection. After an error the caller
 * still has to close the peer. */
[[nodiscard]] int peer_start(struct peer *peer, bool is_initiator);
/* Ends a failed handshake, and closes the peer. */
void peer_fail_handshake(struct peer *peer, const char *reason);
/* Handles a broken connection, in any stage. */
void peer_break(struct peer *peer, const char *reason);
/* Ends a link that is up, and counts the reason; `down` follows. */
void peer_end(struct peer *peer, enum peers_end end, const char *reason);
void peer_starve(struct peer *peer); /* ends it for lack of memory */
/* Closes the handle, which frees the peer. Idempotent. */
void peer_close(struct peer *peer);
void peer_leave(struct peer *peer); /* removes it from the list of its stage */
uv_stream_t *peer_stream(struct peer *peer);

/* listener.c */
[[nodiscard]] int listener_start(struct peers *peers, const char *address,
                                 uint16_t port);
void listener_accept(struct peers *peers);
void listener_wait(struct peer *peer); /* adds an accepted peer to its origin */
void listener_wait_no_more(struct peer *peer);
/* After input, which may have its name. */
void listener_heard(struct peer *peer);
void listener_resume(struct peers *peers);   /* at the beginning of a turn */
void listener_end_turn(struct peers *peers); /* at the end of a turn */
enum handshake_verdict listener_verdict(void *arg, struct bytes name);
/* Returns whether an accepted peer in its handshake has sent this name without
 * having proved it. */
bool listener_has_unproven(const struct peers *peers, struct bytes name);
void listener_drop_unproven(struct peers *peers, struct bytes name);

/* dialer.c */
struct dial *dials_find(const struct peers *peers, struct bytes name);
/* Fails an attempt; `dial_failed` follows later in the turn. */
void dial_fail(struct dial *dial, const char *reason);
/* Handles the failure of its handshake: the attempt fails, or starts again if
 * the peer waits for it. */
void dial_lose(struct dial *dial, const char *reason);
/* Starts a failed handshake again with the alternate cookie, or without TLS, if
 * that may help. */
[[nodiscard]] bool dial_tries_otherwise(struct dial *dial);
bool dial_is_plain(const struct dial *dial);
bool dial_uses_alternate(const struct dial *dial);
/* Gives way to the peer's attempt: closes the connection, and starts again if
 * the peer's attempt fails. */
void dial_hold(struct dial *dial);
void dial_refuses(struct dial *dial); /* refuses the peer's attempt, and the
                                         peer waits for this one */
void dial_free(struct dial *dial);    /* without a report */
void dial_detach(struct dial *dial);  /* its peer continues without it */
enum simultaneous_dial dial_crossing(const struct dial *dial);
bool dial_is_firm(const struct dial *dial); /* does not give way again */
/* Notes that the peer has accepted this attempt. A connection that still claims
 * the peer's name is false, or the peer has given it up. */
void dial_is_answered(struct dial *dial);
void dials_resume(struct peers *peers); /* restarts attempts that gave way to
                                           one that has failed */
void dials_sweep(struct peers *peers, uint64_t now_ms);
void dials_settle(struct peers *peers);
void dials_close(struct peers *peers);

/* resolver.c: resolves the addresses of a host, and wakes the loop when it is
 * done. NULL: there are none. The addresses are borrowed from the resolve. */
struct resolve;
[[nodiscard]] int resolve_new(struct loop *loop, const char *host,
                              struct resolve **ret_resolve);
bool resolve_is_done(struct resolve *resolve,
                     const struct addrinfo **ret_first);
void resolve_free(struct resolve *resolve); /* at any time; NULL is allowed */

/* epmd_client.c: makes one request to epmd. The callback gets all bytes that
 * have arrived so far with status 0, or an error with empty input, after which
 * the client has closed itself. */
struct epmd_client;
typedef void epmd_client_cb(void *arg, int status, struct bytes input);
[[nodiscard]] int epmd_client_new(struct peers *peers,
                                  const struct sockaddr *address,
                                  struct bytes request, epmd_client_cb *cb,
                                  void *arg, struct epmd_client **ret_client);
void epmd_client_free(struct epmd_client *client); /* NULL is allowed */

/* registration.c */
[[nodiscard]] int registration_new(struct peers *peers,
                                   struct registration **ret_registration);
void registration_free(struct registration *registration); /* NULL allowed */
void registration_sweep(struct registration *registration, uint64_t now_ms);

#endif
