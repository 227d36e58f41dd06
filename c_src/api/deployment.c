/* SPDX-License-Identifier: Apache-2.0 */
#include "api/deployment.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/match.h"

enum { PERCENT = RELEASE_SHARE_ALL / 100, MINUTE_MS = 60 * 1000 };

#define AS_FLAG(to)      AS_WORD(to, "false", "true")
#define AS_TIME(to, low) AS_U32_IN(to, low, RELEASE_TIME_MS_MAX)

/* Reads an integer or a float from 0 to 100. */
static int read_percent(struct bytes raw, void *share)
{
    double percent;

    if (TERM_MATCH(raw, AS_DOUBLE(&percent)) != 0 ||
        !(percent >= 0 && percent <= 100)) {
        return ERR_BADARG;
    }
    *(uint32_t *)share = ((uint32_t)(percent * 2 * PERCENT) + 1) / 2;
    return 0;
}

static int read_canary(struct bytes raw, void *share)
{
    return read_percent(raw, share) == 0 && *(uint32_t *)share > 0 ? 0
                                                                   : ERR_BADARG;
}

void deployment_set_defaults(struct api_request *request)
{
    request->deployment = (struct deployment_options){
        .share = request->type == API_DEPLOY_PROMOTE ? RELEASE_SHARE_ALL
                                                     : 5 * PERCENT,
        .limit = 10,
        .rules = {.max_parallel = 128,
                  .min_healthy_ms = 10000,
                  .healthy_deadline_ms = 5 * MINUTE_MS,
                  .progress_deadline_ms = 10 * MINUTE_MS,
                  .tolerance = PERCENT,
                  .auto_revert = true}};
}

int deployment_take_options(struct bytes raw, struct api_request *request,
                            struct buf *reason)
{
    struct deployment_options *options = &request->deployment;
    struct deployment_rules *rules = &options->rules;
    bool starts =
        request->type == API_DEPLOY_PLAN || request->type == API_DEPLOY_START;
    bool rolls_back = request->type == API_DEPLOY_ROLLBACK;
    const struct term_key keys[] = {
        {"timeout", AS_TIMEOUT(&request->timeout_ms)},
        {"traceparent", AS_ANY},
        {starts || request->type == API_DEPLOY_PROMOTE ? "canary" : NULL,
         AS_CALL(read_canary, &options->share)},
        {starts ? "to" : NULL, AS_ID(&options->to, request->text[1])},
        {starts ? "limit" : NULL, AS_U32_IN(&options->limit, 0, API_LIMIT_MAX)},
        {starts ? "max_parallel" : NULL,
         AS_U32_IN(&rules->max_parallel, 1, RELEASE_PARALLEL_MAX)},
        {starts ? "min_healthy_time" : NULL,
         AS_TIME(&rules->min_healthy_ms, 0)},
        {starts ? "healthy_deadline" : NULL,
         AS_TIME(&rules->healthy_deadline_ms, 1)},
        {starts ? "progress_deadline" : NULL,
         AS_TIME(&rules->progress_deadline_ms, 1)},
        {starts ? "tolerance" : NULL, AS_CALL(read_percent, &rules->tolerance)},
        {starts ? "auto_revert" : NULL, AS_FLAG(&rules->auto_revert)},
        {starts ? "auto_promote" : NULL, AS_FLAG(&rules->auto_promote)},
        {starts ? "drop_writes" : NULL, AS_FLAG(&rules->may_drop_writes)},
        {rolls_back ? "revert_state" : NULL, AS_FLAG(&options->reverts_state)},
        {rolls_back ? "force" : NULL, AS_FLAG(&options->is_forced)},
    };

    return ARGUMENTS_MAP(raw, keys, "options", reason);
}
