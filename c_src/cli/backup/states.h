/* SPDX-License-Identifier: Apache-2.0
 * Reads the states of a backup as their owners would see them, without a
 * cluster. Errors as in cli/client/job.h. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_STATES_H
#define QUORATE_CLI_BACKUP_STATES_H

#include "cli/backup/import.h"
#include "registry/releases.h"
#include "state/chain.h"

struct backup_states {
    struct import import;
    struct releases *releases; /* owned; or NULL */
    struct chain chain;
    struct buf single;
};

/* Bytes are borrowed until the next read. */
struct backup_state {
    struct backup_record record;
    struct bytes value;  /* as stored, unless a rollback has dropped its end */
    struct bytes term;   /* the state: raw and valid; empty: none */
    struct bytes timers; /* idem */
    struct state_version version;
    uint64_t time_ms; /* of the write; 0: unknown */
};

/* Opens the command's repository and backup. The caller closes `states`, also
 * after an error. */
[[nodiscard]] int backup_states_open(struct backup_states *states,
                                     struct backup_job *job);
void backup_states_close(struct backup_states *states);

[[nodiscard]] int backup_states_read(struct backup_states *states, size_t index,
                                     struct backup_state *ret_state);

#endif
