/* SPDX-License-Identifier: Apache-2.0
 * Frees the disk of states that this member has no reason to keep, although no
 * event of its log has said so: their sandbox was removed while the member was
 * away, or their set has other replicas. A pass goes through the ids on its
 * disk, slowly, and compares them with its own entries, and then with those of
 * a majority. A state that no entry explains is a suspect. This file deletes
 * nothing: suspects.c decides, since the entry may be lost instead.
 *
 * After an operator has accepted a loss of entries, a pass is also a search for
 * the states that they belonged to (registry/kept_states.h). It is repeated
 * until the log has all that it finds.
 *
 * Each tick takes one step of a pass: list() reads a page of the inventory into
 * `rest`, scan() looks up the entries of its ids, and end_pass() follows the
 * last page. `after` is the last id that is done, and `began` the epoch at
 * which the pass read its first page. */
#include "base/ensure.h"
#include "node/states/disk/disk.h"
#include "node/states/entries/entries.h"
#include "node/states/evicted/evicted.h"
#include "node/states/shared/data.h"
#include "registry/kept_states.h"

enum {
    FAILED_MS = 2000,
    REPORTED_MS = 500, /* for the log to apply a report */
    POSTPONED_MS = 5000,
};

static void begin_pass(struct evicted_cleanup *cleanup)
{
    cleanup->rest = (struct inventory){.status = INVENTORY_MORE};
    cleanup->after.size = 0;
    cleanup->began = 0;
    cleanup->postponed_ms = 0;
    cleanup->is_due = false;
    cleanup->suspects.counts = (struct cleanup_counts){0};
}

static void start_again(struct node *node, struct evicted_cleanup *cleanup)
{
    cleanup->rest = (struct inventory){.status = INVENTORY_MORE};
    cleanup->due_ms = node->now_ms + FAILED_MS;
}

static void listed(struct node *node, struct entry_call *call,
                   const struct entry_message *answer)
{
    struct evicted_cleanup *cleanup =
        LIST_ENTRY(call, struct evicted_cleanup, call);

    buf_clear(&cleanup->inventory);
    buf_put_bytes(&cleanup->inventory, answer->items);
    if (inventory_decode(buf_bytes(&cleanup->inventory), &cleanup->rest) != 0 ||
        cleanup->rest.status == INVENTORY_FAILED) {
        start_again(node, cleanup);
    }
}

/* Returns whether the log gives a reason to keep the state: its set belongs on
 * this member, its sandbox is in the registry, or it is a kept state here.
 * `entry` is NULL if none was found. */
static bool is_explained(const struct node *node, struct bytes id,
                         const struct entry *entry)
{
    const struct registry *registry = &node->machine.registry;
    const struct kept_state *kept;

    if (entry != NULL) {
        return suspects_set_is_wanted(node, entry->set);
    }
    kept = kept_state(registry, id);
    return registry_presence(registry, id, 0) == PRESENCE_LOADED ||
           (kept != NULL &&
            u64_is_among(node->self->id, kept->replicas, kept->count));
}

/* A value under the id of a sandbox without a state may be that of a deleted
 * sandbox, and no round would replace it. */
static void delete_if_superseded(struct node *node,
                                 const struct inventory_entry *own,
                                 const struct entry *entry)
{
    if (entry != NULL && !entry->has_state && own->size > 0 &&
        deletion_of_predecessor(node, entry) != 0) {
        node->states->holder.cleanup.is_due = true;
    }
}

static int suspect(struct node *node, const struct inventory_entry *own,
                   const struct entry *entry)
{
    delete_if_superseded(node, own, entry);
    return is_explained(node, own->id, entry)
               ? 0
               : suspects_add(node, own->id, entry);
}

/* Walks the inventory beside a page of entries from a majority, both ordered by
 * id, and collects the suspects. */
static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *page)
{
    struct evicted_cleanup *cleanup = arg;
    struct inventory rest = cleanup->rest;
    struct inventory_entry own;
    size_t next = 0;

    ensure(cleanup->is_scanning);
    cleanup->is_scanning = false;
    cleanup->needs_majority = rv != 0;
    while (rv == 0 && inventory_next(&rest, &own)) {
        if (page->last.size > 0 && bytes_compare(own.id, page->last) > 0) {
            id_buf_set(&cleanup->after, page->last);
            break;
        }
        while (next < page->count &&
               bytes_compare(page->entries[next].id, own.id) < 0) {
            next++;
        }
        rv = suspect(node, &own,
                     next < page->count &&
                             bytes_equal(page->entries[next].id, own.id)
                         ? &page->entries[next]
                         : NULL);
        if (rv == 0) {
            id_buf_set(&cleanup->after, own.id);
            cleanup->rest = rest;
        }
    }
    if (rv == ERR_NOMEM) {
        suspects_close(node);
        begin_pass(cleanup);
    }
    cleanup->due_ms = rv == 0 ? 0 : node->now_ms + FAILED_MS;
}

