/* SPDX-License-Identifier: Apache-2.0
 * Makes this member's records equal to those of another member, the source, for
 * a standby's copy or a takeover. A record is a state's version, promises and
 * value. Both members list their records in the order of the ids, some
 * thousands at a time, and only records that differ are fetched:
 *
 *   OWN ──> SOURCE ──> COMPARE ──> OWN for the next page, or DRAIN
 *
 * OWN and SOURCE wait for the two inventories; the source omits its list if the
 * digests are equal. COMPARE starts the copies, and DRAIN waits for the last of
 * them. Without a source (0), the selected records are deleted.
 *
 * Nothing has to be remembered between two transfers, so restarts and lost
 * messages need no care. A copy never replaces a replica: see is_wanted() and
 * may_replace(). */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/states/entries/entries.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "node/states/standby/standby.h"
#include "registry/locks.h"
#include "registry/records.h"

enum {
    COUNT_MAX = 1024,            /* records at a time */
    BYTES_MAX = 4 * 1024 * 1024, /* of their values; one may exceed it */
    LOOKUPS_MAX = 1024,          /* in a turn */
    ASK_MS = 200,                /* until a request is repeated; grows */
    PATIENCE_MS = 10000,         /* without an answer, and ... */
    PATIENCE_BYTES_PER_MS = 256, /* ... more for the awaited values */
};

struct fetch {
    struct states_task task;
    struct list link; /* in transfer->fetches */
    uint32_t run;     /* of its transfer; answers to earlier runs are ignored */
    uint32_t size;    /* as listed */
    struct bytes key; /* after this structure */
};

static uint64_t patience_ms(const struct transfer *transfer)
{
    return PATIENCE_MS + transfer->size / PATIENCE_BYTES_PER_MS;
}

/* The other records are still worth copying after a damaged record
 * (ERR_CORRUPT), or one for which this member's log was behind (ERR_BUSY). */
static bool is_fatal(int rv)
{
    return rv != 0 && rv != ERR_CORRUPT && rv != ERR_BUSY;
}

static void fail(struct transfer *transfer, int rv)
{
    if (rv != 0 && !is_fatal(transfer->rv) &&
        (transfer->rv == 0 || rv != ERR_CORRUPT)) {
        transfer->rv = rv;
    }
}

/* --- One record ----------------------------------------------------------- */

static void end_record(struct node *node, uint32_t size, int rv)
{
    struct transfer *transfer = &node->states->transfer;

    transfer->count--;
    transfer->size -= size;
    transfer->progress_ms = node->now_ms;
    fail(transfer, rv);
}

/* An ephemeral lock has no state, and its end deletes nothing. A source that is
 * behind may still have the state of an earlier sandbox with its id. */
static bool is_wanted(const struct node *node, struct bytes key,
                      struct replica_set *ret_set)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, key);

    return (sandbox == NULL || !lock_is_ephemeral(sandbox)) &&
           registry_find_replica_set(&node->machine.registry, key, ret_set) &&
           !replica_set_names(ret_set, node->self->id) &&
           node->states->transfer.job.wants(node, ret_set);
}

/* A record that is_wanted() may be a replica after all, if this member's log
 * (at `epoch`) is behind. After a move, the member has then got a request for a
 * replica set with a number above `epoch`. For a new sandbox it has promised a
 * higher epoch, which the store checks. And as a successor it may have proposed
 * FINISH, so only that takeover's transfer may change records. */
static bool may_replace(const struct node *node, uint64_t epoch)
{
    const struct takeover *open = &node->machine.takeover;

    return node->is_ready && node->states->replica_set_asked <= epoch &&
           (open->to != node->self->id ||
            open->number == node->states->transfer.job.takeover);
}

/* Writes a fetched record to this member's store; an empty record deletes. The
 * ticket brings the run and the size back to transfer_stored(). */
