/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandbox retry`: one sandbox, or all that have failed. */
#include "cli/client/client.h"
#include "cli/client/pages.h"
#include "cli/commands.h"

static int read_words(struct options *options, struct buf *error)
{
    const struct options_local *local = &options->local;

    return question_check(local->all > 0
                              ? local->word_count == 0
                              : local->word_count == 1 && local->prefix == NULL,
                          error,
                          "give the ID of a sandbox, or --all with or without "
                          "--prefix");
}

const struct question sandbox_retry_question = {.read_words = read_words,
                                                .may_lack_words = true,
                                                .module = "quorate",
                                                .function = "retry_sandbox",
                                                .put_call = call_put_words};

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"RESULT", "result", cell_value},
    {"STATUS", "status", cell_value},
    {0},
};

static const struct question results = {.name = "sandboxes",
                                        .columns = columns};

/* Returns empty bytes unless the sandbox has failed. */
static struct bytes failure_of(struct bytes sandbox)
{
    return term_untag(term_get(sandbox, "status"), "failed");
}

/* A retry of these could kill a node, override a policy or a budget, start an
 * outdated state, or give up a state that a backup still has. */
static bool needs_a_decision(struct bytes reason)
{
    return term_is(reason, "quarantined") || term_is(reason, "state_lost") ||
           term_is(reason, "state_in_doubt") || term_is(reason, "entry_lost") ||
           term_is(reason, "importing") ||
           term_untag(reason, "quorate_halt").size > 0;
}

static enum cli_exit ask_about(struct client *client, const char *function,
                               struct bytes id)
{
    enum cli_exit code;

    call_begin(&client->call, "quorate", function);
    etf_put_raw(call_argument(&client->call), id);
    code = ask_call(client);
    if (code == CLI_EXIT_OK &&
        term_is(term_untag(buf_bytes(&client->answer), "error"), "not_found")) {
        return CLI_EXIT_OK; /* it was deleted meanwhile */
    }
    return client_check(client, code);
}

/* The list may be old by now, so the sandbox is read again. */
static enum cli_exit retry(struct client *client, struct bytes id,
                           struct term_list *rows)
{
    enum cli_exit code = ask_about(client, "sandbox", id);
    struct bytes sandbox = term_untag(buf_bytes(&client->answer), "ok");
    struct bytes reason = failure_of(sandbox);
    struct term_map row;

    if (code != CLI_EXIT_OK || reason.size == 0) {
        return code;
    }
    row = term_map_begin(term_list_add(rows));
    pair_raw(&row, "id", id);
    pair_raw(&row, "status", term_get(sandbox, "status"));
    if (needs_a_decision(reason)) {
        pair_atom(&row, "result", "skipped");
        return CLI_EXIT_OK;
    }
    code = ask_about(client, "retry_sandbox", id);
    pair_atom(&row, "result", code == CLI_EXIT_OK ? "retried" : "unknown");
    return code;
}

/* Appends the ids of the failed sandboxes as a list. */
static enum cli_exit find_failed(struct client *client, struct buf *out)
{
    struct term_list ids = term_list_begin(out);
    enum cli_exit code = CLI_EXIT_OK;
    bool has_more = true;
    struct pages pages;

    pages_init(&pages);
    pages.prefix = client->options->local.prefix;
    while (code == CLI_EXIT_OK && has_more) {
        code = client_check(client, pages_ask(&pages, client));
        if (code != CLI_EXIT_OK) {
            break;
        }
        TERM_FOREACH (sandbox, buf_bytes(&client->answer)) {
            if (failure_of(sandbox).size > 0 && term_has(sandbox, "id")) {
                etf_put_raw(term_list_add(&ids), term_get(sandbox, "id"));
            }
        }
        code = client_check_output(
            client->options,
            pages_take(&pages, buf_bytes(&client->answer), &has_more));
    }
    pages_close(&pages);
    term_list_end(&ids);
    return code == CLI_EXIT_OK
               ? client_check_output(client->options, buf_error(out))
               : code;
}

/* After an error, it still prints what it has done. */
static enum cli_exit retry_each(struct client *client, struct bytes ids)
{
    struct term_iterator each = term_elements(ids);
    enum cli_exit code = CLI_EXIT_OK;
    struct term_list rows;
    struct buf table;
    int rv;

    buf_init(&table, ASK_RESULT_SIZE_MAX);
    rows = term_list_begin(&table);
    while (code == CLI_EXIT_OK && term_next(&each)) {
        code = retry(client, each.value, &rows);
    }
    term_list_end(&rows);
    ask_disconnect(client);
    rv = buf_error(&table);
    if (rv == 0) {
        rv = print_answer(&results, client->options->output, buf_bytes(&table));
    }
    buf_close(&table);
    return code == CLI_EXIT_OK ? client_check_output(client->options, rv)
                               : code;
}

static enum cli_exit retry_all(struct client *client)
{
    enum cli_exit code;
    struct buf ids;

    buf_init(&ids, ASK_RESULT_SIZE_MAX);
    code = find_failed(client, &ids);
    if (code == CLI_EXIT_OK) {
        code = retry_each(client, buf_bytes(&ids));
    }
    buf_close(&ids);
    return code;
}

int sandbox_retry_run(const struct options *options)
{
    return options->local.all == 0 ? client_run(options)
                                   : client_run_with(options, retry_all);
}
