/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/span.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "etf/match.h"

/* Two times can be added and converted to nanoseconds without an overflow. */
#define TIME_US_MAX (UINT64_C(1) << 53)

static const char *const kinds[] = {[SPAN_INTERNAL] = "internal",
                                    [SPAN_SERVER] = "server",
                                    [SPAN_CLIENT] = "client",
                                    [SPAN_EVENT] = "event"};

static void add_attribute(struct span *span, struct span_attribute attribute)
{
    ensure(span->attribute_count < SPAN_ATTRIBUTES_MAX);
    span->attributes[span->attribute_count++] = attribute;
}

void span_add_text(struct span *span, const char *key, struct bytes text)
{
    if (text.size > 0) {
        add_attribute(span, (struct span_attribute){.key = bytes_of_string(key),
                                                    .text = text});
    }
}

void span_add_number(struct span *span, const char *key, uint64_t number)
{
    add_attribute(span, (struct span_attribute){.key = bytes_of_string(key),
                                                .number = number,
                                                .is_number = true});
}

void span_add_link(struct span *span, const char *relation,
                   struct trace_id trace, uint64_t id)
{
    ensure(span->link_count < SPAN_LINKS_MAX);
    span->links[span->link_count++] = (struct span_link){
        .trace = trace, .span = id, .relation = bytes_of_string(relation)};
}

struct span span_child(const struct span *parent, const char *name, uint64_t id)
{
    return (struct span){.trace = parent->trace,
                         .id = id,
                         .parent = parent->id,
                         .name = bytes_of_string(name),
                         .node = parent->node,
                         .start_us = parent->start_us,
                         .duration_us = parent->duration_us,
                         .sandbox = parent->sandbox,
                         .is_copy = parent->is_copy};
}

/* --- Encoding ------------------------------------------------------------- */

static void put_ids(struct term_map *map, struct trace_id trace, uint64_t id)
{
    const struct trace_text trace_text = trace_id_text(trace);
    const struct trace_text span_text = span_id_text(id);

    pair_string(map, "trace_id", trace_text.text);
    pair_string(map, "span_id", span_text.text);
}

static void put_attributes(struct term_map *map, const struct span *span)
{
    struct term_map inner = pair_map(map, "attributes");

    for (size_t i = 0; i < span->attribute_count; i++) {
        const struct span_attribute *attribute = &span->attributes[i];

        etf_put_atom_bytes(pair_begin(&inner), attribute->key);
        if (attribute->is_number) {
            etf_put_u64(map->buf, attribute->number);
        } else {
            etf_put_binary(map->buf, attribute->text);
        }
    }
}

static void put_links(struct term_map *map, const struct span *span)
{
    etf_put_list(pair_key(map, "links"), (uint32_t)span->link_count);
    for (size_t i = 0; i < span->link_count; i++) {
        struct term_map inner = term_map_begin(map->buf);

        put_ids(&inner, span->links[i].trace, span->links[i].span);
        pair_atom_bytes(&inner, "relation", span->links[i].relation);
    }
    etf_put_nil(map->buf);
}

static void put_event(struct term_map *map, const struct span *span)
{
    pair_binary(map, "operation_id", span->operation);
    pair_key(map, "type");
    if (span->is_type_atom) {
        etf_put_atom_bytes(map->buf, span->name);
    } else {
        etf_put_binary(map->buf, span->name);
    }
    pair_raw(map, "metadata", span->metadata);
}

void span_put_term(struct buf *term, const struct span *span)
{
    const struct trace_text parent = span_id_text(span->parent);
    bool is_event = span->kind == SPAN_EVENT;
    struct term_map map = term_map_begin(term);

    pair_binary(&map, "name", span->name);
    pair_atom(&map, "kind", kinds[span->kind]);
    put_ids(&map, span->trace, span->id);
    pair_optional_string(&map, "parent_id",
                         span->parent == 0 ? NULL : parent.text);
    pair_atom_bytes(&map, "node", span->node);
    pair_u64(&map, "timestamp", span->start_us);
    pair_u64(&map, "duration", span->duration_us);
    put_attributes(&map, span);
    if (span->error.size > 0) {
        pair_binary(&map, "error", span->error);
    }
    if (span->sandbox.size > 0) {
        pair_binary(&map, "sandbox", span->sandbox);
    }
    if (span->link_count > 0) {
        put_links(&map, span);
    }
    if (span->is_copy) {
        pair_bool(&map, "copy", true);
    }
    if (is_event) {
        put_event(&map, span);
    }
}

/* --- Decoding ------------------------------------------------------------- */

#define AS_SPAN_TEXT(to) AS_BINARY_IN(to, 0, SPAN_TEXT_SIZE_MAX)

static int read_trace_id(struct bytes raw, void *id)
{
    return trace_id_read(term_binary(raw), id) ? 0 : ERR_MALFORMED;
}

