/* SPDX-License-Identifier: Apache-2.0 */
#include "recovery/survivor.h"

#include "base/ensure.h"
#include "base/err.h"
#include "cluster/members.h"
#include "command/snapshot_load.h"
#include "consensus/membership.h"
#include "settings/settings.h"
#include "store/snapshot/snapshot_reader.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

/* --- Identity ------------------------------------------------------------- */

static int read_descriptor(const char *dir, const char *file,
                           struct descriptor *ret_descriptor, struct buf *error)
{
    struct buf path;
    struct buf text;
    int rv;

    buf_init(&path, SETTINGS_PATH_SIZE_MAX + 16);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    buf_printf(&path, "%s/%s", dir, file);
    buf_put_u8(&path, 0);
    rv = buf_error(&path);
    if (rv == 0) {
        rv = sys_read_file((const char *)path.data, DESCRIPTOR_SIZE_MAX, &text);
    }
    if (rv == 0) {
        rv = descriptor_parse(buf_bytes(&text), ret_descriptor);
    }
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        buf_printf(error, "%s/%s: %s", dir, file, err_text(rv));
    }
    buf_close(&path);
    buf_close(&text);
    return rv == ERR_MALFORMED ? ERR_CORRUPT : rv;
}

static int read_descriptors(struct survivor *survivor, struct buf *error)
{
    int rv = read_descriptor(survivor->dir, "identity", &survivor->descriptor,
                             error);

    if (rv == ERR_NOT_FOUND) {
        buf_printf(error,
                   "there is no file identity in %s; give the data directory "
                   "of a member",
                   survivor->dir);
        return rv;
    }
    if (rv == 0) {
        rv = read_descriptor(survivor->dir, DESCRIPTOR_RECOVERY_FILE,
                             &survivor->next, error);
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

/* Sets the first voters as the membership, until the log has another one. */
static void first_voters(struct survivor *survivor)
{
    const struct descriptor *descriptor = &survivor->descriptor;

    for (uint32_t i = 0; i < descriptor->voter_count; i++) {
        survivor->membership.voters[i] =
            members_id_of(bytes_of_string(descriptor->voters[i]));
    }
    survivor->membership.voter_count = descriptor->voter_count;
}

/* --- Log ------------------------------------------------------------------ */

static int restore_chunks(struct snapshot_reader *reader,
                          struct snapshot_load *restore)
{
    struct bytes data;
    int rv = 0;

    while (rv == 0) {
        rv = snapshot_reader_next(reader, &data);
        if (rv == 0) {
            rv = snapshot_load_feed(restore, data);
        }
    }
    return rv == ERR_NOT_FOUND ? snapshot_load_finish(restore) : rv;
}

static int restore_snapshot(struct survivor *survivor,
                            struct snapshot_reader *reader)
{
    const struct snapshot_meta *meta = &reader->meta;
    struct snapshot_load restore;
    int rv;

    /* The restore begins with a new machine. */
    command_machine_close(&survivor->machine);
    snapshot_load_begin(&restore, &survivor->machine, 0);
    rv = restore_chunks(reader, &restore);
    snapshot_load_close(&restore);
    if (rv == 0) {
        rv = membership_decode(
            bytes_of(meta->configuration, meta->configuration_size),
            &survivor->membership);
    }
    survivor->last_index = meta->index;
    survivor->last_term = meta->term;
    return rv == ERR_MALFORMED || rv == ERR_TRUNCATED ? ERR_CORRUPT : rv;
}

static int read_snapshot(struct survivor *survivor, struct buf *error)
{
    struct snapshot_reader reader;
    int dir_fd;
    int rv =
        snapshot_newest(survivor->dir, UINT64_MAX, &survivor->snapshot_index);

    if (rv != 0 || survivor->snapshot_index == 0) {
        return rv;
    }
    dir_fd = open(survivor->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return ERR_IO;
    }
    snapshot_reader_init(&reader);
    rv = snapshot_reader_open(&reader, dir_fd, survivor->dir,
                              survivor->snapshot_index, error);
    if (rv == 0) {
        rv = restore_snapshot(survivor, &reader);
        if (rv == ERR_CORRUPT) {
            snapshot_reader_tell(&reader, survivor->dir, error);
        }
    }
    snapshot_reader_close(&reader);
    (void)close(dir_fd); /* only used for reading */
    return rv;
}

static int apply_commands(struct survivor *survivor,
                          const struct raft_entry *entry)
{
    struct cursor batch = cursor_of(entry->data);
    struct command command;
    struct command_result result;
    int rv;

    while ((rv = command_decode(&batch, &command)) == 0) {
        rv = command_apply(&survivor->machine, entry->index, &command, &result);
        if (rv != 0) {
            return rv;
        }
        survivor->is_recovered |=
            command.type == COMMAND_RECOVER && survivor->next.id != 0 &&
            command.recovery.cluster == survivor->next.cluster;
    }
    return rv == ERR_NOT_FOUND ? 0 : ERR_UNSUPPORTED;
}

static int apply_entry(struct survivor *survivor,
                       const struct raft_entry *entry)
{
    int rv = 0;

    switch (entry->type) {
    case RAFT_ENTRY_NOOP:
        break;
    case RAFT_ENTRY_COMMAND:
        rv = apply_commands(survivor, entry);
        break;
    case RAFT_ENTRY_CONFIG:
        rv = membership_decode(entry->data, &survivor->membership) == 0
                 ? 0
                 : ERR_UNSUPPORTED;
        break;
    }
    survivor->machine.applied_index = entry->index;
    survivor->last_index = entry->index;
    survivor->last_term = entry->term;
    return rv;
}

static void wal_done(void *arg, uint64_t seq, int status)
{
    struct survivor *survivor = (struct survivor *)arg;

    (void)seq;
    atomic_store(&survivor->wal_status, status);
    (void)sem_post(&survivor->written); /* each write is waited for */
}

/* Returns whether the log continues the snapshot, by the rule of raft/start.c.
 * If not, the snapshot came from a leader and replaces the log. */
static bool is_continued(const struct survivor *survivor,
                         const struct wal_recovery *recovery)
{
    uint64_t index = survivor->snapshot_index;
    uint64_t first;

    if (index == 0) {
        return true;
    }
    if (recovery->entry_count == 0) {
        return false;
    }
    first = recovery->entries[0].index;
    if (first == index + 1) {
        return recovery->entries[0].term >= survivor->last_term;
    }
    return first <= index && index - first < recovery->entry_count &&
           recovery->entries[index - first].term == survivor->last_term;
}

static int read_log(struct survivor *survivor, struct buf *error)
{
    struct wal_config config = {.dir = survivor->dir,
                                .is_begun = true,
                                .covered_index = survivor->snapshot_index,
                                .done = wal_done,
                                .arg = survivor};
    struct wal_recovery recovery = {0};
    int rv = wal_open(&config, &recovery, error, &survivor->wal);

    if (rv != 0) {
        return rv;
    }
    survivor->is_log_reset = !is_continued(survivor, &recovery);
    survivor->machine.event_cb = replayed_event;
    survivor->machine.event_arg = &survivor->replayed;
    for (size_t i = 0;
         rv == 0 && !survivor->is_log_reset && i < recovery.entry_count; i++) {
        if (recovery.entries[i].index > survivor->last_index) {
            rv = apply_entry(survivor, &recovery.entries[i]);
        }
    }
    survivor->term = recovery.term > survivor->last_term ? recovery.term
                                                         : survivor->last_term;
    wal_recovery_close(&recovery);
    if (rv == ERR_UNSUPPORTED) {
        buf_printf(error,
                   "%s: entry %llu has a format that is unknown to this "
                   "release; use the release that wrote it",
                   survivor->dir, (unsigned long long)survivor->last_index);
    }
    return rv != 0 ? rv : survivor->replayed.rv;
}

int survivor_append(struct survivor *survivor,
                    const struct raft_persist *persist)
{
    int rv = wal_submit(survivor->wal, persist);

    if (rv == 0) {
        while (sem_wait(&survivor->written) != 0) {
        }
        rv = atomic_load(&survivor->wal_status);
    }
    return rv;
}

int survivor_compare(const struct survivor *a, const struct survivor *b)
{
    if (a->last_term != b->last_term) {
        return a->last_term < b->last_term ? -1 : 1;
    }
    return (a->last_index > b->last_index) - (a->last_index < b->last_index);
}

/* --- Stores --------------------------------------------------------------- */

static void store_ready(void *arg)
{
    struct survivor *survivor = (struct survivor *)arg;

    (void)sem_post(&survivor->ready); /* at its limit it wakes anyway */
}

static int open_store(struct survivor *survivor, struct buf *error)
{
    static struct settings settings;
    struct state_db_config config = {.dir = survivor->dir,
                                     .never_paces = true,
                                     .ready = store_ready,
                                     .ready_arg = survivor};
    int rv = state_db_require(survivor->dir, error);

    if (rv == 0) {
        settings_init(&settings);
        config.map_size = settings.state_map_size;
        rv = state_db_open(&config, error, &survivor->db);
    }
    if (rv == 0) {
        struct entry_db_config entries = {
            .dir = survivor->dir, .size_max = UINT64_MAX, .never_paces = true};

        sys_random(&entries.instance, sizeof(entries.instance));
        rv = entry_db_open(&entries, error, &survivor->entries);
    }
    return rv;
}

/* --- Opening and closing -------------------------------------------------- */

static int open_locked(struct survivor *survivor, struct buf *error)
{
    int rv = read_snapshot(survivor, error);

    if (rv == 0) {
        rv = read_log(survivor, error);
    }
    if (rv == 0) {
        rv = open_store(survivor, error);
    }
    if (rv == 0 && survivor->membership.voter_count == 0) {
        buf_printf(error,
                   "%s never joined a cluster, and has no data to recover",
                   survivor->dir);
        rv = ERR_BADARG;
    }
    return rv;
}

int survivor_open(struct survivor *survivor, const char *dir, struct buf *error)
{
    int rv;

    *survivor = (struct survivor){.dir = dir, .lock = {.fd = -1}};
    command_machine_init(&survivor->machine, 0, NULL, NULL);
    replayed_init(&survivor->replayed);
    ensure(sem_init(&survivor->ready, 0, 0) == 0);
    ensure(sem_init(&survivor->written, 0, 0) == 0);
    /* Read first, since locking creates a missing directory. */
    rv = read_descriptors(survivor, error);
    if (rv == 0) {
        rv = sys_lock_dir(dir, &survivor->lock, error);
    }
    if (rv == 0) {
        first_voters(survivor);
        rv = open_locked(survivor, error);
    }
    if (rv != 0 && error->size == 0) {
        buf_printf(error, "cannot read %s: %s", dir, err_text(rv));
    }
    return rv;
}

void survivor_close(struct survivor *survivor)
{
    entry_db_close(survivor->entries);
    state_db_close(survivor->db);
    wal_close(survivor->wal);
    command_machine_close(&survivor->machine);
    replayed_close(&survivor->replayed);
    sys_unlock_dir(&survivor->lock);
    (void)sem_destroy(&survivor->ready); /* nobody waits */
    (void)sem_destroy(&survivor->written);
}
