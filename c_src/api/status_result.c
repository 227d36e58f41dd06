/* SPDX-License-Identifier: Apache-2.0
 * The map of quorate:status(). Its numbers are those metrics that have a key
 * for it (metrics/metrics.h): a new one needs nothing here. */
#include "api/results.h"
#include "etf/build.h"
#include "metrics/metrics.h"

#include <string.h>

/* The order in which people know them; other numbers come behind these. */
static const char *const order[] = {
    "name",
    "version",
    "commit",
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
    "pacing",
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

static void put_once(struct term_map *map, struct numbers *numbers, size_t i)
{
    if (!numbers->is_put[i]) {
        numbers->is_put[i] = true;
        pair_u64(map, numbers->rows[i].key, numbers->rows[i].value);
    }
}

/* Whether the key is that of a text. */
static bool put_text(struct term_map *map, const struct results_status *status,
                     const char *key)
{
    const struct {
        const char *key;
        const char *atom; /* one of these three */
        const struct bytes *node;
        const char *text;
    } texts[] = {
        {"name", .node = &status->name},
        {"version", .text = status->version},
        {"commit", .text = status->commit},
        {"role", .atom = status->role},
        {"leader", .node = &status->leader},
        {"quorum", .atom = status->quorum},
        {"store", .atom = status->store},
        {"pacing", .atom = status->pacing},
        {"consistency", .atom = status->consistency},
    };

    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        if (strcmp(texts[i].key, key) != 0) {
            continue;
        }
        pair_key(map, key);
        if (texts[i].atom != NULL) {
            etf_put_atom(map->buf, texts[i].atom);
        } else if (texts[i].node != NULL) {
            results_put_node(map->buf, *texts[i].node);
        } else {
            etf_put_string_binary(map->buf, texts[i].text);
        }
        return true;
    }
    return false;
}

static void put_map(struct term_map *map, const struct results_status *status,
                    const char *key)
{
    struct term_map inner = pair_map(map, key);
    struct metrics_number rows[METRICS_STATUS_MAX];
    size_t count = metrics_status(status->metrics, status->source, key, rows);

    for (size_t i = 0; i < count; i++) {
        pair_u64(&inner, rows[i].key, rows[i].value);
    }
}

void results_put_status(struct buf *buf, const struct results_status *status)
{
    struct numbers numbers = {0};
    struct term_map map;

    numbers.count =
        metrics_status(status->metrics, status->source, "", numbers.rows);
    map = term_map_begin(buf);
    for (size_t i = 0; i < sizeof(order) / sizeof(order[0]); i++) {
        if (put_text(&map, status, order[i])) {
            continue;
        }
        for (size_t j = 0; j < numbers.count; j++) {
            if (strcmp(numbers.rows[j].key, order[i]) == 0) {
                put_once(&map, &numbers, j);
            }
        }
    }
    for (size_t i = 0; i < numbers.count; i++) {
        put_once(&map, &numbers, i);
    }
    if (status->failing_count > 0) {
        results_put_nodes(pair_key(&map, "failing_voters"),
                          status->failing_voters, status->failing_count);
    }
    if (status->failed_disks > 0) {
        pair_u64(&map, "failed_disks", status->failed_disks);
    }
    if (status->stop_risk.size > 0) {
        pair_binary(&map, "stop_risk", status->stop_risk);
    }
    if (status->awaits_takeover) {
        pair_bool(&map, "awaits_takeover", true);
    }
    put_map(&map, status, "links");
    put_map(&map, status, "snapshot");
    pair_key(&map, "member_versions"); /* its value follows */
}
