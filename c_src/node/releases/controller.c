/* SPDX-License-Identifier: Apache-2.0
 * The leader's loop for deployments: it judges each open deployment by the last
 * census and the last survey, and proposes the next step.
 *
 * A new leader begins `min_healthy_time` again, and never promotes without
 * evidence: sandboxes that sleep prove nothing. */
#include "api/deployment.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "node/releases/internal.h"
#include "node/releases/verdict.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    TURN_MS = 5,
    STEP_AGAIN_MS = 1000,
    BAD_CHECKS_MAX = 3, /* surveys in a row */
    GRACE_MS = 30000,   /* of a new leader, before `progress_deadline` */
    ORPHAN_MS = 5000,   /* without a new worker, while old workers are there */
    RESTARTS_MS = 5000, /* before too many restarts pause a deployment */
    PROBATION_MS = 60000, /* at 100 %, beyond the times of the rules */
    OUTAGE_MS = 60000,    /* for calls that an outage has made time out */
};

struct reason {
    char text[RELEASE_REASON_SIZE_MAX + 1];
};

/* --- Rollouts ------------------------------------------------------------- */

struct rollout *rollout_of(const struct node *node, uint64_t number)
{
    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        struct rollout *rollout = node->releases->rollouts[i];

        if (rollout != NULL && rollout->number == number) {
            return rollout;
        }
    }
    return NULL;
}

const char *rollout_caveat(const struct rollout *rollout)
{
    return rollout != NULL && rollout->evidence_ms != 0 &&
                   rollout->evidence.writes == 0
               ? RELEASE_UNTESTED
               : "";
}

const char *rollout_rollback_caveat(const struct rollout *rollout)
{
    return rollout != NULL && rollout->evidence.raises_vsn ? RELEASE_STRANDS
                                                           : "";
}

void rollouts_reset(struct node *node)
{
    struct releases_part *part = node->releases;

    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        mem_free(part->rollouts[i]);
        part->rollouts[i] = NULL;
    }
    memset(&part->pass, 0, sizeof(part->pass));
}

/* The log has the beginning of a stage, so changes of the leader don't postpone
 * `progress_deadline` forever. */
static void begin_stage(const struct node *node, struct rollout *rollout,
                        const struct deployment *deployment)
{
    uint64_t wall_ms = sys_wall_ms();
    uint64_t limit_ms = deployment->rules.progress_deadline_ms;
    uint64_t used_ms =
        wall_ms > deployment->changed_ms ? wall_ms - deployment->changed_ms : 0;
    uint64_t most_ms = limit_ms > GRACE_MS ? limit_ms - GRACE_MS : 0;

    used_ms = used_ms < most_ms ? used_ms : most_ms;
    /* An operator has accepted the failures so far. */
    if (rollout->overruled != deployment->overruled) {
        rollout->overruled = deployment->overruled;
        rollout->old_most = 0;
        memset(rollout->evidence.failed, 0, sizeof(rollout->evidence.failed));
        memset(rollout->evidence.crash_loops, 0,
               sizeof(rollout->evidence.crash_loops));
    }
    rollout->stage = (struct stage){
        .changed_ms = deployment->changed_ms,
        .share = deployment->share,
        .is_paused = deployment->is_paused,
        .least = UINT64_MAX,
        .progress_ms = node->now_ms > used_ms ? node->now_ms - used_ms : 0};
    rollout->moves.position = 0;
    rollout->moves.due_ms = 0;
    rollout->moves.takes_pinned = false;
    if (deployment_is_rolled_back(deployment)) {
        rollout->moves.count = 0;
    }
}

static void add_rollout(struct node *node, const struct deployment *deployment)
{
    struct rollout **rollouts = node->releases->rollouts;
    size_t i = 0;

    while (i < RELEASE_APPS_MAX && rollouts[i] != NULL) {
        i++;
    }
    if (i < RELEASE_APPS_MAX &&
        (rollouts[i] = mem_alloc(sizeof(*rollouts[i]))) != NULL) {
        rollouts[i]->number = deployment->number;
        rollouts[i]->unused_ms = u64_minus(
            node->now_ms, u64_minus(sys_wall_ms(), deployment->started_ms));
        begin_stage(node, rollouts[i], deployment);
    }
}

