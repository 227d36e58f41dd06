/* SPDX-License-Identifier: Apache-2.0 */
#include "node/links/trust.h"

#include "base/err.h"
#include "io/tls.h"
#include "node/links/internal.h"

#include <stdio.h>

#define REVOKED_FILE "/revoked"

enum { PATH_SIZE = SETTINGS_PATH_SIZE_MAX + sizeof(REVOKED_FILE) };

/* --- Revocations ---------------------------------------------------------- */

static void path_of(const struct node *node, char ret_path[PATH_SIZE])
{
    (void)snprintf(ret_path, PATH_SIZE, "%s" REVOKED_FILE,
                   node->settings->data_dir);
}

/* The log has the same list, so the member works without the file. */
static void log_file_error(const char *path, int err)
{
    log_line(LOG_WARN, "revoked_file_failed", "file=\"%s\" why=\"%s\"", path,
             err_text(err));
}

void trust_read_file(struct node *node)
{
    char path[PATH_SIZE];
    struct buf content;
    int rv;

    path_of(node, path);
    buf_init(&content, REVOCATIONS_SIZE_MAX);
    rv = sys_read_file(path, REVOCATIONS_SIZE_MAX, &content);
    if (rv == 0) {
        rv = revocations_add(&node->links->revoked, buf_bytes(&content), 0);
    }
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        log_file_error(path, rv);
    }
    buf_close(&content);
}

static void cut_revoked(struct node *node)
{
    LIST_FOREACH (item, &node->links->all) {
        struct peer *peer = LIST_ENTRY(item, struct link, node_link)->peer;
        const struct tls_identity *identity = peer_certificate(peer);

        if (identity != NULL &&
            revocations_have(&node->links->revoked, &identity->number)) {
            peer_cut_for_credentials(peer, TLS_REVOKED);
        }
    }
}

int trust_add(struct node *node, const struct revocations *logged)
{
    struct revocations *revoked = &node->links->revoked;
    const struct revocations before = *revoked;
    char path[PATH_SIZE];
    int rv = revocations_add(revoked, revocations_bytes(logged), sys_wall_s());

    if (rv == ERR_LIMIT) {
        /* The file is of another cluster, or the clocks differ. */
        revocations_close(revoked);
        rv = revocations_add(revoked, revocations_bytes(logged), 0);
    }
    if (rv != 0 ||
        (revoked->count == before.count && revoked->sum == before.sum)) {
        return rv;
    }
    log_line(LOG_INFO, "certificates_revoked", "total=%u",
             (unsigned)revoked->count);
    cut_revoked(node);
    path_of(node, path);
    rv = sys_write_file(path, revocations_bytes(revoked));
    if (rv != 0) {
        log_file_error(path, rv);
    }
    return 0;
}

const struct revocations *trust_revoked(const struct node *node)
{
    return &node->links->revoked;
}

void trust_note_loaded(struct node *node)
{
    const struct tls_identity *own = tls_own_identity(node->links->tls);
    struct revocations *loaded = &node->links->loaded;
    uint64_t time_s = sys_wall_s() + REVOCATION_KEPT_S;
    struct buf entry;

    if (own == NULL || revocations_have(loaded, &own->number)) {
        return;
    }
    buf_init(&entry, REVOCATION_SIZE);
    revocation_put(&entry, &(struct revocation){own->number, own->not_after_s});
    while (revocations_add(loaded, buf_bytes(&entry), time_s) != 0 &&
           loaded->count > 0) {
        revocations_close(loaded); /* full: a new list begins */
    }
    buf_close(&entry);
}

const struct revocations *trust_loaded(const struct node *node)
{
    return &node->links->loaded;
}

bool trust_is_own_revoked(const struct node *node)
{
    const struct tls *tls = node->links->tls;

    return tls != NULL && revocations_have(&node->links->revoked,
                                           &tls_own_identity(tls)->number);
}

void trust_cut_all(struct node *node)
{
    LIST_FOREACH (item, &node->links->all) {
        peer_cut_for_credentials(LIST_ENTRY(item, struct link, node_link)->peer,
                                 "this member's certificate is revoked");
    }
}

/* --- Stale links ---------------------------------------------------------- */

enum trust_cookie trust_cookie(const struct node *node, const struct link *link)
{
    const struct cookies *cookies = node->links->cookies;
    struct bytes name = link->inbox_peer.name;
    uint32_t id = peer_cookie_id(link->peer);

    if (id == sys_cookie_id(cookies_find(cookies, name))) {
        return TRUST_CURRENT;
    }
    return id == sys_cookie_id(cookies_find_alternate(cookies, name))
               ? TRUST_ALTERNATE
               : TRUST_RETIRED;
}

enum trust_certificate trust_certificate(const struct node *node,
                                         const struct link *link)
{
    const struct tls_identity *identity = peer_certificate(link->peer);

    if (identity == NULL) {
        return TRUST_NO_CERTIFICATE;
    }
    if (!tls_trusts(node->links->tls, identity->authority)) {
        return TRUST_UNKNOWN_AUTHORITY;
    }
    return identity->not_after_s < sys_wall_s() ? TRUST_EXPIRED : TRUST_VALID;
}

/* Returns why a link is stale, or NULL. */
static const char *why_stale(const struct node *node, const struct link *link)
{
    enum trust_certificate certificate = trust_certificate(node, link);

    if (certificate == TRUST_EXPIRED) {
        return "the peer's certificate has expired";
    }
    if (certificate == TRUST_UNKNOWN_AUTHORITY) {
        return "the peer's certificate is of another authority";
    }
    return trust_cookie(node, link) == TRUST_RETIRED
               ? "the peer has proved an earlier cookie"
               : NULL;
}

struct trust_counts trust_count_links(const struct node *node)
{
    struct trust_counts counts = {0};

    LIST_FOREACH (item, &node->links->all) {
        const struct link *link = LIST_ENTRY(item, struct link, node_link);

        counts.plain += peer_certificate(link->peer) == NULL;
        counts.stale += why_stale(node, link) != NULL;
    }
    return counts;
}

void trust_cut_stale(struct node *node)
{
    LIST_FOREACH (item, &node->links->all) {
        const struct link *link = LIST_ENTRY(item, struct link, node_link);
        const char *why = why_stale(node, link);

        if (why != NULL) {
            peer_cut_for_credentials(link->peer, why);
        }
    }
}

const char *trust_reload_error(const struct node *node)
{
    const struct links *links = node->links;

    if (links->tls_error[0] != '\0') {
        return links->tls_error;
    }
    return links->cookies_error[0] != '\0' ? links->cookies_error : NULL;
}

bool trust_has_refused_tls(const struct node *node)
{
    return node->links->tls_error[0] != '\0';
}
