/* SPDX-License-Identifier: Apache-2.0
 * Asks a running member one question, as a temporary hidden node that doesn't
 * listen and isn't registered. Private to cli/. */
#ifndef QUORATE_CLI_ASK_H
#define QUORATE_CLI_ASK_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "cli/options.h"

#include <stdint.h>

/* A column of a table: its title, and the key of its value in the map of a
 * row. */
struct ask_column {
    const char *title;
    const char *key;   /* in the map */
    const char *inner; /* key in the map under `key`; NULL: the value itself */
    const char *of;    /* key of a second map, shown as "A/B"; or NULL */
};

/* A call that is repeated beside a slow one, to say how far that has come. */
struct ask_progress {
    const char *module;
    const char *function;
    /* Returns how many things are left; 0 also if the answer doesn't say. */
    uint64_t (*count)(const struct options *options, struct bytes answer);
    void (*tell)(const struct options *options, uint64_t left);
};

/* The call of a command, and how its answer is shown. All fields but those of
 * the call are optional. */
struct question {
    /* The call module:function() ... */
    const char *module;
    const char *function;
    /* ... or a function that appends {Module, Function, Arguments}. */
    void (*put_call)(struct buf *out, const struct options *options);
    bool is_paged; /* the answer is a long list; see pages.h */

    /* Reads the words after the command. On error appends a sentence. */
    int (*read_words)(struct options *options, struct buf *error);
    bool may_lack_words;
    bool may_lack_target; /* then the name of the target is empty */
    bool is_slow;         /* it may take a minute, else some seconds */
    bool is_in_seconds;   /* so --timeout counts */
    const struct ask_progress *progress;

    /* The answer must be a list of maps with these columns, or one map, unless
     * `render` is set. */
    const struct ask_column *columns;
    size_t column_count;
    const char *name; /* of the answer, in JSON */
    /* A map for people, in place of a line for each key. */
    int (*describe)(struct buf *text, struct bytes answer);
    int (*render)(struct buf *text, enum options_output output,
                  struct bytes answer);
    /* Returns the exit code, and reports problems that the answer shows. */
    enum cli_exit (*judge)(const struct options *options, struct bytes answer);
};

/* Size limit of an answer. A million sandboxes take a quarter of it. */
#define ASK_RESULT_SIZE_MAX ((size_t)1024 * 1024 * 1024)

struct ask_reply {
    struct buf result;  /* the answer as a raw term; empty: none */
    struct buf why;     /* text of the error */
    uint32_t cut_after; /* 0, or the number of rows of an incomplete list */
};

void ask_reply_init(struct ask_reply *reply);
void ask_reply_close(struct ask_reply *reply);

/* Asks the question of the options' command, for at most `timeout_ms`. Returns
 * CLI_EXIT_OK, or the program's exit code with a reason in `why`:
 * CLI_EXIT_CONFIG (a local file or setting), CLI_EXIT_UNAVAILABLE,
 * CLI_EXIT_TEMPFAIL (timeout), CLI_EXIT_SOFTWARE. An incomplete list is in
 * `result` also after an error. */
enum cli_exit ask(const struct options *options, uint32_t timeout_ms,
                  struct ask_reply *reply) MUST_USE;

/* Several calls over one link, one after the other, until somebody has seen
 * enough. */
enum { ASK_TALK_ENDS = UINT32_MAX };

struct ask_talk {
    /* Appends {Module, Function, Arguments} of the next call. */
    void (*put_call)(void *arg, struct buf *out);
    /* Takes its answer, a raw term. In how many ms the next call is to follow,
     * or ASK_TALK_ENDS. */
    uint32_t (*take)(void *arg, struct bytes answer);
    /* What was typed. True: it ends. NULL: standard input is not read. */
    bool (*typed)(void *arg, struct bytes keys);
    void *arg;
};

/* The exit code is as of ask(); each call may take the options' timeout. */
enum cli_exit ask_talk(const struct options *options,
                       const struct ask_talk *talk,
                       struct ask_reply *reply) MUST_USE;

#endif
