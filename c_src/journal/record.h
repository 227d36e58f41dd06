/* SPDX-License-Identifier: Apache-2.0
 * The records of an ownership journal (verify/README.md):
 * what a member or a worker saw or did that concerns ownership.
 *
 *   crc32c:32   of all that follows
 *   size:16     of the fields
 *   type:8      enum journal_type
 *   clock:64    CLOCK_BOOTTIME of the writer, ms
 *   fields      which ones, the type says; in the order of JOURNAL_FIELDS
 *
 * Numbers are big-endian. A file begins with `QUORATEJ`, a version:16 and a
 * record JOURNAL_OPEN, which names its writer. The n-th record after it has the
 * number `first` + n - 1 in its run.
 *
 * Older files are read and not written: those of version 1 have no `mode`,
 * since all sandboxes were strong, and those of version 2 name no cluster. */
#ifndef QUORATE_JOURNAL_RECORD_H
#define QUORATE_JOURNAL_RECORD_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    JOURNAL_VERSION = 3,
    JOURNAL_VERSION_MIN = 1, /* the oldest that is read */
    JOURNAL_MAGIC_SIZE = 8,
    JOURNAL_FILE_HEAD_SIZE = JOURNAL_MAGIC_SIZE + 2,
    JOURNAL_RECORD_HEAD_SIZE = 4 + 2 + 1 + 8,
    JOURNAL_TEXT_SIZE_MAX = 255, /* bytes of each id, name and text */
    JOURNAL_RUN_SIZE = 16,
    JOURNAL_FIELDS_SIZE_MAX = 1024, /* bytes of the fields of a record */
};

enum journal_type {
    /* Records about the journal itself. */
    JOURNAL_OPEN = 1,  /* begins each file */
    JOURNAL_CLOSE = 2, /* orderly end of a run */
    JOURNAL_GAP = 3,   /* records are missing here */

    /* Applied log entries, which are the same on all members. */
    JOURNAL_LEASE_GRANTED = 16,
    JOURNAL_LEASE_ENDED = 17,
    JOURNAL_CLAIMED = 18,
    JOURNAL_STARTED = 19,
    JOURNAL_START_FAILED = 20,
    JOURNAL_UNPLACED = 21,
    JOURNAL_STOPPING = 22,
    JOURNAL_REMOVED = 23,
    JOURNAL_RESTORED = 24, /* a snapshot replaced entries */
    /* A cluster merges into another one (registry/merges.h). */
    JOURNAL_ADMITTED = 25,  /* here: all that `other` had is this cluster's */
    JOURNAL_SUSPENDED = 26, /* into `other`: nothing is granted any more */
    JOURNAL_DEPARTED = 27,  /* all owners have ended, and `other` decides */
    JOURNAL_REMAINED = 28,  /* it works on */
    /* Backups write under epochs that no worker has. */
    JOURNAL_IMPORTED = 29, /* a restore writes the sandbox's first state */
    JOURNAL_STOPPED = 30,  /* a final backup seals all states */

    /* This member's own observations and actions. */
    JOURNAL_ORDERED_START = 33, /* written before the order is sent */
    JOURNAL_ORDERED_STOP = 34,
    JOURNAL_DEATH = 35, /* all processes of a worker's run have ended */
    JOURNAL_KILLED = 36,
    JOURNAL_PLACED = 37, /* the leader's choice of a worker, with its reason */
    JOURNAL_SUCCEEDED = 38, /* this cluster has taken over from `other` */

    /* Records about states. */
    JOURNAL_ACCEPTED = 48,     /* by this replica */
    JOURNAL_PROMISED = 49,     /* idem; lower epochs are refused */
    JOURNAL_ACKNOWLEDGED = 50, /* by this coordinator */
    JOURNAL_SEALED = 51,       /* idem, with the version found */
    JOURNAL_FORGOTTEN = 52,    /* by this replica, up to this epoch */

    /* Records of workers. */
    JOURNAL_LEASE = 64,    /* has a lease, or a new one */
    JOURNAL_STARTING = 65, /* written before the sandbox's first process */
    JOURNAL_RUNNING = 66,  /* the sandbox's child runs */
    JOURNAL_ENDED = 67,    /* all processes of the sandbox have ended */
    JOURNAL_FENCED = 68,   /* all processes of all sandboxes have ended */
    JOURNAL_GONE = 69,     /* the process of an earlier run is gone */
    JOURNAL_LIVE = 70,     /* running since an earlier file */
};

enum journal_mode : uint8_t {
    JOURNAL_NO_MODE, /* unknown: version 1 */
    JOURNAL_STRONG,
    JOURNAL_AVAILABLE, /* may outlive the lease of its worker */
};

enum journal_role : uint8_t { JOURNAL_MEMBER = 1, JOURNAL_WORKER = 2 };

