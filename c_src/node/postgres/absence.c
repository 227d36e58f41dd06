/* SPDX-License-Identifier: Apache-2.0
 * A read has found the state of an id, but no entry. Either the sandbox was
 * removed and its row is about to go, or its entry is lost. Only the digest of
 * the bucket can tell, and a new sandbox of that id would replace the state. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/eviction/verify.h"
#include "node/postgres/internal.h"

static bool is_sound(const struct node *node, struct bytes id)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    ensure(evicted != NULL);
    return evicted->buckets[ENTRIES_DATABASE][evicted_bucket_of(id)]
               .condition == BUCKET_SOUND;
}

/* If the bucket is unchecked or lost, readers already distrust a missing entry,
 * so no proof is needed. */
bool absence_needs_proof(const struct node *node, struct bytes id)
{
    return evicted_may_have(&node->machine.registry, id) && is_sound(node, id);
}

static void compared(struct node *node, void *arg,
                     const struct bucket_verdict *verdict)
{
    struct entry_job *job = arg;
    int rv = verdict->rv;

    if (rv == ERR_CLOSED) {
        return;
    }
    if (rv == ERR_CORRUPT || (rv == 0 && !verdict->is_same)) {
        if (evicted_may_have(&node->machine.registry, job->id) &&
            is_sound(node, job->id)) {
            salvage_report_loss(node, evicted_bucket_of(job->id));
        }
        rv = ERR_BUSY; /* until the log has recorded the loss */
    }
    job->done(node, job, rv);
}

void absence_prove(struct node *node, struct entry_job *job)
{
    int rv = bucket_verify(node, ENTRIES_DATABASE, evicted_bucket_of(job->id),
                           NULL, compared, job);

    if (rv != 0) {
        job->done(node, job, rv);
    }
}
