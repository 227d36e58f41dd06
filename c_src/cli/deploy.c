/* SPDX-License-Identifier: Apache-2.0
 * `quorate deploy`: calls the module `deployment`, and with --wait asks for the
 * status until the deployment has a result, or needs a person. */
#include "api/deployment.h"
#include "base/err.h"
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/deploy_show.h"
#include "cli/durations.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "io/loop.h"
#include "registry/release_limits.h"
#include "settings/text.h"
#include "settings/value.h"

#include <stdio.h>
#include <time.h>

enum {
    PAUSE_MS = 250,
    QUESTION_MS = 5000,
    CALL_SIZE_MAX = 4096,
    LINE_SIZE_MAX = 256,
    PLAN_IDS_MAX = 10000,
};

/* --- The call ------------------------------------------------------------- */

/* The pairs of a map, and their number. */
struct pairs {
    struct buf terms;
    uint32_t count;
};

static struct buf *put_key(struct pairs *pairs, const char *key)
{
    pairs->count++;
    etf_put_atom(&pairs->terms, key);
    return &pairs->terms;
}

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

static int put_percent(struct pairs *pairs, const char *key, const char *text,
                       uint32_t min, struct buf *error)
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
    etf_put_double(put_key(pairs, key), share / 100.0);
    return 0;
}

static int put_time(struct pairs *pairs, const char *key, const char *text,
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
    etf_put_u64(put_key(pairs, key), ms);
    return 0;
}

static void put_flag(struct pairs *pairs, const char *key, uint32_t flag,
                     bool value)
{
    if (flag != 0) {
        etf_put_bool(put_key(pairs, key), value);
    }
}

/* The command table has refused the options of other commands. */
static int put_options(const struct options_local *local, struct pairs *pairs,
                       struct buf *error)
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
        etf_put_string_binary(put_key(pairs, "to"), local->to);
    }
    if (local->max_parallel != 0) {
        etf_put_u64(put_key(pairs, "max_parallel"), local->max_parallel);
    }
    if (local->limit != 0) {
        etf_put_u64(put_key(pairs, "limit"),
                    size_min(local->limit, PLAN_IDS_MAX));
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
    struct pairs pairs = {.count = 0};
    int rv;

    if (options->local.blue_green != 0 && options->local.canary != NULL) {
        buf_printf(error, "give --blue-green or --canary, not both");
        return ERR_BADARG;
    }
    buf_init(&pairs.terms, 0);
    rv = put_options(&options->local, &pairs, error);
    buf_close(&pairs.terms);
    return rv;
}

static void put_call(struct buf *out, const struct options *options)
{
    struct pairs pairs = {.count = 0};
    struct buf no_text;

    buf_init(&no_text, 0);
    buf_init(&pairs.terms, CALL_SIZE_MAX);
    if (options->command != OPTIONS_DEPLOY_STATUS) {
        (void)put_options(&options->local, &pairs, &no_text); /* checked */
    }
    etf_put_tuple(out, 3);
    etf_put_atom(out, "deployment");
    etf_put_atom(out,
                 options_command_name(options->command) + sizeof("deploy"));
    etf_put_list(out, 2);
    etf_put_binary(out, deploy_target(options));
    etf_put_map(out, pairs.count);
    buf_put_bytes(out, buf_bytes(&pairs.terms));
    etf_put_nil(out);
    out->error = out->error != 0 ? out->error : buf_error(&pairs.terms);
    buf_close(&pairs.terms);
}

/* --- Errors --------------------------------------------------------------- */

static const struct {
    const char *atom;
    const char *text;
} refusals[] = {
    {"unknown_app", "no worker has reported this application; name it in the "
                    "setting `releases` of the workers"},
    {"not_found", "there is no such deployment; see `quorate deploy list`"},
    {"no_new_release", "no worker has the new release; start workers with it, "
                       "and see `quorate deploy list`"},
    {"ambiguous_release", "the workers have several new releases; choose a "
                          "digest of `quorate deploy list` with --to"},
    {"in_progress", "a deployment of this application, or its rollback, is in "
                    "progress; see `quorate deploy status`. To deploy another "
                    "release, run `quorate deploy rollback --wait` first"},
    {"schema_goes_down", "the new release has a lower schema, or a server with "
                         "a lower vsn, so it can't read the stored states"},
    {"drop_writes_not_confirmed",
     "the schemas differ, so an automatic rollback would drop the writes of "
     "the new release; confirm that with --drop-writes, or give "
     "--no-auto-revert"},
    {"too_many_deployments", "too many rollbacks still keep dropped states; "
                             "run `quorate deploy discard`"},
    {"not_open", "the deployment has already ended; to change the release "
                 "again, start a new deployment"},
    {"share_shrinks", "the share can only grow; roll the deployment back "
                      "instead"},
    {"not_complete", "sandboxes are still on the old release; promote the "
                     "deployment to 100%, and wait for it"},
    {"no_old_worker", "no worker has the old release; start such workers "
                      "first, or give --force"},
    {"nothing_dropped", "this deployment has dropped no writes"},
};

/* Returns the atom of {error, Atom} or {error, {Atom, _}}; or nothing. */
static struct bytes error_of(struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct etf_reader inner;
    struct bytes atom;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "error")) {
        return bytes_of(NULL, 0);
    }
    inner = reader;
    if (etf_read_tuple_of(&inner, 2) == 0) {
        reader = inner;
    }
    return etf_read_atom(&reader, &atom) == 0 ? atom : bytes_of_string("error");
}

