/* SPDX-License-Identifier: Apache-2.0
 * The record of a command that has changed a stopped member's directory. */
#include "io/sys.h"
#include "node/audit_log/internal.h"
#include "settings/timestamp.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

static void put_line(struct buf *line, const struct audit_command *command,
                     const char *now)
{
    char user[sizeof("uid 4294967295")];
    const char *fields[AUDIT_FIELDS] = {[AUDIT_TIME] = now,
                                        [AUDIT_MEMBER] = command->member,
                                        [AUDIT_PEER] = user,
                                        [AUDIT_FUNCTION] = command->name,
                                        [AUDIT_ARGUMENTS] = command->arguments,
                                        [AUDIT_RESULT] = "ok"};

    (void)snprintf(user, sizeof(user), "uid %u", (unsigned)getuid());
    for (int i = 0; i < AUDIT_FIELDS; i++) {
        audit_put_field(line, (enum audit_field)i,
                        bytes_of_string(fields[i] != NULL ? fields[i] : ""));
    }
    audit_put_count(line, 1);
}

int audit_record_command(const char *dir, const struct audit_command *command)
{
    /* Only the member knows its limit, and rotates with its next record. */
    struct audit_files files = {.size_max = UINT64_MAX};
    struct buf line;
    int error = ENOMEM;

    if (strlen(dir) >= sizeof(files.dir)) {
        return ENAMETOOLONG;
    }
    (void)snprintf(files.dir, sizeof(files.dir), "%s", dir);
    buf_init(&line, AUDIT_LINE_SIZE_MAX);
    put_line(&line, command,
             timestamp_text((int64_t)sys_wall_us(), TIMESTAMP_US).text);
    if (buf_error(&line) == 0) {
        error = audit_write(&files, AUDIT_CALLS, buf_bytes(&line)).error;
    }
    buf_close(&line);
    return error;
}
