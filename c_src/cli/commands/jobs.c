/* SPDX-License-Identifier: Apache-2.0
 * `quorate jobs list`, `retry`, `fail` and `discard`. */
#include "cli/client/destructive.h"
#include "cli/client/jobs_request.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "settings/text.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

enum { LIMIT_DEFAULT = 100 };

static struct bytes first_cursor(const struct options *options)
{
    return bytes_of_string(options->local.after != NULL ? options->local.after
                                                        : "");
}

/* Returns whether any server could not be read or changed. */
static bool tell_errors(struct bytes result)
{
    struct bytes errors = term_get(result, "errors");

    TERM_FOREACH (error, errors) {
        jobs_tell(error, "{server} was left out: {reason}");
    }
    return term_count(errors) > 0;
}

static enum cli_exit print(const struct client *client,
                           const struct question *question, struct bytes result)
{
    int rv = print_answer(question, client->options->output, result);

    if (rv != 0) {
        return client_check_output(client->options, rv);
    }
    return tell_errors(result) ? CLI_EXIT_WARNING : CLI_EXIT_OK;
}

/* --- jobs list ------------------------------------------------------------ */

static void cell_status(struct buf *text, struct bytes row, const char *path)
{
    cell_plain(text, row, path);
    if (term_has(row, "wait")) {
        cells_fill(text, row,
                   term_has(row, "waits_for") ? " {waits_for} since "
                                              : " {wait} since ");
        cell_time_ms(text, row, "waiting_since");
    }
    jobs_put_rule(text, row, ": ");
}

static void put_names(struct buf *text, struct bytes row, const char *path,
                      uint64_t count)
{
    cell_names(text, row, path);
    if (count > term_count(term_get(row, path))) {
        buf_printf(text, " ...");
    }
}

static void cell_steps(struct buf *text, struct bytes row, const char *path)
{
    uint64_t signals = term_get_u64(row, "signal_count");

    put_names(text, row, path, term_get_u64(row, "step_count"));
    if (signals > 0) {
        buf_printf(text, "; signals: ");
        put_names(text, row, "signals", signals);
    }
}

static void cell_message(struct buf *text, struct bytes row, const char *path)
{
    jobs_put_doubts(text, row, "(", ") ");
    if (term_has(row, "failed_steps")) {
        buf_printf(text, "(saved by ");
        cell_names(text, row, "failed_steps");
        buf_printf(text, "; needs retry_jobs with forget) ");
    }
    cell_value(text, row, path);
}

static const struct column job_columns[] = {
    {"SERVER", "server", cell_value},     {"NAME", "name", cell_value},
    {"FUNCTION", "function", cell_value}, {"STATUS", "status", cell_status},
    {"ATTEMPTS", "attempts", cell_count}, {"STEPS", "steps", cell_steps},
    {"SINCE", "since", cell_time_ms},     {"ERROR", "reason", cell_value},
    {"MESSAGE", "message", cell_message}, {0},
};

static const struct column group_columns[] = {
    {"JOBS", "count", cell_count},     {"MODULE", "module", cell_value},
    {"NAME", "name", cell_value},      {"FUNCTION", "function", cell_value},
    {"STATUS", "status", cell_value},  {"ERROR", "reason", cell_value},
    {"OLDEST", "since", cell_time_ms}, {0},
};

static void describe_summary(struct buf *text, struct bytes summary)
{
    render_table(text, group_columns, term_get(summary, "groups"));
    cells_fill(text, summary, "\njobs in all: {#count}\n");
    TERM_FOREACH (function, term_get(summary, "functions")) {
        if (term_get_bool(function, "missing")) {
            cells_fill(text, function, "{function} is missing on ");
            cells_fill(text, summary, "{worker}");
            cells_fill(text, function, "; jobs that name it: {#count}\n");
        }
    }
}

/* Users' text can't add lines of its own. */
static void put_line(struct buf *text, struct bytes map, const char *form)
{
    size_t start = text->size;

    cells_fill(text, map, form);
    jobs_mask_unprintable(text, start);
    buf_printf(text, "\n");
}

