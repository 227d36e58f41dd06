/* SPDX-License-Identifier: Apache-2.0
 * Decides whether to delete the states for which evicted_cleanup.c has found no
 * reason, bucket by bucket. Their sandbox may be removed, or its entry may be
 * lost, and then the state must stay. So the evidence is one read of the whole
 * bucket that matches the log's digest (test/sim/models/deletion.py):
 *
 *   the bucket differs                   a doubt is raised; the states stay
 *   its loss was accepted                the states are reported, and kept
 *   it matches, and lacks the id         the state is deleted
 *   it matches, and names other members  the state is deleted
 *
 * The suspects are sorted by bucket, and handled in ranges of one bucket, from
 * `first` to `end`: verify_next() reads the bucket, judge() decides on each
 * suspect, and fetch() reads the versions of those that go into the log as kept
 * states. */
#include "base/ensure.h"
#include "node/eviction/verify.h"
#include "node/states/disk/disk.h"
#include "node/states/entries/entries.h"
#include "node/states/evicted/evicted.h"
#include "node/states/shared/data.h"
#include "registry/kept_states.h"

#include <stdlib.h>

enum {
    SUSPECTS_MAX = 256 * 1024, /* each time, all buckets may have to be read */
    RANGE_MAX = 256,           /* suspects of a verdict, so a report fits */
    FAILED_MS = 2000,
};

static_assert(RANGE_MAX * (4 + REGISTRY_ID_SIZE_MAX + 2 * 8) <=
                  COMMAND_ITEMS_SIZE_MAX,
              "a report fits into one command");

struct suspect {
    uint64_t set;    /* of its entry on the members; 0: there is none */
    uint32_t offset; /* of its id; grows with the id */
    uint16_t bucket;
    uint8_t size;
    bool is_in_database;
    bool is_to_report;
};

static struct suspects *suspects_of(const struct node *node)
{
    return &node->states->holder.cleanup.suspects;
}

static size_t count_of(const struct suspects *suspects)
{
    return suspects->all.size / sizeof(struct suspect);
}

static struct suspect *suspect_at(const struct suspects *suspects, size_t i)
{
    return (struct suspect *)(void *)suspects->all.data + i;
}

static struct bytes id_of(const struct suspects *suspects,
                          const struct suspect *suspect)
{
    return bytes_of(suspects->ids.data + suspect->offset, suspect->size);
}

/* Returns whether a set's states belong on this member: it is a present or next
 * replica, or the standby (`keeps_all`). An unknown set is kept, to be safe. */
bool suspects_set_is_wanted(const struct node *node, uint64_t set)
{
    const struct evicted_set *found = evicted_set(&node->machine.registry, set);

    return found == NULL || evicted_set_names(found, node->self->id) ||
           node->states->holder.round.standby.keeps_all;
}

/* A successor or a move may still need the copies here, and a member that has
 * missed writes has more urgent work. */
bool suspects_may_delete(const struct node *node)
{
    return !node->is_leaving && entry_rounds_lag(node) == 0 &&
           !evicted_is_moving(&node->machine.registry);
}

int suspects_add(struct node *node, struct bytes id, const struct entry *entry)
{
    struct suspects *suspects = suspects_of(node);
    const struct suspect suspect = {
        .offset = (uint32_t)suspects->ids.size,
        .bucket = (uint16_t)evicted_bucket_of(id),
        .size = (uint8_t)id.size,
        .is_in_database = entry != NULL && entry->store == ENTRIES_DATABASE};

    ensure(!suspects->is_judging);
    buf_put_bytes(&suspects->ids, id);
    buf_put(&suspects->all, &suspect, sizeof(suspect));
    return buf_error(&suspects->ids) != 0 || buf_error(&suspects->all) != 0
               ? ERR_NOMEM
               : 0;
}

void suspects_close(struct node *node)
{
    struct suspects *suspects = suspects_of(node);

    buf_close(&suspects->all);
    buf_close(&suspects->ids);
    suspects->first = 0;
    suspects->is_judging = false;
}

static void verify_next(struct node *node, struct suspects *suspects);

/* After an error the same suspects are tried again. */
static void end_range(struct node *node, struct suspects *suspects, int rv)
{
    suspects->is_busy = false;
    if (rv != 0) {
        suspects->due_ms = node->now_ms + FAILED_MS;
    } else {
        suspects->first = suspects->end;
        verify_next(node, suspects);
    }
}

/* --- Reports -------------------------------------------------------------- */

/* Appends a state's id and version to the report, if that is new to the log,
 * and the state is older than the loss; a later state can't belong to a lost
 * entry. A record without a readable version is no state. */
