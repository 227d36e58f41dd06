/* SPDX-License-Identifier: Apache-2.0
 * Builds a machine from the bytes of a snapshot: in the main thread at the
 * start, later in another one. A received snapshot replaces the state in a
 * single turn, and the old state is freed over many turns. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/snapshot_load.h"
#include "consensus/membership.h"
#include "node/consensus/internal.h"
#include "node/shared/locals.h"
#include "registry/tables.h"
#include "store/snapshot/snapshot_reader.h"

#include <fcntl.h>
#include <unistd.h>

enum { RESTORE_TRIES_MAX = 8 }; /* snapshots tried at the start */

/* The job of the thread. It shares nothing with the loop. */
struct snapshot_job {
    struct node *node; /* NULL: the member has stopped */
    char dir[SETTINGS_PATH_SIZE_MAX + 1];
    uint64_t index;
    uint64_t seed;
    struct command_machine machine;
    struct buf error; /* describes the failure */
    int rv;
};

/* A snapshot on disk, and the seed of the new machine. */
struct source {
    const char *dir;
    int dir_fd;
    uint64_t index;
    uint64_t seed;
};

/* --- Reading -------------------------------------------------------------- */

/* Reads all chunks into a machine. */
static int read_state(struct snapshot_reader *reader,
                      struct snapshot_load *load, const char *dir,
                      struct buf *error)
{
    struct bytes data;
    int rv;

    while ((rv = snapshot_reader_next(reader, &data)) == 0) {
        rv = snapshot_load_feed(load, data);
        if (rv != 0) {
            buf_printf(error, "%s: the state in the snapshot of entry %llu ",
                       dir, (unsigned long long)reader->meta.index);
            buf_printf(error,
                       rv == ERR_UNSUPPORTED
                           ? "has a newer format. Use the release that wrote it"
                           : "cannot be read: %s",
                       err_text(rv));
            return rv;
        }
    }
    if (rv != ERR_NOT_FOUND) {
        snapshot_reader_tell(reader, dir, error);
        return rv;
    }
    rv = snapshot_load_finish(load);
    if (rv == 0 && load->machine->applied_index != reader->meta.index) {
        rv = ERR_MALFORMED;
    }
    if (rv != 0) {
        buf_printf(
            error,
            "%s: the state in the snapshot of entry %llu is incomplete: %s",
            dir, (unsigned long long)reader->meta.index, err_text(rv));
    }
    return rv;
}

/* Builds the machine of a snapshot on disk. The caller closes the machine, also
 * after an error. */
static int restore_machine(struct snapshot_reader *reader,
                           const struct source *source,
                           struct command_machine *machine, struct buf *error)
{
    struct snapshot_load load;
    int rv;

    snapshot_load_begin(&load, machine, source->seed);
    rv = snapshot_reader_open(reader, source->dir_fd, source->dir,
                              source->index, error);
    if (rv == 0) {
        rv = read_state(reader, &load, source->dir, error);
    }
    snapshot_load_close(&load);
    return rv;
}

static int meta_to_snapshot(const struct snapshot_meta *meta,
                            struct raft_snapshot *ret_snapshot)
{
    *ret_snapshot = (struct raft_snapshot){
        .index = meta->index, .term = meta->term, .size = meta->size};
    return membership_decode(
        bytes_of(meta->configuration, meta->configuration_size),
        &ret_snapshot->membership);
}

/* --- At the start --------------------------------------------------------- */

static int restore_one(struct node *node, int dir_fd, uint64_t index,
                       struct raft_snapshot *ret_snapshot, struct buf *error)
{
    const struct source source = {.dir = node->settings->data_dir,
                                  .dir_fd = dir_fd,
                                  .index = index,
                                  .seed = rng_next(&node->rng)};
    struct command_machine machine;
    struct snapshot_reader reader;
    int rv;

    snapshot_reader_init(&reader);
    rv = restore_machine(&reader, &source, &machine, error);
    if (rv == 0) {
        rv = meta_to_snapshot(&reader.meta, ret_snapshot);
    }
    if (rv == 0) {
        command_event_cb *event_cb = node->machine.event_cb;

        command_machine_close(&node->machine);
        command_machine_move(&node->machine, &machine, event_cb, node);
        node->consensus->snapshot.told.last_index = reader.meta.index;
        node->consensus->snapshot.told.last_size = reader.meta.size;
        node->consensus->snapshot.told.last_time_s = reader.written_s;
    }
    command_machine_close(&machine);
    snapshot_reader_close(&reader);
    return rv;
}

