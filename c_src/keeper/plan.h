/* SPDX-License-Identifier: Apache-2.0
 * What the worker asks of the keeper: its command line
 * (keeper/README.md). */
#ifndef QUORATE_KEEPER_PLAN_H
#define QUORATE_KEEPER_PLAN_H

#include <stddef.h>
#include <stdint.h>

enum {
    PLAN_PATHS_MAX = 8192,
    PLAN_MOUNTS_MAX = 2048,
    PLAN_CGROUPS_MAX = 4,
    PLAN_ENVIRONMENT_MAX = 32,
};

enum grant {
    GRANT_NONE, /* but listing this directory is no violation */
    GRANT_LIST, /* the names in a directory and below it */
    GRANT_READ,
    GRANT_RUN, /* read and execute */
};

/* All strings belong to the command line. */
struct plan {
    char **arguments; /* all of them, without the program's name */
    char **command;   /* those after "--" */
    struct {
        const char *path; /* absolute, without links */
        enum grant grant;
    } paths[PLAN_PATHS_MAX];
    size_t path_count;
    char *mounts[PLAN_MOUNTS_MAX]; /* what bubblewrap shows */
    size_t mount_count;
    const char *cgroups[PLAN_CGROUPS_MAX]; /* delegated directories */
    size_t cgroup_count;
    char *environment[PLAN_ENVIRONMENT_MAX + 1]; /* ends with NULL */
    size_t environment_count;
    char *bubblewrap; /* its program; NULL: no namespaces */
    uint64_t worker;  /* its process id */
    uint64_t memory_mib;
    uint64_t cpu_millicores; /* 0: no quota */
    bool is_low_priority;
};

/* Fills a zeroed plan. Returns NULL, or the argument that is wrong. */
const char *plan_read(struct plan *plan, char **arguments);

/* Returns whether a path without links has a grant of at least this kind. */
bool plan_grants(const struct plan *plan, const char *path, enum grant least);

/* Returns whether the plan names exactly this path, with any grant. */
bool plan_expects(const struct plan *plan, const char *path);

#endif
