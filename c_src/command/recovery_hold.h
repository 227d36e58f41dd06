/* SPDX-License-Identifier: Apache-2.0
 * What `quorate recover apply` decides about work that may have run before.
 *
 * RECOVER marks the servers with an outbox (command_recover.c). The cutoff for
 * timers, or the operator's `--run-work`, is the nonce of a reserved session
 * that the same entry opens, so all releases replicate it. Members add it to
 * the options that they hand to a worker, which also covers evicted sandboxes.
 *
 *   nonce = Unix milliseconds:63  runs the work:1 */
#ifndef QUORATE_COMMAND_RECOVERY_HOLD_H
#define QUORATE_COMMAND_RECOVERY_HOLD_H

#include "command/command.h"
#include "registry/outbox.h"

/* Precedes RECOVER in its entry. */
struct command recovery_hold_command(uint64_t now_ms, bool runs_work);

/* Returns what the last recovery adds to the options of a sandbox. */
struct outbox_hold recovery_hold_of(const struct command_machine *machine,
                                    const struct sandbox *sandbox);

#endif
