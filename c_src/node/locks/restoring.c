/* SPDX-License-Identifier: Apache-2.0
 * Gives a lock the state of a conflict copy, on the leader: after a merge, or
 * for restore_copy (command/command_lock_restores.c). For a sandbox, its next
 * owner does the same.
 *
 *   seal ──> read the copy ──> KEEP, write what it replaces ──> write ──┐
 *                  └── the lock keeps its state, or has that of the copy ─┤
 *                                                          RESTORED <─────┘
 *
 * After a failure or a change of the leader, all steps are repeated under the
 * same epoch. Each epoch has one copy, so {Epoch, 1} never gets two values. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/locks/internal.h"
#include "node/sandboxes/sandboxes.h"
#include "registry/conflict_copies.h"
#include "registry/tables.h"
#include "state/chain.h"

enum {
    RESTORES_MAX = 32,            /* at a time */
    SIZES_MAX = 64 * 1024 * 1024, /* of their copies, besides one more */
    LOOKS_A_TURN = 1024,          /* at the copies that are being restored */
    STEP_TIMEOUT_MS = 30000,
    AGAIN_MS = 1000, /* after a failure */
    TERM_SIZE_MAX = 512,
};

enum step { SEAL, READ, KEEP, WRITE_KEPT, WRITE, END, DONE };

struct restore {
    struct states_task task;
    struct list link; /* in locks->restores */
    enum step step;   /* the next one */
    bool is_waiting;  /* for a callback, which needs this structure */
    uint64_t again_ms;
    uint64_t epoch;
    uint64_t copy;
    uint64_t size;      /* of the copy, by the log */
    uint64_t own_epoch; /* of the lock's state */
    struct blob *own;   /* held: the lock's state; NULL: it has none */
    struct blob *given; /* held: the copy's */
    bool is_taken;
    const char *why; /* it can't be taken; or NULL */
    struct bytes id; /* after this structure */
};

static void drop_values(struct restore *restore)
{
    blob_release(restore->own);
    blob_release(restore->given);
    restore->own = restore->given = NULL;
}

/* Returns the lock, if it still needs this restore. */
static struct lock *lock_of(const struct node *node,
                            const struct restore *restore)
{
    struct lock *lock =
        registry_lock_at(&node->machine.registry, restore->id, restore->epoch);

    return lock != NULL && lock->sandbox->is_restoring ? lock : NULL;
}

/* Returns the copy for the state that this restore replaces, or NULL. An
 * earlier leader may have added it without writing that state. The number of a
 * copy is at least the index of its entry, which follows that of the epoch. */
static const struct copy *kept_copy(const struct node *node,
                                    const struct restore *restore)
{
    const struct list *copies = &node->machine.registry.copies;

    for (struct list *link = copies->prev; link != copies; link = link->prev) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (copy->number <= restore->epoch) {
            break;
        }
        if (bytes_equal(copy->id, restore->id) &&
            term_get_u64(copy->about, "lock_epoch") == restore->epoch) {
            return copy;
        }
    }
    return NULL;
}

static void end_step(struct node *node, struct restore *restore, int rv,
                     enum step next)
{
    restore->is_waiting = false;
    restore->step = rv == 0 ? next : SEAL;
    if (rv != 0) {
        log_line(LOG_WARN, "lock_restore_failed", "copy=%llu cause=%s",
                 (unsigned long long)restore->copy, err_atom(rv));
        restore->again_ms = node->now_ms + AGAIN_MS;
        drop_values(restore);
    }
    loop_wake(node->loop);
}

/* --- The results of the steps --------------------------------------------- */

static int keep_value(const struct state_completion *done,
                      struct blob **ret_value)
{
    if (done->rv != 0 || done->value.size == 0) {
        return done->rv;
    }
    *ret_value = blob_copy(done->value);
    return *ret_value == NULL ? ERR_NOMEM : 0;
}

static void sealed(struct node *node, uint64_t user, struct lock *lock,
                   const struct state_completion *done)
{
    struct restore *restore = (struct restore *)(uintptr_t)user;

    (void)lock;
    restore->own_epoch = done->found.epoch;
    end_step(node, restore, keep_value(done, &restore->own), READ);
}

/* With COPY_RESOLVE the lock's own state wins, unless it has never had one. */
static enum step decide(struct restore *restore, const struct sandbox *sandbox,
                        const struct copy *copy)
{
    restore->is_taken = false;
    restore->why = NULL;
    if (restore->given == NULL) {
        restore->why = "a copy whose state was never stored";
        return END;
    }
    if (chain_is(blob_bytes(restore->given))) {
        restore->why = "a sandbox's history or timers, which a lock can't have";
        return END;
    }
    if (restore->own == NULL) {
        restore->is_taken = copy->how == COPY_TAKE || !sandbox->has_state;
        return restore->is_taken ? WRITE : END;
    }
    restore->is_taken = copy->how == COPY_TAKE;
    if (!restore->is_taken ||
        bytes_equal(blob_bytes(restore->own), blob_bytes(restore->given))) {
        return END;
    }
    return KEEP;
}

