/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/span.h"

#include "base/ensure.h"
#include "base/err.h"
#include "etf/keys.h"
#include "etf/reader.h"
#include "etf/writer.h"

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

static void put_text(struct buf *term, const char *key, struct bytes text)
{
    etf_put_atom(term, key);
    etf_put_binary(term, text);
}

static void put_ids(struct buf *term, struct trace_id trace, uint64_t id)
{
    const struct trace_text trace_text = trace_id_text(trace);
    const struct trace_text span_text = span_id_text(id);

    put_text(term, "trace_id", bytes_of_string(trace_text.text));
    put_text(term, "span_id", bytes_of_string(span_text.text));
}

static void put_attributes(struct buf *term, const struct span *span)
{
    etf_put_atom(term, "attributes");
    etf_put_map(term, (uint32_t)span->attribute_count);
    for (size_t i = 0; i < span->attribute_count; i++) {
        const struct span_attribute *attribute = &span->attributes[i];

        etf_put_atom_bytes(term, attribute->key);
        if (attribute->is_number) {
            etf_put_u64(term, attribute->number);
        } else {
            etf_put_binary(term, attribute->text);
        }
    }
}

static void put_links(struct buf *term, const struct span *span)
{
    etf_put_atom(term, "links");
    etf_put_list(term, (uint32_t)span->link_count);
    for (size_t i = 0; i < span->link_count; i++) {
        etf_put_map(term, 3);
        put_ids(term, span->links[i].trace, span->links[i].span);
        etf_put_atom(term, "relation");
        etf_put_atom_bytes(term, span->links[i].relation);
    }
    etf_put_nil(term);
}

static void put_event(struct buf *term, const struct span *span)
{
    put_text(term, "operation_id", span->operation);
    etf_put_atom(term, "type");
    if (span->is_type_atom) {
        etf_put_atom_bytes(term, span->name);
    } else {
        etf_put_binary(term, span->name);
    }
    etf_put_atom(term, "metadata");
    etf_put_raw(term, span->metadata);
}

void span_put_term(struct buf *term, const struct span *span)
{
    const struct trace_text parent = span_id_text(span->parent);
    bool is_event = span->kind == SPAN_EVENT;

    etf_put_map(term, 9U + (span->error.size > 0) + (span->sandbox.size > 0) +
                          (span->link_count > 0) + span->is_copy +
                          3U * is_event);
    put_text(term, "name", span->name);
    etf_put_atom(term, "kind");
    etf_put_atom(term, kinds[span->kind]);
    put_ids(term, span->trace, span->id);
    etf_put_atom(term, "parent_id");
    if (span->parent == 0) {
        etf_put_atom(term, "undefined");
    } else {
        etf_put_string_binary(term, parent.text);
    }
    etf_put_atom(term, "node");
    etf_put_atom_bytes(term, span->node);
    etf_put_atom(term, "timestamp");
    etf_put_u64(term, span->start_us);
    etf_put_atom(term, "duration");
    etf_put_u64(term, span->duration_us);
    put_attributes(term, span);
    if (span->error.size > 0) {
        put_text(term, "error", span->error);
    }
    if (span->sandbox.size > 0) {
        put_text(term, "sandbox", span->sandbox);
    }
    if (span->link_count > 0) {
        put_links(term, span);
    }
    if (span->is_copy) {
        etf_put_atom(term, "copy");
        etf_put_bool(term, true);
    }
    if (is_event) {
        put_event(term, span);
    }
}

/* --- Decoding ------------------------------------------------------------- */

static bool read_text(struct etf_reader *reader, struct bytes *ret_text)
{
    return etf_read_binary(reader, ret_text) == 0 &&
           ret_text->size <= SPAN_TEXT_SIZE_MAX;
}

static bool read_trace_id(struct etf_reader *reader, struct trace_id *ret_id)
{
    struct bytes text;

    return read_text(reader, &text) && trace_id_read(text, ret_id);
}

static bool read_span_id(struct etf_reader *reader, uint64_t *ret_id)
{
    struct bytes text;

    return read_text(reader, &text) && span_id_read(text, ret_id);
}

static bool read_time(struct etf_reader *reader, uint64_t *ret_us)
{
    return etf_read_u64(reader, ret_us) == 0 && *ret_us < TIME_US_MAX;
}

static bool read_kind(struct etf_reader *reader, struct span *span)
{
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        if (etf_take_atom(reader, kinds[i])) {
            span->kind = (enum span_kind)i;
            return true;
        }
    }
    return false;
}

static bool read_attribute(struct etf_reader *reader, struct span *span)
{
    struct span_attribute attribute = {.is_number = false};

    if (etf_read_atom(reader, &attribute.key) != 0) {
        return false;
    }
    for (size_t i = 0; i < span->attribute_count; i++) {
        if (bytes_equal(span->attributes[i].key, attribute.key)) {
            return false;
        }
    }
    attribute.is_number = etf_read_u64(reader, &attribute.number) == 0;
    if (attribute.is_number ? attribute.number > INT64_MAX
                            : !read_text(reader, &attribute.text)) {
        return false;
    }
    add_attribute(span, attribute);
    return true;
}