/* Returns whether this member's own entries suffice to explain a state. If it
 * lacked a tombstone, the outdated entry would keep a removed state forever. */
static bool has_all_tombstones(const struct node *node)
{
    const struct holder *holder = &node->states->holder;

    return evicted_set_has(entry_holders(node), node->self->id) &&
           holder->round.is_current &&
           entry_db_status(holder->db).head.progress.applied >
               holder->round.buried_version;
}

/* The cheap path: skips the ids that this member's own entries explain. At the
 * first other id it stops, and a majority is asked (`needs_majority`). */
static void skip_kept(struct node *node, struct entry_call *call,
                      const struct entry_message *answer)
{
    struct evicted_cleanup *cleanup =
        LIST_ENTRY(call, struct evicted_cleanup, call);
    struct cursor items = cursor_of(answer->items);
    struct inventory rest = cleanup->rest;
    struct inventory_entry own;
    struct entry entry = {0};
    int rv = 0;

    cleanup->needs_majority = answer->rv != 0 || !has_all_tombstones(node);
    while (!cleanup->needs_majority && inventory_next(&rest, &own)) {
        bool is_evicted;

        while (rv == 0 && bytes_compare(entry.id, own.id) < 0) {
            rv = entry_next(&items, &entry);
        }
        if (rv == ERR_NOT_FOUND && answer->has_more) {
            id_buf_set(&cleanup->after, entry.id); /* below own.id */
            return;
        }
        is_evicted = rv == 0 && bytes_equal(entry.id, own.id) &&
                     entry_is_evicted(&node->machine.registry, &entry);
        cleanup->needs_majority =
            !is_explained(node, own.id, is_evicted ? &entry : NULL);
        if (!cleanup->needs_majority) {
            delete_if_superseded(node, &own, is_evicted ? &entry : NULL);
            id_buf_set(&cleanup->after, own.id);
            cleanup->rest = rest;
        }
    }
}

/* This member may have few of the states, so the scan leaves out the entries
 * between the last id and the next id on its disk. */
static void scan(struct node *node, struct evicted_cleanup *cleanup)
{
    struct eviction_query query = {.after = id_buf_bytes(&cleanup->after),
                                   .accepts_loss = true};
    struct inventory rest = cleanup->rest;
    struct inventory_entry own;

    if (inventory_next(&rest, &own)) {
        /* A scan begins after an id, so it has to be given a lower id than
         * this: the same without its last byte. */
        own.id.size--;
        query.after =
            bytes_compare(own.id, query.after) > 0 ? own.id : query.after;
    }
    if (cleanup->needs_majority || !has_all_tombstones(node)) {
        cleanup->is_scanning =
            eviction_scan(node, &query, scanned, cleanup) == 0;
        return;
    }
    cleanup->call.done = skip_kept;
    entry_call_try(node, &cleanup->call,
                   (struct entry_message){.kind = ENTRIES_SCAN,
                                          .id = query.after,
                                          .limit = ENTRY_JOB_ITEMS_MAX});
}

static void list(struct node *node, struct evicted_cleanup *cleanup)
{
    struct buf request;

    buf_init(&request, INVENTORY_REQUEST_SIZE_MAX);
    inventory_put_request(
        &request,
        &(struct inventory_request){.after = id_buf_bytes(&cleanup->after)});
    cleanup->began =
        cleanup->began != 0 ? cleanup->began : eviction_epoch(node);
    cleanup->call.done = listed;
    if (buf_error(&request) != 0 ||
        entry_call_start(
            node, &cleanup->call, node->self->id,
            (struct entry_message){.kind = ENTRIES_INVENTORY,
                                   .items = buf_bytes(&request)}) != 0) {
        start_again(node, cleanup);
    }
    buf_close(&request);
}

/* Asks for a pass when this member is no longer a present or next replica of a
 * set. The sets are kept as bit masks, in which several sets may share a
 * bit. */
