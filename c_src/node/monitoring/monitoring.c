/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/monitoring.h"

#include "base/ensure.h"
#include "base/err.h"
#include "io/http_server.h"
#include "io/log_output.h"
#include "node/dashboard/dashboard.h"
#include "node/links/links.h"
#include "node/monitoring/internal.h"
#include "settings/text.h"

enum { TOKEN_SIZE_MAX = 1024 };

const struct metric *const *monitoring_rows(const struct node *node)
{
    return node->monitoring->rows;
}

/* --- Pages ---------------------------------------------------------------- */

static void page_metrics(void *arg, const struct http_request *request,
                         struct http_answer *answer)
{
    (void)request;
    answer->content_type = METRICS_CONTENT_TYPE;
    metrics_put_text(monitoring_rows((const struct node *)arg), arg,
                     &answer->body);
}

static void page_startup(void *arg, const struct http_request *request,
                         struct http_answer *answer)
{
    health_answer(monitoring_startup, arg, request, answer);
}

static void page_live(void *arg, const struct http_request *request,
                      struct http_answer *answer)
{
    health_answer(monitoring_live, arg, request, answer);
}

static void page_ready(void *arg, const struct http_request *request,
                       struct http_answer *answer)
{
    health_answer(monitoring_ready, arg, request, answer);
}

static void page_quorum(void *arg, const struct http_request *request,
                        struct http_answer *answer)
{
    health_answer(monitoring_quorum, arg, request, answer);
}

static const struct http_page pages[] = {
    {"/metrics", page_metrics},  {"/livez", page_live},
    {"/readyz", page_ready},     {"/quorumz", page_quorum},
    {"/startupz", page_startup}, {0},
};

static const char *const probes[] = {"/startupz", "/readyz", "/livez", NULL};

/* Reads the token file. HTTP drops the blanks around a field's value, so no
 * client could send a token that includes them. */
static int read_token(const char *path, struct buf *file,
                      struct bytes *ret_token, struct buf *error)
{
    int rv = path[0] == '\0' ? 0 : sys_read_cookie(path, file, error);

    *ret_token = text_trimmed(buf_bytes(file));
    return rv;
}

int monitoring_check(const struct settings *settings, struct tls *tls,
                     struct buf *error)
{
    struct http_server_config config = {.address = settings->http_listen.host,
                                        .tls = tls};
    struct buf token;
    int rv = alerting_check(settings, error);

    if (rv != 0 || settings->http_listen.text[0] == '\0') {
        return rv;
    }
    buf_init(&token, TOKEN_SIZE_MAX);
    rv = read_token(settings->http_token_file, &token, &config.site.token,
                    error);
    rv = rv != 0 ? rv : http_server_check(&config, error);
    buf_wipe(&token);
    return rv;
}

static int listen_for_probes(struct node *node, struct buf *error)
{
    const struct settings_address *address = &node->settings->probe_listen;
    const struct http_server_config config = {
        .address = address->host,
        .port = address->port,
        .site = {
            .pages = pages, .probes = probes, .arg = node, .is_public = true}};
    int rv;

    if (address->text[0] == '\0') {
        return 0;
    }
    rv = http_server_new(node->loop, &config, error, &node->monitoring->probes);
    if (rv == 0) {
        log_line(LOG_INFO, "probes_listening", "port=%u",
                 (unsigned)http_server_port(node->monitoring->probes));
    }
    return rv;
}

int monitoring_listen(struct node *node, struct buf *error)
{
    const struct settings *settings = node->settings;
    struct monitoring *monitoring = node->monitoring;
    struct http_server_config config = {.address = settings->http_listen.host,
                                        .port = settings->http_listen.port,
                                        .tls = links_tls(node),
                                        .site = {.pages = pages,
                                                 .files = dashboard_files,
                                                 .api = dashboard_api,
                                                 .probes = probes,
                                                 .arg = node}};
    struct buf token;
    int rv = metrics_check(monitoring->rows, error);

    capacity_start(node);
    rv = rv == 0 ? disk_watch_start(node, error) : rv;
    rv = rv == 0 ? alerting_start(node, error) : rv;
    rv = rv == 0 ? listen_for_probes(node, error) : rv;
    if (rv != 0 || settings->http_listen.text[0] == '\0') {
        return rv;
    }
    buf_init(&token, TOKEN_SIZE_MAX);
    rv = read_token(settings->http_token_file, &token, &config.site.token,
                    error);
    if (rv == 0) {
        rv = http_server_new(node->loop, &config, error, &monitoring->http);
    }
    buf_wipe(&token);
    if (rv == 0) {
        log_line(LOG_INFO, "http_listening", "port=%u",
                 (unsigned)http_server_port(monitoring->http));
    }
    return rv;
}

