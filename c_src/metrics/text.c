/* SPDX-License-Identifier: Apache-2.0
 * Writes the text format of Prometheus, version 0.0.4:
 *
 *   # HELP quorate_links_up How many links are up.
 *   # TYPE quorate_links_up gauge
 *   quorate_links_up 5
 *
 * Fractions are written from integers, so that nothing is rounded. */
#include "base/ensure.h"
#include "etf/utf8.h"
#include "metrics/metrics.h"
#include "metrics/values.h"

static const char *const kind_names[] = {
    [METRIC_COUNTER] = "counter",
    [METRIC_GAUGE] = "gauge",
    [METRIC_HISTOGRAM] = "histogram",
};

static void put_text(struct buf *text, const char *string)
{
    buf_put_bytes(text, bytes_of_string(string));
}

static void put_u64(struct buf *text, uint64_t value)
{
    char digits[20];
    size_t at = sizeof(digits);

    do {
        digits[--at] = (char)('0' + value % 10);
        value /= 10;
    } while (value != 0);
    buf_put(text, digits + at, sizeof(digits) - at);
}

/* Writes value / 10^places, without trailing zeros. */
static void put_fraction(struct buf *text, uint64_t value, size_t places)
{
    static const uint64_t scales[] = {1, 10, 100, 1000, 10000, 100000, 1000000};
    char digits[8];
    size_t size = places;
    uint64_t rest;

    ensure(places < sizeof(scales) / sizeof(scales[0]));
    put_u64(text, value / scales[places]);
    rest = value % scales[places];
    if (rest == 0) {
        return;
    }
    for (size_t i = places; i > 0; i--) {
        digits[i - 1] = (char)('0' + rest % 10);
        rest /= 10;
    }
    while (digits[size - 1] == '0') {
        size--;
    }
    buf_put_u8(text, '.');
    buf_put(text, digits, size);
}

static void put_number(struct buf *text, enum metric_unit unit, uint64_t value)
{
    switch (unit) {
    case METRIC_COUNT:
    case METRIC_BYTES:
    case METRIC_SECONDS:
        put_u64(text, value);
        return;
    case METRIC_MILLISECONDS:
    case METRIC_PERMILLE:
        put_fraction(text, value, 3);
        return;
    case METRIC_MICROSECONDS:
        put_fraction(text, value, 6);
        return;
    }
    ensure_unreachable();
}

/* --- Escapes -------------------------------------------------------------- */

/* Returns the size of the first character in bytes; 0: invalid UTF-8. */
static size_t character_size(struct bytes rest)
{
    size_t chars;

    for (size_t size = 1; size <= 4 && size <= rest.size; size++) {
        if (utf8_count(bytes_of(rest.data, size), &chars) == 0) {
            return size;
        }
    }
    return 0;
}

/* Replaces invalid UTF-8 and control characters. Prometheus drops a whole
 * answer with invalid UTF-8, and stops reading at a zero byte. */
static void put_escaped(struct buf *text, struct bytes value, bool is_label)
{
    for (size_t at = 0; at < value.size;) {
        uint8_t c = value.data[at];
        size_t size =
            character_size(bytes_of(value.data + at, value.size - at));

        if (c == '\n') {
            put_text(text, "\\n");
        } else if (c == '\\' || (c == '"' && is_label)) {
            buf_put_u8(text, '\\');
            buf_put_u8(text, c);
        } else if (size == 0 || c < ' ' || c == 0x7f) {
            put_text(text, "\xef\xbf\xbd"); /* the replacement character */
        } else {
            buf_put(text, value.data + at, size);
        }
        at += size == 0 ? 1 : size;
    }
}

/* --- Samples -------------------------------------------------------------- */

static void put_label(struct buf *text, char before, const char *name,
                      struct bytes value)
{
    buf_put_u8(text, (uint8_t)before);
    put_text(text, name);
    put_text(text, "=\"");
    put_escaped(text, value, true);
    buf_put_u8(text, '"');
}

