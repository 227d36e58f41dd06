/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/jobs_request.h"

#include "base/err.h"
#include "cli/client/destructive.h"
#include "cli/output/refusal.h"
#include "cli/output/render.h"
#include "settings/text.h"
#include "settings/value.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { TEXT_FILTERS = 7, TEXT_SIZE_MAX = 4096 };

#define AGE_MS_MAX ((uint64_t)100 * 365 * 24 * 3600 * 1000)

struct text_filters {
    struct {
        const char *key;
        const char *text; /* NULL: not given */
    } all[TEXT_FILTERS];
};

static volatile sig_atomic_t is_interrupted;

/* --- Options -------------------------------------------------------------- */

static struct text_filters text_filters_of(const struct options_local *local)
{
    return (struct text_filters){
        {{"servers", local->word_count > 0 ? local->words[0] : NULL},
         {"status", local->status},
         {"kind", local->kind},
         {"name", local->name},
         {"function", local->function},
         {"error", local->error},
         {"id", local->id}}};
}

/* A bare number would be milliseconds, and so select nearly all jobs. */
static int read_age(const char *option, const char *text, uint64_t *ret_ms,
                    struct buf *error)
{
    size_t error_size = error->size;

    *ret_ms = 0;
    if (text == NULL) {
        return 0;
    }
    buf_printf(error, "--%s: ", option);
    if (value_is_digits(bytes_of_string(text))) {
        buf_printf(error, "give a unit, as in %sm or %sh", text, text);
        return ERR_BADARG;
    }
    if (value_duration(bytes_of_string(text), VALUE_MS, 1, AGE_MS_MAX, ret_ms,
                       error) != 0) {
        return ERR_BADARG;
    }
    buf_truncate(error, error_size);
    return 0;
}

/* In a search the worker takes an empty filter for none. */
int jobs_read_words(struct options *options, struct buf *error)
{
    const struct options_local *local = &options->local;
    const struct text_filters filters = text_filters_of(local);
    uint64_t ms;
    int rv;

    for (size_t i = 0; i < TEXT_FILTERS; i++) {
        if (filters.all[i].text != NULL && filters.all[i].text[0] == '\0') {
            buf_printf(error,
                       "the filter for %s is empty; leave it out to "
                       "select all",
                       filters.all[i].key);
            return ERR_BADARG;
        }
    }
    rv = read_age("older-than", local->older_than, &ms, error);
    return rv != 0 ? rv : read_age("newer-than", local->newer_than, &ms, error);
}

/* All values of a request are text. */
static void put_number(struct term_map *map, const char *key, uint64_t number)
{
    char text[24];

    if (number > 0) {
        (void)snprintf(text, sizeof(text), "%" PRIu64, number);
        pair_string(map, key, text);
    }
}

static void put_age(struct term_map *map, const char *key, const char *text)
{
    struct buf nowhere;
    uint64_t ms;

    buf_init(&nowhere, 0);
    if (read_age(key, text, &ms, &nowhere) == 0) { /* see jobs_read_words() */
        put_number(map, key, ms);
    }
}

static void put_filters(struct term_map *map, const struct options_local *local)
{
    const struct text_filters filters = text_filters_of(local);

    for (size_t i = 0; i < TEXT_FILTERS; i++) {
        if (filters.all[i].text != NULL) {
            pair_string(map, filters.all[i].key, filters.all[i].text);
        }
    }
    put_age(map, "older_than", local->older_than);
    put_age(map, "newer_than", local->newer_than);
}

bool jobs_is_confirmed(const struct options *options, const char *verb,
                       const char *refusal)
{
    if (options->local.yes > 0) {
        (void)fputs("\n", stderr);
        return true;
    }
    if (isatty(STDIN_FILENO) == 0) {
        (void)fprintf(stderr, "%s\n", refusal);
        return false;
    }
    (void)fprintf(stderr, "; %s? [y/N] ", verb);
    return destructive_read_yes();
}

/* --- Requests ------------------------------------------------------------- */

struct bytes jobs_result(const struct client *client)
{
    return render_unwrap(buf_bytes(&client->answer));
}

bool jobs_has_status(const struct client *client, const char *status)
{
    return term_is(term_get(jobs_result(client), "status"), status);
}

void jobs_mask_unprintable(struct buf *text, size_t start)
{
    for (size_t at = start, size; at < text->size; at += size) {
        uint32_t character;

        size = text_first_character(bytes_of(text->data + at, text->size - at),
                                    &character);
        if (character == TEXT_NO_CHARACTER || !text_is_printable(character)) {
            memset(text->data + at, character == '\n' ? ' ' : '?', size);
        }
    }
}

