/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/lmdb_version.h"

#include "store/file.h"

#include <fcntl.h>
#include <lmdb.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define META_MAGIC 0xbeefc0deU

enum { PAGE_IS_META = 8 };

/* What follows the numbers at the beginning of a file: the page's number, and
 * since LMDB 1.0 that of a transaction. */
struct meta_head {
    uint16_t unused;
    uint16_t flags;
    uint32_t bounds;
    uint32_t magic;
};

int lmdb_version(void)
{
    int major = 0;
    int minor = 0;
    int patch = 0;

    (void)mdb_version(&major, &minor, &patch);
    return MDB_VERINT(major, minor, patch);
}

void lmdb_version_text(char ret_text[LMDB_VERSION_SIZE_MAX])
{
    unsigned version = (unsigned)lmdb_version();

    (void)snprintf(ret_text, LMDB_VERSION_SIZE_MAX, "%u.%u.%u", version >> 24,
                   (version >> 16) & 0xff, version & 0xffff);
}

static bool has_meta_at(const char *path, size_t offset)
{
    struct meta_head head;
    uint8_t bytes[sizeof(head)];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int rv;

    if (fd < 0) {
        return false;
    }
    rv = file_read_at(fd, bytes, sizeof(bytes), offset);
    if (close(fd) != 0 || rv != 0) {
        return false;
    }
    memcpy(&head, bytes, sizeof(head));
    return head.flags == PAGE_IS_META && head.magic == META_MAGIC;
}

bool lmdb_has_other_format(const char *path, struct buf *error)
{
    /* The development branch of 1.0 has the number 0.9.90. */
    bool runs_old = lmdb_version() < MDB_VERINT(0, 9, 90);
    const char *other = runs_old ? "1.0" : "0.9";

    if (!has_meta_at(path, (runs_old ? 2 : 1) * sizeof(size_t))) {
        return false;
    }
    if (error != NULL) {
        char version[LMDB_VERSION_SIZE_MAX];

        lmdb_version_text(version);
        buf_printf(error,
                   "%s has the format of LMDB %s, which this program's LMDB %s "
                   "can't read. Keep the file, and run a program with LMDB %s; "
                   "see docs/operations/troubleshooting.md",
                   path, other, version, other);
    }
    return true;
}
