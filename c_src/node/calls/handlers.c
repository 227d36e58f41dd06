/* SPDX-License-Identifier: Apache-2.0 */
#include "node/calls/handlers.h"

#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "node/calls/internal.h"

static bool has_function(const struct handler *handler)
{
    return handler->answer != NULL || handler->try_answer != NULL ||
           handler->start != NULL || handler->lead != NULL ||
           handler->at_read != NULL;
}

static void gather(struct node *node, const struct handler *row)
{
    const struct handler **handlers = node->calls->handlers;

    for (; has_function(row); row++) {
        ensure(handlers[row->type] == NULL);
        ensure((row->repeat == HANDLER_BY_COMMAND) == (row->applied != NULL));
        handlers[row->type] = row;
    }
}

void handlers_open(struct node *node)
{
    for (size_t i = 0; node->parts[i] != NULL; i++) {
        const struct handler *const *table = node->parts[i]->handlers;

        for (; table != NULL && *table != NULL; table++) {
            gather(node, *table);
        }
    }
    for (int type = 0; type < API_TYPES; type++) {
        ensure(node->calls->handlers[type] != NULL);
    }
}

const struct handler *handler_of(const struct node *node,
                                 const struct api_request *api)
{
    return node->calls->handlers[api->type];
}

bool handler_answer(struct node *node, const struct api_request *api,
                    struct buf *result)
{
    const struct handler *handler = handler_of(node, api);

    if (routes_lacks_sandboxes(node, api)) {
        return false;
    }
    if (evicted_is_asked(node, api)) {
        if (api->stays_in_memory) {
            results_put_error(result, "not_in_memory");
        }
        return api->stays_in_memory;
    }
    if (lock_ids_refuse_loaded(node, api)) {
        results_put_error_code(result, ERR_NOT_A_SANDBOX);
        return true;
    }
    if (handler->try_answer != NULL) {
        return handler->try_answer(node, api, result);
    }
    if (handler->answer != NULL) {
        handler->answer(node, api, result);
    }
    return handler->answer != NULL;
}
