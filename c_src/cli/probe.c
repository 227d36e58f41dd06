/* SPDX-License-Identifier: Apache-2.0
 * `quorate probe`: asks a member once whether it has started, is ready, or is
 * alive. The answers are those of /startupz, /readyz and /livez. */
#include "base/err.h"
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "etf/reader.h"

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
    if (key_of(options) == NULL) {
        buf_printf(error, "that is no probe; give startup, ready or live");
        return ERR_BADARG;
    }
    return 0;
}

const struct question probe_question = {
    .module = "health_checker",
    .function = "probes",
    .read_words = read_words,
    .may_lack_words = true,
};

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    struct bytes why = bytes_of_string("its answer can't be read");
    struct bytes value;

    if (fields_find(answer, key_of(options), &value) == 0) {
        struct etf_reader reader = etf_reader_of(value);

        if (etf_take_atom(&reader, "ok")) {
            return CLI_EXIT_OK;
        }
        if (etf_read_binary(&reader, &value) == 0) {
            why = value;
        }
    }
    (void)fprintf(stderr, "quorate: the probe `%s` fails at %s: %.*s\n",
                  key_of(options), options->target.name, (int)why.size,
                  (const char *)why.data);
    return CLI_EXIT_TEMPFAIL;
}

int probe_run(const struct options *options)
{
    struct ask_reply reply;
    enum cli_exit code;

    ask_reply_init(&reply);
    code = ask(options, options->timeout_ms, &reply);
    if (code == CLI_EXIT_OK) {
        code = judge(options, buf_bytes(&reply.result));
    } else {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    }
    ask_reply_close(&reply);
    return (int)code;
}
