/* SPDX-License-Identifier: Apache-2.0
 * Whether the credentials that peers proved in their handshakes still count.
 *
 * A link with a revoked certificate is cut at once. A link is *stale* if its
 * cookie or its authority has been replaced, or its certificate has expired.
 * It stays until an operator asks, so that a rotation fails no call. */
#ifndef QUORATE_NODE_LINKS_TRUST_H
#define QUORATE_NODE_LINKS_TRUST_H

#include "security/revocations.h"

struct link;
struct node;

enum trust_cookie { TRUST_CURRENT, TRUST_ALTERNATE, TRUST_RETIRED };
enum trust_certificate {
    TRUST_NO_CERTIFICATE,
    TRUST_VALID,
    TRUST_EXPIRED,
    TRUST_UNKNOWN_AUTHORITY
};

struct trust_counts {
    uint32_t plain;
    uint32_t stale;
};

/* Reads the revocations that this member knew before its start. It can apply
 * its log only after it has links. */
void trust_read_file(struct node *node);

/* Adds the revocations of the log, cuts their links, and writes the file. */
[[nodiscard]] int trust_add(struct node *node,
                            const struct revocations *logged);

const struct revocations *trust_revoked(const struct node *node);

/* The certificates that this member has loaded since its start. */
void trust_note_loaded(struct node *node);
const struct revocations *trust_loaded(const struct node *node);

/* Links that began before a renewal have an earlier certificate, so their peers
 * don't cut them. A member whose loaded certificate is revoked does that. */
bool trust_is_own_revoked(const struct node *node);
void trust_cut_all(struct node *node);

enum trust_cookie trust_cookie(const struct node *node,
                               const struct link *link);
enum trust_certificate trust_certificate(const struct node *node,
                                         const struct link *link);

struct trust_counts trust_count_links(const struct node *node);
void trust_cut_stale(struct node *node);

/* Returns why the last reload of cookies or TLS files has failed, or NULL. */
const char *trust_reload_error(const struct node *node);

bool trust_has_refused_tls(const struct node *node);

#endif
