/* SPDX-License-Identifier: Apache-2.0
 * An evicted sandbox is not in memory, so nothing would notice its timers. The
 * leader therefore loads it shortly before its alarm; it then wakes like any
 * other sandbox. The leader reads each store's alarms in the order of time,
 * once in a term. It goes back after a failure, or if a sandbox with an earlier
 * alarm is evicted. */
#include "base/ensure.h"
#include "node/eviction/internal.h"

enum {
    PAGE_ITEMS = 512,
    AHEAD_MS = 60000,       /* how long before its alarm a sandbox is loaded */
    AHEAD_AT_ONCE_MS = 500, /* with sleeping_max = 0 */
    SOON_FACTOR = 3,
    POLL_MS = 1000,
    AHEAD_MAX = 20000, /* sleeping sandboxes above `sleeping_max` */
};

static uint64_t ahead_ms(const struct node *node)
{
    return node->settings->sleeping_max == 0 ? AHEAD_AT_ONCE_MS : AHEAD_MS;
}

/* Returns the Unix time up to which an alarm prevents an eviction, since the
 * sandbox would soon be loaded again. 0 during a restore: nothing wakes then,
 * and all restored timers may be overdue. */
uint64_t eviction_soon_ms(const struct node *node)
{
    return mode_is_restoring(&node->machine)
               ? 0
               : sys_wall_ms() + SOON_FACTOR * ahead_ms(node);
}

/* The scan may already be past the alarm of a sandbox that was just evicted.
 * `again_ms` is the alarm time to which it has to go back; UINT64_MAX: none. */
void alarm_scans_evicted(struct node *node, struct bytes item)
{
    struct entry entry;

    if (consensus_is_leader(node) && entry_decode(item, &entry) == 0 &&
        entry.alarm_ms != 0) {
        struct alarm_scan *scan = &node->eviction->alarms[entry.store];

        scan->again_ms = u64_min(scan->again_ms, entry.alarm_ms);
    }
}

/* After a failed load the scan goes back to the start of the page,
 * `page_ms`. */
static void loaded(struct node *node, void *arg, int rv,
                   const struct entry *entry)
{
    struct alarm_scan *scan = arg;

    (void)node;
    (void)entry;
    ensure(scan->pending > 0);
    scan->pending--;
    if (rv != 0 && rv != ERR_STATE_LOST) {
        scan->again_ms = u64_min(scan->again_ms, scan->page_ms);
    }
}

/* Loads the sandboxes of a page. The job's `alarm_ms` and `id` are the scan's
 * cursor. `pending` counts the job, and then its loads. */
static void listed(struct node *node, struct entry_job *job, int rv)
{
    struct alarm_scan *scan = LIST_ENTRY(job, struct store_job, job)->owner;
    struct cursor items = cursor_of(buf_bytes(&job->items));
    struct entry entry;

    ensure(scan->pending == 1);
    scan->pending--;
    while (rv == 0 && (rv = entry_next(&items, &entry)) == 0) {
        uint8_t *room = scan->id;

        if (entry_is_evicted(&node->machine.registry, &entry)) {
            rv = eviction_load(node, entry.id, loaded, scan);
            if (rv == 0) {
                scan->pending++;
            }
        }
        if (rv == 0) {
            job->alarm_ms = entry.alarm_ms;
            job->id = bytes_copy_to(&room, entry.id);
        }
    }
    scan->has_more = rv == ERR_NOT_FOUND && job->has_more;
    buf_close(&job->items);
}

/* Asks a store for the next page of alarms; while the registry is crowded, only
 * for those that are already due. */
static void ask(struct node *node, enum entry_store store)
{
    struct alarm_scan *scan = &node->eviction->alarms[store];
    uint64_t valid_from = node->machine.registry.evicted->valid_from;
    struct entry_job *job = &scan->ask.job;
    bool is_crowded = !eviction_has_room(node) ||
                      eviction_is_nearly_full(node) ||
                      node->machine.registry.sleeping_count >
                          node_sleeping_max(node) + AHEAD_MAX;

    /* Start from the earliest alarm in a new term, and after a change of the
     * holders or the database (`valid_from`), which voids earlier reads. */
    if (scan->term != consensus_term(node) || scan->valid_from != valid_from) {
        scan->term = consensus_term(node);
        scan->valid_from = valid_from;
        scan->again_ms = 0;
        scan->has_more = false;
    }
    if (!scan->has_more) {
        if (scan->again_ms <= job->alarm_ms) {
            job->alarm_ms = scan->again_ms;
            job->id = bytes_of(scan->id, 0);
        }
        scan->again_ms = UINT64_MAX;
    }
    scan->ask.owner = scan;
    scan->page_ms = job->alarm_ms;
    scan->has_more = false;
    scan->due_ms = node->now_ms + u64_min(POLL_MS, ahead_ms(node) / 2);
    job->kind = ENTRY_ALARMS;
    job->limit = PAGE_ITEMS;
    job->until_ms = sys_wall_ms() + (is_crowded ? 0 : ahead_ms(node));
    job->has_more = false;
    job->done = listed;
    ensure(scan->pending == 0);
    if (eviction_start(node, store, job) == 0) {
        scan->pending = 1;
    }
}

/* Without `has_room`, as when many sandboxes wait for a worker, the scan slows
 * down to one page per poll. It doesn't stop, since the waiting sandboxes may
 * lack something that the due sandboxes don't need. */
void alarm_scans_tick(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    bool has_room = eviction_has_room(node);

    if (evicted_tally_of(registry, TALLY_ALARMS, 0) == 0 ||
        !eviction_leads(node) || !mode_may_place(&node->machine) ||
        (!has_room && eviction_is_nearly_full(node))) {
        return;
    }
    for (enum entry_store store = 0; store < ENTRY_STORES; store++) {
        const struct alarm_scan *scan = &node->eviction->alarms[store];

        if (registry->evicted->counts[store] > 0 && scan->pending == 0 &&
            ((scan->has_more && has_room) || node->now_ms >= scan->due_ms)) {
            ask(node, store);
        }
    }
}
