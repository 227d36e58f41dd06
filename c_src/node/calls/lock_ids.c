/* SPDX-License-Identifier: Apache-2.0
 * Refuses calls whose id is that of a lock (registry/locks.h), unless their row
 * in api/function_table.h accepts locks.
 * Libraries wake a sandbox that sleeps, and wait for one whose status they
 * don't know, so they must never see such a record. */
#include "node/calls/internal.h"

bool lock_ids_refuse(const struct api_request *api,
                     const struct sandbox *sandbox)
{
    return sandbox != NULL && sandbox->is_lock &&
           (api->function->options & API_ACCEPTS_LOCKS) == 0;
}

bool lock_ids_refuse_loaded(const struct node *node,
                            const struct api_request *api)
{
    const struct registry *registry = &node->machine.registry;

    return registry->lock_record_count > 0 && api->id.size > 0 &&
           lock_ids_refuse(api, registry_sandbox(registry, api->id));
}
