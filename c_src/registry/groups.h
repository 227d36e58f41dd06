/* SPDX-License-Identifier: Apache-2.0
 * Where the sandboxes of a group run, or are about to move to. A sandbox names
 * its group in its options: #{placement => #{group => Name}}. Those that need
 * a custom resource (custom.h) are a group, too, in which each one counts with
 * its amount. The counts follow from the tables, so a snapshot doesn't have
 * them. */
#ifndef QUORATE_REGISTRY_GROUPS_H
#define QUORATE_REGISTRY_GROUPS_H

#include "registry/registry.h"

struct group_worker {
    struct worker *worker;
    uint64_t count; /* of its sandboxes and of those that move to it */
};

struct group {
    struct bytes name;            /* after this structure; the map's key */
    struct group_worker *workers; /* owned; in no order, and none with 0 */
    uint32_t worker_count;
    uint32_t worker_room;   /* enough for all that its sandboxes can have */
    uint32_t sandbox_count; /* in it, also those without a worker */
};

/* Returns the name of the group in a raw map of options; empty: none. */
struct bytes registry_group_of(struct bytes options);

/* Returns a group until the next change, or NULL: nobody is in it. */
const struct group *registry_group(const struct registry *registry,
                                   struct bytes name);

/* The same for those that need a custom resource. */
const struct group *registry_resource(const struct registry *registry,
                                      struct bytes name);

/* Returns what a worker has of a group, which may be NULL. */
uint64_t group_count(const struct group *group, const struct worker *worker);

/* For the other files of registry/. A sandbox joins the groups of its options
 * before it has a worker, and leaves them after that. ERR_NOMEM. */
[[nodiscard]] int groups_join(struct registry *registry,
                              struct sandbox *sandbox);
void groups_leave(struct registry *registry, struct sandbox *sandbox);
void groups_arrive(struct registry *registry, const struct sandbox *sandbox,
                   struct worker *worker);
void groups_depart(struct registry *registry, const struct sandbox *sandbox,
                   const struct worker *worker);

void groups_close(struct registry *registry);
void registry_check_groups(const struct registry *registry);

#endif
