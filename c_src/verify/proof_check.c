/* SPDX-License-Identifier: Apache-2.0
 * Checks the rules for each sandbox, by comparing what the log granted with
 * what the workers ran:
 *
 *   claim  the log's grant of a sandbox to a worker, for one epoch
 *   span   the time for which a worker ran it, according to its own journal
 *   life   the id of one run of a worker's agent. A grant is valid only for
 *          that run, and not for a restarted worker with the same name
 *   reach  how far back a worker's journals go, as an index of the log. A start
 *          from before then can't be expected in them */
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "verify/proof_parts.h"

#include <stdio.h>
#include <stdlib.h>

/* The spans and claims of a sandbox, sorted. */
struct sorted {
    const struct proof_span **spans;
    size_t span_count;
    const struct proof_claim **claims;
    size_t claim_count;
};

static int compare_spans(const void *a, const void *b)
{
    const struct proof_span *x = *(const struct proof_span *const *)a;
    const struct proof_span *y = *(const struct proof_span *const *)b;
    int result = u64_compare(x->epoch, y->epoch);

    if (result == 0) {
        result = x->run == y->run
                     ? u64_compare(x->begin_number, y->begin_number)
                     : u64_compare(x->begin, y->begin);
    }
    return result;
}

static int compare_claims(const void *a, const void *b)
{
    const struct proof_claim *x = *(const struct proof_claim *const *)a;
    const struct proof_claim *y = *(const struct proof_claim *const *)b;

    return u64_compare(x->epoch, y->epoch);
}

static void close_sorted(struct sorted *sorted)
{
    mem_free(sorted->spans);
    mem_free(sorted->claims);
}

static int sort(const struct proof_subject *subject, struct sorted *sorted)
{
    size_t spans = 0;
    size_t claims = 0;

    LIST_FOREACH (item, &subject->spans) {
        spans++;
    }
    LIST_FOREACH (item, &subject->claims) {
        claims++;
    }
    *sorted = (struct sorted){
        .spans = mem_alloc_array(spans, sizeof(struct proof_span *)),
        .claims = mem_alloc_array(claims, sizeof(struct proof_claim *))};
    if (sorted->spans == NULL || sorted->claims == NULL) {
        close_sorted(sorted);
        return ERR_NOMEM;
    }
    LIST_FOREACH (item, &subject->spans) {
        sorted->spans[sorted->span_count++] =
            LIST_ENTRY(item, struct proof_span, link);
    }
    LIST_FOREACH (item, &subject->claims) {
        sorted->claims[sorted->claim_count++] =
            LIST_ENTRY(item, struct proof_claim, link);
    }
    qsort(sorted->spans, sorted->span_count, sizeof(struct proof_span *),
          compare_spans);
    qsort(sorted->claims, sorted->claim_count, sizeof(struct proof_claim *),
          compare_claims);
    return 0;
}

/* --- Epochs --------------------------------------------------------------- */

static void violate(struct proof *proof, const struct proof_subject *subject,
                    const char *rule, const char *reason,
                    const struct proof_place places[2])
{
    proof_find(proof, &(struct proof_finding){.kind = PROOF_VIOLATION,
                                              .rule = rule,
                                              .sandbox = subject->id,
                                              .reason = reason,
                                              .first = places[0],
                                              .second = places[1]});
}

/* Checks that claims follow each other in the order of their epochs. Claims
 * whose grant was not read are skipped. */
static void check_claims(struct proof *proof,
                         const struct proof_subject *subject,
                         const struct sorted *sorted)
{
    const struct proof_claim *last = NULL;
    uint64_t departure = subject->cluster->target == NULL
                             ? 0
                             : proof_departure(subject->cluster);

    for (size_t i = 0; i < sorted->claim_count; i++) {
        const struct proof_claim *claim = sorted->claims[i];
        const struct proof_place places[2] = {
            last == NULL ? claim->place : last->place, claim->place};

        if (!proof_has_grant(claim)) {
            continue;
        }
        if (departure != 0 && claim->index > departure) {
            violate(proof, subject, "cluster",
                    "it was granted after its cluster had merged into another "
                    "cluster",
                    (struct proof_place[2]){claim->place, claim->place});
        } else if (claim->prior != 0 && claim->prior >= claim->epoch) {
            violate(proof, subject, "epoch",
                    "it follows an epoch that is not below it", places);
        } else if (last != NULL && claim->index <= last->index) {
            violate(proof, subject, "epoch",
                    "a later entry granted an epoch that is not greater",
                    places);
        } else if (last != NULL && claim->prior != 0 &&
                   claim->prior < last->epoch) {
            violate(proof, subject, "epoch",
                    "it follows an epoch that another one had followed",
                    places);
        } else if (claim->index != claim->epoch) {
            violate(proof, subject, "epoch",
                    "an epoch is not the index of its entry", places);
        }
        last = claim;
    }
}

