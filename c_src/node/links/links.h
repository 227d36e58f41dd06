/* SPDX-License-Identifier: Apache-2.0
 * Links to other nodes: their roles and rights, their input and output.
 *
 *   links.c     decodes frames, and passes calls, messages of members and
 *               messages of agents to the parts that answer them
 *   send.c      output
 *   access.c    rights
 *   clones.c    second processes of members
 *   secrets.c   cookies
 *   trust.c     revoked certificates, and links with outdated credentials */
#ifndef QUORATE_NODE_LINKS_LINKS_H
#define QUORATE_NODE_LINKS_LINKS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/list.h"
#include "cluster/health_message.h"
#include "dist/chunks.h"
#include "dist/inbox.h"
#include "io/peers.h"
#include "node/shared/node.h"
#include "security/role.h"

#include <stddef.h>
#include <stdint.h>

struct stray;

/* What a peer has told on this link of the cluster versions that it supports
 * (membership/versions.h). */
struct link_version {
    uint32_t known;   /* 0: not told yet */
    uint32_t cluster; /* the version of its cluster, as it was last told */
    /* By its descriptor, the peer is in this member's cluster, or one of the
     * two waits to join the other's. */
    bool shares_cluster;
    bool
        has_floor; /* it is later than 0.13, so it raises the version to that */
    /* Its descriptor came before its versions. 0.13 sends them in this order
     * only if its directory has version 1. */
    bool has_first_version;
    bool is_held;
    bool was_told_held;  /* `is_held` in our last message to it */
    uint32_t ready_for;  /* a version; 0: none */
    uint64_t ready_term; /* term of the leader that asked */
    uint64_t waiting_ms; /* since when it waits to be admitted; 0: it doesn't */
};

/* A connected peer. */
struct link {
    struct peer *peer;
    struct inbox_peer inbox_peer; /* its name is borrowed from the peer */
    struct member *member;        /* NULL: not a member, or no hello yet */
    enum security_role role;
    bool may_manage;           /* may add and remove members */
    struct list node_link;     /* in the list of all links */
    struct chunks chunks;      /* big messages from and to a member */
    uint64_t chunk_ms;         /* when one of them last made progress */
    struct control_scan *scan; /* owned; state of a frame that is arriving */

    /* Used by higher parts. */
    struct list requests;    /* struct request, by link_node */
    size_t validation_count; /* requests in validation or waiting for it */
    struct stray *stray;     /* its agent was refused a lease; NULL: no */
    bool is_bound;           /* its agent has had a lease from any cluster */
    uint64_t born; /* that cluster's first epoch, if it has our id; or 0 */
    struct link_version version;
    uint64_t security_told;   /* what its agent knows: security/agents.c */
    uint16_t flags;           /* enum member_flag, as the peer has told them */
    bool is_welcomed;         /* as a newcomer, which may not have asked yet */
    uint64_t join_ms;         /* when it last asked to be taken in; 0: never */
    struct location location; /* as the peer has told it */
    bool is_location_told;    /* this member's, to the peer */
    /* Paths and sizes of the files that the peer has set aside; "": none. */
    char set_aside[HEALTH_DETAIL_SIZE_MAX + 1];
};

extern const struct part links_part;

/* Listens with the settings and the cookies; afterwards the port is known. On
 * error appends a sentence. */
[[nodiscard]] int links_listen(struct node *node, struct buf *error);

/* Read the secrets of links. On error they append a sentence. */
[[nodiscard]] int links_read_cookies(struct node *node, struct buf *error);
[[nodiscard]] int links_open_tls(struct node *node, struct buf *error);
/* Read both again, or only the TLS files, for new links. */
void links_reload_secrets(struct node *node);
void links_reload_tls(struct node *node);

/* Forgets all links. Nothing is sent any more. */
void links_leave(struct node *node);

struct tls *links_tls(const struct node *node); /* NULL: no encryption */
const struct peers *links_peers(const struct node *node);
/* Returns Unix time in seconds; 0: no certificate. */
uint64_t links_certificate_expiry_s(const struct node *node);
struct inbox *links_inbox(const struct node *node);
uint16_t links_port(const struct node *node);
bool links_name_may_be_taken(const struct node *node); /* in epmd */

/* Starts to dial a node, and logs an error. `host` NULL: asks epmd. */
void links_dial(struct node *node, struct bytes name, const char *host,
                uint16_t port);

/* Iterates over the links: NULL gives the first, and comes after the last. */
struct link *links_next(const struct node *node, const struct link *link);

/* Return the link to the peer of that name, or to a member; NULL: not up. */
struct link *links_find(const struct node *node, struct bytes name);
struct link *links_member(const struct node *node, uint64_t member_id);

/* Returns the link that has this `member`, or NULL. Unlike those above, it also
 * finds a link that has ended in this turn, and that of a renamed member. */
struct link *links_pointing_to(const struct node *node,
                               const struct member *member);

/* Returns whether input of members is left for the next turn. */
bool links_have_unread(const struct node *node);

/* Sets the role of a peer, again after its name or the set of members
 * changed. */
void links_set_role(const struct node *node, struct link *link);

/* A peer became a member, or ceased to be one. */
void links_member_up(struct node *node, struct link *link,
                     struct member *member);
void links_member_gone(struct node *node, struct link *link);

/* --- send.c --------------------------------------------------------------- */

/* Sends {quorate, 1, Kind, Binary} to a member, if it has a link. The message
 * is not split and stays in order with all earlier ones. */
void links_send_member(struct node *node, uint64_t member_id, const char *kind,
                       struct bytes content);

/* Sends the same message to a peer that may not be a member yet. */
void links_send_binary(struct node *node, struct link *link, const char *kind,
                       struct bytes content);

/* Sends {quorate, 1, Kind, Body} to a member. A big body is sent in chunks,
 * which later messages can overtake; it is not copied if it has a blob, which
 * may be NULL. ERR_BUSY: too much is being sent; ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int links_send(struct node *node, struct link *link,
                             const char *kind,
                             const struct chunks_message *body);

/* As links_send(), for the term in a buffer, which may have an error. Returns
 * whether it is sent. `link` may be NULL. */
[[nodiscard]] bool links_send_term(struct node *node, struct link *link,
                                   const char *kind, const struct buf *term);
/* Send such a term to a link, or to all linked members. A failure counts as a
 * dropped message. */
void links_tell(struct node *node, struct link *link, const char *kind,
                const struct buf *term);
void links_tell_members(struct node *node, const char *kind,
                        const struct buf *term);

/* Sends {quorate, 1, Kind, Body} to a pid. The body is node->result. */
void links_send_pid(struct node *node, struct link *link, struct bytes pid,
                    const char *kind);

#endif
