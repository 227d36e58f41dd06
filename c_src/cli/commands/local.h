/* SPDX-License-Identifier: Apache-2.0
 * Functions of commands that need no member. Private to cli/. */
#ifndef QUORATE_CLI_COMMANDS_LOCAL_H
#define QUORATE_CLI_COMMANDS_LOCAL_H

#include "cli/commands.h"

/* Runs `pki show`. `now_s` decides which certificates have expired. */
int pki_show_at(const struct options *options, int64_t now_s);

/* Returns the exit code for an error in such a command. */
int local_exit_code(int err);

/* Ends a command that reads stored data: prints the error if `rv` is one,
 * closes it, and returns the exit code. */
int local_end(int rv, struct buf *error);

/* Adds the id of a cluster or a member as 16 digits, since some readers of JSON
 * round such numbers. */
void pair_hex_id(struct term_map *map, const char *key, uint64_t id);

#endif
