/* SPDX-License-Identifier: Apache-2.0
 * What a command declares: its call to a member, how the answer is shown, and
 * what its refusals mean. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_QUESTION_H
#define QUORATE_CLI_CLIENT_QUESTION_H

#include "cli/arguments/options.h"
#include "etf/build.h"
#include "etf/term.h"

struct advice;     /* refusal.h */
struct backup_job; /* job.h */
struct column;     /* cells.h */

/* The call module:function(arguments). */
struct member_call {
    const char *module;
    const char *function;
    struct buf arguments; /* raw terms */
    uint32_t arity;
};

/* The `timeout` in a map of options, which is the last argument of a call. */
enum question_timeout {
    TIMEOUT_NOT_SENT, /* the call has no such map */
    TIMEOUT_WHOLE,    /* that of the command */
    TIMEOUT_SHORTER,  /* call_shorter_timeout_ms() */
};

/* A call that is repeated beside a slow one, to say how far that has come. */
struct question_progress {
    const char *module;
    const char *function;
    /* `*left` is how many things were left at the last report; 0: none yet. */
    void (*tell)(const struct options *options, struct bytes answer,
                 uint64_t *left);
};

/* All fields are optional. */
struct question {
    /* Reads the words after the command. On error appends a sentence. */
    int (*read_words)(struct options *options, struct buf *error);
    bool may_lack_words;
    bool may_lack_target; /* then the name of the target is empty */
    bool is_slow;         /* it may take a minute, else some seconds */
    bool is_in_seconds;   /* so --timeout counts */

    /* The call. `put_call` adds arguments, and may choose another function. */
    const char *module;
    const char *function;
    void (*put_call)(struct member_call *call, const struct options *options);
    enum question_timeout timeout;
    const struct question_progress *progress;
    /* In place of one call, for commands that backup_job_run() runs. */
    int (*work)(struct backup_job *job);

    /* The answer, or Value of {ok, Value}, is one map, or a list of maps with
     * these columns. Nothing is printed for `ok`, or without a name. */
    const char *name; /* of the answer, in JSON */
    const struct column *columns;
    const char *rows; /* the answer is a map, with the list under this key */
    /* A map for people, in place of a line for each key. */
    void (*describe)(struct buf *text, struct bytes answer);
    /* Replaces all of that, for answers of other forms. */
    void (*render)(struct buf *text, enum options_output output,
                   struct bytes answer);
    /* Returns the exit code, and reports problems that the answer shows. */
    enum cli_exit (*judge)(const struct options *options, struct bytes answer);

    /* Refusals that mean something else here than in the table of refusal.c. */
    const struct advice *advice;
    /* Appends their lines, in place of "NAME answered ERROR; ADVICE". */
    void (*put_advice)(struct buf *text, const struct advice *advice,
                       struct bytes detail);
};

/* Begins a call without arguments. */
void call_begin(struct member_call *call, const char *module,
                const char *function);

/* Makes the call of a question. */
void call_of_question(struct member_call *call, const struct question *question,
                      const struct options *options);

/* Counts an argument, and returns the buffer for it. */
struct buf *call_argument(struct member_call *call);

/* Adds the argument #{timeout => Ms}, which may get further pairs. */
struct term_map call_options(struct member_call *call, uint32_t timeout_ms);

/* Returns a timeout that leaves time for the connection and the answer. */
uint32_t call_shorter_timeout_ms(const struct options *options);

/* A `put_call`: each word after the command is an argument, as a binary. */
void call_put_words(struct member_call *call, const struct options *options);

/* A `read_words` for the name of a node, and a `put_call` for that name. */
int question_read_node(struct options *options, struct buf *error);
void call_put_node(struct member_call *call, const struct options *options);

/* For a `read_words`: ERR_BADARG with this sentence, unless they are valid. */
int question_check(bool is_valid, struct buf *error, const char *sentence);

#endif
