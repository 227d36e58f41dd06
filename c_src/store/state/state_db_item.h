/* SPDX-License-Identifier: Apache-2.0
 * A request to the state store: in the queue, then in a batch, then among the
 * answers. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_DB_ITEM_H
#define QUORATE_STORE_STATE_STATE_DB_ITEM_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/list.h"
#include "state/message.h"
#include "store/state/state_db.h"
#include "store/state/state_db_record.h"

#include <stdint.h>

struct state_item {
    struct list link;      /* in the queue or among the answers */
    uint64_t from;         /* the sender */
    uint64_t forget_epoch; /* a deletion: up to this epoch */
    bool is_inventory;     /* `data` asks for one; `request` is an empty READ */
    bool is_forget;        /* a deletion, which has no answer */
    bool is_retire;        /* ... that keeps the promise of a replica set */
    struct state_db_log log; /* see state_db_submit_shared() */
    bool is_refused;         /* a change that was not made */
    bool wants_room;         /* had a value to store */
    bool is_changed;         /* has changed the store */
    bool is_damaged;         /* the record is damaged, and stays so */
    bool has_record;         /* a write that has left `record` */
    struct state_record record;
    struct state_message request; /* borrows from `data` and `blob` */
    struct buf answer;            /* the encoded answer */
    size_t size;                  /* of the whole request */
    struct bytes value;           /* the bytes after `data`, in `blob` */
    struct blob *blob;            /* held until carried out, or NULL */
    size_t data_size;             /* of `data` */
    /* the encoded request, or the id */
    uint8_t data[] __attribute__((counted_by(data_size)));
};

/* An item with a copy of `data`; NULL: no memory. */
[[nodiscard]] struct state_item *state_item_new(struct bytes data);
void state_item_free(struct state_item *item);

/* Returns whether its value is large enough for a place of its own, and may
 * have one. */
bool state_item_may_place(const struct state_item *item);

/* Returns the encoded request without the bytes of its value. */
struct bytes state_item_head(const struct state_item *item);

#endif
