/* SPDX-License-Identifier: Apache-2.0
 * The last step of a round: copies the evicted states that this member should
 * have, and lacks. They are not in the registry, so only their entries lead to
 * them. An entry is unchecked from its arrival in this member's store until its
 * state has been compared with a majority of the replicas.
 *
 * For a page of unchecked entries it asks one member after the other, itself
 * first, for the states that are newer than those found so far. So each value
 * is sent once. An evicted state doesn't change, and its next eviction makes
 * another entry. So a checked entry stays checked.
 *
 * ask() takes the steps of a page, each with its callback: list the unchecked
 * entries (listed), fetch states from members and store them (fetched), and
 * mark the finished entries as checked (checked). */
#include "base/ensure.h"
#include "base/mem.h"
#include "node/states/entries/entries.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum { ITEMS_MAX = 2048, STORE_MS = 60000, LOADS_MAX = 64 };

/* One entry of the page. `fetch.known` is the newest version found so far. */
struct compared {
    struct bytes item;
    struct entry_fetch fetch;
    uint64_t set;
    uint64_t version;                        /* of the entry */
    uint64_t replicas[REPLICA_SET_SIZE_MAX]; /* yet to ask; 0: it was asked */
    uint8_t needed;  /* answers that are still missing */
    bool is_replica; /* this member; else a next replica or a standby */
    bool has_own;    /* this member was asked */
    bool is_asked;   /* by the call that is under way */
    bool is_damaged; /* on some member */
    bool is_left;    /* it stays unchecked */
};

struct compare_page {
    struct buf items;
    uint64_t epoch;
    uint32_t count;
    struct compared all[] __attribute__((counted_by(count)));
};

void evicted_compare_close(struct node *node)
{
    struct evicted_compare *compare = &node->states->holder.compare;

    if (compare->page != NULL) {
        buf_close(&compare->page->items);
        mem_free(compare->page);
        compare->page = NULL;
    }
    compare->serial++;
    compare->storing = 0;
}

static void give_up(struct node *node, int rv)
{
    evicted_compare_close(node);
    entry_round_end(node, rv, UINT64_MAX);
}

/* Leaves an entry unchecked, for a later round, and adds its set to the bit
 * mask `failed_sets`, so that its move doesn't finish. With `rv` 0 this round
 * still succeeds, since trying again soon would not help. */
static void leave(struct evicted_compare *compare, struct compared *one, int rv)
{
    one->is_left = true;
    one->needed = 0;
    compare->failed_sets |= entry_set_bit(one->set);
    compare->rv = rv != 0 && (compare->rv == 0 || compare->rv == ERR_BUSY)
                      ? rv
                      : compare->rv;
}

/* Returns the members from which a set's states are copied, and how many must
 * answer: a majority of the replicas, or all survivors if an operator has
 * accepted the loss of the majority. A "majority" of one member means that it
 * is connected. */
struct evicted_sources evicted_sources_of(const struct node *node,
                                          const struct evicted_set *set)
{
    struct evicted_sources sources = {.needed = (uint8_t)(set->count / 2 + 1)};
    bool takes_survivors = evicted_set_moves_survivors(set);
    uint8_t count = 0;
    uint8_t up = 0;

    for (uint8_t i = 0; i < set->count; i++) {
        if (!takes_survivors ||
            u64_is_among(set->replicas[i], set->next, set->next_count)) {
            sources.replicas[count++] = set->replicas[i];
            if (replica_sets_has_majority(node, &set->replicas[i], 1)) {
                up++;
            }
        }
    }
    sources.needed = takes_survivors ? count : sources.needed;
    sources.are_reachable = count > 0 && up >= sources.needed;
    return sources;
}

/* --- A page --------------------------------------------------------------- */

/* Returns whether this member has to compare the states of a set: as a replica,
 * a next replica, or the standby (`keeps_all`). With fewer than three replicas,
 * each write has reached all of them, so a replica lacks nothing. */
static bool is_wanted(const struct node *node, const struct evicted_set *set)
{
    if (set == NULL || set->count == 0 || set->is_lost) {
        return false;
    }
    return evicted_set_has(set, node->self->id)
               ? set->count > 2
               : evicted_set_names(set, node->self->id) ||
                     node->states->holder.round.standby.keeps_all;
}

/* Decides whom to ask about an entry. With `needed` 0 nobody is asked, and the
 * entry becomes checked unless it is left. */
