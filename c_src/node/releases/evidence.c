/* SPDX-License-Identifier: Apache-2.0
 * Asks all workers how many sandboxes of an application have failed since its
 * deployment began, or since an operator last overruled a verdict, and lets
 * them run the user's check. The workers keep the counts
 * (quorate_deployment_table), so a new leader gets them, too. */
#include "base/ascii.h"
#include "etf/match.h"
#include "node/releases/internal.h"
#include "node/workers/surveys.h"

enum {
    PERIOD_MS = 500,
    SURVEY_MS = 4000, /* a check may take 3 s */
};

const char *failure_name(enum failure_kind kind)
{
    static const char *const names[] = {[FAILURE_STARTS] = "failed_starts",
                                        [FAILURE_CRASHES] = "crashes",
                                        [FAILURE_CALLS] = "failed_calls",
                                        [FAILURE_CHECKPOINTS] =
                                            "failed_checkpoints",
                                        [FAILURE_EXITS] = "exits",
                                        [FAILURE_RESTARTS] = "child_restarts"};

    return names[kind];
}

static uint64_t number_of(struct bytes answer, const char *key, uint64_t max)
{
    uint64_t number = term_get_u64(answer, key);

    return number < max ? number : max;
}

static void add_rate(struct rate *rate, struct bytes answer, const char *count,
                     const char *ms)
{
    rate->count += number_of(answer, count, UINT64_C(1) << 48);
    rate->ms += number_of(answer, ms, UINT64_C(1) << 52);
}

/* The text goes into the log and into findings. */
static void take_check(struct bytes raw, struct evidence *evidence)
{
    struct bytes text = bytes_of(NULL, 0);

    if (TERM_MATCH(raw, AS_BINARY(&text)) != 0) {
        text.size = 0;
    }
    ascii_copy_printable(evidence->check, sizeof(evidence->check), text);
}

static void answered(struct node *node, void *user, struct bytes name,
                     struct bytes answer)
{
    const struct registry *registry = &node->machine.registry;
    struct poll *poll = user;
    struct evidence *evidence = &poll->evidence;
    const struct deployment *deployment =
        releases_deployment(registry, poll->number);
    const struct worker *worker = registry_worker(registry, name);
    struct release release;
    struct bytes check;
    enum side side;

    if (deployment == NULL || worker == NULL ||
        !worker_release(worker, bytes_of_string(deployment->app), &release)) {
        return;
    }
    side = release_is(&release.id, &deployment->to) ? SIDE_NEW : SIDE_OLD;
    if (answer.size == 0) {
        evidence->silent += side == SIDE_NEW;
        return;
    }
    evidence->workers[side]++;
    evidence->writes += number_of(answer, "writes", UINT64_C(1) << 48);
    for (int kind = 0; kind < FAILURE_KINDS; kind++) {
        evidence->failed[kind][side] +=
            number_of(answer, failure_name((enum failure_kind)kind),
                      REGISTRY_SANDBOXES_MAX);
    }
    evidence->crash_loops[side] +=
        number_of(answer, "crash_loops", REGISTRY_SANDBOXES_MAX);
    evidence->raises_vsn |=
        side == SIDE_NEW && term_get_bool(answer, "raises_vsn");
    add_rate(&evidence->restarts[side], answer, "restarts", "running_ms");
    if (side == SIDE_OLD) {
        add_rate(&evidence->usual_restarts, answer, "all_restarts",
                 "all_running_ms");
    }
    if (term_find(answer, "failed_check", &check)) {
        evidence->failed_checks[side]++;
        if (side == SIDE_NEW) {
            take_check(check, evidence);
        }
    }
}

static void done(struct node *node, void *user)
{
    struct poll *poll = user;
    struct rollout *rollout = rollout_of(node, poll->number);

    poll->number = 0;
    if (rollout != NULL && rollout->survey_ms != 0 &&
        rollout->overruled == poll->overruled) {
        rollout_surveyed(rollout, &poll->evidence);
    }
}

/* Returns a free poll; NULL: this deployment has one, or none is free. */
static struct poll *find_poll(const struct node *node, uint64_t number)
{
    struct poll *found = NULL;

    for (size_t i = 0; i < RELEASE_APPS_MAX; i++) {
        struct poll *poll = &node->releases->polls[i];

        if (poll->number == number) {
            return NULL;
        }
        found = poll->number == 0 ? poll : found;
    }
    return found;
}

void evidence_turn(struct node *node, struct rollout *rollout)
{
    const struct deployment *deployment =
        releases_deployment(&node->machine.registry, rollout->number);
    struct poll *poll = find_poll(node, rollout->number);
    struct survey_config config = {.deadline_ms = node->now_ms + SURVEY_MS,
                                   .answered = answered,
                                   .done = done,
                                   .user = poll};

    if (poll == NULL || node->now_ms < rollout->survey_ms + PERIOD_MS) {
        return;
    }
    rollout->survey_ms = node->now_ms;
    *poll = (struct poll){.number = rollout->number,
                          .overruled = rollout->overruled};
    config.question = (struct term_value)OF_TUPLE(
        OF_ATOM("deployment"), OF_STRING(deployment->app),
        OF_U64(deployment->number), OF_U64(poll->overruled));
    if (surveys_start(node, &config) != 0) {
        poll->number = 0;
    }
}
