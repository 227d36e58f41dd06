/* SPDX-License-Identifier: Apache-2.0
 * The commands `quorate store ...`. The leader does the
 * work of a migration and of an adoption; these commands only repeat their call
 * until it says that it is done, so they can be interrupted and repeated. */
#include "base/err.h"
#include "cli/fields.h"
#include "cli/job.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "settings/text.h"

#include <inttypes.h>

enum {
    POLL_MS = 100,
    PATIENCE_MS = 8000, /* for a refusal that passes within seconds */
};

/* --- status and accept ---------------------------------------------------- */

static enum cli_exit judge_status(const struct options *options,
                                  struct bytes answer)
{
    struct etf_reader reader;
    struct bytes status;

    (void)options;
    if (fields_find(answer, "postgres", &status) != 0) {
        return CLI_EXIT_OK;
    }
    reader = etf_reader_of(status);
    return etf_take_atom(&reader, "ready") ||
                   (etf_take_atom(&reader, "not_configured") &&
                    fields_number(answer, "in_postgres") == 0)
               ? CLI_EXIT_OK
               : CLI_EXIT_WARNING;
}

const struct question store_status_question = {.module = "store_manager",
                                               .function = "status",
                                               .name = "store",
                                               .judge = judge_status};

static int render_accepted(struct buf *text, enum options_output output,
                           struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes map = answer;

    if (etf_read_tuple_of(&reader, 2) == 0 &&
        (!etf_take_atom(&reader, "ok") || etf_read_raw(&reader, &map) != 0)) {
        return ERR_MALFORMED;
    }
    /* A string, since many readers of JSON round such a number. */
    buf_printf(text,
               output == OPTIONS_JSON
                   ? "{\"schema\":\"quorate.store_accept/1\","
                     "\"system_identifier\":\"%" PRIu64
                     "\",\"timeline\":%" PRIu64 "}\n"
                   : "The server with the system identifier %" PRIu64
                     " and timeline %" PRIu64 " is accepted as it is. Writes "
                     "and starts continue.\n",
               fields_number(map, "system_identifier"),
               fields_number(map, "timeline"));
    return buf_error(text);
}

const struct question store_accept_question = {
    .module = "store_manager", .function = "accept", .render = render_accepted};

/* --- start-empty and dismiss ---------------------------------------------- */

static int render_dismissed(struct buf *text, enum options_output output,
                            struct bytes answer)
{
    (void)answer;
    buf_printf(
        text, "%s\n",
        output == OPTIONS_JSON
            ? "{\"schema\":\"quorate.store_dismiss/1\",\"dismissed\":true}"
            : "The earlier states stay in the database, and hold no cluster of "
              "this name unless their own cluster runs.");
    return buf_error(text);
}

static void put_dismissal(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "store_manager");
    etf_put_atom(out, "dismiss");
    etf_put_list(out, 1);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_nil(out);
}

const struct question store_start_empty_question = {.module = "store_manager",
                                                    .function = "start_empty",
                                                    .render = render_dismissed};

const struct question store_dismiss_question = {.put_call = put_dismissal,
                                                .render = render_dismissed};

/* --- Calls that are repeated until they are done -------------------------- */

/* Sends the call that was begun, and finds the map of {ok, Map}. ERR_BUSY: it
 * was refused with `passing`, for less than PATIENCE_MS since `since_ms`. */
static int call(struct backup_job *job, const char *passing, uint64_t since_ms,
                struct bytes *ret_map)
{
    struct session_answer answer;
    struct etf_reader reader;
    int rv = session_call(job->session, &answer);

    if (rv != 0) {
        return rv;
    }
    if (bytes_is(answer.error, passing) &&
        backup_job_ms(job) < since_ms + PATIENCE_MS) {
        return ERR_BUSY;
    }
    reader = etf_reader_of(answer.term);
    return etf_read_tuple_of(&reader, 2) == 0 && etf_take_atom(&reader, "ok") &&
                   etf_read_raw(&reader, ret_map) == 0
               ? 0
               : session_unexpected(job->session, &answer);
}

static void copy_key(struct backup_job *job, struct bytes map, const char *key)
{
    struct bytes value;

    if (fields_find(map, key, &value) == 0) {
        etf_put_raw(backup_put_key(job, key), value);
    }
}

/* --- migrate -------------------------------------------------------------- */