static void plan(struct node *node, const struct entry *entry,
                 struct compared *one)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted_set *set = evicted_set(registry, entry->set);
    struct holder *holder = &node->states->holder;

    *one = (struct compared){
        .item = entry->item,
        .set = entry->set,
        .version = entry->version,
        .fetch = {.id = entry->id,
                  .created_epoch = entry->record.created_epoch}};
    if (entry->version > holder->compare.page->epoch ||
        entry->version == registry->evicted->marked) {
        /* Its eviction may still be under way (`marked` is the version of that
         * batch), and the state stops changing only after it. */
        one->is_left = true;
    } else if (is_wanted(node, set) && entry_is_evicted(registry, entry)) {
        const struct evicted_sources sources = evicted_sources_of(node, set);

        memcpy(one->replicas, sources.replicas, sizeof(one->replicas));
        one->needed = sources.needed;
        one->is_replica = evicted_set_has(set, node->self->id);
        if (!sources.are_reachable) {
            leave(&holder->compare, one, 0);
            holder->compare.unreached += one->is_replica;
        }
    }
}

static void listed(struct node *node, struct entry_call *call,
                   const struct entry_message *answer)
{
    struct evicted_compare *compare =
        LIST_ENTRY(call, struct evicted_compare, call);
    struct compare_page *page;
    struct cursor items;
    struct entry entry;

    if (answer->rv != 0) {
        give_up(node, answer->rv);
        return;
    }
    id_buf_set(&compare->after, answer->id);
    compare->has_more = answer->has_more;
    if (answer->damaged_count > 0) {
        /* A damaged entry may belong to any set. */
        compare->failed_sets = UINT64_MAX;
    }
    if (answer->items.size == 0) {
        return;
    }
    page = mem_alloc(sizeof(*page) + ITEMS_MAX * sizeof(page->all[0]));
    compare->page = page;
    if (page != NULL) {
        buf_init(&page->items, ENTRIES_MESSAGE_SIZE_MAX);
        buf_put_bytes(&page->items, answer->items);
    }
    if (page == NULL || buf_error(&page->items) != 0) {
        give_up(node, ERR_NOMEM);
        return;
    }
    page->epoch = eviction_epoch(node);
    items = cursor_of(buf_bytes(&page->items));
    while (page->count < ITEMS_MAX && entry_next(&items, &entry) == 0) {
        page->count++;
        plan(node, &entry, &page->all[page->count - 1]);
    }
}

static void checked(struct node *node, struct entry_call *call,
                    const struct entry_message *answer)
{
    const struct evicted_compare *compare =
        LIST_ENTRY(call, struct evicted_compare, call);

    evicted_compare_close(node);
    if (answer->rv != 0 || compare->rv == ERR_NO_SPACE) {
        give_up(node, answer->rv != 0 ? answer->rv : compare->rv);
    } else if (compare->has_more) {
        entry_round_rest(node);
    }
}

/* Appends the entries that are done. In a set that moves, the sandbox of a
 * damaged state is loaded, which takes it out of the set, so that the rest can
 * move. */
static void put_checked(struct node *node, struct buf *items)
{
    struct evicted_compare *compare = &node->states->holder.compare;

    for (uint32_t i = 0; i < compare->page->count; i++) {
        struct compared *one = &compare->page->all[i];

        if (one->needed > 0) {
            leave(compare, one, one->is_damaged ? 0 : ERR_BUSY);
        }
        if (!one->is_left) {
            buf_put_block(items, one->item);
        } else if (one->is_damaged && compare->loads < LOADS_MAX) {
            const struct evicted_set *set =
                evicted_set(&node->machine.registry, one->set);

            if (set != NULL && set->next_number != 0 &&
                eviction_load(node, one->fetch.id, NULL, NULL) == 0) {
                compare->loads++;
            }
        }
    }
}

/* --- One state ------------------------------------------------------------ */

/* Returns the highest promise of a record that a copy may replace. If the
 * bucket has changed during the round, the entry may be outdated, and the
 * record may belong to a later sandbox of this id, which is evicted too. */
static uint64_t promise_max(const struct node *node, const struct compared *one)
{
    return evicted_is_current(&node->machine.registry, one->fetch.id,
                              node->states->holder.round.epoch)
               ? eviction_epoch(node)
               : one->version;
}

/* Writes a fetched state to this member's store; evicted_compare_stored() gets
 * the result. A damaged record has lost its promises, so the copy may replace
 * it (`may_mend`) only on a member that is no replica. */