static void put_found(struct node *node, struct bytes id,
                      struct fields *fetched, struct buf *items)
{
    const struct registry *registry = &node->machine.registry;
    struct suspects *suspects = suspects_of(node);
    struct kept_state found = {
        .id = id, .replicas = {node->self->id}, .count = 1};
    struct state_message read;

    if (take_u8(fetched) != FETCHED_NEWER ||
        state_message_decode(take_block(fetched, 1, STATE_MESSAGE_SIZE_MAX),
                             &read) != 0 ||
        !read.has_version) {
        return;
    }
    found.epoch = read.stamp.version.epoch;
    found.seq = read.stamp.version.seq;
    if (found.epoch <= suspects->epoch && kept_is_news(registry, &found) &&
        kept_precedes_loss(registry->evicted, evicted_bucket_of(id),
                           found.epoch)) {
        buf_put_block(items, id);
        buf_put_u64(items, found.epoch);
        buf_put_u64(items, found.seq);
        suspects->counts.reported++;
        suspects->counts.unreported++;
    }
}

static void fetched(struct node *node, struct entry_call *call,
                    const struct entry_message *answer)
{
    struct suspects *suspects = LIST_ENTRY(call, struct suspects, call);
    struct command report = {
        .type = COMMAND_KEPT_STATES,
        .epoch = suspects->epoch,
        .kept = {.step = KEPT_STEP_FOUND, .member = node->self->id}};
    struct fields versions = fields_of(answer->items);
    struct buf items;
    int rv = answer->rv;

    buf_init(&items, COMMAND_ITEMS_SIZE_MAX);
    for (size_t i = suspects->first; rv == 0 && i < suspects->end; i++) {
        const struct suspect *suspect = suspect_at(suspects, i);

        if (suspect->is_to_report) {
            put_found(node, id_of(suspects, suspect), &versions, &items);
            rv = versions.rv != 0 ? versions.rv : buf_error(&items);
        }
    }
    if (rv == 0 && items.size > 0) {
        report.kept.items = buf_bytes(&items);
        consensus_submit(node, &report);
    }
    buf_close(&items);
    end_range(node, suspects, rv);
}

/* Reads the versions of the states that are to be reported, if any. */
static void fetch(struct node *node, struct suspects *suspects)
{
    struct buf items;
    bool is_asked = false;
    int rv;

    buf_init(&items, ENTRIES_PAGE_SIZE);
    for (size_t i = suspects->first; i < suspects->end; i++) {
        const struct suspect *suspect = suspect_at(suspects, i);
        const struct entry_fetch one = {.id = id_of(suspects, suspect),
                                        .created_epoch = 1};

        if (suspect->is_to_report) {
            fields_put(&items, entry_fetch_fields, &one);
        }
    }
    rv = buf_error(&items);
    if (rv == 0 && items.size > 0) {
        suspects->call.done = fetched;
        rv = entry_call_start(
            node, &suspects->call, node->self->id,
            (struct entry_message){.kind = ENTRIES_FETCH,
                                   .items = buf_bytes(&items)});
        is_asked = rv == 0;
    }
    buf_close(&items);
    if (!is_asked) {
        end_range(node, suspects, rv);
    }
}

/* --- Verdicts ------------------------------------------------------------- */

static void delete_state(struct node *node, struct bytes id,
                         enum deletion_reason reason)
{
    struct suspects *suspects = suspects_of(node);

    ensure(suspects->is_judging);
    if (suspects_may_delete(node) &&
        states_delete(node, id, reason, suspects->epoch) == 0) {
        suspects->counts.deleted++;
    } else {
        suspects->counts.postponed++;
    }
}

/* `is_verified`: the bucket is sound, and the read has matched its digest. The
 * counts tell the cleanup what is left: `postponed` suspects need a further
 * pass, `unsearched` suspects wait until the log has this member's search, and
 * `unreported` suspects keep that search from being complete. */
