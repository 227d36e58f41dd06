/* SPDX-License-Identifier: Apache-2.0
 * `quorate wait --for starts`: whether saved states start under the code of one
 * worker. Private to cli/. */
#ifndef QUORATE_CLI_COMMANDS_WAIT_STARTS_H
#define QUORATE_CLI_COMMANDS_WAIT_STARTS_H

#include "cli/client/ask.h"

/* What the earlier looks have found. */
struct wait_starts {
    struct buf report;   /* the last one that all workers have contributed to */
    uint64_t tried;      /* samples */
    uint64_t began_ms;   /* of the command */
    uint64_t sampled_ms; /* when the samples had moved; 0: not yet */
    uint64_t failing_ms; /* since when failures are seen; 0: there are none */
    uint64_t last_epoch; /* later starts aren't awaited, as they never end */
    bool was_clean;
    bool is_final; /* there is no use in waiting */
};

void wait_starts_init(struct wait_starts *starts);

/* Prints what was tried and the warnings, if a look has got that far. */
void wait_starts_finish(struct wait_starts *starts, bool has_passed);

/* Asks a member that is ready. Returns as ask() does, and CLI_EXIT_TEMPFAIL
 * with a reason while the condition doesn't hold. */
[[nodiscard]] enum cli_exit wait_starts_look(struct client *client,
                                             struct wait_starts *starts);

#endif
