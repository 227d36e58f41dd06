/* SPDX-License-Identifier: Apache-2.0
 * Sends the spans of this member and its workers to a collector, by OTLP over
 * HTTP. One request is under way while the next is written, a little at each
 * tick. The rings are the queue: what leaves them unread is lost, and counted.
 *
 * A member sends once a second, and tries each request up to six times. */
#include "base/err.h"
#include "io/sys.h"
#include "node/shared/metric_read.h"
#include "node/tracing/collector.h"
#include "node/tracing/internal.h"

enum {
    TICK_SPANS_MAX = 256,
    TICK_SIZE_MAX = 128 * 1024,
    BATCH_SIZE_MAX = 512 * 1024,
    BATCH_MS = 1000,
    ATTEMPTS_MAX = 6,
    RETRY_MS = 1000, /* before the second attempt; then doubled */
    RETRY_AFTER_S_MAX = 300,
    QUIET_MS = 60000,
    CLOSE_MS = 500,
};

/* --- Start ---------------------------------------------------------------- */

/* Creates no sender if `ret_sender` is NULL. */
static int open_collector(const struct settings *settings,
                          struct sender **ret_sender, struct buf *error)
{
    struct collector collector;
    struct buf problem;
    int rv;

    buf_init(&problem, SETTINGS_ERROR_SIZE_MAX);
    rv = collector_read(settings, &collector, &problem);
    if (rv == 0 && ret_sender != NULL && collector.url.size > 0) {
        rv = sender_new(&collector.config, ret_sender, &problem);
    }
    /* The variables may be meant for another program, so they don't keep a
     * member from starting. */
    if (rv != 0 && collector.is_from_environment) {
        if (ret_sender != NULL) {
            log_line(LOG_WARN, "trace_export_unusable", "reason=\"%.*s\"",
                     (int)problem.size, (const char *)problem.data);
        }
        rv = 0;
    } else if (rv != 0) {
        buf_printf(error, "trace_export_url: ");
        buf_put_bytes(error, buf_bytes(&problem));
    } else if (ret_sender != NULL && *ret_sender != NULL) {
        log_line(LOG_INFO, "trace_export_on", "from=%s",
                 collector.is_from_environment ? "environment" : "settings");
        if (collector.is_other_protocol) {
            log_line(LOG_WARN, "trace_protocol_ignored", "reason=\"%s\"",
                     "OTEL_EXPORTER_OTLP_PROTOCOL is ignored: spans are sent "
                     "as http/json, not as http/protobuf. If the collector "
                     "accepts JSON, set trace_export_url to it; otherwise to "
                     "one that does, or to off");
        }
    }
    collector_close(&collector);
    buf_close(&problem);
    return rv == 0 ? 0 : ERR_BADARG;
}

int tracing_check(const struct settings *settings, struct buf *error)
{
    return settings->trace_buffer_size == 0
               ? 0
               : open_collector(settings, NULL, error);
}

int tracing_start(struct node *node, struct buf *error)
{
    struct exporter *exporter = &node->tracing->exporter;
    struct buf resource;
    bool is_valid;
    int rv;

    buf_init(&resource, OTLP_RESOURCE_SIZE_MAX);
    is_valid = collector_put_resource(&resource);
    otlp_init(&exporter->batch, buf_bytes(&resource), BATCH_SIZE_MAX);
    buf_close(&resource);
    buf_init(&exporter->request, 0);
    rv = spans_are_on(node)
             ? open_collector(node->settings, &exporter->sender, error)
             : 0;
    if (!is_valid && exporter->sender != NULL) {
        log_line(
            LOG_WARN, "trace_resource_invalid", "reason=\"%s\"",
            "OTEL_RESOURCE_ATTRIBUTES must be NAME=VALUE,... of at most 8 KiB");
    }
    return rv;
}

/* A worker has given the span to its application's OpenTelemetry SDK. */
static bool has_other_exporter(const struct span *span)
{
    for (size_t i = 0; i < span->attribute_count; i++) {
        if (bytes_is(span->attributes[i].key, "exporter")) {
            return true;
        }
    }
    return false;
}

/* --- Requests ------------------------------------------------------------- */

static void fill(struct node *node, struct exporter *exporter)
{
    struct otlp_batch *batch = &exporter->batch;
    size_t size_max =
        size_min(batch->json.size + TICK_SIZE_MAX, BATCH_SIZE_MAX);

    if (batch->count == 0) {
        exporter->batch_due_ms = node->now_ms + BATCH_MS;
    }
    for (int i = 0; i < TICK_SPANS_MAX && batch->json.size < size_max; i++) {
        const struct span_slot *slot = tracing_next(node, &exporter->cursor);
        struct span span;

        if (slot == NULL) {
            return;
        }
        if (span_read_term(span_slot_term(slot), rng_next(&node->rng), &span) !=
                0 ||
            (!has_other_exporter(&span) && otlp_add(batch, &span) != 0)) {
            exporter->lost++;
        }
    }
}

