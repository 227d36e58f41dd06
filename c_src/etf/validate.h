/* SPDX-License-Identifier: Apache-2.0
 * Validates terms from peers, if needed while they arrive: each step continues
 * where the last one stopped, so that no step takes longer than its caller
 * wants, however large the term is.
 *
 *   etf_validator_init()
 *   etf_validator_step(what is there, size of the whole)   not done: again,
 *   etf_validator_step(what is there, size of the whole)   with more or the
 *   ...                                                    same bytes */
#ifndef QUORATE_ETF_VALIDATE_H
#define QUORATE_ETF_VALIDATE_H

#include "base/bytes.h"
#include "etf/limits.h"
#include "etf/spans.h"

#include <stddef.h>
#include <stdint.h>

/* An open container. */
struct etf_frame {
    size_t mark;   /* fun: its end by its own size field; container that may be
                      noted as a span: its beginning; else 0 */
    uint32_t left; /* remaining elements */
    bool is_list;  /* the last element is the tail */
    bool is_fun;
};

/* A validator. It has no pointers into the bytes, which may move between two
 * steps. */
struct etf_validator {
    const char *excess; /* after ERR_LIMIT: name of the limit, an atom; `size`
                           then ends before the excess */
    struct etf_limits limits;
    /* Borrowed; gets the positions of long terms; or NULL. */
    struct etf_spans *spans;
    size_t size;      /* validated bytes of the term; at the end, its size */
    uint64_t pending; /* remaining elements of all frames */
    uint64_t count;   /* elements in the headers so far */
    uint32_t depth;   /* frames in use */
    /* Next elements that must be atoms: the fields of a record. */
    uint32_t names;
    /* Need no first value. */
    struct etf_frame frames[ETF_DEPTH_MAX + ETF_ENVELOPE_DEPTH];
};

void etf_validator_init(struct etf_validator *validator,
                        const struct etf_limits *limits);

/* Continues with a raw term of which the bytes `arrived` are there, from the
 * first one on. `size_all` bytes are expected in all; the term may end before.
 * Validates at most `work_max` elements. 0 with `*ret_is_done`: false means
 * that the work or the bytes were used up. Errors as in etf_validate(). */
[[nodiscard]] int etf_validator_step(struct etf_validator *validator,
                                     struct bytes arrived, size_t size_all,
                                     size_t work_max, bool *ret_is_done);

#endif
