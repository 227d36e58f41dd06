/* SPDX-License-Identifier: Apache-2.0
 * How many servers each module has. A server is a sandbox with the
 * specification of quorate_server, outside the scope of a test. Its id is
 * MODULE/KEY. The counts are only for display: no command depends on them, and
 * a module that found no memory is counted only in the total. */
#ifndef QUORATE_REGISTRY_SERVERS_H
#define QUORATE_REGISTRY_SERVERS_H

#include "registry/registry.h"

/* Exists while it has servers. */
struct server_module {
    struct bytes name; /* owned, the tree's key */
    struct tree_node by_name;
    struct server_counts counts;
};

/* Returns the name of a server's module; empty for any other sandbox. */
struct bytes registry_module_of(const struct sandbox *sandbox);

/* Returns whether it is a starting server that may get calls before the log has
 * STARTED, from cluster version 6 on. If it has not run yet, only its first
 * owner may get any: after others have failed, the next failure could give it
 * up. A database needs `has_run` to prove that a row is missing. */
bool registry_serves_early(const struct sandbox *sandbox);

struct server_counts registry_servers_of(const struct registry *registry,
                                         struct bytes module);

/* For the other files of this folder. They ignore other sandboxes. */
void registry_init_servers(struct registry *registry);
void registry_free_servers(struct registry *registry);
void registry_count_server(struct registry *registry,
                           const struct sandbox *sandbox);
void registry_uncount_server(struct registry *registry,
                             const struct sandbox *sandbox);
/* After the status has changed to SANDBOX_SLEEPING, or from it. */
void registry_recount_server(struct registry *registry,
                             const struct sandbox *sandbox);
/* Evicted servers count as asleep. */
void registry_count_evicted_servers(struct registry *registry,
                                    struct bytes module, int64_t change);

#endif
