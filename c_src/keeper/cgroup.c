/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/cgroup.h"

#include "keeper/report.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define PREFIX "quorate-keeper-"

enum { PERIOD_US = 100000, TEXT_SIZE = 64 };

/* A keeper that was killed has left its empty group. */
static void remove_abandoned(const char *parent)
{
    DIR *directory = opendir(parent);
    const struct dirent *entry;

    if (directory == NULL) {
        return;
    }
    while ((entry = readdir(directory)) != NULL) {
        long keeper = strncmp(entry->d_name, PREFIX, strlen(PREFIX)) == 0
                          ? strtol(entry->d_name + strlen(PREFIX), NULL, 10)
                          : 0;

        if (keeper > 0 && (keeper == getpid() ||
                           (kill((pid_t)keeper, 0) != 0 && errno == ESRCH))) {
            unlinkat(dirfd(directory), entry->d_name, AT_REMOVEDIR);
        }
    }
    closedir(directory);
}

/* Writes a limit, unless the group lacks that file. */
static bool set(const char *group, const char *name, const char *text,
                unsigned *found, unsigned controller)
{
    if (write_setting(group, name, text)) {
        *found |= controller;
        return true;
    }
    return errno == ENOENT || report_failure("cgroup file", name);
}

static bool limit_memory(const char *group, const struct plan *plan,
                         unsigned *found)
{
    char bytes[TEXT_SIZE];

    snprintf(bytes, sizeof(bytes), "%" PRIu64, plan->memory_mib << 20);
    return set(group, "memory.max", bytes, found, CGROUP_MEMORY) &&
           set(group, "memory.swap.max", "0", found, 0) &&
           set(group, "memory.limit_in_bytes", bytes, found, CGROUP_MEMORY) &&
           set(group, "memory.memsw.limit_in_bytes", bytes, found, 0);
}

static bool limit_cpu(const char *group, const struct plan *plan,
                      unsigned *found)
{
    uint64_t quota_us = plan->cpu_millicores * PERIOD_US / 1000;
    char quota[TEXT_SIZE];
    char period[TEXT_SIZE];
    char both[TEXT_SIZE];

    snprintf(quota, sizeof(quota), "%" PRIu64, quota_us);
    snprintf(period, sizeof(period), "%d", PERIOD_US);
    snprintf(both, sizeof(both), "%" PRIu64 " %d", quota_us, PERIOD_US);
    /* In a group of its own the machine's nice value has no effect. */
    if (plan->is_low_priority && !(set(group, "cpu.weight", "1", found, 0) &&
                                   set(group, "cpu.shares", "10", found, 0))) {
        return false;
    }
    return quota_us == 0 ||
           (set(group, "cpu.max", both, found, CGROUP_CPU) &&
            set(group, "cpu.cfs_period_us", period, found, 0) &&
            set(group, "cpu.cfs_quota_us", quota, found, CGROUP_CPU));
}

static bool create(struct cgroups *groups, const struct plan *plan,
                   const char *parent)
{
    char *group = groups->paths[groups->count];

    remove_abandoned(parent);
    /* Version 1 has no such file, and a controller may not be delegated. */
    (void)write_setting(parent, "cgroup.subtree_control", "+memory");
    (void)write_setting(parent, "cgroup.subtree_control", "+cpu");
    snprintf(group, PATH_MAX, "%s/" PREFIX "%d", parent, (int)getpid());
    if (mkdir(group, 0755) != 0) {
        return report_failure("create a cgroup in", parent);
    }
    groups->count++;
    return limit_memory(group, plan, &groups->limits) &&
           limit_cpu(group, plan, &groups->limits);
}

bool cgroups_create(struct cgroups *groups, const struct plan *plan)
{
    for (size_t i = 0; i < plan->cgroup_count; i++) {
        if (!create(groups, plan, plan->cgroups[i])) {
            return false;
        }
    }
    if (plan->cpu_millicores > 0 && (groups->limits & CGROUP_CPU) == 0) {
        errno = ENOTSUP;
        return report_failure("a CPU quota needs a delegated cgroup with the "
                              "controller cpu, in the setting isolation",
                              "");
    }
    return true;
}

bool cgroups_enter(const struct cgroups *groups)
{
    for (size_t i = 0; i < groups->count; i++) {
        if (!write_setting(groups->paths[i], "cgroup.procs", "0")) {
            return false;
        }
    }
    return true;
}

void cgroups_remove(struct cgroups *groups)
{
    while (groups->count > 0) {
        rmdir(groups->paths[--groups->count]);
    }
}
