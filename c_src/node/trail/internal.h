/* SPDX-License-Identifier: Apache-2.0
 * Private to node/trail/. */
#ifndef QUORATE_NODE_TRAIL_INTERNAL_H
#define QUORATE_NODE_TRAIL_INTERNAL_H

#include "node/shared/node.h"
#include "node/trail/trail.h"

/* Peers without the right `manage` have their own files and their own queue,
 * so that they can't displace the records of calls that took effect. */
enum trail_series { TRAIL_CALLS, TRAIL_REFUSED, TRAIL_SERIES };

enum {
    TRAIL_VALUE_SIZE_MAX = 300, /* bytes of one field in a line */
    TRAIL_LINE_SIZE_MAX = 4096,
    TRAIL_RESULT_SIZE = 64,
    TRAIL_TALLIES_MAX = 64,
    TRAIL_RESULTS_MAX = 4,
    TRAIL_READS_MAX = 8,
    TRAIL_PATH_SIZE = SETTINGS_PATH_SIZE_MAX + 32,
};

/* --- record.c ------------------------------------------------------------- */

enum trail_field {
    TRAIL_TIME,
    TRAIL_MEMBER,
    TRAIL_CALL,
    TRAIL_PEER,
    TRAIL_ADDRESS,
    TRAIL_ROLE,
    TRAIL_CERTIFICATE,
    TRAIL_SERIAL,
    TRAIL_FUNCTION,
    TRAIL_ARGUMENTS,
    TRAIL_RESULT,
    TRAIL_FIELDS
};

/* Borrows from a line. */
struct trail_record {
    struct bytes fields[TRAIL_FIELDS];
    uint64_t count;
};

/* A line is all fields in their order, and then the count. A value may have
 * any bytes, and is escaped and cut. */
void trail_put_field(struct buf *line, enum trail_field field,
                     struct bytes value);
void trail_put_count(struct buf *line, uint64_t count);

/* Parses a line without its end. False: it is no record. */
bool trail_parse(struct bytes line, struct trail_record *ret_record) MUST_USE;

/* Appends the map of quorate:audit_log(). */
void trail_put_term(struct buf *term, const struct trail_record *record);

/* --- arguments.c ---------------------------------------------------------- */

/* Appends what a call is about, without data of users or secrets. */
void trail_put_arguments(struct buf *text, const struct trail_call *call);

/* Appends what a raw answer adds to that: a new revision, or a release. */
void trail_put_outcome(struct buf *text, const struct api_function *function,
                       struct bytes answer);

/* --- files.c and reading.c: these block ----------------------------------- */

struct trail_files {
    char dir[SETTINGS_PATH_SIZE_MAX + 1];
    uint64_t size_max; /* of all files together */
};

struct trail_written {
    size_t size;     /* of the whole lines that are on disk now */
    int error;       /* errno; 0: all were written */
    bool has_erased; /* a rotation has deleted older records */
};

void trail_path(const struct trail_files *files, enum trail_series series,
                bool is_older, char ret_path[TRAIL_PATH_SIZE]);
struct trail_written trail_write(const struct trail_files *files,
                                 enum trail_series series, struct bytes lines);

/* Appends a list of maps, the oldest first. ERR_IO, ERR_NOMEM, ERR_LIMIT. */
int trail_read_files(const struct trail_files *files, uint32_t limit,
                     struct buf *term) MUST_USE;

/* --- entries.c and trail.c ------------------------------------------------ */

/* The recent calls of one peer to one function. */
struct trail_tally {
    struct buf caller;    /* fields PEER to FUNCTION; empty: unused */
    struct buf arguments; /* that these calls have; empty: any */
    enum trail_series series;
    uint64_t began_ms;
    uint32_t recorded; /* calls since then that have records of their own */
    struct {
        char text[TRAIL_RESULT_SIZE];
        uint64_t count; /* further calls, not recorded yet; 0: unused */
    } results[TRAIL_RESULTS_MAX];
};

struct trail_queue {
    struct buf lines; /* including those that are being written */
    uint64_t written; /* bytes since the start */
    uint64_t lost;    /* calls whose loss is not recorded yet */
    int error;        /* errno of the last write */
};

struct trail_reader {
    trail_read_cb *done;
    uint64_t number;
    uint32_t limit;
};

struct trail {
    struct trail_queue queues[TRAIL_SERIES];
    struct trail_job *job;                        /* NULL: none is under way */
    uint64_t job_ms;                              /* when the last one began */
    struct trail_reader readers[TRAIL_READS_MAX]; /* the oldest first */
    size_t reader_count;
    struct trail_tally tallies[TRAIL_TALLIES_MAX];
    uint64_t tallies_due_ms;
    uint64_t recorded; /* lines of this member's calls */
    uint64_t lost;
};

/* Queues a line of this member for its disk, and sends it to the others.
 * `count`: the calls that are lost if that fails. */
void trail_add(struct node *node, enum trail_series series,
               const struct buf *line, uint64_t count);
void trail_note_lost(struct node *node, enum trail_series series,
                     uint64_t count);
/* Begins to write the queues, unless that is under way. */
void trail_flush(struct node *node);

/* Records the counted calls, and the number of lost records. */
void trail_record_tallies(struct node *node);
void trail_record_losses(struct node *node);

#endif
