/* SPDX-License-Identifier: Apache-2.0
 * The leader evicts the sandboxes that have slept longest, to keep the members'
 * memory within `sleeping_max`. It also writes the tombstones of removed
 * sandboxes, so that their old entries can't bring them back. Both are done in
 * batches of sandboxes, one batch of each kind at a time. The words in capitals
 * are commands of the log:
 *
 *   MARK ──> write the entries ──> EVICT        write tombstones ──> BURY
 *
 * MARK notes that the sandboxes may have an entry from now on, so that their
 * removal needs a tombstone; its epoch is the version of the entries. EVICT
 * drops the sandboxes from the registry, and BURY drops the removals. So a
 * batch may fail at any earlier step: its sandboxes and removals stay in the
 * registry, for a later batch. */
#include "base/ensure.h"
#include "node/eviction/internal.h"
#include "registry/sleeping.h"

enum {
    BATCH_ITEMS = 1024,
    LOOKS_MAX = 4096, /* sandboxes or removals examined for one batch */
    ITEM_OVERHEAD = 128,
    /* Between batches that aren't full. A sandbox also sleeps for that long
     * first, so that the call that has loaded it can finish. */
    PAUSE_MS = 200,
    GATHER_MS = 1000, /* see is_batch_due() */
    FAILED_MS = 2000,
    FORGET_MS = 3 * ENTRY_JOB_MS, /* a failure that was not repeated */
};

static void evict_some(struct node *node);

static bool may_write(const struct node *node, enum entry_store store)
{
    return node->now_ms >= node->eviction->evictor.retry_ms[store] &&
           eviction_store(node, store) != NULL;
}

/* A full store takes tombstones, which free its space. */
static bool may_bury(const struct node *node, enum entry_store store)
{
    return may_write(node, store) ||
           node->eviction->evictor.errors[store] == ERR_NO_SPACE;
}

/* --- A batch -------------------------------------------------------------- */

static void end(struct batch *batch)
{
    batch->is_busy = false;
    buf_close(&batch->ids);
    for (size_t i = 0; i < ENTRY_STORES; i++) {
        buf_close(&batch->jobs[i].job.items);
    }
}

/* After a full batch more work waits, so the next batch needs no pause. */
static void committed(struct node *node, void *arg,
                      const struct command_result *result)
{
    struct batch *batch = arg;

    end(batch);
    if (result != NULL && result->rv == 0 && batch->is_full) {
        batch->due_ms = 0;
        evict_some(node);
    }
}

static void propose(struct node *node, struct batch *batch)
{
    const struct command command = {.type = batch->type,
                                    .epoch = batch->version,
                                    .eviction.items = buf_bytes(&batch->ids)};

    if (batch->ids.size == 0 || buf_error(&batch->ids) != 0 ||
        !eviction_leads(node) ||
        consensus_propose(node, &command, committed, batch) != 0) {
        end(batch);
    }
}

bool eviction_is_proposed(const struct node *node, enum entry_store store)
{
    const struct batch *batch = &node->eviction->evictor.entries;

    return batch->pending == 0 && batch->jobs[store].job.items.size > 0;
}

static bool is_failing(const struct node *node, const struct failure *failure)
{
    return failure->rv != 0 && node->now_ms < failure->last_ms + FORGET_MS;
}

/* For the health check: how long, and why, all writes of entries or of
 * tombstones to a store have failed. */
struct eviction_stall eviction_find_stall(const struct node *node,
                                          enum entry_store store)
{
    const struct evictor *evictor = &node->eviction->evictor;
    const struct failure *both[] = {&evictor->entries.failures[store],
                                    &evictor->tombstones.failures[store]};
    struct eviction_stall stall = {0};

    for (size_t i = 0; i < 2 && eviction_leads(node); i++) {
        uint64_t ms = both[i]->last_ms - both[i]->first_ms;

        if (is_failing(node, both[i]) && ms >= stall.ms) {
            stall = (struct eviction_stall){.cause = both[i]->rv, .ms = ms};
        }
    }
    return stall;
}

static void note_outcome(struct node *node, struct batch *batch,
                         enum entry_store store, int rv)
{
    struct evictor *evictor = &node->eviction->evictor;
    struct failure *failure = &batch->failures[store];

