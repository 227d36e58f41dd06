/* SPDX-License-Identifier: Apache-2.0
 * Keeps the row entries equal to the log: the column `entry` that describes the
 * sandbox of each state (store/postgres/pg_row.h). They are not the entries of
 * evicted sandboxes, which evicted.c stores.
 *
 * The leader marks a key when the log changes something about it, and then
 * writes what the log says at that time: the entry, or the deletion. Entries
 * have versions, so any member may write any of them at any time.
 *
 * No answer waits for the entry of a sleep, so frequent sleeps share a commit.
 * If their marks are lost, the next leader's scan writes the entries. A cluster
 * that adopts the rows before that only starts these sandboxes needlessly.
 *
 * An id outside the registry may be evicted. Its row is deleted only after the
 * stores of entries have shown that it is not. If they can't tell, a removal
 * still deletes the row that the id had at that time. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/backup_record.h"
#include "node/postgres/internal.h"
#include "registry/locks.h"

enum {
    SENT_MAX = 512,
    SLEEPS_EVERY_MS = 250, /* between batches of sleeps, */
    SLEEPS_BURST = 8,      /* ... except for so many after a quiet time */
    SLEEPS_MAX = 64,       /* in a batch, since seals wait behind it */
};

struct mark {
    struct list link;
    uint64_t number;
    uint64_t checked; /* an epoch at which it was not evicted; or 0 */
    uint64_t removed; /* the last epoch of a sandbox with this id; or 0 */
    bool is_unknown;  /* no store can tell whether it has had a successor */
    bool is_sent;     /* or being loaded */
    bool is_sleep;    /* it is unsent, and nothing else has changed */
    struct bytes id;  /* after this structure */
};

/* --- What the log says ---------------------------------------------------- */

/* Encodes the entry of a sandbox. `has_run` is stored as true unless the
 * sandbox has failed: it changes without an event, so a scan would otherwise
 * find the row outdated. */
static void put_sandbox(const struct registry *registry,
                        const struct sandbox *sandbox, struct pg_job *job)
{
    struct backup_record record = backup_record_of_sandbox(registry, sandbox);
    const struct copy *copy = registry_restoring(registry, sandbox);

    record.sandbox.has_run |= sandbox->status != SANDBOX_FAILED;
    backup_record_encode(&job->entry, &record);
    /* Its state is still in the copy that came with a merge. */
    job->is_in_doubt |= copy != NULL && copy->kind == COPY_MOVES;
}

/* Returns whether a missing row means that the sandbox's state is lost.
 *
 * The first start of a sandbox creates its row, so a sandbox that has run must
 * have one. The exception is a sandbox that a merge or a restore is still
 * bringing in, since it has only run in another cluster. A loss of rows
 * always leads to a new generation of the database, so sandboxes that were
 * created in the current generation aren't checked. */
bool row_entries_need_row(const struct node *node, struct bytes id,
                          uint64_t created_epoch)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, id);

    if (created_epoch >= node->machine.database.generation) {
        return false;
    }
    if (sandbox == NULL) {
        return evicted_may_have(registry, id);
    }
    return postgres_stores(sandbox) && sandbox->has_run &&
           !sandbox->is_restoring && !backup_is_importing(sandbox) &&
           !lock_is_ephemeral(sandbox);
}

enum row_entry_kind row_entries_describe(const struct node *node,
                                         struct pg_job *job)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox *sandbox = registry_sandbox(registry, job->id);
    struct replica_set replica_set = {.next = NULL};
    bool is_known = registry_find_replica_set(registry, job->id, &replica_set);
    bool is_here = database_is_among(replica_set.replicas, replica_set.count);
    bool is_next =
        replica_set.next != NULL &&
        database_is_among(replica_set.next->replicas, replica_set.next->count);

    buf_clear(&job->entry);
    job->created_epoch = 0;
    job->replica_set = replica_set.number;
    job->is_in_doubt = false;
    job->must_have_row = false;
    if (tables_name(job->id).size > 0) {
        tables_encode(node, job->id, &job->entry);
        job->created_epoch = job->entry.size > 0 ? PG_TABLE_CREATED_EPOCH : 0;
        return job->entry.size > 0 ? ROW_ENTRY_LOGGED : ROW_ENTRY_NONE;
    }
    if (!is_known && registry_id_is_reserved(job->id) &&
        node->machine.sources.sandbox_count > 0) {
        buf_put_u8(&job->entry, 0);
        return ROW_ENTRY_ARRIVING;
    }
    if (!is_here && !is_next) {
        return ROW_ENTRY_NONE;
    }
    job->created_epoch = replica_set.created_epoch;
    job->is_in_doubt = !is_here || (replica_set.next != NULL && !is_next);
    if (sandbox != NULL) {
        put_sandbox(registry, sandbox, job);
        job->must_have_row =
            row_entries_need_row(node, job->id, replica_set.created_epoch);
    } else {
        const struct backup_record record = backup_record_of_copy(
            registry_copy(registry, replica_set.created_epoch));

        backup_record_encode(&job->entry, &record);
    }
    return ROW_ENTRY_LOGGED;
}

