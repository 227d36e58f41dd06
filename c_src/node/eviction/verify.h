/* SPDX-License-Identifier: Apache-2.0
 * Compares the entries of a bucket with its count and digest in the log. Only
 * that proves that a store has lost no entry. */
#ifndef QUORATE_NODE_EVICTION_VERIFY_H
#define QUORATE_NODE_EVICTION_VERIFY_H

#include "node/eviction/eviction.h"

struct bucket_verdict {
    int rv; /* of the store; ERR_BUSY: the bucket has changed between pages */
    /* Without an error, and for the registry as it is during the callback: */
    bool is_same;
    uint32_t expected; /* entries */
    uint32_t found;
};

typedef void bucket_page_fn(struct node *node, void *arg,
                            const struct eviction_page *page);
typedef void bucket_verdict_fn(struct node *node, void *arg,
                               const struct bucket_verdict *verdict);

/* Works on any member, in any condition of the bucket, and changes nothing.
 * `read` may be NULL; it gets the entries that the verdict is about. */
[[nodiscard]] int bucket_verify(struct node *node, enum entry_store store,
                                uint32_t bucket, bucket_page_fn *read,
                                bucket_verdict_fn *done, void *arg);

#endif
