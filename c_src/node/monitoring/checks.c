/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/checks.h"

#include "api/health_report.h"
#include "base/ensure.h"
#include "node/consensus/consensus.h"
#include "node/monitoring/embedded_advice.h"
#include "node/monitoring/internal.h"
#include "node/monitoring/postgres_advice.h"
#include "node/monitoring/remedies.h"
#include "node/monitoring/rollback_advice.h"
#include "node/monitoring/tolerance.h"
#include "node/postgres/postgres.h"
#include "settings/text.h"

enum {
    REPORT_MAX = FINDINGS_MAX + FINDINGS_NOTES_MAX +
                 MEMBERS_MAX * (HEALTH_SAID_MAX + HEALTH_NOTES_MAX)
};

#define SHARED_ROW(name, function, scope, severity, ...) \
    {#name, CHECK_##scope, CHECK_##severity, __VA_ARGS__, check_##function},
#define CHECK_ROW(name, ...) SHARED_ROW(name, name, __VA_ARGS__)

static const struct check checks[] = {CHECK_TABLE(CHECK_ROW, SHARED_ROW)};

enum { CHECK_COUNT = sizeof(checks) / sizeof(checks[0]) };

/* --- Looking -------------------------------------------------------------- */

static void note_leaders(struct node *node)
{
    struct checks *own = &node->monitoring->checks;
    uint64_t changes = consensus_leader_changes(node);

    while (own->leader_changes < changes) {
        own->leader_ms[own->leader_changes++ % CHECKS_LEADERS_MAX] =
            node->now_ms;
    }
}

const struct findings *checks_look(struct node *node)
{
    struct checks *own = &node->monitoring->checks;
    const struct findings *before = &own->looks[own->newest];
    struct findings *findings;

    own->newest = !own->newest;
    own->was_ready = node->is_ready;
    findings = &own->looks[own->newest];
    note_leaders(node);
    findings_begin(findings, before, node->now_ms);
    findings->window_ms = node->settings->health_window_ms;
    for (size_t i = 0; i < CHECK_COUNT; i++) {
        findings_of(findings, &checks[i]);
        checks[i].look(node, findings);
    }
    return findings;
}

void checks_tick(struct node *node)
{
    struct checks *own = &node->monitoring->checks;

    if (node->now_ms - own->ticked_ms > CHECKS_LATE_MS) {
        own->awake_ms = node->now_ms;
    }
    own->ticked_ms = node->now_ms;
    replicas_tick(node);
    slow_starts_tick(node);
    if (node->now_ms >= own->due_ms) {
        const struct findings *findings = checks_look(node);

        own->due_ms = node->now_ms + CHECKS_LOOK_MS;
        neighbours_tell(node, findings);
        alerting_round(node, findings);
    }
}

/* --- Answers -------------------------------------------------------------- */

struct report {
    struct health_finding findings[REPORT_MAX];
    uint64_t origins[REPORT_MAX]; /* the member that reports it; 0: this one */
    size_t count;
    const struct node *node; /* the other members are probably set up alike */
};

static const char *advice_of(const struct report *report,
                             const struct check *check)
{
    const char *advice =
        report->node->settings->supervised && check->name != NULL
            ? embedded_advice(check->name)
            : NULL;

    return advice != NULL ? advice : check->advice;
}

/* Adds the findings of this member. `is_all` includes those about others. */
static void add_own(struct report *report, const struct findings *findings,
                    bool is_all)
{
    for (size_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];
        const struct check *check = finding->check;

        if ((check->scope == CHECK_CLUSTER && !is_all) ||
            !finding_is_told(findings, finding)) {
            continue;
        }
        report->findings[report->count++] = (struct health_finding){
            .name = bytes_of_string(check->name),
            .is_critical = check->severity == CHECK_CRITICAL,
            .is_note = finding->is_note,
            .about = bytes_of(finding->about, finding->about_size),
            .since_ms = findings->now_ms - finding->first_ms,
            .detail = bytes_of_string(finding->detail),
            .meaning = check->meaning,
            .action = check->action,
            .advice = advice_of(report, check)};
        rollback_advice_apply(report->node,
                              &report->findings[report->count - 1]);
        postgres_advice_apply(report->node,
                              &report->findings[report->count - 1]);
    }
}

/* A member of a newer release may have more checks. */
static const struct check *check_called(struct bytes name)
{
    static const struct check unknown = {
        .meaning = "A check of a newer release.",
        .action = "See the documentation of that release.",
        .advice = "Ask the member itself: `quorate health --target`."};

    for (size_t i = 0; i < CHECK_COUNT; i++) {
        if (bytes_is(name, checks[i].name)) {
            return &checks[i];
        }
    }
    return &unknown;
}