static void stored(struct node *node, struct states_task *task,
                   const struct state_completion *done)
{
    struct restore *restore = LIST_ENTRY(task, struct restore, task);
    const struct lock *lock = lock_of(node, restore);
    int rv;

    if (lock == NULL) {
        end_step(node, restore, 0, DONE);
    } else if (restore->step == READ) {
        rv = keep_value(done, &restore->given);
        end_step(
            node, restore, rv,
            decide(restore, lock->sandbox,
                   registry_restoring(&node->machine.registry, lock->sandbox)));
    } else {
        /* ERR_STALE_VERSION: an earlier attempt has written it. */
        end_step(node, restore, done->rv == ERR_STALE_VERSION ? 0 : done->rv,
                 restore->step == WRITE_KEPT ? WRITE : END);
    }
}

static void applied(struct node *node, void *arg,
                    const struct command_result *result)
{
    struct restore *restore = (struct restore *)arg;
    int rv = result == NULL ? ERR_NOT_LEADER : result->rv;

    if (node->locks->is_closed) {
        return; /* it is freed */
    }
    end_step(node, restore, rv, restore->step == KEEP ? WRITE_KEPT : DONE);
}

/* --- The steps ------------------------------------------------------------ */

/* Reads the state of this key, or writes `value` as {epoch, 1}. */
static int start_operation(struct node *node, struct restore *restore,
                           struct bytes key, uint64_t epoch, struct blob *value)
{
    struct state_request request = {.type = STATE_READ,
                                    .has_task = true,
                                    .deadline_ms =
                                        node->now_ms + STEP_TIMEOUT_MS,
                                    .user = (uintptr_t)&restore->task};

    if (value != NULL) {
        request.type = STATE_WRITE;
        request.epoch = epoch;
        request.seq = 1;
        request.value = blob_bytes(value);
        request.blob = value;
    }
    return states_find(node, key, &request) ? states_start(node, &request)
                                            : ERR_NOT_FOUND;
}

static int write_kept(struct node *node, struct restore *restore)
{
    const struct copy *kept = kept_copy(node, restore);

    if (kept == NULL) {
        return ERR_NOT_FOUND; /* it was discarded */
    }
    return start_operation(node, restore, registry_key_of_copy(kept),
                           kept->number, restore->own);
}

static int propose(struct node *node, struct restore *restore,
                   const struct command *command, struct buf *term)
{
    int rv = buf_error(term);

    rv = rv == 0 ? consensus_propose(node, command, applied, restore) : rv;
    buf_close(term);
    return rv;
}

static int keep(struct node *node, struct restore *restore,
                const struct sandbox *sandbox)
{
    const struct copy *copy =
        registry_restoring(&node->machine.registry, sandbox);
    const struct api_request asked = {
        .id = sandbox->id, .rf = registry_wanted_replicas(sandbox->options)};
    struct command command = {.type = COMMAND_KEEP,
                              .id = sandbox->id,
                              .epoch =
                                  u64_min(restore->own_epoch, sandbox->epoch),
                              .copy = {.size = blob_bytes(restore->own).size,
                                       .time_s = sys_wall_s()}};
    struct term_map map;
    struct buf about;

    if (kept_copy(node, restore) != NULL) {
        end_step(node, restore, 0, WRITE_KEPT);
        return 0;
    }
    buf_init(&about, TERM_SIZE_MAX);
    map = term_map_begin(&about);
    pair_atom(&map, "decision", "replaced");
    pair_u64(&map, "replaced_by", copy->number);
    pair_u64(&map, "lock_epoch", restore->epoch);
    command.copy.about = buf_bytes(&about);
    command.replica_count =
        (uint8_t)sandboxes_choose_replicas(node, &asked, command.replicas);
    return propose(node, restore, &command, &about);
}

static int end(struct node *node, struct restore *restore,
               const struct sandbox *sandbox)
{
    struct command command = {.type = COMMAND_RESTORED,
                              .id = sandbox->id,
                              .epoch = sandbox->epoch,
                              .copy.number = restore->copy};
    const struct command discard = {.type = COMMAND_DISCARD,
                                    .id = sandbox->id,
                                    .copy.number = restore->copy};
    const struct copy *copy =
        registry_restoring(&node->machine.registry, sandbox);
    struct term_map map;
    struct buf outcome;
    int rv;

    if (restore->is_taken) {
        states_note_lock_saved(node, sandbox);
    }
    buf_init(&outcome, TERM_SIZE_MAX);
    map = term_map_begin(&outcome);
    pair_atom(&map, "kept", restore->is_taken ? "duplicate" : "registered");
    if (restore->why != NULL) {
        pair_string(&map, "why", restore->why);
    }
    command.copy.outcome = buf_bytes(&outcome);
    rv = propose(node, restore, &command, &outcome);
    /* A merge's copy that has replaced no state is no conflict. */
    if (rv == 0 && restore->is_taken && copy->how == COPY_RESOLVE &&
        term_has(copy->about, "guest")) {
        consensus_submit(node, &discard);
    }
    return rv;
}

