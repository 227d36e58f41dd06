/* SPDX-License-Identifier: Apache-2.0
 * The positions of long terms inside a term. The validator notes them, so that
 * later readers can skip them without walking through them. */
#ifndef QUORATE_ETF_SPANS_H
#define QUORATE_ETF_SPANS_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    ETF_SPANS_MAX = 16,       /* the first ones to end; others are not noted */
    ETF_SPAN_MIN = 64 * 1024, /* smallest noted container, in bytes */
    ETF_SPAN_DEPTH_MAX = 5,   /* deepest noted level; arguments are above it */
};

struct etf_spans {
    const uint8_t *base; /* first byte of the whole term; NULL: none is found */
    uint32_t count;
    struct etf_span {
        size_t begin; /* offset of its tag */
        size_t size;
    } spans[ETF_SPANS_MAX];
};

static inline void etf_spans_add(struct etf_spans *spans, size_t begin,
                                 size_t size)
{
    if (size >= ETF_SPAN_MIN && spans->count < ETF_SPANS_MAX) {
        spans->spans[spans->count++] =
            (struct etf_span){.begin = begin, .size = size};
    }
}

/* Returns whether the term that begins at `term` was noted, and all of its
 * bytes. */
static inline bool etf_spans_find(const struct etf_spans *spans,
                                  const uint8_t *term, struct bytes *ret_raw)
{
    for (uint32_t i = 0; spans->base != NULL && i < spans->count; i++) {
        const struct etf_span *span = &spans->spans[i];

        if (spans->base + span->begin == term) {
            *ret_raw = bytes_of(term, span->size);
            return true;
        }
    }
    return false;
}

#endif
