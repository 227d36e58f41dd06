/* SPDX-License-Identifier: Apache-2.0
 * The commands `quorate store ...`. The leader does the
 * work of a migration and of an adoption; these commands only repeat their call
 * until it says that it is done, so they can be interrupted and repeated. */
#include "base/err.h"
#include "cli/client/client.h"
#include "cli/client/held_work.h"
#include "cli/client/job.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "settings/text.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    POLL_MS = 100,
    PATIENCE_MS = 8000, /* for a refusal that passes within seconds */
};

/* --- status and accept ---------------------------------------------------- */

static enum cli_exit judge_status(const struct options *options,
                                  struct bytes answer)
{
    struct bytes status = term_get(answer, "postgres");

    (void)options;
    return status.size == 0 || term_is(status, "ready") ||
                   (term_is(status, "not_configured") &&
                    term_get_u64(answer, "in_postgres") == 0)
               ? CLI_EXIT_OK
               : CLI_EXIT_WARNING;
}

const struct question store_status_question = {.module = "store_manager",
                                               .function = "status",
                                               .name = "store",
                                               .judge = judge_status};

static const char *work_text(bool is_held)
{
    return is_held ? "Jobs and messages in the database are held, and so are "
                     "those that overdue timers start; see `quorate work list`."
                   : "No work is held, so if the database has lost commits, "
                     "finished jobs and messages may repeat.";
}

static void put_accept(struct member_call *call, const struct options *options)
{
    struct term_map map = term_map_begin(call_argument(call));

    pair_bool(&map, "hold_timers", options->local.run_work == 0);
}

static void put_dry_run(struct member_call *call, const struct options *options)
{
    struct term_map map = term_map_begin(call_argument(call));

    (void)options;
    pair_bool(&map, "dry_run", true);
}

static const char *accepted_work(struct bytes answer)
{
    return term_get_bool(answer, "dry_run")
               ? "Nothing was changed."
               : work_text(term_get_bool(answer, "work_held"));
}

/* The identifier is a string, since many readers of JSON round such a number.
 */
static void put_accepted_json(struct buf *text, struct bytes answer)
{
    static const char *const keys[] = {"expected", "found", "deletions",
                                       "exact", "dry_run"};

    buf_printf(text,
               "{\"schema\":\"quorate.store_accept/1\","
               "\"system_identifier\":\"%" PRIu64 "\",\"timeline\":%" PRIu64
               ",\"work\":\"%s\"",
               term_get_u64(answer, "system_identifier"),
               term_get_u64(answer, "timeline"), accepted_work(answer));
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (term_has(answer, keys[i])) {
            buf_printf(text, ",\"%s\":", keys[i]);
            cell_json(text, answer, keys[i]);
        }
    }
    buf_printf(text, "}\n");
}

static void render_accepted(struct buf *text, enum options_output output,
                            struct bytes answer)
{
    if (output == OPTIONS_JSON) {
        put_accepted_json(text, answer);
        return;
    }
    if (!term_get_bool(answer, "dry_run")) {
        buf_printf(text,
                   "The server with the system identifier %" PRIu64
                   " and timeline %" PRIu64
                   " is accepted as it is. Writes and starts continue. ",
                   term_get_u64(answer, "system_identifier"),
                   term_get_u64(answer, "timeline"));
    }
    buf_printf(text, "%s\n", accepted_work(answer));
    cells_fill(
        text, answer,
        "The cluster expected {#expected} states, and found {#found}, which "
        "may be older. Accepting repeats {#deletions} deletions.\n");
    if (!term_get_bool(answer, "exact")) {
        buf_printf(text, "Evicted sandboxes may hide further losses.\n");
    }
    if (term_get_u64(answer, "deletions") > 0) {
        buf_printf(text, "What these sandboxes sent before their deletion may "
                         "be missing at its receivers. `quorate store adopt` "
                         "on a restored database brings them back instead.\n");
    }
}

const struct question store_accept_question = {.module = "store_manager",
                                               .function = "accept",
                                               .put_call = put_accept,
                                               .render = render_accepted};

/* Counting a large database takes several calls. A count that fails or stands
 * still doesn't prevent accepting. */
static enum cli_exit count_rows(struct client *client, bool *ret_is_stuck)
{
    static const struct question dry_run = {.module = "store_manager",
                                            .function = "accept",
                                            .put_call = put_dry_run};
    uint64_t before = UINT64_MAX;