/* Afterwards each rollout has an active deployment. */
static void follow_log(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct rollout **rollouts = node->releases->rollouts;

    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        const struct deployment *deployment =
            rollouts[i] == NULL
                ? NULL
                : releases_deployment(registry, rollouts[i]->number);

        if (deployment == NULL || !deployment_is_active(deployment)) {
            mem_free(rollouts[i]);
            rollouts[i] = NULL;
        } else if (rollouts[i]->stage.changed_ms != deployment->changed_ms ||
                   rollouts[i]->stage.share != deployment->share ||
                   rollouts[i]->stage.is_paused != deployment->is_paused) {
            begin_stage(node, rollouts[i], deployment);
        }
    }
    for (uint32_t i = 0; i < registry->releases->deployment_count; i++) {
        const struct deployment *deployment =
            &registry->releases->deployments[i];

        if (deployment_is_active(deployment) &&
            rollout_of(node, deployment->number) == NULL) {
            add_rollout(node, deployment);
        }
    }
}

/* The loss of a worker is no failure of the release, but its sandboxes have to
 * be healthy for the whole time again. */
void rollouts_event(struct node *node, const struct command_event *event)
{
    census_event(node, event);
    for (size_t i = 0; event->type == EVENT_LEASE_ENDED && i < RELEASE_APPS_MAX;
         i++) {
        struct rollout *rollout = node->releases->rollouts[i];
        const struct deployment *deployment =
            rollout == NULL
                ? NULL
                : releases_deployment(&node->machine.registry, rollout->number);
        struct worker was = *event->worker;

        was.lease = event->lease;
        if (deployment != NULL && was.sandbox_count > 0 &&
            worker_has_release(&was, bytes_of_string(deployment->app),
                               &deployment->to)) {
            rollout->stage.good_ms = 0;
            rollout->stage.is_healthy = false;
        }
    }
}

void rollout_counted(struct node *node, struct rollout *rollout)
{
    const struct census *census = &rollout->census;
    struct stage *stage = &rollout->stage;
    uint64_t open = census->left + census->waiting;

    if (stage->has_census && open < stage->least) {
        stage->progress_ms = node->now_ms;
    }
    stage->has_census = true;
    stage->least = open < stage->least ? open : stage->least;
    if (census->left == 0 && stage->placed_order == 0) {
        stage->placed_order = node->machine.registry.list_order_last;
    }
    if (census->old > rollout->old_most) {
        rollout->old_most = census->old;
    }
}

/* If the check fails on the old workers as well, the release isn't the cause.
 */
static bool check_is_worse(const struct evidence *evidence)
{
    uint64_t new_failed = evidence->failed_checks[SIDE_NEW];
    uint64_t old_failed = evidence->failed_checks[SIDE_OLD];

    return new_failed > 0 &&
           (old_failed == 0 || new_failed * evidence->workers[SIDE_OLD] >
                                   old_failed * evidence->workers[SIDE_NEW]);
}

void rollout_surveyed(struct rollout *rollout, const struct evidence *evidence)
{
    bool raises_vsn = rollout->evidence.raises_vsn; /* outlasts the workers */

    rollout->evidence = *evidence;
    rollout->evidence.raises_vsn |= raises_vsn;
    rollout->evidence_ms = rollout->survey_ms;
    rollout->stage.bad_checks =
        check_is_worse(evidence) ? rollout->stage.bad_checks + 1 : 0;
}

/* --- Judging -------------------------------------------------------------- */

static bool find_failures(const struct rollout *rollout,
                          const struct deployment *deployment,
                          struct reason *reason)
{
    /* Sandboxes leave the old release during the time that is counted. */
    uint64_t old = (rollout->old_most + rollout->census.old) / 2;

    for (int kind = 0; kind < FAILURE_KINDS; kind++) {
        const uint64_t *failed = rollout->evidence.failed[kind];
        const struct sample canary = {failed[SIDE_NEW], deployment->sandboxes};
        const struct sample others = {failed[SIDE_OLD], old};

        /* Exits may be the normal end of some work. */
        if (kind != FAILURE_RESTARTS &&
            (kind != FAILURE_EXITS || deployment->share < RELEASE_SHARE_ALL) &&
            verdict_is_worse(canary, others, deployment->rules.tolerance)) {
            (void)snprintf(reason->text, sizeof(reason->text),
                           "%s: %u of %u sandboxes on the new release, %u of "
                           "%u on the old release",
                           failure_name((enum failure_kind)kind),
                           (unsigned)size_min(canary.failed, canary.size),
                           (unsigned)canary.size, (unsigned)others.failed,
                           (unsigned)others.size);
            return true;
        }
    }
    if (rollout->stage.bad_checks >= BAD_CHECKS_MAX) {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "the check fails: %s", rollout->evidence.check);
        return true;
    }
    return false;
}

