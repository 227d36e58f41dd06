/* SPDX-License-Identifier: Apache-2.0
 * The answers that say which workers have applied a revision. That is not in
 * the log: the workers are asked each time. */
#include "api/results.h"
#include "etf/writer.h"
#include "node/configuration/internal.h"

enum {
    WAIT_MS_DEFAULT = 5000,
    STATUS_WAIT_MS = 250, /* for a revision that is on its way */
    REPLY_MS = 2000,      /* for the reply of a worker that still applies */
    QUESTION_SIZE_MAX = 64,
};

static void put_worker(struct buf *answer, const struct config_reply *reply)
{
    etf_put_atom_bytes(answer, bytes_of(reply->name, reply->name_size));
}

/* Appends the workers whose status is from `first` to `last`. */
static void put_workers(struct buf *answer,
                        const struct config_inquiry *inquiry,
                        enum config_status first, enum config_status last)
{
    for (size_t i = 0; i < inquiry->count; i++) {
        const struct config_reply *reply = &inquiry->replies[i];

        if (reply->status >= first && reply->status <= last) {
            etf_put_list(answer, 1);
            put_worker(answer, reply);
        }
    }
    etf_put_nil(answer);
}

static void put_change(struct buf *answer, const struct config_inquiry *inquiry)
{
    results_put_ok_tuple(answer, 2);
    etf_put_map(answer, 6);
    etf_put_atom(answer, "revision");
    etf_put_u64(answer, inquiry->revision);
    etf_put_atom(answer, "changed");
    etf_put_bool(answer, inquiry->is_changed);
    etf_put_atom(answer, "applied");
    put_workers(answer, inquiry, CONFIG_APPLIED, CONFIG_APPLIED);
    etf_put_atom(answer, "refused");
    put_workers(answer, inquiry, CONFIG_REFUSED, CONFIG_REFUSED);
    etf_put_atom(answer, "silent");
    put_workers(answer, inquiry, CONFIG_APPLYING, CONFIG_SILENT);
    etf_put_atom(answer, "reasons");
    config_put_reasons(answer, inquiry);
}

static void put_sync(struct buf *answer, const struct config_inquiry *inquiry)
{
    if (config_count_replies(inquiry, CONFIG_APPLIED) == inquiry->count) {
        results_put_ok(answer);
        return;
    }
    etf_put_tuple(answer, 2);
    etf_put_atom(answer, "error");
    etf_put_tuple(answer, 2);
    etf_put_atom(answer, "sync_failed");
    put_workers(answer, inquiry, CONFIG_REFUSED, CONFIG_SILENT);
}

static void put_row(struct buf *answer, const struct config_reply *reply)
{
    static const char *const names[] = {[CONFIG_APPLIED] = "applied",
                                        [CONFIG_REFUSED] = "refused",
                                        [CONFIG_APPLYING] = "applying",
                                        [CONFIG_SILENT] = "silent"};

    etf_put_map(answer, 3);
    etf_put_atom(answer, "worker");
    put_worker(answer, reply);
    etf_put_atom(answer, "status");
    etf_put_atom(answer, names[reply->status]);
    etf_put_atom(answer, "revision");
    if (reply->status == CONFIG_SILENT) {
        etf_put_atom(answer, "undefined");
    } else {
        etf_put_u64(answer, reply->revision);
    }
}

/* The settings that the configuration overrides on this member. */
static void put_settings(const struct node *node, struct buf *answer)
{
    const struct cluster_settings *settings = &node->cluster_settings;
    uint32_t count = 0;

#define COUNT(name) count += settings->name.is_set;
    CLUSTER_SETTINGS(COUNT)
    etf_put_map(answer, count);
#define PUT(name)                                           \
    if (settings->name.is_set) {                            \
        etf_put_atom(answer, #name);                        \
        cluster_setting_put(answer, bytes_of_string(#name), \
                            settings->name.value);          \
    }
    CLUSTER_SETTINGS(PUT)
}

static void put_status(const struct node *node, struct buf *answer,
                       const struct config_inquiry *inquiry)
{
    struct bytes table = buf_bytes(&node->machine.config.table);

    etf_put_map(answer, 6);
    etf_put_atom(answer, "revision");
    etf_put_u64(answer, inquiry->revision);
    etf_put_atom(answer, "keys");
    etf_put_u64(answer, config_items_count(table));
    etf_put_atom(answer, "size");
    etf_put_u64(answer, table.size);
    etf_put_atom(answer, "settings");
    put_settings(node, answer);
    etf_put_atom(answer, "workers");
    for (size_t i = 0; i < inquiry->count; i++) {
        etf_put_list(answer, 1);
        put_row(answer, &inquiry->replies[i]);
    }
    etf_put_nil(answer);
    etf_put_atom(answer, "reasons");
    config_put_reasons(answer, inquiry);
}

static void done(struct node *node, struct request *request,
                 const struct config_inquiry *inquiry)
{
    struct buf *answer = result_begin(node);

    if (request->api.type == API_CONFIG_STATUS) {
        put_status(node, answer, inquiry);
    } else if (request->api.type == API_CONFIG_SYNC) {
        put_sync(answer, inquiry);
    } else {
        put_change(answer, inquiry);
    }
    request_finish(node, request);
}

void config_report(struct node *node, struct request *request,
                   uint64_t revision, bool is_changed)
{
    const struct api_config *given = &request->api.config;
    bool is_status = request->api.type == API_CONFIG_STATUS;
    uint64_t left_ms = config_time_left_ms(node, request);
    uint64_t wait_ms = given->has_wait ? given->wait_ms : WAIT_MS_DEFAULT;
    struct buf question;

    wait_ms = is_status ? STATUS_WAIT_MS + REPLY_MS : wait_ms;
    wait_ms = wait_ms < left_ms ? wait_ms : left_ms;
    buf_init(&question, QUESTION_SIZE_MAX);
    etf_put_tuple(&question, 4);
    etf_put_atom(&question, "config_applied");
    etf_put_u64(&question, revision);
    etf_put_u64(&question, is_status ? STATUS_WAIT_MS : wait_ms);
    /* Whether the worker calls the callbacks again that have failed. */
    etf_put_bool(&question, request->api.type == API_CONFIG_SYNC);
    config_inquire(node, request,
                   (struct config_inquiry){.done = done,
                                           .revision = revision,
                                           .is_changed = is_changed},
                   &question, wait_ms);
    buf_close(&question);
}

static void report_present(struct node *node, struct request *request)
{
    config_report(node, request, node->machine.config.revision, false);
}

const struct handler config_report_handlers[] = {
    {.type = API_CONFIG_STATUS, .at_read = report_present},
    {.type = API_CONFIG_SYNC, .at_read = report_present},
    {0},
};