/* The causes for the end of a lease, a sandbox or a process, and of a gap. */
enum journal_cause {
    JOURNAL_CAUSE_NONE,
    JOURNAL_CAUSE_EXPIRED,  /* not renewed in time */
    JOURNAL_CAUSE_RELEASED, /* given back */
    JOURNAL_CAUSE_REPLACED, /* another run of the worker attached */
    JOURNAL_CAUSE_EXITED,   /* the exit of the process was seen */
    JOURNAL_CAUSE_DETACHED, /* the agent reported it */
    JOURNAL_CAUSE_FAILED,   /* a start, or a kill */
    JOURNAL_CAUSE_STOPPED,
    JOURNAL_CAUSE_KILLED,
    JOURNAL_CAUSE_HANDED_OVER,
    JOURNAL_CAUSE_FULL,      /* no capacity on the disk, or it failed */
    JOURNAL_CAUSE_TOO_FAST,  /* the writer could not keep up */
    JOURNAL_CAUSE_FENCED,    /* all but available sandboxes have ended */
    JOURNAL_CAUSE_TAKEN_OVER /* continues under a later epoch */
};

/* The fields in their order: kind, name. The kinds: u64, u32, u8; text: a
 * length:8, then bytes; run: 16 bytes. */
#define JOURNAL_FIELDS(X)                                          \
    X(u8, code)     /* enum journal_role, journal_cause */         \
    X(u64, index)   /* of the entry of the log */                  \
    X(text, id)     /* of the sandbox */                           \
    X(u64, epoch)   /* of the ownership */                         \
    X(u64, prior)   /* the epoch that it follows; 0: none */       \
    X(u64, seq)     /* of the version `prior`, or `epoch` */       \
    X(text, worker) /* its name; OPEN: of the writer */            \
    X(run, run)     /* incarnation; OPEN: of the writer */         \
    X(u64, lease)                                                  \
    X(u64, worker_clock) /* a reading of the worker's clock, ms */ \
    X(u64, until)        /* on that clock: the lease ends */       \
    X(u64, heard)        /* own clock when that was applied, ms */ \
    X(u64, count)        /* how many */                            \
    X(u64, since)        /* own clock of the first of them, ms */  \
    X(u64, first)        /* OPEN: number of the next record */     \
    X(u32, pid)          /* of the process in its system */        \
    X(u64, start_time)   /* idem; field 22 of /proc/PID/stat */    \
    X(u32, resolution)   /* OPEN: of the clock, ms */              \
    X(text, boot)        /* which boot of which machine */         \
    X(text, space)       /* pid namespace that `pid` counts in */  \
    X(text, text)        /* for people */                          \
    X(u8, mode)          /* enum journal_mode */                   \
    X(u64, cluster)      /* whose log `index`, `epoch` and `lease` \
                            count; 0: unknown */                   \
    X(u64, other)        /* another cluster */

typedef uint64_t journal_u64;
typedef uint32_t journal_u32;
typedef uint8_t journal_u8;
typedef struct bytes journal_text;
typedef struct bytes journal_run; /* 16 bytes */

struct journal_record {
    enum journal_type type;
    uint64_t clock; /* ms */
#define X(kind, name) journal_##kind name;
    JOURNAL_FIELDS(X)
#undef X
};

/* Appends a record. Long texts are cut, and a `run` that doesn't have 16 bytes
 * becomes zeros. Errors are the buffer's. */
void journal_record_encode(struct buf *buf,
                           const struct journal_record *record);

/* Reads the record at the start of `bytes`, from a file of this version. Texts
 * are borrowed, and fields that the type doesn't have are 0. 0; ERR_TRUNCATED
 * (its end is missing), ERR_CORRUPT (wrong checksum), ERR_UNSUPPORTED (unknown
 * type), ERR_MALFORMED. */
[[nodiscard]] int journal_record_read(uint16_t version, struct bytes bytes,
                                      struct journal_record *ret_record,
                                      size_t *ret_size);

/* Appends the head of a file, before its OPEN. */
void journal_file_head(struct buf *buf);

/* Checks the head of a file, and returns its version: 0; ERR_TRUNCATED,
 * ERR_MALFORMED (another kind of file), ERR_UNSUPPORTED (unknown version). */
[[nodiscard]] int journal_file_check(struct bytes bytes, uint16_t *ret_version);

/* Returns whether a type has the field at this position of JOURNAL_FIELDS. */
bool journal_has_field(enum journal_type type, unsigned field);

/* Return names such as "claimed" and "expired". Never NULL. */
const char *journal_type_name(enum journal_type type);
const char *journal_cause_name(uint8_t cause);
const char *journal_mode_name(uint8_t mode);

#endif
