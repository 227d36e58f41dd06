/* SPDX-License-Identifier: Apache-2.0
 * `quorate wait`: asks a member repeatedly until it is ready. An unreachable
 * member is asked again; a wrong cookie is an error. */
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/durations.h"
#include "cli/fields.h"
#include "command/command.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "settings/value.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

enum {
    PAUSE_MS = 200,         /* between two questions */
    QUESTION_MAX_MS = 5000, /* timeout of one question */
    QUESTION_MIN_MS = 1000, /* a shorter timeout says nothing about a member */
    REFUSALS_MAX = 5,       /* in a row */
};

/* Asks for the local status, which is enough and needs no quorum. Only the
 * leader surely knows of a new member, which is to have replicas. */
static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "status");
    etf_put_list(out, 1);
    etf_put_map(out, 1);
    etf_put_atom(out, "consistency");
    etf_put_atom(out, options->wait == OPTIONS_WAIT_REPLICAS ? "linearizable"
                                                             : "local");
    etf_put_nil(out);
}

const struct question wait_question = {
    .put_call = put_call,
    .is_slow = true,
    .is_in_seconds = true,
};

static uint64_t now_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now); /* can't fail */
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void pause_ms(uint64_t ms)
{
    const struct timespec pause = {.tv_sec = (time_t)(ms / 1000),
                                   .tv_nsec = (long)(ms % 1000) * 1000000};

    (void)nanosleep(&pause, NULL); /* a signal only makes it shorter */
}

static const char *missing_replicas(struct bytes status)
{
    struct bytes states;

    if (fields_find(status, "states", &states) != 0) {
        return "its release is too old to report replicas";
    }
    if (fields_number(status, "states_complete") >=
        fields_number(status, "states")) {
        return NULL;
    }
    return fields_number(status, "cluster_version") < COMMAND_VERSION_3
               ? "re-replication is off until all members have been upgraded"
               : "some states lack replicas; `quorate replicas` shows how many";
}

/* Returns what is missing; NULL: nothing. "Ready" has the same meaning as in
 * the member's log. */
static const char *missing_in(struct bytes status, enum options_wait wait)
{
    if (!fields_is_true(status, "quorum")) {
        return "it has no quorum yet";
    }
    if (wait != OPTIONS_WAIT_QUORUM &&
        fields_number(status, "applied_index") <
            fields_number(status, "commit_index")) {
        return "it has not caught up yet";
    }
    return wait == OPTIONS_WAIT_REPLICAS ? missing_replicas(status) : NULL;
}

/* Reads the member that answers in place of a spare one. */
static void find_proxy(struct bytes probes, struct options_target *ret_target)
{
    struct settings_member member;
    struct etf_reader reader;
    struct buf no_text;
    struct bytes text;

    if (fields_find(probes, "proxy", &text) != 0) {
        return;
    }
    reader = etf_reader_of(text);
    if (etf_read_binary(&reader, &text) != 0) {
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
static enum cli_exit ask_status(const struct options *options,
                                uint32_t timeout_ms, struct ask_reply *reply)
{
    struct options asked = *options;
    enum cli_exit code;

    asked.command = OPTIONS_PROBE;
    code = ask(&asked, timeout_ms, reply);
    if (code == CLI_EXIT_UNAVAILABLE || code == CLI_EXIT_TEMPFAIL) {
        return code;
    }
    if (code == CLI_EXIT_OK) { /* older members lack the function */
        find_proxy(buf_bytes(&reply->result), &asked.target);
    }
    ask_reply_close(reply);
    ask_reply_init(reply);
    asked.command = options->command;
    return ask(&asked, timeout_ms, reply);
}

/* Asks once. Returns CLI_EXIT_OK, or another code with a reason. */
static enum cli_exit look(const struct options *options, uint64_t left_ms,
                          struct ask_reply *reply)
{
    uint32_t timeout_ms =
        left_ms < QUESTION_MAX_MS ? (uint32_t)left_ms : QUESTION_MAX_MS;
    enum cli_exit code = ask_status(options, timeout_ms, reply);
    const char *missing;

    if (code != CLI_EXIT_OK) {
        return code;
    }
    missing = missing_in(buf_bytes(&reply->result), options->wait);
    if (missing == NULL) {
        return CLI_EXIT_OK;
    }
    buf_printf(&reply->why, "%s", missing);
    return CLI_EXIT_TEMPFAIL;
}

/* Asks again. The last question has only the rest of the time. If it times out,
 * the reason of the previous question stays. */
static enum cli_exit look_again(const struct options *options, uint64_t left_ms,
                                struct ask_reply *reply)
{
    struct ask_reply next;
    enum cli_exit code;

    ask_reply_init(&next);
    code = look(options, left_ms, &next);
    if (code == CLI_EXIT_TEMPFAIL && next.result.size == 0 &&
        left_ms < QUESTION_MIN_MS) {
        ask_reply_close(&next);
    } else {
        ask_reply_close(reply);
        *reply = next;
    }
    return code;
}

/* Returns whether to ask again. A member that is shutting down closes
 * connections like one with another cookie, so only several refusals in a row
 * count as a wrong cookie. */
static bool is_passing(enum cli_exit code, const struct ask_reply *reply,
                       uint32_t *refusals)
{
    if (code == CLI_EXIT_UNAVAILABLE &&
        client_is_about_cookie(buf_bytes(&reply->why))) {
        (*refusals)++;
        return *refusals < REFUSALS_MAX;
    }
    *refusals = 0;
    return code == CLI_EXIT_TEMPFAIL || code == CLI_EXIT_UNAVAILABLE;
}

int wait_run(const struct options *options)
{
    uint64_t end_ms = now_ms() + options->timeout_ms;
    uint64_t left_ms = options->timeout_ms;
    struct ask_reply reply;
    uint32_t refusals = 0;
    enum cli_exit code;

    ask_reply_init(&reply);
    code = look(options, left_ms, &reply);
    while (is_passing(code, &reply, &refusals)) {
        uint64_t now = now_ms();

        if (now + PAUSE_MS >= end_ms) {
            (void)fprintf(stderr,
                          "quorate: gave up waiting for %s: %.*s (after %s)\n",
                          options->target.name, (int)reply.why.size,
                          (const char *)reply.why.data,
                          duration_text(options->timeout_ms).text);
            ask_reply_close(&reply);
            return CLI_EXIT_TEMPFAIL;
        }
        left_ms = end_ms - now - PAUSE_MS;
        pause_ms(PAUSE_MS);
        code = look_again(options, left_ms, &reply);
    }
    if (code != CLI_EXIT_OK) {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    }
    ask_reply_close(&reply);
    return (int)code;
}