/* Tries the snapshots from the newest one backwards. An older one needs more of
 * the log; wal_open() refuses a gap. */
static int restore_newest(struct node *node, int dir_fd,
                          struct raft_snapshot *ret_snapshot, struct buf *error)
{
    uint64_t below = UINT64_MAX;

    for (int i = 0; i < RESTORE_TRIES_MAX; i++) {
        size_t begun = error->size;
        uint64_t index;
        int rv = snapshot_newest(node->settings->data_dir, below, &index);

        if (rv != 0 || index == 0) {
            return rv;
        }
        rv = restore_one(node, dir_fd, index, ret_snapshot, error);
        if (rv == 0) {
            return 0;
        }
        *ret_snapshot = (struct raft_snapshot){0};
        log_line(LOG_ERROR, "snapshot_damaged", "why=\"%.*s\"",
                 (int)(error->size - begun), (const char *)error->data + begun);
        if (rv == ERR_NOMEM || rv == ERR_UNSUPPORTED) {
            return rv;
        }
        if (begun > 0) {
            error->size = begun; /* report the damage of the newest one */
        }
        below = index;
    }
    return 0;
}

int consensus_snapshot_restore(struct node *node,
                               struct raft_snapshot *ret_snapshot,
                               struct buf *ret_error)
{
    const char *dir = node->settings->data_dir;
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rv;

    *ret_snapshot = (struct raft_snapshot){0};
    if (dir_fd < 0) {
        buf_printf(ret_error, "%s cannot be read", dir);
        return ERR_IO;
    }
    rv = restore_newest(node, dir_fd, ret_snapshot, ret_error);
    (void)close(dir_fd); /* only used for reading */
    return rv;
}

/* --- In a thread ---------------------------------------------------------- */

