/* SPDX-License-Identifier: Apache-2.0 */
#include "node/tracing/collector.h"

#include "base/err.h"
#include "io/sys.h"
#include "node/tracing/otlp.h"
#include "settings/text.h"
#include "settings/value.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TRACES_PATH "/v1/traces"

enum {
    TEXT_SIZE_MAX = 32 * 1024,
    TIMEOUT_MS = 10000,
    TIMEOUT_MS_MAX = INT32_MAX,
    QUEUE_SIZE_MAX = 2 * 1024 * 1024,
};

static struct bytes variable(const char *name)
{
    const char *value = getenv(name);

    return text_trimmed(bytes_of_string(value == NULL ? "" : value));
}

/* The variable for traces comes before the one for all signals. */
static struct bytes either(const char *for_traces, const char *for_all)
{
    struct bytes value = variable(for_traces);

    return value.size > 0 ? value : variable(for_all);
}

static void put_url(struct buf *url, struct bytes text, bool is_complete)
{
    const size_t size = strlen(TRACES_PATH);

    while (!is_complete && text.size > 0 && text.data[text.size - 1] == '/') {
        text.size--;
    }
    buf_put_bytes(url, text);
    if (!is_complete &&
        (text.size < size ||
         memcmp(text.data + text.size - size, TRACES_PATH, size) != 0)) {
        buf_printf(url, TRACES_PATH);
    }
    buf_put_u8(url, 0);
}

/* --- The environment ------------------------------------------------------ */

static void put_decoded(struct buf *header, struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.data[i];

        if (byte == '%' && i + 2 < text.size && isxdigit(text.data[i + 1]) &&
            isxdigit(text.data[i + 2])) {
            const char digits[] = {(char)text.data[i + 1],
                                   (char)text.data[i + 2], 0};

            byte = (uint8_t)strtoul(digits, NULL, 16);
            i += 2;
        }
        /* A 0 would begin another header; sender_check() refuses line ends. */
        buf_put_u8(header, byte == 0 ? '\n' : byte);
    }
}

/* From NAME=VALUE,... with percent-encoded values. */
static int read_variable_headers(struct buf *headers, struct buf *error)
{
    struct bytes rest = either("OTEL_EXPORTER_OTLP_TRACES_HEADERS",
                               "OTEL_EXPORTER_OTLP_HEADERS");
    struct bytes pair;

    while (text_next_part(&rest, &pair)) {
        const uint8_t *equals = memchr(pair.data, '=', pair.size);
        size_t size;

        if (equals == NULL) {
            buf_printf(error, "OTEL_EXPORTER_OTLP_HEADERS must be NAME=VALUE,"
                              "...");
            return ERR_BADARG;
        }
        size = (size_t)(equals - pair.data);
        buf_put_bytes(headers, text_trimmed(bytes_of(pair.data, size)));
        buf_printf(headers, ": ");
        put_decoded(headers,
                    text_trimmed(bytes_of(equals + 1, pair.size - size - 1)));
        buf_put_u8(headers, 0);
    }
    return 0;
}

bool collector_put_resource(struct buf *resource)
{
    struct bytes service = variable("OTEL_SERVICE_NAME");
    struct bytes rest = text_unquoted(variable("OTEL_RESOURCE_ATTRIBUTES"));
    struct bytes pair;
    bool is_valid = rest.size <= OTLP_RESOURCE_SIZE_MAX / 2;
    size_t start;

    buf_printf(resource, "service.name%cquorate%c", 0, 0);
    start = resource->size;
    while (is_valid && text_next_part(&rest, &pair)) {
        size_t size = text_find(pair, "=");

        is_valid = size > 0 && size < pair.size;
        if (is_valid) {
            put_decoded(resource, text_trimmed(bytes_of(pair.data, size)));
            buf_put_u8(resource, 0);
            put_decoded(resource,
                        text_unquoted(text_trimmed(text_from(pair, size + 1))));
            buf_put_u8(resource, 0);
        }
    }
    if (!is_valid) {
        buf_truncate(resource, start);
    }
    if (service.size > 0 && service.size <= UINT8_MAX) {
        service = text_unquoted(service);
        buf_printf(resource, "service.name%c%.*s%c", 0, (int)service.size,
                   service.data, 0);
    }
    return is_valid;
}

