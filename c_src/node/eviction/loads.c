/* SPDX-License-Identifier: Apache-2.0
 * Brings an evicted sandbox back into the registry, because a call or a timer
 * needs it. Any member finds the entry and submits the command LOAD with it.
 * The log refuses a LOAD whose entry may be outdated by then, so both steps are
 * repeated until the sandbox is loaded, or the time is over. */
#include "base/mem.h"
#include "node/eviction/internal.h"

enum { AGAIN_MS = 500, LOAD_MS = 5000 };

struct loading {
    struct list link;
    eviction_found_fn *found;
    void *arg;
    uint64_t checked;  /* the epoch at which the entry was read */
    uint64_t again_ms; /* when the LOAD counts as lost */
    uint64_t deadline_ms;
    struct bytes id; /* after this structure */
};

static void finish(struct node *node, struct loading *loading, int rv)
{
    if (loading->found != NULL) {
        loading->found(node, loading->arg, rv, NULL);
    }
    mem_free(loading);
}

struct command eviction_load_command(const struct node *node,
                                     const struct entry *entry)
{
    return (struct command){.type = COMMAND_LOAD,
                            .id = entry->id,
                            .checked = eviction_epoch(node),
                            .eviction.items = entry->item};
}

/* Nothing answers the command: look_at() sees its effect in the registry. */
static int submit(struct node *node, struct loading *loading,
                  const struct entry *entry)
{
    const struct command command = eviction_load_command(node, entry);

    if (node->machine.registry.sandboxes.count >= REGISTRY_SANDBOXES_MAX) {
        return ERR_LIMIT;
    }
    if (consensus_is_full(node)) {
        return ERR_NO_SPACE;
    }
    loading->checked = command.checked;
    loading->again_ms = node->now_ms + AGAIN_MS;
    consensus_submit(node, &command);
    list_append(&node->eviction->loads, &loading->link);
    return 0;
}

static void was_found(struct node *node, void *arg, int rv,
                      const struct entry *entry)
{
    if (entry != NULL) {
        rv = submit(node, arg, entry);
    }
    if (entry == NULL || rv != 0) {
        finish(node, arg, rv);
    }
}

static int begin(struct node *node, struct bytes id, const struct entry *entry,
                 eviction_found_fn *found, void *arg)
{
    struct loading *loading = mem_alloc(sizeof(*loading) + id.size);
    uint8_t *room;
    int rv;

    if (loading == NULL) {
        return ERR_NOMEM;
    }
    room = (uint8_t *)(loading + 1);
    *loading = (struct loading){.found = found,
                                .arg = arg,
                                .deadline_ms = node->now_ms + LOAD_MS,
                                .id = bytes_copy_to(&room, id)};
    rv = entry != NULL ? submit(node, loading, entry)
                       : eviction_find(node, id, was_found, loading);
    if (rv != 0) {
        mem_free(loading);
    }
    return rv;
}

int eviction_load(struct node *node, struct bytes id, eviction_found_fn *found,
                  void *arg)
{
    return begin(node, id, NULL, found, arg);
}

/* Returns whether the other store may have a newer entry: the sandbox may have
 * moved there, and this store may have lost the tombstone. A scan of one store
 * can't tell. */
static bool may_be_superseded(const struct evicted *evicted,
                              const struct entry *entry)
{
    enum entry_store other =
        entry->store == ENTRIES_MEMBERS ? ENTRIES_DATABASE : ENTRIES_MEMBERS;

    return evicted->buckets[other][evicted_bucket_of(entry->id)].count > 0;
}

/* Loads with an entry that the caller's scan has just returned. It is read
 * again only if it may be superseded, or belong to a removed sandbox. */
int loads_begin(struct node *node, const struct entry *entry,
                eviction_found_fn *found, void *arg)
{
    bool must_read = may_be_superseded(node->machine.registry.evicted, entry) ||
                     leftovers_may_include(node, entry);

    return begin(node, entry->id, must_read ? NULL : entry, found, arg);
}

/* Ends a load, keeps waiting, or repeats it if its LOAD is overdue or its
 * bucket has changed since the read. */
static void look_at(struct node *node, struct loading *loading)
{
    const struct registry *registry = &node->machine.registry;

    if (node->eviction->is_closed) {
        finish(node, loading, ERR_CLOSED);
    } else if (!evicted_may_have(registry, loading->id)) {
        finish(node, loading, 0);
    } else if (node->now_ms >= loading->deadline_ms) {
        finish(node, loading, ERR_TIMEOUT);
    } else if (node->now_ms < loading->again_ms &&
               evicted_is_current(registry, loading->id, loading->checked)) {
        list_append(&node->eviction->loads, &loading->link);
    } else {
        int rv = eviction_find(node, loading->id, was_found, loading);

        if (rv != 0) {
            finish(node, loading, rv);
        }
    }
}

void loads_continue(struct node *node)
{
    struct list loads;
    struct list *first;

    list_init(&loads);
    list_append_all(&loads, &node->eviction->loads);
    while ((first = list_take_first(&loads)) != NULL) {
        look_at(node, LIST_ENTRY(first, struct loading, link));
    }
}