static void describe_job(struct buf *text, struct bytes job)
{
    struct bytes values = term_get(job, "values");

    put_line(text, job, "{server} {name}: {status}, id {id}");
    put_line(text, job, "  call: {function} {arguments}");
    put_line(text, term_get(job, "options"),
             "  options: max_attempts {max_attempts}, timeout {timeout}, "
             "backoff {backoff}, limit {limit}, on_failure {on_failure}");
    if (term_has(job, "wait")) {
        put_line(text, job,
                 term_has(job, "waits_for")
                     ? "  wait: {wait}, for the signal {waits_for}"
                     : "  sleep: {wait}");
    }
    if (term_has(job, "rule")) {
        jobs_put_rule(text, job, "  queued: ");
        buf_printf(text, "\n");
    }
    if (term_has(job, "at")) {
        buf_printf(text, "  until: ");
        cell_time_ms(text, job, "at");
        buf_printf(text, "\n");
    }
    if (term_has(job, "reason")) {
        put_line(text, job,
                 term_has(job, "message") ? "  last error: {reason} ({message})"
                                          : "  last error: {reason}");
    }
    TERM_FOREACH (step, term_get(job, "failed_steps")) {
        put_line(text, step, "  saved by {}; needs retry_jobs with forget");
    }
    jobs_put_doubts(text, job, "  in doubt: ", "\n");
    TERM_FOREACH (value, values) {
        put_line(text, value, "  {kind} {name}: {value}");
    }
    if (!term_has(job, "values")) {
        buf_printf(text, "  no values: the server is isolated\n");
    } else if (term_get_u64(job, "value_count") > term_count(values)) {
        put_line(text, job, "  ... of {#value_count} values; --id shows more");
    }
}

static void describe_jobs(struct buf *text, struct bytes page)
{
    TERM_FOREACH (job, term_get(page, "jobs")) {
        describe_job(text, job);
    }
}

static const struct question values_question = {.name = "jobs",
                                                .describe = describe_jobs};

static const struct advice advice[] = {
    {"forbidden", NULL, CLI_EXIT_CONFIG,
     "this needs the right to change states, which the role `client` lacks"},
    {0},
};

static const struct question summary_question = {.name = "jobs_summary",
                                                 .describe = describe_summary};

const struct question jobs_list_question = {.read_words = jobs_read_words,
                                            .may_lack_words = true,
                                            .name = "jobs",
                                            .columns = job_columns,
                                            .rows = "jobs",
                                            .advice = advice};

static void add_rows(struct buf *list, struct bytes rows)
{
    TERM_FOREACH (row, rows) {
        etf_put_raw(term_cons(list), row);
    }
}

/* Joins the pages to #{jobs, errors, next}. */
static enum cli_exit collect(struct client *client, struct buf *whole)
{
    const struct options *options = client->options;
    struct jobs_request request = {.name = "list",
                                   .after = first_cursor(options),
                                   .limit = options->local.limit > 0
                                                ? options->local.limit
                                                : LIMIT_DEFAULT};
    struct term_map map = term_map_begin(whole);
    enum cli_exit code;
    struct buf errors;

    buf_init(&errors, RENDER_SIZE_MAX);
    (void)pair_key(&map, "jobs");
    do {
        struct bytes jobs;

        code = jobs_carry_out(client, &request);
        jobs = term_get(jobs_result(client), "jobs");
        add_rows(whole, jobs);
        add_rows(&errors, term_get(jobs_result(client), "errors"));
        request.limit -= size_min(term_count(jobs), request.limit);
        request.after = term_get_binary(jobs_result(client), "next");
    } while (code == CLI_EXIT_OK && request.after.size > 0 &&
             request.limit > 0);
    etf_put_nil(whole);
    etf_put_nil(&errors);
    cells_fail(whole, buf_error(&errors));
    pair_raw(&map, "errors", buf_bytes(&errors));
    pair_optional_raw(&map, "next", term_get(jobs_result(client), "next"));
    buf_close(&errors);
    return code;
}

static enum cli_exit list(struct client *client)
{
    const struct question *question = client->options->local.values > 0
                                          ? &values_question
                                          : &jobs_list_question;
    struct buf whole;
    enum cli_exit code;

    buf_init(&whole, RENDER_SIZE_MAX);
    code = collect(client, &whole);
    ask_disconnect(client); /* the reader of the output may take long */
    if (code == CLI_EXIT_OK) {
        code = buf_error(&whole) != 0
                   ? client_check_output(client->options, buf_error(&whole))
                   : print(client, question, buf_bytes(&whole));
        if (term_get_binary(jobs_result(client), "next").size > 0) {
            jobs_tell(jobs_result(client),
                      "there may be more jobs; raise --limit, or "
                      "continue with --after {next}");
        }
    }
    buf_close(&whole);
    return code;
}

static enum cli_exit summarize(struct client *client)
{
    const struct jobs_request request = {
        .name = "summary", .after = first_cursor(client->options)};
    enum cli_exit code = jobs_carry_out(client, &request);

    return code != CLI_EXIT_OK
               ? code
               : print(client, &summary_question, jobs_result(client));
}