/* Writes the bound of a bucket; UINT64_MAX: no bound. */
static void put_bound(struct buf *text, char before, uint64_t bound_us)
{
    buf_put_u8(text, (uint8_t)before);
    put_text(text, "le=\"");
    if (bound_us == UINT64_MAX) {
        put_text(text, "+Inf");
    } else {
        put_fraction(text, bound_us, 6);
    }
    buf_put_u8(text, '"');
}

/* Writes a line up to the value. `bound_us` 0: not a bucket. */
static void put_series(const struct metric_values *values, const char *suffix,
                       const struct bytes *labels, uint64_t bound_us)
{
    const struct metric *metric = values->metric;
    struct buf *text = values->text;
    char before = '{';

    put_text(text, metric->name);
    put_text(text, suffix);
    for (size_t i = 0; i < METRIC_LABELS_MAX && metric->labels[i] != NULL;
         i++) {
        ensure(labels != NULL);
        put_label(text, before, metric->labels[i], labels[i]);
        before = ',';
    }
    if (bound_us != 0) {
        put_bound(text, before, bound_us);
        before = ',';
    }
    put_text(text, before == '{' ? " " : "} ");
}

void metric_labelled(struct metric_values *values, const struct bytes *labels,
                     uint64_t value)
{
    ensure(values->metric->kind != METRIC_HISTOGRAM);
    values->is_known = true;
    values->sum += value;
    if (values->text != NULL) {
        put_series(values, "", labels, 0);
        put_number(values->text, values->metric->unit, value);
        buf_put_u8(values->text, '\n');
    }
}

void metric_value(struct metric_values *values, uint64_t value)
{
    metric_labelled(values, NULL, value);
}

static void put_buckets(const struct metric_values *values,
                        const struct bytes *labels,
                        const struct histogram *histogram,
                        const uint64_t *counts)
{
    size_t last = histogram_buckets(histogram->scale);
    uint64_t below = 0;

    for (size_t i = 0; i <= last; i++) {
        below += counts[i];
        put_series(values, "_bucket", labels,
                   i < last ? histogram_bound_us(histogram->scale, i)
                            : UINT64_MAX);
        put_u64(values->text, below);
        buf_put_u8(values->text, '\n');
    }
}

void metric_histogram(struct metric_values *values, const struct bytes *labels,
                      const struct histogram *histogram)
{
    uint64_t sum_us =
        atomic_load_explicit(&histogram->sum_us, memory_order_relaxed);
    uint64_t counts[HISTOGRAM_BUCKETS_MAX];
    uint64_t count = 0;

    ensure(values->metric->kind == METRIC_HISTOGRAM);
    values->is_known = true;
    /* Read once, so that the buckets match their sum. */
    for (size_t i = 0; i < HISTOGRAM_BUCKETS_MAX; i++) {
        counts[i] =
            atomic_load_explicit(&histogram->counts[i], memory_order_relaxed);
        count += counts[i];
    }
    values->sum += count;
    values->sum_us += sum_us;
    if (values->text != NULL) {
        put_buckets(values, labels, histogram, counts);
        put_series(values, "_sum", labels, 0);
        put_fraction(values->text, sum_us, 6);
        buf_put_u8(values->text, '\n');
        put_series(values, "_count", labels, 0);
        put_u64(values->text, count);
        buf_put_u8(values->text, '\n');
    }
}

static void put_metric(const struct metric *metric, const void *source,
                       struct buf *text)
{
    struct metric_values values = {.metric = metric, .text = text};
    size_t begin = text->size;

    put_text(text, "# HELP ");
    put_text(text, metric->name);
    buf_put_u8(text, ' ');
    put_escaped(text, bytes_of_string(metric->help), false);
    put_text(text, "\n# TYPE ");
    put_text(text, metric->name);
    buf_put_u8(text, ' ');
    put_text(text, kind_names[metric->kind]);
    buf_put_u8(text, '\n');
    metric->read(source, &values);
    if (!values.is_known && buf_error(text) == 0) {
        buf_truncate(text, begin);
    }
}

void metrics_put_text(metrics_parts parts, const void *source, struct buf *text)
{
    for (size_t i = 0; parts[i] != NULL; i++) {
        for (const struct metric *row = parts[i]; row->name != NULL; row++) {
            put_metric(row, source, text);
        }
    }
}
