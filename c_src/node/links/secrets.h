/* SPDX-License-Identifier: Apache-2.0
 * The cookies that a member shares with its peers. */
#ifndef QUORATE_NODE_LINKS_SECRETS_H
#define QUORATE_NODE_LINKS_SECRETS_H

#include "base/buf.h"
#include "base/bytes.h"

struct cookies;
struct node;

/* Reads the cookies that the settings name. On error appends a sentence. */
[[nodiscard]] int secrets_open(struct node *node, struct buf *error);

/* Reads them again. An error is logged, and changes nothing. */
void secrets_reload(struct node *node);

void secrets_close(struct node *node);

/* Replaces the default cookie and its alternate, which may be empty, in a
 * supervised member. */
void secrets_set_default(struct node *node, struct bytes cookie,
                         struct bytes alternate);

/* Borrowed until the next change. */
const struct cookies *secrets_cookies(const struct node *node);

/* The callbacks of peers_config; `arg` is the node. */
struct bytes secrets_find_alternate(void *arg, struct bytes peer_name);
struct bytes secrets_find_cookie(void *arg, struct bytes peer_name);

#endif