bool checks_have(struct bytes name)
{
    for (size_t i = 0; i < CHECK_COUNT; i++) {
        if (text_names(name, checks[i].name)) {
            return true;
        }
    }
    return false;
}

static void add_heard(struct report *report, const struct neighbour *neighbour)
{
    const struct health_message *said = &neighbour->said;

    for (uint32_t i = 0; i < said->count + said->note_count; i++) {
        bool is_note = i >= said->count;
        const struct health_said *one =
            is_note ? &said->notes[i - said->count] : &said->said[i];
        const struct check *check = check_called(one->name);

        report->origins[report->count] = neighbour->id;
        report->findings[report->count++] =
            (struct health_finding){.name = one->name,
                                    .is_critical = one->is_critical,
                                    .is_note = is_note,
                                    .about = one->about,
                                    .since_ms = one->since_ms,
                                    .detail = one->detail,
                                    .meaning = check->meaning,
                                    .action = check->action,
                                    .advice = advice_of(report, check)};
        postgres_advice_apply(report->node,
                              &report->findings[report->count - 1]);
    }
}

static void add_cluster(struct report *report, const struct node *node,
                        const struct findings *findings)
{
    const struct member *member;

    add_own(report, findings, true);
    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);

        if (neighbour != NULL && neighbour->has_said && member->is_up) {
            add_heard(report, neighbour);
        }
    }
    ensure(report->count <= REPORT_MAX);
}

void checks_each_finding(struct node *node, const struct findings *findings,
                         checks_finding_cb *visit)
{
    struct report report = {.node = node};

    add_cluster(&report, node, findings);
    for (size_t i = 0; i < report.count; i++) {
        if (!report.findings[i].is_note) {
            visit(node, &report.findings[i], report.origins[i]);
        }
    }
}

void checks_each_latest(const struct node *node,
                        void (*visit)(const struct health_finding *finding,
                                      void *arg),
                        void *arg)
{
    const struct checks *own = &node->monitoring->checks;
    struct report report = {.node = node};

    add_cluster(&report, node, &own->looks[own->newest]);
    for (size_t i = 0; i < report.count; i++) {
        if (!report.findings[i].is_note) {
            visit(&report.findings[i], arg);
        }
    }
}

void checks_read_findings(const void *source, struct metric_values *values)
{
    const struct node *node = (const struct node *)source;
    const struct checks *own = &node->monitoring->checks;
    const struct findings *findings = &own->looks[own->newest];

    if (node->is_ready && !own->was_ready) {
        return; /* they describe its start; the next run is within a second */
    }
    for (size_t i = 0; i < CHECK_COUNT; i++) {
        struct bytes labels[] = {
            bytes_of_string(checks[i].name),
            bytes_of_string(checks[i].severity == CHECK_CRITICAL ? "critical"
                                                                 : "warning"),
            bytes_of_string("true")};
        uint64_t count = 0;

        for (size_t j = 0; j < findings->count; j++) {
            const struct finding *finding = &findings->list[j];

            if (finding->check != &checks[i] || finding->is_note ||
                !finding_is_told(findings, finding)) {
                continue;
            }
            count++;
            if (findings->now_ms - finding->first_ms >=
                alerting_expected_ms(checks[i].name)) {
                labels[2] = bytes_of_string("false");
            }
        }
        if (count > 0) {
            metric_labelled(values, labels, count);
        }
    }
}

static void put_cluster(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    const struct findings *findings = checks_look(node);
    struct report report = {.node = node};
    const struct tolerance tolerance = tolerance_of(node);
    struct buf commands;
    struct term_map map;

    (void)api;
    add_cluster(&report, node, findings);
    remedies_add(node, report.findings, report.count, &commands);
    map = health_report_put(result, node->self->name, report.findings,
                            report.count, findings->left_out);
    buf_close(&commands);
    if (postgres_can_fail_over(node)) {
        pair_bool(&map, "postgres_failover", true);
    }
    /* With three voters, `no_failure_tolerance` says all there is to say. */
    if (tolerance.by_cluster > 1) {
        tolerance_put(&map, &tolerance);
    }
}

static void put_member(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct findings *findings = checks_look(node);
    struct report report = {.node = node};

    (void)api;
    add_own(&report, findings, false);
    health_report_put(result, node->self->name, report.findings, report.count,
                      0);
}

const struct handler checks_handlers[] = {
    {.type = API_CLUSTER_HEALTH, .answer = put_cluster},
    {.type = API_MEMBER_HEALTH, .answer = put_member},
    {0},
};