static int store(struct node *node, const struct compared *one,
                 struct state_message copy, struct blob *blob)
{
    struct evicted_compare *compare = &node->states->holder.compare;
    const struct state_db_log log = {.may_mend = !one->is_replica,
                                     .may_place = true,
                                     .epoch = promise_max(node, one)};
    bool is_shared = blob != NULL && copy.value.size >= STATE_SHARED_MIN;
    struct buf message;
    int rv;

    /* The sandbox was loaded, as this member's log or the copy shows. Its state
     * may change again, so it is catch_up.c's work. */
    if (u64_max(copy.promised, copy.replica_set) > eviction_epoch(node) ||
        !evicted_may_have(&node->machine.registry, one->fetch.id)) {
        return ERR_BUSY;
    }
    copy.kind = STATE_KIND_WRITE;
    copy.is_copy = true;
    copy.id = one->fetch.id;
    copy.created_epoch = u64_max(one->fetch.created_epoch, 1);
    copy.replica_set = copy.stamp.replica_set;
    /* The ticket has the page's serial number and the entry's index, so that
     * late answers about an earlier page are ignored. */
    copy.ticket = COMPARE_TICKET | (uint64_t)compare->serial << 16 |
                  (uint64_t)(one - compare->page->all);
    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    rv = is_shared ? state_message_encode_head(&copy, &message)
                   : state_message_encode(&copy, &message);
    if (rv == 0) {
        rv = state_db_submit_shared(
            node->states->db, TRANSFER_SENDER, buf_bytes(&message),
            is_shared ? copy.value : bytes_of(NULL, 0), blob, log);
    }
    buf_close(&message);
    if (rv == 0) {
        compare->storing++;
    }
    compare->stored_ms = node->now_ms;
    return rv;
}

/* Returns whether the sandbox may have been removed since this round pulled its
 * entry. Then no event of the log deletes the copy any more. */
static bool may_be_buried(const struct round_buried *buried, struct bytes id)
{
    return buried->count > ROUND_BURIED_MAX ||
           u64_is_among(entry_hash(id), buried->hashes, (size_t)buried->count);
}

void evicted_compare_stored(struct node *node,
                            const struct state_message *answer)
{
    struct evicted_compare *compare = &node->states->holder.compare;
    struct compared *one;

    if ((uint32_t)(answer->ticket >> 16) != compare->serial) {
        return;
    }
    ensure(compare->page != NULL);
    ensure((uint16_t)answer->ticket < compare->page->count);
    ensure(compare->storing > 0);
    one = &compare->page->all[(uint16_t)answer->ticket];
    compare->storing--;
    if (may_be_buried(&node->states->holder.round.buried, one->fetch.id)) {
        node->states->holder.cleanup.is_due = true;
    }
    if (answer->status == STATE_STATUS_OK && one->is_replica) {
        node->states->catch_up.repaired++;
    } else if (answer->status == STATE_STATUS_OK) {
        node->states->transfer.copied++;
    } else if (answer->status == STATE_STATUS_NO_SPACE) {
        leave(compare, one, ERR_NO_SPACE);
    } else {
        leave(compare, one,
              answer->status == STATE_STATUS_IO ? ERR_IO : ERR_BUSY);
    }
}

/* Takes a member's answer about one state: nothing newer, a newer state, or
 * damage. Returns whether the answer counts. */
static bool take_one(struct node *node, struct compared *one,
                     struct fields *items, struct blob *blob)
{
    struct evicted_compare *compare = &node->states->holder.compare;
    uint8_t outcome = take_u8(items);
    struct state_message read;
    int rv;

    if (outcome == FETCHED_NOTHING) {
        return true;
    }
    if (outcome != FETCHED_NEWER ||
        state_message_decode(take_block(items, 1, STATE_MESSAGE_SIZE_MAX),
                             &read) != 0 ||
        read.kind != STATE_KIND_READ_ACK || read.status != STATE_STATUS_OK ||
        !read.has_version) {
        one->is_damaged = true;
        return false;
    }
    one->fetch.known = read.stamp;
    rv = compare->call.to == node->self->id ? 0 : store(node, one, read, blob);
    if (rv != 0) {
        leave(compare, one, rv);
    }
    return rv == 0;
}

/* --- One member ----------------------------------------------------------- */