/* 0 means no limit. An invalid value counts as not set. */
static uint32_t read_timeout_ms(void)
{
    struct buf no_text;
    uint64_t ms = 0;

    buf_init(&no_text, 0);
    if (value_duration(either("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
                              "OTEL_EXPORTER_OTLP_TIMEOUT"),
                       VALUE_MS, 0, TIMEOUT_MS_MAX, &ms, &no_text) != 0) {
        return TIMEOUT_MS;
    }
    return ms == 0 ? TIMEOUT_MS_MAX : (uint32_t)ms;
}

static bool wants_otlp(void)
{
    struct bytes rest = variable("OTEL_TRACES_EXPORTER");
    struct bytes exporter;
    bool is_wanted = rest.size == 0;

    while (text_next_part(&rest, &exporter)) {
        is_wanted = is_wanted || text_is(exporter, "otlp");
    }
    return is_wanted && !text_is(variable("OTEL_SDK_DISABLED"), "true");
}

static int read_variables(struct collector *collector, struct buf *error)
{
    struct bytes complete = variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT");
    struct bytes url =
        complete.size > 0 ? complete : variable("OTEL_EXPORTER_OTLP_ENDPOINT");
    struct bytes protocol = either("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
                                   "OTEL_EXPORTER_OTLP_PROTOCOL");

    if (url.size == 0 || !wants_otlp()) {
        return 0;
    }
    collector->is_from_environment = true;
    protocol = text_unquoted(protocol);
    collector->is_other_protocol =
        protocol.size > 0 && !text_is(protocol, "http/json");
    if (text_is(protocol, "grpc")) {
        buf_printf(error, "gRPC is not supported; set trace_export_url to the "
                          "collector's HTTP port, or to off");
        return ERR_UNSUPPORTED;
    }
    put_url(&collector->url, url, complete.size > 0);
    return 0;
}

/* --- The settings --------------------------------------------------------- */

static void put_lines(struct buf *headers, struct bytes text)
{
    while (text.size > 0) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        size_t size = end == NULL ? text.size : (size_t)(end - text.data) + 1;
        struct bytes line = text_trimmed(bytes_of(text.data, size));

        text = bytes_of(text.data + size, text.size - size);
        if (line.size > 0 && line.data[0] != '#') {
            buf_put_bytes(headers, line);
            buf_put_u8(headers, 0);
        }
    }
}

static int read_file_headers(const char *path, struct buf *headers,
                             struct buf *error)
{
    struct buf content;
    struct buf room;
    struct bytes text = bytes_of(NULL, 0);
    int rv;

    buf_init(&content, TEXT_SIZE_MAX);
    buf_init(&room, (size_t)2 * TEXT_SIZE_MAX);
    rv = sys_read_secret("file", path, TEXT_SIZE_MAX, &content, error);
    if (rv == 0 && (rv = text_decode(buf_bytes(&content), &room, &text)) != 0) {
        buf_printf(error, "%s is not a text file", path);
    }
    if (rv == 0) {
        put_lines(headers, text);
    }
    buf_wipe(&room);
    buf_wipe(&content);
    return rv;
}

/* The headers in the environment are for the collector in the environment, and
 * are sent to no other. */
static int read_headers(const struct settings *settings,
                        struct collector *collector, struct buf *error)
{
    const char *path = settings->trace_export_headers_file;
    const struct buf *headers = &collector->headers;
    size_t count = 0;
    int rv = 0;

