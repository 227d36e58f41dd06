/* SPDX-License-Identifier: Apache-2.0
 * Prints a member's answer, for people (a table of at most 80 columns) or
 * programs (a JSON document that names its schema). */
#ifndef QUORATE_CLI_RENDER_H
#define QUORATE_CLI_RENDER_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "cli/ask.h"

/* Appends the answer to a question, a validated raw term. ERR_MALFORMED:
 * another kind of answer; or errors of the buffer. */
int render(struct buf *text, const struct question *question,
           enum options_output output, struct bytes raw) MUST_USE;

/* Prints nothing after a success: the `render` of such a question. */
int render_nothing(struct buf *text, enum options_output output,
                   struct bytes answer);

#endif
