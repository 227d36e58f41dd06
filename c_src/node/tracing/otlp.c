/* SPDX-License-Identifier: Apache-2.0 */
#include "node/tracing/otlp.h"

#include "base/ensure.h"
#include "base/version.h"
#include "settings/text.h"
#include "settings/value.h"

#include "json/json.h"
#include <inttypes.h>

#define INSTANCE        "service.instance.id"
#define END_OF_RESOURCE "]}]}"
#define END             END_OF_RESOURCE "]}"

enum { KIND_INTERNAL = 1, KIND_SERVER = 2, KIND_CLIENT = 3, STATUS_ERROR = 2 };

static void put(struct buf *json, const char *text)
{
    buf_put_bytes(json, bytes_of_string(text));
}

/* Appends a comma, unless an array has just begun. */
static void begin_element(struct buf *json)
{
    if (json->size > 0 && json->data[json->size - 1] != '[') {
        buf_put_u8(json, ',');
    }
}

static void begin_attribute(struct buf *json, struct bytes key)
{
    begin_element(json);
    put(json, "{\"key\":");
    json_put_string(json, key);
}

static void put_string_value(struct buf *json, struct bytes text)
{
    put(json, ",\"value\":{\"stringValue\":");
    json_put_string(json, text);
    put(json, "}}");
}

/* An empty text adds no attribute. */
static void put_text(struct buf *json, const char *key, struct bytes text)
{
    if (text.size > 0) {
        begin_attribute(json, bytes_of_string(key));
        put_string_value(json, text);
    }
}

static void put_attribute(struct buf *json,
                          const struct span_attribute *attribute)
{
    begin_attribute(json, attribute->key);
    if (attribute->is_number) {
        buf_printf(json, ",\"value\":{\"intValue\":\"%" PRIu64 "\"}}",
                   attribute->number);
    } else {
        put_string_value(json, attribute->text);
    }
}

static void put_metadata(struct buf *json, struct bytes raw)
{
    struct buf text;

    buf_init(&text, OTLP_SPAN_SIZE_MAX);
    if (raw.size > 0 && json_put_term(&text, raw) == 0) {
        put_text(json, "metadata", buf_bytes(&text));
    }
    buf_close(&text);
}

static void put_ids(struct buf *json, struct trace_id trace, uint64_t span)
{
    buf_printf(json, "{\"traceId\":\"%s\",\"spanId\":\"%s\"",
               trace_id_text(trace).text, span_id_text(span).text);
}

static void put_links(struct buf *json, const struct span *span)
{
    put(json, ",\"links\":[");
    for (size_t i = 0; i < span->link_count; i++) {
        begin_element(json);
        put_ids(json, span->links[i].trace, span->links[i].span);
        put(json, ",\"attributes\":[");
        put_text(json, "relation", span->links[i].relation);
        put(json, "]}");
    }
    put(json, "]");
}

static int kind_of(const struct span *span)
{
    if (span->kind == SPAN_SERVER) {
        return KIND_SERVER;
    }
    return span->kind == SPAN_CLIENT ? KIND_CLIENT : KIND_INTERNAL;
}

static void put_span(struct buf *json, const struct span *span)
{
    put_ids(json, span->trace, span->id);
    if (span->parent != 0) {
        buf_printf(json, ",\"parentSpanId\":\"%s\"",
                   span_id_text(span->parent).text);
    }
    put(json, ",\"name\":");
    json_put_string(json, span->name);
    buf_printf(json,
               ",\"kind\":%d,\"startTimeUnixNano\":\"%" PRIu64
               "\",\"endTimeUnixNano\":\"%" PRIu64 "\",\"attributes\":[",
               kind_of(span), span->start_us * 1000,
               (span->start_us + span->duration_us) * 1000);
    put_text(json, "sandbox", span->sandbox);
    put_text(json, "operation_id", span->operation);
    put_metadata(json, span->metadata);
    for (size_t i = 0; i < span->attribute_count; i++) {
        put_attribute(json, &span->attributes[i]);
    }
    put(json, "]");
    if (span->link_count > 0) {
        put_links(json, span);
    }
    if (span->error.size > 0) {
        buf_printf(json, ",\"status\":{\"code\":%d,\"message\":", STATUS_ERROR);
        json_put_string(json, span->error);
        put(json, "}");
    }
    put(json, "}");
}