/* Returns the first index that the journals of a worker know. */
static uint64_t reach_of(const struct proof_name *worker,
                         const struct proof_cluster *cluster)
{
    LIST_FOREACH (item, &worker->reaches) {
        const struct proof_reach *reach =
            LIST_ENTRY(item, struct proof_reach, link);

        if (reach->cluster == cluster) {
            return reach->from;
        }
    }
    return UINT64_MAX;
}

/* Checks that a sandbox started according to the log is in its worker's
 * journal. */
static void check_worker(struct proof *proof,
                         const struct proof_subject *subject,
                         const struct proof_claim *claim)
{
    struct proof_finding finding = {.kind = PROOF_INCOMPLETE,
                                    .rule = "worker",
                                    .sandbox = subject->id,
                                    .first = claim->place,
                                    .second = claim->started_place};
    struct proof_name *worker = claim->worker;
    const struct proof_cluster *cluster = subject->cluster;

    if (!proof_has_grant(claim) || !claim->is_started || claim->has_span) {
        return;
    }
    if (!worker->is_worker && !worker->is_missed) {
        worker->is_missed = true;
        finding.reason = "no journal of its worker was given";
        proof_find(proof, &finding);
    } else if (worker->is_worker && claim->epoch > reach_of(worker, cluster)) {
        finding.reason =
            "it was started, but its worker's journal has no record of that";
        proof_find(proof, &finding);
    } else {
        proof->counts.unseen++;
    }
}

/* Checks that the owner of a span had a grant. */
static void check_grant(struct proof *proof,
                        const struct proof_subject *subject,
                        const struct proof_span *span)
{
    struct proof_claim *claim = proof_find_claim(proof, subject, span->epoch);
    struct proof_place places[2] = {span->begin_place, span->begin_place};

    if (claim != NULL) {
        claim->has_span = true;
    }
    if (proof_has_grant(claim)) {
        places[0] = claim->place;
        if (claim->worker != span->run->name) {
            violate(proof, subject, "grant",
                    "it was started by another worker than the log says",
                    places);
        } else if (memcmp(claim->life, span->life, sizeof(span->life)) != 0) {
            violate(proof, subject, "grant",
                    "it was started by another run than the log says", places);
        } else if (span->mode == JOURNAL_AVAILABLE &&
                   claim->mode != JOURNAL_AVAILABLE) {
            violate(proof, subject, "grant",
                    "it ran in mode available, but the log has mode strong",
                    places);
        }
    } else if (proof_is_covered(proof, subject->cluster, span->epoch)) {
        violate(proof, subject, "grant",
                "it was started under an epoch that was not granted", places);
    } else {
        proof->counts.unread++;
    }
}

/* --- Owners --------------------------------------------------------------- */

/* Whether a sandbox may run beside its next owner, because it is available. */
enum overlap {
    MUST_NOT_OVERLAP,
    MAY_OVERLAP,             /* according to the log */
    MAY_OVERLAP_UNCONFIRMED, /* only according to its worker */
};

static enum overlap overlap_of(const struct proof *proof,
                               const struct proof_span *span)
{
    const struct proof_claim *claim =
        proof_find_claim(proof, span->subject, span->epoch);

    if (proof_has_grant(claim)) {
        return claim->mode == JOURNAL_AVAILABLE ? MAY_OVERLAP
                                                : MUST_NOT_OVERLAP;
    }
    return span->mode == JOURNAL_AVAILABLE ? MAY_OVERLAP_UNCONFIRMED
                                           : MUST_NOT_OVERLAP;
}

/* Returns whether two owners may have run at the same time, and counts them. */
static bool may_be_together(struct proof *proof,
                            const struct proof_span *before, bool is_sure)
{
    enum overlap overlap = overlap_of(proof, before);

    if (overlap == MAY_OVERLAP && is_sure) {
        proof->counts.together++;
    } else if (overlap != MUST_NOT_OVERLAP) {
        proof->counts.maybe_together++;
    }
    return overlap != MUST_NOT_OVERLAP;
}

/* Returns whether both are in one journal. A worker never runs an id twice, in
 * any mode. */
static bool is_one_journal(const struct proof_span *before,
                           const struct proof_span *after)
{
    return before->run == after->run;
}

static void check_pair(struct proof *proof, const struct proof_span *before,
                       const struct proof_span *after, bool is_next)
{
    struct proof_judgement judgement;
    struct proof_finding finding = {.rule = "overlap",
                                    .sandbox = after->subject->id};

    proof_judge(proof, before, after, &judgement);
    finding.reason = judgement.reason;
    finding.first = judgement.place;
    finding.second = after->begin_place;
    switch (judgement.verdict) {
    case PROOF_ORDERED:
        proof->counts.bases[judgement.basis] += is_next;
        return;
    case PROOF_UNORDERED:
        finding.kind = PROOF_VIOLATION;
        break;
    case PROOF_OVERDUE:
        finding.kind = PROOF_LATE;
        break;
    case PROOF_UNKNOWN:
        finding.kind = PROOF_UNDECIDED;
        if (before->subject->cluster->successor != NULL &&
            before->subject != after->subject) {
            finding.reason = "the second owner began after a takeover through "
                             "PostgreSQL, whose wait is in no journal";
        }
        break;
    }
    if (is_one_journal(before, after) ||
        !may_be_together(proof, before, finding.kind != PROOF_UNDECIDED)) {
        proof_find(proof, &finding);
    }
}

