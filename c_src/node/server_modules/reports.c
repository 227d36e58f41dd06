/* SPDX-License-Identifier: Apache-2.0
 * The reports of workers (node/workers/README.md). A row that is invalid is
 * skipped. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/links/links.h"
#include "node/membership/membership.h"
#include "node/server_modules/internal.h"

enum {
    ROWS_MAX = 256,
    EXCEPTION_SIZE_MAX = 4096,
    /* A worker that had no member for longer would make a spike. */
    PERIOD_MS_MAX = 60000,
};

#define AS_COUNT(to) AS_U64_IN(to, 0, UINT32_MAX)
#define AS_NAME(to)  AS_BINARY_IN(to, 1, REGISTRY_ID_SIZE_MAX)

struct reported_row {
    struct bytes name;
    struct call_counts counts;
    uint64_t cut_jobs;
    uint64_t failed_jobs;
    struct module_gauges gauges;
};

static int read_buckets(struct bytes list, void *arg)
{
    struct term_iterator each = term_elements(list);
    uint64_t *buckets = arg;

    while (term_next(&each)) {
        each.error =
            each.index < HISTOGRAM_BUCKETS_MAX
                ? TERM_MATCH(each.value, AS_COUNT(&buckets[each.index]))
                : ERR_BADARG;
    }
    return each.error;
}

static int read_row(struct bytes term, struct reported_row *row)
{
    const struct term_key keys[] = {
        {"module", AS_REQUIRED(AS_NAME(&row->name))},
        {"calls", AS_COUNT(&row->counts.calls)},
        {"errors", AS_COUNT(&row->counts.errors)},
        {"raised", AS_COUNT(&row->counts.raised)},
        {"exceptions", AS_COUNT(&row->counts.exceptions)},
        {"cut_jobs", AS_COUNT(&row->cut_jobs)},
        {"failed_jobs", AS_COUNT(&row->failed_jobs)},
        {"job_errors", AS_COUNT(&row->counts.job_errors)},
        {"sum_us", AS_U64(&row->counts.sum_us)},
        {"buckets", AS_CALL(read_buckets, row->counts.buckets)},
        {"timers_failing", AS_COUNT(&row->gauges.timers_failing)},
        {"waiting_work", AS_COUNT(&row->gauges.waiting_work)},
    };

    return TERM_MATCH(term, AS_MAP(keys));
}

static void take_rows(struct node *node, struct bytes worker,
                      struct bytes report, bool is_own)
{
    struct term_iterator rows = term_elements(term_get(report, "modules"));
    uint64_t period_ms = term_get_u64(report, "ms");
    struct gauge_share shares[ROWS_MAX] = {{0}};
    size_t count = 0;

    while (term_next(&rows) && rows.index < ROWS_MAX) {
        struct reported_row given = {0};
        struct module_row *row = read_row(rows.value, &given) == 0
                                     ? server_modules_use(node, given.name)
                                     : NULL;

        if (row == NULL) {
            node->counters.unknown_messages++;
            continue;
        }
        if (is_own) {
            call_counts_add(&row->own, &given.counts);
            row->cut_jobs += given.cut_jobs;
            row->failed_jobs += given.failed_jobs;
        }
        if (period_ms <= PERIOD_MS_MAX) {
            call_window_add(&row->window, &given.counts, period_ms,
                            node->now_ms);
            call_window_add(&node->server_modules->all, &given.counts,
                            period_ms, node->now_ms);
        }
        given_up_take(node, row->name, rows.value);
        if (given.gauges.timers_failing + given.gauges.waiting_work > 0) {
            shares[count++] = (struct gauge_share){row, given.gauges};
        }
    }
    server_modules_put_gauges(node, worker, shares, count);
}

/* Returns the place of a group, or else a free place, or the oldest. */
static struct module_exception **place_of(struct module_row *row,
                                          uint64_t group)
{
    struct module_exception **oldest = &row->exceptions[0];

    for (size_t i = 0; i < SERVER_EXCEPTIONS_MAX; i++) {
        struct module_exception **place = &row->exceptions[i];

        if (*place == NULL || (*place)->group == group) {
            return place;
        }
        oldest = (*place)->number < (*oldest)->number ? place : oldest;
    }
    return oldest;
}

static void take_exception(struct node *node, struct bytes worker,
                           struct bytes term)
{
    struct bytes name = bytes_of(NULL, 0);
    uint64_t group = 0;
    uint64_t count = 1;
    const struct term_key keys[] = {
        {"module", AS_REQUIRED(AS_NAME(&name))},
        {"group", AS_COUNT(&group)},
        {"count", AS_COUNT(&count)},
    };
    struct module_exception **place;
    struct module_exception *copy;
    struct module_row *row;

    if (term.size > EXCEPTION_SIZE_MAX || TERM_MATCH(term, AS_MAP(keys)) != 0) {
        node->counters.unknown_messages++;
        return;
    }
    row = server_modules_use(node, name);
    copy =
        row == NULL ? NULL : mem_alloc(sizeof(*copy) + worker.size + term.size);
    if (copy == NULL) {
        return;
    }
    place = place_of(row, group);
    copy->number = ++node->server_modules->exception_number;
    copy->group = group;
    copy->count =
        count +
        (*place != NULL && (*place)->group == group ? (*place)->count : 0);
    copy->time_ms = sys_wall_ms();
    memcpy(copy->data, worker.data, worker.size);
    memcpy(copy->data + worker.size, term.data, term.size);
    copy->worker = bytes_of(copy->data, worker.size);
    copy->term = bytes_of(copy->data + worker.size, term.size);
    mem_free(*place);
    *place = copy;
}

static void take(struct node *node, struct bytes worker, struct bytes report,
                 bool is_own)
{
    take_rows(node, worker, report, is_own);
    TERM_FOREACH (exception, term_get(report, "exceptions")) {
        take_exception(node, worker, exception);
    }
    TERM_FOREACH (limit, term_get(report, "limits")) {
        job_limits_take(node, limit);
    }
}

static void relay(struct node *node, struct bytes worker, struct bytes report)
{
    struct buf *body = result_begin(node);

    TERM_PUT_TUPLE(body, OF_BINARY(worker), OF_RAW(report));
    for (uint32_t i = 0; buf_error(body) == 0 && i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        struct link *link =
            member == node->self ? NULL : links_member(node, member->id);

        if (link != NULL && links_send(node, link, "servers",
                                       &(struct chunks_message){
                                           .body = buf_bytes(body)}) != 0) {
            node->counters.dropped_messages++;
        }
    }
    result_end(node);
}

void server_modules_report(struct node *node, struct bytes worker,
                           struct bytes report)
{
    if (report.size > SERVER_REPORT_SIZE_MAX) {
        node->counters.unknown_messages++;
    } else if (report.size > 0) {
        take(node, worker, report, true);
        if (!membership_is_waiting(node)) {
            relay(node, worker, report);
        }
    }
}

static int receive(struct node *node, struct link *link, struct bytes body,
                   struct blob *shared)
{
    struct bytes worker = bytes_of("", 0);
    struct bytes report = bytes_of(NULL, 0);
    int rv =
        TERM_MATCH_TUPLE(body, AS_BINARY_IN(&worker, 1, REGISTRY_NODE_SIZE_MAX),
                         AS_RAW_IN(&report, 1, SERVER_REPORT_SIZE_MAX));

    (void)link;
    (void)shared;
    if (rv == 0) {
        take(node, worker, report, false);
    }
    return rv;
}

const struct member_message server_modules_messages[] = {
    {.kind = "servers", .receive = receive},
    {.kind = NULL},
};