static enum cli_exit tell_error(const struct options *options,
                                struct bytes answer)
{
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++) {
        if (bytes_is(error_of(answer), refusals[i].atom)) {
            (void)fprintf(stderr, "quorate: %s: %s\n", refusals[i].atom,
                          refusals[i].text);
            return CLI_EXIT_USAGE;
        }
    }
    return client_tell_error(options, answer);
}

/* --- Waiting -------------------------------------------------------------- */

/* Returns the exit code for a status; CLI_EXIT_TEMPFAIL: it has no result. */
static enum cli_exit result_of(struct bytes status, bool wants_rollback)
{
    struct bytes rules;

    if (deploy_has(status, "status", "rolled_back")) {
        return wants_rollback ? CLI_EXIT_OK : CLI_EXIT_ROLLED_BACK;
    }
    if (deploy_has(status, "status", "paused")) {
        return CLI_EXIT_PAUSED;
    }
    return deploy_has(status, "status", "finished") ||
                   (deploy_has(status, "status", "healthy") &&
                    fields_find(status, "options", &rules) == 0 &&
                    !fields_is_true(rules, "auto_promote"))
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

/* Replaces the reply by newer ones. A member or its leader may be lost during a
 * deployment, so failed questions are repeated. */
static enum cli_exit await_result(const struct options *options,
                                  struct ask_reply *reply)
{
    const struct timespec pause = {.tv_nsec = PAUSE_MS * 1000000L};
    uint64_t end_ms = loop_clock_us() / 1000 + options->timeout_ms;
    bool wants_rollback = options->command == OPTIONS_DEPLOY_ROLLBACK;
    struct bytes status = deploy_value(buf_bytes(&reply->result));
    struct options asked = *options;
    char last[LINE_SIZE_MAX] = "";
    char number[24];

    (void)snprintf(number, sizeof(number), "%llu",
                   (unsigned long long)fields_number(status, "deployment"));
    asked.command = OPTIONS_DEPLOY_STATUS;
    asked.local.words[0] = number;
    while (result_of(status, wants_rollback) == CLI_EXIT_TEMPFAIL) {
        struct ask_reply next;

        if (loop_clock_us() / 1000 >= end_ms) {
            (void)fprintf(stderr,
                          "quorate: gave up waiting; the deployment "
                          "continues. Give a longer --timeout than %s\n",
                          duration_text(options->timeout_ms).text);
            break;
        }
        tell_progress(status, last);
        (void)nanosleep(&pause, NULL); /* a signal only makes it shorter */
        ask_reply_init(&next);
        if (ask(&asked, QUESTION_MS, &next) == CLI_EXIT_OK &&
            deploy_value(buf_bytes(&next.result)).size > 0) {
            ask_reply_close(reply);
            *reply = next;
            status = deploy_value(buf_bytes(&reply->result));
        } else {
            ask_reply_close(&next);
        }
    }
    return result_of(status, wants_rollback);
}

/* Pipelines look only at the exit code and at standard error. */
static void tell_untested(struct bytes status)
{
    struct etf_reader reader = etf_reader_of(deploy_field(status, "warning"));
    struct bytes warning;

    if (etf_read_binary(&reader, &warning) == 0 &&
        bytes_is(warning, RELEASE_UNTESTED)) {
        (void)fprintf(stderr,
                      "quorate: warning: nothing was tested: no sandbox has "
                      "written its state on the new release. Send it traffic, "
                      "or give a longer --min-healthy-time\n");
    }
}

int deploy_run(const struct options *options)
{
    struct ask_reply reply;
    enum cli_exit code;

    ask_reply_init(&reply);
    code = ask(options, options->timeout_ms, &reply);
    if (code != CLI_EXIT_OK) {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    } else if (error_of(buf_bytes(&reply.result)).size > 0) {
        code = tell_error(options, buf_bytes(&reply.result));
    } else {
        enum cli_exit result = options->local.wait != 0
                                   ? await_result(options, &reply)
                                   : CLI_EXIT_OK;

        tell_untested(deploy_value(buf_bytes(&reply.result)));
        code = client_print(options, buf_bytes(&reply.result));
        code = code != CLI_EXIT_OK ? code : result;
    }
    ask_reply_close(&reply);
    return (int)code;
}

#define QUESTION(word, shown, waits)                                        \
    const struct question deploy_##word##_question = {.put_call = put_call, \
                                                      .read_words =         \
                                                          read_words,       \
                                                      .render = (shown),    \
                                                      .is_slow = (waits)}

QUESTION(plan, deploy_render_plan, false);
QUESTION(start, deploy_render_status, true);
QUESTION(status, deploy_render_status, true);
QUESTION(promote, deploy_render_status, true);
QUESTION(pause, deploy_render_status, false);
QUESTION(rollback, deploy_render_status, true);
QUESTION(finish, deploy_render_status, false);
QUESTION(discard, deploy_render_status, false);
QUESTION(forget, render_nothing, false);

const struct question deploy_list_question = {.module = "deployment",
                                              .function = "list",
                                              .name = "deployments",
                                              .describe = deploy_describe_list};
