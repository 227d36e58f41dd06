/* SPDX-License-Identifier: Apache-2.0
 * Asks one member after the other what `quorate wait --for replicas` asks,
 * while the load and the faults continue. If that passes, each replica must
 * have each write that was acknowledged before the question. */
#include "etf/term.h"
#include "node/consensus/consensus.h"
#include "sim/cluster/oracle/oracle.h"

enum {
    PATIENCE_MS = 6000,
    PAUSE_MS = 200,
    PASSED_PAUSE_MS = 1500, /* since reading the disks is slow */
};

static struct caller asker;
static struct question {
    const struct host *member; /* NULL: there is no question */
    uint64_t moment;
    uint64_t asked_ms;
    uint64_t takeovers;
} question;
static size_t turn;
static uint64_t due_ms;

void gate_ask(struct caller *caller)
{
    caller_ask(caller, PATIENCE_MS, "quorate:status",
               "[#{consistency => linearizable}]");
}

/* The conditions are those of cli/commands/wait.c. */
bool gate_has_passed(const struct caller *caller)
{
    const struct bytes status = buf_bytes(&caller->answer);

    return term_get_bool(status, "quorum") &&
           term_is(term_get(status, "consistency"), "linearizable") &&
           term_get_u64(status, "applied_index") >=
               term_get_u64(status, "commit_index") &&
           term_get_u64(status, "failed_disks") == 0 &&
           term_get_u64(status, "states_complete") >=
               term_get_u64(status, "states");
}

static bool has_run_since_question(const struct host *host)
{
    return host->node != NULL && host->start_ms < question.asked_ms;
}

/* The answer has taken some time. Replicas that have got their place since, by
 * a move or a takeover, are not those that it was about. */
static void read_disks(void)
{
    const struct node *node = question.member->node;

    if (!has_run_since_question(question.member) || world.is_restoring ||
        !reign_includes(node) || node->machine.takeover.number != 0 ||
        question.takeovers != world.outcome->tallies[TALLY_OF_TAKEOVERS]) {
        return;
    }
    FOREACH_MEMBER_HOST (host) {
        const char *stale;

        if (!has_run_since_question(host) || host->is_damaged ||
            !reign_includes(host->node) ||
            (membership_roles(consensus_membership(node), host->member_id) &
             ROLE_VOTER) == 0) {
            continue;
        }
        stale = replicas_find_stale(oracle_newest_beside(node), host,
                                    question.moment, question.asked_ms);
        if (stale != NULL) {
            world_fail("gate passes without evidence", "%s passes, but %s",
                       question.member->name, stale);
        }
        tally(TALLY_OF_QUESTIONS);
    }
}

static void ask_next(void)
{
    struct host *member = NULL;

    for (size_t i = 0; member == NULL && i < MEMBER_HOSTS; i++) {
        member = &world.hosts[turn++ % MEMBER_HOSTS];
        member = member->node != NULL ? member : NULL;
    }
    if (member != NULL) {
        question = (struct question){
            .member = member,
            .moment = history_moment(),
            .asked_ms = world.now_ms,
            .takeovers = world.outcome->tallies[TALLY_OF_TAKEOVERS]};
        asker.member = member;
        gate_ask(&asker);
    }
}

void gate_begin(void)
{
    caller_init(&asker, &world.hosts[OPERATOR]);
}

void gate_step(struct host *host)
{
    if (asker.is_waiting || world.is_calm) {
        return;
    }
    if (question.member != NULL) {
        if (gate_has_passed(&asker)) {
            read_disks();
            due_ms = world.now_ms + PASSED_PAUSE_MS;
        }
        question.member = NULL;
    }
    if (world.now_ms >= due_ms) {
        due_ms = world.now_ms + PAUSE_MS;
        if (world.formed_ms != 0) {
            ask_next();
        }
    }
    host_wake(host, due_ms);
}
