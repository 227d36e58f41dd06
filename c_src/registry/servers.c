/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/servers.h"

#include "base/mem.h"
#include "etf/term.h"
#include "registry/database.h"

static bool is_server(struct bytes spec)
{
    struct bytes start = term_get(spec, "start");
    struct term_iterator arguments;

    if (!term_is(term_at(start, 0), "quorate_server")) {
        return false;
    }
    arguments = term_elements(term_at(start, 2));
    return term_next(&arguments) &&
           term_get_binary(arguments.value, "scope").size == 0;
}

struct bytes registry_module_of(const struct sandbox *sandbox)
{
    const uint8_t *slash = memchr(sandbox->id.data, '/', sandbox->id.size);

    return bytes_of(sandbox->id.data, slash != NULL && is_server(sandbox->spec)
                                          ? (size_t)(slash - sandbox->id.data)
                                          : 0);
}

bool registry_serves_early(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_STARTING &&
           (sandbox->has_run || sandbox->epoch == sandbox->created_epoch) &&
           !database_is_among(sandbox->replicas, sandbox->replica_count) &&
           registry_module_of(sandbox).size > 0;
}

static struct server_module *find(const struct registry *registry,
                                  struct bytes name)
{
    struct server_module *module = tree_from(&registry->server_modules, name);

    return module != NULL && bytes_equal(module->name, name) ? module : NULL;
}

struct server_counts registry_servers_of(const struct registry *registry,
                                         struct bytes module)
{
    const struct server_module *found = find(registry, module);

    if (found == NULL) {
        return (struct server_counts){0};
    }
    return found->counts;
}

static uint32_t *count_of(struct server_counts *counts, bool is_asleep)
{
    return is_asleep ? &counts->asleep : &counts->awake;
}

static void add(struct registry *registry, struct bytes name, bool is_asleep,
                uint32_t count)
{
    struct server_module *module = find(registry, name);

    *count_of(&registry->servers, is_asleep) += count;
    if (module == NULL) {
        module = mem_alloc(sizeof(*module) + name.size);
        if (module == NULL) {
            return;
        }
        memcpy(module + 1, name.data, name.size);
        module->name = bytes_of(module + 1, name.size);
        tree_add(&registry->server_modules, module);
    }
    *count_of(&module->counts, is_asleep) += count;
}

static void subtract(struct registry *registry, struct bytes name,
                     bool is_asleep, uint32_t count)
{
    struct server_module *module = find(registry, name);

    *count_of(&registry->servers, is_asleep) -= count;
    if (module == NULL || *count_of(&module->counts, is_asleep) < count) {
        return;
    }
    *count_of(&module->counts, is_asleep) -= count;
    if (module->counts.awake == 0 && module->counts.asleep == 0) {
        tree_remove(&registry->server_modules, module);
        mem_free(module);
    }
}

void registry_count_server(struct registry *registry,
                           const struct sandbox *sandbox)
{
    struct bytes name = registry_module_of(sandbox);

    if (name.size > 0) {
        add(registry, name, sandbox->status == SANDBOX_SLEEPING, 1);
    }
}

void registry_uncount_server(struct registry *registry,
                             const struct sandbox *sandbox)
{
    struct bytes name = registry_module_of(sandbox);

    if (name.size > 0) {
        subtract(registry, name, sandbox->status == SANDBOX_SLEEPING, 1);
    }
}

void registry_recount_server(struct registry *registry,
                             const struct sandbox *sandbox)
{
    struct bytes name = registry_module_of(sandbox);

    if (name.size > 0) {
        add(registry, name, sandbox->status == SANDBOX_SLEEPING, 1);
        subtract(registry, name, sandbox->status != SANDBOX_SLEEPING, 1);
    }
}

void registry_count_evicted_servers(struct registry *registry,
                                    struct bytes module, int64_t change)
{
    if (change > 0) {
        add(registry, module, true, (uint32_t)change);
    } else {
        subtract(registry, module, true, (uint32_t)-change);
    }
}

void registry_init_servers(struct registry *registry)
{
    tree_init(&registry->server_modules,
              offsetof(struct server_module, by_name));
    registry->servers = (struct server_counts){0};
}

void registry_free_servers(struct registry *registry)
{
    struct server_module *module;

    while ((module = tree_from(&registry->server_modules, bytes_of("", 0))) !=
           NULL) {
        tree_remove(&registry->server_modules, module);
        mem_free(module);
    }
}
