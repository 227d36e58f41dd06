/* SPDX-License-Identifier: Apache-2.0
 * Revokes certificates. The leader has checked that a majority remains
 * (node/security/revoke.c). */
#include "base/err.h"
#include "command/apply.h"

int apply_revoke(struct apply *apply)
{
    const struct command_revocation *given = &apply->command->revocation;

    /* The list may have been copied to the target of the merge already. */
    if (apply->machine->outgoing.phase != MERGE_NONE) {
        return ERR_BUSY;
    }
    return revocations_add(&apply->machine->revocations, given->entries,
                           given->time_s);
}
