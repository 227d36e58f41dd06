/* SPDX-License-Identifier: Apache-2.0
 * Prints a member's answer, or a term that a command has built: for people (a
 * table that fits the terminal) or programs (a JSON document that names its
 * schema). Errors stay in the buffer. */
#ifndef QUORATE_CLI_OUTPUT_RENDER_H
#define QUORATE_CLI_OUTPUT_RENDER_H

#include "cli/client/question.h"
#include "cli/output/cells.h"
#include "cli/output/columns.h"

#define RENDER_SIZE_MAX ((size_t)1024 * 1024 * 1024)

/* Appends the answer to a question, a validated raw term. ERR_MALFORMED:
 * another kind of answer; or errors of the buffer. */
[[nodiscard]] int render(struct buf *text, const struct question *question,
                         enum options_output output, struct bytes answer);

/* Returns Value of {ok, Value}, and any other answer as it is. */
struct bytes render_unwrap(struct bytes answer);

/* Append a list as a table; the second is never truncated to the terminal. */
void render_table(struct buf *text, const struct column *table,
                  struct bytes rows);
void render_whole_table(struct buf *text, const struct column *table,
                        struct bytes rows);

/* Appends a line for each key of a map. Keys of inner maps become
 * "outer.key". */
void render_pairs(struct buf *text, struct bytes map);

/* Appends the document quorate.NAME/1, with the term under `key`. If that is
 * NULL, the term is a map, and its keys stand beside the schema. */
void render_json(struct buf *text, const char *name, const char *key,
                 struct bytes term);

/* Writes a text to standard output, and closes it. ERR_IO, or the error of the
 * buffer, in which case nothing is written. */
[[nodiscard]] int print_and_close(struct buf *text);

/* render() to standard output. */
[[nodiscard]] int print_answer(const struct question *question,
                               enum options_output output, struct bytes answer);

/* A list that is printed in parts. All but the first two fields begin as zeros.
 */
struct long_list {
    const struct question *question;
    enum options_output output;
    bool has_begun;
    uint64_t count; /* of the rows so far */
    size_t widths[COLUMNS_MAX];
};

/* Prints further rows, as print_answer() would, but columns may become wider.
 * Without the last part, the JSON document is incomplete. `rows` may be empty.
 */
[[nodiscard]] int print_rows(struct long_list *list, struct bytes rows,
                             bool is_last);

/* Writes "quorate: " and a sentence to standard error. */
void print_sentence(const struct buf *sentence);

#endif
