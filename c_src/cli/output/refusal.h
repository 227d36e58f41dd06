/* SPDX-License-Identifier: Apache-2.0
 * Explains the errors that members answer with. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_REFUSAL_H
#define QUORATE_CLI_OUTPUT_REFUSAL_H

#include "cli/arguments/options.h"

/* What is wrong and what to do. A table ends with {0}. */
struct advice {
    const char *reason;
    /* Of {Reason, Detail} or {Reason, {Detail, _}}; "": any; NULL: only Reason;
     * "*": either form. */
    const char *detail;
    enum cli_exit exit;
    const char *text;
};

/* Returns the name of the atom in {error, Atom} or {error, {Atom, ...}};
 * "other" for any other error; nothing if the answer is no error. */
struct bytes refusal_reason(struct bytes answer);

/* Returns the raw Detail of {error, {Atom, Detail}}, or nothing. */
struct bytes refusal_detail(struct bytes answer);

/* Returns the row for an answer; NULL: there is none, or no table. */
const struct advice *refusal_find(const struct advice *table,
                                  struct bytes answer);

/* Appends "MEMBER answered ERROR; ADVICE", and returns the exit code. The
 * advice is from `own`, or else from the table for all commands. */
enum cli_exit refusal_put(struct buf *text, const char *member,
                          const struct advice *own, struct bytes answer);

/* Appends "no answer from MEMBER: CAUSE; ADVICE". A wrong cookie has advice of
 * its own. */
void refusal_put_silence(struct buf *text, const struct options_target *target,
                         struct bytes cause, const char *advice);

/* Returns whether the member refused the link because of the cookie. */
bool refusal_is_about_cookie(struct bytes cause);

#endif
