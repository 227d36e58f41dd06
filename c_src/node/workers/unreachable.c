/* SPDX-License-Identifier: Apache-2.0 */
#include "node/workers/unreachable.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "node/workers/internal.h"

enum {
    JUDGE_MS = 500,
    VALID_MS = 30000, /* a report, in case its withdrawal is lost */
};

/* Reads [Node], which replaces the worker's last report. */
static int note_report(struct node *node, struct worker_local *local,
                       struct bytes raw)
{
    struct term_iterator peers = term_elements(raw);
    struct reachability_report report = {.count = 0};
    struct bytes peer;

    if (local == NULL) {
        return 0;
    }
    while (term_next(&peers)) {
        if (report.count == REACHABILITY_PEERS_MAX ||
            TERM_MATCH(peers.value, AS_ATOM(&peer)) != 0 ||
            u64_is_among(members_id_of(peer), report.peers, report.count)) {
            return ERR_MALFORMED;
        }
        report.peers[report.count++] = members_id_of(peer);
    }
    if (peers.error != 0) {
        return ERR_MALFORMED;
    }
    local->unreached = report;
    local->unreached_ms = node->now_ms;
    if (node->workers->unreachable_due_ms == 0) {
        node->workers->unreachable_due_ms = node->now_ms;
    }
    return 0;
}

static const struct peer_report unreachable_peers = {.kind = "unreachable",
                                                     .note = note_report};

void unreachable_report(struct node *node, const struct agent *agent,
                        struct bytes raw)
{
    const struct worker_local *local = peer_reports_worker(node, agent->worker);
    struct bytes list = raw.size > 0 ? raw : bytes_of_string("j") /* [] */;

    if (local != NULL && (raw.size > 0 || local->unreached.count > 0)) {
        peer_reports_pass(node, &unreachable_peers, agent->worker, list);
    }
}

int unreachable_receive(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    (void)link;
    (void)shared;
    return peer_reports_receive(node, &unreachable_peers, body);
}

static void mark(struct node *node, struct worker *worker, uint32_t reported_by)
{
    struct worker_local *local = worker->user_data;

    if (local->unreachable_for != reported_by) {
        local->unreachable_for = reported_by;
        registry_worker_changed(&node->machine.registry, worker);
    }
}

/* Lists the workers that have a lease, and drops outdated reports. */
static size_t gather(struct node *node, struct reachability_worker *ret_rows)
{
    struct worker *worker;
    size_t position = 0;
    size_t count = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        struct worker_local *local = worker_local(node, worker);

        if (local == NULL) {
            continue;
        }
        if (worker->lease == 0 ||
            u64_minus(node->now_ms, local->unreached_ms) >= VALID_MS) {
            local->unreached.count = 0;
        }
        if (worker->lease == 0) {
            mark(node, worker, 0);
        } else {
            ret_rows[count++] =
                (struct reachability_worker){.id = members_id_of(worker->name),
                                             .report = &local->unreached,
                                             .user_data = worker};
        }
    }
    return count;
}

void unreachable_tick(struct node *node)
{
    uint64_t *due_ms = &node->workers->unreachable_due_ms;
    struct reachability_worker *rows;
    size_t count;

    if (*due_ms == 0 || node->now_ms < *due_ms) {
        return;
    }
    rows = mem_alloc_array(node->machine.registry.workers.count + 1,
                           sizeof(*rows));
    if (rows == NULL) {
        return; /* the next tick tries again */
    }
    count = gather(node, rows);
    reachability_judge(rows, count);
    *due_ms = 0;
    for (size_t i = 0; i < count; i++) {
        mark(node, rows[i].user_data,
             rows[i].is_unreachable ? rows[i].reported_by : 0);
        if (rows[i].report->count > 0) {
            *due_ms = node->now_ms + JUDGE_MS;
        }
    }
    mem_free(rows);
}
