/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/job.h"

#include "base/err.h"
#include "cli/render.h"
#include "cli/tables.h"
#include "etf/writer.h"
#include "io/loop.h"
#include "settings/value.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

enum {
    ERROR_SIZE_MAX = 16 * 1024,
    OUTPUT_SIZE_MAX = 256 * 1024 * 1024,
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
    uint64_t now_us = loop_clock_us();
    uint64_t since_ms = (now_us - job->told_us) / 1000;
    bool is_terminal;

    if (since_ms < TERMINAL_PROGRESS_MS) {
        return;
    }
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

struct buf *backup_put_key(struct backup_job *job, const char *key)
{
    job->pair_count++;
    etf_put_atom(&job->pairs, key);
    return &job->pairs;
}

void backup_put_number(struct backup_job *job, const char *key, uint64_t number)
{
    etf_put_u64(backup_put_key(job, key), number);
}

void backup_put_text(struct backup_job *job, const char *key, const char *text)
{
    etf_put_string_binary(backup_put_key(job, key), text);
}

int backup_print(struct backup_job *job, struct bytes term)
{
    const struct options *options = job->options;
    struct buf text;
    int rv;

    end_progress(job);
    buf_init(&text, OUTPUT_SIZE_MAX);
    rv = render(&text, cli_command(options->command)->question, options->output,
                term);
    if (rv == 0 && (fwrite(text_of(&text), 1, text.size, stdout) != text.size ||
                    fflush(stdout) != 0)) {
        rv = backup_fail(job, ERR_IO, "cannot write to standard output");
    }
    buf_close(&text);
    return rv;
}

static int print_pairs(struct backup_job *job)
{
    struct buf map;
    int rv;

    buf_init(&map, OUTPUT_SIZE_MAX);
    etf_put_map(&map, job->pair_count);
    etf_put_raw(&map, buf_bytes(&job->pairs));
    rv = buf_error(&job->pairs) != 0 ? buf_error(&job->pairs) : buf_error(&map);
    rv = rv != 0 ? rv : backup_print(job, buf_bytes(&map));
    buf_close(&map);
    return rv;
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
        struct buf *call = session_begin_backup(session, "note", 1, 6);

        session_put_bool(call, "drill", is_drill);
        session_put_bool(call, "failed", summary == NULL);
        session_put_binary(call, "name", bytes_of_string(noted->name.text));
        session_put_number(call, "sandboxes", noted->sandboxes);
        session_put_number(call, "size", noted->states_size);
        session_put_number(call, "duration_ms", backup_job_ms(job));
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

    return repository_open(&job->repository, &config, &job->error);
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
    return (loop_clock_us() - job->began_us) / 1000;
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

int backup_job_run(const struct options *options,
                   int (*work)(struct backup_job *job))
{
    struct backup_job job = {.options = options, .began_us = loop_clock_us()};
    int rv;

    /* A closed pipe and a limit on file sizes are errors to report. */
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGXFSZ, SIG_IGN);
    job.told_us = job.began_us;
    buf_init(&job.error, ERROR_SIZE_MAX);
    buf_init(&job.pairs, OUTPUT_SIZE_MAX);
    rv = work(&job);
    if (job.pair_count > 0) {
        int printed = print_pairs(&job);

        rv = rv != 0 ? rv : printed;
    }
    if (rv != 0) {
        backup_tell_error(&job, job.error.size > 0 ? "" : err_text(rv));
    }
    end_progress(&job);
    session_free(job.session);
    repository_close(&job.repository);
    buf_close(&job.error);
    buf_close(&job.pairs);
    if (rv != 0) {
        return (int)exit_code_of(rv);
    }
    return job.has_warning ? CLI_EXIT_WARNING : CLI_EXIT_OK;
}
