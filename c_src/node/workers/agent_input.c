/* SPDX-License-Identifier: Apache-2.0
 * Messages of agents (node/workers/README.md): attach, keep-alives,
 * reports. */
#include "base/mem.h"
#include "etf/match.h"
#include "node/calls/requests.h"
#include "node/links/access.h"
#include "node/postgres/postgres.h"
#include "node/server_modules/server_modules.h"
#include "node/violations/violations.h"
#include "node/workers/attach_message.h"
#include "node/workers/internal.h"
#include "node/workers/unreachable.h"

/* What is too big, or has no memory, is missed until the next one. */
static int read_heaviest(struct bytes raw, void *arg)
{
    struct agent *agent = arg;

    if (raw.size <= AGENT_HEAVIEST_SIZE_MAX) {
        void *copy = mem_copy(raw.data, raw.size);

        mem_free((void *)(uintptr_t)agent->heaviest.data);
        agent->heaviest = bytes_of(copy, copy == NULL ? 0 : raw.size);
    }
    return 0;
}

/* Reads {Calls, Failed} since the last keep-alive. Another term is ignored. */
static void read_calls(struct node *node, struct agent *agent, struct bytes raw)
{
    uint64_t calls;
    uint64_t failed;

    if (TERM_MATCH_TUPLE(raw, AS_U64(&calls), AS_U64(&failed)) == 0 &&
        calls <= UINT32_MAX && failed <= calls) {
        agent->calls += calls;
        agent->failed_calls += failed;
        node->counters.worker_calls += calls;
        node->counters.worker_calls_failed += failed;
    }
}

/* `ms` is UINT64_MAX if the keep-alive asks for none. */
static void note_extension(struct node *node, struct agent *agent, uint64_t ms)
{
    uint32_t before_ms = agent->extension_ms;

    agent->asks_extension = ms != UINT64_MAX;
    if (!agent->asks_extension) {
        return;
    }
    agent->extension_ms = ms < REGISTRY_EXTENSION_MS_MAX
                              ? (uint32_t)ms
                              : REGISTRY_EXTENSION_MS_MAX;
    if (agent->extension_ms > before_ms) {
        node->workers->renew_due_ms = node->now_ms; /* starts wait for it */
    }
}

static void take_keepalive(struct node *node, struct agent *agent,
                           struct bytes body)
{
    struct bytes incarnation = bytes_of(NULL, 0);
    struct bytes unreached = bytes_of(NULL, 0);
    struct bytes round_trips = bytes_of(NULL, 0);
    struct bytes load = bytes_of(NULL, 0);
    struct bytes calls = bytes_of(NULL, 0);
    struct bytes config = bytes_of(NULL, 0);
    struct bytes servers = bytes_of(NULL, 0);
    uint64_t clock = 0;
    uint64_t extension_ms = UINT64_MAX;
    const struct term_key keys[] = {
        {"incarnation", AS_BINARY(&incarnation)},
        {"clock", AS_U64(&clock)},
        {"stop_extension", AS_U64(&extension_ms)},
        {"load", AS_RAW(&load)},
        {"calls", AS_RAW(&calls)},
        {"heaviest", AS_CALL(read_heaviest, agent)},
        {"config", AS_RAW(&config)},
        {"servers", AS_RAW(&servers)},
        {"round_trips", AS_RAW(&round_trips)},
        {"unreachable", AS_RAW(&unreached)},
        {"names", AS_NOTED(&agent->asks_names, AS_U64(&agent->names_index))},
    };
    int rv = TERM_MATCH(body, AS_MAP(keys));

    if (rv == 0) {
        problems_read(agent, body);
    }
    loads_read(node, agent, load);
    read_calls(node, agent, calls);
    config_updates_read(node, agent, config);
    if (rv != 0) {
        node->counters.unknown_messages++;
    } else if (agent_is_incarnation(agent, incarnation)) {
        /* cppcheck-suppress unsignedLessThanZero ; a pattern writes it */
        if (clock >= agent->clock) {
            agent->clock = clock;
            note_extension(node, agent, extension_ms);
        }
        agent->heard_ms = loop_clock_ms();
        agent->sign_ms = node->now_ms;
        agent->is_renew_due = true;
        round_trips_report(node, agent, round_trips);
        unreachable_report(node, agent, unreached);
        server_modules_report(node, agent->worker, servers);
    }
}

static bool lacks_code(const struct sandbox *sandbox, enum command_type type,
                       struct bytes reason)
{
    return type == COMMAND_FAILED && sandbox->status == SANDBOX_STARTING &&
           missing_code_is(reason);
}