/* Each node is a resource. */
static void begin_resource(struct buf *json, const struct otlp_batch *batch,
                           struct bytes node)
{
    put(json, "{\"resource\":{\"attributes\":[");
    buf_put_bytes(json, buf_bytes(&batch->resource));
    put_text(json, batch->node_key, node);
    put(json, "]},\"scopeSpans\":[{\"scope\":{\"name\":\"quorate\","
              "\"version\":\"");
    put(json, version_release);
    put(json, "\"},\"spans\":[");
}

static struct bytes take_string(struct bytes *rest)
{
    struct bytes text = bytes_of(
        rest->data,
        rest->size == 0 ? 0 : strnlen((const char *)rest->data, rest->size));

    *rest = text_from(*rest, size_min(text.size + 1, rest->size));
    return text;
}

static bool has_name(struct bytes resource, struct bytes name)
{
    while (resource.size > 0) {
        if (bytes_equal(take_string(&resource), name)) {
            return true;
        }
        (void)take_string(&resource);
    }
    return false;
}

void otlp_init(struct otlp_batch *batch, struct bytes resource, size_t size_max)
{
    batch->node_key = has_name(resource, bytes_of_string(INSTANCE))
                          ? "quorate.node"
                          : INSTANCE;
    buf_init(&batch->resource, OTLP_SPAN_SIZE_MAX);
    while (resource.size > 0) {
        struct bytes name = take_string(&resource);
        struct bytes value = take_string(&resource);

        if (!has_name(resource, name)) {
            begin_attribute(&batch->resource, name);
            put_string_value(&batch->resource, value);
        }
    }
    if (buf_error(&batch->resource) != 0) {
        buf_clear(&batch->resource);
    }
    batch->count = 0;
    buf_init(&batch->json, size_max + OTLP_SPAN_SIZE_MAX + sizeof(END));
    buf_init(&batch->node, SPAN_TEXT_SIZE_MAX);
    buf_init(&batch->piece, OTLP_SPAN_SIZE_MAX);
}

void otlp_close(struct otlp_batch *batch)
{
    buf_close(&batch->resource);
    buf_close(&batch->json);
    buf_close(&batch->node);
    buf_close(&batch->piece);
}

int otlp_add(struct otlp_batch *batch, const struct span *span)
{
    struct buf *piece = &batch->piece;
    int rv;

    buf_clear(piece);
    if (batch->count == 0 || buf_error(&batch->node) != 0 ||
        !bytes_equal(span->node, buf_bytes(&batch->node))) {
        put(piece,
            batch->count == 0 ? "{\"resourceSpans\":[" : END_OF_RESOURCE ",");
        begin_resource(piece, batch, span->node);
    } else {
        put(piece, ",");
    }
    put_span(piece, span);
    rv = buf_error(piece);
    /* With space for the end, so that otlp_take() can't fail. */
    if (rv == 0 &&
        buf_reserve(&batch->json, piece->size + sizeof(END)) == NULL) {
        rv = buf_error(&batch->json);
        batch->json.error = 0; /* nothing was written */
    }
    if (rv == 0) {
        buf_put_bytes(&batch->json, buf_bytes(piece));
        batch->count++;
        buf_clear(&batch->node);
        buf_put_bytes(&batch->node, span->node);
    }
    return rv;
}

void otlp_take(struct otlp_batch *batch, struct buf *request)
{
    struct buf spare = *request;

    ensure(batch->count > 0);
    put(&batch->json, END);
    spare.size_max = batch->json.size_max;
    *request = batch->json;
    batch->json = spare;
    buf_clear(&batch->json);
    batch->count = 0;
}

/* The key can't match inside `errorMessage`, where quotes are escaped. The
 * number may be a string. */
uint64_t otlp_count_rejected(struct bytes answer)
{
    static const char *const keys[] = {"\"rejectedSpans\"",
                                       "\"rejected_spans\""};
    struct buf no_text;
    uint64_t count = 0;

    buf_init(&no_text, 0);
    for (size_t i = 0; answer.size > 0 && i < 2; i++) {
        const uint8_t *key =
            memmem(answer.data, answer.size, keys[i], strlen(keys[i]));
        struct bytes rest = text_trimmed(text_from(
            answer, key == NULL
                        ? answer.size
                        : (size_t)(key - answer.data) + strlen(keys[i])));

        rest.size = text_find(rest, ",}");
        if (text_begins(rest, ":") &&
            value_number(text_unquoted(text_trimmed(text_from(rest, 1))), 0,
                         UINT64_MAX, &count, &no_text) == 0) {
            break;
        }
    }
    return count;
}
