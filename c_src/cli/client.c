/* SPDX-License-Identifier: Apache-2.0
 * Runs commands that ask a member once, and prints the answer or the error. */
#include "cli/client.h"

#include "base/err.h"
#include "cli/commands.h"
#include "cli/durations.h"
#include "cli/member.h"
#include "cli/render.h"
#include "cli/tables.h"
#include "etf/reader.h"

#include "json/json.h"
#include <stdio.h>
#include <string.h>

enum { OUTPUT_SIZE_MAX = 1024 * 1024 * 1024 }; /* bytes */

void client_tell_failure(const struct options *options, enum cli_exit code,
                         struct bytes why)
{
    const struct options_target *target = &options->target;
    const char *advice = "is it running? see `quorate help start`";
    char longer[96];

    if (code == CLI_EXIT_CONFIG) {
        (void)fprintf(stderr, "quorate: %.*s\n", (int)why.size,
                      (const char *)why.data);
        return;
    }
    if (code == CLI_EXIT_TEMPFAIL) {
        (void)snprintf(longer, sizeof(longer),
                       "try again, or with a longer --timeout than %s",
                       duration_text(options->timeout_ms).text);
        advice = longer;
    } else if (client_is_about_cookie(why)) {
        advice = "give the member's cookie with --cookie-file";
    }
    (void)fprintf(stderr, "quorate: no answer from %s%s%s: %.*s; %s\n",
                  target->name, target->has_address ? " at " : "",
                  target->has_address ? target->address.text : "",
                  (int)why.size, (const char *)why.data, advice);
}

bool client_is_about_cookie(struct bytes why)
{
    return why.size > 0 && memmem(why.data, why.size, "cookie", 6) != NULL;
}

/* Returns whether the answer is {error, Reason}. */
static bool is_error(struct bytes result)
{
    struct etf_reader reader = etf_reader_of(result);

    return etf_read_tuple_of(&reader, 2) == 0 &&
           etf_take_atom(&reader, "error");
}

/* Returns what the answer {error, limit} means for this command, or NULL. */
static const char *limit_of(enum options_command command, struct bytes result)
{
    struct etf_reader reader = etf_reader_of(result);

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "error") || !etf_take_atom(&reader, "limit")) {
        return NULL;
    }
    if (command == OPTIONS_SECURITY_REVOKE) {
        return "the list has 1,024 revoked certificates that have not expired; "
               "replace the authority instead: docs/operations/rotation.md";
    }
    return command == OPTIONS_MEMBER_ADD
               ? "a cluster has at most 7 voters; see docs/reference/limits.md"
               : NULL;
}

enum cli_exit client_tell_error(const struct options *options,
                                struct bytes result)
{
    enum cli_exit code;
    const char *advice = member_advice(result, &code);
    const char *limit = limit_of(options->command, result);
    struct buf text;
    int rv;

    buf_init(&text, OUTPUT_SIZE_MAX);
    rv = json_put_term(&text, result);
    (void)fprintf(stderr, "quorate: %s answered %.*s; %s\n",
                  options->target.name, rv == 0 ? (int)text.size : 0,
                  (const char *)text.data, limit != NULL ? limit : advice);
    buf_close(&text);
    return code;
}

enum cli_exit client_print(const struct options *options, struct bytes result)
{
    struct buf text;
    int rv;

    buf_init(&text, OUTPUT_SIZE_MAX);
    rv = render(&text, cli_command(options->command)->question, options->output,
                result);
    if (rv != 0) {
        (void)fprintf(stderr,
                      "quorate: the answer of %s is not understood (%s); does "
                      "it run the same release?\n",
                      options->target.name, err_text(rv));
    } else if (fwrite(text.data, 1, text.size, stdout) != text.size ||
               fflush(stdout) != 0) {
        rv = ERR_IO; /* closed pipe: nobody reads the output */
    }
    buf_close(&text);
    return rv == 0 ? CLI_EXIT_OK : CLI_EXIT_SOFTWARE;
}

/* Returns the exit code for an answer that was printed, but is incomplete or
 * reports a problem. */
static enum cli_exit look_closer(const struct options *options,
                                 const struct ask_reply *reply)
{
    const struct question *question = cli_command(options->command)->question;

    if (reply->cut_after > 0) {
        (void)fprintf(stderr,
                      "quorate: the list is cut off after %u rows: %.*s; try "
                      "again with a longer --timeout\n",
                      (unsigned)reply->cut_after, (int)reply->why.size,
                      (const char *)reply->why.data);
        return CLI_EXIT_TEMPFAIL;
    }
    return question->judge == NULL
               ? CLI_EXIT_OK
               : question->judge(options, buf_bytes(&reply->result));
}

int client_run(const struct options *options)
{
    struct ask_reply reply;
    enum cli_exit code;

    ask_reply_init(&reply);
    code = ask(options, options->timeout_ms, &reply);
    if (code != CLI_EXIT_OK && reply.cut_after == 0) {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    } else if (is_error(buf_bytes(&reply.result))) {
        code = client_tell_error(options, buf_bytes(&reply.result));
    } else {
        code = client_print(options, buf_bytes(&reply.result));
        code = code != CLI_EXIT_OK ? code : look_closer(options, &reply);
    }
    ask_reply_close(&reply);
    return (int)code;
}
