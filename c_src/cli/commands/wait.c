/* SPDX-License-Identifier: Apache-2.0
 * `quorate wait`: asks a member repeatedly until it is ready. An unreachable
 * member is asked again; a wrong cookie is an error. */
#include "cli/commands/wait.h"

#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/commands/wait_starts.h"
#include "cli/output/durations.h"
#include "cli/output/refusal.h"
#include "command/command.h"
#include "settings/value.h"
#include "store/clock.h"

#include <stdio.h>
#include <string.h>

enum {
    PAUSE_MS = 200,         /* between two questions */
    QUESTION_MAX_MS = 5000, /* timeout of one question */
    QUESTION_MIN_MS = 1000, /* a shorter timeout says nothing about a member */
    REFUSALS_MAX = 5,       /* in a row */
};

static bool awaits_replicas(enum options_wait wait)
{
    return wait == OPTIONS_WAIT_REPLICAS || wait == OPTIONS_WAIT_TOLERANCE;
}

/* Asks for the local status, which is enough and needs no quorum. Only the
 * leader surely knows of a new member, which is to have replicas. */
static void put_call(struct member_call *call, const struct options *options)
{
    struct term_map map = term_map_begin(call_argument(call));

    pair_atom(&map, "consistency",
              awaits_replicas(options->wait) ? "linearizable" : "local");
}

const struct question wait_question = {
    .module = "quorate",
    .function = "status",
    .put_call = put_call,
    .is_slow = true,
    .is_in_seconds = true,
};

static const char *missing_replicas(struct bytes status)
{
    /* A member whose read fails, as in an election, answers from its own log.
     * That may lack the changes that have made states depend on one disk. */
    if (!term_is(term_get(status, "consistency"), "linearizable")) {
        return "it has not caught up yet";
    }
    if (term_get_u64(status, "failed_disks") > 0) {
        return "a disk hangs, fails or is gone, as `quorate health` shows";
    }
    if (term_get_u64(status, "states_complete") >=
        term_get_u64(status, "states")) {
        return NULL;
    }
    return "some states lack replicas, or a member has not confirmed its "
           "writes; see `quorate replicas` and `quorate health`";
}

const char *wait_missing_in(struct bytes status, enum options_wait wait)
{
    if (!term_get_bool(status, "quorum")) {
        return "it has no quorum yet; `quorate health` says why, "
               "and whether it needs `quorate init`";
    }
    if (wait != OPTIONS_WAIT_QUORUM &&
        term_get_u64(status, "applied_index") <
            term_get_u64(status, "commit_index")) {
        return "it has not caught up yet";
    }
    if (wait == OPTIONS_WAIT_READY &&
        term_get_bool(status, "awaits_takeover")) {
        return "it has yet to take over the states in PostgreSQL; `quorate "
               "store status` shows what it waits for";
    }
    if (wait == OPTIONS_WAIT_TOLERANCE &&
        term_get_u64(status, "failure_tolerance") == 0) {
        return "the loss of one more voter would stop the cluster; `quorate "
               "members` shows who votes. With fewer than three nodes, use "
               "`--for replicas`";
    }
    return awaits_replicas(wait) ? missing_replicas(status) : NULL;
}

/* Reads the member that answers in place of a spare one. */
static void find_proxy(struct bytes probes, struct options_target *ret_target)
{
    struct settings_member member;
    struct bytes text = term_get_binary(probes, "proxy");
    struct buf no_text;

    if (text.size == 0) {
        return;
    }
    buf_init(&no_text, 0);
    if (value_member(text, &member, &no_text) == 0) {
        memcpy(ret_target->name, member.name, sizeof(member.name));
        ret_target->address = member.address;
        ret_target->has_address = true;
    } else if (value_name(text, ret_target->name, &no_text) == 0) {
        ret_target->has_address = false;
    }
}

/* A member that has no place in its cluster has no log either. Once it is
 * ready, one of the others is asked. */
static enum cli_exit ask_status(struct client *client)
{
    enum cli_exit code;

    ask_disconnect(client);
    client->target = client->options->target;
    code = ask(client, &probe_question);
    if (code != CLI_EXIT_OK) {
        return code;
    }
    find_proxy(buf_bytes(&client->answer), &client->target);
    ask_disconnect(client);
    return ask(client, &wait_question);
}

/* A member rarely repeats a login that PostgreSQL has rejected, so its finding
 * may be old. The answer doesn't matter; a member of 0.13 says `undef`. */
static enum cli_exit retry_logins(struct client *client)
{
    enum cli_exit code;

    call_begin(&client->call, "store_manager", "retry_logins");
    code = ask_call(client);
    return code == CLI_EXIT_OK ? ask(client, &wait_question) : code;
}

