/* SPDX-License-Identifier: Apache-2.0
 * Records the ends of ownerships as the log is applied, and answers the API
 * for Quorate.Dashboard. */
#include "api/results.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/dashboard/internal.h"
#include "node/shared/locals.h"

enum cause {
    CAUSE_LEASE_EXPIRED,
    CAUSE_WORKER_EXITED,
    CAUSE_HANDED_OVER,
    CAUSE_SLEPT,
    CAUSE_FAILED,
    CAUSE_STOPPED,
};

const char *dashboard_cause_name(uint8_t cause)
{
    static const char *const names[] = {
        [CAUSE_LEASE_EXPIRED] = "lease_expired",
        [CAUSE_WORKER_EXITED] = "worker_exited",
        [CAUSE_HANDED_OVER] = "handed_over",
        [CAUSE_SLEPT] = "slept",
        [CAUSE_FAILED] = "failed",
        [CAUSE_STOPPED] = "stopped",
    };

    return names[cause];
}

static enum cause cause_of(const struct command *command,
                           const struct command_event *event)
{
    if (event->type == EVENT_REMOVED) {
        return CAUSE_STOPPED;
    }
    if (command->type == COMMAND_EXPIRE) {
        return CAUSE_LEASE_EXPIRED;
    }
    if (command->type == COMMAND_RELEASE || command->type == COMMAND_ATTACH ||
        command->type == COMMAND_ATTACH_PROCESS) {
        return CAUSE_WORKER_EXITED;
    }
    if (event->type == EVENT_START_FAILED) {
        return CAUSE_FAILED;
    }
    return event->sandbox->status == SANDBOX_SLEEPING ? CAUSE_SLEPT
                                                      : CAUSE_HANDED_OVER;
}

static struct heat_percents hot_load_of(const struct sandbox *sandbox)
{
    const struct sandbox_local *local = sandbox->user_data;

    return local != NULL ? local->hot_load : (struct heat_percents){0};
}

static void on_event(struct node *node, const struct command_event *event)
{
    struct past_owners *owners = &node->dashboard->owners;

    if (owners->capacity == 0 || event->worker == NULL ||
        (event->type != EVENT_UNPLACED && event->type != EVENT_START_FAILED &&
         event->type != EVENT_REMOVED)) {
        return;
    }
    /* The log has no times, so those of replayed entries are unknown. */
    past_owners_add(
        owners, event->sandbox->id,
        &(struct ownership){.worker = event->worker->name,
                            .epoch = event->sandbox->epoch,
                            .ended_ms = node->is_ready ? sys_wall_ms() : 0,
                            .cause = (uint8_t)cause_of(node->command, event),
                            .hot_load = hot_load_of(event->sandbox)});
}

/* What ended before a snapshot was never seen here. */
static void note_gap(struct node *node)
{
    node->dashboard->owners.since_ms = sys_wall_ms();
}

/* Owners are kept even without `http_listen`, because people first open
 * Quorate.Dashboard after a failover. The ring takes its memory as it fills. */
static void open_dashboard(struct node *node)
{
    list_init(&node->dashboard->reads);
    list_init(&node->dashboard->pending);
    dashboard_keep_events();
    if (past_owners_init(&node->dashboard->owners, DASHBOARD_OWNERS_MAX,
                         rng_next(&node->rng)) != 0) {
        log_line(LOG_WARN, "history_off", "why=\"out of memory\"");
    }
    note_gap(node);
}

/* Answers with {Status, Json}. The argument is what follows HTTP_API_PATH. */
static bool put_page(struct node *node, const struct api_request *api,
                     struct buf *result)
{
    const size_t skipped = strlen(HTTP_API_PATH);
    struct bytes target = term_binary(api->meta);
    struct http_request request = {.target = HTTP_API_PATH};
    struct http_answer answer = {.status = 200};

    buf_init(&answer.body, HTTP_BODY_SIZE_MAX);
    if (target.size > sizeof(request.target) - skipped) {
        dashboard_refuse(&answer, 400, "the address is too long");
    } else {
        memcpy(request.target + skipped, target.data, target.size);
        request.target_size = (uint16_t)(skipped + target.size);
        dashboard_api(node, &request, &answer);
    }
    buf_clear(result); /* the page has used it */
    if (buf_error(&answer.body) == 0) {
        TERM_PUT_TUPLE(result, OF_U64(answer.status),
                       OF_BINARY(buf_bytes(&answer.body)));
    } else {
        results_put_error_code(result, buf_error(&answer.body));
    }
    buf_close(&answer.body);
    return !answer.is_pending;
}

static void await_page(struct node *node, struct request *request)
{
    if (put_page(node, &request->api, result_begin(node))) {
        request_finish(node, request);
    } else {
        list_append(&node->dashboard->pending, &request->queue);
    }
}

static void tick(struct node *node)
{
    struct list *first;
    struct list again;

    list_init(&again);
    list_append_all(&again, &node->dashboard->pending);
    while ((first = list_take_first(&again)) != NULL) {
        await_page(node, LIST_ENTRY(first, struct request, queue));
    }
    dashboard_reads_tick(node);
}

static const struct handler handlers[] = {
    {.type = API_DASHBOARD, .try_answer = put_page, .at_read = await_page},
    {.type = API_ASK_ABOUT_JOBS, .start = dashboard_start_jobs},
    {.type = API_CHANGE_JOBS, .start = dashboard_start_jobs},
    {0},
};

static void close_dashboard(struct node *node)
{
    dashboard_reads_close(node);
    past_owners_close(&node->dashboard->owners);
    for (size_t i = 0; i < DASHBOARD_DETAILS_MAX; i++) {
        buf_close(&node->dashboard->details[i].term);
    }
}

const struct part dashboard_part = {.name = "dashboard",
                                    .size = sizeof(struct dashboard),
                                    .place = offsetof(struct node, dashboard),
                                    .handlers = PART_HANDLERS(handlers),
                                    .open = open_dashboard,
                                    .close = close_dashboard,
                                    .tick = tick,
                                    .event = on_event,
                                    .state_restored = note_gap};
