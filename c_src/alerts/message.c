/* SPDX-License-Identifier: Apache-2.0 */
#include "alerts/message.h"

#include "base/err.h"
#include "settings/text.h"
#include "settings/timestamp.h"
#include "settings/value.h"

#include "json/json.h"
#include <inttypes.h>

/* --- Labels --------------------------------------------------------------- */

/* The rule of Prometheus. */
static bool is_label_name(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        uint8_t character = name.data[i];
        uint8_t lower = character | 0x20;

        if (character != '_' && (lower < 'a' || lower > 'z') &&
            (i == 0 || character < '0' || character > '9')) {
            return false;
        }
    }
    return name.size > 0;
}

static bool is_taken(const struct alert_labels *labels, struct bytes name)
{
    for (size_t i = 0; i < labels->count; i++) {
        if (bytes_equal(labels->names[i], name)) {
            return true;
        }
    }
    return bytes_is(name, "alertname") || bytes_is(name, "check") ||
           bytes_is(name, "severity") || bytes_is(name, "cluster_id") ||
           bytes_is(name, "node");
}

static struct bytes value_of(struct bytes pair)
{
    return text_trimmed(
        text_from(pair, size_min(text_find(pair, "=") + 1, pair.size)));
}

/* As text_next_part(), but a value in quotes may contain commas. */
static bool next_label(struct bytes *rest, struct bytes *ret_pair)
{
    const struct cursor all = cursor_of(*rest);
    const uint8_t *closing;
    struct bytes value;

    if (!text_next_part(rest, ret_pair)) {
        return false;
    }
    value = value_of(*ret_pair);
    if (value.size == 0 || text_find(value, "\"'") > 0) {
        return true;
    }
    closing = memchr(value.data + 1, value.data[0],
                     (size_t)(all.end - value.data) - 1);
    if (closing != NULL) {
        *rest = bytes_of(closing, (size_t)(all.end - closing));
        *rest = text_from(*rest, text_find(*rest, ","));
        *ret_pair = text_trimmed(
            bytes_of(ret_pair->data, (size_t)(rest->data - ret_pair->data)));
    }
    return true;
}

/* Quotes may enclose the value, as in Prometheus, but there are no escapes. */
static bool has_wrong_quotes(struct bytes value)
{
    const struct bytes inner = text_unquoted(value);
    struct buf no_text;

    buf_init(&no_text, 0);
    return inner.size < value.size
               ? memchr(inner.data, value.data[0], inner.size) != NULL
               : text_check(value, &no_text) != 0;
}

/* Returns what is wrong with NAME=VALUE, or NULL. */
static const char *add_label(struct alert_labels *labels, struct bytes pair)
{
    struct bytes name = text_trimmed(bytes_of(pair.data, text_find(pair, "=")));
    struct bytes value = text_unquoted(value_of(pair));

    if (value.size == 0) {
        return "is not of the form NAME=VALUE";
    }
    if (has_wrong_quotes(value_of(pair))) {
        return "has unmatched or typographic quotes; write "
               "NAME=VALUE,NAME=VALUE";
    }
    if (!is_label_name(name)) {
        return "has an invalid name; use letters, digits and _";
    }
    if (is_taken(labels, name)) {
        return "has a name that is already in use";
    }
    if (labels->count == ALERT_LABELS_MAX) {
        return "is one too many; at most 8 labels are allowed";
    }
    labels->names[labels->count] = name;
    labels->values[labels->count++] = value;
    return NULL;
}

int alert_labels_parse(struct bytes text, struct alert_labels *ret_labels,
                       struct buf *error)
{
    struct alert_labels labels = {.count = 0};
    struct bytes pair;

    while (next_label(&text, &pair)) {
        const char *problem = add_label(&labels, pair);

        if (problem != NULL) {
            value_put_quoted(error, pair);
            buf_printf(error, " %s", problem);
            return ERR_BADARG;
        }
    }
    *ret_labels = labels;
    return 0;
}

/* --- Pieces --------------------------------------------------------------- */

