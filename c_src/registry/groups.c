/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/groups.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "registry/custom.h"
#include "registry/relocations.h"

enum {
    WORKERS_EACH = 2, /* a sandbox that moves has an owner and a target */
    SHARES_MAX = 1 + CUSTOM_KINDS_MAX,
};

/* With how much a sandbox counts in one of its groups. */
struct share {
    struct bytes name;
    uint32_t amount;
    bool is_resource;
};

struct bytes registry_group_of(struct bytes options)
{
    struct bytes value;

    return term_find(options, "placement", &value) &&
                   term_find(value, "group", &value)
               ? term_text(value)
               : bytes_of(NULL, 0);
}

const struct group *registry_group(const struct registry *registry,
                                   struct bytes name)
{
    return map_get(&registry->groups, name);
}

const struct group *registry_resource(const struct registry *registry,
                                      struct bytes name)
{
    return map_get(&registry->resources, name);
}

static size_t shares_in(struct bytes options, struct share shares[SHARES_MAX])
{
    const struct custom_needs needs = custom_of_options(options);
    struct bytes name = registry_group_of(options);
    size_t count;

    for (count = 0; count < needs.count; count++) {
        shares[count] = (struct share){.name = needs.names[count],
                                       .amount = needs.amounts[count],
                                       .is_resource = true};
    }
    if (name.size > 0) {
        shares[count++] = (struct share){.name = name, .amount = 1};
    }
    return count;
}

static size_t shares_of(const struct sandbox *sandbox,
                        struct share shares[SHARES_MAX])
{
    return sandbox->has_group ? shares_in(sandbox->options, shares) : 0;
}

static struct map *map_of(struct registry *registry, const struct share *share)
{
    return share->is_resource ? &registry->resources : &registry->groups;
}

static struct group *group_of(const struct registry *registry,
                              const struct share *share)
{
    struct group *group =
        map_get(share->is_resource ? &registry->resources : &registry->groups,
                share->name);

    ensure(group != NULL);
    return group;
}

static void free_group(struct group *group)
{
    if (group != NULL) {
        mem_free(group->workers);
        mem_free(group);
    }
}

static struct group *new_group(struct map *groups, struct bytes name)
{
    struct group *group = mem_alloc(sizeof(*group) + name.size);

    if (group == NULL) {
        return NULL;
    }
    memcpy(group + 1, name.data, name.size);
    group->name = bytes_of(group + 1, name.size);
    if (map_put(groups, group->name, group) != 0) {
        free_group(group);
        return NULL;
    }
    return group;
}

static void drop_if_empty(struct map *groups, struct group *group)
{
    if (group->sandbox_count == 0) {
        ensure(group->worker_count == 0);
        ensure(map_remove(groups, group->name) == group);
        free_group(group);
    }
}

/* Makes room for the workers of one more sandbox, so that arrivals need no
 * memory. */
static int make_room(struct group *group)
{
    uint32_t needed = WORKERS_EACH * (group->sandbox_count + 1);
    struct group_worker *longer;

    if (needed > REGISTRY_WORKERS_MAX) {
        needed = REGISTRY_WORKERS_MAX;
    }
    if (needed <= group->worker_room) {
        return 0;
    }
    needed = group->worker_room == 0 ? needed : 2 * needed;
    longer = mem_realloc(group->workers, needed * sizeof(*longer));
    if (longer == NULL) {
        return ERR_NOMEM;
    }
    group->workers = longer;
    group->worker_room = needed;
    return 0;
}

static int join(struct map *groups, struct bytes name)
{
    struct group *group = map_get(groups, name);
    int rv;

    group = group == NULL ? new_group(groups, name) : group;
    if (group == NULL) {
        return ERR_NOMEM;
    }
    rv = make_room(group);
    group->sandbox_count += rv == 0;
    drop_if_empty(groups, group);
    return rv;
}

static void leave(struct registry *registry, const struct share *shares,
                  size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct group *group = group_of(registry, &shares[i]);

        ensure(group->sandbox_count > 0);
        group->sandbox_count--;
        drop_if_empty(map_of(registry, &shares[i]), group);
    }
}

