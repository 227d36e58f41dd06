/* SPDX-License-Identifier: Apache-2.0
 * `quorate deploy dropped`: the sandboxes that keep a state which a rollback
 * has dropped. Only the histories know that, so it reads those of all sandboxes
 * that the deployment had chosen. */
#include "base/err.h"
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/deploy_show.h"
#include "cli/fields.h"
#include "cli/session.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "registry/releases.h"
#include "settings/value.h"

#include <inttypes.h>
#include <stdio.h>

enum { ERROR_SIZE_MAX = 1024, VERSION_SIZE_MAX = 48, ROWS_SIZE_MAX = 16384 };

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
};

/* Takes the next element of a list; false at its end. */
static bool next_row(struct etf_list *list, struct bytes *ret_row)
{
    bool has_more = false;

    return etf_list_next(list, &has_more) == 0 && has_more &&
           etf_read_raw(&list->element, ret_row) == 0;
}

static struct bytes text_of(struct bytes map, const char *key)
{
    struct etf_reader reader = etf_reader_of(deploy_field(map, key));
    struct bytes text;

    return etf_read_binary(&reader, &text) == 0 ? text : bytes_of(NULL, 0);
}

/* --- The deployments ------------------------------------------------------ */

/* Returns at least the share of a deployment. */
static uint32_t share_of(struct bytes deployment)
{
    struct etf_reader reader =
        etf_reader_of(deploy_field(deployment, "canary"));
    double percent;

    return etf_read_double(&reader, &percent) == 0 && percent >= 0 &&
                   percent <= 100
               ? (uint32_t)(percent * 100) + 1
               : (uint32_t)fields_number(deployment, "canary") * 100;
}

