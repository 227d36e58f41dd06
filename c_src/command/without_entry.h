/* SPDX-License-Identifier: Apache-2.0
 * Which members have states without an entry (registry/kept_states.h). No move
 * and no standby copies these states, so their members stay needed until an
 * operator adopts or erases them. */
#ifndef QUORATE_COMMAND_WITHOUT_ENTRY_H
#define QUORATE_COMMAND_WITHOUT_ENTRY_H

#include "command/command.h"
#include "registry/kept_states.h"

/* Before the members have searched their disks, the log doesn't list such
 * states. After a recovery only the recovered member has any, about one or more
 * for each lost bucket. The recovery has left it alone in the directory, where
 * it keeps the first place. */
static inline uint32_t
without_entry_unlisted(const struct command_machine *machine, uint64_t member)
{
    return machine->directory.count > 0 &&
                   machine->directory.entries[0].id == member
               ? kept_count_unrecovered(&machine->registry)
               : 0;
}

static inline uint64_t
without_entry_count(const struct command_machine *machine, uint64_t member)
{
    return u64_max(kept_count_at(&machine->registry, member),
                   without_entry_unlisted(machine, member));
}

#endif