int jobs_list_run(const struct options *options)
{
    return client_run_with(options,
                           options->local.summary > 0 ? summarize : list);
}

/* --- jobs retry, fail and discard ----------------------------------------- */

static void describe_change(struct buf *text, struct bytes result)
{
    cells_fill(text, result,
               "matched  {#matched}\nchanged  {#changed}\nskipped  "
               "{#skipped}\nerrors   {#error_count}\n");
}

const struct question jobs_change_question = {.read_words = jobs_read_words,
                                              .may_lack_words = true,
                                              .name = "jobs_change",
                                              .describe = describe_change,
                                              .advice = advice};

static bool is_confirmed(const struct options *options,
                         const struct jobs_request *action)
{
    char refusal[64];

    (void)fprintf(stderr, "quorate: %" PRIu64 " %s", action->total,
                  action->total == 1 ? "job matches" : "jobs match");
    (void)snprintf(refusal, sizeof(refusal),
                   "; nothing was changed; add --yes to %s", action->name);
    return jobs_is_confirmed(options, action->name, refusal);
}

/* The last answer is the count. Its cursor `start` carries the id of the
 * action. */
static enum cli_exit act(struct client *client, struct jobs_request *action)
{
    struct bytes count = jobs_result(client);
    enum cli_exit code;

    if (term_has(count, "start")) {
        action->after = term_get_binary(count, "start");
        action->worker = term_get_binary(count, "worker");
        jobs_tell(count, "if this action is interrupted, repeat it with "
                         "--action-id {action_id}");
    }
    code = jobs_carry_out(client, action);
    if (code == CLI_EXIT_TEMPFAIL || code == CLI_EXIT_UNAVAILABLE) {
        (void)fputs("quorate: the action may continue on its worker; `quorate "
                    "jobs list` shows what is left\n",
                    stderr);
    }
    if (code != CLI_EXIT_OK) {
        return code;
    }
    code = print(client, &jobs_change_question, jobs_result(client));
    destructive_tell_counts(client->options, jobs_result(client));
    /* Too many errors stop an action too. */
    if (term_get_binary(jobs_result(client), "next").size > 0) {
        jobs_tell(jobs_result(client), "stopped; continue with --after {next}");
    }
    return jobs_has_status(client, "stopped") ? CLI_EXIT_TEMPFAIL : code;
}

/* More jobs may have failed while the question was open. */
static enum cli_exit count_again(struct client *client,
                                 const struct jobs_request *count,
                                 uint64_t confirmed)
{
    enum cli_exit code = jobs_carry_out(client, count);

    if (code == CLI_EXIT_OK &&
        term_get_u64(jobs_result(client), "matched") > confirmed) {
        jobs_tell(jobs_result(client), "{#matched} jobs match now; nothing was "
                                       "changed; repeat the command");
        return CLI_EXIT_USAGE;
    }
    return code;
}

/* Only a retry takes finished jobs.  */
static const char *count_name(const struct options *options)
{
    const char *status = options->local.status;

    if (options->command != OPTIONS_JOBS_RETRY || status == NULL) {
        return "count";
    }
    for (; *status != '\0'; status++) {
        if (strncasecmp(status, "finished", strlen("finished")) == 0) {
            return "count_retry";
        }
    }
    return "count";
}

static enum cli_exit change(struct client *client)
{
    const struct options *options = client->options;
    const struct jobs_request count = {.name = count_name(options),
                                       .after = first_cursor(options)};
    struct jobs_request action = {
        .name = options_command_name(options->command) + strlen("jobs "),
        .is_action = true,
        .after = count.after};
    enum cli_exit code = jobs_carry_out(client, &count);

    if (code != CLI_EXIT_OK) {
        return code;
    }
    ask_disconnect(client); /* the person may take long */
    action.total = term_get_u64(jobs_result(client), "matched");
    if (action.total == 0) {
        (void)fputs(options->local.status == NULL
                        ? "quorate: no failed job matches; --status selects "
                          "other jobs\n"
                        : "quorate: no job matches\n",
                    stderr);
    }
    if (action.total == 0 || options->local.dry_run > 0) {
        return print(client, &jobs_change_question, jobs_result(client));
    }
    if (!is_confirmed(options, &action)) {
        return CLI_EXIT_USAGE;
    }
    if (options->local.yes == 0) {
        code = count_again(client, &count, action.total);
    }
    return code == CLI_EXIT_OK ? act(client, &action) : code;
}

int jobs_change_run(const struct options *options)
{
    return client_run_with(options, change);
}
