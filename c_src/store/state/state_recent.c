/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_recent.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "state/coordinator.h"

#include <string.h>

enum {
    SLOTS = 16384,     /* untouched ones take no memory */
    ID_SIZE_MAX = 103, /* bytes; longer ids are not kept */
};

struct state_recent_slot {
    uint8_t id_size; /* 0: empty */
    uint8_t id[ID_SIZE_MAX];
    bool has_record;
    struct state_replica record;
    struct state_version expected; /* the newest write that waits, or waited */
};

int state_recent_open(struct state_recent *recent)
{
    recent->slots = mem_alloc_array(SLOTS, sizeof(*recent->slots));
    return recent->slots == NULL ? ERR_NOMEM : 0;
}

void state_recent_close(struct state_recent *recent)
{
    mem_free(recent->slots);
    recent->slots = NULL;
}

static struct state_recent_slot *slot_of(const struct state_recent *recent,
                                         struct bytes id)
{
    static const uint64_t seed[2];

    return &recent->slots[map_hash(seed, id) % SLOTS];
}

static bool is_of(const struct state_recent_slot *slot, struct bytes id)
{
    return bytes_equal(bytes_of(slot->id, slot->id_size), id);
}

void state_recent_expect(struct state_recent *recent,
                         const struct state_message *write)
{
    struct state_recent_slot *slot = slot_of(recent, write->id);

    ensure(write->kind == STATE_KIND_WRITE);
    if (write->id.size > ID_SIZE_MAX) {
        return;
    }
    if (!is_of(slot, write->id)) {
        *slot = (struct state_recent_slot){.id_size = (uint8_t)write->id.size};
        memcpy(slot->id, write->id.data, write->id.size);
    }
    if (state_version_compare(write->stamp.version, slot->expected) > 0) {
        slot->expected = write->stamp.version;
    }
}

void state_recent_note(struct state_recent *recent,
                       const struct state_item *item)
{
    struct state_recent_slot *slot = slot_of(recent, item->request.id);

    if (!is_of(slot, item->request.id) ||
        (!item->is_forget && item->request.kind == STATE_KIND_READ)) {
        return;
    }
    if (item->is_refused) {
        slot->id_size = 0;
        return;
    }
    slot->has_record = item->has_record;
    slot->record = item->record.replica;
}

bool state_recent_answer(const struct state_recent *recent,
                         const struct state_message *question,
                         struct buf *answer)
{
    const struct state_recent_slot *slot = slot_of(recent, question->id);
    struct state_decision decision;
    struct state_message message;

    ensure(question->is_brief);
    if (!is_of(slot, question->id) || !slot->has_record) {
        return false;
    }
    /* A member that checks its own replica must learn what is on its disk. */
    if (question->stamp.replica_set == STATE_REPLICA_SET_ANY) {
        return false;
    }
    state_replica_decide(&slot->record, question, &decision);
    ensure(!decision.is_changed);
    ensure(!decision.shows_value);
    state_replica_answer(question, &decision, bytes_of(NULL, 0), &message);
    if (message.has_version &&
        message.stamp.version.epoch == slot->expected.epoch &&
        message.stamp.version.seq < slot->expected.seq) {
        message.stamp.version.seq = slot->expected.seq;
        message.stamp.ballot = 0; /* only seals, of number 0, have one */
    }
    if (state_message_encode(&message, answer) != 0) {
        buf_close(answer);
        return false;
    }
    return true;
}
