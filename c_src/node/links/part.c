/* SPDX-License-Identifier: Apache-2.0
 * The part `links`: its state, and the parts that handle its input. */
#include "base/ensure.h"
#include "base/err.h"
#include "io/tls.h"
#include "node/links/internal.h"
#include "node/links/secrets.h"
#include "node/links/trust.h"

#include <stdio.h>

static void gather_messages(struct links *links,
                            const struct member_message *messages)
{
    for (; messages != NULL && messages->kind != NULL; messages++) {
        ensure(links->message_count < MEMBER_MESSAGES_MAX);
        links->messages[links->message_count++] = messages;
    }
}

static void open_links(struct node *node)
{
    struct links *links = node->links;

    list_init(&links->all);
    for (const struct part *const *part = node->parts; *part != NULL; part++) {
        gather_messages(links, (*part)->messages);
        if ((*part)->agent_message != NULL) {
            ensure(links->agents == NULL);
            links->agents = *part;
        }
        for (int type = 0; type < INBOX_EVENTS; type++) {
            if ((*part)->inbox[type] != NULL) {
                ensure(links->inbox_parts[type] == NULL);
                links->inbox_parts[type] = *part;
            }
        }
    }
    ensure(links->agents != NULL);
}

static void close_links(struct node *node)
{
    peers_free(node->links->peers);
    tls_free(node->links->tls);
    secrets_close(node);
    revocations_close(&node->links->revoked);
    revocations_close(&node->links->loaded);
    inbox_close(&node->links->inbox);
}

int links_read_cookies(struct node *node, struct buf *error)
{
    return secrets_open(node, error);
}

int links_open_tls(struct node *node, struct buf *error)
{
    int rv = tls_open_member(node->settings, &node->links->tls, error);

    if (rv == 0 && node->links->tls != NULL) {
        tls_set_revocations(node->links->tls, &node->links->revoked);
        trust_note_loaded(node);
    }
    return rv;
}

void links_reload_tls(struct node *node)
{
    struct buf error;

    if (node->links->tls == NULL) {
        return;
    }
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (tls_reload(node->links->tls, &error) == 0) {
        trust_note_loaded(node);
        log_line(LOG_INFO, "tls_reloaded", "cert_file=%s",
                 node->settings->tls_cert_file);
    } else {
        log_line(LOG_ERROR, "tls_reload_failed", "why=\"%.*s\"",
                 (int)error.size, (const char *)error.data);
    }
    (void)snprintf(node->links->tls_error, RELOAD_ERROR_SIZE, "%.*s",
                   (int)error.size, error.size > 0 ? (char *)error.data : "");
    buf_close(&error);
}

void links_reload_secrets(struct node *node)
{
    secrets_reload(node);
    links_reload_tls(node);
}

const struct peers *links_peers(const struct node *node)
{
    return node->links->peers;
}

struct tls *links_tls(const struct node *node)
{
    return node->links->tls;
}

uint64_t links_certificate_expiry_s(const struct node *node)
{
    return node->links->tls == NULL ? 0 : tls_valid_until_s(node->links->tls);
}

struct inbox *links_inbox(const struct node *node)
{
    return &node->links->inbox;
}

uint16_t links_port(const struct node *node)
{
    return peers_port(node->links->peers);
}

bool links_name_may_be_taken(const struct node *node)
{
    return peers_name_may_be_taken(node->links->peers);
}

void links_dial(struct node *node, struct bytes name, const char *host,
                uint16_t port)
{
    int rv = peers_dial(node->links->peers, name, host, port);

    if (rv != 0) {
        log_line(LOG_DEBUG, "dial_failed", "peer=%.*s reason=\"%s\"",
                 (int)name.size, name.data, err_text(rv));
    }
}

const struct part links_part = {.name = "links",
                                .size = sizeof(struct links),
                                .metrics = links_metrics,
                                .place = offsetof(struct node, links),
                                .open = open_links,
                                .close = close_links};
