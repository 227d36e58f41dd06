/* SPDX-License-Identifier: Apache-2.0
 * Decides whether an owner ended before the next one began. If both times are
 * from one clock, they are compared. Otherwise the log can prove it, since an
 * end is reported before the next owner is chosen; or the lease, on the
 * assumption that clock rates differ by at most 1 %. */
#include "verify/proof_parts.h"

enum {
    /* Limits of a clock's rate, in percent. */
    FAST = 101,
    SLOW = 99,
};

static void put(struct proof_judgement *judgement, enum proof_verdict verdict,
                const char *reason, struct proof_place place)
{
    *judgement = (struct proof_judgement){
        .verdict = verdict, .reason = reason, .place = place};
}

static void order(struct proof_judgement *judgement, enum proof_basis basis)
{
    *judgement =
        (struct proof_judgement){.verdict = PROOF_ORDERED, .basis = basis};
}

/* Returns whether an entry of this cluster's log came before the second owner
 * began. The log of a cluster that has merged into another one had all up to
 * its departure before that. */
static bool is_earlier(const struct proof_cluster *cluster, uint64_t index,
                       const struct proof_span *before,
                       const struct proof_span *after)
{
    if (cluster == after->subject->cluster) {
        return index < after->epoch;
    }
    return cluster == before->subject->cluster &&
           index <= proof_departure(cluster);
}

/* Finds the first observed death of a span's process on the same clock. NULL:
 * none. */
static const struct proof_death *find_death(const struct proof *proof,
                                            const struct proof_span *span)
{
    const struct proof_life *life = proof_find_life(proof, span->life);
    const struct proof_death *first = NULL;

    if (life == NULL) {
        return NULL;
    }
    LIST_FOREACH (item, &life->deaths) {
        const struct proof_death *death =
            LIST_ENTRY(item, struct proof_death, link);

        if (death->cause == JOURNAL_CAUSE_EXITED &&
            death->run->boot == span->run->boot &&
            (first == NULL || death->clock < first->clock)) {
            first = death;
        }
    }
    return first;
}

/* Returns whether a death also ends the span: a replaced run may still have its
 * process, and available sandboxes may continue. */
static bool is_death_of(const struct proof_death *death,
                        const struct proof_span *span)
{
    return death->cause != JOURNAL_CAUSE_REPLACED &&
           (death->cause != JOURNAL_CAUSE_FENCED ||
            span->mode != JOURNAL_AVAILABLE);
}

/* Returns whether the whole incarnation is known to have ended. */
static bool has_died(const struct proof *proof, const struct proof_span *span)
{
    const struct proof_life *life = proof_find_life(proof, span->life);

    if (!list_is_empty(&span->run->gones)) {
        return true;
    }
    if (life == NULL) {
        return false;
    }
    LIST_FOREACH (item, &life->deaths) {
        const struct proof_death *death =
            LIST_ENTRY(item, struct proof_death, link);

        if (is_death_of(death, span)) {
            return true;
        }
    }
    return false;
}

/* Returns whether its member knew of the end when it gave the lease back. */
static bool has_died_before(const struct proof *proof,
                            const struct proof_span *span, uint64_t index)
{
    const struct proof_life *life = proof_find_life(proof, span->life);
    bool is_known = false;

    if (life == NULL) {
        return false;
    }
    LIST_FOREACH (item, &life->deaths) {
        const struct proof_death *death =
            LIST_ENTRY(item, struct proof_death, link);

        if (death->cause == JOURNAL_CAUSE_REPLACED) {
            return false; /* may have been the reason */
        }
        is_known |= is_death_of(death, span) && death->index < index &&
                    death->run->cluster == span->subject->cluster;
    }
    return is_known;
}

static const struct proof_lease *lease_of(const struct proof *proof,
                                          const struct proof_span *span)
{
    return proof_find_lease(proof, span->subject->cluster, span->run->name,
                            span->lease);
}

