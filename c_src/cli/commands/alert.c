/* SPDX-License-Identifier: Apache-2.0
 * `quorate alert list` and `quorate alert test`. */
#include "cli/commands.h"

#include <stdio.h>

#define NO_RECEIVER                                                   \
    "this member has no receiver of alerts; set alertmanager_url or " \
    "alert_webhook_url_file, for example\n"

/* --- alert list ----------------------------------------------------------- */

static const struct column receiver_columns[] = {
    {"RECEIVER", "kind", cell_value},
    {"NUMBER", "number", cell_value},
    {"ACTIVE", "active", cell_value},
    {"SENT", "sent", cell_value},
    {"FAILED", "failed", cell_value},
    {"ERROR", "error", cell_value},
    {0},
};

static const struct column alert_columns[] = {
    {"ALERT", "name", cell_value},        {"ABOUT", "about", cell_value},
    {"SEVERITY", "severity", cell_value}, {"STATUS", "status", cell_value},
    {"DETAIL", "detail", cell_value},     {0},
};

static void describe(struct buf *text, struct bytes answer)
{
    struct bytes receivers = term_get(answer, "receivers");
    struct bytes alerts = term_get(answer, "alerts");

    if (term_has_type(receivers, ETF_NIL)) {
        buf_printf(text, NO_RECEIVER);
        return;
    }
    render_table(text, receiver_columns, receivers);
    buf_put_u8(text, '\n');
    if (term_has_type(alerts, ETF_NIL)) {
        buf_printf(text, "no alerts\n");
    } else {
        render_table(text, alert_columns, alerts);
    }
}

const struct question alert_list_question = {
    .module = "quorate",
    .function = "alerts",
    .name = "alerts",
    .describe = describe,
};

/* --- alert test ----------------------------------------------------------- */

static const struct column test_columns[] = {
    {"RECEIVER", "kind", cell_value}, {"NUMBER", "number", cell_value},
    {"OK", "ok", cell_value},         {"STATUS", "status", cell_value},
    {"MS", "took_ms", cell_value},    {"ERROR", "error", cell_value},
    {"ANSWER", "answer", cell_value}, {0},
};

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    (void)options;
    if (term_count(answer) == 0) {
        (void)fprintf(stderr, "quorate: " NO_RECEIVER);
        return CLI_EXIT_CONFIG;
    }
    TERM_FOREACH (row, answer) {
        if (!term_get_bool(row, "ok")) {
            (void)fprintf(stderr, "quorate: a receiver has not accepted the "
                                  "test alert\n");
            return CLI_EXIT_UNAVAILABLE;
        }
    }
    return CLI_EXIT_OK;
}

const struct question alert_test_question = {
    .module = "quorate",
    .function = "test_alerts",
    .timeout = TIMEOUT_WHOLE,
    .is_slow = true,
    .name = "alert_test",
    .columns = test_columns,
    .judge = judge,
};
