/* SPDX-License-Identifier: Apache-2.0
 * Finds one evicted sandbox, or lists a page of them, in the stores of entries.
 * The log continues during a read, and may evict, load or remove sandboxes, but
 * the result has to agree with the registry when it is delivered. So the read
 * of one id is repeated if its bucket has changed. A scan might never end that
 * way, so it collects the changes and merges them into its page.
 *
 * A read is a "find" (one id) or a "scan" (a page). ask() starts a job in each
 * store that may have a result. When all jobs have ended, the read waits in the
 * list `answered`. Once a turn, conclude() repeats it, lets it wait until this
 * member's log has caught up with the stores, or delivers the newest entry of
 * each id. */
#include "base/ensure.h"
#include "base/mem.h"
#include "node/eviction/internal.h"

#include <stdlib.h>

struct read {
    struct list link;            /* in finds or scans */
    struct list queue;           /* in answered */
    struct eviction_query query; /* of a find: `after` is the id */
    eviction_found_fn *found;    /* NULL: it is a scan */
    eviction_page_fn *done;
    void *arg;
    struct store_job jobs[ENTRY_STORES];
    struct buf changes; /* items that the log has added during a scan */
    uint64_t began;     /* the epoch at which the stores were asked */
    uint64_t awaited;   /* the newest version that a store has returned */
    uint64_t deadline_ms;
    uint32_t pending;
    bool is_spoilt; /* a snapshot was installed: `changes` has gaps */
    int rv;
};

static void finish(struct node *node, struct read *read, int rv,
                   const struct eviction_page *page)
{
    list_remove(&read->link);
    list_remove(&read->queue);
    if (read->found != NULL) {
        read->found(node, read->arg, rv,
                    rv == 0 && page->count > 0 ? page->entries : NULL);
    } else {
        read->done(node, read->arg, rv, rv == 0 ? page : NULL);
    }
    for (size_t i = 0; i < ENTRY_STORES; i++) {
        buf_close(&read->jobs[i].job.items);
    }
    buf_close(&read->changes);
    mem_free(read);
}

/* --- Asking --------------------------------------------------------------- */

static void answered(struct node *node, struct entry_job *job, int rv)
{
    struct read *read = LIST_ENTRY(job, struct store_job, job)->owner;

    read->rv = read->rv != 0 ? read->rv : rv;
    ensure(read->pending > 0);
    if (--read->pending == 0) {
        list_append(&node->eviction->answered, &read->queue);
    }
}

/* Returns whether a store may have a result, by the log's counts. The count of
 * an unchecked or lost (`unsound`) bucket proves nothing. The counts also lack
 * the rows that are not adopted yet, for which a find has to look. */
static bool needs(const struct registry *registry, const struct read *read,
                  enum entry_store store)
{
    const struct evicted *evicted = registry->evicted;

    if (evicted == NULL || read->query.skips[store] ||
        (read->found != NULL &&
         !evicted_may_have(registry, read->query.after))) {
        return false;
    }
    if (read->found != NULL && store == ENTRIES_DATABASE &&
        registry->is_incomplete) {
        return true;
    }
    return read->query.has_bucket
               ? !bucket_is_empty(&evicted->buckets[store][read->query.bucket])
               : records_evicted_in(registry, read->query.kind, store) > 0 ||
                     evicted->unsound[store] > 0;
}

static void ask(struct node *node, struct read *read)
{
    const struct eviction_query *query = &read->query;

    ensure(read->pending == 0);
    read->began = eviction_epoch(node);
    read->awaited = 0;
    read->is_spoilt = false;
    read->rv = 0;
    buf_clear(&read->changes);
    for (enum entry_store store = 0; store < ENTRY_STORES; store++) {
        struct entry_job *job = &read->jobs[store].job;

        buf_close(&job->items);
        *job = (struct entry_job){
            .kind = read->found != NULL ? ENTRY_READ : ENTRY_SCAN,
            .id = query->after,
            .prefix = query->prefix,
            .has_bucket = query->has_bucket && read->found == NULL,
            .bucket = query->bucket,
            .only_marked = query->only_marked,
            .limit = query->limit,
            .done = answered};
        buf_init(&job->items, ITEMS_SIZE_MAX);
        read->jobs[store].owner = read;
        if (read->rv == 0 && needs(&node->machine.registry, read, store)) {
            read->rv = eviction_start(node, store, job);
            if (read->rv == 0) {
                read->pending++;
            }
        }
    }
    if (read->pending == 0) {
        list_append(&node->eviction->answered, &read->queue);
        loop_wake(node->loop);
    }
}