    if (!is_failing(node, failure)) {
        failure->first_ms = node->now_ms;
    }
    failure->last_ms = node->now_ms;
    failure->rv = rv;
    if (rv != 0 && rv != evictor->errors[store]) {
        log_line(LOG_WARN, "eviction_paused", "store=%s cause=%s",
                 store == ENTRIES_MEMBERS ? "members" : "postgres",
                 err_atom(rv));
    }
    evictor->errors[store] = rv;
    evictor->retry_ms[store] = rv == 0 ? 0 : node->now_ms + FAILED_MS;
}

/* Adds what a store has written to the batch's EVICT or BURY, which is proposed
 * after the last store. With the hash, the log refuses to evict a sandbox that
 * differs from its entry by then. Another part may also need the sandbox in the
 * registry by now (parts_keep_loaded()). */
static void written(struct node *node, struct entry_job *job, int rv)
{
    struct store_job *write = LIST_ENTRY(job, struct store_job, job);
    struct batch *batch = write->owner;
    struct cursor items = cursor_of(buf_bytes(&job->items));
    struct entry entry;

    note_outcome(node, batch, (enum entry_store)(write - batch->jobs), rv);
    while (rv == 0 && entry_next(&items, &entry) == 0) {
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, entry.id);

        if (entry.is_tombstone) {
            buf_put_block(&batch->ids, entry.id);
        } else if (sandbox != NULL && !parts_keep_loaded(node, sandbox)) {
            buf_put_block(&batch->ids, entry.id);
            buf_put_u64(&batch->ids, entry_hash(entry.item));
        }
    }
    ensure(batch->pending > 0);
    if (--batch->pending == 0) {
        propose(node, batch);
    }
}

static void write_items(struct node *node, struct batch *batch)
{
    ensure(batch->pending == 0);
    buf_clear(&batch->ids);
    for (enum entry_store store = 0; store < ENTRY_STORES; store++) {
        struct entry_job *job = &batch->jobs[store].job;
        int rv = buf_error(&job->items);

        if (rv == 0 && job->items.size > 0) {
            rv = eviction_start(node, store, job);
            if (rv == 0) {
                batch->pending++;
            }
        }
        if (rv != 0) {
            note_outcome(node, batch, store, rv);
        }
    }
    if (batch->pending == 0) {
        end(batch);
    }
}

static bool begin(struct node *node, struct batch *batch)
{
    if (batch->is_busy || node->now_ms < batch->due_ms ||
        !eviction_leads(node) || node->is_leaving) {
        return false;
    }
    batch->is_busy = true;
    batch->due_ms = node->now_ms + PAUSE_MS;
    return true;
}

/* Returns whether the command for this many items may need all of its room. */
static bool is_full(uint32_t count, size_t id_size)
{
    return count >= BATCH_ITEMS ||
           id_size + REGISTRY_ID_SIZE_MAX + (size_t)(count + 1) * (4 + 8) >
               COMMAND_ITEMS_SIZE_MAX;
}

/* --- Entries -------------------------------------------------------------- */

/* The MARK is applied: encodes the entries of its sandboxes, and writes
 * them. */
static void marked(struct node *node, void *arg,
                   const struct command_result *result)
{
    const struct registry *registry = &node->machine.registry;
    struct batch *batch = arg;
    struct fields ids = fields_of(buf_bytes(&batch->ids));

    if (result == NULL || result->rv != 0) {
        end(batch);
        return;
    }
    batch->version = result->index;
    while (fields_more(&ids)) {
        const struct sandbox *sandbox = registry_sandbox(
            registry, take_block(&ids, 1, REGISTRY_ID_SIZE_MAX));

        /* These are the sandboxes that the command has just marked. */
        if (sandbox != NULL && sandbox->is_marked &&
            evicted_obstacle(registry, sandbox, 0) == OBSTACLE_NONE) {
            const struct entry entry =
                entry_of_sandbox(registry, sandbox, batch->version);
            struct buf *items = &batch->jobs[entry.store].job.items;

            /* Set 0: the log has no set for the replicas of this state. */
            if (entry.set != 0 && items->size < ENTRY_JOB_SIZE) {
                entry_put(items, &entry);
            }
        }
    }
    write_items(node, batch);
}

/* Puts the ids of up to `wanted` evictable sandboxes into the batch. `sleepers`
 * lists the sleeping sandboxes, the oldest first, with growing numbers. Each
 * examined sandbox goes to the end, so that those that can't be evicted don't
 * block the others. */
