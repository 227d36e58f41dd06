/* SPDX-License-Identifier: Apache-2.0
 * `quorate deploy`: calls the module `deployment`, and with --wait asks for the
 * status until the deployment has a result, or needs a person. */
#include "api/deployment.h"
#include "base/err.h"
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/deploy_show.h"
#include "cli/output/durations.h"
#include "cli/output/refusal.h"
#include "cli/tables.h"
#include "registry/release_limits.h"
#include "settings/text.h"
#include "settings/value.h"
#include "store/clock.h"

#include <stdio.h>

enum {
    PAUSE_MS = 250,
    QUESTION_MS = 5000,
    LINE_SIZE_MAX = 256,
    PLAN_IDS_MAX = 10000,
};

/* --- The call ------------------------------------------------------------- */

/* Parses "5", "5%" or "0.25 %" into hundredths of a percent. */
static bool read_percent(struct bytes text, uint32_t *ret_share)
{
    uint32_t unit = 0; /* of the next digit after the point */
    uint32_t share = 0;
    size_t digits = 0;
    bool has_point = false;

    if (text.size > 0 && text.data[text.size - 1] == '%') {
        text = text_trimmed(bytes_of(text.data, text.size - 1));
    }
    for (size_t i = 0; i < text.size && share <= RELEASE_SHARE_ALL; i++) {
        uint32_t digit = (uint32_t)text.data[i] - '0';

        if ((text.data[i] == '.' || text.data[i] == ',') && !has_point) {
            has_point = true;
            unit = 10;
        } else if (digit > 9 || (has_point && unit == 0)) {
            return false;
        } else {
            share = has_point ? share + digit * unit : share * 10 + digit * 100;
            unit /= 10;
            digits++;
        }
    }
    *ret_share = share;
    return digits > 0 && share <= RELEASE_SHARE_ALL;
}

static int put_percent(struct term_map *pairs, const char *key,
                       const char *text, uint32_t min, struct buf *error)
{
    uint32_t share = 0;

    if (text == NULL) {
        return 0;
    }
    if (!read_percent(bytes_of_string(text), &share) || share < min) {
        buf_printf(error, "--%s: ", key);
        value_put_quoted(error, bytes_of_string(text));
        buf_printf(error, " is not a share; give %s%% to 100%%",
                   min == 0 ? "0" : "0.01");
        return ERR_BADARG;
    }
    pair_double(pairs, key, share / 100.0);
    return 0;
}

static int put_time(struct term_map *pairs, const char *key, const char *text,
                    uint64_t min_ms, struct buf *error)
{
    size_t error_size = error->size;
    uint64_t ms = 0;

    if (text == NULL) {
        return 0;
    }
    buf_printf(error, "--");
    for (const char *next = key; *next != '\0'; next++) {
        buf_put_u8(error, (uint8_t)(*next == '_' ? '-' : *next));
    }
    buf_printf(error, ": ");
    if (value_duration(bytes_of_string(text), VALUE_MS, min_ms,
                       RELEASE_TIME_MS_MAX, &ms, error) != 0) {
        return ERR_BADARG;
    }
    error->size = error_size;
    pair_u64(pairs, key, ms);
    return 0;
}

static void put_flag(struct term_map *pairs, const char *key, uint32_t flag,
                     bool value)
{
    if (flag != 0) {
        pair_bool(pairs, key, value);
    }
}

/* The command table has refused the options of other commands. */
static int put_options(const struct options_local *local,
                       struct term_map *pairs, struct buf *error)
{
    int rv =
        put_percent(pairs, "canary",
                    local->blue_green != 0 ? "100" : local->canary, 1, error);

    rv = rv != 0 ? rv
                 : put_percent(pairs, "tolerance", local->tolerance, 0, error);
    rv = rv != 0 ? rv
                 : put_time(pairs, "min_healthy_time", local->min_healthy_time,
                            0, error);
    rv = rv != 0 ? rv
                 : put_time(pairs, "healthy_deadline", local->healthy_deadline,
                            1, error);
    rv = rv != 0 ? rv
                 : put_time(pairs, "progress_deadline",
                            local->progress_deadline, 1, error);
    if (local->to != NULL) {
        pair_string(pairs, "to", local->to);
    }
    if (local->max_parallel != 0) {
        pair_u64(pairs, "max_parallel", local->max_parallel);
    }
    if (local->limit != 0) {
        pair_u64(pairs, "limit", size_min(local->limit, PLAN_IDS_MAX));
    }
    put_flag(pairs, "auto_promote", local->auto_promote, true);
    put_flag(pairs, "auto_revert", local->no_auto_revert, false);
    put_flag(pairs, "drop_writes", local->drop_writes, true);
    put_flag(pairs, "revert_state", local->revert_state, true);
    put_flag(pairs, "force", local->force, true);
    return rv;
}

