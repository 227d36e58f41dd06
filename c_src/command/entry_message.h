/* SPDX-License-Identifier: Apache-2.0
 * Requests to a member's store of entries, and their answers
 * (node/states/entries/README.md); since cluster version 5. They are sent like
 * those of state/message.h, and differ from them in the first byte.
 *
 * An item is an encoded entry or tombstone (command/entry.h). */
#ifndef QUORATE_COMMAND_ENTRY_MESSAGE_H
#define QUORATE_COMMAND_ENTRY_MESSAGE_H

#include "base/fields.h"
#include "command/entry.h"
#include "state/message.h"

enum {
    ENTRIES_PAGE_MAX = 4096,         /* items */
    ENTRIES_PAGE_SIZE = 1024 * 1024, /* the last item may exceed it */
    ENTRIES_MESSAGE_SIZE_MAX = STATE_MESSAGE_SIZE_MAX + 2 * ENTRIES_PAGE_SIZE,
    ENTRIES_CURSORS_MAX = 2 * REPLICA_SET_SIZE_MAX,
};

/* The numbers are sent to other members. */
enum entries_kind {
    ENTRIES_READ = 0,    /* the item of `id` */
    ENTRIES_SCAN = 1,    /* items after `id`, with `prefix` */
    ENTRIES_BUCKET = 2,  /* the same, of one bucket */
    ENTRIES_ALARMS = 3,  /* entries with an alarm, the earliest first */
    ENTRIES_CHANGES = 4, /* items in the order in which they were stored */
    ENTRIES_WRITE = 5,   /* new items, which also replace damaged items */
    ENTRIES_FETCH = 6,   /* states; see struct entry_fetch */
    ENTRIES_REPORT = 7,  /* the result of the sender's round; has no answer */

    /* Only for a member's own store. The answers to the first four have the
     * last id that was looked at. */
    ENTRIES_UNCHECKED = 8, /* items after `id` whose states were not compared */
    ENTRIES_SALVAGE = 9,   /* items after `id`, without the damaged items */
    ENTRIES_SCRUB = 10,    /* looks for damage after `id` */
    ENTRIES_UNCHECK = 11,  /* makes the items after `id` unchecked */
    ENTRIES_CHECKED = 12,  /* notes that their states were compared */
    ENTRIES_MERGE = 13,    /* adds the items of another store */
    ENTRIES_MEND = 14,     /* replaces a damaged `id` by the item, or by none */
    ENTRIES_SAVE = 15,     /* struct entry_progress; drops old tombstones */
    ENTRIES_WIPE = 16,     /* deletes all items */
    ENTRIES_INVENTORY = 17, /* of states; items as in state/inventory.h */
};

enum { ENTRIES_KINDS = 18 };

/* Who carries out a request. */
enum entries_handler {
    ENTRIES_BY_ID_READER, /* the three threads of store/state/entry_db.h */
    ENTRIES_BY_PAGE_READER,
    ENTRIES_BY_WRITER,
    ENTRIES_BY_STATE_STORE,
    ENTRIES_BY_LOOP, /* needs no store */
};

struct entries_traits {
    enum entries_handler handler;
    bool is_local;      /* another member may not send it */
    bool counts_damage; /* it skips damaged items instead of failing */
};

extern const struct entries_traits entries_traits[ENTRIES_KINDS];

static inline bool entries_kind_is_for_states(enum entries_kind kind)
{
    return entries_traits[kind].handler == ENTRIES_BY_STATE_STORE;
}

/* A store of entries, as it was when it answered. */
struct entry_store_view {
    uint64_t position; /* see entry_head_position() */
    uint64_t instance; /* changes when its changes are numbered again */
    uint64_t changes;  /* the number of the last change */
    uint64_t digest;   /* sum of entry_hash() of all items */
    uint64_t synced;   /* these two as in struct entry_progress */
    uint64_t horizon;
};

/* What a member has achieved by its rounds. */
struct entry_report {
    uint64_t synced; /* these two as in struct entry_progress */
    uint64_t applied;
    uint64_t compared;    /* it has its states up to this epoch */
    uint64_t failed_sets; /* except in these sets; see entry_set_bit() */
    bool has_writes;      /* of states, since its last report */
};