static void attempt(struct exporter *exporter)
{
    exporter->attempts++;
    exporter->is_sending =
        sender_send(exporter->sender, buf_bytes(&exporter->request)) == 0;
    if (!exporter->is_sending) {
        exporter->lost += exporter->request_count;
        exporter->request_count = 0;
    }
}

static void send_batch(struct exporter *exporter)
{
    exporter->request_count = exporter->batch.count;
    exporter->attempts = 0;
    otlp_take(&exporter->batch, &exporter->request);
    attempt(exporter);
}

/* The statuses that OTLP allows to retry; 0 is no answer. */
static bool may_retry(uint32_t status)
{
    return status == 0 || status == 429 || (status >= 502 && status <= 504);
}

/* OTLP forbids a retry after a partial success. */
static void count_delivered(const struct node *node, struct exporter *exporter,
                            uint64_t claimed)
{
    size_t rejected = size_min(claimed, exporter->request_count);

    if (rejected > 0 && node->now_ms >= exporter->quiet_until_ms) {
        log_line(LOG_WARN, "trace_export_rejected", "rejected=%zu sent=%u",
                 rejected, (unsigned)exporter->request_count);
        exporter->quiet_until_ms = node->now_ms + QUIET_MS;
    }
    exporter->exported += exporter->request_count - rejected;
    exporter->lost += rejected;
    exporter->request_count = 0;
}

static void end_attempt(struct node *node, struct exporter *exporter,
                        const struct sender_state *state)
{
    uint64_t wait_ms = (uint64_t)RETRY_MS << (exporter->attempts - 1);
    uint64_t asked_ms =
        size_min(state->retry_after_s, RETRY_AFTER_S_MAX) * 1000;

    if (state->is_failing && !exporter->is_failing) {
        log_line(LOG_WARN, "trace_export_failing", "reason=\"%s\"",
                 state->error);
    } else if (!state->is_failing && exporter->is_failing) {
        log_line(LOG_INFO, "trace_export_works", "lost=%llu",
                 (unsigned long long)exporter->lost + exporter->cursor.missed);
    }
    exporter->is_failing = state->is_failing;
    exporter->is_sending = false;
    if (!state->is_failing) {
        count_delivered(node, exporter, state->rejected);
        return;
    }
    wait_ms += rng_next(&node->rng) % (wait_ms / 4);
    exporter->next_ms =
        node->now_ms + (asked_ms > wait_ms ? asked_ms : wait_ms);
    if (!may_retry(state->status) || exporter->attempts == ATTEMPTS_MAX) {
        exporter->lost += exporter->request_count;
        exporter->request_count = 0;
    }
}

void export_tick(struct node *node)
{
    struct exporter *exporter = &node->tracing->exporter;
    struct sender_state state;

    if (exporter->sender == NULL) {
        return;
    }
    fill(node, exporter);
    if (exporter->is_sending) {
        sender_get_state(exporter->sender, &state);
        if (state.queued > 0) {
            return;
        }
        end_attempt(node, exporter, &state);
    }
    if (node->now_ms < exporter->next_ms) {
        return;
    }
    if (exporter->request_count > 0) {
        attempt(exporter);
    } else if (exporter->batch.count > 0 &&
               (node->now_ms >= exporter->batch_due_ms ||
                exporter->batch.json.size >= BATCH_SIZE_MAX)) {
        send_batch(exporter);
    }
}

/* The last spans show the handovers of a member that stops. */
void export_close(struct node *node)
{
    struct exporter *exporter = &node->tracing->exporter;

    if (exporter->sender != NULL && !exporter->is_failing) {
        for (int i = 0; i < BATCH_SIZE_MAX / TICK_SIZE_MAX; i++) {
            fill(node, exporter);
        }
        if (exporter->batch.count > 0) {
            send_batch(exporter);
        }
        sender_flush(exporter->sender, CLOSE_MS);
    }
    sender_free(exporter->sender);
    exporter->sender = NULL;
    otlp_close(&exporter->batch);
    buf_close(&exporter->request);
}

/* --- Metrics -------------------------------------------------------------- */

METRIC_READ(exported, node->tracing->exporter.exported)
METRIC_READ(lost, node->tracing->exporter.lost +
                      node->tracing->exporter.cursor.missed)

const struct metric export_metrics[] = {
    {"quorate_spans_exported_total", METRIC_COUNTER, METRIC_COUNT,
     "Spans that this member has delivered to the collector.",
     .read = read_exported},
    {"quorate_spans_export_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Spans that the collector refused, or that were replaced by newer ones "
     "before they could be delivered.",
     .read = read_lost},
    {0},
};
