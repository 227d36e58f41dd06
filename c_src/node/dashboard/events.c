/* SPDX-License-Identifier: Apache-2.0
 * /api/events: the recent log events of this member. */
#include "io/log_levels.h"
#include "io/log_recent.h"
#include "node/dashboard/internal.h"

/* Not `why`, `reason`, `dir`, `file` or `to`: they can quote a state, a path or
 * a setting. */
static const char fields[] =
    "action address after_ms asked bytes call cause cluster copy count cpu "
    "crashes dropped end entries epoch error expected failures holder id "
    "index into kind lacks leader lease left member members memory moved moves "
    "ms name needs nodes_lost owner_epoch peer phase plan prior quorum "
    "receiver refused repaired role sandboxes signal silent silent_ms size "
    "states status successor term there took_ms total trace_id values verdict "
    "version voters worker";

void dashboard_keep_events(void)
{
    log_recent_start(fields);
}

struct listing {
    struct buf *body;
    const char *separator;
};

static void put_event(void *arg, const struct log_event *event)
{
    struct listing *listing = (struct listing *)arg;

    buf_printf(listing->body,
               "%s{\"number\":%llu,\"time\":%llu,\"level\":\"%s\","
               "\"event\":\"%s\",\"suppressed\":%llu,\"fields\":{%s}}",
               listing->separator, (unsigned long long)event->number,
               (unsigned long long)event->time_ms, log_level_name(event->level),
               event->name, (unsigned long long)event->suppressed,
               event->fields + (event->fields[0] == ',' ? 1 : 0));
    listing->separator = ",";
}

void dashboard_events(struct node *node, const struct http_request *request,
                      struct http_answer *answer)
{
    struct listing listing = {.body = &answer->body, .separator = ""};
    uint64_t after = 0;
    uint64_t since_ms;

    (void)node;
    if (!http_request_number(request, "after", 0, UINT64_MAX, &after)) {
        dashboard_refuse(answer, 400, "after must be the number of an event");
        return;
    }
    buf_printf(&answer->body, "{\"events\":[");
    since_ms = log_recent_each(after, put_event, &listing);
    buf_printf(&answer->body, "],\"since\":%llu,\"now\":%llu}",
               (unsigned long long)since_ms, (unsigned long long)sys_wall_ms());
}
