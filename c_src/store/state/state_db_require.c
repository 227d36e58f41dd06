/* SPDX-License-Identifier: Apache-2.0
 * Separate from state_db.c, because it checks only names and sizes. */
#include "base/err.h"
#include "store/state/state_db.h"
#include "store/state/state_wal.h"

#include <stdio.h>
#include <sys/stat.h>

enum { PATH_SIZE_MAX = 4096 };

int state_db_require(const char *dir, struct buf *error)
{
    static const struct {
        const char *name;
        off_t size_min;
    } files[] = {{"state.mdb", 1}, {"state.journal", STATE_WAL_SIZE}};
    char path[PATH_SIZE_MAX];

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        struct stat file;
        int size = snprintf(path, sizeof(path), "%s/%s", dir, files[i].name);

        if (size < 0 || (size_t)size >= sizeof(path)) {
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
