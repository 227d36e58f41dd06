/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/commands/wait_starts.h"

#include "base/numbers.h"
#include "cli/output/cells.h"
#include "cli/output/render.h"
#include "cluster/members.h"
#include "store/clock.h"

enum {
    /* A state that has failed needs a moment to try the other workers. */
    FAILING_MS = 3000,
    /* For what may never end: sandboxes without a place, and busy servers. */
    SETTLE_MS = 5000,
    REPORT_SIZE_MAX = 2 * 1024 * 1024,
};

static struct bytes worker_of(const struct options *options)
{
    struct bytes member = bytes_of_string(options->target.name);

    if (options->local.worker != NULL) {
        return bytes_of_string(options->local.worker);
    }
    return members_node_of(member).size > 0 ? members_node_of(member) : member;
}

static void explain_refusal(struct client *client, struct wait_starts *starts)
{
    struct bytes answer = buf_bytes(&client->answer);
    struct bytes reason = term_untag(answer, "error");
    struct bytes worker = worker_of(client->options);

    if (term_is(reason, "not_found")) {
        buf_printf(&client->why,
                   "%.*s is no worker that accepts sandboxes; `quorate "
                   "workers` lists them, and --worker chooses one",
                   (int)worker.size, (const char *)worker.data);
    } else if (term_untag(reason, "badarg").size > 0) {
        buf_printf(&client->why, "--worker needs a name such as shop@10.0.0.1");
        starts->is_final = true;
    } else {
        buf_printf(&client->why, "it has no quorum");
    }
}

static void explain_failures(struct buf *why, struct bytes report)
{
    struct bytes review = term_get(report, "review");

    cells_fill(why, report, "the code of {worker} fails to start saved states");
    cells_fill(why, review,
               " ({#failed}), such as {example.id} with {example.reason}. Stop "
               "no further node");
    if (term_get_bool(review, "is_rollback")) {
        buf_printf(why, ": only the newer release can run them. Deploy it here "
                        "again, or a fix that keeps its vsn");
    } else {
        buf_printf(
            why,
            "; the workers' logs have the errors. Deploy a fix, or remove the "
            "cause and `quorate sandbox move` them to this worker. The earlier "
            "release can't load what this one has saved with a higher vsn");
    }
}

/* With two nodes, the states would otherwise first meet the new code when the
 * last old node stops. */
static enum cli_exit move_samples(struct client *client,
                                  struct wait_starts *starts, struct bytes plan)
{
    enum cli_exit code;
    struct bytes result;

    if (term_count(term_get(plan, "moves")) == 0) {
        return CLI_EXIT_OK;
    }
    call_begin(&client->call, "load_rebalancer", "execute");
    etf_put_raw(call_argument(&client->call), plan);
    (void)call_options(&client->call, client->timeout_ms / 2 + 1);
    code = ask_call(client);
    result = term_untag(buf_bytes(&client->answer), "ok");
    starts->tried += term_get_u64(result, "moved");
    if (code == CLI_EXIT_OK && term_get_u64(result, "moved") == 0 &&
        term_count(term_get(result, "outdated")) == 0) {
        buf_printf(&client->why,
                   "no sandbox has moved to the worker to try its code; that "
                   "needs the right to manage and free capacity there, and "
                   "rebalancing must not be paused");
        return CLI_EXIT_TEMPFAIL;
    }
    return code;
}

static uint64_t settle_end_ms(const struct client *client,
                              const struct wait_starts *starts)
{
    return starts->sampled_ms +
           u64_min(SETTLE_MS, client->options->timeout_ms / 3);
}

/* Takes the tree that has been in its after_start the longest. Later trees
 * aren't awaited, since a busy worker always has some. */
static bool is_awaited(const struct client *client,
                       const struct wait_starts *starts, struct bytes tree)
{
    uint64_t last_ms = starts->sampled_ms == 0 ? starts->began_ms
                                               : settle_end_ms(client, starts);

    return term_has(tree, "id") &&
           u64_minus(clock_now_ms(), term_get_u64(tree, "for_ms")) <= last_ms;
}

static bool is_settled(const struct client *client, struct wait_starts *starts,
                       struct bytes report)
{
    uint64_t first = term_get_u64(report, "first_starting");
    bool expects_more =
        clock_now_ms() < settle_end_ms(client, starts) &&
        (term_get_bool(report, "arriving") ||
         term_get_u64(term_get(report, "review"), "loading") > 0);

    if (expects_more) {
        starts->last_epoch = 0;
    } else if (starts->last_epoch == 0) {
        starts->last_epoch = term_get_u64(report, "last_starting");
    }
    return !expects_more && (first == 0 || first > starts->last_epoch);
}

/* A start can fail between the workers' answers and the member's, so it takes
 * two clean looks. */