/* Asks once. Returns CLI_EXIT_OK, or another code with a reason. */
static enum cli_exit look(struct client *client, struct wait_starts *starts,
                          bool *may_retry)
{
    enum cli_exit code = ask_status(client);
    const char *missing;
    struct bytes risk;

    if (code == CLI_EXIT_OK && *may_retry &&
        term_has(buf_bytes(&client->answer), "stop_risk")) {
        *may_retry = false;
        code = retry_logins(client);
    }
    if (code != CLI_EXIT_OK) {
        return code;
    }
    missing =
        wait_missing_in(buf_bytes(&client->answer), client->options->wait);
    risk = term_get_binary(buf_bytes(&client->answer), "stop_risk");
    if (missing == NULL && risk.size > 0 &&
        client->options->wait == OPTIONS_WAIT_TOLERANCE) {
        cells_fill(&client->why, buf_bytes(&client->answer), "{stop_risk}");
        return CLI_EXIT_TEMPFAIL;
    }
    if (missing == NULL) {
        return client->options->wait == OPTIONS_WAIT_STARTS
                   ? wait_starts_look(client, starts)
                   : CLI_EXIT_OK;
    }
    buf_printf(&client->why, "%s", missing);
    if (term_has(buf_bytes(&client->answer), "failing_voters")) {
        buf_printf(&client->why, "; free or repair the disk of ");
        cell_names(&client->why, buf_bytes(&client->answer), "failing_voters");
        buf_printf(&client->why, ", where writes keep failing");
    }
    return CLI_EXIT_TEMPFAIL;
}

/* Returns whether to ask again. A member that is shutting down closes
 * connections like one with another cookie, so only several refusals in a row
 * count as a wrong cookie. */
static bool is_passing(enum cli_exit code, const struct client *client,
                       uint32_t *refusals)
{
    if (code == CLI_EXIT_UNAVAILABLE &&
        refusal_is_about_cookie(buf_bytes(&client->why))) {
        (*refusals)++;
        return *refusals < REFUSALS_MAX;
    }
    *refusals = 0;
    return code == CLI_EXIT_TEMPFAIL || code == CLI_EXIT_UNAVAILABLE;
}

static enum cli_exit await(struct client *client, struct wait_starts *starts)
{
    const struct options *options = client->options;
    uint64_t end_ms = clock_now_ms() + options->timeout_ms;
    uint64_t left_ms = options->timeout_ms;
    char why[SETTINGS_ERROR_SIZE_MAX] = "";
    /* A worker takes its time before it reports another as silent. */
    uint64_t enough_ms = options->wait == OPTIONS_WAIT_STARTS ? QUESTION_MAX_MS
                                                              : QUESTION_MIN_MS;
    bool may_retry = options->wait == OPTIONS_WAIT_TOLERANCE;
    uint32_t refusals = 0;

    for (;;) {
        enum cli_exit code;
        uint64_t next_ms;

        client->timeout_ms = (uint32_t)size_min(left_ms, QUESTION_MAX_MS);
        code = look(client, starts, &may_retry);
        if (starts->is_final) {
            print_sentence(&client->why);
            return code;
        }
        if (!is_passing(code, client, &refusals)) {
            return client_tell_failure(client, code);
        }
        /* The last question has only the rest of the time. If it times out, the
         * reason of the previous question stays. */
        if (why[0] == '\0' || code != CLI_EXIT_TEMPFAIL ||
            client->answer.size > 0 || left_ms >= enough_ms) {
            (void)snprintf(why, sizeof(why), "%.*s", (int)client->why.size,
                           (const char *)client->why.data);
        }
        next_ms = clock_now_ms() + PAUSE_MS;
        if (next_ms >= end_ms) {
            (void)fprintf(stderr,
                          "quorate: gave up waiting for %s: %s (after %s)\n",
                          options->target.name, why,
                          duration_text(options->timeout_ms).text);
            return CLI_EXIT_TEMPFAIL;
        }
        left_ms = end_ms - next_ms;
        clock_sleep_ms(PAUSE_MS);
    }
}

int wait_run(const struct options *options)
{
    struct wait_starts starts;
    struct client client;
    enum cli_exit code;

    if (options->local.worker != NULL && options->wait != OPTIONS_WAIT_STARTS) {
        (void)fprintf(stderr, "quorate: warning: --worker is ignored without "
                              "--for starts, so no saved state is tried\n");
    }
    wait_starts_init(&starts);
    ask_init(&client, options);
    code = await(&client, &starts);
    wait_starts_finish(&starts, code == CLI_EXIT_OK);
    ask_close(&client);
    return (int)code;
}
