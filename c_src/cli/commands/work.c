/* SPDX-License-Identifier: Apache-2.0
 * `quorate work list`, `release` and `discard`. */
#include "cli/client/jobs_request.h"
#include "cli/commands.h"
#include "cli/output/cells.h"

#include <inttypes.h>
#include <stdio.h>

static void cell_kind(struct buf *text, struct bytes row, const char *path)
{
    cell_value(text, row, path);
    jobs_put_rule(text, row, ", queued: ");
}

static const struct column columns[] = {
    {"SERVER", "server", cell_value},   {"KIND", "kind", cell_kind},
    {"SINCE", "since", cell_time_ms},   {"NAME", "name", cell_value},
    {"ID", "id", cell_value},           {"TO", "to", cell_value},
    {"MESSAGE", "message", cell_value}, {0},
};

const struct question work_list_question = {.read_words = jobs_read_words,
                                            .may_lack_words = true,
                                            .name = "work",
                                            .columns = columns,
                                            .rows = "work"};

static void describe_change(struct buf *text, struct bytes result)
{
    buf_printf(text, "matched  %" PRIu64 "\nchanged  %" PRIu64 "\n",
               term_get_u64(result, "matched"),
               term_get_u64(result, "changed"));
}

const struct question work_change_question = {.read_words = jobs_read_words,
                                              .may_lack_words = true,
                                              .name = "work_change",
                                              .describe = describe_change};

static enum cli_exit find(struct client *client)
{
    const struct jobs_request request = {.name = "list_work",
                                         .limit = client->options->local.limit};
    enum cli_exit code = jobs_carry_out(client, &request);

    ask_disconnect(client); /* the reader of the output may take long */
    if (code == CLI_EXIT_OK &&
        term_get_u64(jobs_result(client), "overdue_servers") > 0) {
        jobs_tell(jobs_result(client),
                  "more work may be held later, because {#overdue_servers} "
                  "servers have not handled their overdue timers yet; list it "
                  "again before you release or discard it, and see `quorate "
                  "health` if this lasts");
    }
    return code;
}

static enum cli_exit list(struct client *client)
{
    enum cli_exit code = find(client);

    if (code == CLI_EXIT_OK) {
        struct bytes result = jobs_result(client);

        code = client_print(client->options, result);
        if (term_get_u64(result, "matched") >
            term_count(term_get(result, "work"))) {
            jobs_tell(result, "{#matched} match in all; name a module or a "
                              "server, or raise --limit up to 1000");
        }
    }
    return code;
}

int work_list_run(const struct options *options)
{
    return client_run_with(options, list);
}

static bool is_confirmed(const struct options *options, const char *verb,
                         uint64_t count)
{
    (void)fprintf(stderr, "quorate: work to %s: %" PRIu64, verb, count);
    return jobs_is_confirmed(options, "continue",
                             "\nquorate: nothing was changed; add --yes");
}

static enum cli_exit change(struct client *client)
{
    const struct options *options = client->options;
    bool releases = options->command == OPTIONS_WORK_RELEASE;
    enum cli_exit code = find(client);
    const struct jobs_request action = {
        .name = releases ? "release_work" : "discard_work",
        .is_action = true,
        .total = term_get_u64(jobs_result(client), "matched")};

    if (code == CLI_EXIT_OK && action.total > 0 &&
        options->local.dry_run == 0) {
        code = is_confirmed(options, releases ? "release" : "discard",
                            action.total)
                   ? jobs_carry_out(client, &action)
                   : CLI_EXIT_USAGE;
        if (code == CLI_EXIT_OK && !releases) {
            jobs_tell(jobs_result(client),
                      "discarded {#changed} jobs, messages or projections");
        }
    }
    if (code == CLI_EXIT_OK) {
        code = client_print(options, jobs_result(client));
    }
    return jobs_has_status(client, "stopped") ? CLI_EXIT_TEMPFAIL : code;
}

int work_change_run(const struct options *options)
{
    return client_run_with(options, change);
}