static enum cli_exit await_outcomes(struct client *client,
                                    struct wait_starts *starts,
                                    struct bytes report, bool was_clean)
{
    if (starts->sampled_ms == 0) {
        enum cli_exit code =
            move_samples(client, starts, term_get(report, "samples"));

        if (code != CLI_EXIT_OK) {
            return code;
        }
        starts->sampled_ms = clock_now_ms();
    } else {
        starts->was_clean = is_settled(client, starts, report);
    }
    if (was_clean && starts->was_clean) {
        return CLI_EXIT_OK;
    }
    buf_printf(&client->why, "saved states are still starting; `quorate "
                             "sandboxes` shows which");
    return CLI_EXIT_TEMPFAIL;
}

enum cli_exit wait_starts_look(struct client *client,
                               struct wait_starts *starts)
{
    bool was_clean = starts->was_clean;
    struct bytes report;
    struct bytes review;
    enum cli_exit code;

    starts->was_clean = false;
    call_begin(&client->call, "health_checker", "starts");
    etf_put_binary(call_argument(&client->call), worker_of(client->options));
    code = ask_call(client);
    if (code != CLI_EXIT_OK) {
        return code;
    }
    report = term_untag(buf_bytes(&client->answer), "ok");
    review = term_get(report, "review");
    if (term_has(review, "workers")) {
        buf_clear(&starts->report);
        etf_put_raw(&starts->report, report);
    }
    if (report.size == 0) {
        explain_refusal(client, starts);
    } else if (review.size == 0) {
        cells_fill(&client->why, report,
                   "{worker} doesn't answer, or its release of Quorate is too "
                   "old to report failed starts");
        buf_clear(&client->answer); /* it counts as a timeout */
    } else if (term_has(review, "silent")) {
        cells_fill(&client->why, report, "{worker} gets no answer from ");
        cell_names(&client->why, review, "silent");
    } else if (term_get_u64(review, "failed") > 0) {
        if (starts->failing_ms == 0) {
            starts->failing_ms = clock_now_ms();
        }
        starts->is_final = clock_now_ms() >= starts->failing_ms + FAILING_MS;
        explain_failures(&client->why, report);
    } else if (term_has(term_get(review, "in_load"), "id")) {
        cells_fill(&client->why, term_get(review, "in_load"),
                   "server {id} is still loading its state under the new code, "
                   "and may hang. Stop no further node, and deploy a fix");
    } else if (is_awaited(client, starts, term_get(review, "in_after_start"))) {
        cells_fill(&client->why, term_get(review, "in_after_start"),
                   "tree {id} is still handling its message of after_start, "
                   "and may hang. Stop no further node, and find out what that "
                   "callback waits for");
    } else {
        starts->failing_ms = 0;
        return await_outcomes(client, starts, report, was_clean);
    }
    return CLI_EXIT_TEMPFAIL;
}

void wait_starts_init(struct wait_starts *starts)
{
    *starts = (struct wait_starts){.began_ms = clock_now_ms()};
    buf_init(&starts->report, REPORT_SIZE_MAX);
}

/* Completes a line from a map, prints it, and empties the buffer. */
static void print_line(struct buf *line, struct bytes map, const char *form)
{
    cells_fill(line, map, form);
    print_sentence(line);
    buf_clear(line);
}

static void print_warnings(struct buf *line, struct bytes report)
{
    struct bytes review = term_get(report, "review");

    if (term_count(term_get(review, "successors")) > 0) {
        cells_fill(line, report,
                   "warning: {worker} is an old node. Other code has started "
                   "since, on ");
        cell_names(line, review, "successors");
        print_line(
            line, report,
            "; to try that code, run the command there, or use --worker");
    }
    TERM_FOREACH (release, term_get(report, "undeployed")) {
        cells_fill(line, report, "warning: {worker} gets no sandboxes of ");
        print_line(line, release,
                   "{app}, because its release ({vsn}) is neither current nor "
                   "being deployed. To use that release, run `quorate deploy "
                   "start {app}` before you stop the last node with the "
                   "current one; `quorate deploy list` shows both");
    }
    TERM_FOREACH (other, term_get(review, "failing_elsewhere")) {
        print_line(line, other,
                   "warning: {worker} has other code, which fails to start "
                   "saved states ({#count}), such as {id} with {reason}");
    }
}

void wait_starts_finish(struct wait_starts *starts, bool has_passed)
{
    struct bytes report = buf_bytes(&starts->report);
    struct buf line;

    buf_init(&line, REPORT_SIZE_MAX);
    if (has_passed && report.size > 0) {
        cells_fill(&line, report, "{worker} passes: ");
        buf_printf(
            &line, "tried %llu saved state%s from workers with other code",
            (unsigned long long)starts->tried, starts->tried == 1 ? "" : "s");
        print_line(&line, report, "; sandboxes there now: {sandboxes}");
    }
    print_warnings(&line, report);
    buf_close(&line);
    buf_close(&starts->report);
}