static int read_words(struct options *options, struct buf *error)
{
    struct buf nowhere = {.size_max = 0};
    struct term_map pairs = term_map_begin(&nowhere);

    if (options->local.blue_green != 0 && options->local.canary != NULL) {
        buf_printf(error, "give --blue-green or --canary, not both");
        return ERR_BADARG;
    }
    return put_options(&options->local, &pairs, error);
}

static void put_call(struct member_call *call, const struct options *options)
{
    struct term_map pairs;
    struct buf no_text;

    buf_init(&no_text, 0);
    etf_put_binary(call_argument(call), deploy_target(options));
    pairs = term_map_begin(call_argument(call));
    (void)put_options(&options->local, &pairs, &no_text); /* checked */
}

/* --- Errors --------------------------------------------------------------- */

static const struct advice refusals[] = {
    {"unknown_app", "*", CLI_EXIT_USAGE,
     "no worker has reported this application; name it in the setting "
     "`releases` of the workers"},
    {"not_found", "*", CLI_EXIT_USAGE,
     "there is no such deployment; see `quorate deploy list`"},
    {"no_new_release", "*", CLI_EXIT_USAGE,
     "no worker has the new release; start workers with it, and see `quorate "
     "deploy list`"},
    {"ambiguous_release", "*", CLI_EXIT_USAGE,
     "the workers have several new releases; choose a digest of `quorate "
     "deploy list` with --to"},
    {"in_progress", "*", CLI_EXIT_USAGE,
     "a deployment of this application, or its rollback, is in progress; see "
     "`quorate deploy status`. To deploy another release, run `quorate deploy "
     "rollback --wait` first"},
    {"schema_goes_down", "*", CLI_EXIT_USAGE,
     "the new release has a lower schema, or a server with a lower vsn, so it "
     "can't read the stored states"},
    {"drop_writes_not_confirmed", "*", CLI_EXIT_USAGE,
     "the schemas differ, so an automatic rollback would drop the writes of "
     "the new release; confirm that with --drop-writes, or give "
     "--no-auto-revert"},
    {"too_many_deployments", "*", CLI_EXIT_USAGE,
     "too many rollbacks still keep dropped states; take what you need with "
     "`quorate deploy dropped`, then delete them with `quorate deploy "
     "discard`"},
    {"not_open", "*", CLI_EXIT_USAGE,
     "the deployment has already ended; to change the release again, start a "
     "new deployment"},
    {"share_shrinks", "*", CLI_EXIT_USAGE,
     "the share can only grow; roll the deployment back instead"},
    {"not_complete", "*", CLI_EXIT_USAGE,
     "sandboxes are still on the old release; promote the deployment to 100%, "
     "and wait for it"},
    {"no_old_worker", "*", CLI_EXIT_USAGE,
     "no worker has the old release; start such workers first, or give "
     "--force"},
    {"nothing_dropped", "*", CLI_EXIT_USAGE,
     "this deployment has dropped no writes"},
    {0},
};

static void put_advice(struct buf *text, const struct advice *advice,
                       struct bytes detail)
{
    (void)detail;
    buf_printf(text, "%s: %s", advice->reason, advice->text);
}

/* --- Waiting -------------------------------------------------------------- */

/* Returns the exit code for a status; CLI_EXIT_TEMPFAIL: it has no result. */
static enum cli_exit result_of(struct bytes status, bool wants_rollback)
{
    struct bytes phase = term_get(status, "status");

    if (term_is(phase, "rolled_back")) {
        return wants_rollback ? CLI_EXIT_OK : CLI_EXIT_ROLLED_BACK;
    }
    if (term_is(phase, "paused")) {
        return CLI_EXIT_PAUSED;
    }
    return term_is(phase, "finished") ||
                   (term_is(phase, "healthy") &&
                    term_is(cell_get(status, "options.auto_promote"), "false"))
               ? CLI_EXIT_OK
               : CLI_EXIT_TEMPFAIL;
}

static void tell_progress(struct bytes status, char last[LINE_SIZE_MAX])
{
    char line[LINE_SIZE_MAX];

    deploy_progress(status, line, sizeof(line));
    if (strcmp(line, last) != 0) {
        (void)fprintf(stderr, "quorate: %s\n", line);
        memcpy(last, line, sizeof(line));
    }
}

