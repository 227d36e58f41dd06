/* SPDX-License-Identifier: Apache-2.0
 * `quorate deploy dropped`: the sandboxes that keep a state which a rollback
 * has dropped. Only the histories know that, so it reads those of all sandboxes
 * that the deployment had chosen. */
#include "base/err.h"
#include "cli/arguments/state_at.h"
#include "cli/client/client.h"
#include "cli/client/pages.h"
#include "cli/client/session.h"
#include "cli/commands.h"
#include "cli/output/deploy_show.h"
#include "registry/releases.h"
#include "settings/value.h"

#include <stdio.h>

enum {
    ERROR_SIZE_MAX = 1024,
    ROWS_SIZE_MAX = 16384,
    PART_SIZE = 1024 * 1024, /* of the rows that are printed together */
};

struct search {
    const struct options *options;
    uint64_t numbers[RELEASE_DEPLOYMENTS_MAX]; /* that keep dropped states */
    size_t number_count;
    uint32_t share; /* the greatest of theirs */
    struct member_session *session;
    /* The sandboxes whose histories are being read, and their rows. */
    struct bytes ids[SESSION_CALLS_MAX];
    struct buf rows[SESSION_CALLS_MAX];
    size_t id_count;
    struct buf result; /* a list, still without its end */
    struct long_list list;
    struct buf error; /* of the session */
};

/* --- The deployments ------------------------------------------------------ */

/* Returns at least the share of a deployment. */
static uint32_t share_of(struct bytes deployment)
{
    double percent = term_double(term_get(deployment, "canary"));

    return percent >= 0 && percent <= 100 ? (uint32_t)(percent * 100) + 1 : 0;
}

/* Returns whether the command names any deployment of the list. */
static bool find_deployments(struct search *search, struct bytes answer)
{
    struct bytes target = deploy_target(search->options);
    struct buf no_text;
    uint64_t wanted = 0;
    bool is_known = false;

    buf_init(&no_text, 0);
    if (value_number(target, 1, INT64_MAX, &wanted, &no_text) != 0) {
        wanted = 0;
    }
    TERM_FOREACH (row, term_get(answer, "deployments")) {
        uint64_t number = term_get_u64(row, "deployment");
        bool is_named = wanted != 0
                            ? number == wanted
                            : bytes_equal(term_get_binary(row, "app"), target);

        is_known |= is_named;
        if (is_named && search->number_count < RELEASE_DEPLOYMENTS_MAX &&
            term_get_bool(term_get(row, "dropped"), "kept")) {
            search->numbers[search->number_count++] = number;
            search->share =
                share_of(row) > search->share ? share_of(row) : search->share;
        }
    }
    return is_known;
}

/* --- The histories -------------------------------------------------------- */

/* The version is the text that `quorate state show` takes. */
static void put_row(struct buf *rows, struct bytes id, struct bytes record)
{
    struct term_map row = term_map_begin(term_cons(rows));

    pair_binary(&row, "id", id);
    pair_u64(&row, "deployment", term_get_u64(record, "deployment"));
    pair_string(&row, "version",
                state_version_text(term_get(record, "version")).text);
    pair_u64(&row, "size", term_get_u64(record, "size"));
}

/* Adds the newest record of each deployment. */
static void take_history(struct search *search, size_t slot,
                         struct bytes records)
{
    for (size_t i = 0; i < search->number_count; i++) {
        TERM_FOREACH (record, records) {
            if (term_get_u64(record, "deployment") == search->numbers[i]) {
                put_row(&search->rows[slot], search->ids[slot], record);
                break;
            }
        }
    }
}

/* `badarg`: the sandbox has no history, so it has no `app` either. */
static int take_answers(struct search *search)
{
    struct session_answer answer;
    int rv = 0;

    while (rv == 0 && session_pending(search->session) > 0 &&
           (rv = session_take(search->session, &answer)) == 0) {
        if (answer.error.size == 0) {
            take_history(search, answer.user, render_unwrap(answer.term));
        } else if (!bytes_is(answer.error, "not_found") &&
                   !bytes_is(answer.error, "badarg")) {
            rv = session_unexpected(search->session, &answer);
        }
    }
    for (size_t i = 0; i < search->id_count; i++) {
        rv = rv != 0 ? rv : buf_error(&search->rows[i]);
        buf_put_bytes(&search->result, buf_bytes(&search->rows[i]));
        buf_clear(&search->rows[i]);
    }
    search->id_count = 0;
    return rv;
}