    for (;;) {
        enum cli_exit code = ask(client, &dry_run);
        struct bytes answer = term_untag(buf_bytes(&client->answer), "ok");
        uint64_t rows =
            term_get_u64(answer, "found") + term_get_u64(answer, "deletions");

        if (code != CLI_EXIT_OK ||
            !term_is(term_get(answer, "counted"), "false")) {
            return code;
        }
        if (rows == before) {
            (void)fputs("quorate: the rows could not all be counted; see "
                        "`quorate store status`\n",
                        stderr);
            *ret_is_stuck = true;
            return code;
        }
        (void)fprintf(stderr, "quorate: counted so far: %" PRIu64 "\n", rows);
        before = rows;
    }
}

int store_accept_run(const struct options *options)
{
    bool is_dry = options->local.dry_run != 0;
    bool is_stuck = false;
    struct client client;
    enum cli_exit code;

    ask_init(&client, options);
    code = count_rows(&client, &is_stuck);
    if (code == CLI_EXIT_OK && !is_dry) {
        code = ask(&client, &store_accept_question);
    }
    ask_disconnect(&client);
    code = is_dry && is_stuck ? CLI_EXIT_TEMPFAIL : client_check(&client, code);
    if (code == CLI_EXIT_OK) {
        code = client_print(options, buf_bytes(&client.answer));
    }
    ask_close(&client);
    if (code == CLI_EXIT_OK && !is_dry) {
        held_work_tell(options, NULL);
    }
    return (int)code;
}

/* --- start-empty and dismiss ---------------------------------------------- */

static void render_dismissed(struct buf *text, enum options_output output,
                             struct bytes answer)
{
    (void)answer;
    buf_printf(
        text, "%s\n",
        output == OPTIONS_JSON
            ? "{\"schema\":\"quorate.store_dismiss/1\",\"dismissed\":true}"
            : "The earlier states stay in the database, and hold no cluster of "
              "this name unless their own cluster runs.");
}

const struct question store_start_empty_question = {.module = "store_manager",
                                                    .function = "start_empty",
                                                    .render = render_dismissed};

const struct question store_dismiss_question = {.module = "store_manager",
                                                .function = "dismiss",
                                                .put_call = call_put_words,
                                                .render = render_dismissed};

/* --- Calls that are repeated until they are done -------------------------- */

/* Sends the call that was begun, and finds the map of {ok, Map}. ERR_BUSY: it
 * was refused with `passing`, for less than PATIENCE_MS since `since_ms`. */
static int call(struct backup_job *job, const char *passing, uint64_t since_ms,
                struct bytes *ret_map)
{
    struct session_answer answer;
    int rv = session_call(job->session, &answer);

    if (rv != 0) {
        return rv;
    }
    if (bytes_is(answer.error, passing) &&
        backup_job_ms(job) < since_ms + PATIENCE_MS) {
        return ERR_BUSY;
    }
    *ret_map = term_untag(answer.term, "ok");
    return ret_map->size > 0 ? 0 : session_unexpected(job->session, &answer);
}

static void copy_key(struct backup_job *job, struct bytes map, const char *key)
{
    if (term_has(map, key)) {
        pair_raw(&job->result, key, term_get(map, key));
    }
}

/* --- migrate -------------------------------------------------------------- */

static int read_store(struct options *options, struct buf *error)
{
    const struct bytes word = bytes_of_string(options->local.words[0]);

    return question_check(
        text_is(word, "postgres") || text_is(word, "members"), error,
        "give the store to migrate to: `postgres` or `members`");
}

static int migrate(struct backup_job *job)
{
    bool is_in =
        text_is(bytes_of_string(job->options->local.words[0]), "postgres");
    struct bytes map = bytes_of(NULL, 0);
    uint64_t least = UINT64_MAX;
    uint64_t progress_ms = 0;
    int rv = backup_job_connect(job);

    while (rv == 0) {
        uint64_t there;
        uint64_t left;

        etf_put_atom(session_begin(job->session, "store_manager", "migrate", 1),
                     is_in ? "postgres" : "members");
        rv = call(job, "not_connected", progress_ms, &map);
        if (rv != 0) {
            rv = rv == ERR_BUSY ? session_pause(job->session, POLL_MS) : rv;
            continue;
        }
        there = term_get_u64(map, is_in ? "in_postgres" : "on_members");
        left = term_get_u64(map, is_in ? "on_members" : "in_postgres");
        if (term_get_bool(map, "done")) {
            copy_key(job, map, "in_postgres");
            copy_key(job, map, "on_members");
            pair_u64(&job->result, "duration_ms", backup_job_ms(job));
            return 0;
        }
        if (left < least) {
            least = left;
            progress_ms = backup_job_ms(job);
        } else if (backup_job_ms(job) >
                   progress_ms + job->options->timeout_ms) {
            return backup_fail(job, ERR_TIMEOUT,
                               "%" PRIu64 " states have not moved; the cluster "
                               "keeps trying. See `quorate health`",
                               left);
        }
        backup_progress(job, "states migrated", there, there + left);
        rv = session_pause(job->session, POLL_MS);
    }
    return rv;
}