/* The old release's rate during the deployment excuses a common cause, and its
 * usual rate a short or missing comparison. */
static bool find_restarts(const struct rollout *rollout,
                          const struct deployment *deployment,
                          struct reason *reason)
{
    const struct evidence *evidence = &rollout->evidence;
    const struct rate *rates = evidence->restarts;
    const struct sample canary = {evidence->failed[FAILURE_RESTARTS][SIDE_NEW],
                                  deployment->sandboxes};

    if (!verdict_is_worse(canary, (struct sample){0},
                          deployment->rules.tolerance) ||
        !verdict_is_more_frequent(rates[SIDE_NEW], rates[SIDE_OLD]) ||
        !verdict_is_more_frequent(rates[SIDE_NEW], evidence->usual_restarts)) {
        return false;
    }
    (void)snprintf(reason->text, sizeof(reason->text),
                   "child_restarts: %u in %u sandboxes on the new release, %u "
                   "on the old release",
                   (unsigned)rates[SIDE_NEW].count,
                   (unsigned)size_min(canary.failed, canary.size),
                   (unsigned)rates[SIDE_OLD].count);
    return true;
}

static bool too_many_wait(const struct census *census, uint32_t tolerance)
{
    const struct sample others = {census->old_waiting, census->old};
    /* One failed sandbox among sleeping ones is not all of them. */
    const struct sample canary = {census->waiting, census->running +
                                                       census->waiting +
                                                       (census->sleeping > 0)};

    return verdict_is_worse(canary, others, tolerance);
}

/* With little traffic, too few sandboxes fail for a verdict. */
static bool has_only_failed(const struct evidence *evidence)
{
    const uint64_t *failed = evidence->failed[FAILURE_CALLS];

    return evidence->writes == 0 && failed[SIDE_NEW] > 0 &&
           failed[SIDE_OLD] == 0;
}

static void follow_health(const struct node *node, struct rollout *rollout,
                          const struct deployment *deployment)
{
    const struct evidence *evidence = &rollout->evidence;
    const struct census *census = &rollout->census;
    struct stage *stage = &rollout->stage;
    bool is_waiting =
        census->left == 0 && too_many_wait(census, deployment->rules.tolerance);
    bool has_arrived = census->left == 0 && !is_waiting;

    if (!is_waiting || stage->waiting_ms == 0) {
        stage->waiting_ms = is_waiting ? node->now_ms : 0;
    }
    if (!has_arrived || census->running == 0 || evidence->silent > 0 ||
        evidence->failed_checks[SIDE_NEW] > 0 || has_only_failed(evidence)) {
        stage->good_ms = 0;
    } else if (stage->good_ms == 0) {
        stage->good_ms = node->now_ms;
    }
    stage->is_healthy = stage->good_ms != 0 &&
                        rollout->evidence_ms >
                            stage->good_ms + deployment->rules.min_healthy_ms;
    /* Time that passes as it should is progress. */
    if (stage->is_healthy ||
        (has_arrived && census->running == 0 &&
         (census->chosen == census->sleeping || census->sleeping > 0))) {
        stage->progress_ms = node->now_ms;
    }
}

static bool find_delay(const struct node *node, const struct rollout *rollout,
                       const struct deployment *deployment,
                       struct reason *reason)
{
    const struct deployment_rules *rules = &deployment->rules;
    const struct stage *stage = &rollout->stage;
    uint64_t limit_ms = rules->progress_deadline_ms;

    if (stage->waiting_ms != 0 &&
        node->now_ms - stage->waiting_ms >= rules->healthy_deadline_ms) {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "healthy_deadline: %" PRIu64 " sandboxes don't run",
                       rollout->census.waiting);
        return true;
    }
    /* An observation that has begun in time may end. */
    if (node->now_ms - stage->progress_ms < limit_ms ||
        (stage->good_ms != 0 &&
         stage->good_ms <= stage->progress_ms + limit_ms)) {
        return false;
    }
    if (has_only_failed(&rollout->evidence)) {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "progress_deadline: calls have failed on the new "
                       "release, and no write has succeeded");
    } else {
        (void)snprintf(reason->text, sizeof(reason->text),
                       "progress_deadline: %u sandboxes are on the old "
                       "release, and %u don't run",
                       (unsigned)rollout->census.left,
                       (unsigned)rollout->census.waiting);
    }
    return true;
}

