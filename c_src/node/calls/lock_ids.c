/* SPDX-License-Identifier: Apache-2.0
 * Refuses calls for sandboxes if their id is that of a lock (registry/locks.h).
 * Libraries wake a sandbox that sleeps, and wait for one whose status they
 * don't know, so they must never see such a record. */
#include "node/calls/internal.h"

bool lock_ids_refuse(const struct api_request *api,
                     const struct sandbox *sandbox)
{
    static const bool is_for_sandboxes[API_TYPES] = {
        [API_SANDBOX] = true,
        [API_SPECIFICATION] = true,
        [API_CREATE_SANDBOX] = true,
        [API_ENSURE_SANDBOX] = true,
        [API_CHANGE_SANDBOX] = true,
        [API_MOVE_SANDBOX] = true,
        [API_SCHEDULE_CHECKPOINTS] = true,
        [API_CHECKPOINT_NOW] = true,
        [API_PIN] = true,
        [API_UNPIN] = true,
        [API_SLEEP] = true,
        [API_WAKE] = true,
        [API_EXPLAIN] = true,
        [API_ENFORCE_ISOLATION] = true,
        [API_SET_CODE_POLICY] = true,
        [API_WRITE_CHAIN] = true,
        [API_DELETE_STATE] = true,
        [API_STATE_HISTORY] = true,
        [API_REVERT_STATE] = true,
        [API_TIMERS] = true,
        [API_RESOLVE_DUPLICATES] = true,
    };

    return sandbox != NULL && sandbox->is_lock && is_for_sandboxes[api->type];
}

bool lock_ids_refuse_loaded(const struct node *node,
                            const struct api_request *api)
{
    const struct registry *registry = &node->machine.registry;

    return registry->lock_record_count > 0 && api->id.size > 0 &&
           lock_ids_refuse(api, registry_sandbox(registry, api->id));
}
