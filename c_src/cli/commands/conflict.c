/* SPDX-License-Identifier: Apache-2.0
 * `quorate conflict list` and `discard`, which select the same copies. */
#include "base/err.h"
#include "cli/client/job.h"
#include "settings/value.h"

#include <inttypes.h>

/* `number` 0: any copy. */
static bool is_selected(const struct backup_job *job, uint64_t number,
                        struct bytes row)
{
    const struct options_local *local = &job->options->local;
    struct bytes id = term_get_binary(row, "id");

    return (local->word_count == 0 || bytes_is(id, local->words[0])) &&
           (number == 0 || number == term_get_u64(row, "copy")) &&
           backup_selects(job, id) &&
           (local->backup == NULL ||
            bytes_is(term_binary(cell_get(row, "about.backup")),
                     local->backup));
}

/* Adds them to the rows of the job. */
static int select_rows(struct backup_job *job, uint64_t number)
{
    struct session_answer answer;
    int rv = backup_job_connect(job);

    rv = rv != 0 ? rv
                 : session_ask(job->session, "conflict_resolver", "conflicts",
                               &answer);
    if (rv != 0 || !term_is_list(answer.term)) {
        return rv != 0 ? rv : session_unexpected(job->session, &answer);
    }
    TERM_FOREACH (row, answer.term) {
        if (is_selected(job, number, row)) {
            etf_put_raw(term_cons(&job->rows), row);
        }
    }
    return buf_error(&job->rows);
}

static int list(struct backup_job *job)
{
    int rv = select_rows(job, 0);

    return rv != 0 ? rv : backup_print_rows(job);
}

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"COPY", "copy", cell_value},
    {"BYTES", "size", cell_value},
    {"STATUS", "status", cell_value},
    {0},
};

const struct question conflict_list_question = {.work = list,
                                                .name = "conflicts",
                                                .may_lack_words = true,
                                                .columns = columns};

static int discard_row(struct backup_job *job, struct bytes row)
{
    struct buf *call =
        session_begin(job->session, "conflict_resolver", "discard_copy", 2);
    struct session_answer answer;
    int rv;

    etf_put_binary(call, term_get_binary(row, "id"));
    etf_put_u64(call, term_get_u64(row, "copy"));
    rv = session_call(job->session, &answer);
    if (rv == 0 && answer.error.size > 0 &&
        !bytes_is(answer.error, "not_found")) {
        (void)backup_fail(job, 0, "cannot discard copy %" PRIu64 ": ",
                          term_get_u64(row, "copy"));
        return session_unexpected(job->session, &answer);
    }
    return rv;
}

static int discard_rows(struct backup_job *job)
{
    struct term_iterator rows = term_elements(buf_bytes(&job->rows));
    uint64_t count = term_count(buf_bytes(&job->rows));
    uint64_t done = 0;

    if (count == 0) {
        return backup_fail(
            job, ERR_NOT_FOUND,
            "there is no such copy; see `quorate conflict list`");
    }
    while (term_next(&rows)) {
        rows.error = discard_row(job, rows.value);
        done += rows.error == 0;
        backup_progress(job, "discarded", done, count);
    }
    pair_u64(&job->result, "copies_discarded", done);
    return rows.error;
}

static int discard(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    uint64_t number = 0;
    int rv;

    if (local->word_count == 0 && local->prefix == NULL &&
        local->backup == NULL) {
        return backup_fail(job, ERR_BADARG,
                           "which copies? give an id, --prefix or --backup");
    }
    if (local->word_count > 1 &&
        value_number(bytes_of_string(local->words[1]), 1, INT64_MAX, &number,
                     &job->error) != 0) {
        return ERR_BADARG;
    }
    rv = select_rows(job, number);
    etf_put_nil(&job->rows);
    return rv != 0 ? rv : discard_rows(job);
}

const struct question conflict_discard_question = {
    .work = discard, .name = "conflict_discard", .may_lack_words = true};