/* Returns whether the command names any deployment of the list. */
static bool find_deployments(struct search *search, struct bytes answer)
{
    struct etf_reader reader =
        etf_reader_of(deploy_field(answer, "deployments"));
    struct bytes target = deploy_target(search->options);
    struct etf_list list;
    struct bytes row;
    struct buf no_text;
    uint64_t wanted = 0;
    bool is_known = false;

    buf_init(&no_text, 0);
    if (value_number(target, 1, INT64_MAX, &wanted, &no_text) != 0) {
        wanted = 0;
    }
    if (etf_list_begin(&reader, &list) != 0) {
        return false;
    }
    while (search->number_count < RELEASE_DEPLOYMENTS_MAX &&
           next_row(&list, &row)) {
        uint64_t number = fields_number(row, "deployment");
        bool is_named = wanted != 0 ? number == wanted
                                    : bytes_equal(text_of(row, "app"), target);

        is_known |= is_named;
        if (is_named && fields_is_true(deploy_field(row, "dropped"), "kept")) {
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
    struct etf_reader reader = etf_reader_of(deploy_field(record, "version"));
    char version[VERSION_SIZE_MAX];
    uint64_t epoch = 0;
    uint64_t seq = 0;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_u64(&reader, &epoch) != 0 ||
        etf_read_u64(&reader, &seq) != 0) {
        rows->error = ERR_MALFORMED;
        return;
    }
    (void)snprintf(version, sizeof(version), "%" PRIu64 ".%" PRIu64, epoch,
                   seq);
    etf_put_list(rows, 1);
    etf_put_map(rows, 4);
    session_put_binary(rows, "id", id);
    session_put_number(rows, "deployment", fields_number(record, "deployment"));
    session_put_binary(rows, "version", bytes_of_string(version));
    session_put_number(rows, "size", fields_number(record, "size"));
}

/* Adds the newest record of each deployment. */
static void take_history(struct search *search, size_t slot,
                         struct bytes records)
{
    for (size_t i = 0; i < search->number_count; i++) {
        struct etf_reader reader = etf_reader_of(records);
        struct etf_list list;
        struct bytes record;
        bool is_open = etf_list_begin(&reader, &list) == 0;

        while (is_open && next_row(&list, &record)) {
            if (fields_number(record, "deployment") == search->numbers[i]) {
                put_row(&search->rows[slot], search->ids[slot], record);
                is_open = false;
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
            take_history(search, answer.user, deploy_value(answer.term));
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
    struct etf_reader reader = etf_reader_of(sandboxes);
    struct etf_list list;
    struct bytes row;
    int rv = etf_list_begin(&reader, &list);

    while (rv == 0 && next_row(&list, &row)) {
        struct bytes id = text_of(row, "id");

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

/* Asks the question of another command, and reports a failure. */
static enum cli_exit ask_as(const struct options *options,
                            enum options_command command,
                            struct ask_reply *reply)
{
    struct options asked = *options;
    struct etf_reader reader;
    enum cli_exit code;

    asked.command = command;
    code = ask(&asked, options->timeout_ms, reply);
    if (code != CLI_EXIT_OK) {
        client_tell_failure(options, code, buf_bytes(&reply->why));
        return code;
    }
    reader = etf_reader_of(buf_bytes(&reply->result));
    return etf_read_tuple_of(&reader, 2) == 0
               ? client_tell_error(options, buf_bytes(&reply->result))
               : CLI_EXIT_OK;
}

static enum cli_exit search_sandboxes(struct search *search)
{
    const struct options *options = search->options;
    struct ask_reply sandboxes;
    enum cli_exit code;
    struct buf error;
    int rv = 0;

    ask_reply_init(&sandboxes);
    buf_init(&error, ERROR_SIZE_MAX);
    code = ask_as(options, OPTIONS_SANDBOXES, &sandboxes);
    if (code == CLI_EXIT_OK) {
        rv = session_new(options, &options->target, options->timeout_ms, &error,
                         &search->session);
        rv =
            rv != 0 ? rv : read_histories(search, buf_bytes(&sandboxes.result));
    }
    if (rv != 0) {
        (void)fprintf(stderr, "quorate: can't read all histories (%s): %.*s\n",
                      err_atom(rv), (int)error.size,
                      error.size > 0 ? (const char *)error.data : "");
        code = rv == ERR_TIMEOUT ? CLI_EXIT_TEMPFAIL : CLI_EXIT_UNAVAILABLE;
    }
    session_free(search->session);
    buf_close(&error);
    ask_reply_close(&sandboxes);
    return code;
}

int deploy_dropped_run(const struct options *options)
{
    struct search search = {.options = options};
    struct ask_reply list;
    enum cli_exit code;

    ask_reply_init(&list);
    buf_init(&search.result, ASK_RESULT_SIZE_MAX);
    for (size_t i = 0; i < SESSION_CALLS_MAX; i++) {
        buf_init(&search.rows[i], ROWS_SIZE_MAX);
    }
    code = ask_as(options, OPTIONS_DEPLOY_LIST, &list);
    if (code == CLI_EXIT_OK &&
        !find_deployments(&search, buf_bytes(&list.result))) {
        (void)fprintf(stderr, "quorate: not_found: there is no such "
                              "deployment; see `quorate deploy list`\n");
        code = CLI_EXIT_USAGE;
    }
    if (code == CLI_EXIT_OK && search.number_count > 0) {
        code = search_sandboxes(&search);
    }
    etf_put_nil(&search.result);
    if (code == CLI_EXIT_OK) {
        code = client_print(options, buf_bytes(&search.result));
    }
    for (size_t i = 0; i < SESSION_CALLS_MAX; i++) {
        buf_close(&search.rows[i]);
    }
    buf_close(&search.result);
    ask_reply_close(&list);
    return (int)code;
}

static const struct ask_column columns[] = {
    {"ID", "id", NULL, NULL},
    {"DEPLOYMENT", "deployment", NULL, NULL},
    {"VERSION", "version", NULL, NULL},
    {"BYTES", "size", NULL, NULL},
};

const struct question deploy_dropped_question = {
    .name = "dropped_states",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};
