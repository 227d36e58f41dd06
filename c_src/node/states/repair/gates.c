/* SPDX-License-Identifier: Apache-2.0
 * The decisions after which a disk may be discarded: a linearizable status, on
 * which `quorate wait --for replicas` rests, a new voter's readiness, and a
 * leaver's exit. Each asks the connected members a question of its own
 * (lags.c). That covers only the writes before it, so a gate also opens under
 * steady load. */
#include "base/mem.h"
#include "node/membership/membership.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    ANSWERS_MS = 2500, /* or half of the call's time, if that is less */
    EXIT_MS = 5000,
};

struct waiting_call {
    struct list link;
    uint64_t request;
    uint64_t question;
    uint64_t until_ms;
};

/* A member of 0.13 can't answer. */
static bool owes_answer(const struct peer_lag *peer, uint64_t question)
{
    return peer->tracks && peer->report.answered < question;
}

/* A member that still replays its log hasn't reported yet. One with a full or
 * failed disk may never get the log that its answer needs, and must not hold up
 * its own replacement. */
bool gates_are_answered(const struct node *node, uint64_t question)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct peer_lag *peer = &node->states->lags.peers[i];

        if (owes_answer(peer, question) &&
            !member_store_fails(members_by_id(&node->members, peer->id))) {
            return false;
        }
    }
    return true;
}

/* --- The status ----------------------------------------------------------- */

/* The status makes no such exceptions. And a member that only others can reach
 * may still coordinate writes. */
static bool is_settled(const struct node *node, uint64_t question)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct peer_lag *peer = &node->states->lags.peers[i];

        if ((peer->id != 0 && !peer->is_known) || owes_answer(peer, question)) {
            return false;
        }
        for (size_t j = 0; j < peer->report.row_count; j++) {
            if (unconfirmed_peer(node, peer->report.rows[j].member) == NULL) {
                return false;
            }
        }
    }
    return true;
}

static bool is_complete(struct node *node, enum lag_view view)
{
    struct replica_sets_report report;

    node->states->lags.view = view;
    report = replica_sets_report(node, 0);
    node->states->lags.view = LAG_SO_FAR;
    return report.complete == report.states;
}

static void answer(struct node *node, struct request *request,
                   enum lag_view view)
{
    node->states->lags.view = view;
    handler_of(node, &request->api)
        ->answer(node, &request->api, result_begin(node));
    node->states->lags.view = LAG_SO_FAR;
    request_finish(node, request);
}

/* It asks only if the answers can make a difference. While a member is silent,
 * only the first call waits for it. */
void gates_answer_status(struct node *node, struct request *request)
{
    const uint64_t left_ms = u64_minus(request->deadline.key, node->now_ms);
    const uint64_t overdue = node->states->lags.overdue;
    struct waiting_call *call;

    if (is_complete(node, LAG_UNANSWERED) || !is_complete(node, LAG_ANSWERED)) {
        answer(node, request, LAG_SO_FAR);
        return;
    }
    call = overdue == 0 || is_settled(node, overdue) ? mem_alloc(sizeof(*call))
                                                     : NULL;
    if (call == NULL) {
        answer(node, request, LAG_UNANSWERED);
        return;
    }
    node->states->lags.overdue = 0;
    call->request = request->number;
    call->question = lags_ask(node);
    call->until_ms = node->now_ms + u64_min(ANSWERS_MS, left_ms / 2);
    list_append(&node->states->lags.waiting, &call->link);
}

void gates_turn(struct node *node)
{
    struct list *waiting = &node->states->lags.waiting;
    struct list calls;
    struct list *first;

    list_init(&calls);
    list_append_all(&calls, waiting);
    while ((first = list_take_first(&calls)) != NULL) {
        struct waiting_call *call =
            LIST_ENTRY(first, struct waiting_call, link);
        struct request *request = requests_find(node, call->request);
        const bool is_answered = is_settled(node, call->question);

        if (request != NULL && !is_answered && node->now_ms < call->until_ms) {
            list_append(waiting, first);
            continue;
        }
        if (request != NULL && !is_answered) {
            node->states->lags.overdue = call->question;
        }
        if (request != NULL) {
            answer(node, request, is_answered ? LAG_ANSWERED : LAG_UNANSWERED);
        }
        mem_free(call);
    }
}

void gates_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->states->lags.waiting)) != NULL) {
        mem_free(LIST_ENTRY(first, struct waiting_call, link));
    }
}

/* --- A leaver's exit ------------------------------------------------------ */

/* Returns whether a member that stays is known to have stale replicas. A pass
 * that has found none doesn't count, since each lost link begins a pass, which
 * takes minutes in a large cluster. Nor does a disk that can't be repaired now.
 */
static bool is_any_stale(struct node *node)
{
    bool is_stale = false;

    node->states->lags.view = LAG_ANSWERED;
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        const struct states_lag lag = states_lag(node, member);

        if (member_stays(member) && !member_store_fails(member) &&
            lag.has_stale && lag.count > 0) {
            is_stale = true;
        }
    }
    node->states->lags.view = LAG_SO_FAR;
    return is_stale;
}

bool gates_delay_exit(struct node *node, uint64_t deadline_ms)
{
    struct lags *lags = &node->states->lags;

    if (!replica_sets_are_on_members(node) ||
        !membership_has_staying_majority(node)) {
        return false;
    }
    if (lags->exit_question == 0) {
        lags->exit_question = lags_ask(node);
        lags->exit_ms = node->now_ms + EXIT_MS;
    }
    if (gates_are_answered(node, lags->exit_question) && !is_any_stale(node)) {
        return false;
    }
    if (node->now_ms < u64_min(lags->exit_ms, deadline_ms)) {
        return true;
    }
    log_line(LOG_WARN, "replicas_unconfirmed",
             "why=\"other members may lack writes that this one has; keep %s "
             "until `quorate wait --for replicas` passes\"",
             node->settings->data_dir);
    return false;
}
