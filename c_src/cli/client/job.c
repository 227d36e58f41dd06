/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/job.h"

#include "base/err.h"
#include "cli/client/destructive.h"
#include "cli/client/held_work.h"
#include "cli/tables.h"
#include "settings/value.h"
#include "store/clock.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

enum {
    ERROR_SIZE_MAX = 16 * 1024,
    TERMINAL_PROGRESS_MS = 200,
    LOG_PROGRESS_MS = 2000,
    NOTE_TIMEOUT_MS = 10000,
};

/* --- Messages ------------------------------------------------------------- */

int backup_fail(struct backup_job *job, int rv, const char *format, ...)
{
    char text[ERROR_SIZE_MAX / 2];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    buf_printf(&job->error, "%s", text);
    return rv;
}

static void end_progress(struct backup_job *job)
{
    if (job->has_progress) {
        (void)fputs("\r\033[K", stderr);
    }
    job->has_progress = false;
}

void backup_tell(struct backup_job *job, const char *format, ...)
{
    char text[2 * ERROR_SIZE_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    end_progress(job);
    (void)fprintf(stderr, "quorate: %s\n", text);
}

static const char *text_of(const struct buf *text)
{
    return text->size > 0 ? (const char *)text->data : "";
}

void backup_tell_error(struct backup_job *job, const char *consequence)
{
    backup_tell(job, "%.*s%s", (int)job->error.size, text_of(&job->error),
                consequence);
    buf_clear(&job->error);
}

void backup_progress(struct backup_job *job, const char *what, uint64_t done,
                     uint64_t total)
{
    uint64_t now_us = clock_now_us();
    uint64_t since_ms = (now_us - job->told_us) / 1000;
    bool is_terminal;

    if (since_ms < TERMINAL_PROGRESS_MS ||
        (now_us - job->checked_us) / 1000 < TERMINAL_PROGRESS_MS) {
        return;
    }
    job->checked_us = now_us;
    is_terminal = isatty(STDERR_FILENO) != 0;
    if (is_terminal || since_ms >= LOG_PROGRESS_MS) {
        end_progress(job);
        (void)fprintf(stderr, "quorate: %s: %" PRIu64 " of %" PRIu64 "%s", what,
                      done, total > done ? total : done,
                      is_terminal ? "" : "\n");
        job->has_progress = is_terminal;
        job->told_us = now_us;
    }
}

struct backup_label backup_label(struct bytes id)
{
    struct backup_label label;
    struct buf text;

    buf_init(&text, ERROR_SIZE_MAX);
    value_put_quoted(&text, id);
    (void)snprintf(label.text, sizeof(label.text), "%.*s", (int)text.size,
                   text_of(&text));
    buf_close(&text);
    return label;
}

/* --- Results -------------------------------------------------------------- */

static int print(struct backup_job *job, const struct buf *term)
{
    const struct options *options = job->options;
    int rv = buf_error(term);

    end_progress(job);
    rv = rv != 0 ? rv
                 : print_answer(cli_command(options->command)->question,
                                options->output, buf_bytes(term));
    return rv == ERR_IO
               ? backup_fail(job, rv, "cannot write to standard output")
               : rv;
}

int backup_print_rows(struct backup_job *job)
{
    etf_put_nil(&job->rows);
    return print(job, &job->rows);
}

/* By a session of its own, since the job's session may have failed. */
void backup_note(struct backup_job *job, bool is_drill,
                 const struct backup_summary *summary)
{
    const struct options *options = job->options;
    const struct backup_summary none = {.sandboxes = 0};
    const struct backup_summary *noted = summary != NULL ? summary : &none;
    struct member_session *session = NULL;
    struct buf why;
    int rv;

    buf_init(&why, ERROR_SIZE_MAX);
    rv = session_new(options, &options->target,
                     (uint32_t)size_min(options->timeout_ms, NOTE_TIMEOUT_MS),
                     &why, &session);
    if (rv == 0) {
        struct term_map *call = session_begin_backup(session, "note", 1);

        pair_bool(call, "drill", is_drill);
        pair_bool(call, "failed", summary == NULL);
        pair_string(call, "name", noted->name.text);
        pair_u64(call, "sandboxes", noted->sandboxes);
        pair_u64(call, "size", noted->states_size);
        pair_u64(call, "duration_ms", backup_job_ms(job));
        rv = session_call_ok(session);
    }
    if (rv != 0 && summary != NULL) {
        backup_tell(job, "the cluster has not recorded this success: %.*s",
                    (int)why.size, text_of(&why));
    }
    session_free(session);
    buf_close(&why);
}

/* --- The job -------------------------------------------------------------- */

int backup_job_open(struct backup_job *job, const char *url, bool may_be_new)
{
    const struct repository_config config = {
        .url = url,
        .key_file = job->options->local.key_file,
        .timeout_ms = job->options->timeout_ms,
        .may_be_new = may_be_new};
    int rv = repository_open(&job->repository, &config, &job->error);
    const struct storage *storage = job->repository.storage;

    /* Also after an error, which the warning may explain. */
    if (storage != NULL && storage->warning != NULL) {
        backup_tell(job, "warning: %s", storage->warning);
    }
    return rv;
}

int backup_job_connect(struct backup_job *job)
{
    return session_new(job->options, &job->options->target,
                       job->options->timeout_ms, &job->error, &job->session);
}

bool backup_has_selection(const struct backup_job *job)
{
    return job->options->local.sandbox_count > 0 ||
           job->options->local.prefix != NULL;
}

bool backup_selects(const struct backup_job *job, struct bytes id)
{
    const struct options_local *local = &job->options->local;

    for (size_t i = 0; i < local->sandbox_count; i++) {
        if (bytes_is(id, local->sandbox_ids[i])) {
            return true;
        }
    }
    return !backup_has_selection(job) || backup_has_prefix(job, id);
}

bool backup_has_prefix(const struct backup_job *job, struct bytes id)
{
    const char *prefix = job->options->local.prefix;

    return prefix != NULL && prefix[0] != '\0' &&
           bytes_is(bytes_of(id.data, size_min(id.size, strlen(prefix))),
                    prefix);
}

uint64_t backup_job_ms(const struct backup_job *job)
{
    return (clock_now_us() - job->began_us) / 1000;
}

static enum cli_exit exit_code_of(int rv)
{
    switch (rv) {
    case ERR_BADARG:
        return CLI_EXIT_USAGE;
    case ERR_CORRUPT:
        return CLI_EXIT_DATAERR;
    case ERR_CLOSED:
        return CLI_EXIT_UNAVAILABLE;
    case ERR_IO:
    case ERR_NO_SPACE:
        return CLI_EXIT_IOERR;
    case ERR_TIMEOUT:
        return CLI_EXIT_TEMPFAIL;
    case ERR_AUTH:
    case ERR_NOT_FOUND:
    case ERR_REFUSED:
    case ERR_UNSUPPORTED:
        return CLI_EXIT_CONFIG;
    default:
        return CLI_EXIT_SOFTWARE;
    }
}

/* Runs the `work` of the command's question, and prints its result or error. */
int backup_job_run(const struct options *options)
{
    struct backup_job job = {.options = options, .began_us = clock_now_us()};
    struct buf result;
    int rv;

    /* A closed pipe and a limit on file sizes are errors to report. */
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGXFSZ, SIG_IGN);
    job.told_us = job.began_us;
    buf_init(&job.error, ERROR_SIZE_MAX);
    buf_init(&job.rows, RENDER_SIZE_MAX);
    buf_init(&result, RENDER_SIZE_MAX);
    job.result = term_map_begin(&result);
    rv = cli_command(options->command)->question->work(&job);
    if (job.result.count > 0) {
        int printed = print(&job, &result);

        destructive_tell_counts(options, buf_bytes(&result));
        rv = rv != 0 ? rv : printed;
    }
    if (rv != 0) {
        backup_tell_error(&job, job.error.size > 0 ? "" : err_text(rv));
    }
    end_progress(&job);
    session_free(job.session);
    repository_close(&job.repository);
    buf_close(&job.error);
    buf_close(&job.rows);
    buf_close(&result);
    if (job.holds_work) {
        held_work_tell(options, options->local.sandbox_count == 1 &&
                                        options->local.prefix == NULL
                                    ? options->local.sandbox_ids[0]
                                    : NULL);
    }
    if (rv != 0) {
        return (int)exit_code_of(rv);
    }
    return job.has_warning ? CLI_EXIT_WARNING : CLI_EXIT_OK;
}
