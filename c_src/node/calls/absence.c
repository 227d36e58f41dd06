/* SPDX-License-Identifier: Apache-2.0
 * A member applies its log only once a majority has told it what is committed.
 * Until then its registry is empty or old, and a listing or a local read would
 * look as if everything were gone. So these calls claim no absence until the
 * member is ready. A local `sandbox/2` still does, because the mode `available`
 * relies on it.
 *
 * Likewise, a cluster that restores a backup, or waits for one, doesn't know
 * yet which ids exist. Nor does one that PostgreSQL holds. */
#include "base/err.h"
#include "etf/term.h"
#include "node/calls/internal.h"

static bool is_not_found(struct bytes result)
{
    return term_is(term_untag(result, "error"), err_atom(ERR_NOT_FOUND));
}

bool absence_needs_log(const struct node *node, const struct api_request *api)
{
    const struct sandbox *sandbox;

    if (node->is_ready || api->route != API_LOCAL) {
        return false;
    }
    if (api->type != API_GET_STATE) {
        return api->type == API_SANDBOXES || api->type == API_LOCKS ||
               api->type == API_WORKERS || api->type == API_SERVER_MODULES ||
               api->type == API_REPLICAS;
    }
    sandbox = registry_sandbox(&node->machine.registry, api->id);
    return sandbox == NULL || sandbox->mode != SANDBOX_AVAILABLE;
}

static bool awaits_states(const struct node *node)
{
    return mode_is_restoring(&node->machine) || node_awaits_restore(node) ||
           (registry_has_no_sandbox(&node->machine.registry) &&
            parts_await_states(node));
}

bool absence_awaits_restore(const struct node *node,
                            const struct api_request *api)
{
    return awaits_states(node) && evicted_only_reads(api) &&
           (api->type != API_SANDBOX || api->route != API_LOCAL) &&
           buf_error(&node->result.term) == 0 &&
           is_not_found(buf_bytes(&node->result.term));
}

bool absence_is_premature(const struct node *node,
                          const struct api_request *api)
{
    struct bytes result;

    if (!absence_needs_log(node, api) || buf_error(&node->result.term) != 0) {
        return false;
    }
    result = buf_bytes(&node->result.term);
    return (term_is_list(result) && term_count(result) == 0) ||
           is_not_found(result);
}
