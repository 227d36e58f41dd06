/* SPDX-License-Identifier: Apache-2.0
 * Separate from state_db.c, because it checks only names and sizes. */
#include "base/err.h"
#include "store/state/state_db.h"
#include "store/state/state_wal.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>

enum { PATH_SIZE_MAX = 4096, FILE_COUNT = 2 };

static const struct {
    const char *name;
    off_t size_min;
} files[FILE_COUNT] = {{"state.mdb", 1}, {"state.journal", STATE_WAL_SIZE}};

/* False: the path is too long. */
static bool make_path(const char *dir, const char *name,
                      char path[PATH_SIZE_MAX])
{
    int size = snprintf(path, PATH_SIZE_MAX, "%s/%s", dir, name);

    return size >= 0 && size < PATH_SIZE_MAX;
}

static bool lacks_file(const char *dir, const char *name)
{
    char path[PATH_SIZE_MAX];
    struct stat file;

    return make_path(dir, name, path) && stat(path, &file) != 0 &&
           errno == ENOENT;
}

bool state_db_is_absent(const char *dir)
{
    for (size_t i = 0; i < FILE_COUNT; i++) {
        if (!lacks_file(dir, files[i].name)) {
            return false;
        }
    }
    return true;
}

int state_db_require(const char *dir, struct buf *error)
{
    char path[PATH_SIZE_MAX];

    for (size_t i = 0; i < FILE_COUNT; i++) {
        struct stat file;

        if (!make_path(dir, files[i].name, path)) {
            return ERR_LIMIT;
        }
        if (stat(path, &file) != 0 || file.st_size < files[i].size_min) {
            buf_printf(error,
                       "%s is missing or truncated: acknowledged states may "
                       "have been in it. Restore the whole directory, or see "
                       "docs/operations/troubleshooting.md",
                       path);
            return ERR_CORRUPT;
        }
    }
    return 0;
}