static void follow_sets(const struct node *node,
                        struct evicted_cleanup *cleanup)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t named = 0;
    uint64_t others = 0;

    for (uint32_t i = 0; i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        if (evicted_set_names(set, node->self->id)) {
            named |= entry_set_bit(set->id);
        } else {
            others |= entry_set_bit(set->id);
        }
    }
    if ((cleanup->named_sets & others & ~named) != 0) {
        cleanup->is_due = true;
    }
    cleanup->named_sets = named;
}

/* Returns whether this member owes the log a search. It searches after a loss
 * is accepted, and again after those buckets are cleared (reset to empty),
 * until which it deletes nothing in them. `searched`, `accepted` and `cleared`
 * are the epochs at which each last happened. `unsearched` counts the suspects
 * that wait for a search. */
static bool must_search(const struct node *node,
                        const struct evicted_cleanup *cleanup)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (!node_is_at_floor(node)) {
        return false;
    }
    if (cleanup->searched < evicted->kept.cleared &&
        !kept_has_accepted(evicted)) {
        return true;
    }
    /* The second case is a loss that was accepted before version 6. */
    return cleanup->searched < evicted->kept.accepted ||
           (cleanup->searched == 0 && cleanup->suspects.counts.unsearched > 0);
}

/* A search is complete, and goes into the log, only after a pass in which no
 * state was new to the log (`unreported`). A pass that could not decide on some
 * suspects (`postponed`) is repeated once all buckets are sound. */
static void end_pass(struct node *node, struct evicted_cleanup *cleanup)
{
    const struct cleanup_counts *counts = &cleanup->suspects.counts;
    const struct command searched = {
        .type = COMMAND_KEPT_STATES,
        .epoch = cleanup->began,
        .kept = {.step = KEPT_STEP_SEARCHED, .member = node->self->id}};

    if (counts->deleted + counts->reported > 0) {
        log_line(LOG_INFO, "states_cleaned", "deleted=%llu without_entry=%llu",
                 (unsigned long long)counts->deleted,
                 (unsigned long long)counts->reported);
    }
    if (must_search(node, cleanup)) {
        cleanup->due_ms = node->now_ms + REPORTED_MS;
        if (counts->unreported == 0) {
            cleanup->has_sent_search = true;
            consensus_submit(node, &searched);
        }
    }
    if (counts->postponed > 0) {
        cleanup->postponed_ms = node->now_ms + POSTPONED_MS;
    }
    cleanup->began = 0;
    buf_close(&cleanup->inventory);
}

static bool is_pass_due(const struct node *node,
                        const struct evicted_cleanup *cleanup)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    return cleanup->is_due || must_search(node, cleanup) ||
           (cleanup->postponed_ms != 0 &&
            node->now_ms >= cleanup->postponed_ms &&
            evicted->unsound[ENTRIES_MEMBERS] == 0 &&
            evicted->unsound[ENTRIES_DATABASE] == 0);
}

/* Notices that the log has this member's search. A further pass can then delete
 * the suspects that had to wait for it. */
static void follow_searches(const struct node *node,
                            struct evicted_cleanup *cleanup)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t searched = kept_searched(evicted, node->self->id);

    if (searched == cleanup->searched) {
        return;
    }
    cleanup->searched = searched;
    if (cleanup->suspects.counts.unsearched > 0) {
        cleanup->is_due = true;
    }
    if (cleanup->has_sent_search) {
        log_line(LOG_INFO, "states_searched", "final=%s",
                 searched >= evicted->kept.cleared &&
                         !kept_has_accepted(evicted)
                     ? "true"
                     : "false");
    }
}

void evicted_cleanup_tick(struct node *node)
{
    struct evicted_cleanup *cleanup = &node->states->holder.cleanup;
    bool is_listed = cleanup->rest.entries.size == 0 &&
                     cleanup->rest.status != INVENTORY_MORE;

    follow_sets(node, cleanup);
    follow_searches(node, cleanup);
    if (cleanup->is_scanning || cleanup->call.ticket != 0 ||
        node->now_ms < cleanup->due_ms ||
        !(suspects_may_delete(node) || must_search(node, cleanup)) ||
        suspects_tick(node, is_listed)) {
        return;
    }
    if (cleanup->rest.entries.size > 0) {
        scan(node, cleanup);
    } else if (!is_listed) {
        list(node, cleanup);
    } else if (cleanup->began != 0) {
        end_pass(node, cleanup);
    } else if (is_pass_due(node, cleanup)) {
        begin_pass(cleanup);
    }
}
