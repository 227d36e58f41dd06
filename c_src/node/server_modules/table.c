/* SPDX-License-Identifier: Apache-2.0
 * A module has a row while it has servers or calls, and for five more minutes.
 */
#include "base/mem.h"
#include "node/server_modules/internal.h"
#include "registry/servers.h"

#define OTHER bytes_of_string("(other)")

enum {
    TICK_MS = 1000,
    GAUGES_MS = 30000,
    UNUSED_MS = CALL_RING * CALL_SLOT_MS,
};

/* Returns the position of the first row with this name or a greater name. */
static size_t position_of(const struct server_modules *own, struct bytes name)
{
    size_t low = 0;
    size_t high = own->count;

    while (low < high) {
        size_t middle = (low + high) / 2;

        if (bytes_compare(own->rows[middle]->name, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct module_row *server_modules_find(const struct node *node,
                                       struct bytes name)
{
    const struct server_modules *own = node->server_modules;
    size_t at = position_of(own, name);

    return at < own->count && bytes_equal(own->rows[at]->name, name)
               ? own->rows[at]
               : NULL;
}

static struct module_row *add_row(struct server_modules *own, struct bytes name)
{
    struct module_row *row = mem_alloc(sizeof(*row) + name.size);
    size_t at = position_of(own, name);

    if (row != NULL) {
        memcpy(row->data, name.data, name.size);
        row->name = bytes_of(row->data, name.size);
        for (size_t i = own->count++; i > at; i--) {
            own->rows[i] = own->rows[i - 1];
        }
        own->rows[at] = row;
    }
    return row;
}

struct module_row *server_modules_use(struct node *node, struct bytes name)
{
    struct module_row *row = server_modules_find(node, name);

    if (row == NULL && node->server_modules->count >= SERVER_MODULES_MAX) {
        name = OTHER;
        row = server_modules_find(node, name);
    }
    row = row != NULL ? row : add_row(node->server_modules, name);
    if (row != NULL) {
        row->used_ms = node->now_ms;
    }
    return row;
}

void server_modules_count(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    const struct server_module *module =
        tree_from(&registry->server_modules, bytes_of("", 0));
    const struct server_modules *own = node->server_modules;
    struct server_counts rest = registry->servers;
    struct module_row *row;

    while (module != NULL && own->count < SERVER_MODULES_MAX &&
           server_modules_use(node, module->name) != NULL) {
        module = tree_after(&registry->server_modules, module->name);
    }
    for (size_t i = 0; i < own->count; i++) {
        row = own->rows[i];
        row->servers = registry_servers_of(registry, row->name);
        rest.awake -= row->servers.awake;
        rest.asleep -= row->servers.asleep;
        if (row->servers.awake + row->servers.asleep > 0) {
            row->used_ms = node->now_ms;
        }
    }
    row = rest.awake + rest.asleep > 0 ? server_modules_use(node, OTHER) : NULL;
    if (row != NULL) {
        row->servers.awake += rest.awake;
        row->servers.asleep += rest.asleep;
    }
}

static void drop_gauges(struct server_modules *own, struct worker_gauges *old)
{
    for (size_t i = 0; i < old->count; i++) {
        const struct gauge_share *share = &old->shares[i];

        share->row->gauges.timers_failing -= share->gauges.timers_failing;
        share->row->gauges.waiting_work -= share->gauges.waiting_work;
    }
    tree_remove(&own->workers, old);
    mem_free(old);
}

void server_modules_put_gauges(struct node *node, struct bytes worker,
                               const struct gauge_share *shares, size_t count)
{
    struct server_modules *own = node->server_modules;
    struct worker_gauges *entry = tree_from(&own->workers, worker);

    if (entry != NULL && bytes_equal(entry->worker, worker)) {
        drop_gauges(own, entry);
    }
    if (count == 0 ||
        registry_worker(&node->machine.registry, worker) == NULL) {
        return;
    }
    entry = mem_alloc(sizeof(*entry) + count * sizeof(*shares) + worker.size);
    if (entry == NULL) {
        return;
    }
    memcpy(&entry->shares[count], worker.data, worker.size);
    entry->worker = bytes_of(&entry->shares[count], worker.size);
    entry->reported_ms = node->now_ms;
    entry->count = count;
    for (size_t i = 0; i < count; i++) {
        entry->shares[i] = shares[i];
        shares[i].row->gauges.timers_failing += shares[i].gauges.timers_failing;
        shares[i].row->gauges.waiting_work += shares[i].gauges.waiting_work;
    }
    tree_add(&own->workers, entry);
}

/* Drops what is too old at that time. */
static void expire(struct server_modules *own, uint64_t now_ms)
{
    struct worker_gauges *entry = tree_from(&own->workers, bytes_of("", 0));
    size_t kept = 0;

    while (entry != NULL) {
        struct worker_gauges *next = tree_after(&own->workers, entry->worker);

        if (now_ms > entry->reported_ms + GAUGES_MS) {
            drop_gauges(own, entry);
        }
        entry = next;
    }
    for (size_t i = 0; i < own->count; i++) {
        struct module_row *row = own->rows[i];

        if (now_ms <= row->used_ms + UNUSED_MS) {
            own->rows[kept++] = row;
            continue;
        }
        for (size_t j = 0; j < SERVER_EXCEPTIONS_MAX; j++) {
            mem_free(row->exceptions[j]);
        }
        mem_free(row);
    }
    own->count = kept;
    job_limits_expire(own, now_ms);
}

static void tick(struct node *node)
{
    if (node->now_ms >= node->server_modules->due_ms) {
        node->server_modules->due_ms = node->now_ms + TICK_MS;
        server_modules_count(node);
        expire(node->server_modules, node->now_ms);
    }
}

static void open_part(struct node *node)
{
    tree_init(&node->server_modules->workers,
              offsetof(struct worker_gauges, by_worker));
    given_up_open(node->server_modules);
}

static void close_part(struct node *node)
{
    expire(node->server_modules, UINT64_MAX);
    given_up_close(node->server_modules);
}

const struct part server_modules_part = {
    .name = "server_modules",
    .size = sizeof(struct server_modules),
    .place = offsetof(struct node, server_modules),
    .handlers = PART_HANDLERS(server_modules_handlers),
    .messages = server_modules_messages,
    .metrics = server_modules_metrics,
    .open = open_part,
    .close = close_part,
    .tick = tick};
