/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/owners.h"

#include "base/ensure.h"
#include "registry/groups.h"
#include "registry/releases.h"

#include <stdckdint.h>

void registry_worker_changed(struct registry *registry, struct worker *worker)
{
    if (list_is_empty(&worker->changed_link)) {
        list_append(&registry->changed, &worker->changed_link);
    }
}

struct worker *registry_take_changed(struct registry *registry)
{
    struct list *first = list_take_first(&registry->changed);

    return first == NULL ? NULL
                         : LIST_ENTRY(first, struct worker, changed_link);
}

static void add(struct resources *sum, const struct resources *need)
{
    bool overflows = ckd_add(&sum->cpu, sum->cpu, need->cpu) ||
                     ckd_add(&sum->memory, sum->memory, need->memory);

    ensure(!overflows);
}

static void subtract(struct resources *sum, const struct resources *need)
{
    sum->cpu -= need->cpu;
    sum->memory -= need->memory;
}

void owners_add(struct registry *registry, const struct sandbox *sandbox)
{
    struct worker *owner = sandbox->worker;

    add(&owner->committed, &sandbox->need);
    owner->sandbox_count++;
    releases_count_owner(registry, sandbox, true);
    groups_arrive(registry, sandbox, owner);
    registry_worker_changed(registry, owner);
}

void owners_subtract(struct registry *registry, const struct sandbox *sandbox)
{
    struct worker *owner = sandbox->worker;

    ensure(owner->sandbox_count > 0);
    subtract(&owner->committed, &sandbox->need);
    owner->sandbox_count--;
    releases_count_owner(registry, sandbox, false);
    groups_depart(registry, sandbox, owner);
    registry_worker_changed(registry, owner);
}

void owners_await(struct registry *registry, const struct sandbox *sandbox,
                  struct worker *target)
{
    add(&target->awaited, &sandbox->need);
    target->awaited_count++;
    groups_arrive(registry, sandbox, target);
    registry_worker_changed(registry, target);
}

void owners_release(struct registry *registry, const struct sandbox *sandbox,
                    struct worker *target)
{
    ensure(target->awaited_count > 0);
    subtract(&target->awaited, &sandbox->need);
    target->awaited_count--;
    groups_depart(registry, sandbox, target);
    registry_worker_changed(registry, target);
}
