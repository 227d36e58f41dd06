/* SPDX-License-Identifier: Apache-2.0
 * Handles texts from people and editors: finds the value in what surrounds it.
 * Files, variables and options all use these functions, so that a value has the
 * same meaning everywhere. */
#ifndef QUORATE_SETTINGS_TEXT_H
#define QUORATE_SETTINGS_TEXT_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

/* Returns the text without blanks, tabs and line ends on both sides. For
 * example, a file of variables with Windows line ends leaves a carriage return
 * after each value. */
struct bytes text_trimmed(struct bytes text);

/* Returns the text without the blanks at its start; line ends stay. */
struct bytes text_unindented(struct bytes text);

/* Returns the next trimmed entry of a list separated by commas, and skips empty
 * ones. `rest` moves on. False: no more. */
bool text_next_part(struct bytes *rest, struct bytes *ret_part);

/* Returns the next line without its end: LF, CR LF or CR. False: no more. */
bool text_next_line(struct bytes *rest, struct bytes *ret_line);

/* Returns the text from an offset on, which is at most its size. */
struct bytes text_from(struct bytes text, size_t offset);

/* Returns the offset of the first of these characters, or the size. */
size_t text_find(struct bytes text, const char *characters);

/* The same for such a character after a blank, which begins a comment. */
size_t text_find_comment(struct bytes text, const char *marks);

bool text_begins(struct bytes text, const char *start);

/* Returns the text without a pair of single or double quotes around it. */
struct bytes text_unquoted(struct bytes text);

/* Returns whether the text is this word, in upper or lower case. */
bool text_is(struct bytes text, const char *word);

/* Returns whether a list of words, separated by blanks, has exactly this word.
 */
bool text_is_among(struct bytes word, const char *words);

/* Returns whether the text is this name: "Data-Dir" is "data_dir". */
bool text_names(struct bytes text, const char *name);

/* Checks a value of any type: no quotes around it, no control characters.
 * ERR_BADARG, with a sentence appended to `error`. */
[[nodiscard]] int text_check(struct bytes value, struct buf *error);

/* Copies a value of at most `size_max` bytes, with a 0 after it. ERR_BADARG,
 * with a sentence appended to `error`. */
[[nodiscard]] int text_copy(struct bytes value, char *ret_text, size_t size_max,
                            struct buf *error);

/* Returns the first character of a non-empty text, and its size. An invalid
 * byte counts as one character, TEXT_NO_CHARACTER. */
#define TEXT_NO_CHARACTER UINT32_MAX
size_t text_first_character(struct bytes text, uint32_t *ret_character);

/* Returns whether a terminal displays a character instead of acting on it. */
bool text_is_printable(uint32_t character);

/* Decodes the content of a file to UTF-8 without a byte-order mark. UTF-16 is
 * recognized by its mark, and written to `room`; otherwise *ret_text is part of
 * `raw`. ERR_MALFORMED: an incomplete character; or errors of the buffer. */
[[nodiscard]] int text_decode(struct bytes raw, struct buf *room,
                              struct bytes *ret_text);

#endif