    if (path[0] != '\0') {
        rv = read_file_headers(path, &collector->headers, error);
    } else if (collector->is_from_environment) {
        rv = read_variable_headers(&collector->headers, error);
    }
    if (rv == 0 &&
        (buf_error(headers) != 0 || buf_error(&collector->url) != 0)) {
        buf_printf(error, "the URL or the headers are too long");
        rv = ERR_LIMIT;
    }
    for (size_t at = 0; rv == 0 && at < headers->size; count++) {
        if (count == COLLECTOR_HEADERS_MAX) {
            buf_printf(error, "at most %d headers are allowed",
                       COLLECTOR_HEADERS_MAX);
            return ERR_LIMIT;
        }
        collector->header_list[count] = (const char *)headers->data + at;
        at += strlen(collector->header_list[count]) + 1;
    }
    return rv;
}

/* As with the headers, the variables are only for their own collector. */
static int read_files(const struct settings *settings,
                      struct collector *collector, struct buf *error)
{
    static const char *const names[COLLECTOR_FILES][2] = {
        {"OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE",
         "OTEL_EXPORTER_OTLP_CERTIFICATE"},
        {"OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE",
         "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"},
        {"OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY",
         "OTEL_EXPORTER_OTLP_CLIENT_KEY"},
    };
    bool is_secure =
        text_is(bytes_of(collector->url.data, size_min(collector->url.size, 6)),
                "https:");
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < COLLECTOR_FILES; i++) {
        struct bytes path = bytes_of_string(
            i == COLLECTOR_CA ? settings->trace_export_ca_file : "");

        if (path.size == 0 && collector->is_from_environment && is_secure) {
            path = either(names[i][0], names[i][1]);
        }
        rv =
            text_copy(path, collector->files[i], SETTINGS_PATH_SIZE_MAX, error);
        if (rv == 0 && path.size > 0 &&
            access(collector->files[i], R_OK) != 0) {
            buf_printf(error, "cannot read %s: %s", collector->files[i],
                       strerror(errno));
            rv = ERR_BADARG;
        }
    }
    return rv;
}

static int read_url(const struct settings *settings,
                    struct collector *collector, struct buf *error)
{
    const char *url = settings->trace_export_url;

    if (url[0] == '\0') {
        return read_variables(collector, error);
    }
    /* Settings are visible in the list of processes. */
    if (strpbrk(url, "@?") != NULL) {
        buf_printf(error, "the URL must have no password or query; put "
                          "credentials into trace_export_headers_file");
        return ERR_BADARG;
    }
    if (!text_is(bytes_of_string(url), "off")) {
        put_url(&collector->url, bytes_of_string(url), false);
    }
    return 0;
}

int collector_read(const struct settings *settings,
                   struct collector *ret_collector, struct buf *error)
{
    int rv;

    *ret_collector = (struct collector){.is_from_environment = false};
    buf_init(&ret_collector->url, TEXT_SIZE_MAX);
    buf_init(&ret_collector->headers, TEXT_SIZE_MAX);
    rv = read_url(settings, ret_collector, error);
    if (rv != 0 ||
        (ret_collector->url.size == 0 && buf_error(&ret_collector->url) == 0)) {
        return rv;
    }
    rv = read_files(settings, ret_collector, error);
    rv = rv != 0 ? rv : read_headers(settings, ret_collector, error);
    ret_collector->config = (struct sender_config){
        .url = (const char *)ret_collector->url.data,
        .content_type = "application/json",
        .headers = ret_collector->header_list,
        .ca_file = ret_collector->files[COLLECTOR_CA],
        .cert_file = ret_collector->files[COLLECTOR_CERT],
        .key_file = ret_collector->files[COLLECTOR_KEY],
        .timeout_ms =
            ret_collector->is_from_environment ? read_timeout_ms() : TIMEOUT_MS,
        .count_rejected = otlp_count_rejected,
        .queue_size_max = QUEUE_SIZE_MAX};
    return rv != 0 ? rv : sender_check(&ret_collector->config, error);
}

void collector_close(struct collector *collector)
{
    buf_wipe(&collector->url);
    buf_wipe(&collector->headers);
}
