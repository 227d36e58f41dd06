/* SPDX-License-Identifier: Apache-2.0
 * `quorate conflict list` and `discard`, which select the same copies. */
#include "base/err.h"
#include "cli/fields.h"
#include "cli/job.h"
#include "etf/writer.h"
#include "settings/value.h"

#include <inttypes.h>

struct selection {
    struct backup_job *job;
    uint64_t number; /* 0: any */
    struct buf rows; /* a list */
    uint64_t count;
    uint64_t done;
};

static int select_row(void *arg, struct bytes row)
{
    struct selection *selection = (struct selection *)arg;
    const struct options_local *local = &selection->job->options->local;
    struct bytes id = fields_bytes(row, "id");
    struct bytes about;

    if ((local->word_count == 0 || bytes_is(id, local->words[0])) &&
        (selection->number == 0 ||
         selection->number == fields_number(row, "copy")) &&
        backup_selects(selection->job, id) &&
        (local->backup == NULL ||
         (fields_find(row, "about", &about) == 0 &&
          bytes_is(fields_bytes(about, "backup"), local->backup)))) {
        etf_put_list(&selection->rows, 1);
        etf_put_raw(&selection->rows, row);
        selection->count++;
    }
    return 0;
}

/* The caller closes the rows, also after an error. */
static int select_rows(struct selection *selection)
{
    struct backup_job *job = selection->job;
    struct session_answer answer;
    int rv = backup_job_connect(job);

    buf_init(&selection->rows, ASK_RESULT_SIZE_MAX);
    if (rv != 0) {
        return rv;
    }
    (void)session_begin(job->session, "conflict_resolver", "conflicts", 0);
    rv = session_call(job->session, &answer);
    if (rv == 0 && fields_each(answer.term, select_row, selection) != 0) {
        return session_unexpected(job->session, &answer);
    }
    etf_put_nil(&selection->rows);
    return rv != 0 ? rv : buf_error(&selection->rows);
}

static int list(struct backup_job *job)
{
    struct selection selection = {.job = job};
    int rv = select_rows(&selection);

    rv = rv != 0 ? rv : backup_print(job, buf_bytes(&selection.rows));
    buf_close(&selection.rows);
    return rv;
}

int conflict_list_run(const struct options *options)
{
    return backup_job_run(options, list);
}

static const struct ask_column columns[] = {
    {.title = "ID", .key = "id"},
    {.title = "COPY", .key = "copy"},
    {.title = "BYTES", .key = "size"},
    {.title = "STATUS", .key = "status"},
};

const struct question conflict_list_question = {
    .name = "conflicts",
    .may_lack_words = true,
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0])};

static int discard_row(void *arg, struct bytes row)
{
    struct selection *selection = (struct selection *)arg;
    struct backup_job *job = selection->job;
    struct buf *call =
        session_begin(job->session, "conflict_resolver", "discard_copy", 2);
    struct session_answer answer;
    int rv;

    etf_put_binary(call, fields_bytes(row, "id"));
    etf_put_u64(call, fields_number(row, "copy"));
    rv = session_call(job->session, &answer);
    if (rv == 0 && answer.error.size > 0 &&
        !bytes_is(answer.error, "not_found")) {
        (void)backup_fail(job, 0, "cannot discard copy %" PRIu64 ": ",
                          fields_number(row, "copy"));
        return session_unexpected(job->session, &answer);
    }
    selection->done += rv == 0;
    backup_progress(job, "discarded", selection->done, selection->count);
    return rv;
}

static int discard(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;
    struct selection selection = {.job = job};
    int rv;

    if (local->word_count == 0 && local->prefix == NULL &&
        local->backup == NULL) {
        return backup_fail(job, ERR_BADARG,
                           "which copies? give an id, --prefix or --backup");
    }
    if (local->word_count > 1 &&
        value_number(bytes_of_string(local->words[1]), 1, INT64_MAX,
                     &selection.number, &job->error) != 0) {
        return ERR_BADARG;
    }
    rv = select_rows(&selection);
    if (rv == 0 && selection.count == 0) {
        rv = backup_fail(job, ERR_NOT_FOUND,
                         "there is no such copy; see `quorate conflict list`");
    } else if (rv == 0) {
        rv = fields_each(buf_bytes(&selection.rows), discard_row, &selection);
        backup_put_number(job, "copies_discarded", selection.done);
    }
    buf_close(&selection.rows);
    return rv;
}

int conflict_discard_run(const struct options *options)
{
    return backup_job_run(options, discard);
}

const struct question conflict_discard_question = {.name = "conflict_discard",
                                                   .may_lack_words = true};
