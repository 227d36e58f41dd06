/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/receivers.h"

#include "base/err.h"
#include "io/sys.h"
#include "settings/text.h"

#include <errno.h>
#include <unistd.h>

#define ALERTMANAGER_PATH "/api/v2/alerts"

enum { FILE_SIZE_MAX = 32 * 1024, ADDRESS_SIZE_MAX = 2 * FILE_SIZE_MAX };

/* The addresses of one kind, while they are read. */
struct reading {
    enum receiver_kind kind;
    struct buf *addresses;
    size_t count;
    size_t header_count; /* of the last one */
};

const char *receiver_kind_name(enum receiver_kind kind)
{
    static const char *const names[RECEIVER_KINDS] = {"alertmanager", "webhook",
                                                      "slack", "heartbeat"};

    return names[kind];
}

/* --- Senders -------------------------------------------------------------- */

/* The result borrows from the address and from `headers`. */
static struct sender_config
config_of(const struct settings *settings, enum receiver_kind kind,
          const struct buf *address,
          const char *headers[RECEIVER_HEADERS_MAX + 1])
{
    const char *url = (const char *)address->data;
    size_t count = 0;

    for (size_t at = strlen(url) + 1; at < address->size;
         at += strlen(url + at) + 1) {
        headers[count++] = url + at;
    }
    headers[count] = NULL;
    return (struct sender_config){
        .url = url,
        .content_type = kind == RECEIVER_HEARTBEAT ? NULL : "application/json",
        .headers = headers,
        .ca_file = settings->alert_ca_file,
        .timeout_ms = RECEIVER_TIMEOUT_MS,
        .queue_size_max = (size_t)2 * RECEIVER_BODY_SIZE_MAX};
}

int receivers_connect(const struct settings *settings,
                      const struct receiver_addresses *addresses,
                      uint32_t index, uint32_t timeout_ms,
                      struct sender **ret_sender)
{
    const char *headers[RECEIVER_HEADERS_MAX + 1];
    struct sender_config config = config_of(settings, receiver_kind_of(index),
                                            &addresses->all[index], headers);
    struct buf ignored; /* the address was checked */

    buf_init(&ignored, 0);
    config.timeout_ms = timeout_ms;
    return sender_new(&config, ret_sender, &ignored);
}

/* --- Lines ---------------------------------------------------------------- */

static bool has(struct bytes text, const char *part)
{
    return text.size > 0 &&
           memmem(text.data, text.size, part, strlen(part)) != NULL;
}

/* "Name: value", and not "https://..." or "host:9093". */
static bool is_header(struct bytes line)
{
    const uint8_t *colon = memchr(line.data, ':', line.size);

    return colon != NULL && colon + 1 < line.data + line.size &&
           (colon[1] == ' ' || colon[1] == '\t');
}

static void put_url(struct buf *address, enum receiver_kind kind,
                    struct bytes url)
{
    if (kind == RECEIVER_ALERTMANAGER && !has(url, ALERTMANAGER_PATH)) {
        const uint8_t *query = memchr(url.data, '?', url.size);
        size_t size = query == NULL ? url.size : (size_t)(query - url.data);
        bool has_slash = size > 0 && url.data[size - 1] == '/';

        buf_put(address, url.data, size - (has_slash ? 1 : 0));
        buf_printf(address, ALERTMANAGER_PATH);
        url = bytes_of(url.data + size, url.size - size);
    }
    buf_put_bytes(address, url);
}

/* Returns what is wrong with a line, which is not empty; or NULL. */
static const char *add_line(struct reading *reading, struct bytes line)
{
    struct buf *address;

    if (memchr(line.data, '\0', line.size) != NULL) {
        return "it contains a zero byte";
    }
    if (!is_header(line)) {
        if (reading->count == RECEIVERS_OF_KIND_MAX) {
            return "at most 4 URLs are allowed";
        }
        address = &reading->addresses[reading->count++];
        reading->header_count = 0;
        put_url(address, reading->kind, line);
    } else if (reading->count == 0) {
        return "a header must follow its URL";
    } else if (reading->header_count++ == RECEIVER_HEADERS_MAX) {
        return "at most 4 headers are allowed for a URL";
    } else {
        address = &reading->addresses[reading->count - 1];
        buf_put_bytes(address, line);
    }
    buf_put_u8(address, 0);
    return buf_error(address) == 0 ? NULL : err_text(buf_error(address));
}

static int add_checked(const struct settings *settings, struct reading *reading,
                       struct bytes line, struct buf *error)
{
    const char *problem = add_line(reading, line);
    const char *headers[RECEIVER_HEADERS_MAX + 1];
    struct sender_config config;

    if (problem != NULL) {
        buf_printf(error, "%s", problem);
        return ERR_BADARG;
    }
    config = config_of(settings, reading->kind,
                       &reading->addresses[reading->count - 1], headers);
    return sender_check(&config, error);
}

