/* SPDX-License-Identifier: Apache-2.0
 * The unfinished work of a server that a command is about to delete. Private to
 * cli/. */
#ifndef QUORATE_CLI_CLIENT_DROPPED_WORK_H
#define QUORATE_CLI_CLIENT_DROPPED_WORK_H

#include "cli/arguments/options.h"

struct dropped_work {
    uint64_t jobs;
    uint64_t messages;
    uint64_t projections;
};

/* Returns whether the sandbox in the command's first word has any. A state that
 * can't be read at once must not delay its deletion, and counts as none. */
bool dropped_work_read(const struct options *options,
                       struct dropped_work *ret_work);

/* Appends it as a map. */
void dropped_work_put(struct buf *out, const struct dropped_work *work);

#endif
