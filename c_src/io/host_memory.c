/* SPDX-License-Identifier: Apache-2.0 */
#include "io/host_memory.h"

#include "base/numbers.h"
#include "io/sys.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FILE_SIZE_MAX = 16 * 1024, NAMES_MAX = 3, KIB = 1024 };

/* The names in one version of the interface. */
struct interface {
    const char *mount;
    const char *controllers; /* in /proc/self/cgroup, before the path */
    const char *limits[NAMES_MAX];
    const char *usage;
    const char *kernel; /* its part of the usage, if that counts as a cache */
    const char *caches[NAMES_MAX]; /* lines of memory.stat */
};

/* Above `memory.high` the kernel throttles the group. Version 1 doesn't tell
 * which part of the kernel's memory is a cache. */
static const struct interface interfaces[] = {
    {.mount = "/sys/fs/cgroup",
     .controllers = "::",
     .limits = {"memory.max", "memory.high"},
     .usage = "memory.current",
     .caches = {"\ninactive_file ", "\nactive_file ", "\nslab_reclaimable "}},
    {.mount = "/sys/fs/cgroup/memory",
     .controllers = ":memory:",
     .limits = {"memory.limit_in_bytes"},
     .usage = "memory.usage_in_bytes",
     .kernel = "memory.kmem.usage_in_bytes",
     .caches = {"\ntotal_inactive_file ", "\ntotal_active_file "}},
};

/* A file that can't be read is empty. */
static void read_text(const char *dir, const char *name,
                      char ret_text[FILE_SIZE_MAX])
{
    char path[PATH_MAX];
    struct buf content;

    ret_text[0] = '\0';
    buf_init(&content, 0);
    if (snprintf(path, sizeof(path), "%s/%s", dir, name) < PATH_MAX &&
        sys_read_file(path, FILE_SIZE_MAX - 1, &content) == 0 &&
        content.size > 0) {
        memcpy(ret_text, content.data, content.size);
        ret_text[content.size] = '\0';
    }
    buf_close(&content);
}

/* 0 if the file is missing, or has the word "max". */
static uint64_t read_number(const char *dir, const char *name)
{
    char text[FILE_SIZE_MAX];

    read_text(dir, name, text);
    return strtoull(text, NULL, 10);
}

static uint64_t number_after(const char *text, const char *key)
{
    const char *found = strstr(text, key);

    return found == NULL ? 0 : strtoull(found + strlen(key), NULL, 10);
}

static uint64_t read_used(const struct interface *interface, const char *dir)
{
    uint64_t used = read_number(dir, interface->usage);
    char text[FILE_SIZE_MAX];

    if (interface->kernel != NULL) {
        used = u64_minus(used, read_number(dir, interface->kernel));
    }
    read_text(dir, "memory.stat", text);
    for (size_t i = 0; i < NAMES_MAX && interface->caches[i] != NULL; i++) {
        used = u64_minus(used, number_after(text, interface->caches[i]));
    }
    return used;
}

static void lower_to_group(const struct interface *interface, const char *dir,
                           struct host_memory *memory)
{
    for (size_t i = 0; i < NAMES_MAX && interface->limits[i] != NULL; i++) {
        uint64_t limit = read_number(dir, interface->limits[i]);

        if (limit > 0 && (memory->limit == 0 || limit < memory->limit)) {
            memory->limit = limit;
            memory->available = u64_minus(limit, read_used(interface, dir));
        }
    }
}

/* Any group above the process may set a limit. In a container the path may be
 * the one outside, and then only the last directory exists: the mount. */
static void lower_to_groups(const struct interface *interface, const char *root,
                            const char *groups, struct host_memory *memory)
{
    const char *path = strstr(groups, interface->controllers);
    size_t mount_size = strlen(root) + strlen(interface->mount);
    char dir[PATH_MAX];
    char *end;

    if (path == NULL) {
        return;
    }
    path += strlen(interface->controllers);
    if (snprintf(dir, sizeof(dir), "%s%s%.*s", root, interface->mount,
                 (int)strcspn(path, "\n"), path) >= PATH_MAX) {
        return;
    }
    lower_to_group(interface, dir, memory);
    while ((end = strrchr(dir + mount_size, '/')) != NULL) {
        *end = '\0';
        lower_to_group(interface, dir, memory);
    }
}

struct host_memory host_memory_read(const char *root)
{
    struct host_memory memory;
    char text[FILE_SIZE_MAX];

    read_text(root, "proc/meminfo", text);
    memory.limit = number_after(text, "MemTotal:") * KIB;
    memory.available = strstr(text, "MemAvailable:") == NULL
                           ? memory.limit
                           : number_after(text, "MemAvailable:") * KIB;
    read_text(root, "proc/self/cgroup", text);
    for (size_t i = 0; i < sizeof(interfaces) / sizeof(interfaces[0]); i++) {
        lower_to_groups(&interfaces[i], root, text, &memory);
    }
    return memory;
}