/* --- Marks ---------------------------------------------------------------- */

static void forget(struct row_entries *entries, struct mark *mark)
{
    ensure(entries->count > 0);
    ensure(!mark->is_sent);
    ensure(!mark->is_sleep);
    if (map_get(&entries->newest, mark->id) == mark) {
        (void)map_remove(&entries->newest, mark->id);
    }
    list_remove(&mark->link);
    entries->count--;
    mem_free(mark);
}

static void end_sending(struct row_entries *entries, struct mark *mark)
{
    ensure(mark->is_sent);
    ensure(entries->sent > 0);
    entries->sent--;
    mark->is_sent = false;
}

static void make_urgent(struct row_entries *entries, struct mark *mark)
{
    if (mark->is_sleep) {
        ensure(entries->sleeps > 0);
        entries->sleeps--;
        mark->is_sleep = false;
    }
}

void row_entries_rescan(struct node *node)
{
    struct row_entries *entries = &node->postgres->row_entries;

    entries->has_scanned = false;
    entries->has_copies = false;
    entries->is_scan_spoilt = entries->scan.is_asking;
    entries->scan.after.size = 0;
    entries->page.after.size = 0;
    entries->scan_ms = 0;
    memset(entries->table_revisions, 0, sizeof(entries->table_revisions));
    entries->config_epoch = 0;
    node->postgres->workers_revision = 0;
    buf_clear(&node->postgres->carryover.written);
}

bool row_entries_mark(struct node *node, struct bytes key)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct mark *mark = map_get(&entries->newest, key);
    uint8_t *room;

    if (mark != NULL && !mark->is_sent) {
        make_urgent(entries, mark);
        return true;
    }
    (void)map_remove(&entries->newest, key);
    mark =
        entries->count < MARKS_MAX ? mem_alloc(sizeof(*mark) + key.size) : NULL;
    if (mark != NULL) {
        room = (uint8_t *)(mark + 1);
        mark->id = bytes_copy_to(&room, key);
    }
    if (mark == NULL || map_put(&entries->newest, mark->id, mark) != 0) {
        mem_free(mark);
        row_entries_rescan(node);
        return false;
    }
    if (!evicted_may_have(&node->machine.registry, key)) {
        mark->checked = eviction_epoch(node);
    }
    mark->number = ++entries->number;
    entries->count++;
    list_append(&entries->marks, &mark->link);
    return true;
}

bool row_entries_mark_tables(struct node *node)
{
    uint64_t *marked = node->postgres->row_entries.table_revisions;
    struct id_buf key;
    uint64_t revision;

    for (size_t i = 0; tables_at(node, i, &key, &revision); i++) {
        if (revision != marked[i] &&
            !row_entries_mark(node, id_buf_bytes(&key))) {
            return false;
        }
        marked[i] = revision;
    }
    return true;
}

bool row_entries_are_marked(const struct node *node, struct bytes key)
{
    return map_get(&node->postgres->row_entries.newest, key) != NULL;
}

bool row_entries_have_written(const struct node *node, uint64_t number)
{
    const struct list *marks = &node->postgres->row_entries.marks;

    return list_is_empty(marks) ||
           LIST_ENTRY(marks->next, struct mark, link)->number > number;
}

bool row_entries_are_current(const struct node *node)
{
    const struct row_entries *entries = &node->postgres->row_entries;

    return entries->count == entries->sleeps;
}

