/* SPDX-License-Identifier: Apache-2.0
 * The calls about the table of enforced isolation policies. moving.c has those
 * that set a policy. */
#include "base/err.h"
#include "etf/build.h"
#include "node/sandboxes/internal.h"

static void put_records(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    const struct enforced *enforced = &node->machine.enforced;
    struct term_map map;

    (void)api;
    etf_put_list(result, (uint32_t)enforced->count);
    for (size_t i = 0; i < enforced->count; i++) {
        const struct enforced_record *record = &enforced->records[i];

        map = term_map_begin(result);
        pair_binary(&map, "id", record->id);
        pair_bool(&map, "exists",
                  registry_sandbox(&node->machine.registry, record->id) !=
                      NULL);
        pair_raw(&map, "isolation", record->policy);
    }
    etf_put_nil(result);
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
    {.type = API_ENFORCED_POLICIES, .answer = put_records},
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
