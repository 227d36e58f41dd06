/* SPDX-License-Identifier: Apache-2.0
 * Makes a backup one moment: reads again what has changed since its copy began,
 * until the member says that nothing has (node/backups/README.md). Errors as in
 * session.h and repository.h. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_MOMENT_H
#define QUORATE_CLI_BACKUP_MOMENT_H

#include "backup/writer.h"
#include "cli/client/job.h"

struct moment {
    struct backup_job *job;
    uint64_t run;
    uint64_t round;
    bool is_reached;
    const struct obstacle *obstacle; /* that has ended the watch; NULL: none */
    struct buf tables; /* of that moment, as items of a manifest */
};

void moment_init(struct moment *moment, struct backup_job *job);
void moment_close(struct moment *moment);

/* Has the members watch for changes, or sets `obstacle`. It comes before each
 * copy. */
[[nodiscard]] int moment_watch(struct moment *moment);

/* After the copy: amends it, and sets `is_reached` or `obstacle`. */
[[nodiscard]] int moment_settle(struct moment *moment,
                                struct backup_writer *writer);

/* Returns whether a further watch and copy may get past the obstacle. */
bool moment_may_come(const struct moment *moment);

/* Warns that a backup is not one moment. `moment` has the reason, unless it is
 * NULL. */
void moment_tell_lack(struct backup_job *job,
                      const struct backup_summary *backup,
                      const struct moment *moment);

#endif
