/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/postgres_advice.h"

#include "node/postgres/postgres.h"

#define LOST_NODE                                                            \
    "Start a node in its place; it needs neither the name nor the disk. If " \
    "the node still runs, check the network to it: `quorate partitions`."

/* NULL keeps the text of the table. */
static const struct {
    const char *check;
    bool (*applies)(const struct node *node);
    const char *meaning;
    const char *action;
    const char *advice;
} rows[] = {
    {.check = "postgres_held",
     .applies = postgres_awaits_running,
     .meaning = "This node has not joined the running cluster that has its "
                "name and its database.",
     .advice = "If that node has just died, wait: with `adopt_after` or "
               "`postgres_failover`, this node takes over, or says why it "
               "can't. If both belong together, check `peers`, the cookie and "
               "the network. Otherwise stop the one that is not production, "
               "and give it its own `cluster` name."},
    {.check = "postgres_unavailable",
     .applies = postgres_limits_leases,
     .action = "Calls return `store_unavailable`. If no node reaches the "
               "database, all sandboxes stop before `adopt_after` is over, and "
               "restart once it is back."},
    {.check = "postgres_refuses",
     .applies = postgres_limits_leases,
     .action = "Such calls time out, or return `no_space` or "
               "`store_unavailable`. While the heartbeat is too slow for "
               "`adopt_after`, all sandboxes are stopped."},
    {.check = "postgres_suspect",
     .applies = postgres_limits_leases,
     .action = "All sandboxes stop, and calls return `store_unavailable` until "
               "a person decides."},
    {.check = "postgres_suspect",
     .applies = postgres_lacks_commits,
     .meaning = "PostgreSQL lacks commits that it had acknowledged.",
     .advice = "If a server has them, bring it back, and run `quorate store "
               "accept --run-work`: that loses nothing. Otherwise stop all "
               "nodes, start a "
               "new cluster with `await_restore`, and adopt: all states in the "
               "database go back to the same moment, and those on the members "
               "are lost. Last, `quorate store accept` needs no "
               "restart, but mixes two moments and repeats later deletions, "
               "which can lose messages; `--dry-run` counts them."},
    {.check = "restore_incomplete",
     .applies = postgres_is_held,
     .advice = "Run `quorate backup restore`, or `quorate store adopt`."},
    {.check = "no_quorum",
     .applies = postgres_can_fail_over,
     .action = "Calls return `no_quorum`. Unless a majority runs elsewhere, a "
               "node that reaches the database takes over after `adopt_after`.",
     .advice = "Wait for the takeover. If none comes, see `quorate store "
               "status`, check the network between the nodes, and start a node "
               "that has a vote."},
    {.check = "member_down",
     .applies = postgres_can_fail_over,
     .advice = LOST_NODE},
    {.check = "member_silent",
     .applies = postgres_can_fail_over,
     .advice = LOST_NODE},
};

static const char *either(const char *text, const char *otherwise)
{
    return text != NULL ? text : otherwise;
}

void postgres_advice_apply(const struct node *node,
                           struct health_finding *finding)
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        if (bytes_is(finding->name, rows[i].check) && rows[i].applies(node)) {
            finding->meaning = either(rows[i].meaning, finding->meaning);
            finding->action = either(rows[i].action, finding->action);
            finding->advice = either(rows[i].advice, finding->advice);
        }
    }
}
