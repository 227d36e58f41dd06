/* SPDX-License-Identifier: Apache-2.0
 * `quorate audit`: the newest management calls, from a member's audit log. */
#include "api/request.h"
#include "cli/commands.h"
#include "etf/writer.h"

#include <stdio.h>

enum { ROWS_DEFAULT = 100 };

static const struct ask_column columns[] = {
    {"TIME", "time", NULL, NULL},
    {"PEER", "peer", NULL, NULL},
    {"CERTIFICATE", "serial", NULL, NULL},
    {"FUNCTION", "function", NULL, NULL},
    {"ARGUMENTS", "arguments", NULL, NULL},
    {"RESULT", "result", NULL, NULL},
    {"COUNT", "count", NULL, NULL},
};

static void put_call(struct buf *out, const struct options *options)
{
    uint32_t limit =
        options->local.limit == 0 ? ROWS_DEFAULT : options->local.limit;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "audit_log");
    etf_put_list(out, 1);
    etf_put_map(out, 2);
    etf_put_atom(out, "limit");
    etf_put_u64(out, limit);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms);
    etf_put_nil(out);
}

int audit_log_run(const struct options *options)
{
    if (options->local.limit > API_LIMIT_MAX) {
        (void)fputs("quorate: --limit can be at most 10000 here; the file "
                    "audit.jsonl in the member's data directory has more\n",
                    stderr);
        return CLI_EXIT_USAGE;
    }
    return client_run(options);
}

const struct question audit_log_question = {
    .put_call = put_call,
    .name = "audit",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};
