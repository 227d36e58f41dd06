/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/relocations.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "registry/iterator.h"
#include "registry/owners.h"

static struct relocation *relocation_at(struct list *link)
{
    return LIST_ENTRY(link, struct relocation, link);
}

struct relocation *registry_relocation(const struct registry *registry,
                                       const struct sandbox *sandbox)
{
    if (!sandbox->is_moving) {
        return NULL;
    }
    LIST_FOREACH (link, &registry->relocations) {
        if (relocation_at(link)->sandbox == sandbox) {
            return relocation_at(link);
        }
    }
    ensure_unreachable();
}

/* Gives the reserved room back. */
static void leave_target(struct registry *registry,
                         struct relocation *relocation)
{
    if (relocation->target != NULL) {
        owners_release(registry, relocation->sandbox, relocation->target);
        relocation->target = NULL;
    }
}

int registry_relocate(struct registry *registry, struct sandbox *sandbox,
                      struct worker *target)
{
    struct relocation *relocation;

    ensure(sandbox->worker != NULL);
    ensure(!sandbox->is_moving);
    if (registry->relocation_count >= REGISTRY_RELOCATIONS_MAX) {
        return ERR_LIMIT;
    }
    relocation = mem_alloc(sizeof(*relocation));
    if (relocation == NULL) {
        return ERR_NOMEM;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    relocation->sandbox = sandbox;
    relocation->target = target;
    relocation->is_requested = false;
    if (target != NULL) {
        owners_await(registry, sandbox, target);
    }
    list_append(&registry->relocations, &relocation->link);
    registry->relocation_count++;
    sandbox->is_moving = true;
    return 0;
}

void registry_end_relocation(struct registry *registry, struct sandbox *sandbox)
{
    struct relocation *relocation = registry_relocation(registry, sandbox);

    if (relocation == NULL) {
        return;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    leave_target(registry, relocation);
    list_remove(&relocation->link);
    registry->relocation_count--;
    mem_free(relocation);
    sandbox->is_moving = false;
    sandbox->falls_asleep = false;
}

void registry_pin_sandbox(struct registry *registry, struct sandbox *sandbox,
                          bool is_pinned)
{
    registry_iterator_before_change(registry, &sandbox->item);
    sandbox->is_pinned = is_pinned;
}

void registry_lose_target(struct registry *registry,
                          const struct worker *target)
{
    LIST_FOREACH (link, &registry->relocations) {
        struct relocation *relocation = relocation_at(link);

        if (relocation->target == target) {
            registry_iterator_before_change(registry,
                                            &relocation->sandbox->item);
            leave_target(registry, relocation);
        }
    }
}

void registry_free_relocations(struct registry *registry)
{
    struct list *first;

    while ((first = list_take_first(&registry->relocations)) != NULL) {
        mem_free(relocation_at(first));
    }
    registry->relocation_count = 0;
}

/* Compares the reserved room of a worker with the list. */
static void check_target(const struct registry *registry,
                         const struct worker *worker)
{
    uint64_t cpu = 0;
    uint64_t memory = 0;
    uint32_t count = 0;

    LIST_FOREACH (link, &registry->relocations) {
        const struct relocation *relocation = relocation_at(link);

        if (relocation->target == worker) {
            cpu += relocation->sandbox->need.cpu;
            memory += relocation->sandbox->need.memory;
            count++;
        }
    }
    ensure(cpu == worker->awaited.cpu);
    ensure(memory == worker->awaited.memory);
    ensure(count == worker->awaited_count);
    ensure(count == 0 || worker->lease != 0);
}

void registry_check_relocations(const struct registry *registry)
{
    const struct worker *worker;
    uint32_t count = 0;
    size_t position = 0;

    LIST_FOREACH (link, &registry->relocations) {
        const struct relocation *relocation = relocation_at(link);

        ensure(relocation->sandbox->is_moving);
        ensure(relocation->sandbox->worker != NULL);
        ensure(relocation->sandbox->worker != relocation->target);
        count++;
    }
    ensure(count == registry->relocation_count);
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        check_target(registry, worker);
    }
}
