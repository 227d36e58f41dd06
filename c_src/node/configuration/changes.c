/* SPDX-License-Identifier: Apache-2.0
 * Changes the configuration, on the leader:
 *
 *   read ──> plan ──> the workers validate ──> propose ──> the workers apply
 *    ^                                            │
 *    └──── another change came in between ────────┘
 *
 * The command expects the revision that was validated against, so two changes
 * that are only valid on their own can't both be made. Validation is no vote:
 * a worker that doesn't answer refuses nothing. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/configuration/internal.h"
#include "node/postgres/postgres.h"

enum {
    VALIDATE_MS = 5000, /* the limit of a callback */
};

static enum config_action action_of(const struct api_request *api)
{
    if (api->type == API_CONFIG_MERGE || api->type == API_CONFIG_RESTORE) {
        return api->type == API_CONFIG_MERGE ? CONFIG_MERGE : CONFIG_RESTORE;
    }
    return api->type == API_CONFIG_REVERT ? CONFIG_REVERT : CONFIG_SET;
}

static bool is_import(const struct api_request *api)
{
    return api->type == API_CONFIG_MERGE || api->type == API_CONFIG_RESTORE;
}

static void fail(struct node *node, struct request *request, int err)
{
    if (err == ERR_STALE_VERSION) {
        results_put_error_number(result_begin(node), "stale_revision",
                                 node->machine.config.revision);
        request_finish(node, request);
    } else if (err == ERR_LIMIT) {
        results_put_error_atoms(result_begin(node), "too_large",
                                "configuration");
        request_finish(node, request);
    } else {
        request_fail(node, request, err);
    }
}

/* --- The command ---------------------------------------------------------- */

/* Answers {ok, Keys}: the imported keys that have another value here. */
static void imported(struct node *node, struct request *request)
{
    struct buf *answer = result_begin(node);
    struct bytes items = bytes_of(NULL, 0);
    struct config_join join;
    struct config_pair pair;

    if (TERM_MATCH(request->api.config.terms[0], AS_BINARY(&items)) != 0) {
        request_fail(node, request, ERR_BADARG);
        return;
    }
    join = config_join_of(buf_bytes(&node->machine.config.table), items);
    results_put_ok_tuple(answer, 2);
    while (config_join_next(&join, &pair)) {
        if (pair.has_right && !bytes_equal(pair.left.value, pair.right.value)) {
            etf_put_binary(term_cons(answer), pair.right.key);
        }
    }
    etf_put_nil(answer);
    request_finish(node, request);
}

static void applied(struct node *node, struct request *request,
                    const struct command_result *result)
{
    if (result->rv == ERR_STALE_VERSION && !request->api.config.has_revision) {
        request_start(node, request);
    } else if (result->rv != 0) {
        fail(node, request, result->rv);
    } else if (is_import(&request->api)) {
        imported(node, request);
    } else {
        config_report(node, request, result->epoch,
                      result->epoch == result->index);
    }
}

static void propose(struct node *node, struct request *request,
                    uint64_t expected, struct bytes items)
{
    const struct command command = {
        .type = COMMAND_CONFIGURE,
        .request = request->id,
        .config = {.expected = expected,
                   .time_ms = sys_wall_ms(),
                   .action = (uint8_t)action_of(&request->api),
                   .items = items}};

    /* In a new entry the command has space, and a revision of its own. */
    (void)consensus_settle(node);
    request_propose(node, request, &command, applied);
}

/* --- Validation ----------------------------------------------------------- */

static void validated(struct node *node, struct request *request,
                      const struct config_inquiry *inquiry)
{
    if (request->call == NULL && request->link == NULL) {
        request_drop(node, request); /* see request_at_read() */
        return;
    }
    if (inquiry->revision != node->machine.config.revision) {
        /* The workers may have judged other values. */
        applied(node, request,
                &(struct command_result){.rv = ERR_STALE_VERSION});
        return;
    }
    if (config_count_replies(inquiry, CONFIG_REFUSED) == 0) {
        propose(node, request, inquiry->revision, buf_bytes(&inquiry->items));
        return;
    }
    node->configuration->refused++;
    config_put_reasons(results_begin_error(result_begin(node), "refused"),
                       inquiry);
    request_finish(node, request);
}

/* Takes `items`. A worker ends its callbacks well before it counts as silent,
 * so that a callback that hangs is a refusal. */