static void choose(struct node *node, struct batch *batch, uint64_t wanted)
{
    struct registry *registry = &node->machine.registry;
    uint32_t old_number = node->eviction->evictor.old_number;
    uint64_t soon_ms = eviction_soon_ms(node);
    uint32_t count = 0;
    size_t id_size = 0;
    size_t size = 0;

    batch->is_full = false;
    for (uint32_t i = 0; i < LOOKS_MAX && count < wanted && !batch->is_full;
         i++) {
        struct sandbox *sandbox =
            LIST_ENTRY(registry->sleepers.next, struct sandbox, worker_link);

        /* Numbers wrap around. Above `old_number`, it has slept too briefly. */
        if (old_number - sandbox->sleep_number > INT32_MAX) {
            return;
        }
        registry_queue_sleeper(registry, sandbox);
        if (evicted_obstacle(registry, sandbox, soon_ms) == OBSTACLE_NONE &&
            may_write(node, evicted_store_of(sandbox)) &&
            !parts_keep_loaded(node, sandbox)) {
            buf_put_block(&batch->ids, sandbox->id);
            count++;
            id_size += sandbox->id.size;
            size += sandbox->spec.size + sandbox->options.size + ITEM_OVERHEAD;
            batch->is_full =
                is_full(count, id_size) || size + id_size >= ENTRY_JOB_SIZE;
        }
    }
}

/* Pauses evictions while a holder's disk is full. That holder would have states
 * without their entries, which a recovery from its files finds only in its
 * recent log. The pause ends once the registry is half full, so that the
 * cluster can still take new sandboxes. */
static void wait_for_space(struct node *node, struct batch *batch)
{
    const struct entry_store_ops *ops = eviction_store(node, ENTRIES_MEMBERS);

    if (may_write(node, ENTRIES_MEMBERS) && ops->lacks_space != NULL &&
        node->machine.registry.sandboxes.count < REGISTRY_SANDBOXES_MAX / 2 &&
        ops->lacks_space(node)) {
        note_outcome(node, batch, ENTRIES_MEMBERS, ERR_NO_SPACE);
    }
}

/* With random ids, a commit of entries rewrites most branch pages of its tree,
 * whether it has a hundred entries or a thousand. So a small excess over
 * `sleeping_max` waits for more if the last batch was recent. */
static bool is_batch_due(const struct node *node)
{
    uint64_t limit = node_sleeping_max(node);
    uint64_t excess = u64_minus(node->machine.registry.sleeping_count, limit);

    return excess > 0 && (excess >= u64_min(limit, BATCH_ITEMS) ||
                          node->now_ms >= node->eviction->evictor.gather_ms);
}

static void evict_some(struct node *node)
{
    const struct membership *now = consensus_membership(node);
    uint64_t sleeping = node->machine.registry.sleeping_count;
    struct batch *batch = &node->eviction->evictor.entries;
    struct command command = {.type = COMMAND_MARK};

    if (!node->settings->evict || !is_batch_due(node) ||
        !command_may_evict(&node->machine) || membership_is_joint(now) ||
        !begin(node, batch)) {
        return;
    }
    wait_for_space(node, batch);
    choose(node, batch, sleeping - node_sleeping_max(node));
    command.eviction.items = buf_bytes(&batch->ids);
    /* The voters become the holders, if there are no holders yet. */
    command.replica_count =
        (uint8_t)size_min(now->voter_count, REGISTRY_REPLICAS_MAX);
    memcpy(command.replicas, now->voters,
           command.replica_count * sizeof(command.replicas[0]));
    if (batch->ids.size == 0 || buf_error(&batch->ids) != 0 ||
        consensus_propose(node, &command, marked, batch) != 0) {
        end(batch);
        return;
    }
    node->eviction->evictor.gather_ms = node->now_ms + GATHER_MS;
}

/* After a failed batch the log still awaits the EVICT of its MARK (`marked` is
 * that epoch), which keeps the holders from dropping tombstones. An EVICT
 * without ids ends that. */
static void close_mark(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    struct batch *batch = &node->eviction->evictor.entries;

    if (evicted != NULL && evicted->marked != 0 &&
        command_may_evict(&node->machine) && begin(node, batch)) {
        batch->version = evicted->marked;
        batch->is_full = false;
        buf_put_u32(&batch->ids, 0); /* no id */
        propose(node, batch);
    }
}

/* --- Tombstones ----------------------------------------------------------- */

