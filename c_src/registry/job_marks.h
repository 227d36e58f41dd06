/* SPDX-License-Identifier: Apache-2.0
 * The servers with failed or failing jobs, which their owners mark by the
 * option `job_status` (erl/server/outbox/README.md). The index and the
 * counts follow from the options, and no command depends on them. */
#ifndef QUORATE_REGISTRY_JOB_MARKS_H
#define QUORATE_REGISTRY_JOB_MARKS_H

#include "registry/registry.h"

#define JOB_MARK_KEY "job_status"

enum job_mark { JOB_MARK_NONE, JOB_MARK_FAILING, JOB_MARK_FAILED };

/* In `failed_modules`, while it has servers with failed jobs. Unlike servers.h
 * this covers isolated servers. */
struct failed_module {
    struct bytes name; /* after this structure, the tree's key */
    struct tree_node by_name;
    uint64_t servers; /* with the evicted */
};

enum job_mark job_mark_of(struct bytes options);

/* Returns the part of an id before its first slash; empty if it has none. */
struct bytes job_marks_module(struct bytes id);

/* Returns how many servers of a module have failed jobs. */
uint64_t registry_failed_servers(const struct registry *registry,
                                 struct bytes module);

/* Returns the first marked sandbox of the registry with this id or a later id,
 * or only with a later id; NULL if there is none. */
const struct sandbox *job_marks_find(const struct registry *registry,
                                     struct bytes id, bool is_inclusive);

/* For the other files of this folder. A sandbox's options must not change while
 * it is added. */
void job_marks_init(struct registry *registry);
void job_marks_close(struct registry *registry);
void job_marks_add(struct registry *registry, const struct sandbox *sandbox);
void job_marks_remove(struct registry *registry, const struct sandbox *sandbox);
void job_marks_count_failed(struct registry *registry, struct bytes module,
                            int64_t change);

#endif
