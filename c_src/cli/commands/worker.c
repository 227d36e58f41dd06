/* SPDX-License-Identifier: Apache-2.0
 * `quorate worker cordon`, `uncordon`, `drain` and `label`: what a person wants
 * of a worker. Nothing goes to standard output. */
#include "base/err.h"
#include "cli/arguments/arguments.h"
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "registry/registry.h"
#include "settings/text.h"
#include "settings/value.h"

#include "json/json.h"
#include <stdio.h>
#include <string.h>

enum {
    MARGIN_MAX_MS = 1000,
    STARTS_MS = 2000, /* the wait for a start, without --await-starts */
};

static void put_drain(struct member_call *call, const struct options *options)
{
    /* The member's time ends first, so that its answer names what is left. */
    uint32_t margin_ms = options->timeout_ms / 10;
    struct term_map map;

    margin_ms = margin_ms < MARGIN_MAX_MS ? margin_ms : MARGIN_MAX_MS;
    call_put_words(call, options);
    map = call_options(call, options->timeout_ms - margin_ms);

    if (options->local.await_starts != 0) {
        pair_bool(&map, "await_starts", true);
    } else {
        pair_u64(&map, "await_starts", STARTS_MS);
    }
}

static void tell_not_started(struct bytes sandboxes)
{
    TERM_FOREACH (row, sandboxes) {
        struct buf text;

        buf_init(&text, RENDER_SIZE_MAX);
        buf_printf(&text, "the sandbox ");
        cell_json(&text, term_at(row, 0), "");
        if (term_is(term_at(row, 1), "undefined")) {
            buf_printf(&text,
                       " has not started yet; see `quorate sandbox show`");
        } else {
            buf_printf(&text, " fails to start: ");
            cells_fail(&text, json_put_reason(&text, term_at(row, 1)));
            buf_printf(&text, "; fix the cause or uncordon the worker, then "
                              "run `quorate sandbox retry`");
        }
        print_sentence(&text);
        buf_close(&text);
    }
}

int worker_drain(const struct options *options)
{
    bool must_start = options->local.await_starts != 0;
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    code = ask(&client, &worker_drain_question);
    if (code == CLI_EXIT_OK &&
        bytes_is(refusal_reason(buf_bytes(&client.answer)), "not_started")) {
        tell_not_started(refusal_detail(buf_bytes(&client.answer)));
        code = must_start ? CLI_EXIT_TEMPFAIL : CLI_EXIT_OK;
    } else {
        code = client_check(&client, code);
    }
    ask_close(&client);
    return (int)code;
}

static void tell_left(const struct options *options, struct bytes workers,
                      uint64_t *left)
{
    TERM_FOREACH (row, workers) {
        uint64_t count = term_get_u64(row, "sandboxes");

        if (term_is(term_get(row, "name"), options->local.words[0]) &&
            count > 0 && count != *left) {
            *left = count;
            (void)fprintf(stderr, "quorate: sandboxes left on %s: %llu\n",
                          options->local.words[0], (unsigned long long)count);
        }
    }
}

static const struct question_progress drain_progress = {
    .module = "quorate", .function = "workers", .tell = tell_left};

static int refuse_label(struct bytes label, const char *why, struct buf *error)
{
    buf_printf(error, "the label ");
    value_put_quoted(error, label);
    buf_printf(error, " %s", why);
    return ERR_BADARG;
}

static size_t count_of(struct bytes text, char character)
{
    size_t count = 0;

    for (size_t i = 0; i < text.size; i++) {
        count += text.data[i] == (uint8_t)character;
    }
    return count;
}

/* Adds KEY=VALUE to the words, without the blanks around KEY and VALUE. */
static int add_label(struct options_local *local, struct bytes label,
                     struct buf *error)
{
    const uint8_t *equals = memchr(label.data, '=', label.size);
    size_t at = equals == NULL ? 0 : (size_t)(equals - label.data);
    struct bytes key = text_trimmed(bytes_of(label.data, at));
    struct bytes value =
        text_trimmed(bytes_of(label.data + at + 1, label.size - at - 1));
    char text[REGISTRY_LABELS_SIZE_MAX];
    int size;

