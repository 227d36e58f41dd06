/* SPDX-License-Identifier: Apache-2.0
 * `quorate log inspect` and `quorate log verify`: read the log of a data
 * directory that no member uses, without changing it. Valid records before a
 * damaged one are shown, too. */
#include "base/err.h"
#include "cli/commands/local.h"
#include "cli/output/log_show.h"
#include "io/sys.h"
#include "store/snapshot/snapshot_reader.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {

    ROWS_DEFAULT = 100
};

/* Finds the snapshot that the log continues, if any. `is_deep`: checks all of
 * it. */
static int read_snapshot(struct wal_walk *walk, bool is_deep)
{
    struct snapshot_reader reader;
    struct bytes data;
    uint64_t index;
    int rv = snapshot_newest(walk->dir, UINT64_MAX, &index);

    walk->is_cover_known = rv == 0;
    if (rv != 0 || index == 0) {
        return rv;
    }
    snapshot_reader_init(&reader);
    rv = snapshot_reader_open(&reader, walk->dir_fd, walk->dir, index,
                              walk->error);
    if (rv != 0) {
        return rv;
    }
    while (rv == 0 && is_deep) {
        rv = snapshot_reader_next(&reader, &data);
    }
    if (rv == ERR_CORRUPT) {
        snapshot_reader_tell(&reader, walk->dir, walk->error);
    }
    walk->covered = index;
    snapshot_reader_close(&reader);
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

static int walk_log(struct log_show *show, struct wal_walk *walk)
{
    struct wal_visitor visitor = {
        .file = log_show_file, .record = log_show_record, .arg = show};
    int rv;

    walk->dir_fd = open(walk->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (walk->dir_fd < 0) {
        buf_printf(walk->error, "cannot open %s: %s", walk->dir,
                   strerror(errno));
        return ERR_IO;
    }
    rv = read_snapshot(walk, show->limit == 0);
    if (rv == 0) {
        rv = wal_walk(walk, &visitor);
    }
    (void)close(walk->dir_fd); /* only used for reading */
    if (rv == 0 && walk->first_number == 0) {
        buf_printf(walk->error,
                   "there is no log in %s; give the data "
                   "directory of a member",
                   walk->dir);
        return ERR_NOT_FOUND;
    }
    if (rv == 0 && show->bad_index != 0) {
        buf_printf(walk->error,
                   "%s: entry %llu is intact, but its format is unknown to "
                   "this release; use the release that wrote it",
                   walk->dir, (unsigned long long)show->bad_index);
        return ERR_UNSUPPORTED;
    }
    if (rv != 0 && walk->error->size == 0) {
        buf_printf(walk->error, "cannot read the log in %s: %s", walk->dir,
                   err_text(rv));
    }
    return rv;
}

static int run_locked(const struct options *options, bool is_verify,
                      struct buf *error)
{
    uint32_t limit =
        options->local.limit == 0 ? ROWS_DEFAULT : options->local.limit;
    struct wal_walk walk = {.dir = options->local.words[0], .error = error};
    struct log_show show;
    int shown = 0;
    int rv;

    log_show_init(&show, options->output, options->local.from,
                  is_verify ? 0 : limit);
    rv = walk_log(&show, &walk);
    if (rv == 0 || rv == ERR_CORRUPT || rv == ERR_UNSUPPORTED) {
        shown = log_show_print(&show, &walk, buf_bytes(error));
    }
    if (rv == 0 && shown != 0 && shown != ERR_IO) {
        buf_printf(error, "cannot show the log: %s; give a smaller --limit",
                   err_text(shown));
    }
    if (rv == 0 && shown == 0 && is_verify &&
        options->output == OPTIONS_TABLE) {
        (void)printf("\n"
                     "the log is intact\n");
    }
    log_show_close(&show);
    return rv != 0 ? rv : shown;
}

static int run(const struct options *options, bool is_verify)
{
    struct sys_lock lock = {.fd = -1};
    struct buf error;
    int rv;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = sys_lock_dir_to_read(options->local.words[0], &lock, &error);
    if (rv == 0) {
        rv = run_locked(options, is_verify, &error);
        sys_unlock_dir(&lock);
    }
    return local_end(rv, &error);
}

int log_inspect_run(const struct options *options)
{
    return run(options, false);
}

int log_verify_run(const struct options *options)
{
    return run(options, true);
}
