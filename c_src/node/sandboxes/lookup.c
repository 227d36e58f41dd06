/* SPDX-License-Identifier: Apache-2.0
 * Queries about a sandbox, a lock or a name in the log. */
#include "api/results.h"
#include "base/err.h"
#include "node/sandboxes/internal.h"

static void put_replicas(const struct node *node, const struct sandbox *sandbox,
                         struct buf *result)
{
    struct bytes names[REGISTRY_REPLICAS_MAX];
    size_t count = 0;

    for (size_t i = 0; i < sandbox->replica_count; i++) {
        const struct member *member =
            members_by_id(&node->members, sandbox->replicas[i]);

        if (member != NULL) {
            names[count++] = member->name;
        } else if (sandbox->replicas[i] == DATABASE_REPLICA) {
            names[count++] = bytes_of_string("postgres");
        }
    }
    results_put_ok_tuple(result, 2);
    results_put_nodes(result, names, count);
}

static void put_about_sandbox(struct node *node, const struct api_request *api,
                              struct buf *result)
{
    const struct sandbox *sandbox = requests_sandbox(node, api->id);

    if (sandbox == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
    } else if (api->type == API_REPLICAS) {
        put_replicas(node, sandbox, result);
    } else if (api->route == API_LOCAL) {
        results_put_local_sandbox(result, sandbox, node->machine.applied_index,
                                  worker_silence(node, sandbox->worker));
    } else {
        results_put_ok_sandbox(result, sandbox);
    }
}

static void put_about_lock(struct node *node, const struct api_request *api,
                           struct buf *result)
{
    const struct sandbox *record = requests_sandbox(node, api->id);

    if (record == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
    } else if (!record->is_lock) {
        results_put_advice(result, "not_a_lock",
                           "this id is a sandbox; use quorate:sandbox/1");
    } else {
        results_put_ok_tuple(result, 2);
        listings_put_row(node, record, result);
    }
}

static void put_about_name(struct node *node, const struct api_request *api,
                           struct buf *result)
{
    const struct registered_name *name =
        registry_name(&node->machine.registry, api->name);

    if (name == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
    } else if (api->type == API_LOOKUP) {
        results_put_ok_name(result, name);
    } else {
        results_put_whereis(result, name);
    }
}

const struct handler lookup_handlers[] = {
    {.type = API_SANDBOX, .answer = put_about_sandbox},
    {.type = API_REPLICAS, .answer = put_about_sandbox},
    {.type = API_SPECIFICATION, .answer = specs_put},
    {.type = API_WHEREIS, .answer = put_about_name},
    {.type = API_LOOKUP, .answer = put_about_name},
    {.type = API_SANDBOXES,
     .try_answer = evicted_listing_try,
     .at_read = evicted_listing_start},
    {.type = API_LOCK_INFO, .answer = put_about_lock},
    {.type = API_LOCKS,
     .try_answer = evicted_listing_try,
     .at_read = evicted_listing_start},
    {.type = API_NAMES, .answer = listings_put},
    {.type = API_CONFLICTS, .answer = listings_put},
    {.type = API_COPIES, .answer = listings_put},
    {0},
};
