/* SPDX-License-Identifier: Apache-2.0
 * `quorate health`: prints the problems of the cluster and their remedies. */
#include "cli/commands.h"
#include "cli/output/columns.h"

enum { INDENT = 4, MINUTE_S = 60, HOUR_S = 60 * 60, DAY_S = 24 * 60 * 60 };

static void put_time(struct buf *text, uint64_t ms)
{
    uint64_t s = ms / 1000;

    if (s / MINUTE_S < 2) {
        buf_printf(text, "%llu s", (unsigned long long)s);
    } else if (s / HOUR_S < 2) {
        buf_printf(text, "%llu min", (unsigned long long)s / MINUTE_S);
    } else if (s / DAY_S < 2) {
        buf_printf(text, "%llu h", (unsigned long long)s / HOUR_S);
    } else {
        buf_printf(text, "%llu days", (unsigned long long)s / DAY_S);
    }
}

static void put_head(struct buf *line, struct bytes finding)
{
    cells_fill(line, finding,
               term_is(term_get(finding, "about"), "undefined")
                   ? "{severity} {name} for "
                   : "{severity} {name} {about} for ");
    put_time(line, term_get_u64(finding, "since"));
    if (term_get_binary(finding, "detail").size > 0) {
        cells_fill(line, finding, ": {detail}");
    }
}

static void put_finding(struct buf *text, struct bytes finding)
{
    static const char *const parts[] = {"{meaning}", "Quorate: {action}",
                                        "You: {advice}"};
    struct buf line;

    buf_init(&line, text->size_max);
    put_head(&line, finding);
    columns_wrap(text, buf_bytes(&line), 0);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        buf_truncate(&line, 0);
        cells_fill(&line, finding, parts[i]);
        columns_wrap(text, buf_bytes(&line), INDENT);
    }
    /* It isn't wrapped, so that it can be copied. */
    if (term_has(finding, "command")) {
        buf_printf(text, "%*s", INDENT, "");
        cells_fill(text, finding, "Command: {command}\n");
    }
    cells_fail(text, buf_error(&line));
    buf_close(&line);
}

void health_describe_tolerance(struct buf *text, struct bytes answer)
{
    struct bytes tolerance = term_get(answer, "tolerance");

    if (term_get_u64(tolerance, "cluster_survives") == 0) {
        return;
    }
    cells_fill(
        text, tolerance,
        "\nthe cluster survives the loss of {cluster_survives} of its "
        "{voters} voters, and all states the loss of {states_survive}\n");
    if (term_get_u64(tolerance, "rf_needed") > 0) {
        cells_fill(text, tolerance,
                   "to survive the loss of {cluster_survives}, a state needs "
                   "rf {rf_needed}\n");
    }
}

static void describe(struct buf *text, struct bytes answer)
{
    cells_fill(text, answer, "{verdict}, as {member} sees it\n");
    TERM_FOREACH (finding, term_get(answer, "findings")) {
        buf_put_u8(text, '\n');
        put_finding(text, finding);
    }
    if (term_get_u64(answer, "more") > 0) {
        cells_fill(text, answer, "\nand {more} more\n");
    }
    TERM_FOREACH (note, term_get(answer, "notes")) {
        buf_put_u8(text, '\n');
        put_finding(text, note);
    }
    health_describe_tolerance(text, answer);
}

enum cli_exit health_judge(const struct options *options, struct bytes answer)
{
    struct bytes verdict = term_get(answer, "verdict");

    (void)options;
    if (verdict.size == 0) {
        return CLI_EXIT_SOFTWARE;
    }
    if (term_is(verdict, "ok")) {
        return CLI_EXIT_OK;
    }
    return term_is(verdict, "warning") ? CLI_EXIT_WARNING : CLI_EXIT_CRITICAL;
}

const struct question health_question = {
    .module = "health_checker",
    .function = "perform_health_check",
    .name = "health",
    .describe = describe,
    .judge = health_judge,
};