/* Checks spans of epoch 0: available sandboxes that a worker started without a
 * lease. They may run beside any owner, but not twice on one worker. Spans are
 * still in the order of their journals here. */
static void check_provisional(struct proof *proof,
                              const struct proof_subject *subject)
{
    const struct proof_span *last = NULL;

    LIST_FOREACH (item, &subject->spans) {
        const struct proof_span *span =
            LIST_ENTRY(item, struct proof_span, link);
        const struct proof_place places[2] = {last == NULL ? span->begin_place
                                                           : last->begin_place,
                                              span->begin_place};

        if (span->epoch == 0 && span->mode != JOURNAL_AVAILABLE) {
            violate(
                proof, subject, "grant",
                "a strong sandbox was started without a grant",
                (struct proof_place[2]){span->begin_place, span->begin_place});
        }
        if (last != NULL && last->run == span->run &&
            (last->epoch == 0 || span->epoch == 0) &&
            (!last->has_end || last->end_number > span->begin_number)) {
            violate(proof, subject, "overlap",
                    "one worker ran it twice, once without a grant", places);
        }
        proof->counts.provisional += span->epoch == 0;
        last = span;
    }
}

/* Checks that an owner had ended when its cluster merged into another one.
 * Returns whether nothing was found. */
static bool check_outlived(struct proof *proof, const struct proof_span *span)
{
    struct proof_judgement judgement;
    struct proof_place admission;

    if (overlap_of(proof, span) != MUST_NOT_OVERLAP ||
        !proof_outlived(proof, span, &judgement, &admission)) {
        return true;
    }
    proof_find(proof, &(struct proof_finding){.kind = judgement.verdict ==
                                                              PROOF_OVERDUE
                                                          ? PROOF_LATE
                                                          : PROOF_VIOLATION,
                                              .rule = "cluster",
                                              .sandbox = span->subject->id,
                                              .reason = judgement.reason,
                                              .first = admission,
                                              .second = judgement.place});
    return false;
}

/* Checks the owners in a cluster that merged into another one: all had ended
 * by then, and the last one also before the next one began over there. After a
 * takeover through PostgreSQL only the latter is checked. */
static void check_last_owners(struct proof *proof,
                              const struct proof_subject *subject,
                              const struct proof_span *last,
                              const struct proof_span *strict)
{
    const struct proof_span *next;
    bool is_over = true;

    if (subject->cluster->target == NULL) {
        next = proof_owner_in_successor(proof, subject);
    } else {
        next = proof_next_owner(proof, subject);
        LIST_FOREACH (item, &subject->spans) {
            const struct proof_span *span =
                LIST_ENTRY(item, struct proof_span, link);

            is_over =
                (span->epoch == 0 || check_outlived(proof, span)) && is_over;
        }
    }
    if (is_over && last != NULL && next != NULL) {
        check_pair(proof, last, next, true);
        if (strict != NULL && strict != last) {
            check_pair(proof, strict, next, false);
        }
    }
}

/* Checks each span against the previous one. If that one may run beside others,
 * also checks the last one that may not. */
static void check_owners(struct proof *proof,
                         const struct proof_subject *subject,
                         const struct sorted *sorted)
{
    const struct proof_span *strict = NULL; /* the last that must not overlap */
    size_t first = 0;

    while (first < sorted->span_count && sorted->spans[first]->epoch == 0) {
        first++;
    }
    for (size_t i = first; i < sorted->span_count; i++) {
        const struct proof_span *span = sorted->spans[i];

        check_grant(proof, subject, span);
        if (i > first) {
            check_pair(proof, sorted->spans[i - 1], span, true);
        }
        if (strict != NULL && strict != sorted->spans[i - 1]) {
            check_pair(proof, strict, span, false);
        }
        strict = overlap_of(proof, span) == MUST_NOT_OVERLAP ? span : strict;
    }
    check_last_owners(proof, subject,
                      first == sorted->span_count
                          ? NULL
                          : sorted->spans[sorted->span_count - 1],
                      strict);
}

int proof_check_subjects(struct proof *proof)
{
    struct proof_subject *subject;
    size_t at = 0;

    while ((subject = map_next(&proof->subjects, &at)) != NULL) {
        struct sorted sorted;
        int rv = sort(subject, &sorted);

        if (rv != 0) {
            return rv;
        }
        check_claims(proof, subject, &sorted);
        check_provisional(proof, subject);
        check_owners(proof, subject, &sorted);
        for (size_t i = 0; i < sorted.claim_count; i++) {
            check_worker(proof, subject, sorted.claims[i]);
        }
        proof_check_states(proof, subject, sorted.claims, sorted.claim_count);
        close_sorted(&sorted);
    }
    return 0;
}
