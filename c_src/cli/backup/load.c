/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup load`: writes a backup as the directory of local mode, in the
 * format of erl/local/quorate_local_store.erl. The directory gets its name once
 * it is complete. */
#include "base/crc32.h"
#include "base/err.h"
#include "cli/backup/policies.h"
#include "cli/backup/states.h"
#include "io/sys.h"
#include "registry/config_items.h"
#include "registry/options.h"
#include "state/timers.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum {
    PATH_SIZE = SETTINGS_PATH_SIZE_MAX + 32,
    CRC_AT = 4,
    TERM_AT = 8,
    FILE_SIZE_MAX = 2 * CHAIN_SIZE_MAX,
};

struct loading {
    struct backup_job *job;
    struct backup_states states;
    struct enforced policies;
    uint64_t epoch; /* above all versions in the backup */
    size_t count;   /* of sandboxes; it numbers their files */
    char path[PATH_SIZE];
    char temporary[PATH_SIZE];
    DIR *dir; /* that temporary directory */
    struct buf file;
    struct buf value;
};

/* --- Files ---------------------------------------------------------------- */

static int fail(struct loading *loading)
{
    return backup_fail(loading->job, ERR_IO, "cannot write %s: %s",
                       loading->path, strerror(errno));
}

/* The caller appends one term. */
static struct buf *begin_file(struct loading *loading)
{
    buf_clear(&loading->file);
    buf_put(&loading->file, "QLM\1", CRC_AT);
    buf_put_u32(&loading->file, 0);
    etf_put_version(&loading->file);
    return &loading->file;
}

static int end_file(struct loading *loading, const char *name)
{
    struct buf *file = &loading->file;
    int rv = buf_error(file);
    int fd;

    if (rv != 0) {
        return rv;
    }
    buf_patch_u32(
        file, CRC_AT,
        crc32_ieee(bytes_of(file->data + TERM_AT, file->size - TERM_AT)));
    fd = openat(dirfd(loading->dir), name,
                O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail(loading);
    }
    if (sys_write_all(fd, buf_bytes(file)) != 0) {
        rv = fail(loading);
    }
    return close(fd) != 0 && rv == 0 ? fail(loading) : rv;
}

/* Appends a binary with the version byte and these bytes. */
static void put_external(struct buf *file, struct bytes raw)
{
    etf_put_binary_head(file, raw.size + 1);
    etf_put_version(file);
    buf_put_bytes(file, raw);
}

/* --- Their contents ------------------------------------------------------- */

/* Local mode stores no failures, so a failed sandbox sleeps until a call. */
static int write_record(struct loading *loading, size_t number,
                        const struct backup_record *record, uint64_t alarm_ms)
{
    bool has_alarm = alarm_ms != 0 && record->sandbox.status == BACKUP_SLEEPING;
    struct term_map map = term_map_begin(begin_file(loading));
    char name[32];

    pair_binary(&map, "id", record->id);
    put_external(pair_key(&map, "spec"), record->sandbox.spec);
    pair_raw(&map, "options", record->sandbox.options);
    pair_u64(&map, "epoch", loading->epoch);
    pair_bool(&map, "pinned", record->sandbox.is_pinned);
    pair_bool(&map, "sleeps", record->sandbox.status != BACKUP_ACTIVE);
    if (has_alarm) {
        pair_u64(&map, "alarm", alarm_ms);
    }
    (void)snprintf(name, sizeof(name), "%zu.sandbox", number);
    return end_file(loading, name);
}

static int write_value(struct loading *loading, size_t number)
{
    struct buf *file = begin_file(loading);
    char name[32];

    TERM_PUT_TUPLE(file, OF_TUPLE(OF_U64(loading->epoch), OF_U64(0)), OF_NEXT);
    put_external(file, buf_bytes(&loading->value));
    (void)snprintf(name, sizeof(name), "%zu.state", number);
    return end_file(loading, name);
}

static int write_sandbox(void *arg, size_t index)
{
    struct loading *loading = (struct loading *)arg;
    struct import *import = &loading->states.import;
    struct returned_timers timers = {.earliest_ms = 0};
    uint64_t now_ms = sys_wall_ms();
    struct backup_state state;
    struct buf options;
    struct bytes policy;
    int rv = backup_states_read(&loading->states, index, &state);

    if (rv != 0) {
        return rv;
    }
    if (term_has(state.record.sandbox.options, "isolation") ||
        enforced_find(&loading->policies, state.record.id, &policy)) {
        import_skip(import, index, "local mode can't isolate it");
        return 0;
    }
    backup_progress(loading->job, "loaded", loading->count++,
                    import->sandboxes);
    rv = import_hold_work(import, true, &state.record, &options);
    rv = rv != 0 ? rv
                 : import_copy_state(import, state.record.id, state.value,
                                     &loading->value);
    if (rv == 0 && !import->drops_timers) {
        rv = timers_return(&loading->value, now_ms);
        rv = rv != 0 ? rv : timers_read(state.timers, now_ms, &timers);
    }
    rv = rv != 0 ? rv
                 : write_record(loading, loading->count, &state.record,
                                timers.earliest_ms);
    buf_close(&options);
    return rv != 0 || state.value.size == 0
               ? rv
               : write_value(loading, loading->count);
}

static int write_config(struct loading *loading)
{
    struct buf *file = begin_file(loading);
    struct term_map map = term_map_begin(file);
    struct term_map values;
    struct config_item item;
    struct cursor items;
    struct bytes table = manifest_table(&loading->states.import.reader.manifest,
                                        "configuration");

    if (table.size == 0) {
        return 0;
    }
    if (!config_is_table(table)) {
        return backup_fail(loading->job, ERR_CORRUPT,
                           "the configuration in the backup is damaged");
    }
    pair_u64(&map, "revision", loading->epoch);
    etf_put_nil(pair_key(&map, "changes"));
    values = pair_map(&map, "items");
    for (items = cursor_of(table); config_item_next(&items, &item);) {
        TERM_PUT_TUPLE(pair_begin(&values), OF_BINARY(item.key),
                       OF_BINARY(item.label));
        TERM_PUT_TUPLE(file, OF_BINARY(item.value), OF_BOOL(item.is_hidden),
                       OF_U64(loading->epoch));
    }
    return end_file(loading, "config");
}

static int write_files(struct loading *loading)
{
    struct import *import = &loading->states.import;
    int rv;

    loading->epoch = import->reader.summary.epoch + 1;
    etf_put_u64(begin_file(loading), loading->epoch + 1);
    rv = end_file(loading, "epoch");
    rv = rv != 0 ? rv : write_config(loading);
    return rv != 0 ? rv : import_each_due(import, write_sandbox, loading);
}

/* --- The directory -------------------------------------------------------- */

static void remove_temporary(struct loading *loading)
{
    const struct dirent *entry;

    rewinddir(loading->dir);
    while ((entry = readdir(loading->dir)) != NULL) {
        (void)unlinkat(dirfd(loading->dir), entry->d_name, 0);
    }
    (void)rmdir(loading->temporary);
}

static int write_directory(struct loading *loading, const char *parent)
{
    int rv;

    (void)snprintf(loading->path, PATH_SIZE, "%s/local", parent);
    (void)snprintf(loading->temporary, PATH_SIZE, "%s/loading-XXXXXX", parent);
    if (access(loading->path, F_OK) == 0) {
        return backup_fail(
            loading->job, ERR_REFUSED,
            "%s exists; give another --dir, or stop its node and move it away",
            loading->path);
    }
    if (sys_make_dirs(parent) != 0 || mkdtemp(loading->temporary) == NULL) {
        return fail(loading);
    }
    loading->dir = opendir(loading->temporary);
    if (loading->dir == NULL) {
        return fail(loading);
    }
    rv = write_files(loading);
    if (rv == 0 && (syncfs(dirfd(loading->dir)) != 0 ||
                    rename(loading->temporary, loading->path) != 0)) {
        rv = fail(loading);
    }
    if (rv != 0) {
        remove_temporary(loading);
    }
    (void)closedir(loading->dir);
    return rv == 0 && sys_sync_dir(parent) != 0 ? fail(loading) : rv;
}

static int load(struct backup_job *job)
{
    struct loading loading = {.job = job};
    struct import *import = &loading.states.import;
    int rv = backup_states_open(&loading.states, job);

    enforced_init(&loading.policies);
    buf_init(&loading.file, FILE_SIZE_MAX);
    buf_init(&loading.value, CHAIN_SINGLE_SIZE_MAX);
    if (rv == 0) {
        import_choose_work(import, true);
        rv = import_select_states(import);
    }
    rv = rv != 0 ? rv
                 : policies_read(&import->reader.manifest, &loading.policies);
    rv = rv != 0 ? rv : write_directory(&loading, job->options->local.dir);
    if (rv == 0) {
        pair_string(&job->result, "backup", import->reader.summary.name.text);
        pair_string(&job->result, "data_dir", job->options->local.dir);
        pair_u64(&job->result, "sandboxes", import->sandboxes);
        pair_u64(&job->result, "erased", import->erased);
        pair_u64(&job->result, "left_out", import->skipped);
    }
    buf_close(&loading.file);
    buf_close(&loading.value);
    enforced_close(&loading.policies);
    backup_states_close(&loading.states);
    return rv;
}

const struct question backup_load_question = {
    .work = load, .name = "load", .is_slow = true};