static bool read_attributes(struct etf_reader *reader, struct span *span)
{
    uint32_t pairs = 0;
    bool is_valid =
        etf_read_map(reader, &pairs) == 0 && pairs <= SPAN_ATTRIBUTES_MAX;

    span->attribute_count = 0;
    for (uint32_t i = 0; is_valid && i < pairs; i++) {
        is_valid = read_attribute(reader, span);
    }
    return is_valid;
}

static bool read_link(struct etf_reader *reader, struct span_link *link)
{
    uint32_t pairs = 0;
    bool is_valid = etf_read_map(reader, &pairs) == 0;

    *link = (struct span_link){.span = 0};
    for (uint32_t i = 0; is_valid && i < pairs; i++) {
        if (etf_take_atom(reader, "trace_id")) {
            is_valid = read_trace_id(reader, &link->trace);
        } else if (etf_take_atom(reader, "span_id")) {
            is_valid = read_span_id(reader, &link->span);
        } else {
            is_valid = etf_take_atom(reader, "relation") &&
                       etf_read_atom(reader, &link->relation) == 0;
        }
    }
    return is_valid && trace_id_is_set(link->trace) && link->span != 0 &&
           link->relation.size > 0;
}

static bool read_links(struct etf_reader *reader, struct span *span)
{
    struct etf_list list;
    bool has_more = false;
    int rv = etf_list_begin(reader, &list);

    span->link_count = 0;
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        if (span->link_count == SPAN_LINKS_MAX ||
            !read_link(&list.element, &span->links[span->link_count++])) {
            return false;
        }
    }
    return rv == 0;
}

/* Reads the keys that only some spans have. */
static bool read_optional(struct etf_reader *reader, struct bytes key,
                          struct span *span, struct bytes *type)
{
    if (bytes_is(key, "error")) {
        return read_text(reader, &span->error);
    }
    if (bytes_is(key, "sandbox")) {
        return read_text(reader, &span->sandbox);
    }
    if (bytes_is(key, "links")) {
        return read_links(reader, span);
    }
    if (bytes_is(key, "copy")) {
        return etf_read_bool(reader, &span->is_copy) == 0;
    }
    if (bytes_is(key, "operation_id")) {
        return read_text(reader, &span->operation);
    }
    if (bytes_is(key, "metadata")) {
        return etf_read_raw(reader, &span->metadata) == 0;
    }
    if (bytes_is(key, "type") && etf_read_atom(reader, type) == 0) {
        return true;
    }
    return etf_skip(reader) == 0;
}

static bool read_pair(struct etf_reader *reader, struct span *span,
                      struct bytes *type)
{
    struct bytes key;

    if (etf_read_atom(reader, &key) != 0) {
        return false;
    }
    if (bytes_is(key, "name")) {
        return read_text(reader, &span->name);
    }
    if (bytes_is(key, "kind")) {
        return read_kind(reader, span);
    }
    if (bytes_is(key, "trace_id")) {
        return read_trace_id(reader, &span->trace);
    }
    if (bytes_is(key, "span_id")) {
        return read_span_id(reader, &span->id);
    }
    if (bytes_is(key, "parent_id")) {
        return etf_take_atom(reader, "undefined") ||
               read_span_id(reader, &span->parent);
    }
    if (bytes_is(key, "node")) {
        return etf_read_atom(reader, &span->node) == 0;
    }
    if (bytes_is(key, "timestamp")) {
        return read_time(reader, &span->start_us);
    }
    if (bytes_is(key, "duration")) {
        return read_time(reader, &span->duration_us);
    }
    if (bytes_is(key, "attributes")) {
        return read_attributes(reader, span);
    }
    return read_optional(reader, key, span, type);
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
    struct etf_reader reader = etf_reader_of(raw);
    struct span span = {.id = 0};
    struct bytes type = bytes_of(NULL, 0);
    uint32_t pairs = 0;
    bool is_valid = etf_read_map(&reader, &pairs) == 0;

    for (uint32_t i = 0; is_valid && i < pairs; i++) {
        is_valid = read_pair(&reader, &span, &type);
    }
    if (!is_valid || !trace_id_is_set(span.trace) || span.id == 0 ||
        span.name.size == 0 || span.node.size == 0) {
        return ERR_MALFORMED;
    }
    if (span.kind != SPAN_EVENT) {
        span.operation = bytes_of(NULL, 0);
        span.metadata = bytes_of(NULL, 0);
    } else if (span.operation.size == 0 || span.metadata.size == 0 ||
               span_check_metadata(span.metadata, seed) != 0) {
        return ERR_MALFORMED;
    }
    span.is_type_atom = bytes_equal(type, span.name);
    *ret_span = span;
    return 0;
}