/* Tells the log of a sandbox's first state. That shares the log entry of the
 * report that follows, so it costs no further fsync. */
static void note_saved(struct node *node, const struct sandbox *sandbox)
{
    if (sandbox->has_shown_state && !sandbox->has_state &&
        !postgres_stores(sandbox)) {
        consensus_submit(node, &(struct command){.type = COMMAND_SAVED,
                                                 .id = sandbox->id,
                                                 .epoch = sandbox->epoch});
    }
}

/* Handles {Id, Epoch, Term}: a sandbox started, failed or stopped. */
static void receive_report(struct node *node, const struct link *link,
                           struct bytes body, enum command_type type)
{
    struct command command = {.type = type};
    struct sandbox *sandbox;
    struct bytes term;
    size_t term_max = type == COMMAND_STARTED ? REGISTRY_PID_SIZE_MAX
                                              : REGISTRY_REASON_SIZE_MAX;
    int rv = TERM_MATCH_TUPLE(body, AS_BINARY(&command.id),
                              AS_U64(&command.epoch), AS_RAW(&term));

    if (rv != 0 || command.id.size == 0 ||
        command.id.size > REGISTRY_ID_SIZE_MAX) {
        node->counters.unknown_messages++;
        return;
    }
    /* Reports are only accepted from the owner. */
    sandbox = registry_sandbox(&node->machine.registry, command.id);
    if (sandbox == NULL || sandbox->worker == NULL ||
        !bytes_equal(sandbox->worker->name, link->inbox_peer.name)) {
        return;
    }
    if (type == COMMAND_STARTED &&
        !access_allows_pid(node, link, term, "started")) {
        return;
    }
    if (lacks_code(sandbox, type, term)) {
        /* It has not failed: other workers may have the code. */
        command.type = COMMAND_RETURN;
        term = term.size > term_max ? missing_code_reason() : term;
    }
    note_saved(node, sandbox);
    term = agent_term(node, term, term_max);
    if (type == COMMAND_STARTED) {
        orders_confirmed(sandbox, command.epoch);
        command.report.pid = term;
    } else {
        command.report.reason = term;
        if (command.epoch == sandbox->epoch) {
            orders_await_report(node, sandbox);
        }
    }
    consensus_submit(node, &command);
    requests_submitted(node, &command);
}

static void receive_keepalive(struct node *node, struct link *link,
                              struct bytes body)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);

    /* Any other agent attaches again, since no renewal comes. */
    if (agent != NULL && agent->link == link) {
        take_keepalive(node, agent, body);
    }
}

/* Reads {incarnation => I}. Returns the agent of this link, if it has that
 * incarnation. */
static struct agent *
read_incarnation(struct node *node, const struct link *link, struct bytes body)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);
    struct bytes incarnation;

    if (term_count(body) != 1 || TERM_MATCH(term_get(body, "incarnation"),
                                            AS_BINARY(&incarnation)) != 0) {
        node->counters.unknown_messages++;
        return NULL;
    }
    return agent != NULL && agent->link == link &&
                   agent_is_incarnation(agent, incarnation)
               ? agent
               : NULL;
}

/* Handles {Incarnation, [{Id, Epoch, Pid}]}: sandboxes that the agent runs, of
 * those that it was asked about. */
static void receive_running(struct node *node, struct link *link,
                            struct bytes body)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);
    struct bytes incarnation;
    struct bytes running;
    int rv = TERM_MATCH_TUPLE(body, AS_BINARY(&incarnation), AS_RAW(&running));

    if (rv != 0) {
        node->counters.unknown_messages++;
    } else if (agent != NULL && agent->link == link && agent->lease != 0 &&
               agent_is_incarnation(agent, incarnation)) {
        (void)reconcile_some(node, agent, running); /* logged */
    }
}

/* Handles a planned end: nothing runs there any more, as after a proven
 * death. */
static void receive_detach(struct node *node, struct link *link,
                           struct bytes body)
{
    struct agent *agent = read_incarnation(node, link, body);

    if (agent != NULL) {
        agent_died(node, agent, JOURNAL_CAUSE_DETACHED);
    }
}

/* Handles the end of a lease after which available sandboxes still run, until
 * the log decides about them. So the lease isn't given back early, and the
 * worker isn't hung. */
static void receive_fenced(struct node *node, struct link *link,
                           struct bytes body)
{
    struct agent *agent = read_incarnation(node, link, body);

    if (agent != NULL && !agent->is_fenced) {
        if (!agent->is_proven_dead) {
            const struct recorder_run run = agent_run(agent);

            recorder_death(node, &run, JOURNAL_CAUSE_FENCED);
        }
        agent->is_fenced = true;
    }
}