int groups_join(struct registry *registry, struct sandbox *sandbox)
{
    struct share shares[SHARES_MAX];
    size_t count = shares_in(sandbox->options, shares);

    sandbox->has_group = false;
    for (size_t i = 0; i < count; i++) {
        int rv = join(map_of(registry, &shares[i]), shares[i].name);

        if (rv != 0) {
            leave(registry, shares, i);
            return rv;
        }
    }
    sandbox->has_group = count > 0;
    return 0;
}

void groups_leave(struct registry *registry, struct sandbox *sandbox)
{
    struct share shares[SHARES_MAX];
    size_t count = shares_of(sandbox, shares);

    leave(registry, shares, count);
    sandbox->has_group = false;
}

/* Returns its place in the list; the number of workers: it has none. */
static uint32_t place_of(const struct group *group, const struct worker *worker)
{
    uint32_t i = 0;

    while (i < group->worker_count && group->workers[i].worker != worker) {
        i++;
    }
    return i;
}

uint64_t group_count(const struct group *group, const struct worker *worker)
{
    uint32_t place;

    if (group == NULL) {
        return 0;
    }
    place = place_of(group, worker);
    return place < group->worker_count ? group->workers[place].count : 0;
}

void groups_arrive(struct registry *registry, const struct sandbox *sandbox,
                   struct worker *worker)
{
    struct share shares[SHARES_MAX];
    size_t count = shares_of(sandbox, shares);

    for (size_t i = 0; i < count; i++) {
        struct group *group = group_of(registry, &shares[i]);
        uint32_t place = place_of(group, worker);

        if (place == group->worker_count) {
            ensure(place < group->worker_room);
            group->workers[place] = (struct group_worker){.worker = worker};
            group->worker_count++;
        }
        group->workers[place].count += shares[i].amount;
    }
}

void groups_depart(struct registry *registry, const struct sandbox *sandbox,
                   const struct worker *worker)
{
    struct share shares[SHARES_MAX];
    size_t count = shares_of(sandbox, shares);

    for (size_t i = 0; i < count; i++) {
        struct group *group = group_of(registry, &shares[i]);
        uint32_t place = place_of(group, worker);

        ensure(place < group->worker_count);
        group->workers[place].count -= shares[i].amount;
        if (group->workers[place].count == 0) {
            group->workers[place] = group->workers[--group->worker_count];
        }
    }
}

static void close_map(struct map *groups)
{
    struct group *group;
    size_t position = 0;

    while ((group = map_next(groups, &position)) != NULL) {
        free_group(group);
    }
    map_close(groups);
}

void groups_close(struct registry *registry)
{
    close_map(&registry->groups);
    close_map(&registry->resources);
}

/* --- Checks --------------------------------------------------------------- */

struct sums {
    uint64_t members;
    uint64_t amounts;
};

static void add_sandbox(const struct registry *registry,
                        const struct sandbox *sandbox, struct sums *sums)
{
    const struct relocation *move = registry_relocation(registry, sandbox);
    const struct worker *const places[WORKERS_EACH] = {
        sandbox->worker, move == NULL ? NULL : move->target};
    struct share shares[SHARES_MAX] = {0};
    size_t count = shares_in(sandbox->options, shares);

    ensure(sandbox->has_group == (count > 0));
    sums->members += count;
    for (size_t i = 0; i < count; i++) {
        const struct group *group = group_of(registry, &shares[i]);

        for (size_t j = 0; j < WORKERS_EACH; j++) {
            if (places[j] != NULL) {
                ensure(group_count(group, places[j]) >= shares[i].amount);
                sums->amounts += shares[i].amount;
            }
        }
    }
}

static void subtract_groups(const struct map *groups, struct sums *sums)
{
    const struct group *group;
    size_t position = 0;

    while ((group = map_next(groups, &position)) != NULL) {
        ensure(group->sandbox_count > 0);
        sums->members -= group->sandbox_count;
        for (uint32_t i = 0; i < group->worker_count; i++) {
            ensure(group->workers[i].count > 0);
            sums->amounts -= group->workers[i].count;
        }
    }
}

/* Compares the sums of all groups with the sandboxes. */
void registry_check_groups(const struct registry *registry)
{
    const struct sandbox *sandbox;
    struct sums sums = {0};
    size_t position = 0;

    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        add_sandbox(registry, sandbox, &sums);
    }
    subtract_groups(&registry->groups, &sums);
    subtract_groups(&registry->resources, &sums);
    ensure(sums.members == 0);
    ensure(sums.amounts == 0);
}
