/* SPDX-License-Identifier: Apache-2.0 */
#include "keeper/plan.h"

#include <stdlib.h>
#include <string.h>

static bool read_number(const char *text, uint64_t *ret_value)
{
    char *end;

    *ret_value = strtoull(text, &end, 10);
    return *end == '\0' && *ret_value > 0 && *ret_value <= INT32_MAX;
}

static bool add_path(struct plan *plan, const char *path, enum grant grant)
{
    if (plan->path_count == PLAN_PATHS_MAX || path[0] != '/') {
        return false;
    }
    plan->paths[plan->path_count].path = path;
    plan->paths[plan->path_count].grant = grant;
    plan->path_count++;
    return true;
}

static bool read_option(struct plan *plan, const char *name, char *value)
{
    if (strcmp(name, "--expect") == 0) {
        return add_path(plan, value, GRANT_NONE);
    }
    if (strcmp(name, "--list") == 0) {
        return add_path(plan, value, GRANT_LIST);
    }
    if (strcmp(name, "--read") == 0) {
        return add_path(plan, value, GRANT_READ);
    }
    if (strcmp(name, "--run") == 0) {
        return add_path(plan, value, GRANT_RUN);
    }
    if (strcmp(name, "--worker") == 0) {
        return read_number(value, &plan->worker);
    }
    if (strcmp(name, "--memory") == 0) {
        return read_number(value, &plan->memory_mib);
    }
    if (strcmp(name, "--cpu") == 0) {
        return read_number(value, &plan->cpu_millicores);
    }
    if (strcmp(name, "--priority") == 0) {
        plan->is_low_priority = strcmp(value, "low") == 0;
        return plan->is_low_priority || strcmp(value, "normal") == 0;
    }
    if (strcmp(name, "--bubblewrap") == 0) {
        plan->bubblewrap = value;
    } else if (strcmp(name, "--mount") == 0 &&
               plan->mount_count < PLAN_MOUNTS_MAX) {
        plan->mounts[plan->mount_count++] = value;
    } else if (strcmp(name, "--cgroup") == 0 &&
               plan->cgroup_count < PLAN_CGROUPS_MAX) {
        plan->cgroups[plan->cgroup_count++] = value;
    } else if (strcmp(name, "--env") == 0 &&
               plan->environment_count < PLAN_ENVIRONMENT_MAX) {
        plan->environment[plan->environment_count++] = value;
    } else {
        return false;
    }
    return true;
}

const char *plan_read(struct plan *plan, char **arguments)
{
    char **next = arguments;

    plan->arguments = arguments;
    for (; next[0] != NULL && strcmp(next[0], "--") != 0; next += 2) {
        if (next[1] == NULL || !read_option(plan, next[0], next[1])) {
            return next[0];
        }
    }
    if (next[0] == NULL || next[1] == NULL) {
        return "--";
    }
    plan->command = next + 1;
    if (plan->worker == 0) {
        return "--worker";
    }
    return plan->memory_mib == 0 ? "--memory" : NULL;
}

bool plan_grants(const struct plan *plan, const char *path, enum grant least)
{
    for (size_t i = 0; i < plan->path_count; i++) {
        size_t size = strlen(plan->paths[i].path);

        if (plan->paths[i].grant >= least &&
            strncmp(path, plan->paths[i].path, size) == 0 &&
            (path[size] == '\0' || path[size] == '/')) {
            return true;
        }
    }
    return false;
}

bool plan_expects(const struct plan *plan, const char *path)
{
    for (size_t i = 0; i < plan->path_count; i++) {
        if (strcmp(path, plan->paths[i].path) == 0) {
            return true;
        }
    }
    return false;
}