static int read_histories(struct search *search, struct bytes sandboxes)
{
    struct term_iterator rows = term_elements(sandboxes);
    int rv = rows.error;

    while (rv == 0 && term_next(&rows)) {
        struct bytes id = term_get_binary(rows.value, "id");

        if (!releases_choose(search->share, id)) {
            continue;
        }
        etf_put_binary(session_begin(search->session, "state_replicator",
                                     "state_history", 1),
                       id);
        search->ids[search->id_count] = id;
        rv = session_send(search->session, search->id_count++);
        if (rv == 0 && search->id_count == SESSION_CALLS_MAX) {
            rv = take_answers(search);
        }
    }
    return rv != 0 ? rv : take_answers(search);
}

/* --- The command ---------------------------------------------------------- */

static enum cli_exit print_result(struct search *search, bool is_last)
{
    int rv;

    etf_put_nil(&search->result);
    rv = buf_error(&search->result);
    rv = rv != 0
             ? rv
             : print_rows(&search->list, buf_bytes(&search->result), is_last);
    buf_clear(&search->result);
    return client_check_output(search->options, rv);
}

static enum cli_exit search_page(struct search *search, struct bytes sandboxes)
{
    const struct options *options = search->options;
    struct buf *error = &search->error;
    int rv = 0;

    if (search->session == NULL) {
        rv = session_new(options, &options->target, options->timeout_ms, error,
                         &search->session);
    }
    rv = rv != 0 ? rv : read_histories(search, sandboxes);
    if (rv != 0) {
        (void)fprintf(stderr, "quorate: can't read all histories (%s): %.*s\n",
                      err_atom(rv), (int)error->size,
                      error->size > 0 ? (const char *)error->data : "");
        return rv == ERR_TIMEOUT ? CLI_EXIT_TEMPFAIL : CLI_EXIT_UNAVAILABLE;
    }
    return search->result.size < PART_SIZE ? CLI_EXIT_OK
                                           : print_result(search, false);
}

static enum cli_exit search_sandboxes(struct search *search,
                                      struct client *client)
{
    enum cli_exit code = CLI_EXIT_OK;
    struct pages pages;
    bool has_more = true;

    pages_init(&pages);
    buf_init(&search->error, ERROR_SIZE_MAX);
    while (code == CLI_EXIT_OK && has_more) {
        code = client_check(client, pages_ask(&pages, client));
        if (code == CLI_EXIT_OK) {
            struct bytes rows = buf_bytes(&client->answer);
            int rv = pages_take(&pages, rows, &has_more);

            code = rv != 0 ? client_check_output(search->options, rv)
                           : search_page(search, rows);
        }
    }
    ask_disconnect(client);
    session_free(search->session);
    buf_close(&search->error);
    pages_close(&pages);
    return code;
}

int deploy_dropped_run(const struct options *options)
{
    struct search search = {.options = options,
                            .list = {.question = &deploy_dropped_question,
                                     .output = options->output}};
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    buf_init(&search.result, ASK_RESULT_SIZE_MAX);
    for (size_t i = 0; i < SESSION_CALLS_MAX; i++) {
        buf_init(&search.rows[i], ROWS_SIZE_MAX);
    }
    code = client_check(&client, ask(&client, &deploy_list_question));
    if (code == CLI_EXIT_OK &&
        !find_deployments(&search, buf_bytes(&client.answer))) {
        (void)fprintf(stderr, "quorate: not_found: there is no such "
                              "deployment; see `quorate deploy list`\n");
        code = CLI_EXIT_USAGE;
    }
    if (code == CLI_EXIT_OK && search.number_count > 0) {
        code = search_sandboxes(&search, &client);
    }
    if (code == CLI_EXIT_OK) {
        code = print_result(&search, true);
    }
    for (size_t i = 0; i < SESSION_CALLS_MAX; i++) {
        buf_close(&search.rows[i]);
    }
    buf_close(&search.result);
    ask_close(&client);
    return (int)code;
}

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"DEPLOYMENT", "deployment", cell_value},
    {"VERSION", "version", cell_value},
    {"BYTES", "size", cell_value},
    {0},
};

const struct question deploy_dropped_question = {
    .name = "dropped_states",
    .columns = columns,
};