/* Replaces the status by newer ones. A member or its leader may be lost during
 * a deployment, so failed questions are repeated. */
static enum cli_exit await_result(struct client *client, struct buf *status)
{
    const struct options *options = client->options;
    uint64_t end_ms = clock_now_ms() + options->timeout_ms;
    bool wants_rollback = options->command == OPTIONS_DEPLOY_ROLLBACK;
    char last[LINE_SIZE_MAX] = "";
    char number[24];

    (void)snprintf(
        number, sizeof(number), "%llu",
        (unsigned long long)term_get_u64(buf_bytes(status), "deployment"));
    client->timeout_ms = QUESTION_MS;
    call_begin(&client->call, "deployment", "status");
    etf_put_string_binary(call_argument(&client->call), number);
    (void)term_map_begin(call_argument(&client->call));
    while (result_of(buf_bytes(status), wants_rollback) == CLI_EXIT_TEMPFAIL) {
        if (clock_now_ms() >= end_ms) {
            (void)fprintf(stderr,
                          "quorate: gave up waiting; the deployment "
                          "continues. Give a longer --timeout than %s\n",
                          duration_text(options->timeout_ms).text);
            break;
        }
        tell_progress(buf_bytes(status), last);
        clock_sleep_ms(PAUSE_MS);
        if (ask_call(client) == CLI_EXIT_OK &&
            term_untag(buf_bytes(&client->answer), "ok").size > 0) {
            buf_clear(status);
            buf_put_bytes(status, render_unwrap(buf_bytes(&client->answer)));
        }
    }
    return result_of(buf_bytes(status), wants_rollback);
}

/* Pipelines look only at the exit code and at standard error. */
static void tell_warning(struct bytes status)
{
    if (bytes_is(term_get_binary(status, "warning"), RELEASE_UNTESTED)) {
        (void)fprintf(stderr,
                      "quorate: warning: nothing was tested: no sandbox has "
                      "written its state on the new release. Send it traffic, "
                      "or give a longer --min-healthy-time\n");
    } else if (bytes_is(term_get_binary(status, "warning"), RELEASE_STRANDS)) {
        (void)fprintf(stderr,
                      "quorate: warning: this rollback strands trees: the new "
                      "release has raised a @vsn but not `schema`, so the old "
                      "release can't start the trees that were saved with it. "
                      "Deploy the new release again, or a fix that keeps its "
                      "@vsn; `quorate health` shows the waiting trees\n");
    }
}

int deploy_run(const struct options *options)
{
    struct client client;
    struct buf status;
    enum cli_exit code;

    ask_init(&client, options);
    buf_init(&status, ASK_RESULT_SIZE_MAX);
    code = ask(&client, cli_command(options->command)->question);
    code = client_check(&client, code);
    buf_put_bytes(&status, render_unwrap(buf_bytes(&client.answer)));
    if (code == CLI_EXIT_OK) {
        enum cli_exit result = options->local.wait != 0
                                   ? await_result(&client, &status)
                                   : CLI_EXIT_OK;

        tell_warning(buf_bytes(&status));
        code = client_print(options, buf_bytes(&status));
        code = code != CLI_EXIT_OK ? code : result;
    }
    buf_close(&status);
    ask_close(&client);
    return (int)code;
}

#define QUESTION(word, answer, shown, waits)           \
    const struct question deploy_##word##_question = { \
        .module = "deployment",                        \
        .function = #word,                             \
        .put_call = put_call,                          \
        .read_words = read_words,                      \
        .name = (answer),                              \
        .describe = (shown),                           \
        .is_slow = (waits),                            \
        .advice = refusals,                            \
        .put_advice = put_advice}

QUESTION(plan, "deployment_plan", deploy_describe_plan, false);
QUESTION(start, "deployment", deploy_describe_status, true);
QUESTION(status, "deployment", deploy_describe_status, true);
QUESTION(promote, "deployment", deploy_describe_status, true);
QUESTION(pause, "deployment", deploy_describe_status, false);
QUESTION(rollback, "deployment", deploy_describe_status, true);
QUESTION(finish, "deployment", deploy_describe_status, false);
QUESTION(discard, "deployment", deploy_describe_status, false);
QUESTION(forget, NULL, NULL, false);

const struct question deploy_list_question = {.module = "deployment",
                                              .function = "list",
                                              .name = "deployments",
                                              .describe = deploy_describe_list,
                                              .advice = refusals,
                                              .put_advice = put_advice};