/* `counts`: the member's answer is one of those that the state needs. */
static void note_asked(struct compared *one, uint64_t member, bool counts)
{
    one->has_own = true;
    for (size_t i = 0; i < REPLICA_SET_SIZE_MAX; i++) {
        if (one->replicas[i] == member) {
            one->replicas[i] = 0;
            if (counts && one->needed > 0) {
                one->needed--;
            }
        }
    }
}

/* An answer may cover only the first states of the request. The others are
 * asked for again. */
static void fetched(struct node *node, struct entry_call *call,
                    const struct entry_message *answer)
{
    struct compare_page *page =
        LIST_ENTRY(call, struct evicted_compare, call)->page;
    struct fields items = fields_of(answer->items);
    bool has_failed = answer->rv != 0 || answer->items.size == 0;

    for (uint32_t i = 0; i < page->count && (has_failed || fields_more(&items));
         i++) {
        struct compared *one = &page->all[i];
        bool counts;

        if (!one->is_asked) {
            continue;
        }
        counts = !has_failed && take_one(node, one, &items, answer->blob);
        note_asked(one, call->to, counts);
    }
}

/* Returns the member to ask next about a state; 0: none. */
static uint64_t next_member(const struct node *node, const struct compared *one)
{
    for (size_t i = 0; one->needed > 0 && i < REPLICA_SET_SIZE_MAX; i++) {
        if (one->replicas[i] != 0) {
            return one->has_own ? one->replicas[i] : node->self->id;
        }
    }
    return 0;
}

/* Chooses the next member, and appends all states that are to be asked of it.
 * Returns 0 if the page needs no more answers. */
static uint64_t put_fetches(const struct node *node, struct compare_page *page,
                            struct buf *items)
{
    uint64_t member = 0;

    for (uint32_t i = 0; i < page->count; i++) {
        struct compared *one = &page->all[i];
        uint64_t next = next_member(node, one);

        member = member != 0 ? member : next;
        one->is_asked = next != 0 && next == member;
        if (one->is_asked) {
            fields_put(items, entry_fetch_fields, &one->fetch);
        }
    }
    return member;
}

static uint64_t highest_asked_version(const struct compare_page *page)
{
    uint64_t version = 0;

    for (uint32_t i = 0; i < page->count; i++) {
        if (page->all[i].is_asked) {
            version = u64_max(version, page->all[i].version);
        }
    }
    return version;
}

static void ask(struct node *node, struct evicted_compare *compare)
{
    struct entry_message request = {
        .kind = ENTRIES_UNCHECKED,
        .id = id_buf_bytes(&compare->after),
        .limit = (uint32_t)size_min(ITEMS_MAX, entry_round_limit(node))};
    struct entry_call *call = &compare->call;
    uint64_t member;
    struct buf items;
    int rv;

    buf_init(&items, ENTRIES_MESSAGE_SIZE_MAX);
    member =
        compare->page == NULL ? 0 : put_fetches(node, compare->page, &items);
    call->done = listed;
    call->to = member != 0 ? member : node->self->id;
    if (member != 0) {
        request = (struct entry_message){
            .kind = ENTRIES_FETCH,
            .epoch = compare->page->epoch,
            .fetch = {.wants_values = member != node->self->id,
                      .entry_version = highest_asked_version(compare->page)}};
        call->done = fetched;
    } else if (compare->page != NULL) {
        put_checked(node, &items);
        request.kind = ENTRIES_CHECKED;
        call->done = checked;
    }
    request.items = buf_bytes(&items);
    rv = buf_error(&items) != 0
             ? ERR_NOMEM
             : entry_call_start(node, call, call->to, request);
    buf_close(&items);
    if (rv != 0) {
        call->done(node, call, &(struct entry_message){.rv = rv});
        loop_wake(node->loop);
    }
}

void evicted_compare_turn(struct node *node)
{
    struct evicted_compare *compare = &node->states->holder.compare;

    if (compare->call.ticket != 0) {
        return;
    }
    if (compare->storing > 0) {
        if (node->now_ms >= compare->stored_ms + STORE_MS) {
            give_up(node, ERR_TIMEOUT);
        }
    } else if (compare->page != NULL || compare->has_more) {
        ask(node, compare);
    } else {
        node->states->holder.round.last.unreached = compare->unreached;
        entry_round_end(node, compare->rv, compare->failed_sets);
    }
}

void evicted_compare_begin(struct node *node)
{
    struct evicted_compare *compare = &node->states->holder.compare;

    ensure(compare->page == NULL);
    ensure(compare->call.ticket == 0);
    *compare =
        (struct evicted_compare){.serial = compare->serial, .has_more = true};
}
