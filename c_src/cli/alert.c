/* SPDX-License-Identifier: Apache-2.0
 * `quorate alert list` and `quorate alert test`. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"

#include <stdio.h>

#define NO_RECEIVER                                                   \
    "this member has no receiver of alerts; set alertmanager_url or " \
    "alert_webhook_url_file, for example\n"

#define COLUMNS(table) \
    .columns = (table), .column_count = sizeof(table) / sizeof((table)[0])

static bool is_empty(struct bytes list)
{
    struct etf_reader reader = etf_reader_of(list);
    enum etf_type type = ETF_LIST;

    return etf_peek(&reader, &type) == 0 && type == ETF_NIL;
}

/* --- alert list ----------------------------------------------------------- */

static const struct ask_column receiver_columns[] = {
    {"RECEIVER", "kind", NULL, NULL}, {"NUMBER", "number", NULL, NULL},
    {"ACTIVE", "active", NULL, NULL}, {"SENT", "sent", NULL, NULL},
    {"FAILED", "failed", NULL, NULL}, {"ERROR", "error", NULL, NULL},
};

static const struct ask_column alert_columns[] = {
    {"ALERT", "name", NULL, NULL},        {"ABOUT", "about", NULL, NULL},
    {"SEVERITY", "severity", NULL, NULL}, {"STATUS", "status", NULL, NULL},
    {"DETAIL", "detail", NULL, NULL},
};

static int describe(struct buf *text, struct bytes answer)
{
    static const struct question receiver_table = {.name = "receivers",
                                                   COLUMNS(receiver_columns)};
    static const struct question alert_table = {.name = "alerts",
                                                COLUMNS(alert_columns)};
    struct bytes receivers;
    struct bytes alerts;
    int rv;

    if (fields_find(answer, "receivers", &receivers) != 0 ||
        fields_find(answer, "alerts", &alerts) != 0) {
        return ERR_MALFORMED;
    }
    if (is_empty(receivers)) {
        buf_printf(text, NO_RECEIVER);
        return buf_error(text);
    }
    rv = render(text, &receiver_table, OPTIONS_TABLE, receivers);
    buf_printf(text, "\n%s", is_empty(alerts) ? "no alerts\n" : "");
    if (rv == 0 && !is_empty(alerts)) {
        rv = render(text, &alert_table, OPTIONS_TABLE, alerts);
    }
    return rv != 0 ? rv : buf_error(text);
}

const struct question alert_list_question = {
    .module = "quorate",
    .function = "alerts",
    .name = "alerts",
    .describe = describe,
};

/* --- alert test ----------------------------------------------------------- */

static const struct ask_column test_columns[] = {
    {"RECEIVER", "kind", NULL, NULL}, {"NUMBER", "number", NULL, NULL},
    {"OK", "ok", NULL, NULL},         {"STATUS", "status", NULL, NULL},
    {"MS", "took_ms", NULL, NULL},    {"ERROR", "error", NULL, NULL},
    {"ANSWER", "answer", NULL, NULL},
};

static void put_test(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "test_alerts");
    etf_put_list(out, 1);
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms);
    etf_put_nil(out);
}

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct etf_list list;
    struct bytes row;
    bool has_more = false;

    (void)options;
    if (is_empty(answer)) {
        (void)fprintf(stderr, "quorate: " NO_RECEIVER);
        return CLI_EXIT_CONFIG;
    }
    if (etf_list_begin(&reader, &list) != 0) {
        return CLI_EXIT_SOFTWARE;
    }
    while (etf_list_next(&list, &has_more) == 0 && has_more) {
        if (etf_read_raw(&list.element, &row) != 0 ||
            !fields_is_true(row, "ok")) {
            (void)fprintf(stderr, "quorate: a receiver has not accepted the "
                                  "test alert\n");
            return CLI_EXIT_UNAVAILABLE;
        }
    }
    return CLI_EXIT_OK;
}

const struct question alert_test_question = {
    .put_call = put_test,
    .is_slow = true,
    .name = "alert_test",
    COLUMNS(test_columns),
    .judge = judge,
};
