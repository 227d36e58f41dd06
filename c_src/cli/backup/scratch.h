/* SPDX-License-Identifier: Apache-2.0
 * The scratch member of a drill: a child process with a new directory and a
 * random cookie, on the loopback, without epmd. It knows no other node, no
 * other node can connect to it, and it has no worker, so no sandbox ever
 * starts. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_SCRATCH_H
#define QUORATE_CLI_BACKUP_SCRATCH_H

#include "cli/client/job.h"

#include <sys/types.h>

struct scratch {
    char dir[SETTINGS_PATH_SIZE_MAX + 64]; /* "": none */
    int dir_fd;                            /* locked while the drill runs */
    int input_fd; /* the member exits at the end of this pipe */
    int output_fd;
    pid_t pid;
    char cookie[65];
    struct options *options; /* owned: how to reach it */
    struct member_session *session;
};

/* Starts the member below `parent`, with space for states of this size. Deletes
 * what killed drills have left there. The caller closes it, also after an
 * error. */
[[nodiscard]] int scratch_open(struct scratch *scratch, struct backup_job *job,
                               const char *parent, uint64_t states_size);

/* Kills the member, and deletes its directory. */
void scratch_close(struct scratch *scratch);

#endif