/* Returns whether the new release has been without a worker for a while, and a
 * rollback would give its sandboxes a worker without dropping a write. */
static bool is_orphaned(const struct node *node, struct stage *stage,
                        const struct deployment *deployment)
{
    const struct registry *registry = &node->machine.registry;
    struct bytes app = bytes_of_string(deployment->app);

    if (releases_count_workers(registry, app, &deployment->to) > 0 ||
        releases_count_workers(registry, app, &deployment->from) == 0) {
        stage->orphan_ms = 0;
        return false;
    }
    stage->orphan_ms = stage->orphan_ms == 0 ? node->now_ms : stage->orphan_ms;
    return node->now_ms - stage->orphan_ms >= ORPHAN_MS &&
           deployment->rules.auto_revert != 0 && deployment->overruled == 0 &&
           (!deployment->changes_schema ||
            !mode_may_have_writes(&node->machine, deployment));
}

static void propose(struct node *node, struct rollout *rollout,
                    enum deployment_step step, const char *reason)
{
    const struct command command = {
        .type = COMMAND_DEPLOY_STEP,
        .epoch = rollout->number,
        .deployment = {.step = (uint8_t)step,
                       .is_automatic = true,
                       .share = RELEASE_SHARE_ALL,
                       .time_ms = sys_wall_ms(),
                       .writes = rollout->evidence.writes,
                       .text = bytes_of_string(reason)}};

    if (node->now_ms >= rollout->step_due_ms) {
        rollout->step_due_ms = node->now_ms + STEP_AGAIN_MS;
        consensus_submit(node, &command);
    }
}

/* At 100 % nothing is left to compare with, and ordinary failures add up. They
 * must not drop the writes of a deployment that has long been healthy. */
static bool is_past_probation(const struct rollout *rollout,
                              const struct deployment *deployment)
{
    const struct deployment_rules *rules = &deployment->rules;

    return deployment->share == RELEASE_SHARE_ALL &&
           rollout->census.left == 0 &&
           sys_wall_ms() > deployment->widened_ms + rules->min_healthy_ms +
                               rules->healthy_deadline_ms + PROBATION_MS;
}

/* Returns whether the database may have caused the failures. Its trouble can't
 * explain those of a release that hadn't run yet. A member doesn't know what
 * happened before its own start, and assumes the worst. */
static bool may_be_outage(const struct node *node,
                          const struct rollout *rollout)
{
    uint64_t at_ms = u64_max(node->database_trouble_ms, node->started_ms);

    return rollout->census.in_database > 0 && at_ms > rollout->unused_ms &&
           node->now_ms < at_ms + OUTAGE_MS;
}

/* Without an old worker a rollback would leave the sandboxes nowhere to run.
 * Failures that an outage of the database may have caused drop no writes. */
static void fail(struct node *node, struct rollout *rollout,
                 const struct deployment *deployment, const char *reason)
{
    if (deployment->rules.auto_revert != 0 && deployment->overruled == 0 &&
        !is_past_probation(rollout, deployment) &&
        (!deployment->changes_schema || !may_be_outage(node, rollout)) &&
        releases_count_workers(&node->machine.registry,
                               bytes_of_string(deployment->app),
                               &deployment->from) > 0) {
        propose(node, rollout, STEP_ROLL_BACK, reason);
    } else {
        propose(node, rollout, STEP_PAUSE, reason);
    }
}

/* Restarts may be harmless, so they never roll back. A pause rules out an
 * automatic rollback, so supervisors first get the time to give up. */
static void judge_restarts(struct node *node, struct rollout *rollout,
                           const struct deployment *deployment)
{
    struct stage *stage = &rollout->stage;
    struct reason reason;

    if (!find_restarts(rollout, deployment, &reason)) {
        stage->restarts_ms = 0;
        return;
    }
    stage->is_healthy = false;
    if (stage->restarts_ms == 0) {
        stage->restarts_ms = node->now_ms;
    } else if (node->now_ms - stage->restarts_ms >= RESTARTS_MS) {
        propose(node, rollout, STEP_PAUSE, reason.text);
    }
}