static int start_step(struct node *node, struct restore *restore,
                      struct lock *lock)
{
    const struct sandbox *sandbox = lock->sandbox;
    const struct copy *copy =
        registry_restoring(&node->machine.registry, sandbox);

    switch (restore->step) {
    case SEAL:
        return sealing_start(node, lock, node->now_ms + STEP_TIMEOUT_MS, sealed,
                             (uintptr_t)restore);
    case READ:
        return start_operation(node, restore, registry_key_of_copy(copy), 0,
                               NULL);
    case KEEP:
        return keep(node, restore, sandbox);
    case WRITE_KEPT:
        return write_kept(node, restore);
    case WRITE:
        return start_operation(node, restore, sandbox->id, sandbox->epoch,
                               restore->given);
    case END:
        return end(node, restore, sandbox);
    case DONE:
        break;
    }
    return 0;
}

/* --- The restores in progress --------------------------------------------- */

static bool may_restore(const struct node *node)
{
    return consensus_is_leader(node) && consensus_is_caught_up(node) &&
           mode_may_place(&node->machine) && !mode_holds_leases(&node->machine);
}

static void free_restore(struct locks *locks, struct restore *restore)
{
    locks->restore_count--;
    locks->restores_size -= restore->size;
    list_remove(&restore->link);
    drop_values(restore);
    mem_free(restore);
}

static bool is_in_progress(const struct locks *locks, struct bytes id)
{
    LIST_FOREACH (link, &locks->restores) {
        if (bytes_equal(LIST_ENTRY(link, struct restore, link)->id, id)) {
            return true;
        }
    }
    return false;
}

static void add(struct locks *locks, const struct lock *lock,
                const struct copy *copy)
{
    struct restore *restore = mem_alloc(sizeof(*restore) + copy->id.size);
    uint8_t *room;

    if (restore == NULL) {
        return; /* the next pass finds it again */
    }
    room = (uint8_t *)(restore + 1);
    *restore = (struct restore){.task.done = stored,
                                .step = SEAL,
                                .epoch = lock->sandbox->epoch,
                                .copy = copy->number,
                                .size = copy->size,
                                .id = bytes_copy_to(&room, copy->id)};
    list_append(&locks->restores, &restore->link);
    locks->restore_count++;
    locks->restores_size += restore->size;
}

/* Continues a pass over the copies that are being restored. */
static void add_due(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct locks *locks = node->locks;

    for (size_t i = 0;
         i < LOOKS_A_TURN && locks->restore_count < RESTORES_MAX &&
         locks->restores_size < SIZES_MAX;
         i++) {
        const struct copy *copy =
            map_next(&registry->copies_restoring, &locks->restore_position);
        const struct lock *lock =
            copy == NULL ? NULL : registry_lock(registry, copy->id);

        if (copy == NULL) {
            locks->restore_position = 0;
            return;
        }
        if (lock != NULL && !is_in_progress(locks, copy->id)) {
            add(locks, lock, copy);
        }
    }
}

static void advance(struct node *node, struct restore *restore)
{
    struct lock *lock = lock_of(node, restore);
    int rv;

    if (lock == NULL || restore->step == DONE || !may_restore(node)) {
        free_restore(node->locks, restore);
    } else if (node->now_ms >= restore->again_ms) {
        restore->is_waiting = true;
        rv = start_step(node, restore, lock);
        if (rv != 0) {
            end_step(node, restore, rv, SEAL);
        }
    }
}

void restoring_turn(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct list *head = &node->locks->restores;
    struct list *next;

    if (registry->copies_restoring.count > 0 && registry->locks.count > 0 &&
        may_restore(node)) {
        add_due(node);
    }
    for (struct list *link = head->next; link != head; link = next) {
        struct restore *restore = LIST_ENTRY(link, struct restore, link);

        next = link->next;
        if (!restore->is_waiting) {
            advance(node, restore);
        }
    }
}

void restoring_close(struct node *node)
{
    struct locks *locks = node->locks;

    locks->is_closed = true;
    while (!list_is_empty(&locks->restores)) {
        free_restore(locks,
                     LIST_ENTRY(locks->restores.next, struct restore, link));
    }
}
