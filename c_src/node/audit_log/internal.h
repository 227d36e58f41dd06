/* SPDX-License-Identifier: Apache-2.0
 * Private to node/audit_log/. */
#ifndef QUORATE_NODE_AUDIT_LOG_INTERNAL_H
#define QUORATE_NODE_AUDIT_LOG_INTERNAL_H

#include "node/audit_log/audit_log.h"
#include "node/shared/node.h"

/* Peers without the right `manage` have their own files and their own queue,
 * so that they can't displace the records of calls that took effect. */
enum audit_series { AUDIT_CALLS, AUDIT_REFUSED, AUDIT_SERIES };

enum {
    AUDIT_VALUE_SIZE_MAX = 300, /* bytes of one field in a line */
    AUDIT_LINE_SIZE_MAX = 4096,
    AUDIT_RESULT_SIZE = 64,
    AUDIT_TALLIES_MAX = 64,
    AUDIT_RESULTS_MAX = 4,
    AUDIT_READS_MAX = 8,
    AUDIT_PATH_SIZE = SETTINGS_PATH_SIZE_MAX + 32,
};

/* --- record.c ------------------------------------------------------------- */

enum audit_field {
    AUDIT_TIME,
    AUDIT_MEMBER,
    AUDIT_CALL,
    AUDIT_PEER,
    AUDIT_ADDRESS,
    AUDIT_ROLE,
    AUDIT_CERTIFICATE,
    AUDIT_SERIAL,
    AUDIT_FUNCTION,
    AUDIT_ARGUMENTS,
    AUDIT_RESULT,
    AUDIT_FIELDS
};

/* Borrows from a line. */
struct audit_record {
    struct bytes fields[AUDIT_FIELDS];
    uint64_t count;
};

/* A line is all fields in their order, and then the count. A value may have
 * any bytes, and is escaped and cut. */
void audit_put_field(struct buf *line, enum audit_field field,
                     struct bytes value);
void audit_put_count(struct buf *line, uint64_t count);

/* Parses a line without its end. False: it is no record. */
[[nodiscard]] bool audit_parse(struct bytes line,
                               struct audit_record *ret_record);

/* Appends the map of quorate:audit_log(). */
void audit_put_term(struct buf *term, const struct audit_record *record);

/* --- arguments.c ---------------------------------------------------------- */

/* Appends what a call is about, without data of users or secrets. */
void audit_put_arguments(struct buf *text, const struct audit_call *call);

/* Appends what a raw answer adds to that: a new revision, or a release. */
void audit_put_outcome(struct buf *text, const struct api_function *function,
                       struct bytes answer);

/* --- files.c and reading.c: these block ----------------------------------- */

struct audit_files {
    char dir[SETTINGS_PATH_SIZE_MAX + 1];
    uint64_t size_max; /* of all files together */
};

struct audit_written {
    size_t size;     /* of the whole lines that are on disk now */
    int error;       /* errno; 0: all were written */
    bool has_erased; /* a rotation has deleted older records */
};

void audit_path(const struct audit_files *files, enum audit_series series,
                bool is_older, char ret_path[AUDIT_PATH_SIZE]);
struct audit_written audit_write(const struct audit_files *files,
                                 enum audit_series series, struct bytes lines);

/* Appends a list of maps, the oldest first. ERR_IO, ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int audit_read_files(const struct audit_files *files,
                                   uint32_t limit, struct buf *term);

/* --- entries.c and audit_log.c -------------------------------------------- */

/* The recent calls of one peer to one function. */
struct audit_tally {
    struct buf caller;    /* fields PEER to FUNCTION; empty: unused */
    struct buf arguments; /* that these calls have; empty: any */
    enum audit_series series;
    uint64_t began_ms;
    uint32_t recorded; /* calls since then that have records of their own */
    struct {
        char text[AUDIT_RESULT_SIZE];
        uint64_t count; /* further calls, not recorded yet; 0: unused */
    } results[AUDIT_RESULTS_MAX];
};

struct audit_queue {
    struct buf lines; /* including those that are being written */
    uint64_t written; /* bytes since the start */
    uint64_t lost;    /* calls whose loss is not recorded yet */
    int error;        /* errno of the last write */
};

struct audit_reader {
    audit_read_cb *done;
    uint64_t number;
    uint32_t limit;
};

struct audit_log {
    struct audit_queue queues[AUDIT_SERIES];
    struct audit_job *job;                        /* NULL: none is under way */
    uint64_t job_ms;                              /* when the last one began */
    struct audit_reader readers[AUDIT_READS_MAX]; /* the oldest first */
    size_t reader_count;
    struct audit_tally tallies[AUDIT_TALLIES_MAX];
    uint64_t tallies_due_ms;
    uint64_t recorded; /* lines of this member's calls */
    uint64_t lost;
};

/* Queues a line of this member for its disk, and sends it to the others.
 * `count`: the calls that are lost if that fails. */
void audit_add(struct node *node, enum audit_series series,
               const struct buf *line, uint64_t count);
void audit_note_lost(struct node *node, enum audit_series series,
                     uint64_t count);
/* Begins to write the queues, unless that is under way. */
void audit_flush(struct node *node);

/* Records the counted calls, and the number of lost records. */
void audit_record_tallies(struct node *node);
void audit_record_losses(struct node *node);

#endif
