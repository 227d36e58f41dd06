/* SPDX-License-Identifier: Apache-2.0 */
#include "store/volatile_disk.h"

#include "store/file.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_SIZE_MAX = 2 * PATH_MAX + 64 };

static bool is_below(const char *path, const char *dir)
{
    size_t size = strcmp(dir, "/") == 0 ? 0 : strlen(dir);

    return strncmp(path, dir, size) == 0 &&
           (path[size] == '/' || path[size] == '\0');
}

/* A line begins with ID PARENT DEVICE ROOT MOUNT_POINT. The deepest mount point
 * counts, and of equal ones the last. */
bool volatile_disk_is_empty_dir(FILE *mounts, const char *path)
{
    char line[LINE_SIZE_MAX];
    size_t deepest = 0;
    bool is_empty_dir = false;

    while (fgets(line, sizeof(line), mounts) != NULL) {
        char *rest = line;
        const char *root = NULL;
        const char *point;

        for (int field = 0; field < 4; field++) {
            root = strsep(&rest, " ");
        }
        point = strsep(&rest, " ");
        if (root != NULL && point != NULL && is_below(path, point) &&
            strlen(point) >= deepest) {
            deepest = strlen(point);
            is_empty_dir = strstr(root, "kubernetes.io~empty-dir") != NULL;
        }
    }
    return is_empty_dir;
}

bool volatile_disk_has(const char *dir)
{
    static const uint32_t types[] = {0x794c7630 /* overlayfs */,
                                     0x01021994 /* tmpfs */,
                                     0x858458f6 /* ramfs */, 0 /* the end */};
    char path[PATH_MAX];
    FILE *mounts;
    bool is_volatile;

    if (file_system_is_one_of(dir, types)) {
        return true;
    }
    if (realpath(dir, path) == NULL) {
        return false;
    }
    mounts = fopen("/proc/self/mountinfo", "re");
    if (mounts == NULL) {
        return false;
    }
    is_volatile = volatile_disk_is_empty_dir(mounts, path);
    (void)fclose(mounts); /* only used for reading */
    return is_volatile;
}
