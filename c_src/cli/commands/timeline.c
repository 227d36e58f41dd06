/* SPDX-License-Identifier: Apache-2.0
 * `quorate timeline`. A worker reads it (quorate_timeline_rows.erl). */
#include "cli/client/jobs_request.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"

#include <inttypes.h>

static void cell_duration(struct buf *text, struct bytes row, const char *path)
{
    uint64_t ms = term_get_u64(row, path);

    if (term_has(row, path)) {
        buf_printf(text, "%" PRIu64 ".%03" PRIu64 " s", ms / 1000, ms % 1000);
    } else {
        buf_put_u8(text, '-');
    }
}

static void put_event(struct buf *text, struct bytes row, const char *path)
{
    static const struct {
        const char *key;
        const char *form;
    } parts[] = {
        {"name", " {name}"},        {"function", " {function}"},
        {"to", " to {to}"},         {"cause", ": {cause}"},
        {"outcome", ": {outcome}"}, {"reason", " ({reason})"},
    };

    cell_plain(text, row, path);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (term_has(row, parts[i].key)) {
            cells_fill(text, row, parts[i].form);
        }
    }
    if (term_has(row, "rule")) {
        jobs_put_rule(text, row, ": ");
    } else if (term_has(row, "until")) {
        buf_printf(text, " until ");
        cell_time_ms(text, row, "until");
    }
}

static void cell_event(struct buf *text, struct bytes row, const char *path)
{
    put_event(text, row, path);
    jobs_put_doubts(text, row, "; ", "");
}

static void cell_event_with_value(struct buf *text, struct bytes row,
                                  const char *path)
{
    size_t start = text->size;

    put_event(text, row, path);
    if (term_has(row, "value")) {
        cells_fill(text, row, " = {value}");
    }
    jobs_mask_unprintable(text, start);
    jobs_put_doubts(text, row, "; ", "");
}

const struct question timeline_question = {.read_words = jobs_read_words};

static int print(const struct options *options, struct bytes result)
{
    const struct column columns[] = {
        {"TIME", "at", cell_time_ms},
        {"VERSION", "version", cell_value},
        {"JOB", "job", cell_value},
        {"RUN", "run", cell_nonzero},
        {"TOOK", "duration", cell_duration},
        {"EVENT", "event",
         options->local.values > 0 ? cell_event_with_value : cell_event},
        {0},
    };
    const struct question table = {.name = "timeline", .columns = columns};

    return print_answer(&table, options->output, term_get(result, "events"));
}

static enum cli_exit show(struct client *client)
{
    const struct options *options = client->options;
    const struct jobs_request request = {.name = "timeline"};
    enum cli_exit code = jobs_carry_out(client, &request);

    ask_disconnect(client); /* the reader of the output may take long */
    if (code != CLI_EXIT_OK) {
        return code;
    }
    return client_check_output(options, print(options, jobs_result(client)));
}

int timeline_run(const struct options *options)
{
    return client_run_with(options, show);
}
