/* SPDX-License-Identifier: Apache-2.0 */
#include "api/partition_report.h"

#include "api/results.h"
#include "base/ensure.h"
#include "base/numbers.h"
#include "etf/build.h"

static void put_set(struct buf *buf, const struct partition_report *report,
                    uint16_t set)
{
    struct bytes names[PARTITION_REPORT_MEMBERS_MAX] = {0};
    size_t count = 0;

    for (uint32_t i = 0; i < report->member_count; i++) {
        if (has_bit(set, i)) {
            names[count++] = report->members[i].name;
        }
    }
    results_put_nodes(buf, names, count);
}

static void put_groups(struct buf *buf, const struct partition_report *report)
{
    etf_put_list(buf, report->group_count);
    for (uint32_t i = 0; i < report->group_count; i++) {
        put_set(buf, report, report->groups[i]);
    }
    etf_put_nil(buf);
}

static void put_one_way(struct buf *buf, const struct partition_report *report)
{
    struct term_list list = term_list_begin(buf);

    for (uint32_t i = 0; i < report->member_count; i++) {
        for (uint32_t j = 0; j < report->member_count; j++) {
            if (has_bit(report->one_way[i], j)) {
                etf_put_tuple(term_list_add(&list), 2);
                results_put_node(buf, report->members[i].name);
                results_put_node(buf, report->members[j].name);
            }
        }
    }
    term_list_end(&list);
}

static void put_rtts(struct buf *buf, const struct partition_report *report)
{
    struct term_map map = term_map_begin(buf);
    struct term_map inner;

    for (uint32_t i = 0; i < report->member_count; i++) {
        const struct partition_report_member *member = &report->members[i];

        if (member->has_rtt) {
            results_put_node(pair_begin(&map), member->name);
            inner = term_map_begin(buf);
            pair_u64(&inner, "last", member->rtt_last_us);
            pair_u64(&inner, "median", member->rtt_median_us);
        }
    }
}

void partition_report_put(struct buf *buf,
                          const struct partition_report *report)
{
    struct term_map map;

    ensure(report->member_count <= PARTITION_REPORT_MEMBERS_MAX);
    map = term_map_begin(buf);
    pair_atom(&map, "verdict", report->verdict);
    pair_u64(&map, "since", report->since_ms);
    pair_bool(&map, "quorum", report->has_quorum);
    pair_u64_if(&map, "deadline", report->has_deadline, report->deadline_ms);
    results_put_nodes(pair_key(&map, "expected"), report->expected,
                      report->expected_count);
    results_put_nodes(pair_key(&map, "missing"), report->missing,
                      report->missing_count);
    put_set(pair_key(&map, "unheard"), report, report->unheard);
    put_groups(pair_key(&map, "groups"), report);
    put_one_way(pair_key(&map, "one_way"), report);
    put_rtts(pair_key(&map, "rtt"), report);
}