static int begin(struct node *node, const struct read *values)
{
    const struct eviction_query *query = &values->query;
    struct read *read;
    uint8_t *room;

    if (node->is_stopping || node->eviction->is_closed) {
        return ERR_NO_QUORUM;
    }
    if (query->bucket >= EVICTED_BUCKETS) {
        return ERR_BADARG;
    }
    read = mem_alloc(sizeof(*read) + query->after.size + query->prefix.size);
    if (read == NULL) {
        return ERR_NOMEM;
    }
    *read = *values;
    room = (uint8_t *)(read + 1);
    read->query.after = bytes_copy_to(&room, query->after);
    read->query.prefix = bytes_copy_to(&room, query->prefix);
    if (query->limit == 0 || query->limit > ENTRY_JOB_ITEMS_MAX) {
        read->query.limit = ENTRY_JOB_ITEMS_MAX;
    }
    read->deadline_ms = node->now_ms + ENTRY_JOB_MS;
    buf_init(&read->changes, ITEMS_SIZE_MAX);
    list_init(&read->queue);
    list_append(read->found != NULL ? &node->eviction->finds
                                    : &node->eviction->scans,
                &read->link);
    ask(node, read);
    return 0;
}

int eviction_find(struct node *node, struct bytes id, eviction_found_fn *found,
                  void *arg)
{
    return begin(node, &(struct read){.query = {.after = id,
                                                .has_bucket = true,
                                                .bucket = evicted_bucket_of(id),
                                                .limit = 1},
                                      .found = found,
                                      .arg = arg});
}

int eviction_scan(struct node *node, const struct eviction_query *query,
                  eviction_page_fn *done, void *arg)
{
    return begin(node,
                 &(struct read){.query = *query, .done = done, .arg = arg});
}

/* --- What the log does during a read -------------------------------------- */

static bool is_asked(const struct read *read, struct bytes id)
{
    const struct eviction_query *query = &read->query;

    if (read->found != NULL) {
        return bytes_equal(id, query->after);
    }
    return bytes_compare(id, query->after) > 0 &&
           id.size >= query->prefix.size &&
           bytes_equal(bytes_of(id.data, query->prefix.size), query->prefix) &&
           (!query->has_bucket || evicted_bucket_of(id) == query->bucket);
}

/* Adds an eviction, or a written tombstone, to the scans that cover its id. The
 * event's `key` is the encoded entry in the first case, and the id in the
 * second. */
void reads_event(struct node *node, const struct command_event *event)
{
    const struct entry tombstone = {
        .id = event->key, .version = event->index - 1, .is_tombstone = true};

    LIST_FOREACH (link, &node->eviction->scans) {
        struct read *read = LIST_ENTRY(link, struct read, link);

        if (event->type == EVENT_BURIED) {
            if (is_asked(read, event->key)) {
                entry_put(&read->changes, &tombstone);
            }
        } else if (is_asked(read, event->evicted->id)) {
            buf_put_block(&read->changes, event->key);
        }
    }
}

void reads_restart(struct node *node)
{
    LIST_FOREACH (link, &node->eviction->scans) {
        LIST_ENTRY(link, struct read, link)->is_spoilt = true;
    }
}

/* Returns whether a read has to be repeated. `valid_from` is the epoch of the
 * last change of the holders or the database, which voids earlier reads. */
static bool is_outdated(const struct registry *registry,
                        const struct read *read)
{
    if (read->found != NULL) {
        return !evicted_is_current(registry, read->query.after, read->began);
    }
    return read->is_spoilt || buf_error(&read->changes) != 0 ||
           (registry->evicted != NULL &&
            read->began < registry->evicted->valid_from);
}

/* --- The result ----------------------------------------------------------- */

/* Appends the items as struct entry, and finds the last id. */
static int decode(struct read *read, const struct buf *items, struct buf *all,
                  struct bytes *ret_last)
{
    struct cursor cursor = cursor_of(buf_bytes(items));
    struct entry entry;
    int rv = buf_error(items);

