/* SPDX-License-Identifier: Apache-2.0
 * Checks writes of states: each must have an epoch that was granted, and that
 * no replica had promised to refuse. A new owner must find what its
 * predecessors got acknowledged. */
#include "base/err.h"
#include "verify/proof_parts.h"

static const char below[] =
    "a replica accepted an epoch below one that it had promised";
static const char not_granted[] =
    "a state was written under an epoch that was not granted";
static const char lost[] =
    "the next owner found less than what was acknowledged";
static const char gone[] =
    "no majority of its replicas has what was acknowledged";
static const char given_up[] =
    "what was acknowledged before `quorate recover` is lost";
static const char damaged[] =
    "no majority of its replicas can be read, and has what was acknowledged";

/* Checks and raises the highest epoch of a replica. Only within a run, since a
 * replica may forget promises between two runs without a record. */
static int raise_floor(struct proof *proof, const struct proof_subject *subject,
                       const struct journal_record *record,
                       struct proof_place place)
{
    struct proof_floor *floor = proof_floor(proof, subject);
    bool is_known;

    if (floor == NULL) {
        return ERR_NOMEM;
    }
    is_known = floor->epoch != 0 && floor->gaps == proof->run->gaps;
    if (record->type == JOURNAL_FORGOTTEN) {
        if (floor->epoch <= record->epoch) {
            floor->epoch = 0;
        }
        return 0;
    }
    if (is_known && record->epoch < floor->epoch) {
        return proof_note(proof,
                          &(struct proof_finding){.kind = PROOF_VIOLATION,
                                                  .rule = "state",
                                                  .sandbox = subject->id,
                                                  .reason = below,
                                                  .first = floor->place,
                                                  .second = place});
    }
    if (!is_known || record->epoch > floor->epoch) {
        floor->epoch = record->epoch;
        floor->gaps = proof->run->gaps;
        floor->place = place;
    }
    return 0;
}

static void acknowledge(struct proof_claim *claim,
                        const struct journal_record *record,
                        struct proof_place place)
{
    if (claim->acked_place.offset == 0 || record->seq > claim->acked_seq) {
        claim->acked_place = place;
        claim->acked_seq = record->seq;
        claim->acked_cluster = record->cluster;
    }
}

/* Returns whether `quorate recover` made another cluster since a state was
 * acknowledged. It continues without what only the lost members had, and says
 * so. */
static bool is_given_up(const struct proof_claim *acked, uint64_t cluster)
{
    return acked->acked_cluster != 0 && cluster != 0 &&
           acked->acked_cluster != cluster;
}

static bool is_less(uint64_t epoch, uint64_t seq, uint64_t than_epoch,
                    uint64_t than_seq)
{
    return epoch < than_epoch || (epoch == than_epoch && seq < than_seq);
}

/* Stores the version found by a seal. A repeated seal finds itself and later
 * writes, so the lowest version counts. */
static void seal(struct proof_claim *claim, const struct journal_record *record,
                 struct proof_place place)
{
    if (claim->sealed_place.offset == 0 ||
        is_less(record->prior, record->seq, claim->sealed_epoch,
                claim->sealed_seq)) {
        claim->sealed_place = place;
        claim->sealed_epoch = record->prior;
        claim->sealed_seq = record->seq;
        claim->sealed_cluster = record->cluster;
    }
}

int proof_add_state(struct proof *proof, const struct journal_record *record,
                    struct proof_place place)
{
    struct proof_subject *subject = proof_subject(proof, record->id);
    struct proof_claim *claim;
    bool is_new;
    int rv = 0;

    if (subject == NULL) {
        return ERR_NOMEM;
    }
    if (record->type == JOURNAL_ACCEPTED || record->type == JOURNAL_PROMISED ||
        record->type == JOURNAL_FORGOTTEN) {
        rv = raise_floor(proof, subject, record, place);
    }
    if (rv != 0 || record->type == JOURNAL_FORGOTTEN) {
        return rv;
    }
    claim = proof_claim(proof, subject, record->epoch, &is_new);
    if (claim == NULL) {
        return ERR_NOMEM;
    }
    if (record->type == JOURNAL_IMPORTED) {
        claim->is_imported = true;
        return 0;
    }
    if (record->type == JOURNAL_SEALED) {
        seal(claim, record, place);
    } else if (record->type == JOURNAL_ACKNOWLEDGED) {
        acknowledge(claim, record, place);
    }
    if (record->type != JOURNAL_PROMISED && record->type != JOURNAL_SEALED) {
        /* Owners number their writes from 1. */
        if (record->seq > 0) {
            claim->write_place = place;
        }
        proof->counts.writes++;
    }
    return 0;
}