static void validate(struct node *node, struct request *request,
                     struct buf items, struct bytes patch)
{
    uint64_t revision = node->machine.config.revision;
    uint64_t limit_ms = config_time_left_ms(node, request) / 3;
    struct term_value question;

    limit_ms = limit_ms < VALIDATE_MS ? limit_ms : VALIDATE_MS;
    question = (struct term_value)OF_TUPLE(OF_ATOM("config_validate"),
                                           OF_U64(revision), OF_U64(limit_ms),
                                           OF_BINARY(patch));
    config_inquire(node, request,
                   (struct config_inquiry){
                       .done = validated, .revision = revision, .items = items},
                   question, 2 * limit_ms);
}

/* --- The call ------------------------------------------------------------- */

/* Sets `ret_items`, which the caller closes. */
static int take_items(struct node *node, const struct api_request *api,
                      struct buf *ret_items, struct buf *answer)
{
    buf_init(ret_items, CONFIG_SIZE_MAX);
    if (api->config.has_revision &&
        api->config.revision != node->machine.config.revision) {
        return ERR_STALE_VERSION;
    }
    if (is_import(api)) {
        return config_input_table(node, api->config.terms[0], ret_items,
                                  answer);
    }
    return api->type == API_CONFIG_REVERT
               ? config_input_revision(node, api->config.terms[0], ret_items,
                                       answer)
               : config_input_patch(node, api, ret_items, answer);
}

/* Returns a revision after which none of these items has changed. */
static uint64_t last_change_of(const struct config_store *store,
                               struct bytes items)
{
    uint64_t revision = store->revision;

    for (uint32_t i = store->change_count; i > 0; i--) {
        const struct config_change *change = &store->changes[i - 1];
        struct cursor undone = cursor_of(buf_bytes(&change->undo));
        struct cursor given = cursor_of(items);
        struct config_item a;
        struct config_item b;
        bool has_both =
            config_item_next(&undone, &a) && config_item_next(&given, &b);

        while (has_both && config_item_compare(&a, &b) != 0) {
            has_both = config_item_compare(&a, &b) < 0
                           ? config_item_next(&undone, &a)
                           : config_item_next(&given, &b);
        }
        if (has_both) {
            break;
        }
        revision = change->previous;
    }
    return revision;
}

static void plan(struct node *node, struct request *request)
{
    const struct config_store *store = &node->machine.config;
    const struct api_request *api = &request->api;
    struct buf *answer = result_begin(node);
    struct buf items;
    struct buf patch;
    int rv = take_items(node, api, &items, answer);

    buf_init(&patch, CONFIG_PATCH_SIZE_MAX);
    if (rv == 0) {
        rv =
            config_store_plan(store, action_of(api), buf_bytes(&items), &patch);
    }
    if (rv == 0 && api->type == API_CONFIG_DELETE &&
        postgres_awaits_tables(node)) {
        postgres_log_lost_config(
            buf_bytes(&items), bytes_of(NULL, 0),
            "a deletion before the takeover leaves any value in PostgreSQL");
    }
    if (rv != 0 && answer->size > 0) {
        request_finish(node, request);
    } else if (rv != 0) {
        fail(node, request, rv);
    } else if (is_import(api)) {
        propose(node, request, COMMAND_ANY_REVISION, buf_bytes(&items));
    } else if (patch.size == 0) {
        /* PostgreSQL may have these values, even if it lacks other changes. */
        request->is_settled =
            action_of(api) == CONFIG_SET && postgres_limits_leases(node) &&
            postgres_has_config(node, last_change_of(store, buf_bytes(&items)));
        config_report(node, request, store->revision, false);
    } else if (api->config.skips_validation) {
        propose(node, request, store->revision, buf_bytes(&items));
    } else {
        validate(node, request, items, buf_bytes(&patch));
        buf_init(&items, 0);
    }
    buf_close(&items);
    buf_close(&patch);
}

static void plan_when_formed(struct node *node, struct request *request)
{
    if (node_awaits_members(node) && !is_import(&request->api)) {
        request_await_members(node, request);
    } else {
        plan(node, request);
    }
}

#define CHANGE(function)            \
    {.type = API_CONFIG_##function, \
     .repeat = HANDLER_BY_COMMAND,  \
     .command = COMMAND_CONFIGURE,  \
     .lead = request_read,          \
     .at_read = plan_when_formed,   \
     .applied = applied}

const struct handler config_change_handlers[] = {
    CHANGE(SET),   CHANGE(DELETE),  CHANGE(REVERT),
    CHANGE(MERGE), CHANGE(RESTORE), {0},
};