    while (rv == 0 && (rv = entry_next(&cursor, &entry)) == 0) {
        buf_put(all, &entry, sizeof(entry));
        read->awaited = u64_max(read->awaited, entry.version);
        *ret_last = entry.id;
        rv = is_asked(read, entry.id) ? buf_error(all) : ERR_CORRUPT;
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

/* Decodes the changes and the answers. The page ends at the lowest last id
 * among the stores that have more, since it is complete only up to there. */
static int decode_all(struct read *read, struct buf *all,
                      struct eviction_page *page)
{
    struct bytes last;
    int rv = decode(read, &read->changes, all, &last);

    for (size_t i = 0; rv == 0 && i < ENTRY_STORES; i++) {
        const struct entry_job *job = &read->jobs[i].job;

        last = bytes_of(NULL, 0);
        rv = decode(read, &job->items, all, &last);
        if (rv == 0 && job->has_more &&
            (page->last.size == 0 || bytes_compare(last, page->last) < 0)) {
            page->last = last;
            rv = last.size == 0 ? ERR_CORRUPT : 0;
        }
    }
    return rv;
}

/* By id, the newest first. The versions of an id grow across both stores. */
static int compare(const void *left, const void *right)
{
    const struct entry *a = left;
    const struct entry *b = right;
    int order = bytes_compare(a->id, b->id);

    if (order != 0) {
        return order;
    }
    if (entry_is_newer(a, b)) {
        return -1;
    }
    return entry_is_newer(b, a) ? 1 : 0;
}

/* Fills the page with the newest item of each id, if that is the entry of a
 * sandbox that is evicted now. A loaded sandbox leaves its entry in the
 * store. */
static void keep_evicted(const struct registry *registry,
                         const struct read *read, struct buf *all,
                         struct eviction_page *page)
{
    struct entry *entries = (struct entry *)(void *)all->data;
    size_t count = all->size / sizeof(*entries);
    struct bytes previous = bytes_of(NULL, 0);

    if (count > 1) {
        qsort(entries, count, sizeof(*entries), compare);
    }
    page->entries = entries;
    for (size_t i = 0; i < count; i++) {
        const struct entry entry = entries[i];

        if (page->last.size > 0 && bytes_compare(entry.id, page->last) > 0) {
            break;
        }
        if (!bytes_equal(entry.id, previous) &&
            !read->query.skips[entry.store] &&
            entry_is_evicted(registry, &entry) &&
            (read->query.kind == RECORDS_ALL ||
             records_include(read->query.kind, entry_is_lock(&entry)))) {
            entries[page->count++] = entry;
        }
        previous = entry.id;
    }
}

/* Returns 0 if the registry has an id that was not found, or proves it absent.
 * ERR_STATE_LOST: its bucket is lost, or it has a kept state. ERR_BUSY: it is
 * not known yet. */
static int check_missed(const struct registry *registry,
                        const struct read *read)
{
    enum presence presence =
        registry_presence(registry, read->query.after, read->began);

    if (presence == PRESENCE_LOST || presence == PRESENCE_KEPT) {
        return ERR_STATE_LOST;
    }
    return presence_is_known(presence) ? 0 : ERR_BUSY;
}

/* Returns why a scan may lack sandboxes. */
static int check_buckets(const struct registry *registry,
                         const struct eviction_query *query)
{
    const struct evicted *evicted = registry->evicted;
    uint32_t first = query->has_bucket ? query->bucket : 0;
    uint32_t end = query->has_bucket ? first + 1 : EVICTED_BUCKETS;
    int rv = registry->is_incomplete ? ERR_BUSY : 0;

    for (size_t store = 0; evicted != NULL && store < ENTRY_STORES; store++) {
        if (query->skips[store] || evicted->unsound[store] == 0) {
            continue;
        }
        for (uint32_t i = first; i < end; i++) {
            if (evicted->buckets[store][i].condition == BUCKET_LOST) {
                return ERR_STATE_LOST;
            }
            if (evicted->buckets[store][i].condition == BUCKET_UNCHECKED) {
                rv = ERR_BUSY;
            }
        }
    }
    return rv;
}

static void deliver(struct node *node, struct read *read)
{
    const struct registry *registry = &node->machine.registry;
    struct eviction_page page = {0};
    struct buf all;
    int rv;

    buf_init(&all, SIZE_MAX / 2);
    rv = decode_all(read, &all, &page);
    if (rv != 0) {
        finish(node, read, rv, &page);
    } else if (read->awaited > eviction_epoch(node)) {
        list_append(&node->eviction->answered, &read->queue);
    } else {
        keep_evicted(registry, read, &all, &page);
        if (read->found != NULL && page.count == 0) {
            rv = check_missed(registry, read);
        } else if (read->found == NULL && !read->query.accepts_loss) {
            rv = check_buckets(registry, &read->query);
        }
        finish(node, read, rv, &page);
    }
    buf_close(&all);
}

static void conclude(struct node *node, struct read *read)
{
    const struct registry *registry = &node->machine.registry;
    const struct eviction_page none = {0};
    bool must_repeat = is_outdated(registry, read);
    /* This member's log can't judge an item that is newer than the log. */
    bool must_wait = read->awaited > eviction_epoch(node);

    if (read->found != NULL && !evicted_may_have(registry, read->query.after)) {
        finish(node, read, 0, &none);
    } else if ((must_repeat || must_wait) &&
               node->now_ms >= read->deadline_ms) {
        finish(node, read, read->rv != 0 ? read->rv : ERR_TIMEOUT, &none);
    } else if (must_repeat) {
        ask(node, read);
    } else if (read->rv != 0) {
        finish(node, read, read->rv, &none);
    } else if (must_wait) {
        list_append(&node->eviction->answered, &read->queue);
    } else {
        deliver(node, read);
    }
}

void eviction_turn(struct node *node)
{
    struct list reads;
    struct list *first;

    bucket_checks_turn(node);
    bucket_audit_turn(node);
    list_init(&reads);
    list_append_all(&reads, &node->eviction->answered);
    while ((first = list_take_first(&reads)) != NULL) {
        conclude(node, LIST_ENTRY(first, struct read, queue));
    }
}

void reads_close(struct node *node)
{
    const struct eviction_page none = {0};
    struct list *first;

    list_append_all(&node->eviction->finds, &node->eviction->scans);
    while ((first = list_take_first(&node->eviction->finds)) != NULL) {
        finish(node, LIST_ENTRY(first, struct read, link), ERR_CLOSED, &none);
    }
}
