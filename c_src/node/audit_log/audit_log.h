/* SPDX-License-Identifier: Apache-2.0
 * The audit log of management calls (docs/operations/audit-log.md). The
 * ownership journal is another thing: node/journal/.
 *
 *   entries.c    the records of a call, and the counting of repeated calls
 *   arguments.c  what a record shows of the arguments
 *   audit_log.c  the queues, the copies for other members, and the part
 *   files.c      writes and rotates the files, in another thread
 *   offline.c    the record of a command that runs without a member
 *   reading.c    reads the newest records back, in that thread
 *   record.c     the format of a line */
#ifndef QUORATE_NODE_AUDIT_LOG_AUDIT_LOG_H
#define QUORATE_NODE_AUDIT_LOG_AUDIT_LOG_H

#include "api/functions.h"
#include "node/shared/parts.h"

struct audit_entry;

extern const struct part audit_part;

struct audit_call {
    const struct link *link;
    const struct api_function *function;
    struct bytes args; /* a raw list that was decoded without error; or empty */
    bool is_accepted;  /* it is going to be carried out */
};

/* Begins the entry of a call, and records an accepted call as `started`.
 * NULL: no memory, which counts as a lost record. */
struct audit_entry *audit_begin(struct node *node,
                                const struct audit_call *call);

/* Returns whether a call may be carried out: its `started` is on disk, or has
 * been due for `patience_ms`, or the disk fails. `entry` may be NULL. */
bool audit_may_proceed(const struct node *node, const struct audit_entry *entry,
                       uint64_t patience_ms);

/* Record the end, and free the entry, which may be NULL. Of the raw term
 * `answer` the result keeps only `ok` or the name of its error. */
void audit_answered(struct node *node, struct audit_entry *entry,
                    struct bytes answer);
void audit_end(struct node *node, struct audit_entry *entry,
               const char *result);

/* Reads the newest records, at most `limit` of each file series. `done` gets a
 * raw list of maps, or an error; it is not called after an error here
 * (ERR_BUSY), or if the member exits first. */
typedef void audit_read_cb(struct node *node, uint64_t number, int rv,
                           struct bytes records);
[[nodiscard]] int audit_read(struct node *node, uint32_t limit,
                             audit_read_cb *done, uint64_t number);

/* Returns why records don't reach the disk, or NULL. */
const char *audit_problem(const struct node *node);

struct audit_command {
    const char *member;
    const char *name;
    const char *arguments;
};

/* Records a successful command in the data directory of a stopped member.
 * Blocks, and returns 0 or an errno. */
[[nodiscard]] int audit_record_command(const char *dir,
                                       const struct audit_command *command);

#endif
