/* SPDX-License-Identifier: Apache-2.0
 * Carries what a worker reports about other nodes from its keep-alives to all
 * members, as {Worker, Report}, so that a new leader knows it at once. Each
 * report replaces the worker's last one. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/workers/internal.h"

struct worker_local *peer_reports_worker(struct node *node, struct bytes name)
{
    struct worker *worker = registry_worker(&node->machine.registry, name);

    return worker == NULL ? NULL : worker_local(node, worker);
}

void peer_reports_pass(struct node *node, const struct peer_report *report,
                       struct bytes worker, struct bytes raw)
{
    if (report->note(node, peer_reports_worker(node, worker), raw) != 0) {
        node->counters.unknown_messages++;
    } else {
        struct buf *body = result_begin(node);

        TERM_PUT_TUPLE(body, OF_BINARY(worker), OF_RAW(raw));
        links_tell_members(node, report->kind, body);
    }
}

int peer_reports_receive(struct node *node, const struct peer_report *report,
                         struct bytes body)
{
    struct bytes worker;
    struct bytes raw;

    if (TERM_MATCH_TUPLE(body, AS_BINARY(&worker), AS_RAW(&raw)) != 0) {
        return ERR_MALFORMED;
    }
    return report->note(node, peer_reports_worker(node, worker), raw);
}