    if (key.size == 0 || count_of(key, ',') > 0) {
        return refuse_label(label, "is invalid; give KEY=VALUE", error);
    }
    if (count_of(value, '=') > 0 && count_of(value, ' ') > 0) {
        return refuse_label(
            label, "looks like several; separate them by commas", error);
    }
    if (text_check(key, error) != 0 || text_check(value, error) != 0) {
        return ERR_BADARG;
    }
    size = snprintf(text, sizeof(text), "%.*s=%.*s", (int)key.size,
                    (const char *)key.data, (int)value.size,
                    (const char *)value.data);
    if (size < 0 || local->word_count == OPTIONS_WORDS_MAX) {
        return refuse_label(label, "is one too many", error);
    }
    for (size_t i = 1; i < local->word_count; i++) {
        if (key.size < sizeof(text) &&
            strncmp(local->words[i], text, key.size + 1) == 0) {
            return refuse_label(key, "is given twice", error);
        }
    }
    /* A truncated label is still too big for read_labels(). */
    return arguments_copy(local, bytes_of_string(text),
                          &local->words[local->word_count++], error);
}

/* Adds the labels of one argument. "a=1,b=2" is two labels; "a=1,2" is one. */
static int add_labels(struct options_local *local, struct bytes rest,
                      struct buf *error)
{
    struct bytes label;
    int rv = 0;

    while (rest.size > 0 && rest.data[rest.size - 1] == ',') {
        rest.size--;
    }
    /* An empty shell variable must not remove all labels. */
    if (rest.size == 0) {
        return refuse_label(rest, "is invalid; give KEY=VALUE", error);
    }
    if (count_of(rest, '=') < 2) {
        return add_label(local, rest, error);
    }
    while (rv == 0 && text_next_part(&rest, &label)) {
        rv = add_label(local, label, error);
    }
    return rv;
}

static void put_labels(struct buf *out, const struct options_local *local)
{
    struct term_map map = term_map_begin(out);

    for (size_t i = 1; i < local->word_count; i++) {
        const char *key = local->words[i];
        size_t key_size = strcspn(key, "=");

        etf_put_binary(pair_begin(&map), bytes_of(key, key_size));
        etf_put_string_binary(out, key + key_size + 1);
    }
}

/* Replaces the words after the worker by one KEY=VALUE for each label. */
static int read_labels(struct options *options, struct buf *error)
{
    struct options_local *local = &options->local;
    const char *given[OPTIONS_WORDS_MAX];
    size_t count = local->word_count;
    struct buf encoded;
    int rv = 0;

    memcpy(given, local->words, sizeof(given));
    local->word_count = 1;
    for (size_t i = 1; rv == 0 && i < count; i++) {
        rv = add_labels(local, text_trimmed(bytes_of_string(given[i])), error);
    }
    if (rv != 0) {
        return rv;
    }
    buf_init(&encoded, REGISTRY_LABELS_SIZE_MAX);
    put_labels(&encoded, local);
    rv = buf_error(&encoded);
    buf_close(&encoded);
    if (rv != 0) {
        buf_printf(error, "the labels of a worker may take at most %d bytes",
                   (int)REGISTRY_LABELS_SIZE_MAX);
    }
    return rv;
}

static void put_label(struct member_call *call, const struct options *options)
{
    etf_put_string_binary(call_argument(call), options->local.words[0]);
    put_labels(call_argument(call), &options->local);
}

const struct question worker_cordon_question = {
    .module = "quorate", .function = "cordon", .put_call = call_put_words};
const struct question worker_uncordon_question = {
    .module = "quorate", .function = "uncordon", .put_call = call_put_words};
const struct question worker_drain_question = {.module = "quorate",
                                               .function = "drain",
                                               .put_call = put_drain,
                                               .is_slow = true,
                                               .progress = &drain_progress};
const struct question worker_label_question = {.module = "quorate",
                                               .function = "label_worker",
                                               .put_call = put_label,
                                               .read_words = read_labels};