static bool is_in_database(const uint64_t *replicas, size_t count,
                           const struct next_set *next)
{
    return database_is_among(replicas, count) ||
           (next != NULL && database_is_among(next->replicas, next->count));
}

/* Returns whether an event needs a separate write of the entry. A sandbox that
 * starts doesn't, because its seal writes the entry. A sandbox that came with a
 * merge does, because it may not start for a long time. So does a lock for
 * nobody, which is sealed only when it expires. */
static bool changes_entry(const struct command_event *event)
{
    return event->type == EVENT_CHANGED || event->type == EVENT_REMOVED ||
           (event->type == EVENT_UNPLACED && event->sandbox->is_restoring) ||
           (event->type == EVENT_LOCKED &&
            bytes_equal(lock_option_of(event->sandbox->options).holder,
                        lock_stand_in(true))) ||
           event->sandbox->status == SANDBOX_SLEEPING ||
           event->sandbox->status == SANDBOX_FAILED;
}

/* A sandbox that comes asleep with a restore or a merge has had no owner. If
 * the end of a lock is lost, a successor only outwaits it needlessly. */
static bool is_sleep(const struct command_event *event)
{
    return ((event->type == EVENT_UNPLACED && event->worker != NULL) ||
            event->type == EVENT_UNLOCKED) &&
           event->sandbox->status == SANDBOX_SLEEPING &&
           !event->sandbox->is_restoring;
}

static void mark_sandbox(struct node *node, const struct command_event *event)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct bytes id = event->sandbox->id;
    struct mark *mark = map_get(&entries->newest, id);
    bool may_wait =
        is_sleep(event) && (mark == NULL || mark->is_sent || mark->is_sleep);

    if (!row_entries_mark(node, id)) {
        return;
    }
    mark = map_get(&entries->newest, id);
    if (may_wait) {
        mark->is_sleep = true;
        entries->sleeps++;
    } else if (event->type == EVENT_REMOVED) {
        /* The log has just removed it, which needs no further proof. */
        mark->checked = eviction_epoch(node);
        mark->removed = mark->checked;
    }
}

/* The row of an adopted sandbox has its entry already. A restore marks the rows
 * of a whole page. */
static bool is_being_imported(const struct node *node,
                              const struct command_event *event)
{
    const struct command_machine *machine = &node->machine;

    return mode_is_adopting_first(machine) ||
           (event->type == EVENT_IMPORTED &&
            (mode_is_restoring(machine) ||
             (mode_is_adopting(machine) &&
              event->sandbox->created_epoch < machine->backups.since)));
}

void row_entries_event(struct node *node, const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;
    const struct copy *copy = event->copy;
    struct replica_set replica_set;

    if (sandbox != NULL) {
        if (changes_entry(event) && !is_being_imported(node, event) &&
            is_in_database(sandbox->replicas, sandbox->replica_count,
                           sandbox->next)) {
            mark_sandbox(node, event);
        }
    } else if (event->type == EVENT_COPY_DROPPED) {
        if (is_in_database(copy->replicas, copy->replica_count, copy->next)) {
            (void)row_entries_mark(node, registry_key_of_copy(copy));
        }
    } else if (event->type == EVENT_MOVING || event->type == EVENT_MOVED) {
        if (database_is_among(event->left, event->left_count) ||
            (event->type == EVENT_MOVED &&
             registry_find_replica_set(&node->machine.registry, event->key,
                                       &replica_set) &&
             database_is_among(replica_set.replicas, replica_set.count))) {
            (void)row_entries_mark(node, event->key);
        }
    } else if (event->type == EVENT_SOURCE_ADMITTED ||
               event->type == EVENT_SOURCE_REFUSED) {
        row_entries_rescan(node);
    }
}

/* During an adoption the log lacks most of the rows. If the registry counts as
 * incomplete, may_be_evicted() protects them. */
bool row_entries_may_write(const struct node *node)
{
    return postgres_is_available(node) && consensus_applying(node) == 0 &&
           !mode_is_adopting_first(&node->machine);
}

/* After some errors the row stays as it is, until the next scan. That of a
 * removed sandbox can't wait: its deletion is about to be acknowledged. */
