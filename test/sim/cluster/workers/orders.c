/* SPDX-License-Identifier: Apache-2.0
 * What an agent does with the messages of members. The table decides about each
 * order, as in quorate_agent_starts and quorate_agent_stops. */
#include "base/ensure.h"
#include "etf/build.h"
#include "etf/term.h"
#include "sim/cluster/workers/workers.h"
#include "unit/node/terms.h"

#include <inttypes.h>
#include <string.h>

static struct counter *counter_of(struct agent *agent, struct bytes order)
{
    FOREACH_COUNTER(each, agent)
    {
        if (bytes_is(term_get_binary(order, "id"), id_name(each->row.id))) {
            return each;
        }
    }
    world_fail("order for a lock", "%s gets an order for no sandbox",
               agent->host->name);
}

static void report_known(const struct counter *counter, enum decision decision,
                         uint64_t epoch, const char *absent)
{
    const struct end *end = &counter->row.last_end;

    if (decision == DECIDE_REPORT_START) {
        report_start(counter);
    } else if (decision == DECIDE_REPORT_END) {
        report_end(counter, ending_name(end->ending), epoch, end->reason);
    } else if (decision == DECIDE_REPORT_ABSENT) {
        report_end(counter, absent, epoch, "not_running");
    }
}

/* --- Stops ---------------------------------------------------------------- */

static void surrender(struct counter *counter, uint64_t epoch, uint64_t owner)
{
    const enum decision decision = table_stop(&counter->row, epoch);

    if (decision == DECIDE_STOP) {
        counter->life.owner_epoch = owner;
        counter_stop(counter, PURPOSE_SURRENDER, "not_owner");
    } else if (decision == DECIDE_KILL) {
        counter_end(counter, ENDING_STOPPED, "not_owner");
    }
}

static void move(struct counter *counter, struct bytes order)
{
    const uint64_t epoch = term_get_u64(order, "epoch");
    const enum decision decision = table_stop(&counter->row, epoch);

    if (decision == DECIDE_STOP) {
        counter_stop(counter,
                     term_get_bool(order, "sleeps") ? PURPOSE_SLEEP
                                                    : PURPOSE_MOVE,
                     "shutdown");
    }
    report_known(counter, decision, epoch, "stopped");
}

static void stop(struct agent *agent, struct bytes order)
{
    struct counter *counter = counter_of(agent, order);
    const uint64_t epoch = term_get_u64(order, "epoch");
    const struct bytes atom = term_atom(term_get(order, "reason"));
    char reason[REASON_SIZE];
    enum decision decision;

    if (term_get_u64(order, "owner_epoch") != 0) {
        surrender(counter, epoch, term_get_u64(order, "owner_epoch"));
        return;
    }
    if (term_get_bool(order, "moves")) {
        move(counter, order);
        return;
    }
    (void)snprintf(reason, sizeof(reason), "%.*s", (int)atom.size, atom.data);
    decision = table_stop(&counter->row, epoch);
    if (decision == DECIDE_STOP) {
        counter_stop(counter, PURPOSE_STOP, reason);
    } else if (decision == DECIDE_KILL) {
        counter_end(counter, ENDING_STOPPED, reason);
    }
    report_known(counter, decision, epoch, "stopped");
}

/* --- Starts --------------------------------------------------------------- */

static void put_terms(struct buf *out, struct bytes order)
{
    buf_clear(out);
    etf_put_raw(out, term_get(order, "spec"));
    etf_put_raw(out, term_get(order, "options"));
}

static uint64_t prior_of(const struct counter *counter, struct bytes order)
{
    const struct bytes prior = term_get(order, "prior");
    struct buf terms;
    bool is_same;

    if (term_is(prior, "none") || term_u64(prior) != 0) {
        return term_is(prior, "none") ? PRIOR_NONE : term_u64(prior);
    }
    buf_init(&terms, MESSAGE_SIZE_MAX);
    put_terms(&terms, order);
    is_same = bytes_equal(buf_bytes(&terms), buf_bytes(&counter->terms));
    buf_close(&terms);
    return counter->row.exists && counter->row.epoch == 0 && is_same
               ? 0
               : PRIOR_NONE;
}

