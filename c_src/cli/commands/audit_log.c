/* SPDX-License-Identifier: Apache-2.0
 * `quorate audit`: the newest management calls, from a member's audit log. */
#include "api/request.h"
#include "cli/commands.h"

#include <stdio.h>

enum { ROWS_DEFAULT = 100 };

static const struct column columns[] = {
    {"TIME", "time", cell_value},
    {"PEER", "peer", cell_value},
    {"CERTIFICATE", "serial", cell_value},
    {"FUNCTION", "function", cell_value},
    {"ARGUMENTS", "arguments", cell_value},
    {"RESULT", "result", cell_value},
    {"COUNT", "count", cell_value},
    {0},
};

static void put_call(struct member_call *call, const struct options *options)
{
    struct term_map map = call_options(call, options->timeout_ms);

    pair_u64(&map, "limit",
             options->local.limit == 0 ? ROWS_DEFAULT : options->local.limit);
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
    .module = "quorate",
    .function = "audit_log",
    .put_call = put_call,
    .name = "audit",
    .columns = columns,
};