static void load_in_thread(void *arg)
{
    struct snapshot_job *job = (struct snapshot_job *)arg;
    int dir_fd = open(job->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const struct source source = {.dir = job->dir,
                                  .dir_fd = dir_fd,
                                  .index = job->index,
                                  .seed = job->seed};
    struct snapshot_reader reader;

    snapshot_reader_init(&reader);
    job->rv = restore_machine(&reader, &source, &job->machine, &job->error);
    snapshot_reader_close(&reader);
    if (dir_fd >= 0) {
        if (job->rv != 0 && job->rv != ERR_NOMEM) {
            snapshot_remove(dir_fd, job->index);
        }
        (void)close(dir_fd); /* snapshot_remove() has flushed it */
    }
}

static void free_load(struct snapshot_job *job)
{
    command_machine_close(&job->machine);
    buf_close(&job->error);
    mem_free(job);
}

static void loaded(void *arg)
{
    struct snapshot_job *job = (struct snapshot_job *)arg;
    struct node *node = job->node;
    struct raft_event event = {.type = RAFT_SNAPSHOT_FAILED};

    if (node == NULL) {
        free_load(job);
        return;
    }
    ensure(node->consensus->snapshot.load == job);
    node->consensus->snapshot.load = NULL;
    node->now_ms = loop_now_ms(node->loop);
    if (job->rv == 0) {
        /* consensus_snapshot_take_apart() continues when `old` is free. */
        command_machine_move(&node->consensus->snapshot.fresh, &job->machine,
                             NULL, NULL);
        node->consensus->snapshot.is_fresh = true;
    } else {
        log_line(LOG_ERROR, "snapshot_useless", "why=\"%.*s\"",
                 (int)job->error.size, (const char *)job->error.data);
        event.transfer = node->consensus->snapshot.load_transfer;
        consensus_tell(node, &event);
    }
    free_load(job);
    loop_wake(node->loop);
}

int consensus_snapshot_load(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    struct snapshot_job *job = mem_alloc(sizeof(*job));
    int rv;

    ensure(snapshot->load == NULL);
    ensure(!snapshot->is_fresh);
    if (job == NULL) {
        return ERR_NOMEM;
    }
    job->node = node;
    job->index = snapshot->coming.index;
    job->seed = rng_next(&node->rng);
    memcpy(job->dir, node->settings->data_dir, sizeof(job->dir));
    buf_init(&job->error, SETTINGS_ERROR_SIZE_MAX);
    rv = loop_work(node->loop, load_in_thread, loaded, job);
    if (rv != 0) {
        mem_free(job);
        return rv;
    }
    snapshot->load = job;
    return 0;
}

void consensus_snapshot_install_close(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;

    if (snapshot->load != NULL) {
        snapshot->load->node = NULL;
        snapshot->load = NULL;
    }
    if (snapshot->is_fresh) {
        command_machine_close(&snapshot->fresh);
        snapshot->is_fresh = false;
    }
    while (snapshot->is_old) {
        consensus_snapshot_take_apart(node);
    }
}

/* --- Replacing the state -------------------------------------------------- */

/* Answers proposals that the new state may or may not include: their result is
 * unknown. */
static void settle_proposals(struct node *node)
{
    const struct command_result unknown = {.rv = ERR_TIMEOUT};

    while (!list_is_empty(&node->consensus->proposals)) {
        struct proposal *proposal =
            LIST_ENTRY(node->consensus->proposals.next, struct proposal, link);

        if (proposal->index > node->machine.applied_index) {
            return; /* the log may still have the result */
        }
        list_remove(&proposal->link);
        proposal->done(node, proposal->arg, &unknown);
        mem_free(proposal);
    }
}

void consensus_snapshot_install(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    command_event_cb *event_cb = node->machine.event_cb;

    ensure(snapshot->is_fresh);
    ensure(!snapshot->is_old);
    ensure(snapshot->fresh.applied_index > node->machine.applied_index);
    consensus_snapshot_give_up(node);
    parts_state_leaves(node);
    command_machine_move(&snapshot->old, &node->machine, NULL, NULL);
    command_machine_close(&node->machine);
    command_machine_move(&node->machine, &snapshot->fresh, event_cb, node);
    node->consensus->applying.index = 0; /* drops a partly applied entry */
    snapshot->is_fresh = false;
    snapshot->is_old = true;
    snapshot->log_bytes = 0;
    snapshot->told.last_index = snapshot->coming.index;
    snapshot->told.last_size = snapshot->coming.size;
    snapshot->told.last_time_s = sys_wall_s();
    snapshot->told.installed_count++;
    log_line(LOG_INFO, "snapshot_installed", "index=%llu bytes=%llu",
             (unsigned long long)snapshot->coming.index,
             (unsigned long long)snapshot->coming.size);
    node->consensus->updates.has_membership = true;
    parts_state_restored(node);
    settle_proposals(node);
    parts_applied(node);
}

/* Frees one sandbox or name. False: it has to wait for the disk. */
static bool take_apart_one(struct node *node, struct registry *registry,
                           struct registry_item *item)
{
    struct sandbox *sandbox;

    if (item->is_name) {
        struct registered_name *name =
            LIST_ENTRY(item, struct registered_name, item);

        registry_take_name(registry, name);
        registry_free_name(name);
        return true;
    }
    sandbox = LIST_ENTRY(item, struct sandbox, item);
    if (parts_sandbox_replaced(node, sandbox) == ERR_BUSY) {
        return false;
    }
    sandbox_local_free(sandbox);
    registry_take_sandbox(registry, sandbox);
    registry_free_sandbox(sandbox);
    return true;
}

/* Reports the received snapshot to the engine, once `old` is free for the
 * replaced state. */
static void offer_fresh(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    struct raft_event event = {.type = RAFT_SNAPSHOT_STORED,
                               .transfer = snapshot->load_transfer};

    consensus_tell(node, &event);
    if (snapshot->is_fresh) {
        /* Not installed: the log has reached this state already. */
        command_machine_move(&snapshot->old, &snapshot->fresh, NULL, NULL);
        snapshot->is_fresh = false;
        snapshot->is_old = true;
    }
    wal_release(node->consensus->wal,
                raft_first_index(node->consensus->raft) - 1);
}

void consensus_snapshot_take_apart(struct node *node)
{
    struct consensus_snapshot *snapshot = &node->consensus->snapshot;
    struct registry *registry = &snapshot->old.registry;

    if (snapshot->is_fresh && !snapshot->is_old) {
        offer_fresh(node);
    }
    if (!snapshot->is_old) {
        return;
    }
    for (int i = 0; i < SNAPSHOT_TAKE_APART; i++) {
        if (list_is_empty(&registry->walk.seen)) {
            command_machine_close(&snapshot->old);
            snapshot->is_old = false;
            return;
        }
        if (!take_apart_one(node, registry,
                            LIST_ENTRY(registry->walk.seen.next,
                                       struct registry_item, link))) {
            return; /* states_drain() continues when there is room */
        }
    }
    loop_wake(node->loop);
}