static void store(struct node *node, struct bytes key, uint32_t size,
                  const struct state_completion *read)
{
    struct transfer *transfer = &node->states->transfer;
    const struct state_replica *record = read->record;
    const struct state_message copy = {
        .kind = STATE_KIND_WRITE,
        .is_copy = true,
        .ticket = (uint64_t)transfer->run << 32 | size,
        .has_version = record->has_version,
        .has_value = record->has_value,
        .stamp = record->stamp,
        .promised = record->promised,
        .promised_ballot = record->promised_ballot,
        .replica_set = record->replica_set,
        .crc = record->crc,
        .id = key,
        .value = read->value};
    struct state_db_log log = {
        .may_mend = true,
        .may_place = true,
        .epoch = command_epoch(&node->machine, node->machine.applied_index)};
    struct buf message;
    struct replica_set replica_set;
    int rv;

    ensure(transfer->phase != TRANSFER_IDLE);
    if (!is_wanted(node, key, &replica_set)) {
        end_record(node, size, 0);
        return;
    }
    if (!may_replace(node, log.epoch)) {
        end_record(node, size, ERR_BUSY);
        return;
    }
    /* The number of a conflict copy may be a little ahead of the log. */
    log.epoch = replica_set.created_epoch > log.epoch
                    ? replica_set.created_epoch
                    : log.epoch;
    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    rv = read->blob != NULL ? state_message_encode_head(&copy, &message)
                            : state_message_encode(&copy, &message);
    if (rv == 0) {
        rv = state_db_submit_shared(
            node->states->db, TRANSFER_SENDER, buf_bytes(&message),
            read->blob != NULL ? read->value : bytes_of(NULL, 0), read->blob,
            log);
    }
    buf_close(&message);
    if (rv != 0) {
        end_record(node, size, rv);
    }
}

static void fetched(struct node *node, struct states_task *task,
                    const struct state_completion *done)
{
    struct fetch *fetch = LIST_ENTRY(task, struct fetch, task);
    bool is_current = fetch->run == node->states->transfer.run;

    if (is_current && done->rv == 0) {
        node->states->transfer.copied++;
        store(node, fetch->key, fetch->size, done);
    } else if (is_current) {
        end_record(node, fetch->size, done->rv);
    }
    list_remove(&fetch->link);
    mem_free(fetch);
}

static int begin_fetch(struct node *node, const struct inventory_entry *entry)
{
    struct transfer *transfer = &node->states->transfer;
    struct fetch *fetch = mem_alloc(sizeof(*fetch) + entry->id.size);
    struct state_request read = {.type = STATE_READ,
                                 .id = entry->id,
                                 .has_task = true,
                                 .replica_set = STATE_REPLICA_SET_ANY,
                                 .replicas = {transfer->job.source},
                                 .replica_count = 1,
                                 .deadline_ms =
                                     node->now_ms + patience_ms(transfer)};
    int rv;

    if (fetch == NULL) {
        return ERR_NOMEM;
    }
    memcpy(fetch + 1, entry->id.data, entry->id.size);
    fetch->key = bytes_of(fetch + 1, entry->id.size);
    fetch->run = transfer->run;
    fetch->size = entry->size;
    fetch->task.done = fetched;
    read.user = (uintptr_t)&fetch->task;
    rv = states_start(node, &read);
    if (rv != 0) {
        mem_free(fetch);
        return rv;
    }
    list_append(&transfer->fetches, &fetch->link);
    return 0;
}

/* Copies a record of the source, or deletes one that only this member has. */
static void equalize(struct node *node, const struct inventory_entry *entry,
                     bool is_at_source)
{
    static const struct state_replica none = {0};
    struct transfer *transfer = &node->states->transfer;
    struct replica_set replica_set;
    int rv;

    ensure(transfer->phase == TRANSFER_COMPARE);
    ensure(!is_at_source || transfer->job.source != 0);
    if (!is_wanted(node, entry->id, &replica_set)) {
        return;
    }
    transfer->count++;
    if (!is_at_source) {
        store(node, entry->id, 0, &(struct state_completion){.record = &none});
        return;
    }
    transfer->size += entry->size;
    rv = begin_fetch(node, entry);
    if (rv != 0) {
        end_record(node, entry->size, rv);
    }
}

/* --- Inventories ---------------------------------------------------------- */

static void ask(struct node *node)
{
    struct transfer *transfer = &node->states->transfer;
    bool is_own = transfer->phase == TRANSFER_OWN;
    const struct inventory_request request = {
        .ticket = transfer->ticket,
        .takeover = transfer->job.takeover,
        .digest = is_own ? 0 : inventory_digest(&transfer->own.rest),
        .ids = buf_bytes(&transfer->ids),
        .after = bytes_of(transfer->after, transfer->after_size)};
    struct buf message;

    ensure(is_own || transfer->phase == TRANSFER_SOURCE);
    transfer->ask_ms =
        node->now_ms + ASK_MS + (node->now_ms - transfer->progress_ms);
    buf_init(&message, INVENTORY_REQUEST_SIZE_MAX);
    inventory_put_request(&message, &request);
    if (buf_error(&message) != 0) {
        fail(transfer, ERR_NOMEM);
    } else if (is_own) {
        (void)state_db_list(node->states->db, TRANSFER_SENDER,
                            buf_bytes(&message));
    } else {
        states_to_member(node,
                         &(struct state_send){.to = transfer->job.source,
                                              .message = buf_bytes(&message)});
    }
    buf_close(&message);
}

