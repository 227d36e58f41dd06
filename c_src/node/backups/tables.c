/* SPDX-License-Identifier: Apache-2.0
 * The calls that export and import the cluster's tables, for backups and
 * merges. */
#include "api/results.h"
#include "base/fields.h"
#include "command/cluster_tables.h"
#include "etf/writer.h"
#include "node/backups/internal.h"

/* A name reaches only the tables that merges import. The others have calls of
 * their own, with further checks and rights. */
static const struct cluster_table *table_of(const struct api_request *api)
{
    const struct cluster_table *table;

    if (api->type != API_BACKUP_TABLE && api->type != API_BACKUP_IMPORT_TABLE) {
        return cluster_table_find(bytes_of_string(
            api->type == API_BACKUP_POLICIES ? "isolation_policies"
                                             : "deployments"));
    }
    table = cluster_table_find(api->backup.name);
    return table != NULL && cluster_table_is_merged(table) ? table : NULL;
}

static void put_table(const struct node *node,
                      const struct cluster_table *table, struct buf *result)
{
    size_t begin;

    etf_put_binary_head(result, 0);
    begin = result->size;
    table->encode(&node->machine, result);
    block_end(result, begin);
}

static void export_table(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    const struct cluster_table *table = table_of(api);

    if (table == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
        return;
    }
    results_put_ok_tuple(result, 2);
    put_table(node, table, result);
}

/* [{Name, ImportFunction, Bytes}] */
static void export_merged(struct node *node, const struct api_request *api,
                          struct buf *result)
{
    (void)api;
    for (size_t i = 0; i < cluster_table_count; i++) {
        const struct cluster_table *table = &cluster_tables[i];

        if (cluster_table_is_merged(table)) {
            etf_put_list(result, 1);
            etf_put_tuple(result, 3);
            etf_put_string_binary(result, table->name);
            etf_put_atom(result, table->import_call != NULL ? table->import_call
                                                            : "import_table");
            put_table(node, table, result);
        }
    }
    etf_put_nil(result);
}

static void import_table(struct node *node, struct request *request)
{
    const struct cluster_table *table = table_of(&request->api);
    const struct table_import import = {.bytes = request->api.backup.bytes,
                                        .run = request->api.backup.run,
                                        .time_ms = sys_wall_ms(),
                                        .seed = rng_next(&node->rng)};
    struct command command;

    if (table == NULL) {
        request_fail(node, request, ERR_UNSUPPORTED);
    } else if (!table->import(&import, &command)) {
        request_badarg(node, request, "options");
    } else {
        request_propose(node, request, &command, request_acknowledge);
    }
}

const struct handler backups_table_handlers[] = {
    {.type = API_BACKUP_TABLES, .answer = export_merged},
    {.type = API_BACKUP_TABLE, .answer = export_table},
    {.type = API_BACKUP_POLICIES, .answer = export_table},
    {.type = API_BACKUP_RELEASES, .answer = export_table},
    {.type = API_BACKUP_IMPORT_TABLE,
     .repeat = HANDLER_AGAIN,
     .lead = import_table},
    {.type = API_BACKUP_IMPORT_RELEASES,
     .repeat = HANDLER_AGAIN,
     .lead = import_table},
    {0},
};