void jobs_put_doubts(struct buf *text, struct bytes row, const char *before,
                     const char *after)
{
    struct bytes steps = term_get(row, "in_doubt");
    uint64_t count = term_get_u64(row, "in_doubt_count");

    TERM_FOREACH (step, steps) {
        size_t start = text->size;

        buf_printf(text, "%s", before);
        cells_fill(text, step,
                   "step {name} may have taken effect, with the idempotency "
                   "key {idempotency_key}");
        jobs_mask_unprintable(text, start);
        buf_printf(text, "%s", after);
    }
    if (count > term_count(steps)) {
        buf_printf(text, "%s%" PRIu64 " steps are in doubt in all%s", before,
                   count, after);
    }
    if (term_get_bool(row, "next_step_in_doubt")) {
        buf_printf(text, "%sthe next step may have run%s", before, after);
    }
}

void jobs_put_rule(struct buf *text, struct bytes row, const char *before)
{
    size_t start = text->size;

    if (!term_has(row, "rule")) {
        return;
    }
    buf_printf(text, "%s", before);
    cells_fill(text, row,
               term_has(row, "tenant")
                   ? "{rule} (limit {limit}, tenant {tenant})"
                   : "{rule} (limit {limit})");
    jobs_mask_unprintable(text, start);
    if (term_has(row, "until")) {
        buf_printf(text, ", not before ");
        cell_time_ms(text, row, "until");
    }
}

void jobs_tell(struct bytes map, const char *form)
{
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    cells_fill(&text, map, form);
    jobs_mask_unprintable(&text, 0);
    print_sentence(&text);
    buf_close(&text);
}

struct term_map jobs_begin_call(struct client *client, const char *name,
                                bool is_action)
{
    struct term_map map;

    call_begin(&client->call, "quorate",
               is_action ? "change_jobs" : "ask_about_jobs");
    map = term_map_begin(call_argument(&client->call));
    pair_string(&map, "do", name);
    pair_bool(&map, "details", true);
    return map;
}

void jobs_follow(struct client *client, bool stops)
{
    struct bytes result = jobs_result(client);
    struct term_map map =
        jobs_begin_call(client, stops ? "stop" : "list", stops);

    pair_binary(&map, "run", term_get_binary(result, "run"));
    pair_binary(&map, "worker", term_get_binary(result, "worker"));
}

/* The errors of a worker are {Kind, Message}. */
static enum cli_exit send_call(struct client *client)
{
    enum cli_exit code = ask_call(client);
    struct bytes answer = buf_bytes(&client->answer);
    struct bytes message = refusal_detail(answer);

    if (code != CLI_EXIT_OK || !term_has_type(message, ETF_BINARY)) {
        return client_check(client, code);
    }
    jobs_tell(message, "{}");
    return bytes_is(refusal_reason(answer), "badarg") ? CLI_EXIT_USAGE
                                                      : CLI_EXIT_TEMPFAIL;
}

static void tell_progress(struct bytes result,
                          const struct jobs_request *request)
{
    uint64_t matched = term_get_u64(result, "matched");

    if (request->is_action) {
        (void)fprintf(stderr, "quorate: %s: %" PRIu64 " of %" PRIu64 "\n",
                      request->name, matched,
                      request->total > matched ? request->total : matched);
    } else if (matched > 0) {
        (void)fprintf(stderr, "quorate: counted so far: %" PRIu64 "\n",
                      matched);
    }
}

static void on_signal(int signum)
{
    (void)signum;
    is_interrupted = 1;
}

static void catch_signals(void)
{
    const struct sigaction action = {
        .sa_handler = on_signal, .sa_flags = (int)(SA_RESETHAND | SA_RESTART)};

    (void)sigaction(SIGINT, &action, NULL); /* the signals are valid */
    (void)sigaction(SIGTERM, &action, NULL);
}

/* The worker answers once a second. */
enum cli_exit jobs_carry_out(struct client *client,
                             const struct jobs_request *request)
{
    struct term_map map =
        jobs_begin_call(client, request->name, request->is_action);
    enum cli_exit code;
    bool is_stopping = false;

    if (request->is_action) {
        catch_signals();
    }
    put_filters(&map, &client->options->local);
    if (request->after.size > 0) {
        pair_binary(&map, "after", request->after);
    }
    if (request->worker.size > 0) {
        pair_binary(&map, "worker", request->worker);
    }
    if (client->options->local.action_id != NULL) {
        pair_string(&map, "action_id", client->options->local.action_id);
    }
    put_number(&map, "limit", request->limit);
    code = send_call(client);
    while (code == CLI_EXIT_OK && jobs_has_status(client, "pending")) {
        struct bytes result = jobs_result(client);
        bool stops = is_interrupted != 0 && !is_stopping;

        tell_progress(result, request);
        is_stopping |= stops;
        jobs_follow(client, stops);
        code = send_call(client);
    }
    return code;
}
