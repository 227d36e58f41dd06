/* SPDX-License-Identifier: Apache-2.0
 * Parses a sandbox's `placement` option, a raw map. As in labels, a text may be
 * a binary or an atom.
 *
 *   required, forbidden, preferred   labels of the worker, each a map
 *   group                            the sandboxes that it belongs to
 *   max_per_worker                   how many of its group a worker may have
 *   domain, max_skew                 the label by whose values its group is
 *                                    spread, and the greatest difference
 *   max_unavailable                  how many of its group may be lost with one
 *                                    value of that label
 *   near, apart                      a group beside which it must run, or must
 *                                    not
 *   close_to                         a node: a short round trip to it counts */
#ifndef QUORATE_PLACEMENT_DEMANDS_H
#define QUORATE_PLACEMENT_DEMANDS_H

#include "base/bytes.h"
#include "placement/constraints.h"

enum {
    DEMANDS_LABELS_MAX = 16, /* in all three maps */
    DEMANDS_TEXT_MAX = 255,  /* bytes */
    DEMANDS_COUNT_MAX = 1000000,
};

struct demands_label {
    struct bytes key;
    struct bytes value;
    enum placement_rule_kind kind;
};

/* All bytes are borrowed from the map; empty: not given. */
struct demands {
    struct demands_label labels[DEMANDS_LABELS_MAX];
    size_t label_count;
    struct bytes group;
    uint32_t worker_max; /* 0: any */
    struct bytes domain;
    uint32_t skew_max;        /* 0: any */
    uint32_t unavailable_max; /* 0: any */
    struct bytes near_group;
    struct bytes apart_group;
    struct bytes close_to; /* NAME@HOST */
};

/* Reads the map. ERR_BADARG: `*ret_wrong` is the key, a raw term, whose value
 * is not allowed or contradicts another one; empty: the term is not a map. An
 * unknown key is ERR_NOT_FOUND. */
[[nodiscard]] int demands_read(struct bytes raw, struct demands *ret_demands,
                               struct bytes *ret_wrong);

#endif
