/* SPDX-License-Identifier: Apache-2.0
 * Keeps the problems that each worker reports, for the health checks. */
#include "base/ascii.h"
#include "etf/match.h"
#include "node/workers/internal.h"

/* Reads {Id, Reason}. A long id is truncated. */
static bool read_example(struct bytes raw, char *text, size_t size)
{
    struct bytes reason;
    struct bytes id;
    size_t at;

    if (TERM_MATCH_TUPLE(raw, AS_BINARY(&id), AS_BINARY(&reason)) != 0) {
        return false;
    }
    at = ascii_copy_printable(text, size / 2, reason);
    at += ascii_copy_printable(text + at, size - at, bytes_of_string(" in \""));
    at += ascii_copy_printable(text + at, size - at - 1, id);
    ascii_copy(text + at, size - at, bytes_of_string("\""));
    return true;
}

/* Reads {Count, [{Id, Reason}]}. Another term is ignored. */
static int read_examples(struct bytes raw, struct server_problem *it,
                         size_t size)
{
    struct bytes examples;

    it->example_count = 0;
    if (TERM_MATCH_TUPLE(raw, AS_U64(&it->count), AS_REST(&examples)) == 0) {
        TERM_FOREACH (example, examples) {
            if (it->example_count == SERVER_EXAMPLES_MAX ||
                !read_example(example, it->examples[it->example_count], size)) {
                break;
            }
            it->example_count++;
        }
    }
    return 0;
}

static int read_servers(struct bytes raw, void *problem)
{
    return read_examples(raw, problem, SERVER_EXAMPLE_SIZE);
}

static int read_trees(struct bytes raw, void *problem)
{
    return read_examples(raw, problem, TREE_EXAMPLE_SIZE);
}

void problems_set_example(struct worker_problem *problem, struct bytes id)
{
    ascii_copy_printable(problem->example, sizeof(problem->example), id);
}

/* Reads {Count, Id}. Another term is ignored. */
static int read_problem(struct bytes raw, void *problem)
{
    struct bytes id;
    uint64_t count;

    if (TERM_MATCH_TUPLE(raw, AS_U64(&count), AS_BINARY(&id)) == 0) {
        ((struct worker_problem *)problem)->count = count;
        problems_set_example(problem, id);
    }
    return 0;
}

/* Reads {UnixSeconds, File}. Another term is ignored. */
static int read_certificate(struct bytes raw, void *arg)
{
    struct agent_certificate *certificate = arg;
    struct bytes file;
    uint64_t expiry_s;

    if (TERM_MATCH_TUPLE(raw, AS_U64(&expiry_s), AS_BINARY(&file)) == 0) {
        certificate->expiry_s = expiry_s;
        ascii_copy_printable(certificate->file, sizeof(certificate->file),
                             file);
    }
    return 0;
}

static int read_problems_of_trees(struct agent *agent, struct bytes body)
{
    const struct term_key keys[] = {
        {"code_change_skipped",
         AS_CALL(read_trees, &agent->servers[TREES_NOT_CONVERTED])},
        {"trees_not_carried",
         AS_CALL(read_trees, &agent->servers[TREES_NOT_CARRIED])},
        {"tree_states_set_aside",
         AS_CALL(read_trees, &agent->servers[TREES_SET_ASIDE])},
        {"tree_parts_left_out",
         AS_CALL(read_trees, &agent->servers[TREES_LEFT_OUT])},
        {"trees_not_durable",
         AS_CALL(read_trees, &agent->servers[TREES_NOT_DURABLE])},
        {"checkpoints_lose_state",
         AS_CALL(read_trees, &agent->servers[TREES_LOSING_STATE])},
        {"tree_init_skipped",
         AS_CALL(read_trees, &agent->servers[TREES_INIT_SKIPPED])},
        {"tree_hints", AS_CALL(read_trees, &agent->servers[TREES_HINTED])},
        {"boot_starts_failing",
         AS_CALL(read_trees, &agent->servers[BOOT_STARTS_FAILING])},
    };

    return TERM_MATCH(body, AS_MAP(keys));
}

int problems_read(struct agent *agent, struct bytes body)
{
    const struct term_key keys[] = {
        {"checkpoints_failing",
         AS_CALL(read_problem, &agent->problems[PROBLEM_CHECKPOINTS_FAILING])},
        {"checkpoints_incomplete",
         AS_CALL(read_problem,
                 &agent->problems[PROBLEM_CHECKPOINTS_INCOMPLETE])},
        {"workers_apart",
         AS_CALL(read_problem, &agent->problems[PROBLEM_WORKERS_APART])},
        {"certificate", AS_CALL(read_certificate, &agent->certificate)},
        {"log_blocked",
         AS_CALL(read_problem, &agent->problems[PROBLEM_LOG_BLOCKED])},
        {"work_late",
         AS_CALL(read_servers, &agent->servers[SERVERS_WORK_LATE])},
        {"saves_behind",
         AS_CALL(read_problem, &agent->problems[PROBLEM_SAVES_BEHIND])},
        {"restores_behind",
         AS_CALL(read_problem, &agent->problems[PROBLEM_RESTORES_BEHIND])},
        {"stop_timeout_short",
         AS_CALL(read_problem, &agent->problems[PROBLEM_STOP_TIMEOUT_SHORT])},
        {"timers_failing",
         AS_CALL(read_trees, &agent->servers[SERVERS_TIMERS_FAILING])},
        {"servers_not_loading",
         AS_CALL(read_servers, &agent->servers[SERVERS_NOT_LOADING])},
        {"states_not_starting",
         AS_CALL(read_servers, &agent->servers[STATES_NOT_STARTING])},
        {"work_failing",
         AS_CALL(read_servers, &agent->servers[SERVERS_WORK_FAILING])},
        {"work_held",
         AS_CALL(read_servers, &agent->servers[SERVERS_WORK_HELD])},
        {"request_horizon_ahead",
         AS_CALL(read_servers, &agent->servers[SERVERS_HORIZON_AHEAD])},
        {"work_replaced",
         AS_CALL(read_servers, &agent->servers[SERVERS_WORK_REPLACED])},
        {"servers_hung", AS_CALL(read_servers, &agent->servers[SERVERS_HUNG])},
        {"jobs_hung",
         AS_CALL(read_servers, &agent->servers[SERVERS_JOBS_HUNG])},
        {"steps_in_transactions",
         AS_CALL(read_servers, &agent->servers[SERVERS_STEPS_IN_TRANSACTIONS])},
        {"projections_lagging",
         AS_CALL(read_servers, &agent->servers[SERVERS_PROJECTIONS_LAGGING])},
    };
    int rv;

    agent->certificate.expiry_s = 0;
    for (size_t i = 0; i < WORKER_PROBLEM_KINDS; i++) {
        agent->problems[i].count = 0;
    }
    for (size_t i = 0; i < SERVER_PROBLEM_KINDS; i++) {
        agent->servers[i].example_count = 0;
    }
    rv = TERM_MATCH(body, AS_MAP(keys));
    return rv == 0 ? read_problems_of_trees(agent, body) : rv;
}
