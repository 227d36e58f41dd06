/* SPDX-License-Identifier: Apache-2.0
 * Remembers each write that has ended without the answer of a replica. Why the
 * answer is missing doesn't matter:
 *
 *   write ends ──▶ unconfirmed ──no answer──▶ the peer lacks the id ──▶ batch
 *                       │                            │ overflow, no link
 *                  late answer                       ▼
 *                       ▼                 the peer may lack anything: a doubt
 *                    current
 *
 * repair/lags.c sends batches and doubts to the peer, and takes its answers. */
#include "base/ensure.h"
#include "base/fields.h"
#include "base/mem.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"

enum {
    COUNT_MAX = 16384,
    LATE_MS = 500, /* after which an answer counts as missing */
    MISSING_MAX = STATE_REPLICAS_MAX / 2,
    BATCH_SIZE_MAX = 2 * 8 + MISSED_BATCH_MAX * (4 + STATE_ID_SIZE_MAX),
};

struct write {
    struct list link;
    uint64_t ticket;
    struct write_mark mark;
    uint64_t missing[MISSING_MAX]; /* members; 0: a free place */
    struct bytes id;               /* after this structure */
};

struct missed_id {
    struct list link;
    struct write_mark mark;
    struct bytes id; /* after this structure */
};

struct peer_lag *unconfirmed_peer(const struct node *node, uint64_t id)
{
    struct peer_lag *peers = node->states->lags.peers;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        if (peers[i].id == id) {
            return &peers[i];
        }
    }
    return NULL;
}

/* --- What a peer lacks ---------------------------------------------------- */

static void forget_ids(struct missed *missed)
{
    struct list *first;

    while ((first = list_take_first(&missed->queue)) != NULL) {
        mem_free(LIST_ENTRY(first, struct missed_id, link));
    }
    map_close(&missed->ids);
    missed->batch.count = 0;
    buf_close(&missed->batch.message);
}

/* The pass that follows covers the ids. */
void unconfirmed_doubt(struct node *node, struct peer_lag *peer)
{
    if (peer != NULL && peer->id != 0) {
        forget_ids(&peer->missed);
        peer->missed.doubt = ++node->states->lags.last_number;
    }
}

void unconfirmed_doubt_all(struct node *node)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        unconfirmed_doubt(node, &node->states->lags.peers[i]);
    }
}

/* A member that starts, stops or has no disk misses every write, and can't
 * check any. */
static bool takes_ids(const struct node *node, const struct peer_lag *peer)
{
    const struct member *member = members_by_id(&node->members, peer->id);

    return peer->is_known && member_stays(member) &&
           !member_disk_has_failed(member);
}

static bool add_id(struct missed *missed, struct bytes id,
                   struct write_mark mark)
{
    struct missed_id *entry = mem_alloc(sizeof(*entry) + id.size);

    if (entry == NULL) {
        return false;
    }
    memcpy(entry + 1, id.data, id.size);
    entry->id = bytes_of(entry + 1, id.size);
    entry->mark = mark;
    if (map_put(&missed->ids, entry->id, entry) != 0) {
        mem_free(entry);
        return false;
    }
    list_append(&missed->queue, &entry->link);
    return true;
}

static void note_id(struct node *node, struct peer_lag *peer, struct bytes id,
                    struct write_mark mark)
{
    struct missed *missed = &peer->missed;

    if (!takes_ids(node, peer)) {
        unconfirmed_doubt(node, peer);
    } else if (map_get(&missed->ids, id) == NULL &&
               (missed->ids.count >= node->states->unconfirmed.count_max ||
                !add_id(missed, id, mark))) {
        if (!missed->has_overflowed) {
            log_line(LOG_WARN, "replicas_far_behind", "member=%s",
                     members_by_id(&node->members, peer->id)->name.data);
        }
        unconfirmed_doubt(node, peer);
        missed->has_overflowed = true;
    }
}

/* A member without a link needs no note, since its next link begins with a
 * doubt. What a leaver has missed is also missing from its successor's copy.
 * The log doesn't say who that was, so all members check the id. */
static void note_missing(struct node *node, uint64_t member, struct bytes id,
                         struct write_mark mark)
{
    const bool is_inherited =
        takeover_has_left(&node->machine.takeover, member);

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        struct peer_lag *peer = &node->states->lags.peers[i];

        if (peer->id == member || (is_inherited && peer->id != 0)) {
            note_id(node, peer, id, mark);
        }
    }
}

bool unconfirmed_take_id(struct peer_lag *peer, struct id_buf *ret_id)
{
    struct list *first = list_take_first(&peer->missed.queue);
    struct missed_id *entry;

    if (first == NULL) {
        return false;
    }
    entry = LIST_ENTRY(first, struct missed_id, link);
    id_buf_set(ret_id, entry->id);
    (void)map_remove(&peer->missed.ids, entry->id);
    mem_free(entry);
    return true;
}

struct write_mark unconfirmed_first_missed(const struct peer_lag *peer)
{
    const struct missed *missed = &peer->missed;

    if (missed->batch.count > 0) {
        return missed->batch.first;
    }
    return list_is_empty(&missed->queue)
               ? (struct write_mark){UINT64_MAX, UINT64_MAX}
               : LIST_ENTRY(missed->queue.next, struct missed_id, link)->mark;
}

void unconfirmed_fill_batch(struct node *node, struct peer_lag *peer)
{
    struct missed_batch *batch = &peer->missed.batch;
    struct id_buf id;

    if (batch->count > 0 || list_is_empty(&peer->missed.queue)) {
        return;
    }
    batch->first = unconfirmed_first_missed(peer);
    batch->number = ++node->states->lags.last_number;
    batch->send_ms = 0;
    buf_clear(&batch->message);
    buf_put_u64(&batch->message, batch->number);
    buf_put_u64(&batch->message, consensus_applied_epoch(node));
    while (batch->count < MISSED_BATCH_MAX && unconfirmed_take_id(peer, &id)) {
        buf_put_block(&batch->message, id_buf_bytes(&id));
        batch->count++;
    }
    if (buf_error(&batch->message) != 0) {
        unconfirmed_doubt(node, peer);
    }
}