/* --- Files and settings --------------------------------------------------- */

static int add_lines(const struct settings *settings, struct reading *reading,
                     struct bytes text, struct buf *error)
{
    size_t error_size = error->size;

    for (size_t number = 1; text.size > 0; number++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        size_t size = end == NULL ? text.size : (size_t)(end - text.data) + 1;
        struct bytes line = text_trimmed(bytes_of(text.data, size));

        text = bytes_of(text.data + size, text.size - size);
        if (line.size == 0 || line.data[0] == '#') {
            continue;
        }
        buf_printf(error, "line %zu: ", number);
        if (add_checked(settings, reading, line, error) != 0) {
            return ERR_BADARG;
        }
        buf_truncate(error, error_size);
    }
    if (reading->count == 0) {
        buf_printf(error, "the file has no URL");
        return ERR_BADARG;
    }
    return 0;
}

static int read_secret(const char *path, struct buf *content, struct buf *error)
{
    if (strstr(path, "://") != NULL) {
        buf_printf(error, "give the name of a file that has the URL");
        return ERR_BADARG;
    }
    return sys_read_secret("file", path, FILE_SIZE_MAX, content, error);
}

static int add_file(const struct settings *settings, struct reading *reading,
                    const char *path, struct buf *error)
{
    struct buf content;
    struct buf room;
    struct bytes text = bytes_of(NULL, 0);
    int rv;

    buf_init(&content, FILE_SIZE_MAX);
    buf_init(&room, ADDRESS_SIZE_MAX);
    rv = read_secret(path, &content, error);
    if (rv == 0 && (rv = text_decode(buf_bytes(&content), &room, &text)) != 0) {
        buf_printf(error, "%s is not a text file", path);
    }
    rv = rv != 0 ? rv : add_lines(settings, reading, text, error);
    buf_wipe(&room);
    buf_wipe(&content);
    return rv;
}

/* Settings are visible in the list of processes. */
static int add_plain(const struct settings *settings, struct reading *reading,
                     struct buf *error)
{
    struct bytes rest = bytes_of_string(settings->alertmanager_url);
    struct bytes url;
    int rv = 0;

    if (has(rest, "@") || has(rest, "?") || has(rest, ": ")) {
        buf_printf(error, "a password, query or header belongs in "
                          "alertmanager_url_file");
        return ERR_BADARG;
    }
    while (rv == 0 && text_next_part(&rest, &url)) {
        rv = add_checked(settings, reading, url, error);
    }
    return rv;
}

static int read_kind(const struct settings *settings, struct reading *reading,
                     struct buf *error)
{
    const struct {
        const char *name;
        const char *path;
    } files[RECEIVER_KINDS] = {
        {"alertmanager_url_file", settings->alertmanager_url_file},
        {"alert_webhook_url_file", settings->alert_webhook_url_file},
        {"alert_slack_url_file", settings->alert_slack_url_file},
        {"alert_heartbeat_url_file", settings->alert_heartbeat_url_file}};
    size_t error_size = error->size;
    int rv = 0;

    if (files[reading->kind].path[0] != '\0') {
        buf_printf(error, "%s: ", files[reading->kind].name);
        rv = add_file(settings, reading, files[reading->kind].path, error);
    }
    if (rv == 0 && reading->kind == RECEIVER_ALERTMANAGER) {
        buf_truncate(error, error_size);
        buf_printf(error, "alertmanager_url: ");
        rv = add_plain(settings, reading, error);
    }
    if (rv == 0) {
        buf_truncate(error, error_size);
    }
    return rv;
}

int receivers_read(const struct settings *settings,
                   struct receiver_addresses *ret_addresses, struct buf *error)
{
    const char *ca_file = settings->alert_ca_file;

    for (size_t i = 0; i < RECEIVERS_MAX; i++) {
        buf_init(&ret_addresses->all[i], ADDRESS_SIZE_MAX);
    }
    if (ca_file[0] != '\0' && access(ca_file, R_OK) != 0) {
        buf_printf(error, "alert_ca_file: cannot read %s: %s", ca_file,
                   strerror(errno));
        return ERR_BADARG;
    }
    for (size_t kind = 0; kind < RECEIVER_KINDS; kind++) {
        struct reading reading = {
            .kind = (enum receiver_kind)kind,
            .addresses = &ret_addresses->all[kind * RECEIVERS_OF_KIND_MAX]};

        if (read_kind(settings, &reading, error) != 0) {
            return ERR_BADARG;
        }
    }
    return 0;
}

void receivers_close(struct receiver_addresses *addresses)
{
    for (size_t i = 0; i < RECEIVERS_MAX; i++) {
        buf_wipe(&addresses->all[i]);
    }
}