/* Handles a change of the work that a worker accepts. */
static void receive_serves(struct node *node, struct link *link,
                           struct bytes body)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);
    enum worker_serves serves = SERVES_ALL;
    struct bytes incarnation = bytes_of(NULL, 0);
    const struct term_key keys[] = {
        {"incarnation", AS_BINARY(&incarnation)},
        {"serves", AS_CALL(attach_message_serves, &serves)},
    };

    if (TERM_MATCH(body, AS_MAP(keys)) != 0) {
        node->counters.unknown_messages++;
    } else if (agent != NULL && agent->link == link &&
               agent_is_incarnation(agent, incarnation)) {
        agent->serves = serves;
        attach_describe(node, agent);
    }
}

/* Forgets an agent that now has its lease from another member. */
static void receive_left(struct node *node, struct link *link,
                         struct bytes body)
{
    struct agent *agent = read_incarnation(node, link, body);

    if (agent != NULL) {
        agent_remove(node, agent);
    }
}

static void receive_started(struct node *node, struct link *link,
                            struct bytes body)
{
    receive_report(node, link, body, COMMAND_STARTED);
}

/* Handles [{Id, Epoch, Term}]. */
static void receive_reports(struct node *node, const struct link *link,
                            struct bytes body, enum command_type type)
{
    struct term_iterator reports = term_elements(body);

    while (term_next(&reports)) {
        receive_report(node, link, reports.value, type);
    }
    node->counters.unknown_messages += reports.error != 0;
}

static void receive_all_started(struct node *node, struct link *link,
                                struct bytes body)
{
    receive_reports(node, link, body, COMMAND_STARTED);
}

static void receive_asleep(struct node *node, struct link *link,
                           struct bytes body)
{
    receive_reports(node, link, body, COMMAND_RETURN);
}

static void receive_failed(struct node *node, struct link *link,
                           struct bytes body)
{
    receive_report(node, link, body, COMMAND_FAILED);
}

static void receive_stopped(struct node *node, struct link *link,
                            struct bytes body)
{
    receive_report(node, link, body, COMMAND_STOPPED);
}

static void receive_handed_over(struct node *node, struct link *link,
                                struct bytes body)
{
    receive_report(node, link, body, COMMAND_RETURN);
}

/* Handles {Id, Epoch, not_saved | forbidden}: a sandbox that was to move goes
 * on there. */
static void receive_stays(struct node *node, struct link *link,
                          struct bytes body)
{
    const struct agent *agent = agents_find(node, link->inbox_peer.name);
    struct command command = {.type = COMMAND_RELOCATE};
    struct bytes why;

    if (TERM_MATCH_TUPLE(body,
                         AS_BINARY_IN(&command.id, 1, REGISTRY_ID_SIZE_MAX),
                         AS_U64(&command.epoch), AS_REST(&why)) != 0) {
        node->counters.unknown_messages++;
    } else if (agent != NULL && agent->link == link && agent->lease != 0) {
        command.worker = agent->worker;
        command.lease = agent->lease;
        consensus_submit(node, &command);
        node->counters.moves_forbidden += term_is(why, "forbidden");
    }
}

static void receive_spans(struct node *node, struct link *link,
                          struct bytes body)
{
    spans_receive_report(node, link->inbox_peer.name, body);
}

void agents_receive(struct node *node, struct link *link, struct bytes kind,
                    struct bytes body)
{
    static const struct {
        const char *kind;
        void (*receive)(struct node *, struct link *, struct bytes body);
    } messages[] = {
        {"keepalive", receive_keepalive},
        {"started", receive_started},
        {"all_started", receive_all_started},
        {"failed", receive_failed},
        {"stopped", receive_stopped},
        {"handed_over", receive_handed_over},
        {"asleep", receive_asleep},
        {"stays", receive_stays},
        {"attach", attach_receive},
        {"running", receive_running},
        {"detach", receive_detach},
        {"fenced", receive_fenced},
        {"provisional", provisional_answer},
        {"offer", provisional_offer},
        {"serves", receive_serves},
        {"left", receive_left},
        {"answer", surveys_agent_answer},
        {"spans", receive_spans},
        {"violations", violations_receive_report},
        {NULL, NULL},
    };

    for (size_t i = 0; messages[i].kind != NULL; i++) {
        if (bytes_is(kind, messages[i].kind)) {
            messages[i].receive(node, link, body);
            return;
        }
    }
    node->counters.unknown_messages++;
}
