/* SPDX-License-Identifier: Apache-2.0
 * The check for hot workers. Only the leader has their samples. */
#include "etf/match.h"
#include "node/consensus/consensus.h"
#include "node/monitoring/internal.h"
#include "node/sandboxes/sandboxes.h"
#include "node/scheduling/hot_workers.h"
#include "placement/shedding.h"

enum { HOT_MS = 30000, NAMED_MAX = 3, TEXT_SIZE_MAX = 1024 };

static unsigned percent(const struct usage_sample *sample,
                        const uint64_t *usage, enum heat_resource resource)
{
    return shedding_load_of(usage[resource], sample->total[resource]) /
           PLACEMENT_POINT;
}

static void report(const struct node *node, const struct worker *worker,
                   const struct worker_heat *record, struct findings *findings)
{
    struct term_iterator rows = term_elements(record->sample.sandboxes);
    uint64_t usage[HEAT_RESOURCES];
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    buf_printf(&text, "CPU %u %%, memory %u %%",
               (unsigned)record->heat.load[HEAT_CPU] / PLACEMENT_POINT,
               (unsigned)record->heat.load[HEAT_MEMORY] / PLACEMENT_POINT);
    for (int i = 0; i < NAMED_MAX; i++) {
        const struct sandbox *sandbox =
            hot_workers_next_sandbox(node, worker, &rows, usage);

        if (sandbox == NULL) {
            break;
        }
        buf_printf(&text, "%s %s (%u %%, %u %%)", i == 0 ? "; heaviest:" : ",",
                   sandboxes_label(sandbox).text,
                   percent(&record->sample, usage, HEAT_CPU),
                   percent(&record->sample, usage, HEAT_MEMORY));
    }
    if (buf_error(&text) == 0) {
        findings_add(findings, worker->name, "%.*s", (int)text.size,
                     (const char *)buf_bytes(&text).data);
    }
    buf_close(&text);
}

void check_worker_hot(const struct node *node, struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    if (!consensus_is_leader(node)) {
        return;
    }
    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        const struct worker_heat *record = hot_workers_find(node, worker);

        if (record != NULL && record->heat.hot_ms != 0 &&
            node->now_ms >= record->heat.hot_ms + HOT_MS) {
            report(node, worker, record, findings);
        }
    }
}