void unconfirmed_reset(struct node *node, struct peer_lag *peer, uint64_t id)
{
    if (peer->id != 0) {
        forget_ids(&peer->missed);
    }
    *peer = (struct peer_lag){.id = id, .checks = peer->checks};
    map_init(&peer->missed.ids, COUNT_MAX, rng_next(&node->rng));
    list_init(&peer->missed.queue);
    buf_init(&peer->missed.batch.message, BATCH_SIZE_MAX);
    unconfirmed_doubt(node, peer);
}

/* --- Writes --------------------------------------------------------------- */

static struct bytes key_of(const uint64_t *ticket)
{
    return bytes_of(ticket, sizeof(*ticket));
}

static struct write *oldest(const struct unconfirmed *unconfirmed)
{
    return list_is_empty(&unconfirmed->queue)
               ? NULL
               : LIST_ENTRY(unconfirmed->queue.next, struct write, link);
}

static void forget(struct unconfirmed *unconfirmed, struct write *write)
{
    (void)map_remove(&unconfirmed->by_ticket, key_of(&write->ticket));
    list_remove(&write->link);
    mem_free(write);
}

static void expire_oldest(struct node *node)
{
    struct write *write = oldest(&node->states->unconfirmed);

    for (size_t i = 0; i < MISSING_MAX; i++) {
        if (write->missing[i] != 0) {
            note_missing(node, write->missing[i], write->id, write->mark);
        }
    }
    forget(&node->states->unconfirmed, write);
}

static bool remember(struct unconfirmed *unconfirmed, const struct write *write)
{
    struct write *copy = mem_alloc(sizeof(*copy) + write->id.size);

    if (copy == NULL) {
        return false;
    }
    *copy = *write;
    memcpy(copy + 1, write->id.data, write->id.size);
    copy->id = bytes_of(copy + 1, write->id.size);
    if (map_put(&unconfirmed->by_ticket, key_of(&copy->ticket), copy) != 0) {
        mem_free(copy);
        return false;
    }
    list_append(&unconfirmed->queue, &copy->link);
    return true;
}

void unconfirmed_add(struct node *node, const struct state_completion *done)
{
    struct unconfirmed *unconfirmed = &node->states->unconfirmed;
    const struct state_request *request = done->request;
    struct write write = {.ticket = done->ticket,
                          .mark = {++unconfirmed->last_order, node->now_ms},
                          .id = request->id};
    size_t count = 0;

    for (uint32_t i = 0; i < request->replica_count; i++) {
        const uint64_t member = request->replicas[i];

        if ((done->unconfirmed & 1U << i) != 0 &&
            (unconfirmed_peer(node, member) != NULL ||
             takeover_has_left(&node->machine.takeover, member))) {
            ensure(count < MISSING_MAX);
            write.missing[count++] = member;
        }
    }
    if (count == 0) {
        return;
    }
    if (unconfirmed->by_ticket.count >= unconfirmed->count_max) {
        expire_oldest(node);
    }
    if (!remember(unconfirmed, &write)) {
        unconfirmed_doubt_all(node);
    }
}

void unconfirmed_answered(struct node *node, uint64_t from, uint64_t ticket)
{
    struct unconfirmed *unconfirmed = &node->states->unconfirmed;
    struct write *write = map_get(&unconfirmed->by_ticket, key_of(&ticket));
    bool is_confirmed = true;

    if (write == NULL) {
        return;
    }
    for (size_t i = 0; i < MISSING_MAX; i++) {
        if (write->missing[i] == from) {
            write->missing[i] = 0;
        }
        is_confirmed &= write->missing[i] == 0;
    }
    if (is_confirmed) {
        forget(unconfirmed, write);
    }
}

uint64_t unconfirmed_first_order(const struct node *node)
{
    const struct write *write = oldest(&node->states->unconfirmed);
    uint64_t order = write != NULL ? write->mark.order : UINT64_MAX;

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct peer_lag *peer = &node->states->lags.peers[i];

        if (peer->id != 0) {
            order = u64_min(order, unconfirmed_first_missed(peer).order);
        }
    }
    return order;
}

void unconfirmed_tick(struct node *node)
{
    const struct write *write;

    while ((write = oldest(&node->states->unconfirmed)) != NULL &&
           node->now_ms >= write->mark.ended_ms + LATE_MS) {
        expire_oldest(node);
    }
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        struct peer_lag *peer = &node->states->lags.peers[i];

        if (peer->id != 0 && !takes_ids(node, peer) &&
            unconfirmed_first_missed(peer).order != UINT64_MAX) {
            unconfirmed_doubt(node, peer);
        }
    }
}

void unconfirmed_open(struct node *node)
{
    struct unconfirmed *unconfirmed = &node->states->unconfirmed;

    map_init(&unconfirmed->by_ticket, COUNT_MAX, rng_next(&node->rng));
    list_init(&unconfirmed->queue);
    unconfirmed->count_max = COUNT_MAX;
}

void unconfirmed_close(struct node *node)
{
    struct unconfirmed *unconfirmed = &node->states->unconfirmed;
    struct write *write;

    while ((write = oldest(unconfirmed)) != NULL) {
        forget(unconfirmed, write);
    }
    map_close(&unconfirmed->by_ticket);
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        unconfirmed_reset(node, &node->states->lags.peers[i], 0);
    }
}
