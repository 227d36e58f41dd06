/* SPDX-License-Identifier: Apache-2.0
 * The messages of an agent, as quorate_agent_lease and quorate_agent_reports
 * send them. A message for which there is no connection is lost. */
#include "base/ensure.h"
#include "etf/build.h"
#include "etf/term.h"
#include "io/peers.h"
#include "registry/release_limits.h"
#include "sim/cluster/system/system.h"
#include "sim/cluster/workers/workers.h"
#include "unit/node/terms.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

enum { INCARNATION_SIZE = 16, OFFER_MS = 500, NUMBER_SIZE = 14 };

const char *incarnation_text(const struct agent *agent, uint64_t incarnation)
{
    static char text[2 * INCARNATION_SIZE];

    (void)snprintf(text, sizeof(text), "%02u%014" PRIu64, agent->lease.worker,
                   incarnation);
    return text;
}

uint64_t incarnation_of(struct bytes binary)
{
    char text[INCARNATION_SIZE + 1] = "";

    if (binary.size != INCARNATION_SIZE) {
        return 0;
    }
    memcpy(text, binary.data, binary.size);
    return strtoull(text + INCARNATION_SIZE - NUMBER_SIZE, NULL, 10);
}

unsigned member_number(struct bytes name)
{
    const struct bytes text = term_atom(name);

    return text.size < 2 ? 0 : (unsigned)(text.data[1] - '0');
}

static void put_pid(struct buf *out, const struct agent *agent, uint32_t child)
{
    etf_put_pid(
        out, &(struct etf_pid){.node = bytes_of_string(agent->host->name),
                               .id = 1 + child,
                               .creation = peers_creation(agent->host->peers)});
}

static void put_text(struct buf *out, const struct agent *agent, uint32_t child,
                     const char *text)
{
    struct buf pid;

    buf_init(&pid, TEXT_MAX);
    put_pid(&pid, agent, child);
    terms_put(out, text, buf_bytes(&pid));
    buf_close(&pid);
}

void say_term(struct agent *agent, unsigned member, const char *kind,
              struct bytes body)
{
    struct host *host = agent->host;
    struct peer *peer =
        member == 0 ? NULL : net_connect(host->peers, &world.hosts[member - 1]);
    size_t begin;

    if (peer == NULL) {
        return;
    }
    if (strcmp(kind, "keepalive") != 0) {
        trace_term(body, "%s tells m%u@sim %s", host->name, member, kind);
    }
    begin = outbox_begin(&host->inbox, "quorate", kind, peer_out(peer));
    buf_put_bytes(peer_out(peer), body);
    outbox_end(peer_out(peer), begin);
    net_flush(host->peers);
}

void say(struct agent *agent, unsigned member, const char *kind, uint32_t child,
         const char *format, ...)
{
    char text[TEXT_MAX];
    struct buf body;
    va_list args;

    va_start(args, format);
    ensure(vsnprintf(text, sizeof(text), format, args) < TEXT_MAX);
    va_end(args);
    buf_init(&body, MESSAGE_SIZE_MAX);
    put_text(&body, agent, child, text);
    say_term(agent, member, kind, buf_bytes(&body));
    buf_close(&body);
}

/* --- The lease ------------------------------------------------------------ */

static void put_sandboxes(struct term_map *map, struct agent *agent)
{
    pair_key(map, "running");
    FOREACH_COUNTER(each, agent)
    {
        if (each->row.exists && each->row.child != 0 && each->row.epoch > 0) {
            TERM_PUT_TUPLE(term_cons(map->buf),
                           OF_STRING(id_name(each->row.id)),
                           OF_U64(each->row.epoch), OF_NEXT);
            put_pid(map->buf, agent, each->row.child);
        }
    }
    etf_put_nil(map->buf);
    pair_key(map, "provisional");
    FOREACH_COUNTER(each, agent)
    {
        if (each->row.exists && each->row.epoch == 0) {
            etf_put_string_binary(term_cons(map->buf), id_name(each->row.id));
        }
    }
    etf_put_nil(map->buf);
}

/* In the form of registry/releases.h. */
static void put_release(struct term_map *map, const struct agent *agent)
{
    char vsn[RELEASE_DIGEST_SIZE] = "";
    struct buf offer;

    (void)snprintf(vsn, sizeof(vsn), "%u", agent->release);
    buf_init(&offer, TEXT_MAX);
    buf_put_block(&offer, bytes_of_string("shop"));
    buf_put_block(&offer, bytes_of_string(vsn));
    buf_put_bytes(&offer, bytes_of(vsn, sizeof(vsn)));
    buf_put_u32(&offer, values_schema(agent->release));
    buf_put_block(&offer, bytes_of(NULL, 0));
    pair_binary(map, "releases", buf_bytes(&offer));
    buf_close(&offer);
}

static const char *serves(const struct agent *agent)
{
    return agent->mode == AGENT_SERVES ? "all" : "none";
}

/* A tight cluster has one free place on each worker, so it is full as soon as a
 * worker is missing. */
static void put_machine(struct term_map *map, const struct agent *agent)
{
    const struct shape *shape = &world.shape;
    struct term_map inner = pair_map(map, "capacity");

    pair_u64(&inner, "cpu", 4000);
    pair_u64(&inner, "memory", 4096);
    pair_u64(&inner, "sandboxes",
             shape->is_tight ? shape->sandboxes / shape->workers + 2 : 100);
    inner = pair_map(map, "os");
    pair_string(&inner, "host", agent->host->name);
    pair_u64(&inner, "pid", host_index(agent->host));
    pair_u64(&inner, "start_time", agent->run);
    pair_string(&inner, "pid_namespace", host_pid_namespace());
    pair_string(&inner, "boot_id",
                shape->is_embedded ? world.hosts[agent->lease.own - 1].name
                                   : agent->host->name);
    if (shape->zones > 0) {
        const char zone[] = {
            'z', (char)('0' + (agent->lease.worker - 1) % shape->zones), '\0'};

        pair_string(map, "zone", zone);
    }
}