/* Returns whether a store is out of use, and may never answer again. */
static bool is_given_up(const struct node *node, enum entry_store store)
{
    const struct entry_store_ops *ops = eviction_store(node, store);

    return ops != NULL && ops->is_given_up != NULL && ops->is_given_up(node);
}

/* Ends removals without tombstones, for a store that is given up: the log
 * declares all earlier entries of their empty buckets void. If the command is
 * lost, a later batch finds the same removals. */
static void void_entries(struct node *node, const struct buf *ids)
{
    if (ids->size > 0 && buf_error(ids) == 0) {
        consensus_submit(node,
                         &(struct command){.type = COMMAND_VOID_ENTRIES,
                                           .eviction.items = buf_bytes(ids)});
    }
}

/* Adds a tombstone to the batch, or the id to `ids` for void_entries(). False:
 * the removal has to wait. */
static bool add_removal(const struct node *node, struct batch *batch,
                        const struct removal *removal)
{
    const struct bucket *all =
        node->machine.registry.evicted->buckets[removal->store];

    if (is_given_up(node, removal->store) &&
        bucket_is_empty(&all[evicted_bucket_of(removal->id)])) {
        buf_put_block(&batch->ids, removal->id);
        return true;
    }
    if (removal->epoch > batch->version || !may_bury(node, removal->store)) {
        return false;
    }
    entry_put(&batch->jobs[removal->store].job.items,
              &(struct entry){.id = removal->id,
                              .version = batch->version,
                              .is_tombstone = true});
    return true;
}

/* Writes the next tombstones, unless the holders are changing (`next_number`).
 * It continues at `next_id`, so that waiting removals don't block the
 * others. */
static void bury_some(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    struct evictor *evictor = &node->eviction->evictor;
    struct batch *batch = &evictor->tombstones;
    const struct removal *removal;
    uint32_t count = 0;
    size_t id_size = 0;

    if (evicted == NULL || evicted->removal_count == 0 ||
        evicted->holders.next_number != 0 || !begin(node, batch)) {
        return;
    }
    batch->version = eviction_epoch(node);
    batch->is_full = false;
    removal = tree_from(&evicted->removals,
                        bytes_of(evictor->next_id, evictor->next_size));
    for (uint32_t i = 0; i < LOOKS_MAX && removal != NULL && !batch->is_full;
         i++) {
        if (add_removal(node, batch, removal)) {
            id_size += removal->id.size;
            batch->is_full = is_full(++count, id_size);
        }
        removal = tree_after(&evicted->removals, removal->id);
    }
    evictor->next_size = removal == NULL ? 0 : (uint8_t)removal->id.size;
    if (removal != NULL) {
        memcpy(evictor->next_id, removal->id.data, removal->id.size);
    }
    void_entries(node, &batch->ids);
    write_items(node, batch);
}

void evictor_tick(struct node *node)
{
    struct evictor *evictor = &node->eviction->evictor;
    uint32_t last = node->machine.registry.sleep_number_last;

    /* The numbers of an installed snapshot begin again. */
    if (last - evictor->next_number > INT32_MAX) {
        evictor->next_number = 0;
        evictor->aged_ms = 0;
    }
    /* `old_number` follows the newest sleep number with a delay of at least
     * PAUSE_MS, so sandboxes up to it have slept that long. */
    if (node->now_ms >= evictor->aged_ms + PAUSE_MS) {
        evictor->aged_ms = node->now_ms;
        evictor->old_number = evictor->next_number;
        evictor->next_number = last;
    }
    bury_some(node);
    close_mark(node);
    evict_some(node);
}

static void open_batch(struct batch *batch, enum command_type type)
{
    batch->type = type;
    buf_init(&batch->ids, COMMAND_ITEMS_SIZE_MAX);
    for (size_t i = 0; i < ENTRY_STORES; i++) {
        batch->jobs[i] = (struct store_job){
            .job = {.kind = ENTRY_WRITE, .done = written}, .owner = batch};
        buf_init(&batch->jobs[i].job.items, ITEMS_SIZE_MAX);
    }
}

void evictor_open(struct node *node)
{
    open_batch(&node->eviction->evictor.entries, COMMAND_EVICT);
    open_batch(&node->eviction->evictor.tombstones, COMMAND_BURY);
}

void evictor_close(struct node *node)
{
    end(&node->eviction->evictor.entries);
    end(&node->eviction->evictor.tombstones);
}