static void start(struct agent *agent, struct bytes order)
{
    struct counter *counter = counter_of(agent, order);
    const uint64_t epoch = term_get_u64(order, "epoch");
    enum decision decision;

    if (agent->mode != AGENT_SERVES ||
        !lease_may_act(&agent->lease, epoch, agent_clock(agent))) {
        return;
    }
    decision = table_start(&counter->row, epoch, prior_of(counter, order));
    if (decision == DECIDE_REPLACE) {
        counter_end(counter, ENDING_STOPPED, "superseded");
    }
    if (decision == DECIDE_START && agent_has_mishap()) {
        table_refused(&counter->row, epoch, "{refused,memory}");
        report_end(counter, "handed_over", epoch, "{refused,memory}");
    } else if (decision == DECIDE_START || decision == DECIDE_REPLACE) {
        table_insert(&counter->row, epoch,
                     term_is(term_get(order, "mode"), "available"));
        counter_start(counter, order);
    } else if (decision == DECIDE_TAKE_OVER) {
        table_take_over(&counter->row, epoch);
        counter_take_over(counter, order);
    } else if (decision == DECIDE_SURRENDER) {
        surrender(counter, counter->row.epoch, epoch);
    }
    report_known(counter, decision, epoch, "failed");
}

static bool is_current(const struct agent *agent, struct bytes body)
{
    return incarnation_of(term_get_binary(body, "incarnation")) ==
           agent->lease.incarnation;
}

static void start_provisional(struct agent *agent, struct bytes order)
{
    struct counter *counter = counter_of(agent, order);
    struct row *row = &counter->row;
    const unsigned member = member_number(term_get(order, "member"));
    const uint64_t number = term_get_u64(order, "number");
    const bool may_start =
        agent->lease.until == NEVER && agent->mode == AGENT_SERVES;
    enum decision decision;

    if (!is_current(agent, order)) {
        return;
    }
    decision = may_start ? table_ask(row) : DECIDE_NOTHING;
    if (decision == DECIDE_START) {
        table_insert(row, 0, true);
        put_terms(&counter->terms, order);
        counter_start(counter, order);
    }
    if (decision == DECIDE_START || decision == DECIDE_EXISTS) {
        say(agent, member, "provisional", row->child,
            "{%" PRIu64 ", %s, %" PRIu64 ", @}", number,
            decision == DECIDE_START ? "started" : "exists", row->epoch);
    } else {
        say(agent, member, "provisional", 0, "{%" PRIu64 ", refused, 0, %s}",
            number, may_start ? "busy" : "leased");
    }
}

/* --- Other orders --------------------------------------------------------- */

static void confirm(struct agent *agent, struct bytes order)
{
    struct counter *counter = counter_of(agent, order);
    const uint64_t epoch = term_get_u64(order, "epoch");

    report_known(counter, table_confirm(&counter->row, epoch), epoch, "failed");
}

static void pinned(struct agent *agent, struct bytes order)
{
    struct counter *counter = counter_of(agent, order);

    if (counter->row.epoch == term_get_u64(order, "epoch")) {
        counter->life.may_sleep = false;
    }
}

static void running(struct agent *agent, struct bytes order)
{
    if (is_current(agent, order)) {
        say_running(counter_of(agent, order));
    }
}

static void hand_back(struct agent *agent, struct bytes order)
{
    if (is_current(agent, order)) {
        agent_hand_back(agent);
    }
}

/* Like quorate_config_table, it ignores a late message of an earlier member. */
static void config(struct agent *agent, struct bytes body)
{
    const uint64_t cluster = term_u64(term_get(body, "from"));
    const uint64_t revision = term_u64(term_at(term_get(body, "position"), 0));

    if (cluster != agent->config_cluster || revision > agent->config_revision) {
        agent->config_cluster = cluster;
        agent->config_revision = revision;
    }
}

/* --- Questions ------------------------------------------------------------ */

static void put_answer(struct buf *out, const struct agent *agent,
                       struct bytes question)
{
    const struct bytes topic =
        term_has_type(question, ETF_TUPLE) ? term_at(question, 0) : question;
    char text[TEXT_MAX] = "no_answer";