void say_attach(struct agent *agent, unsigned member)
{
    struct term_map map;
    struct buf body;

    buf_init(&body, MESSAGE_SIZE_MAX);
    map = term_map_begin(&body);
    pair_u64(&map, "clock", agent_clock(agent));
    put_sandboxes(&map, agent);
    pair_string(&map, "incarnation",
                incarnation_text(agent, agent->lease.incarnation));
    put_pid(pair_key(&map, "pid"), agent, 0);
    pair_u64(&map, "cluster", agent->lease.cluster);
    pair_atom(&map, "serves", serves(agent));
    put_machine(&map, agent);
    pair_bool(&map, "connects_manually", false);
    if (world.shape.deploys != 0) {
        put_release(&map, agent);
    }
    say_term(agent, member, "attach", buf_bytes(&body));
    buf_close(&body);
}

/* The first sandbox makes its worker hot. */
void say_keepalive(struct agent *agent, unsigned member)
{
    const bool is_hot = agent->counters[0].row.exists && !world.is_calm;
    unsigned count = 0;

    FOREACH_COUNTER(each, agent)
    {
        count += each->row.exists;
    }
    say(agent, member, "keepalive", 0,
        "#{incarnation => \"%s\", clock => %" PRIu64 ", names => 0, "
        "config => {%" PRIu64 ", \"\"}, calls => {%u, 0}, %s"
        "load => #{cpu => %u, memory => 20, sandboxes => %u}, "
        "heaviest => #{cpu => [{\"%s\", %u}]}}",
        incarnation_text(agent, agent->lease.incarnation), agent_clock(agent),
        agent->config_revision, count,
        agent_has_mishap() ? "stop_extension => 500, " : "",
        is_hot ? 98 : 10 + count, count, id_name(agent->counters[0].row.id),
        is_hot ? 1000 : 0);
}

void say_serves(struct agent *agent)
{
    if (agent->is_serves_due && lease_member(&agent->lease) != 0) {
        agent->is_serves_due = false;
        say(agent, lease_member(&agent->lease), "serves", 0,
            "#{incarnation => \"%s\", serves => %s}",
            incarnation_text(agent, agent->lease.incarnation), serves(agent));
    }
}

/* --- Sandboxes ------------------------------------------------------------ */

static void send_report(struct agent *agent, const struct postponed *report)
{
    const bool is_list = strcmp(report->kind, "asleep") == 0;

    say(agent, lease_member(&agent->lease), report->kind, report->child,
        "%s{\"%s\", %" PRIu64 ", %s}%s", is_list ? "[" : "",
        id_name(report->id), report->epoch, report->reason, is_list ? "]" : "");
}

/* Only the last report of an epoch waits for a member, but the start of a
 * server stays before its sleep. */
static void report(struct agent *agent, const struct postponed *report)
{
    size_t at = 0;

    if (lease_member(&agent->lease) != 0) {
        send_report(agent, report);
        return;
    }
    while (at < agent->postponed_count &&
           (agent->postponed[at].id != report->id ||
            agent->postponed[at].epoch != report->epoch ||
            strcmp(report->kind, "asleep") == 0)) {
        at++;
    }
    if (agent->lease.id != 0) {
        ensure(at < POSTPONED_MAX);
        agent->postponed[at] = *report;
        agent->postponed_count += at == agent->postponed_count;
    }
}

void reports_flush(struct agent *agent)
{
    for (size_t i = 0; i < agent->postponed_count; i++) {
        send_report(agent, &agent->postponed[i]);
    }
    agent->postponed_count = 0;
}

void report_start(const struct counter *counter)
{
    report(counter->agent, &(struct postponed){.kind = "started",
                                               .id = counter->row.id,
                                               .epoch = counter->row.epoch,
                                               .child = counter->row.child,
                                               .reason = "@"});
}

void report_end(const struct counter *counter, const char *kind, uint64_t epoch,
                const char *reason)
{
    struct postponed end = {
        .kind = kind, .id = counter->row.id, .epoch = epoch};

    (void)snprintf(end.reason, sizeof(end.reason), "%s", reason);
    report(counter->agent, &end);
}

void say_running(const struct counter *counter)
{
    struct agent *agent = counter->agent;
    const struct row *row = &counter->row;

    if (row->exists && row->child != 0 && row->epoch > 0) {
        say(agent, lease_member(&agent->lease), "running", row->child,
            "{\"%s\", [{\"%s\", %" PRIu64 ", @}]}",
            incarnation_text(agent, agent->lease.incarnation), id_name(row->id),
            row->epoch);
    }
}

void say_offers(struct agent *agent)
{
    if (lease_member(&agent->lease) == 0 || world.now_ms < agent->offer_ms) {
        return;
    }
    FOREACH_COUNTER(each, agent)
    {
        struct buf body;

        if (!each->row.exists || each->row.epoch != 0 ||
            each->row.is_stopping) {
            continue;
        }
        buf_init(&body, MESSAGE_SIZE_MAX);
        etf_put_tuple(&body, 5);
        etf_put_string_binary(
            &body, incarnation_text(agent, agent->lease.incarnation));
        etf_put_string_binary(&body, id_name(each->row.id));
        put_pid(&body, agent, each->row.child);
        buf_put_bytes(&body, buf_bytes(&each->terms));
        say_term(agent, lease_member(&agent->lease), "offer", buf_bytes(&body));
        buf_close(&body);
        agent->offer_ms = world.now_ms + OFFER_MS;
    }
}
