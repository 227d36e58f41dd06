/* SPDX-License-Identifier: Apache-2.0
 * Builds the table from the rows of function_table.h, and looks up functions in
 * it. */
#include "api/functions.h"

#include "api/fate_table.h"

/* Names with their sizes, so that a look-up compares bytes only if the size
 * matches. */
#define NAME(text) {.data = (const uint8_t *)(text), .size = sizeof(text) - 1}

#define QUORATE      NAME("quorate")
#define MANAGER      NAME("quorum_manager")
#define PARTITION    NAME("partition_detector")
#define CONSISTENT   NAME("consistency_manager")
#define REPLICATOR   NAME("state_replicator")
#define SECURITY     NAME("security")
#define SELECTOR     NAME("node_selector")
#define RESOLVER     NAME("conflict_resolver")
#define HEALTH       NAME("health_checker")
#define CHECKPOINTER NAME("state_checkpointer")
#define MERGER       NAME("cluster_merger")
#define REBALANCER   NAME("load_rebalancer")
#define STORE        NAME("store_manager")
#define TRACING      NAME("tracing")
#define ISOLATION    NAME("isolation_enforcer")
#define BACKUPS      NAME("backup_manager")
#define CONFIGS      NAME("config_sync")
#define DEPLOYMENT   NAME("deployment")

#define CREATE_OPTIONS                                                      \
    (API_OPTION_TIMEOUT | API_OPTION_RESOURCES | API_OPTION_RF |            \
     API_OPTION_MODE | API_OPTION_DURABILITY | API_OPTION_PROFILE |         \
     API_OPTION_PRIORITY | API_OPTION_CHECKPOINT | API_OPTION_CONFLICT |    \
     API_OPTION_RESTARTS | API_OPTION_ALLOW_MOVE | API_OPTION_SLEEP_AFTER | \
     API_OPTION_PLACEMENT | API_OPTION_CHAIN | API_OPTION_STORE |           \
     API_OPTION_BUDGET | API_OPTION_ISOLATION)
#define CHANGE_OPTIONS                                                       \
    (API_OPTION_RESOURCES | API_OPTION_RF | API_OPTION_PRIORITY |            \
     API_OPTION_CHECKPOINT | API_OPTION_CONFLICT | API_OPTION_RESTARTS |     \
     API_OPTION_ALLOW_MOVE | API_OPTION_SLEEP_AFTER | API_OPTION_PLACEMENT | \
     API_OPTION_SPEC | API_OPTION_CHAIN | API_OPTION_STORE |                 \
     API_OPTION_BUDGET | API_OPTION_ISOLATION)
#define READ_OPTIONS  (API_OPTION_TIMEOUT | API_OPTION_CONSISTENCY)
#define PROOF_OPTIONS (API_OPTION_TIMEOUT | API_OPTION_REQUIRED)
#define LIST_OPTIONS \
    (READ_OPTIONS | API_OPTION_LIMIT | API_OPTION_AFTER | API_OPTION_WORKER)

#define LOCKS_TOO API_ACCEPTS_LOCKS

#define ID             API_ARG_ID
#define SPEC           API_ARG_SPEC
#define EPOCH          API_ARG_EPOCH
#define STATE          API_ARG_STATE
#define TERM           API_ARG_NAME
#define PID            API_ARG_PID
#define META           API_ARG_META
#define RESOURCES      API_ARG_RESOURCES
#define OPTIONS        API_ARG_OPTIONS
#define NODE           API_ARG_NODE
#define NODES          API_ARG_NODES
#define WORKER         API_ARG_WORKER
#define LABELS         API_ARG_LABELS
#define TOPIC          API_ARG_TOPIC
#define REFERENCE      API_ARG_REFERENCE
#define MFA            API_ARG_MFA
#define COPY           API_ARG_COPY
#define ABOUT          API_ARG_ABOUT
#define PART           API_ARG_PART
#define LEVEL          API_ARG_LEVEL
#define PLAN           API_ARG_PLAN
#define SERIALS        API_ARG_SERIALS
#define PERIOD         API_ARG_PERIOD
#define MERGE          API_ARG_MERGE
#define CLUSTER        API_ARG_CLUSTER
#define RECORD         API_ARG_RECORD
#define COUNT          API_ARG_COUNT
#define MERGED         API_ARG_MERGED
#define SEEN           API_ARG_SEEN
#define CHECKPOINT     API_ARG_CHECKPOINT
#define IDENTITY       API_ARG_IDENTITY
#define BACKUP         API_ARG_BACKUP
#define CONFIG         API_ARG_CONFIG
#define CONFIG_OPTIONS API_ARG_CONFIG_OPTIONS
#define POLICY         API_ARG_POLICY
#define DEPLOY         API_ARG_DEPLOY

#define A(...) {__VA_ARGS__}

#define ROW(type, module, function, arity, route, right, arguments, options) \
    {module,      NAME(function), arity,     API_##type,                     \
     API_##route, RIGHT_##right,  arguments, options},

#define ROWS(type, module, function, arity, route, right, arguments, options, \
             with_options)                                                    \
    {module,      NAME(function), arity,     API_##type,                      \
     API_##route, RIGHT_##right,  arguments, (options) & API_ACCEPTS_LOCKS},  \
        {module,      NAME(function), (arity) + 1,  API_##type,               \
         API_##route, RIGHT_##right,  with_options, options},

/* NOLINTNEXTLINE(misc-redundant-expression): most rows have no such bit */
static const struct api_function functions[] = {API_TABLE(ROW, ROWS, ROWS)};

#define FATE_WITH_READ(row)    FATE_NONE
#define FATE_WITH_SELECT(row)  FATE_NONE
#define FATE_WITH_SANDBOX(row) (row)
#define FATE_WITH_STATE(row)   (row)
#define FATE_WITH_NAME(row)    (row)
#define FATE_WITH_AGENT(row)   (row)
#define FATE_WITH_MANAGE(row)  (row)
#define FATE(type, module, function, arity, route, right, ...) \
    [API_##type] = FATE_WITH_##right(FATE_OF_##type),

enum api_fate api_fate(enum api_type type)
{
    static const enum api_fate fates[] = {API_TABLE(FATE, FATE, API_NO_TYPE)};

    return fates[type];
}

const struct api_function *api_lookup(struct bytes module,
                                      struct bytes function, uint32_t arity)
{
    for (size_t i = 0; i < sizeof(functions) / sizeof(functions[0]); i++) {
        const struct api_function *row = &functions[i];

        if (row->arity == arity && bytes_equal(row->function, function) &&
            bytes_equal(row->module, module)) {
            return row;
        }
    }
    return NULL;
}
