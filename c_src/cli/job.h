/* SPDX-License-Identifier: Apache-2.0
 * What the commands `quorate backup ...` and `quorate sandbox erase` share:
 * their repository, their session, errors, progress and output. Private to
 * cli/.
 *
 * Functions that fail append a sentence to `error`. */
#ifndef QUORATE_CLI_JOB_H
#define QUORATE_CLI_JOB_H

#include "backup/repository.h"
#include "cli/commands.h"
#include "cli/session.h"

struct backup_job {
    const struct options *options;
    struct buf error;
    struct repository repository;
    struct member_session *session; /* with the target; NULL: none */
    uint64_t began_us;
    uint64_t told_us;  /* the last progress */
    bool has_progress; /* a terminal shows it in an unfinished line */
    struct buf pairs;  /* of the map that is printed at the end */
    uint32_t pair_count;
    bool has_warning; /* the exit code is 1 */
};

/* Runs a command, prints its result or its error, and returns the exit code. */
int backup_job_run(const struct options *options,
                   int (*work)(struct backup_job *job));

int backup_job_open(struct backup_job *job, const char *url,
                    bool may_be_new) MUST_USE;
int backup_job_connect(struct backup_job *job) MUST_USE;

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

/* Add a key to the result. After backup_put_key() the caller appends a term. */
struct buf *backup_put_key(struct backup_job *job, const char *key);
void backup_put_number(struct backup_job *job, const char *key,
                       uint64_t number);
void backup_put_text(struct backup_job *job, const char *key, const char *text);

/* Prints a raw term by the question of the command. */
int backup_print(struct backup_job *job, struct bytes term) MUST_USE;

/* Records the outcome of a backup or a drill in the target's log. `summary`
 * NULL: it has failed. A failure of this call is only a warning. */
void backup_note(struct backup_job *job, bool is_drill,
                 const struct backup_summary *summary);

#endif