static void was_loaded(struct node *node, void *arg, int rv,
                       const struct entry *entry)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct mark *mark = arg;

    (void)entry;
    if (rv == ERR_CLOSED) {
        return;
    }
    end_sending(entries, mark);
    if (rv == 0) {
        mark->checked = eviction_epoch(node);
    } else if (rv == ERR_STATE_LOST || rv == ERR_CORRUPT || rv == ERR_LIMIT) {
        mark->is_unknown = true;
        if (mark->removed == 0) {
            forget(entries, mark);
        }
    } else {
        entries->is_paused = true;
    }
}

static bool may_be_evicted(const struct node *node, const struct mark *mark)
{
    const struct registry *registry = &node->machine.registry;

    return !presence_is_known(
        registry_presence(registry, mark->id, mark->checked));
}

/* False: not now. */
static bool send_mark(struct node *node, struct mark *mark)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct pg_job *job;

    ensure(!mark->is_sent);
    ensure(entries->sent < entries->count);
    make_urgent(entries, mark);
    mark->is_unknown = mark->is_unknown && may_be_evicted(node, mark);
    if (!mark->is_unknown && may_be_evicted(node, mark)) {
        mark->is_sent = eviction_load(node, mark->id, was_loaded, mark) == 0;
        entries->sent += mark->is_sent;
        return mark->is_sent;
    }
    job = pg_job_new(PG_ENTRY, mark->id, NULL);
    if (job == NULL) {
        return false;
    }
    /* A marked key was in the log, so no merge is about to bring it. */
    if (row_entries_describe(node, job) == ROW_ENTRY_ARRIVING) {
        buf_clear(&job->entry);
    }
    if (buf_error(&job->entry) != 0) {
        pg_job_free(job);
        return false;
    }
    job->logged = mark->is_unknown ? mark->removed : postgres_epoch(node);
    job->user = mark;
    mark->is_sent = true;
    entries->sent++;
    watch_submit(node, job);
    return true;
}

/* Returns whether the unsent marks may wait for further sleeps. A deferred
 * answer needs all earlier marks. */
static bool may_gather(const struct node *node)
{
    const struct row_entries *entries = &node->postgres->row_entries;

    return entries->sent + entries->sleeps == entries->count &&
           entries->sleeps < SLEEPS_MAX && node->postgres->is_leading &&
           !node->is_leaving && list_is_empty(&node->postgres->deferred);
}

void row_entries_send(struct node *node)
{
    struct row_entries *entries = &node->postgres->row_entries;

    if (node->postgres->is_leading) {
        (void)row_entries_mark_tables(node);
    }
    if (entries->sent == entries->count || entries->is_paused ||
        !row_entries_may_write(node)) {
        return;
    }
    if (may_gather(node)) {
        uint64_t earliest_ms =
            u64_minus(node->now_ms, (uint64_t)SLEEPS_BURST * SLEEPS_EVERY_MS);
        /* With a seal of this turn they need no commit of their own. */
        uint64_t early_ms =
            entries->seal_ms == node->now_ms ? SLEEPS_EVERY_MS / 2 : 0;

        if (node->now_ms + early_ms <= entries->sleep_ms) {
            return;
        }
        entries->sleep_ms =
            u64_max(entries->sleep_ms, earliest_ms) + SLEEPS_EVERY_MS;
    }
    LIST_FOREACH (link, &entries->marks) {
        struct mark *mark = LIST_ENTRY(link, struct mark, link);

        if (entries->sent >= SENT_MAX ||
            (!mark->is_sent && !send_mark(node, mark))) {
            return;
        }
    }
}

void row_entries_done(struct node *node, const struct pg_job *job)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct mark *mark = job->user;

    end_sending(entries, mark);
    if (job->rv == 0 && bytes_is(tables_name(job->id), "configuration")) {
        entries->config_epoch = job->logged;
    }
    /* A removal below the horizon has found no row. */
    if (job->rv == 0 || (mark->is_unknown && job->rv == ERR_STALE_EPOCH)) {
        forget(entries, mark);
    } else {
        entries->is_paused = true;
    }
}

void row_entries_close(struct node *node)
{
    struct row_entries *entries = &node->postgres->row_entries;
    struct list *first;

    while ((first = list_take_first(&entries->marks)) != NULL) {
        mem_free(LIST_ENTRY(first, struct mark, link));
    }
    map_close(&entries->newest);
}
