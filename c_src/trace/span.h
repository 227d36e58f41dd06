/* SPDX-License-Identifier: Apache-2.0
 * A span, and its term: the map that users get, that workers report and that
 * members exchange (docs/operations/tracing.md). A user's event is a span
 * without a duration. */
#ifndef QUORATE_TRACE_SPAN_H
#define QUORATE_TRACE_SPAN_H

#include "base/buf.h"
#include "base/bytes.h"
#include "trace/context.h"

#include <stddef.h>
#include <stdint.h>

enum {
    SPAN_TEXT_SIZE_MAX = 1024, /* bytes of a name, an id or a value */
    SPAN_ATTRIBUTES_MAX = 6,
    SPAN_LINKS_MAX = 3,
    SPAN_METADATA_SIZE_MAX = 16 * 1024,
    SPAN_METADATA_DEPTH_MAX = 32,
    SPAN_TERM_SIZE_MAX = 64 * 1024, /* no valid span has a longer term */
};

enum span_kind { SPAN_INTERNAL, SPAN_SERVER, SPAN_CLIENT, SPAN_EVENT };

struct span_attribute {
    struct bytes key;
    struct bytes text;
    uint64_t number;
    bool is_number;
};

struct span_link {
    struct trace_id trace;
    uint64_t span;
    struct bytes relation;
};

/* All bytes are borrowed, and empty if the span has no such field. */
struct span {
    struct trace_id trace;
    uint64_t id;
    uint64_t parent; /* 0: none */
    enum span_kind kind;
    struct bytes name;
    struct bytes node;
    uint64_t start_us; /* Unix time, by the clock of `node` */
    uint64_t duration_us;
    struct bytes error;
    struct bytes sandbox;
    struct bytes operation; /* events: the user's id */
    bool is_type_atom;      /* events: the user gave `name` as an atom */
    struct bytes metadata;  /* events: a raw term */
    bool is_copy;           /* the leader records this span too */
    size_t attribute_count;
    struct span_attribute attributes[SPAN_ATTRIBUTES_MAX];
    size_t link_count;
    struct span_link links[SPAN_LINKS_MAX];
};

/* Add an attribute; an empty text adds none. */
void span_add_text(struct span *span, const char *key, struct bytes text);
void span_add_number(struct span *span, const char *key, uint64_t number);
void span_add_link(struct span *span, const char *relation,
                   struct trace_id trace, uint64_t id);

/* Returns a child of the same node and sandbox, and with the same times. */
struct span span_child(const struct span *parent, const char *name,
                       uint64_t id);

void span_put_term(struct buf *term, const struct span *span);

/* Checks that a validated raw term may be passed on as metadata. ERR_LIMIT,
 * ERR_MALFORMED, ERR_NOMEM. `seed` as in etf_keys_differ(). */
[[nodiscard]] int span_check_metadata(struct bytes raw, uint64_t seed);

/* Decodes a validated raw term, and ignores unknown keys. ERR_MALFORMED. */
[[nodiscard]] int span_read_term(struct bytes raw, uint64_t seed,
                                 struct span *ret_span);

#endif
