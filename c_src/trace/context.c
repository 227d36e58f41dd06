/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/context.h"

#include "base/ascii.h"
#include "base/map.h"
#include "base/rng.h"
#include "etf/reader.h"

enum {
    WORD_DIGITS = 16,
    TRACE_AT = 3,
    SPAN_AT = TRACE_AT + 2 * WORD_DIGITS + 1,
    FLAGS_AT = SPAN_AT + WORD_DIGITS + 1,
    VERSION_INVALID = 0xff,
    FLAG_SAMPLED = 1,
};

static bool read_hex(const uint8_t *text, size_t size, uint64_t *ret_value)
{
    uint64_t value = 0;

    for (size_t i = 0; i < size; i++) {
        unsigned lower = text[i] | 0x20U;

        if (text[i] >= '0' && text[i] <= '9') {
            value = value << 4 | (unsigned)(text[i] - '0');
        } else if (lower >= 'a' && lower <= 'f') {
            value = value << 4 | (lower - 'a' + 10);
        } else {
            return false;
        }
    }
    *ret_value = value;
    return true;
}

bool trace_id_read(struct bytes text, struct trace_id *ret_id)
{
    struct trace_id id;

    if (text.size != (size_t)2 * WORD_DIGITS ||
        !read_hex(text.data, WORD_DIGITS, &id.high) ||
        !read_hex(text.data + WORD_DIGITS, WORD_DIGITS, &id.low) ||
        !trace_id_is_set(id)) {
        return false;
    }
    *ret_id = id;
    return true;
}

bool span_id_read(struct bytes text, uint64_t *ret_id)
{
    uint64_t id;

    if (text.size != WORD_DIGITS || !read_hex(text.data, WORD_DIGITS, &id) ||
        id == 0) {
        return false;
    }
    *ret_id = id;
    return true;
}

bool traceparent_read(struct bytes text, struct trace_context *ret_context)
{
    struct trace_context context;
    uint64_t version;
    uint64_t flags;

    while (text.size > 0 && ascii_is_space(text.data[0])) {
        text = bytes_of(text.data + 1, text.size - 1);
    }
    while (text.size > 0 && ascii_is_space(text.data[text.size - 1])) {
        text.size--;
    }
    if (text.size < TRACEPARENT_SIZE || text.data[TRACE_AT - 1] != '-' ||
        text.data[SPAN_AT - 1] != '-' || text.data[FLAGS_AT - 1] != '-' ||
        !read_hex(text.data, 2, &version) || version == VERSION_INVALID ||
        !trace_id_read(bytes_of(text.data + TRACE_AT, SPAN_AT - TRACE_AT - 1),
                       &context.trace) ||
        !span_id_read(bytes_of(text.data + SPAN_AT, WORD_DIGITS),
                      &context.span) ||
        !read_hex(text.data + FLAGS_AT, 2, &flags)) {
        return false;
    }
    /* Later versions may add fields. */
    if (text.size > TRACEPARENT_SIZE &&
        (version == 0 || text.data[TRACEPARENT_SIZE] != '-')) {
        return false;
    }
    context.is_sampled = (flags & FLAG_SAMPLED) != 0;
    *ret_context = context;
    return true;
}

bool traceparent_read_pair(struct bytes raw, struct trace_context *ret_context)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_list list;
    struct bytes text;

    if (!etf_take_atom(&reader, "traceparent")) {
        return false;
    }
    if (etf_read_binary(&reader, &text) == 0) {
        return traceparent_read(text, ret_context);
    }
    return etf_list_begin(&reader, &list) == 0 && list.is_string &&
           traceparent_read(list.string, ret_context);
}

static void put_hex(char *text, uint64_t value)
{
    for (size_t i = WORD_DIGITS; i > 0; i--) {
        text[i - 1] = "0123456789abcdef"[value & 0xf];
        value >>= 4;
    }
}

struct trace_text trace_id_text(struct trace_id id)
{
    struct trace_text result = {.text = ""};

    put_hex(result.text, id.high);
    put_hex(result.text + WORD_DIGITS, id.low);
    return result;
}

struct trace_text span_id_text(uint64_t id)
{
    struct trace_text result = {.text = ""};

    put_hex(result.text, id);
    return result;
}

struct trace_text traceparent_text(const struct trace_context *context)
{
    struct trace_text result = {
        .text = "00-00000000000000000000000000000000-0000000000000000-00"};

    put_hex(result.text + TRACE_AT, context->trace.high);
    put_hex(result.text + TRACE_AT + WORD_DIGITS, context->trace.low);
    put_hex(result.text + SPAN_AT, context->span);
    result.text[FLAGS_AT + 1] = context->is_sampled ? '1' : '0';
    return result;
}

struct trace_id trace_id_derive(uint64_t a, uint64_t b, struct bytes name)
{
    const uint64_t high[2] = {a, b};
    const uint64_t low[2] = {~a, b};

    return (struct trace_id){.high = map_hash(high, name),
                             .low = map_hash(low, name) | 1};
}

uint64_t span_id_derive(uint64_t base, uint64_t number)
{
    struct rng rng;

    rng_init(&rng, base + number);
    return rng_next(&rng) | 1;
}
