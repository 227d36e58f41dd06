/* SPDX-License-Identifier: Apache-2.0
 * Calls that register, change and unregister names, on the leader. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/sandboxes/internal.h"

/* Answers a register call. The result of a repeated call refers to its name,
 * which may be gone. */
static void names_registered(struct node *node, struct request *request,
                             const struct command_result *result)
{
    if (result->rv == 0) {
        etf_put_u64(term_tagged(result_begin(node), "ok"), result->epoch);
        request_finish(node, request);
    } else if (result->rv == ERR_EXISTS && result->name != NULL) {
        results_put_name_exists(result_begin(node), result->name);
        request_finish(node, request);
    } else if (result->rv == ERR_EXISTS || result->rv == ERR_LIMIT) {
        request_fail(node, request, ERR_BUSY);
    } else if (result->rv == ERR_CLOSED || result->rv == ERR_NOT_FOUND) {
        request_badarg(node, request, "not_a_worker");
    } else {
        request_fail(node, request, result->rv);
    }
}

static void names_register(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_REGISTER,
                                    .request = request->id,
                                    .worker = request->api.worker,
                                    .name.key = request->api.name,
                                    .name.pid = request->api.pid,
                                    .name.meta = request->api.meta};

    request_propose(node, request, &command, names_registered);
}

static void names_unregister(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_UNREGISTER,
                                    .request = request->id,
                                    .name.key = request->api.name,
                                    .name.pid = request->api.pid};

    request_propose(node, request, &command, request_acknowledge);
}

static void names_update(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_UPDATE_META,
                                    .request = request->id,
                                    .name.key = request->api.name,
                                    .name.pid = request->api.pid,
                                    .name.meta = request->api.meta};

    request_propose(node, request, &command, request_acknowledge);
}

const struct handler names_handlers[] = {
    {.type = API_REGISTER,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_REGISTER,
     .lead = names_register,
     .applied = names_registered},
    {.type = API_UPDATE_META,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_UPDATE_META,
     .lead = names_update,
     .applied = request_acknowledge},
    {.type = API_UNREGISTER,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_UNREGISTER,
     .lead = names_unregister,
     .applied = request_acknowledge},
    {0},
};