/* Returns the end of the lease on the worker's clock; 0: unknown. */
static uint64_t lease_end(const struct proof *proof,
                          const struct proof_span *span)
{
    const struct proof_lease *lease = lease_of(proof, span);
    uint64_t until = span->has_end ? span->until : 0;

    return lease != NULL && lease->until > until ? lease->until : until;
}

/* Returns whether the first owner ended after its lease, but the lease had
 * ended when the other one began. Both use one clock. */
static bool is_overdue(const struct proof *proof,
                       const struct proof_span *before,
                       const struct proof_span *after)
{
    uint64_t until = lease_end(proof, before);

    return until != 0 && until <= before->end && until <= after->begin;
}

/* Returns whether a later run saw that this one was gone, and got a lease
 * before the second owner began. */
static bool is_gone_before(const struct proof_span *span,
                           const struct proof_span *after)
{
    LIST_FOREACH (item, &span->run->gones) {
        const struct proof_run *next =
            LIST_ENTRY(item, struct proof_gone, link)->run;

        LIST_FOREACH (other, &next->tenures) {
            const struct proof_tenure *tenure =
                LIST_ENTRY(other, struct proof_tenure, link);

            if (tenure->lease != 0 &&
                is_earlier(tenure->cluster, tenure->lease, span, after)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns whether the run was seen to be gone at this time of its own clock. */
static bool is_gone_by(const struct proof_span *span, uint64_t clock)
{
    LIST_FOREACH (item, &span->run->gones) {
        const struct proof_gone *gone =
            LIST_ENTRY(item, struct proof_gone, link);

        if (gone->run->boot == span->run->boot && gone->clock <= clock) {
            return true;
        }
    }
    return false;
}

/* Returns whether a lease was requested after the end of the span. In another
 * cluster an agent may have got one before, while its embedded member was down.
 */
static bool is_later_lease(const struct proof_span *span,
                           const struct proof_tenure *tenure)
{
    if (tenure->number < span->end_number) {
        return false;
    }
    if (tenure->cluster == span->subject->cluster) {
        return tenure->lease > span->epoch && tenure->lease > span->lease;
    }
    LIST_FOREACH (item, &span->run->tenures) {
        const struct proof_tenure *other =
            LIST_ENTRY(item, struct proof_tenure, link);

        if (other->number < span->end_number &&
            other->cluster == tenure->cluster &&
            other->lease == tenure->lease) {
            return false;
        }
    }
    return true;
}

/* Returns whether its agent got another lease later, before the second owner
 * began. An agent only asks for a lease after everything but its available
 * sandboxes has ended. */
static bool is_followed_by_lease(const struct proof_span *span,
                                 const struct proof_span *after)
{
    if (!span->has_end || span->mode == JOURNAL_AVAILABLE) {
        return false;
    }
    LIST_FOREACH (item, &span->run->tenures) {
        const struct proof_tenure *tenure =
            LIST_ENTRY(item, struct proof_tenure, link);

        if (is_later_lease(span, tenure) &&
            is_earlier(tenure->cluster, tenure->lease, span, after)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the reported end of an ownership came before the second one.
 * The entry with the end of a sandbox that moves also names its next owner. */
static bool is_ended(const struct proof_claim *claim,
                     const struct proof_span *before,
                     const struct proof_span *after)
{
    const struct proof_cluster *cluster = before->subject->cluster;

    return claim != NULL && claim->end_index != 0 &&
           (claim->end_cause == JOURNAL_CAUSE_STOPPED ||
            claim->end_cause == JOURNAL_CAUSE_FAILED ||
            claim->end_cause == JOURNAL_CAUSE_HANDED_OVER) &&
           (is_earlier(cluster, claim->end_index, before, after) ||
            (cluster == after->subject->cluster &&
             claim->end_index == after->epoch));
}

/* Returns whether the log proves the order, in one of these ways: the agent
 * reported the end; its member knew of the end and gave the lease back; the
 * worker's next run saw that this one was gone, or this run got another lease,
 * before the new owner was chosen. */
static bool is_ordered_by_log(const struct proof *proof,
                              const struct proof_span *before,
                              const struct proof_span *after)
{
    const struct proof_claim *claim =
        proof_find_claim(proof, before->subject, before->epoch);
    const struct proof_cluster *cluster = before->subject->cluster;
    const struct proof_lease *lease = lease_of(proof, before);

    if (is_ended(claim, before, after)) {
        return true;
    }
    if (is_gone_before(before, after) || is_followed_by_lease(before, after)) {
        return true;
    }
    return lease != NULL && lease->end_index != 0 &&
           is_earlier(cluster, lease->end_index, before, after) &&
           lease->end_cause == JOURNAL_CAUSE_RELEASED &&
           has_died_before(proof, before, lease->end_index);
}

/* Returns whether the lease proves the order: between the last renewal and the
 * choice of the new owner, a member's clock measured more time than the old
 * owner had left. */
static bool is_ordered_by_lease(const struct proof *proof,
                                const struct proof_span *before,
                                const struct proof_span *after)
{
    const struct proof_lease *lease = lease_of(proof, before);
    const struct proof_claim *claim =
        proof_find_claim(proof, after->subject, after->epoch);
    uint64_t end;

    if (lease == NULL || lease->end_index == 0 || claim == NULL ||
        !is_earlier(before->subject->cluster, lease->end_index, before,
                    after) ||
        (!before->has_end && !has_died(proof, before))) {
        return false;
    }
    end =
        before->has_end ? before->end + before->run->resolution : lease->until;
    end = end > lease->worker_clock ? end - lease->worker_clock : 0;
    LIST_FOREACH (item, &lease->hearings) {
        const struct proof_hearing *heard =
            LIST_ENTRY(item, struct proof_hearing, link);

        LIST_FOREACH (other, &claim->orders) {
            const struct proof_order *ordered =
                LIST_ENTRY(other, struct proof_order, link);

            if (heard->run->boot == ordered->run->boot &&
                ordered->clock > heard->clock && end < UINT64_MAX / FAST &&
                end * FAST <= (ordered->clock - heard->clock) * SLOW) {
                return true;
            }
        }
    }
    return false;
}

/* Judges two owners in one journal. */
static void judge_run(const struct proof_span *before,
                      const struct proof_span *after,
                      struct proof_judgement *judgement)
{
    if (!before->has_end) {
        put(judgement, PROOF_UNKNOWN, "no end of the first was recorded",
            before->begin_place);
    } else if (before->end_number < after->begin_number) {
        order(judgement, PROOF_BY_ORDER);
    } else {
        put(judgement, PROOF_UNORDERED,
            "one worker ran it twice at the same time", before->end_place);
    }
}

/* Judges two owners on one clock, if the first one has an end. False: the times
 * are too close for the clock's resolution. */
static bool judge_clock(const struct proof *proof,
                        const struct proof_span *before,
                        const struct proof_span *after,
                        struct proof_judgement *judgement)
{
    uint64_t begin = after->begin + after->run->resolution;
    uint64_t until = lease_end(proof, before);

    if (before->end + before->run->resolution <= after->begin) {
        order(judgement, PROOF_BY_CLOCK);
        return true;
    }
    if (before->end < begin) {
        return false;
    }
    if (until != 0 && until <= begin) {
        put(judgement, PROOF_OVERDUE,
            "its lease was over, and its processes stopped only after the next "
            "owner had started",
            before->end_place);
    } else {
        put(judgement, PROOF_UNORDERED, "two owners ran at the same time",
            before->end_place);
    }
    return true;
}

/* Judges by the end of the process, if the first owner has no end of its
 * own. */
static bool judge_death(const struct proof *proof,
                        const struct proof_span *before,
                        const struct proof_span *after,
                        struct proof_judgement *judgement)
{
    const struct proof_death *death = find_death(proof, before);
    uint64_t until = lease_end(proof, before);
    bool is_one_clock = before->run->boot == after->run->boot;

    if (!is_one_clock) {
        return false;
    }
    if (death != NULL && death->clock <= after->begin) {
        order(judgement, PROOF_BY_DEATH);
        return true;
    }
    if (is_gone_by(before, after->begin)) {
        order(judgement, PROOF_BY_DEATH);
        return true;
    }
    /* An owner that outlives its lease records that first. This one recorded
     * nothing, and is dead. */
    if (has_died(proof, before) && until != 0 && until <= after->begin) {
        order(judgement, PROOF_BY_LEASE);
        return true;
    }
    return false;
}

void proof_judge(const struct proof *proof, const struct proof_span *before,
                 const struct proof_span *after,
                 struct proof_judgement *ret_judgement)
{
    bool is_one_clock = before->run->boot == after->run->boot &&
                        before->run->boot->text.size > 0;

    if (before->run == after->run) {
        judge_run(before, after, ret_judgement);
        return;
    }
    if (is_one_clock && before->has_end &&
        judge_clock(proof, before, after, ret_judgement)) {
        return;
    }
    if (!before->has_end && judge_death(proof, before, after, ret_judgement)) {
        return;
    }
    if (is_ordered_by_log(proof, before, after)) {
        order(ret_judgement, PROOF_BY_LOG);
    } else if (is_ordered_by_lease(proof, before, after)) {
        order(ret_judgement, PROOF_BY_LEASE);
    } else if (!before->has_end && !has_died(proof, before)) {
        put(ret_judgement, PROOF_UNKNOWN,
            "nothing tells when the first of them ended", before->begin_place);
    } else if (is_one_clock && !before->has_end) {
        put(ret_judgement, PROOF_UNKNOWN,
            "the first of them has ended, and nothing tells when",
            before->begin_place);
    } else if (is_one_clock && is_overdue(proof, before, after)) {
        put(ret_judgement, PROOF_OVERDUE,
            "its lease was over, and its processes stopped when the next owner "
            "started, within the clock's precision",
            before->end_place);
    } else if (is_one_clock) {
        put(ret_judgement, PROOF_UNKNOWN,
            "end and beginning are too close for that clock, and nothing else "
            "orders them",
            before->end_place);
    } else {
        put(ret_judgement, PROOF_UNKNOWN,
            "they are on different clocks, and nothing relates them",
            before->has_end ? before->end_place : before->begin_place);
    }
}

/* Returns whether the span had not ended at this time of its own clock. A
 * worker whose journal continues without an end still has the sandbox. */
static bool is_there_at(const struct proof_span *span, uint64_t clock)
{
    return span->has_end
               ? span->end > clock
               : span->run->gaps == 0 && span->run->last_clock > clock;
}

bool proof_outlived(const struct proof *proof, const struct proof_span *span,
                    struct proof_judgement *ret_judgement,
                    struct proof_place *ret_admission)
{
    uint64_t until = lease_end(proof, span);

    LIST_FOREACH (item, &span->subject->cluster->admissions) {
        const struct proof_order *admission =
            LIST_ENTRY(item, struct proof_order, link);
        bool was_free =
            span->has_end && until != 0 && until <= admission->clock;

        if (admission->run->boot == span->run->boot &&
            span->run->boot->text.size > 0 &&
            is_there_at(span, admission->clock)) {
            put(ret_judgement, was_free ? PROOF_OVERDUE : PROOF_UNORDERED,
                was_free ? "its lease was over, and its processes ended only "
                           "after its cluster had merged into another cluster"
                         : "it ran on after its cluster had merged into "
                           "another cluster",
                span->has_end ? span->end_place : span->begin_place);
            *ret_admission = admission->place;
            return true;
        }
    }
    return false;
}
