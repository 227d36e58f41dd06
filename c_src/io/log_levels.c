/* SPDX-License-Identifier: Apache-2.0 */
#include "io/log_levels.h"

#include "base/err.h"

#include <stdatomic.h>
#include <string.h>

/* The source folders with log lines; docs/reference/log-events.md describes
 * them. */
static const char *const parts[] = {
    "audit",    "calls",      "configuration", "consensus", "eviction",
    "io",       "links",      "membership",    "memory",    "monitoring",
    "node",     "partitions", "releases",      "sandboxes", "scheduling",
    "security", "tracing",    "workers",
};

enum { PARTS = sizeof(parts) / sizeof(parts[0]) };

static _Atomic int general = LOG_INFO;
static _Atomic int own[PARTS]; /* the level + 1; 0: none */
static _Atomic bool has_own;   /* a quick check for the usual case */

static const char *const level_names[] = {
    [LOG_ERROR] = "error",
    [LOG_WARN] = "warn",
    [LOG_INFO] = "info",
    [LOG_DEBUG] = "debug",
};

const char *log_level_name(enum log_level level)
{
    return level_names[level];
}

int log_level_of(struct bytes name)
{
    for (int i = 0; i < LOG_LEVELS; i++) {
        if (bytes_is(name, level_names[i])) {
            return i;
        }
    }
    return LOG_LEVEL_UNKNOWN;
}

/* The part of "c_src/node/links/part.c" is "links". */
static struct bytes folder_of(const char *file)
{
    const char *end = strrchr(file, '/');
    const char *begin = end;

    if (end == NULL) {
        return bytes_of(NULL, 0);
    }
    while (begin > file && begin[-1] != '/') {
        begin--;
    }
    return bytes_of(begin, (size_t)(end - begin));
}

static size_t find(struct bytes part)
{
    size_t i = 0;

    while (i < PARTS && !bytes_is(part, parts[i])) {
        i++;
    }
    return i;
}

/* The events of node/states/ and its folders belong to the part `sandboxes`,
 * and those of the audit log and the ownership journal to `audit`. */
static struct bytes part_of(const char *file)
{
    struct bytes folder = folder_of(file);

    if (bytes_is(folder, "audit_log") || bytes_is(folder, "journal")) {
        return bytes_of_string("audit");
    }
    return strstr(file, "node/states/") != NULL ? bytes_of_string("sandboxes")
                                                : folder;
}

bool log_levels_want(enum log_level level, const char *file)
{
    int wanted = atomic_load_explicit(&general, memory_order_relaxed);

    if (atomic_load_explicit(&has_own, memory_order_relaxed)) {
        size_t part = find(part_of(file));
        int level_own = part < PARTS ? atomic_load(&own[part]) : 0;

        wanted = level_own > 0 ? level_own - 1 : wanted;
    }
    return (int)level <= wanted;
}

enum log_level log_levels_general(void)
{
    return (enum log_level)atomic_load(&general);
}

const char *log_levels_part(size_t i, int *ret_level)
{
    if (i >= PARTS) {
        return NULL;
    }
    *ret_level = atomic_load(&own[i]) - 1;
    return parts[i];
}

int log_levels_set_part(struct bytes part, int level)
{
    size_t i = find(part);
    bool is_any = false;

    if (i == PARTS) {
        return ERR_NOT_FOUND;
    }
    atomic_store(&own[i], level + 1);
    for (i = 0; i < PARTS; i++) {
        is_any = is_any || atomic_load(&own[i]) > 0;
    }
    atomic_store(&has_own, is_any);
    return 0;
}

void log_set_level(enum log_level level)
{
    atomic_store(&general, (int)level);
    for (size_t i = 0; i < PARTS; i++) {
        atomic_store(&own[i], 0);
    }
    atomic_store(&has_own, false);
}
