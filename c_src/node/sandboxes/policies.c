/* SPDX-License-Identifier: Apache-2.0
 * The calls about the table of enforced isolation policies. moving.c has those
 * that set a policy. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/eviction/eviction.h"
#include "node/sandboxes/internal.h"

enum { FINDS_MAX = 512 }; /* at a time */

/* The table at the time of a call, and which of its ids have a sandbox. */
struct policy_listing {
    uint64_t request_number;
    struct enforced enforced;
    size_t asked;
    size_t pending;
    int rv;
    struct policy_row {
        struct policy_listing *listing;
        bool exists;
    } rows[];
};

static void put_records(const struct policy_listing *listing,
                        struct buf *result)
{
    etf_put_list(result, (uint32_t)listing->enforced.count);
    for (size_t i = 0; i < listing->enforced.count; i++) {
        const struct enforced_record *record = &listing->enforced.records[i];
        struct term_map map = term_map_begin(result);

        pair_binary(&map, "id", record->id);
        pair_bool(&map, "exists", listing->rows[i].exists);
        pair_raw(&map, "isolation", record->policy);
    }
    etf_put_nil(result);
}

static void end_listing(struct node *node, struct policy_listing *listing)
{
    struct request *request =
        listing->rv == ERR_CLOSED
            ? NULL
            : requests_find(node, listing->request_number);

    if (request != NULL && listing->rv != 0) {
        request_fail(node, request, listing->rv);
    } else if (request != NULL) {
        put_records(listing, result_begin(node));
        request_finish(node, request);
    }
    enforced_close(&listing->enforced);
    mem_free(listing);
}

static eviction_found_fn was_found;

static void find_more(struct node *node, struct policy_listing *listing)
{
    const struct registry *registry = &node->machine.registry;

    while (listing->rv == 0 && listing->pending < FINDS_MAX &&
           listing->asked < listing->enforced.count) {
        struct bytes id = listing->enforced.records[listing->asked].id;
        struct policy_row *row = &listing->rows[listing->asked++];

        row->listing = listing;
        row->exists = registry_sandbox(registry, id) != NULL;
        if (evicted_may_have(registry, id)) {
            listing->rv = eviction_find(node, id, was_found, row);
            listing->pending += listing->rv == 0;
        }
    }
    if (listing->pending == 0) {
        end_listing(node, listing);
    }
}

static void was_found(struct node *node, void *arg, int rv,
                      const struct entry *entry)
{
    struct policy_row *row = arg;
    struct policy_listing *listing = row->listing;
    struct bytes id = listing->enforced.records[row - listing->rows].id;

    listing->pending--;
    if (rv != 0) {
        listing->rv = rv;
    } else {
        row->exists = entry != NULL ||
                      registry_sandbox(&node->machine.registry, id) != NULL;
    }
    find_more(node, listing);
}

static void list_records(struct node *node, struct request *request)
{
    const struct enforced *enforced = &node->machine.enforced;
    struct policy_listing *listing = mem_alloc(
        sizeof(*listing) + enforced->count * sizeof(listing->rows[0]));

    if (listing == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    listing->request_number = request->number;
    listing->rv =
        enforced_with(enforced, ENFORCED_REPLACE, NULL, 0, &listing->enforced);
    find_more(node, listing);
}

static void remove_record(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_REMOVE_POLICY,
                                    .request = request->id,
                                    .id = request->api.id};

    request_propose(node, request, &command, sandboxes_changed);
}

static void imported(struct node *node, struct request *request,
                     const struct command_result *result)
{
    if (result->rv == ERR_IN_USE) {
        request_refuse(node, request, "not_isolated");
    } else if (result->rv == ERR_BADARG) {
        request_badarg(node, request, "bytes");
    } else {
        sandboxes_changed(node, request, result);
    }
}

static void import_table(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_IMPORT_POLICIES,
                                    .backup.record = request->api.backup.bytes};

    if (command_validate(&command) == 0) {
        request_propose(node, request, &command, imported);
    } else {
        imported(node, request, &(struct command_result){.rv = ERR_BADARG});
    }
}

const struct handler policies_handlers[] = {
    {.type = API_ENFORCED_POLICIES, .at_read = list_records},
    {.type = API_REMOVE_POLICY,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_REMOVE_POLICY,
     .lead = remove_record,
     .applied = sandboxes_changed},
    {.type = API_BACKUP_IMPORT_POLICIES,
     .repeat = HANDLER_AGAIN,
     .lead = import_table},
    {0},
};
