/* SPDX-License-Identifier: Apache-2.0
 * `quorate worker cordon`, `uncordon`, `drain` and `label`: what a person wants
 * of a worker. Nothing goes to standard output. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"

#include <stdio.h>
#include <string.h>

enum { MARGIN_MAX_MS = 1000 };

/* Begins {quorate, Function, [Worker, ...]}. */
static void begin_call(struct buf *out, const struct options *options,
                       const char *function, uint32_t arity)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, function);
    etf_put_list(out, arity);
    etf_put_string_binary(out, options->local.words[0]);
}

static void put_cordon(struct buf *out, const struct options *options)
{
    begin_call(out, options, "cordon", 1);
    etf_put_nil(out);
}

static void put_uncordon(struct buf *out, const struct options *options)
{
    begin_call(out, options, "uncordon", 1);
    etf_put_nil(out);
}

static void put_drain(struct buf *out, const struct options *options)
{
    /* The member's time ends first, so that its answer names what is left. */
    uint32_t margin_ms = options->timeout_ms / 10;

    margin_ms = margin_ms < MARGIN_MAX_MS ? margin_ms : MARGIN_MAX_MS;
    begin_call(out, options, "drain", 2);
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms - margin_ms);
    etf_put_nil(out);
}

static bool is_row_of(struct bytes row, const char *worker)
{
    struct bytes name;
    struct etf_reader reader;

    if (fields_find(row, "name", &name) != 0) {
        return false;
    }
    reader = etf_reader_of(name);
    return etf_take_atom(&reader, worker);
}

static uint64_t count_left(const struct options *options, struct bytes workers)
{
    struct etf_reader reader = etf_reader_of(workers);
    struct etf_list rows;
    struct bytes row;
    bool has_more = false;

    if (etf_list_begin(&reader, &rows) != 0) {
        return 0;
    }
    while (etf_list_next(&rows, &has_more) == 0 && has_more &&
           etf_read_raw(&rows.element, &row) == 0) {
        if (is_row_of(row, options->local.words[0])) {
            return fields_number(row, "sandboxes");
        }
    }
    return 0;
}

static void tell_left(const struct options *options, uint64_t left)
{
    (void)fprintf(stderr, "quorate: sandboxes left on %s: %llu\n",
                  options->local.words[0], (unsigned long long)left);
}

static const struct ask_progress drain_progress = {.module = "quorate",
                                                   .function = "workers",
                                                   .count = count_left,
                                                   .tell = tell_left};

/* Checks that all words after the first are KEY=VALUE. */
static int read_labels(struct options *options, struct buf *error)
{
    for (size_t i = 1; i < options->local.word_count; i++) {
        if (strchr(options->local.words[i], '=') == NULL) {
            buf_printf(error, "%s is no label; give KEY=VALUE",
                       options->local.words[i]);
            return ERR_BADARG;
        }
    }
    return 0;
}

static void put_label(struct buf *out, const struct options *options)
{
    begin_call(out, options, "label_worker", 2);
    etf_put_map(out, (uint32_t)options->local.word_count - 1);
    for (size_t i = 1; i < options->local.word_count; i++) {
        const char *key = options->local.words[i];
        const char *value = strchr(key, '=');

        etf_put_binary(out, bytes_of(key, (size_t)(value - key)));
        etf_put_string_binary(out, value + 1);
    }
    etf_put_nil(out);
}

const struct question worker_cordon_question = {.put_call = put_cordon,
                                                .render = render_nothing};
const struct question worker_uncordon_question = {.put_call = put_uncordon,
                                                  .render = render_nothing};
const struct question worker_drain_question = {.put_call = put_drain,
                                               .is_slow = true,
                                               .progress = &drain_progress,
                                               .render = render_nothing};
const struct question worker_label_question = {
    .put_call = put_label, .read_words = read_labels, .render = render_nothing};