/* If most records are of evicted sandboxes, which transfers don't copy, the
 * next inventories are limited to the next ids in the registry. Not before the
 * conflict copies are done, whose keys begin with a zero byte. */
static enum transfer_phase choose_ids(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct transfer *transfer = &node->states->transfer;
    struct bytes after = bytes_of(transfer->after, transfer->after_size);

    buf_clear(&transfer->ids);
    if (evicted_count(registry) <= registry->sandboxes.count ||
        (!list_is_empty(&registry->copies) &&
         (after.size == 0 || after.data[0] == 0))) {
        return TRANSFER_OWN;
    }
    for (uint32_t i = 0; i < INVENTORY_IDS_MAX; i++) {
        const struct sandbox *sandbox =
            records_after(registry, RECORDS_ALL, after);

        if (sandbox == NULL) {
            break;
        }
        after = sandbox->id;
        buf_put_block(&transfer->ids, after);
    }
    fail(transfer, buf_error(&transfer->ids));
    return transfer->ids.size > 0 ? TRANSFER_OWN : TRANSFER_DRAIN;
}

static void enter(struct node *node, enum transfer_phase phase)
{
    struct transfer *transfer = &node->states->transfer;

    phase = phase == TRANSFER_OWN ? choose_ids(node) : phase;
    transfer->phase = phase;
    transfer->progress_ms = node->now_ms;
    if (phase == TRANSFER_OWN) {
        transfer->ticket = rng_next(&node->rng);
    }
    if (phase == TRANSFER_OWN || phase == TRANSFER_SOURCE) {
        ask(node);
    }
    loop_wake(node->loop);
}

static int take_inventory(struct node *node, struct bytes message, bool is_own)
{
    struct transfer *transfer = &node->states->transfer;
    struct transfer_side *side = is_own ? &transfer->own : &transfer->source;
    struct inventory inventory = {0};

    if (inventory_decode(message, &inventory) != 0) {
        return ERR_MALFORMED;
    }
    if (inventory.ticket != transfer->ticket ||
        transfer->phase != (is_own ? TRANSFER_OWN : TRANSFER_SOURCE)) {
        return 0;
    }
    buf_clear(&side->message);
    buf_put_bytes(&side->message, inventory.entries);
    fail(transfer, inventory.status == INVENTORY_FAILED
                       ? ERR_IO
                       : buf_error(&side->message));
    inventory.entries = buf_bytes(&side->message);
    side->rest =
        inventory.status == INVENTORY_SAME ? transfer->own.rest : inventory;
    enter(node, is_own && transfer->job.source != 0 ? TRANSFER_SOURCE
                                                    : TRANSFER_COMPARE);
    return 0;
}

/* Compares the lowest id of both inventories. True: the records differ. */
static bool compare_next(struct node *node)
{
    struct transfer *transfer = &node->states->transfer;
    struct inventory own = transfer->own.rest;
    struct inventory source = transfer->source.rest;
    struct inventory_entry here = {0};
    struct inventory_entry there = {0};
    bool is_here = inventory_next(&own, &here);
    bool is_there = inventory_next(&source, &there);
    const struct inventory_entry *entry;
    int order;

    if ((!is_here && own.status == INVENTORY_MORE) ||
        (!is_there && source.status == INVENTORY_MORE)) {
        enter(node, TRANSFER_OWN);
        return false;
    }
    if (!is_here && !is_there) {
        enter(node, TRANSFER_DRAIN);
        return false;
    }
    order = is_here && is_there ? bytes_compare(here.id, there.id)
                                : (int)is_there - (int)is_here;
    entry = order < 0 ? &here : &there;
    if (order <= 0) {
        transfer->own.rest = own;
    }
    if (order >= 0) {
        transfer->source.rest = source;
    }
    memcpy(transfer->after, entry->id.data, entry->id.size);
    transfer->after_size = entry->id.size;
    if (order == 0 && here.hash == there.hash) {
        return false;
    }
    equalize(node, entry, order >= 0);
    return true;
}

