/* SPDX-License-Identifier: Apache-2.0
 * Records of workers: the spans of their sandboxes, and their leases. */
#include "base/err.h"
#include "base/mem.h"
#include "verify/proof_parts.h"

#include <string.h>

enum { RECENT_MAX = 16 }; /* latest spans searched for the one that ends */

static struct proof_span *find_span(const struct proof *proof,
                                    const struct proof_subject *subject,
                                    uint64_t epoch)
{
    struct list *item = subject->spans.prev;

    for (int i = 0; i < RECENT_MAX && item != &subject->spans; i++) {
        struct proof_span *span = LIST_ENTRY(item, struct proof_span, link);

        if (span->run == proof->run && span->epoch == epoch) {
            return span;
        }
        item = item->prev;
    }
    return NULL;
}

/* Returns the span that a record ends. It doesn't name its cluster, which may
 * be an earlier one than that of the last lease. */
static struct proof_span *find_begun(const struct proof *proof,
                                     const struct journal_record *record)
{
    const struct proof_cluster *cluster = proof->run->cluster;
    size_t at = 0;

    while (cluster != NULL) {
        const struct proof_subject *subject =
            proof_find_subject(proof, cluster, record->id);
        struct proof_span *span =
            subject == NULL ? NULL : find_span(proof, subject, record->epoch);

        if (span != NULL) {
            return span;
        }
        cluster = map_next(&proof->clusters, &at);
    }
    return NULL;
}

/* Notes the first index of its cluster's log that the journals of a worker
 * know. Records of earlier times don't count as missing. */
static int know_from(const struct proof *proof, uint64_t index)
{
    return index == 0
               ? 0
               : proof_reach(proof->run->name, proof->run->cluster, index);
}

static int begin_span(struct proof *proof, const struct journal_record *record,
                      struct proof_place place)
{
    struct proof_subject *subject = proof_subject(proof, record->id);
    struct proof_span *span;
    int rv = 0;

    if (subject == NULL) {
        return ERR_NOMEM;
    }
    span = find_span(proof, subject, record->epoch);
    if (record->type == JOURNAL_LIVE && span != NULL && !span->has_end) {
        return 0;
    }
    span = mem_alloc(sizeof(*span));
    if (span == NULL) {
        return ERR_NOMEM;
    }
    *span = (struct proof_span){
        .subject = subject,
        .run = proof->run,
        .epoch = record->epoch,
        .lease = record->lease,
        .until = record->until,
        .begin = record->type == JOURNAL_LIVE ? record->since : record->clock,
        .mode = record->mode,
        .begin_number = proof->run->number,
        .begin_place = place};
    memcpy(span->life, record->run.data, sizeof(span->life));
    list_append(&subject->spans, &span->link);
    list_append(&proof->run->open, &span->open_link);
    proof->counts.intervals++;
    if (record->type == JOURNAL_STARTING) {
        rv = know_from(proof, record->epoch);
        rv = rv == 0 ? know_from(proof, record->lease) : rv;
    }
    return rv;
}

static void end_span(struct proof *proof, struct proof_span *span,
                     const struct journal_record *record,
                     struct proof_place place)
{
    span->has_end = true;
    span->end = record->clock;
    span->end_number = proof->run->number;
    span->end_place = place;
    span->until = record->until;
    list_remove(&span->open_link);
}

/* Ends the spans of a run at its fence; with FENCED, available sandboxes
 * continue, and record their own end. The fence knows each sandbox before its
 * start is recorded. Two processes write these records, so their order is
 * decided by the clock. */
static void fence_spans(struct proof *proof,
                        const struct journal_record *record,
                        struct proof_place place)
{
    struct list *open = &proof->run->open;
    struct list *next;

    for (struct list *item = open->next; item != open; item = next) {
        struct proof_span *span =
            LIST_ENTRY(item, struct proof_span, open_link);

        next = item->next;
        if (span->begin <= record->clock &&
            (record->code != JOURNAL_CAUSE_FENCED ||
             span->mode != JOURNAL_AVAILABLE)) {
            end_span(proof, span, record, place);
            span->is_fenced = true;
        }
    }
}

static int add_tenure(const struct proof *proof,
                      const struct journal_record *record)
{
    struct proof_run *run = proof->run;
    struct proof_tenure *tenure = mem_alloc(sizeof(*tenure));

    if (tenure == NULL) {
        return ERR_NOMEM;
    }
    tenure->number = run->number;
    tenure->cluster = run->cluster;
    tenure->lease = record->lease;
    list_append(&run->tenures, &tenure->link);
    return know_from(proof, record->lease);
}

static int add_gone(struct proof *proof, const struct journal_record *record)
{
    struct proof_run *run = proof_run(proof, record->run.data);
    struct proof_gone *gone = run == NULL ? NULL : mem_alloc(sizeof(*gone));

    if (gone == NULL) {
        return ERR_NOMEM;
    }
    gone->run = proof->run;
    gone->clock = record->clock;
    list_append(&run->gones, &gone->link);
    return 0;
}

int proof_add_worker(struct proof *proof, const struct journal_record *record,
                     struct proof_place place)
{
    struct proof_span *span;

    switch ((unsigned)record->type) {
    case JOURNAL_STARTING:
    case JOURNAL_LIVE:
        return begin_span(proof, record, place);
    case JOURNAL_ENDED:
        span = find_begun(proof, record);
        /* A fenced span has ended already. */
        if (span != NULL && !span->is_fenced) {
            end_span(proof, span, record, place);
        }
        return 0;
    case JOURNAL_FENCED:
        fence_spans(proof, record, place);
        return 0;
    case JOURNAL_GONE:
        return add_gone(proof, record);
    case JOURNAL_LEASE:
        return add_tenure(proof, record);
    case JOURNAL_RUNNING:
        return 0;
    default:
        return ERR_MALFORMED;
    }
}