static void judge(struct node *node, struct suspect *suspect, bool is_verified)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted *evicted = registry->evicted;
    struct suspects *suspects = suspects_of(node);
    struct bytes id = id_of(suspects, suspect);
    enum presence presence = registry_presence(registry, id, suspects->epoch);
    bool has_entry = suspect->set != 0 || suspect->is_in_database;

    if (presence == PRESENCE_LOADED ||
        (suspect->set != 0 && suspects_set_is_wanted(node, suspect->set))) {
        return;
    }
    if (evicted_removal(registry, id) != NULL && presence == PRESENCE_ABSENT) {
        /* The log still lists the removal, which is evidence enough. */
        delete_state(node, id, DELETION_REMOVED);
    } else if (!has_entry &&
               kept_is_unsearched(evicted, suspect->bucket, node->self->id)) {
        suspect->is_to_report =
            is_verified ||
            evicted->kept.losses[suspect->bucket] == LOSS_ACCEPTED;
        suspects->counts.unsearched++;
        /* A lost bucket gets a further search when its loss is accepted. */
        if (!suspect->is_to_report &&
            evicted->buckets[ENTRIES_MEMBERS][suspect->bucket].condition !=
                BUCKET_LOST) {
            suspects->counts.unreported++;
        }
    } else if (presence == PRESENCE_KEPT) {
        return;
    } else if (is_verified && has_entry) {
        delete_state(node, id, DELETION_VERIFIED_MOVED);
    } else if (is_verified && presence == PRESENCE_ABSENT) {
        delete_state(node, id, DELETION_VERIFIED_REMOVED);
    } else {
        suspects->counts.postponed++;
    }
}

static void verified(struct node *node, void *arg,
                     const struct bucket_verdict *verdict)
{
    struct suspects *suspects = arg;
    uint32_t bucket;
    bool is_sound;

    if (verdict->rv == ERR_CLOSED) {
        return;
    }
    if (verdict->rv != 0) {
        end_range(node, suspects, verdict->rv);
        return;
    }
    bucket = suspect_at(suspects, suspects->first)->bucket;
    is_sound = node->machine.registry.evicted->buckets[ENTRIES_MEMBERS][bucket]
                   .condition == BUCKET_SOUND;
    if (is_sound && !verdict->is_same) {
        entry_repair_doubt(node);
    }
    suspects->epoch = eviction_epoch(node);
    for (size_t i = suspects->first; i < suspects->end; i++) {
        judge(node, suspect_at(suspects, i), is_sound && verdict->is_same);
    }
    fetch(node, suspects);
}

/* Notes the set of each suspect that has an entry in the verified read. Only
 * these entries count, since other holders may have answered the cleanup. */
static void note_entries(struct node *node, void *arg,
                         const struct eviction_page *page)
{
    struct suspects *suspects = arg;
    size_t next = 0;

    (void)node;
    for (size_t i = suspects->first; i < suspects->end; i++) {
        struct suspect *suspect = suspect_at(suspects, i);
        struct bytes id = id_of(suspects, suspect);

        while (next < page->count &&
               bytes_compare(page->entries[next].id, id) < 0) {
            next++;
        }
        if (next < page->count && bytes_equal(page->entries[next].id, id)) {
            suspect->set = page->entries[next].set;
        }
    }
}

static void verify_next(struct node *node, struct suspects *suspects)
{
    size_t end_max = size_min(count_of(suspects), suspects->first + RANGE_MAX);
    uint16_t bucket;

    ensure(suspects->is_judging);
    ensure(!suspects->is_busy);
    ensure(suspects->first <= count_of(suspects));
    if (suspects->first == count_of(suspects)) {
        suspects_close(node);
        return;
    }
    bucket = suspect_at(suspects, suspects->first)->bucket;
    for (suspects->end = suspects->first;
         suspects->end < end_max &&
         suspect_at(suspects, suspects->end)->bucket == bucket;
         suspects->end++) {
        suspect_at(suspects, suspects->end)->set = 0;
        suspect_at(suspects, suspects->end)->is_to_report = false;
    }
    suspects->is_busy = bucket_verify(node, ENTRIES_MEMBERS, bucket,
                                      note_entries, verified, suspects) == 0;
}

static int by_bucket_and_id(const void *left, const void *right)
{
    const struct suspect *a = left;
    const struct suspect *b = right;

    if (a->bucket != b->bucket) {
        return a->bucket < b->bucket ? -1 : 1;
    }
    if (a->offset != b->offset) {
        return a->offset < b->offset ? -1 : 1;
    }
    return 0;
}

/* Begins to judge once there are enough suspects, or the pass has found its
 * last suspect. Returns whether that is under way; none may be added then. */
bool suspects_tick(struct node *node, bool is_last)
{
    struct suspects *suspects = suspects_of(node);
    size_t count = count_of(suspects);

    if (!suspects->is_judging && count >= (is_last ? 1 : SUSPECTS_MAX)) {
        qsort(suspects->all.data, count, sizeof(struct suspect),
              by_bucket_and_id);
        suspects->is_judging = true;
    }
    if (suspects->is_judging && !suspects->is_busy &&
        node->now_ms >= suspects->due_ms) {
        verify_next(node, suspects);
    }
    return suspects->is_judging;
}
