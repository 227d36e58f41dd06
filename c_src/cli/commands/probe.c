/* SPDX-License-Identifier: Apache-2.0
 * `quorate probe`: asks a member once whether it has started, is ready, or is
 * alive. The answers are those of /startupz, /readyz and /livez. */
#include "base/err.h"
#include "cli/client/client.h"
#include "cli/commands.h"

#include <stdio.h>
#include <strings.h>

/* Returns the key of a probe in the answer; NULL: there is no such probe. */
static const char *key_of(const struct options *options)
{
    static const char *const words[][2] = {
        {"startup", "startup"}, {"ready", "ready"},   {"readiness", "ready"},
        {"live", "live"},       {"liveness", "live"},
    };

    if (options->local.word_count == 0) {
        return "ready";
    }
    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcasecmp(options->local.words[0], words[i][0]) == 0) {
            return words[i][1];
        }
    }
    return NULL;
}

static int read_words(struct options *options, struct buf *error)
{
    return question_check(key_of(options) != NULL, error,
                          "unknown probe; give startup, ready or live");
}

const struct question probe_question = {
    .module = "health_checker",
    .function = "probes",
    .read_words = read_words,
    .may_lack_words = true,
};

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    struct bytes value = term_get(answer, key_of(options));
    struct bytes why = term_has_type(value, ETF_BINARY)
                           ? term_binary(value)
                           : bytes_of_string("its answer can't be read");

    if (term_is(value, "ok")) {
        return CLI_EXIT_OK;
    }
    (void)fprintf(stderr, "quorate: the probe `%s` fails at %s: %.*s\n",
                  key_of(options), options->target.name, (int)why.size,
                  (const char *)why.data);
    return CLI_EXIT_TEMPFAIL;
}

int probe_run(const struct options *options)
{
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    code = client_tell_failure(&client, ask(&client, &probe_question));
    if (code == CLI_EXIT_OK) {
        code = judge(options, buf_bytes(&client.answer));
    }
    ask_close(&client);
    return (int)code;
}