    if (term_is(topic, "deployment")) {
        (void)snprintf(text, sizeof(text),
                       "#{failed_starts => %u, writes => 1}",
                       agent->failed_starts);
    } else if (term_is(topic, "config_validate") ||
               term_is(topic, "config_applied")) {
        (void)snprintf(text, sizeof(text), "{applied, %" PRIu64 ", []}",
                       term_u64(term_at(question, 1)));
    } else if (term_is(topic, "code") || term_is(topic, "save")) {
        (void)snprintf(text, sizeof(text), "%u",
                       term_is(topic, "code") ? agent->release : 0);
    } else if (term_is(topic, "tasks") || term_is(topic, "compare")) {
        (void)snprintf(text, sizeof(text), "[]");
    } else if (term_is(topic, "checkpoint") ||
               term_is(topic, "free_resources")) {
        (void)snprintf(text, sizeof(text), "ok");
    }
    terms_put(out, text, bytes_of(NULL, 0));
}

static void ask(struct agent *agent, struct bytes envelope)
{
    struct buf body;

    buf_init(&body, MESSAGE_SIZE_MAX);
    TERM_PUT_TUPLE(&body, OF_RAW(term_at(envelope, 0)),
                   OF_RAW(term_at(envelope, 1)), OF_RAW(term_at(envelope, 2)),
                   OF_NEXT);
    put_answer(&body, agent, term_at(envelope, 3));
    say_term(agent, lease_member(&agent->lease), "answer", buf_bytes(&body));
    buf_close(&body);
}

/* --- The lease ------------------------------------------------------------ */

static struct names names_of(struct bytes list)
{
    struct names names = {.count = 0};

    TERM_FOREACH (name, list) {
        if (names.count == MEMBER_HOSTS) {
            world_fail("name twice", "a list of members is too long");
        }
        names.at[names.count++] = member_number(name);
    }
    return names;
}

static bool step_lease(struct agent *agent, struct bytes kind,
                       struct bytes body)
{
    static const char *const kinds[] = {
        [ON_ATTACHED] = "attached", [ON_RENEWED] = "renewed",
        [ON_MEMBERS] = "members",   [ON_KNOW] = "know",
        [ON_PROBE] = "probe",       [ON_LEASE_LOST] = "lease_lost",
        [ON_REFUSED] = "refused"};
    struct lease_event event = {.kind = ON_TICK};

    while (kinds[event.kind] == NULL || !bytes_is(kind, kinds[event.kind])) {
        if (event.kind++ == ON_REFUSED) {
            return false;
        }
    }
    event.member = member_number(term_get(body, "member"));
    event.incarnation = incarnation_of(term_get_binary(body, "incarnation"));
    event.id = term_get_u64(body, "lease");
    event.clock = term_get_u64(body, "clock");
    event.ttl = term_get_u64(body, "ttl_owner");
    event.interval = term_get_u64(body, "keepalive_interval");
    event.cluster = term_get_u64(body, "cluster");
    event.members =
        names_of(event.kind == ON_KNOW ? body : term_get(body, "members"));
    agent_step_lease(agent, &event);
    return true;
}

void orders_receive(struct host *host, struct bytes kind, struct bytes body)
{
    static const struct {
        const char *kind;
        void (*receive)(struct agent *agent, struct bytes body);
    } orders[] = {{"start", start},   {"provisional", start_provisional},
                  {"stop", stop},     {"confirm", confirm},
                  {"pinned", pinned}, {"running", running},
                  {"config", config}, {"hand_back", hand_back},
                  {"ask", ask}};
    struct agent *agent = agent_of(host);
    const uint64_t cluster = term_get_u64(body, "cluster");

    if (!bytes_is(kind, "renewed")) {
        trace_term(body, "%s hears %.*s", host->name, (int)kind.size,
                   kind.data);
    }
    if (step_lease(agent, kind, body) ||
        (cluster != 0 && cluster != agent->lease.cluster)) {
        return;
    }
    if (agent_clock(agent) >= lease_deadline(&agent->lease)) {
        agent_step_lease(agent, &(struct lease_event){.kind = ON_TICK});
    }
    for (size_t i = 0; i < sizeof(orders) / sizeof(orders[0]); i++) {
        if (bytes_is(kind, orders[i].kind)) {
            orders[i].receive(agent, body);
        }
    }
}