static void violate(struct proof *proof, const struct proof_subject *subject,
                    const char *reason, struct proof_place first,
                    struct proof_place second)
{
    proof_find(proof, &(struct proof_finding){.kind = reason == given_up
                                                          ? PROOF_UNDECIDED
                                                          : PROOF_VIOLATION,
                                              .rule = "state",
                                              .sandbox = subject->id,
                                              .reason = reason,
                                              .first = first,
                                              .second = second});
}

/* Returns whether an epoch has only promises and copies. The seals of a wake, a
 * merge and a final backup have such epochs, which nobody owns. */
static bool has_no_owner(const struct proof_claim *claim)
{
    return !claim->is_imported && claim->write_place.offset == 0 &&
           !proof_has_grant(claim);
}

/* The journal has each epoch of a lock as `imported`, without its predecessor.
 * But a seal that finds any version shows that the id wasn't deleted since, so
 * that version must be the newest one that was acknowledged. */
static bool continues_lock(const struct proof_claim *claim)
{
    return claim->is_imported && claim->sealed_epoch != 0;
}

void proof_check_states(struct proof *proof,
                        const struct proof_subject *subject,
                        const struct proof_claim *const *claims, size_t count)
{
    const struct proof_claim *acked = NULL; /* the newest before this claim */
    const struct proof_claim *last = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct proof_claim *claim = claims[i];
        bool is_granted;

        if (has_no_owner(claim)) {
            continue;
        }
        is_granted = proof_has_grant(claim);
        if (!is_granted && !claim->is_imported &&
            proof_is_covered(proof, subject->cluster, claim->epoch)) {
            violate(proof, subject, not_granted, claim->write_place,
                    claim->write_place);
        }
        /* The first owner finds no state, and the predecessor must be known. */
        if (!continues_lock(claim) &&
            (!is_granted || last == NULL || claim->prior != last->epoch)) {
            acked = NULL;
        }
        if (acked != NULL && claim->sealed_place.offset != 0 &&
            is_less(claim->sealed_epoch, claim->sealed_seq, acked->epoch,
                    acked->acked_seq)) {
            violate(proof, subject,
                    is_given_up(acked, claim->sealed_cluster) ? given_up : lost,
                    acked->acked_place, claim->sealed_place);
        }
        if (claim->acked_place.offset != 0) {
            acked = claim;
        }
        last = claim;
    }
}

/* --- Replicas on disk ----------------------------------------------------- */

/* Returns the ownership with the newest acknowledged version, or NULL. */
static const struct proof_claim *
find_acknowledged(const struct proof_subject *subject, uint64_t created_epoch)
{
    const struct proof_claim *newest = NULL;

    LIST_FOREACH (item, &subject->claims) {
        const struct proof_claim *claim =
            LIST_ENTRY(item, struct proof_claim, link);

        if (claim->acked_place.offset != 0 && claim->epoch >= created_epoch &&
            (newest == NULL || claim->epoch > newest->epoch)) {
            newest = claim;
        }
    }
    return newest;
}

/* Returns a sandbox of this cluster; NULL: no record has it. */
static const struct proof_subject *subject_of(const struct proof *proof,
                                              uint64_t number, struct bytes id)
{
    const struct proof_cluster *cluster = proof_find_cluster(proof, number);

    return cluster == NULL ? NULL : proof_find_subject(proof, cluster, id);
}

bool proof_acknowledged(const struct proof *proof, uint64_t cluster,
                        struct bytes id, uint64_t created_epoch,
                        struct proof_version *ret_version)
{
    const struct proof_subject *subject = subject_of(proof, cluster, id);
    const struct proof_claim *claim =
        subject == NULL ? NULL : find_acknowledged(subject, created_epoch);

    if (claim == NULL) {
        return false;
    }
    *ret_version =
        (struct proof_version){.epoch = claim->epoch, .seq = claim->acked_seq};
    return true;
}

int proof_add_replicas(struct proof *proof,
                       const struct proof_replicas *replicas)
{
    const struct proof_subject *subject =
        subject_of(proof, replicas->cluster, replicas->id);
    const struct proof_claim *claim =
        subject == NULL ? NULL
                        : find_acknowledged(subject, replicas->created_epoch);
    uint32_t majority = replicas->count / 2 + 1;
    uint32_t possible = replicas->having + replicas->unread;
    const char *reason = gone;

    if (claim == NULL || possible >= majority) {
        proof->counts.kept += claim != NULL && replicas->having >= majority;
        return 0;
    }
    if (is_given_up(claim, replicas->cluster)) {
        reason = given_up;
    } else if (possible + replicas->damaged >= majority) {
        reason = damaged;
    }
    return proof_note(
        proof, &(struct proof_finding){.kind = reason == gone ? PROOF_VIOLATION
                                                              : PROOF_UNDECIDED,
                                       .rule = "state",
                                       .sandbox = subject->id,
                                       .reason = reason,
                                       .first = claim->acked_place,
                                       .second = claim->acked_place});
}
