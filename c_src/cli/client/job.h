/* SPDX-License-Identifier: Apache-2.0
 * What commands with many calls or a repository share, such as backups:
 * their repository, their session, errors, progress and output. Private to
 * cli/.
 *
 * Functions that fail append a sentence to `error`. */
#ifndef QUORATE_CLI_CLIENT_JOB_H
#define QUORATE_CLI_CLIENT_JOB_H

#include "backup/repository.h"
#include "base/attr.h"
#include "cli/client/session.h"
#include "cli/commands.h"

struct backup_job {
    const struct options *options;
    struct buf error;
    struct repository repository;
    struct member_session *session; /* with the target; NULL: none */
    uint64_t began_us;
    uint64_t told_us;       /* the last progress */
    uint64_t checked_us;    /* whether a terminal would show it */
    bool has_progress;      /* a terminal shows it in an unfinished line */
    struct term_map result; /* printed at the end, unless it is empty */
    struct buf rows;        /* of a list, still without its end */
    bool holds_work;        /* it ends with held_work_tell() */
    bool has_warning;       /* the exit code is 1 */
};

[[nodiscard]] int backup_job_open(struct backup_job *job, const char *url,
                                  bool may_be_new);
[[nodiscard]] int backup_job_connect(struct backup_job *job);

/* Returns whether the command has --sandbox or --prefix. */
bool backup_has_selection(const struct backup_job *job);

/* Returns whether they include an id; without them all ids are included. */
bool backup_selects(const struct backup_job *job, struct bytes id);

/* Returns whether the command has --prefix, and an id begins with it. */
bool backup_has_prefix(const struct backup_job *job, struct bytes id);

uint64_t backup_job_ms(const struct backup_job *job);

/* Appends a sentence to the error, and returns `rv`. */
int backup_fail(struct backup_job *job, int rv, const char *format, ...)
    PRINTF_LIKE(3, 4);

/* Prints a line to standard error. */
void backup_tell(struct backup_job *job, const char *format, ...)
    PRINTF_LIKE(2, 3);

/* Prints the error as such a line, with `consequence`, and forgets it. */
void backup_tell_error(struct backup_job *job, const char *consequence);

/* Shows "WHAT: DONE of TOTAL" on standard error, now and then. */
void backup_progress(struct backup_job *job, const char *what, uint64_t done,
                     uint64_t total);

/* An id in quotes, fit for a message. */
struct backup_label {
    char text[128];
};
struct backup_label backup_label(struct bytes id);

/* Prints the rows by the question of the command. */
[[nodiscard]] int backup_print_rows(struct backup_job *job);

/* Records the outcome of a backup or a drill in the target's log. `summary`
 * NULL: it has failed. A failure of this call is only a warning. */
void backup_note(struct backup_job *job, bool is_drill,
                 const struct backup_summary *summary);

#endif