static int read_store(struct options *options, struct buf *error)
{
    const struct bytes word = bytes_of_string(options->local.words[0]);

    if (text_is(word, "postgres") || text_is(word, "members")) {
        return 0;
    }
    buf_printf(error, "give the store to migrate to: `postgres` or `members`");
    return ERR_BADARG;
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
        there = fields_number(map, is_in ? "in_postgres" : "on_members");
        left = fields_number(map, is_in ? "on_members" : "in_postgres");
        if (fields_is_true(map, "done")) {
            copy_key(job, map, "in_postgres");
            copy_key(job, map, "on_members");
            backup_put_number(job, "duration_ms", backup_job_ms(job));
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

int store_migrate_run(const struct options *options)
{
    return backup_job_run(options, migrate);
}

const struct question store_migrate_question = {
    .read_words = read_store, .name = "migration", .is_slow = true};

/* --- adopt ---------------------------------------------------------------- */

static void describe_cluster(struct backup_job *job, struct bytes row)
{
    struct bytes texts[3] = {{NULL, 0}};
    static const char *const keys[] = {"cluster", "key", "name"};

    for (size_t i = 0; i < 3; i++) {
        struct bytes raw = bytes_of(NULL, 0);
        struct etf_reader reader;

        (void)(fields_find(row, keys[i], &raw) == 0);
        reader = etf_reader_of(raw);
        if (etf_read_binary(&reader, &texts[i]) != 0) {
            texts[i] = bytes_of_string("-");
        }
    }
    buf_printf(&job->error,
               "\n  %.*s (key %.*s): %" PRIu64 " states, silent for %" PRIu64
               " s, name %.*s",
               (int)texts[0].size, (const char *)texts[0].data,
               (int)texts[1].size, (const char *)texts[1].data,
               fields_number(row, "states"),
               fields_number(row, "silent_ms") / 1000, (int)texts[2].size,
               (const char *)texts[2].data);
}

/* Without --cluster: lists the clusters that the database has. */
static int refuse_unconfirmed(struct backup_job *job)
{
    struct session_answer answer;
    struct etf_reader reader;
    struct etf_list list;
    struct bytes raw;
    bool has_more = false;
    int rv;

    (void)session_begin(job->session, "store_manager", "status", 0);
    rv = session_call(job->session, &answer);
    if (rv != 0 || fields_find(answer.term, "other_clusters", &raw) != 0) {
        return rv != 0 ? rv : session_unexpected(job->session, &answer);
    }
    reader = etf_reader_of(raw);
    if (etf_list_begin(&reader, &list) != 0 ||
        etf_list_next(&list, &has_more) != 0 || !has_more) {
        return backup_fail(job, ERR_REFUSED,
                           "this member sees no other cluster in the "
                           "database; see `quorate store status`");
    }
    buf_printf(&job->error,
               "the old cluster may still run where nobody reaches it. Make "
               "sure that all its members and workers are gone, and confirm "
               "that with --cluster ID. The database has:");
    while (has_more && etf_read_raw(&list.element, &raw) == 0) {
        describe_cluster(job, raw);
        has_more &= etf_list_next(&list, &has_more) == 0;
    }
    return ERR_REFUSED;
}

static bool has_elements(struct bytes map, const char *key)
{
    struct bytes value;

    return fields_find(map, key, &value) == 0 && value.size > 1;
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
    backup_put_number(job, "duration_ms", backup_job_ms(job));
    job->has_warning = has_elements(map, "in_doubt") ||
                       fields_is_true(map, "server_changed") ||
                       fields_number(map, "lost_in_postgres") > 0 ||
                       fields_number(map, "lost_on_members") > 0;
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
        struct buf *args =
            session_begin(job->session, "store_manager", "adopt", 1);

        etf_put_map(args, 2);
        session_put_binary(args, "cluster", bytes_of_string(local->cluster));
        session_put_bool(args, "force", local->force != 0);
        rv = call(job, "still_active", 0, &map);
        if (rv == 0 && fields_is_true(map, "done")) {
            put_adoption(job, map);
            return 0;
        }
        if (rv == 0) {
            backup_progress(job, "sandboxes adopted",
                            fields_number(map, "sandboxes"),
                            fields_number(map, "expected"));
        }
        rv = rv == 0 || rv == ERR_BUSY ? session_pause(job->session, POLL_MS)
                                       : rv;
    }
    return rv;
}

int store_adopt_run(const struct options *options)
{
    return backup_job_run(options, adopt);
}

const struct question store_adopt_question = {.name = "adoption",
                                              .is_slow = true};
