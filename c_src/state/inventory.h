/* SPDX-License-Identifier: Apache-2.0
 * Messages with which a member finds the records that differ from those of
 * another member; since cluster version 5. They are sent like those of
 * state/message.h, and differ from them in the first byte.
 *
 *   request  u8 128, u64 ticket, u64 takeover, u64 digest, id
 *            or u8 132, the same numbers, and ids as blocks
 *   answer   u8 129, u8 status, u64 ticket, entries in the order of their ids
 *   entry    u8 size of the id, id, u32 size of the value, u64 hash */
#ifndef QUORATE_STATE_INVENTORY_H
#define QUORATE_STATE_INVENTORY_H

#include "state/replica.h"

enum {
    INVENTORY_IDS_MAX = 2048,
    INVENTORY_REQUEST_SIZE_MAX =
        1 + 3 * 8 + INVENTORY_IDS_MAX * (4 + STATE_ID_SIZE_MAX),
    INVENTORY_ENTRIES_MAX = 8192,
    INVENTORY_SIZE_MAX = 10 + INVENTORY_ENTRIES_MAX * (13 + STATE_ID_SIZE_MAX),
};

struct inventory_request {
    uint64_t ticket;
    uint64_t takeover;  /* answered only while this one is open; 0: always */
    uint64_t digest;    /* of the sender's own answer; 0: none */
    struct bytes after; /* the last id so far; empty at first */
    /* In place of `after`: the answer has one entry for each of these ids, even
     * without a record, and the status MORE. */
    struct bytes ids;
};

enum inventory_status {
    INVENTORY_MORE, /* further records follow these entries */
    INVENTORY_END,
    INVENTORY_SAME, /* the answer would have the request's digest */
    INVENTORY_FAILED,
};

struct inventory {
    uint64_t ticket;
    enum inventory_status status;
    struct bytes entries;
};

struct inventory_entry {
    struct bytes id;
    uint32_t size;
    uint64_t hash; /* of the whole record */
};

bool inventory_is_request(struct bytes message);
bool inventory_is_answer(struct bytes message);

void inventory_put_request(struct buf *buf,
                           const struct inventory_request *request);

/* Write an answer into an empty buffer. `record` NULL: it is damaged. */
void inventory_begin(struct buf *buf, uint64_t ticket);
void inventory_put(struct buf *buf, struct bytes id,
                   const struct state_replica *record);
void inventory_end(struct buf *buf, enum inventory_status status,
                   uint64_t digest);

/* The results borrow from the message. ERR_MALFORMED. */
[[nodiscard]] int
inventory_decode_request(struct bytes message,
                         struct inventory_request *ret_request);
[[nodiscard]] int inventory_decode(struct bytes message,
                                   struct inventory *ret_inventory);

/* Takes the first entry off an inventory. False: there is none. */
bool inventory_next(struct inventory *inventory,
                    struct inventory_entry *ret_entry);

uint64_t inventory_digest(const struct inventory *inventory); /* never 0 */

#endif