void monitoring_reload_token(struct node *node)
{
    const char *path = node->settings->http_token_file;
    struct buf token;
    struct bytes trimmed;
    struct buf error;
    int rv;

    if (node->monitoring->http == NULL || path[0] == '\0') {
        return;
    }
    buf_init(&token, TOKEN_SIZE_MAX);
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = read_token(path, &token, &trimmed, &error);
    if (rv == 0) {
        rv = http_server_set_token(node->monitoring->http, trimmed);
        if (rv != 0) {
            buf_printf(&error, "%s", err_text(rv));
        }
    }
    if (rv == 0) {
        log_line(LOG_INFO, "http_token_reloaded", "file=%s", path);
    } else {
        log_line(LOG_ERROR, "http_token_reload_failed", "why=\"%.*s\"",
                 (int)error.size, (const char *)error.data);
    }
    buf_wipe(&token);
    buf_close(&error);
}

/* --- The part ------------------------------------------------------------- */

static const struct member_message messages[] = {
    {.kind = "health", .is_binary = true, .receive = neighbours_receive},
    {.kind = "heaviest", .receive = heaviest_receive},
    {.kind = NULL},
};

static void open_monitoring(struct node *node)
{
    struct monitoring *monitoring = node->monitoring;
    size_t count = 0;

    for (size_t i = 0; node->parts[i] != NULL; i++) {
        if (node->parts[i]->metrics != NULL) {
            ensure(count + 1 < MONITORING_PARTS_MAX);
            monitoring->rows[count++] = node->parts[i]->metrics;
        }
    }
    if (history_init(&monitoring->history, monitoring->rows) != 0) {
        log_line(LOG_WARN, "history_off", "why=\"out of memory\"");
    }
}

static void close_monitoring(struct node *node)
{
    http_server_free(node->monitoring->http);
    node->monitoring->http = NULL;
    http_server_free(node->monitoring->probes);
    node->monitoring->probes = NULL;
    history_close(&node->monitoring->history);
    alerting_close(node);
    capacity_close(node);
    disk_close(node);
    disk_watch_close(node);
    heaviest_close(node);
    neighbours_close(node);
}

static void flush_log(void)
{
    uint64_t dropped = log_output_flush();

    if (dropped > 0) {
        log_line(LOG_WARN, "log_lines_dropped",
                 "count=%llu why=\"nobody was reading standard error\"",
                 (unsigned long long)dropped);
    }
}

static void tick(struct node *node)
{
    flush_log();
    history_take(&node->monitoring->history, node, node->now_ms);
    error_rates_tick(node);
    capacity_tick(node);
    checks_tick(node);
    alert_delivery_tick(node);
    alert_test_tick(node);
    disk_tick(node);
    disk_watch_tick(node);
    failing_store_tick(node);
    heaviest_tick(node);
}

static void member_up(struct node *node, struct member *member)
{
    neighbours_member_up(node, member);
    alerting_member_up(node);
    replicas_hurry(node);
}

static void member_down(struct node *node, struct member *member)
{
    (void)member;
    replicas_hurry(node);
}

static void expelled(struct node *node)
{
    node->monitoring->is_expelled = true;
}

static void on_event(struct node *node, const struct command_event *event)
{
    error_rates_event(node, event);
    capacity_event(node, event);
}

static void state_leaves(struct node *node)
{
    replicas_restart(node);
    slow_starts_restart(node);
    capacity_restart(node);
}

const struct part monitoring_part = {
    .name = "monitoring",
    .size = sizeof(struct monitoring),
    .place = offsetof(struct node, monitoring),
    .metrics = monitoring_metrics,
    .handlers = PART_HANDLERS(
        alert_handlers, capacity_handlers, checks_handlers, heaviest_handlers,
        history_handlers, log_level_handlers, probes_handlers),
    .messages = messages,
    .open = open_monitoring,
    .close = close_monitoring,
    .tick = tick,
    .member_up = member_up,
    .member_down = member_down,
    .expelled = expelled,
    .dial_failed = neighbours_dial_failed,
    .event = on_event,
    .state_leaves = state_leaves};
