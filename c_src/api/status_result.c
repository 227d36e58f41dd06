/* SPDX-License-Identifier: Apache-2.0
 * The map of quorate:status(). Its numbers are those metrics that have a key
 * for it (metrics/metrics.h): a new one needs nothing here. */
#include "api/results.h"
#include "base/ensure.h"
#include "etf/writer.h"
#include "metrics/metrics.h"

#include <string.h>

enum {
    TEXTS = 7,
    MAPS = 3, /* links, snapshot, member_versions */
};

/* The order in which people know them; other numbers come behind these. */
static const char *const order[] = {
    "name",
    "version",
    "cluster_version",
    "role",
    "leader",
    "term",
    "commit_index",
    "applied_index",
    "quorum",
    "members",
    "members_up",
    "members_outdated",
    "failure_tolerance",
    "workers",
    "workers_refused",
    "workers_hung",
    "workers_killed",
    "store",
    "sandboxes",
    "sandboxes_failed",
    "sandboxes_sleeping",
    "provisional",
    "conflict_copies",
    "names",
    "uptime_ms",
    "memory_bytes",
    "consistency",
};

struct numbers {
    struct metrics_number rows[METRICS_STATUS_MAX];
    size_t count;
    bool is_put[METRICS_STATUS_MAX];
};

static void put_number(struct buf *buf, struct numbers *numbers, size_t i)
{
    if (!numbers->is_put[i]) {
        numbers->is_put[i] = true;
        etf_put_atom(buf, numbers->rows[i].key);
        etf_put_u64(buf, numbers->rows[i].value);
    }
}

/* Whether the key is that of a text. */
static bool put_text(struct buf *buf, const struct results_status *status,
                     const char *key)
{
    const struct {
        const char *key;
        const char *atom; /* one of these three */
        const struct bytes *node;
        const char *text;
    } texts[TEXTS] = {
        {"name", .node = &status->name},
        {"version", .text = status->version},
        {"role", .atom = status->role},
        {"leader", .node = &status->leader},
        {"quorum", .atom = status->quorum},
        {"store", .atom = status->store},
        {"consistency", .atom = status->consistency},
    };

    for (size_t i = 0; i < TEXTS; i++) {
        if (strcmp(texts[i].key, key) != 0) {
            continue;
        }
        etf_put_atom(buf, key);
        if (texts[i].atom != NULL) {
            etf_put_atom(buf, texts[i].atom);
        } else if (texts[i].node != NULL) {
            results_put_node(buf, *texts[i].node);
        } else {
            etf_put_string_binary(buf, texts[i].text);
        }
        return true;
    }
    return false;
}

static void put_map(struct buf *buf, const struct results_status *status,
                    const char *map)
{
    struct numbers numbers = {0};

    numbers.count =
        metrics_status(status->metrics, status->source, map, numbers.rows);
    etf_put_atom(buf, map);
    etf_put_map(buf, (uint32_t)numbers.count);
    for (size_t i = 0; i < numbers.count; i++) {
        put_number(buf, &numbers, i);
    }
}

void results_put_status(struct buf *buf, const struct results_status *status)
{
    struct numbers numbers = {0};

    numbers.count =
        metrics_status(status->metrics, status->source, "", numbers.rows);
    etf_put_map(buf, (uint32_t)numbers.count + TEXTS + MAPS);
    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++) {
        if (put_text(buf, status, order[i])) {
            continue;
        }
        for (size_t j = 0; j < numbers.count; j++) {
            if (strcmp(numbers.rows[j].key, order[i]) == 0) {
                put_number(buf, &numbers, j);
            }
        }
    }
    for (size_t i = 0; i < numbers.count; i++) {
        put_number(buf, &numbers, i);
    }
    put_map(buf, status, "links");
    put_map(buf, status, "snapshot");
    etf_put_atom(buf, "member_versions"); /* its value follows */
}