const struct question store_migrate_question = {.work = migrate,
                                                .read_words = read_store,
                                                .name = "migration",
                                                .is_slow = true};

/* --- adopt ---------------------------------------------------------------- */

static void describe_cluster(struct backup_job *job, struct bytes row)
{
    cells_fill(&job->error, row, "\n  {cluster} (key {key}): {#states} states");
    buf_printf(&job->error, ", silent for %" PRIu64 " s",
               term_get_u64(row, "silent_ms") / 1000);
    cells_fill(&job->error, row, ", name {name}");
}

/* Without --cluster: lists the clusters that the database has. */
static int refuse_unconfirmed(struct backup_job *job)
{
    struct session_answer answer;
    int rv = session_ask(job->session, "store_manager", "status", &answer);
    struct bytes others = term_get(answer.term, "other_clusters");

    if (others.size == 0) {
        return rv != 0 ? rv : session_unexpected(job->session, &answer);
    }
    if (term_count(others) == 0) {
        return backup_fail(job, ERR_REFUSED,
                           "this member sees no other cluster in the "
                           "database; see `quorate store status`");
    }
    buf_printf(&job->error,
               "the old cluster may still run where nobody reaches it. Make "
               "sure that all its members and workers are gone, and confirm "
               "that with --cluster ID. The database has:");
    TERM_FOREACH (row, others) {
        describe_cluster(job, row);
    }
    return ERR_REFUSED;
}

static void put_adoption(struct backup_job *job, struct bytes map)
{
    static const char *const keys[] = {
        "sandboxes",       "copies",         "epochs_above",
        "in_doubt",        "unreadable",     "lost_in_postgres",
        "lost_on_members", "server_changed", "not_recovered"};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        copy_key(job, map, keys[i]);
    }
    pair_u64(&job->result, "duration_ms", backup_job_ms(job));
    job->holds_work = term_get_bool(map, "work_held");
    pair_string(&job->result, "work", work_text(job->holds_work));
    if (term_get_bool(map, "server_changed")) {
        pair_string(&job->result, "warning",
                    "The exit code is 1 because this is another server, which "
                    "may lack the last commits. Nothing is missing for that "
                    "reason if it was copied after the cluster had stopped.");
    }
    job->has_warning = term_count(term_get(map, "in_doubt")) > 0 ||
                       term_get_bool(map, "server_changed") ||
                       term_get_u64(map, "lost_in_postgres") > 0 ||
                       term_get_u64(map, "lost_on_members") > 0;
}

static int adopt(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    struct bytes map = bytes_of(NULL, 0);
    int rv = backup_job_connect(job);

    if (rv == 0 && local->cluster == NULL) {
        return refuse_unconfirmed(job);
    }
    while (rv == 0) {
        struct term_map args = term_map_begin(
            session_begin(job->session, "store_manager", "adopt", 1));

        pair_string(&args, "cluster", local->cluster);
        pair_bool(&args, "force", local->force != 0);
        /* Only an explicit hold fails if an earlier command had none. */
        if (local->run_work + local->hold_timers + local->hold_work != 0) {
            pair_bool(&args, "hold_timers", local->run_work == 0);
        }
        rv = call(job, "still_active", 0, &map);
        if (rv == 0 && term_get_bool(map, "done")) {
            put_adoption(job, map);
            return 0;
        }
        if (rv == 0) {
            backup_progress(job, "sandboxes adopted",
                            term_get_u64(map, "sandboxes"),
                            term_get_u64(map, "expected"));
        }
        rv = rv == 0 || rv == ERR_BUSY ? session_pause(job->session, POLL_MS)
                                       : rv;
    }
    return rv;
}

const struct question store_adopt_question = {
    .work = adopt, .name = "adoption", .is_slow = true};
