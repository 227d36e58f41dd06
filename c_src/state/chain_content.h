/* SPDX-License-Identifier: Apache-2.0
 * The content of one record of a chain, as a list of pieces of the chain's own
 * bytes. A patch only cuts that list, so thousands of small patches don't copy
 * a large content thousands of times. Private to state/chain.c. */
#ifndef QUORATE_STATE_CHAIN_CONTENT_H
#define QUORATE_STATE_CHAIN_CONTENT_H

#include "state/chain.h"

/* In the first word of an operation of a patch. */
#define CHAIN_OPERATION_INSERT UINT32_C(0x80000000)

struct chain_content;

/* Returns NULL if out of memory. The chain is borrowed. */
[[nodiscard]] struct chain_content *
chain_content_new(const struct chain *chain);

/* NULL is allowed. */
void chain_content_free(struct chain_content *content);

/* Switches to the content of a record. If that record's patches lead through
 * the present content, only the remaining ones are applied. ERR_CORRUPT,
 * ERR_NOMEM. */
[[nodiscard]] int chain_content_seek(struct chain_content *content,
                                     uint32_t index);

/* Appends a range of the content. */
void chain_content_put(const struct chain_content *content, uint32_t offset,
                       uint32_t size, struct buf *out);

#endif