static int read_span_id(struct bytes raw, void *id)
{
    return span_id_read(term_binary(raw), id) ? 0 : ERR_MALFORMED;
}

static int read_parent_id(struct bytes raw, void *id)
{
    return term_is(raw, "undefined") ? 0 : read_span_id(raw, id);
}

static int read_kind(struct bytes raw, void *kind)
{
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if (term_is(raw, kinds[i])) {
            *(enum span_kind *)kind = (enum span_kind)i;
            return 0;
        }
    }
    return ERR_MALFORMED;
}

static int read_attributes(struct bytes raw, void *arg)
{
    struct term_iterator pairs = term_pairs(raw);
    struct span *span = arg;

    span->attribute_count = 0;
    while (term_next(&pairs)) {
        struct span_attribute it = {.is_number = false};

        it.is_number =
            TERM_MATCH(pairs.value, AS_U64_IN(&it.number, 0, INT64_MAX)) == 0;
        if (pairs.index == SPAN_ATTRIBUTES_MAX ||
            TERM_MATCH(pairs.key, AS_ATOM(&it.key)) != 0 ||
            (!it.is_number &&
             TERM_MATCH(pairs.value, AS_SPAN_TEXT(&it.text)) != 0)) {
            return ERR_MALFORMED;
        }
        for (size_t i = 0; i < span->attribute_count; i++) {
            if (bytes_equal(span->attributes[i].key, it.key)) {
                return ERR_MALFORMED;
            }
        }
        add_attribute(span, it);
    }
    return pairs.error;
}

static int read_links(struct bytes raw, void *arg)
{
    struct term_iterator links = term_elements(raw);
    struct span *span = arg;

    span->link_count = 0;
    while (term_next(&links)) {
        struct span_link link = {.span = 0};
        struct bytes wrong;
        const struct term_key keys[] = {
            {"trace_id", AS_CALL(read_trace_id, &link.trace)},
            {"span_id", AS_CALL(read_span_id, &link.span)},
            {"relation", AS_ATOM(&link.relation)},
        };

        if (span->link_count == SPAN_LINKS_MAX ||
            TERM_MATCH(links.value, AS_CLOSED_MAP(keys, &wrong)) != 0 ||
            !trace_id_is_set(link.trace) || link.span == 0 ||
            link.relation.size == 0) {
            return ERR_MALFORMED;
        }
        span->links[span->link_count++] = link;
    }
    return links.error;
}

int span_check_metadata(struct bytes raw, uint64_t seed)
{
    struct etf_limits limits = etf_limits_default(SPAN_METADATA_SIZE_MAX);
    size_t size;
    int rv;

    limits.depth_max = SPAN_METADATA_DEPTH_MAX;
    rv = etf_validate(raw, &limits, &size);
    return rv != 0 ? rv : etf_keys_differ(raw, seed);
}

int span_read_term(struct bytes raw, uint64_t seed, struct span *ret_span)
{
    struct span span = {.id = 0};
    struct bytes type = bytes_of(NULL, 0);
    const struct term_key keys[] = {
        {"name", AS_SPAN_TEXT(&span.name)},
        {"kind", AS_CALL(read_kind, &span.kind)},
        {"trace_id", AS_CALL(read_trace_id, &span.trace)},
        {"span_id", AS_CALL(read_span_id, &span.id)},
        {"parent_id", AS_CALL(read_parent_id, &span.parent)},
        {"node", AS_ATOM(&span.node)},
        {"timestamp", AS_U64_IN(&span.start_us, 0, TIME_US_MAX - 1)},
        {"duration", AS_U64_IN(&span.duration_us, 0, TIME_US_MAX - 1)},
        {"attributes", AS_CALL(read_attributes, &span)},
        /* Only some spans have these keys. */
        {"error", AS_SPAN_TEXT(&span.error)},
        {"sandbox", AS_SPAN_TEXT(&span.sandbox)},
        {"links", AS_CALL(read_links, &span)},
        {"copy", AS_BOOL(&span.is_copy)},
        {"operation_id", AS_SPAN_TEXT(&span.operation)},
        {"metadata", AS_RAW(&span.metadata)},
        {"type", AS_RAW(&type)},
    };

    if (TERM_MATCH(raw, AS_MAP(keys)) != 0 || !trace_id_is_set(span.trace) ||
        span.id == 0 || span.name.size == 0 || span.node.size == 0) {
        return ERR_MALFORMED;
    }
    if (span.kind != SPAN_EVENT) {
        span.operation = bytes_of(NULL, 0);
        span.metadata = bytes_of(NULL, 0);
    } else if (span.operation.size == 0 || span.metadata.size == 0 ||
               span_check_metadata(span.metadata, seed) != 0) {
        return ERR_MALFORMED;
    }
    span.is_type_atom = bytes_equal(term_atom(type), span.name);
    *ret_span = span;
    return 0;
}