/* --- Events --------------------------------------------------------------- */

void transfer_turn(struct node *node)
{
    struct transfer *transfer = &node->states->transfer;
    uint32_t lookups = 0;

    if (transfer->phase == TRANSFER_IDLE) {
        return;
    }
    while (transfer->phase == TRANSFER_COMPARE && !is_fatal(transfer->rv) &&
           transfer->count < COUNT_MAX && transfer->size < BYTES_MAX) {
        lookups += compare_next(node);
        if (lookups == LOOKUPS_MAX) {
            loop_wake(node->loop);
            break;
        }
    }
    if (transfer->job.source != 0 &&
        links_member(node, transfer->job.source) == NULL) {
        fail(transfer, ERR_CLOSED);
    } else if (node->now_ms > transfer->progress_ms + patience_ms(transfer)) {
        fail(transfer, ERR_TIMEOUT);
    } else if (node->is_dir_missing) {
        fail(transfer, ERR_IO); /* the copy wouldn't survive a restart */
    }
    if (is_fatal(transfer->rv) ||
        (transfer->phase == TRANSFER_DRAIN && transfer->count == 0)) {
        transfer_stop(node);
        transfer->job.done(node, transfer->rv);
    } else if (transfer->phase <= TRANSFER_SOURCE &&
               node->now_ms >= transfer->ask_ms) {
        ask(node);
    }
}

void transfer_stored(struct node *node, struct bytes message)
{
    struct transfer *transfer = &node->states->transfer;
    struct state_message answer;
    int rv = ERR_IO;

    if (inventory_is_answer(message)) {
        fail(transfer, take_inventory(node, message, true));
        return;
    }
    if (state_message_decode(message, &answer) != 0) {
        return;
    }
    /* The rounds of evicted states store their copies under the same sender. */
    if ((answer.ticket & COMPARE_TICKET) != 0) {
        evicted_compare_stored(node, &answer);
        return;
    }
    if (answer.ticket >> 32 != transfer->run) {
        return;
    }
    if (answer.status == STATE_STATUS_OK) {
        rv = 0;
    } else if (answer.status == STATE_STATUS_STALE_EPOCH) {
        rv = ERR_BUSY;
    } else if (answer.status == STATE_STATUS_NO_SPACE) {
        rv = ERR_NO_SPACE;
    }
    end_record(node, (uint32_t)answer.ticket, rv);
}

int transfer_receive(struct node *node, uint64_t from, struct bytes message)
{
    const struct takeover *open = &node->machine.takeover;
    struct inventory_request request = {0};

    if (inventory_is_answer(message)) {
        return from == node->states->transfer.job.source
                   ? take_inventory(node, message, false)
                   : 0;
    }
    if (inventory_decode_request(message, &request) != 0) {
        return ERR_MALFORMED;
    }
    /* For a takeover, the leaver answers only once it has applied BEGIN, and so
     * changes no replica. Until then the sender asks again. */
    return request.takeover == 0 || (request.takeover == open->number &&
                                     open->from == node->self->id)
               ? state_db_list(node->states->db, from, message)
               : 0;
}

void transfer_begin(struct node *node, struct transfer_job job)
{
    struct transfer *transfer = &node->states->transfer;

    transfer_stop(node);
    transfer->job = job;
    transfer->rv = 0;
    transfer->after_size = 0;
    transfer->has_copies = true;
    buf_init(&transfer->ids, INVENTORY_REQUEST_SIZE_MAX);
    buf_init(&transfer->own.message, INVENTORY_SIZE_MAX);
    buf_init(&transfer->source.message, INVENTORY_SIZE_MAX);
    transfer->source.rest = (struct inventory){.status = INVENTORY_END};
    enter(node, TRANSFER_OWN);
}

void transfer_stop(struct node *node)
{
    struct transfer *transfer = &node->states->transfer;

    transfer->phase = TRANSFER_IDLE;
    transfer->run++;
    transfer->count = 0;
    transfer->size = 0;
    buf_close(&transfer->ids);
    buf_close(&transfer->own.message);
    buf_close(&transfer->source.message);
}

void transfer_open(struct node *node)
{
    list_init(&node->states->transfer.fetches);
}

void transfer_close(struct node *node)
{
    struct list *first;

    transfer_stop(node);
    while ((first = list_take_first(&node->states->transfer.fetches)) != NULL) {
        mem_free(LIST_ENTRY(first, struct fetch, link));
    }
}