/* Bytes are borrowed. */
struct entry_message {
    enum entries_kind kind;
    bool is_answer;
    bool has_more;  /* answers: a further page follows */
    int rv;         /* of an answer, or of the round in a report */
    uint32_t limit; /* of items */
    uint64_t ticket;
    uint64_t epoch; /* requests: what the sender has applied */
    struct bytes id;
    struct bytes prefix;
    struct bytes items; /* blocks */
    struct blob *blob;  /* has the bytes, or NULL; not encoded */

    union {
        /* Answers. */
        struct {
            struct entry_store_view store;
            uint64_t last_change;   /* CHANGES: that of the last item */
            uint64_t damaged_count; /* kinds that count damage */
            bool is_behind;         /* WRITE: refused for its position */
        };

        /* Requests, each by the name of its kind. */
        struct {
            bool is_repair; /* damage is already known, and is not noted */
        } read;
        struct {
            uint64_t old_cursor; /* a round sends it, but no store reads it */
            bool only_marked;    /* registry/job_marks.h; 0.6.0 ignores it */
        } scan;
        struct {
            uint64_t number;
        } bucket;
        struct {
            uint64_t after_ms; /* the page begins after this alarm and `id` */
            uint64_t until_ms;
        } alarms;
        struct {
            uint64_t after; /* the number of a change */
        } changes;
        struct {
            /* A store below it answers ERR_BUSY and `is_behind`. */
            uint64_t position_min;
        } write;
        struct {
            bool wants_values; /* otherwise only the versions */
            /* The highest version of the states' entries. A member that may not
             * have applied their eviction answers ERR_BUSY. 0.12.0 ignores it.
             */
            uint64_t entry_version;
        } fetch;
        struct entry_report report;
        struct {
            uint64_t horizon; /* of the empty store */
        } wipe;
    };
};

/* Up to which change a store has the items of another member's store. */
struct entry_cursor {
    uint64_t member;
    uint64_t instance;
    uint64_t change;
};

/* What a store knows about its own completeness. */
struct entry_progress {
    uint64_t applied; /* it has all that the log stood for at this epoch */
    uint64_t synced;  /* no item with a lower version can begin to count */
    uint64_t horizon; /* all holders have synced up to this version */
    struct entry_cursor cursors[ENTRIES_CURSORS_MAX];
};

/* An item of ENTRIES_FETCH. For each of the first items, the answer has an enum
 * entry_fetched in 8 bits. FETCHED_NEWER is followed by a block with the answer
 * to a read (state/message.h), with the value if the request wants it. */
struct entry_fetch {
    struct bytes id;
    uint64_t created_epoch;
    struct state_stamp known; /* zeros: none */
};

enum entry_fetched { FETCHED_NOTHING, FETCHED_NEWER, FETCHED_DAMAGED };

extern const struct field entry_progress_fields[];
extern const struct field entry_fetch_fields[];

static inline uint64_t entry_set_bit(uint64_t set)
{
    return UINT64_C(1) << set % 64;
}

/* Looks only at the first byte. */
bool entry_message_is(struct bytes bytes);

/* The items come last, so that more can be appended. */
void entry_message_encode(struct buf *out, const struct entry_message *message);
/* Doesn't look into the items. ERR_MALFORMED. */
[[nodiscard]] int entry_message_decode(struct bytes bytes,
                                       struct entry_message *ret_message);

/* The items of one store, in the order of the request. */
struct entry_page {
    struct bytes items;
    bool has_more;
};

/* Appends the newest item of each id in at most REPLICA_SET_SIZE_MAX answers to
 * a request, as far as all of them are complete. ERR_CORRUPT: an item is
 * damaged, out of order, or was not asked for. */
[[nodiscard]] int entry_pages_merge(const struct entry_message *request,
                                    const struct entry_page *pages,
                                    size_t count, struct buf *out,
                                    bool *ret_has_more);

#endif
