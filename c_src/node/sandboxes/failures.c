/* SPDX-License-Identifier: Apache-2.0
 * Tells the log and waiting callers about failed starts. */
#include "api/results.h"
#include "node/sandboxes/internal.h"
#include "node/spans/spans.h"
#include "registry/troubles.h"

#include "json/json.h"
#include <stdio.h>

enum { REASON_SIZE_MAX = 400, JSON_SIZE_MAX = 16 * REGISTRY_REASON_SIZE_MAX };

/* Copies as many whole characters as fit, without those that would end a quoted
 * value or a line. */
static void copy_printable(char *text, size_t room, struct bytes bytes,
                           char quote)
{
    size_t size = size_min(bytes.size, room - 1);

    while (size > 0 && size < bytes.size && (bytes.data[size] & 0xc0) == 0x80) {
        size--;
    }
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = bytes.data[i];

        text[i] = (char)(byte == '"' ? quote : byte < ' ' ? '?' : byte);
    }
    text[size] = 0;
}

struct sandbox_label sandboxes_label(const struct sandbox *sandbox)
{
    struct sandbox_label label = {.text = ""};

    copy_printable(label.text, sizeof(label.text), sandbox->id, '?');
    return label;
}

static void describe(struct bytes reason, char text[REASON_SIZE_MAX])
{
    struct buf json;

    buf_init(&json, JSON_SIZE_MAX);
    if (reason.size > 0 && json_put_reason(&json, reason) != 0) {
        buf_clear(&json);
    }
    copy_printable(text, REASON_SIZE_MAX, buf_bytes(&json), '\'');
    buf_close(&json);
}

void failures_log(const struct node *node, const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;
    struct trouble_facts facts =
        registry_facts(&node->machine.registry, sandbox);
    struct sandbox_label id = sandboxes_label(sandbox);
    struct bytes worker =
        event->worker == NULL ? bytes_of_string("") : event->worker->name;
    const struct trace_text trace =
        trace_id_text(ownership_trace(node, sandbox->id, sandbox->epoch));
    char reason[REASON_SIZE_MAX];
    char about[sizeof(id) + sizeof(trace) + REGISTRY_NODE_SIZE_MAX +
               REASON_SIZE_MAX + 120];

    if (facts.is_quarantined) {
        log_line(LOG_ERROR, "sandbox_quarantined",
                 "id=\"%s\" epoch=%llu nodes_lost=%u after_ms=%u trial=%s",
                 id.text, (unsigned long long)sandbox->epoch,
                 (unsigned)facts.losses, facts.age_ms,
                 facts.trial == TRIAL_DUE      ? "due"
                 : facts.trial == TRIAL_FAILED ? "failed"
                                               : "none");
        return;
    }
    describe(sandbox->reason, reason);
    (void)snprintf(about, sizeof(about),
                   "id=\"%s\" epoch=%llu worker=%.*s failures=%u crashes=%u "
                   "reason=\"%s\" trace_id=%s",
                   id.text, (unsigned long long)sandbox->epoch,
                   (int)worker.size, (const char *)worker.data,
                   (unsigned)sandbox->failures, (unsigned)facts.crashes, reason,
                   trace.text);
    if (sandbox->status == SANDBOX_FAILED) {
        log_line(LOG_ERROR, "sandbox_failed", "%s", about);
    } else {
        log_line(LOG_WARN, "sandbox_start_failed", "%s", about);
    }
}

bool failures_answer(struct node *node, struct request *request,
                     const struct sandbox_local *local)
{
    const struct sandbox *sandbox = local->sandbox;

    if (sandbox->status != SANDBOX_UNPLACED || sandbox->failures == 0 ||
        sandbox->reason.size == 0 ||
        local->place_after_ms < request->deadline.key ||
        request->api.type == API_STOP_SANDBOX) {
        return false;
    }
    results_put_error_raw(result_begin(node), "start_failed", sandbox->reason);
    request_finish(node, request);
    return true;
}

void failures_tell_waiters(struct node *node, const struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox->user_data;
    struct list *next;

    if (local == NULL) {
        return;
    }
    for (struct list *item = local->waiters.next; item != &local->waiters;
         item = next) {
        next = item->next;
        (void)failures_answer(node, LIST_ENTRY(item, struct request, queue),
                              local);
    }
}
