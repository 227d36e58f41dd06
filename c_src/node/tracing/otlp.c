/* SPDX-License-Identifier: Apache-2.0 */
#include "node/tracing/otlp.h"

#include "base/ensure.h"
#include "base/version.h"

#include "json/json.h"
#include <inttypes.h>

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
static void begin_resource(struct buf *json, const char *service,
                           struct bytes node)
{
    put(json, "{\"resource\":{\"attributes\":[");
    put_text(json, "service.name", bytes_of_string(service));
    put_text(json, "service.instance.id", node);
    put(json, "]},\"scopeSpans\":[{\"scope\":{\"name\":\"quorate\","
              "\"version\":\"" QUORATE_VERSION "\"},\"spans\":[");
}

void otlp_init(struct otlp_batch *batch, const char *service, size_t size_max)
{
    batch->service = service;
    batch->count = 0;
    buf_init(&batch->json, size_max + OTLP_SPAN_SIZE_MAX + sizeof(END));
    buf_init(&batch->node, SPAN_TEXT_SIZE_MAX);
    buf_init(&batch->piece, OTLP_SPAN_SIZE_MAX);
}

void otlp_close(struct otlp_batch *batch)
{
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
        begin_resource(piece, batch->service, span->node);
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