/* Too few sandboxes for a verdict may still be too many for a promotion. The
 * pause waits until the deployment would be healthy, since further failures may
 * yet roll it back. */
static void judge_crash_loops(struct node *node, struct rollout *rollout,
                              const struct deployment *deployment)
{
    const uint64_t *loops = rollout->evidence.crash_loops;
    const struct sample canary = {loops[SIDE_NEW], deployment->sandboxes};
    const struct sample others = {loops[SIDE_OLD], rollout->old_most};
    struct reason reason;

    if (rollout->stage.is_healthy &&
        verdict_is_doubtful(canary, others, deployment->rules.tolerance)) {
        (void)snprintf(reason.text, sizeof(reason.text),
                       "crash_loops: %u of %u sandboxes on the new release, %u "
                       "of %u on the old release",
                       (unsigned)size_min(canary.failed, canary.size),
                       (unsigned)canary.size, (unsigned)others.failed,
                       (unsigned)others.size);
        rollout->stage.is_healthy = false;
        propose(node, rollout, STEP_PAUSE, reason.text);
    }
}

static void judge(struct node *node, struct rollout *rollout,
                  const struct deployment *deployment)
{
    /* During an adoption, the census lacks sandboxes that should run. */
    bool is_complete = !node->machine.registry.is_incomplete;
    bool is_outage = rollout->census.in_database > 0 &&
                     (!node->has_database || node_has_database_trouble(node));
    struct reason reason;

    if (is_complete) {
        follow_health(node, rollout, deployment);
    }
    if (!mode_may_have_writes(&node->machine, deployment)) {
        rollout->unused_ms = node->now_ms;
    }
    if (!is_complete || is_outage) {
        /* Sandboxes can't move or start, so the deadlines begin later. */
        rollout->stage.progress_ms = node->now_ms;
        rollout->stage.waiting_ms = 0;
    }
    if (deployment->has_failed) {
        return; /* it is paused, and an operator decides */
    }
    if (is_orphaned(node, &rollout->stage, deployment)) {
        propose(node, rollout, STEP_ROLL_BACK, ROLLOUT_NO_WORKER);
        return;
    }
    if (!is_complete) {
        return;
    }
    if (find_failures(rollout, deployment, &reason) ||
        (!deployment->is_paused &&
         find_delay(node, rollout, deployment, &reason))) {
        rollout->stage.is_healthy = false;
        fail(node, rollout, deployment, reason.text);
        return;
    }
    judge_restarts(node, rollout, deployment);
    judge_crash_loops(node, rollout, deployment);
    if (rollout->stage.is_healthy && !deployment->is_paused &&
        deployment->rules.auto_promote != 0) {
        propose(node, rollout,
                deployment->share < RELEASE_SHARE_ALL ? STEP_PROMOTE
                                                      : STEP_FINISH,
                rollout_caveat(rollout));
    }
}

void releases_turn(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct releases_part *part = node->releases;

    tallies_turn(node);
    if (registry->releases == NULL || registry->releases->number_last == 0 ||
        node->now_ms < part->due_ms || !consensus_is_leader(node) ||
        !consensus_is_caught_up(node) || node->machine.ending != NULL) {
        return;
    }
    part->due_ms = node->now_ms + TURN_MS;
    if (!mode_may_place(&node->machine) || mode_holds_leases(&node->machine)) {
        rollouts_reset(node); /* nothing runs, and no deadline counts */
        return;
    }
    follow_log(node);
    census_turn(node);
    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        struct rollout *rollout = part->rollouts[i];
        const struct deployment *deployment =
            rollout == NULL ? NULL
                            : releases_deployment(registry, rollout->number);

        if (deployment != NULL && deployment->phase == DEPLOYMENT_OPEN) {
            evidence_turn(node, rollout);
            if (rollout->stage.has_census) {
                judge(node, rollout, deployment);
            }
        }
        /* No sandbox moves to a release while no verdict can stop it. */
        if (deployment != NULL && (!registry->is_incomplete ||
                                   deployment_is_rolled_back(deployment))) {
            moves_turn(node, rollout, deployment);
        }
    }
}