/* Appends `,"key":"text"`; "" becomes null. */
static void put_field(struct buf *json, const char *key, const char *text)
{
    buf_printf(json, ",\"%s\":", key);
    if (text[0] == '\0') {
        buf_printf(json, "null");
    } else {
        json_put_string(json, bytes_of_string(text));
    }
}

/* RFC 3339. */
static void put_time(struct buf *json, const char *key, uint64_t wall_ms)
{
    buf_printf(json, ",\"%s\":\"%s\"", key,
               timestamp_text((int64_t)wall_ms, TIMESTAMP_MS).text);
}

/* Appends a text that was built in `text` as a string, and closes `text`. */
static void put_built(struct buf *json, struct buf *text)
{
    json_put_string(json, buf_bytes(text));
    if (json->error == 0) {
        json->error = buf_error(text);
    }
    buf_close(text);
}

static void put_labels(struct buf *json, const struct alert_labels *labels,
                       const char *separator)
{
    for (size_t i = 0; i < labels->count; i++) {
        buf_printf(json, "%s", i == 0 ? separator : ",");
        json_put_string(json, labels->names[i]);
        buf_put_u8(json, ':');
        json_put_string(json, labels->values[i]);
    }
}

static const char *severity_of(const struct alert *alert)
{
    return alert->is_critical ? "critical" : "warning";
}

/* "member_down on q2@host: connection refused" */
static void put_summary(struct buf *text, const struct alert *alert)
{
    buf_printf(text, "%s%s%s%s%s", alert->name,
               alert->about[0] == '\0' ? "" : " on ", alert->about,
               alert->detail[0] == '\0' ? "" : ": ", alert->detail);
    if (alert->finding_count > 1) {
        buf_printf(text, " (and %" PRIu32 " more)", alert->finding_count - 1);
    }
}

static void put_summary_string(struct buf *json, const struct alert *alert)
{
    struct buf text;

    buf_init(&text, json->size_max);
    put_summary(&text, alert);
    put_built(json, &text);
}

/* --- Alertmanager --------------------------------------------------------- */

/* member_down becomes QuorateMemberDown, as in the rules for Prometheus. A
 * check's name has only small letters and _. */
static void put_alert_name(struct buf *json, const char *name)
{
    buf_printf(json, "\"alertname\":\"Quorate");
    for (size_t i = 0; name[i] != '\0'; i++) {
        bool is_initial = i == 0 || name[i - 1] == '_';

        if (name[i] != '_') {
            buf_put_u8(json,
                       (uint8_t)(is_initial ? name[i] - 'a' + 'A' : name[i]));
        }
    }
    buf_put_u8(json, '"');
}

void alert_message_put_alertmanager(struct buf *json,
                                    const struct alert_message *message)
{
    buf_put_u8(json, '[');
    for (size_t i = 0; i < message->count; i++) {
        const struct alert *alert = message->alerts[i];

        buf_printf(json, "%s{\"labels\":{", i == 0 ? "" : ",");
        put_alert_name(json, alert->name);
        put_field(json, "check", alert->name);
        put_field(json, "severity", severity_of(alert));
        buf_printf(json, ",\"cluster_id\":\"%016" PRIx64 "\"", alert->cluster);
        if (alert->about[0] != '\0') {
            put_field(json, "node", alert->about);
        }
        put_labels(json, message->labels, ",");
        buf_printf(json, "},\"annotations\":{\"summary\":");
        put_summary_string(json, alert);
        put_field(json, "description", alert->meaning);
        put_field(json, "action", alert->action);
        put_field(json, "advice", alert->advice);
        buf_put_u8(json, '}');
        /* The clock may have been set back since. */
        put_time(json, "startsAt",
                 alert->started_ms < message->wall_ms ? alert->started_ms
                                                      : message->wall_ms);
        put_time(json, "endsAt",
                 message->wall_ms + message->resolve_ms - alert->absent_ms);
        buf_put_u8(json, '}');
    }
    buf_put_u8(json, ']');
}

/* --- Webhooks ------------------------------------------------------------- */

static void put_webhook_alert(struct buf *json, const struct alert *alert)
{
    struct buf key;

    buf_init(&key, json->size_max);
    buf_printf(&key, "%016" PRIx64 "/%s/%s", alert->cluster, alert->name,
               alert->about);
    buf_printf(json, "{\"key\":");
    put_built(json, &key);
    put_field(json, "status", alert_status_name(alert->status));
    buf_printf(json, ",\"cluster_id\":\"%016" PRIx64 "\"", alert->cluster);
    put_field(json, "name", alert->name);
    put_field(json, "severity", severity_of(alert));
    put_field(json, "about", alert->about);
    buf_printf(json, ",\"summary\":");
    put_summary_string(json, alert);
    put_field(json, "detail", alert->detail);
    put_field(json, "meaning", alert->meaning);
    put_field(json, "action", alert->action);
    put_field(json, "advice", alert->advice);
    put_time(json, "started_at", alert->started_ms);
    if (alert->status == ALERT_RESOLVED) {
        put_time(json, "ended_at", alert->seen_ms);
    } else {
        put_field(json, "ended_at", "");
    }
    buf_put_u8(json, '}');
}

void alert_message_put_webhook(struct buf *json,
                               const struct alert_message *message)
{
    buf_printf(json, "{\"schema\":\"quorate.alert/1\",\"member\":");
    json_put_string(json, message->member);
    buf_printf(json, ",\"labels\":{");
    put_labels(json, message->labels, "");
    buf_printf(json, "},\"alerts\":[");
    for (size_t i = 0; i < message->count; i++) {
        buf_printf(json, "%s", i == 0 ? "" : ",");
        put_webhook_alert(json, message->alerts[i]);
    }
    buf_printf(json, "]}");
}

/* --- Slack ---------------------------------------------------------------- */

/* Appends text within a line. Slack reads <...> as a link or a mention. */
static void put_escaped(struct buf *text, struct bytes raw)
{
    for (size_t i = 0; i < raw.size; i++) {
        uint8_t character = raw.data[i];

        if (character == '&') {
            buf_printf(text, "&amp;");
        } else if (character == '<') {
            buf_printf(text, "&lt;");
        } else if (character == '>') {
            buf_printf(text, "&gt;");
        } else {
            buf_put_u8(text, character < ' ' ? ' ' : character);
        }
    }
}

static void put_slack_alert(struct buf *text, const struct alert *alert)
{
    struct buf summary;

    buf_init(&summary, text->size_max);
    put_summary(&summary, alert);
    buf_printf(text, "[%s] ",
               alert->status == ALERT_RESOLVED ? "RESOLVED"
               : alert->is_critical            ? "CRITICAL"
                                               : "WARNING");
    put_escaped(text, buf_bytes(&summary));
    buf_close(&summary);
    if (alert->status != ALERT_RESOLVED) {
        buf_put_u8(text, '\n');
        put_escaped(text, bytes_of_string(alert->meaning));
        buf_printf(text, "\nWhat to do: ");
        put_escaped(text, bytes_of_string(alert->advice));
    }
    buf_printf(text, "\n\n");
}

void alert_message_put_slack(struct buf *json,
                             const struct alert_message *message)
{
    struct buf text;

    buf_init(&text, json->size_max);
    for (size_t i = 0; i < message->count; i++) {
        put_slack_alert(&text, message->alerts[i]);
    }
    buf_printf(&text, "Quorate cluster %016" PRIx64 ", ",
               message->count == 0 ? 0 : message->alerts[0]->cluster);
    for (size_t i = 0; i < message->labels->count; i++) {
        put_escaped(&text, message->labels->names[i]);
        buf_put_u8(&text, '=');
        put_escaped(&text, message->labels->values[i]);
        buf_printf(&text, ", ");
    }
    buf_printf(&text, "sent by ");
    put_escaped(&text, message->member);
    buf_printf(json, "{\"text\":");
    put_built(json, &text);
    buf_printf(json, ",\"mrkdwn\":false,\"unfurl_links\":false}");
}
