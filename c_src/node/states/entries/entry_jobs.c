/* SPDX-License-Identifier: Apache-2.0
 * Reads and writes entries for node/eviction/, with a majority of the holders,
 * so that no entry is lost with a minority. A write goes to all holders. A read
 * asks a majority, and the others if that fails or is slow, and returns the
 * newest item of each id.
 *
 * The log has the version of the last write, `written`, which has reached a
 * majority. So a job succeeds only after one holder has shown a position of at
 * least that version. If no holder can, their files are older than the log, and
 * a doubt is raised. */
#include "base/ensure.h"
#include "base/mem.h"
#include "node/states/entries/entries.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum { SLOW_MS = 50 };

/* One holder's part in a job. */
struct vote {
    struct entry_call call;
    struct quorum *quorum;
    uint64_t member;
    int rv; /* ERR_BUSY: to be asked, or under way */
    bool has_more;
    bool is_behind; /* its position is below `written` */
    struct buf items;
};

/* A job under way. A store has all items that count below its `synced` version,
 * and has dropped the tombstones below its `horizon`. */
struct quorum {
    struct list link;
    struct entry_job *job;
    struct entry_message request;
    uint64_t began_ms;
    uint64_t synced;  /* the lowest among the answers */
    uint64_t horizon; /* the highest */
    uint64_t written; /* of the log, when the job began */
    bool has_written; /* an answer has that position */
    bool is_slow;
    uint32_t count;
    /* in the order in which they are asked */
    struct vote votes[] __attribute__((counted_by(count)));
};

static void reset(struct node *node, struct quorum *quorum)
{
    for (uint32_t i = 0; i < quorum->count; i++) {
        entry_call_cancel(node, &quorum->votes[i].call);
        buf_close(&quorum->votes[i].items);
        quorum->votes[i].rv = ERR_BUSY;
        quorum->votes[i].is_behind = false;
    }
    quorum->has_written = false;
    quorum->synced = UINT64_MAX;
    quorum->horizon = 0;
}

static void discard(struct node *node, struct quorum *quorum)
{
    reset(node, quorum);
    list_remove(&quorum->link);
    mem_free(quorum);
}

static void finish(struct node *node, struct quorum *quorum, int rv)
{
    struct entry_job *job = quorum->job;

    discard(node, quorum);
    job->done(node, job, rv);
}

static uint32_t count_of(const struct quorum *quorum, int rv)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < quorum->count; i++) {
        if (quorum->votes[i].rv == rv) {
            count++;
        }
    }
    return count;
}

/* Returns why there can be no majority, or 0. */
static int failure_of(const struct quorum *quorum)
{
    if (count_of(quorum, 0) + count_of(quorum, ERR_BUSY) > quorum->count / 2) {
        return 0;
    }
    if (count_of(quorum, ERR_NO_SPACE) > 0) {
        return ERR_NO_SPACE;
    }
    return count_of(quorum, ERR_CORRUPT) > 0 ? ERR_CORRUPT : ERR_NO_QUORUM;
}

/* Asks all holders, or further holders until a majority has been asked. */
static void ask(struct node *node, struct quorum *quorum, bool asks_all)
{
    uint32_t asked = 0;

    for (uint32_t i = 0;
         i < quorum->count && (asks_all || asked <= quorum->count / 2); i++) {
        struct vote *vote = &quorum->votes[i];

        if (vote->rv == ERR_BUSY && vote->call.ticket == 0) {
            int rv = entry_call_start(node, &vote->call, vote->member,
                                      quorum->request);

            vote->rv = rv == 0 ? ERR_BUSY : rv;
        }
        if (vote->rv == 0 || vote->call.ticket != 0) {
            asked++;
        }
    }
}

static int merge(const struct quorum *quorum)
{
    struct entry_page pages[REPLICA_SET_SIZE_MAX] = {0};
    size_t count = 0;

    for (uint32_t i = 0; i < quorum->count; i++) {
        const struct vote *vote = &quorum->votes[i];

        if (vote->rv == 0) {
            pages[count++] =
                (struct entry_page){buf_bytes(&vote->items), vote->has_more};
        }
    }
    return entry_pages_merge(&quorum->request, pages, count,
                             &quorum->job->items, &quorum->job->has_more);
}

static void conclude(struct node *node, struct quorum *quorum)
{
    ensure(quorum->has_written);
    if (quorum->job->kind == ENTRY_WRITE) {
        finish(node, quorum, 0);
    } else if (quorum->count > 1 && quorum->horizon > quorum->synced) {
        /* One holder has answered before it got a tombstone, and another holder
         * after it dropped that tombstone. A later tick repeats the read. */
        reset(node, quorum);
    } else {
        finish(node, quorum, merge(quorum));
    }
}

static void note_position(struct vote *vote, const struct entry_message *answer)
{
    struct quorum *quorum = vote->quorum;

    vote->is_behind = answer->store.position < quorum->written;
    if (!vote->is_behind) {
        quorum->has_written = true;
    }
    if (quorum->has_written && quorum->job->kind == ENTRY_WRITE) {
        /* Nothing is lost, so the holders that are behind may take it now. */
        quorum->request.write.position_min = 0;
    }
}

/* Returns whether a majority is behind the log, and no other holder can
 * answer. */
static bool has_gone_back(const struct quorum *quorum)
{
    uint32_t behind = 0;

    for (uint32_t i = 0; i < quorum->count; i++) {
        if (quorum->votes[i].is_behind) {
            behind++;
        } else if (quorum->votes[i].rv == ERR_BUSY) {
            return false;
        }
    }
    return !quorum->has_written && behind > quorum->count / 2;
}

static void end_if_failed(struct node *node, struct quorum *quorum)
{
    if (has_gone_back(quorum)) {
        entry_repair_gone_back(node);
        finish(node, quorum, ERR_BUSY);
    } else if (failure_of(quorum) != 0) {
        finish(node, quorum, failure_of(quorum));
    }
}

static void answered(struct node *node, struct entry_call *call,
                     const struct entry_message *answer)
{
    struct vote *vote = LIST_ENTRY(call, struct vote, call);
    struct quorum *quorum = vote->quorum;

    vote->rv = answer->rv;
    if (vote->rv == 0) {
        buf_put_bytes(&vote->items, answer->items);
        vote->rv = buf_error(&vote->items);
        vote->has_more = answer->has_more;
        quorum->synced = u64_min(quorum->synced, answer->store.synced);
        quorum->horizon = u64_max(quorum->horizon, answer->store.horizon);
    }
    if (vote->rv == 0 || (vote->rv == ERR_BUSY && answer->is_behind)) {
        note_position(vote, answer);
    }
    if (vote->rv != 0 && vote->rv != ERR_BUSY) {
        ask(node, quorum, true);
    }
    if (count_of(quorum, 0) > quorum->count / 2 && quorum->has_written) {
        /* Later reads ask this holder first, instead of the slow holder. */
        if (quorum->is_slow && vote->member != node->self->id) {
            node->states->holder.preferred = vote->member;
        }
        conclude(node, quorum);
    } else {
        end_if_failed(node, quorum);
    }
}

static struct entry_message request_of(const struct entry_job *job,
                                       uint64_t written)
{
    struct entry_message request = {
        .kind = ENTRIES_READ,
        .id = bytes_of(job->id.data,
                       size_min(job->id.size, REGISTRY_ID_SIZE_MAX)),
        .prefix =
            bytes_of(job->prefix.data,
                     size_min(job->prefix.size, REGISTRY_ID_SIZE_MAX + 1)),
        .limit = job->limit};

    if (job->kind == ENTRY_WRITE) {
        request.kind = ENTRIES_WRITE;
        /* A store below this position refuses the write, since the new items
         * would raise its position and hide the gap. */
        request.write.position_min = written;
        request.items = buf_bytes(&job->items);
    } else if (job->kind == ENTRY_SCAN && job->has_bucket) {
        request.kind = ENTRIES_BUCKET;
        request.bucket.number = job->bucket;
    } else if (job->kind == ENTRY_SCAN) {
        request.kind = ENTRIES_SCAN;
        request.scan.only_marked = job->only_marked;
    } else if (job->kind == ENTRY_ALARMS) {
        request.kind = ENTRIES_ALARMS;
        request.alarms.after_ms = job->alarm_ms;
        request.alarms.until_ms = job->until_ms;
    }
    return request;
}

static void put_first(struct quorum *quorum, uint64_t member)
{
    for (uint32_t i = quorum->count - 1; i > 0; i--) {
        if (quorum->votes[i].member == member) {
            quorum->votes[i].member = quorum->votes[i - 1].member;
            quorum->votes[i - 1].member = member;
        }
    }
}

static int start(struct node *node, struct entry_job *job)
{
    const struct evicted_set *holders = evicted_set(&node->machine.registry, 0);
    struct quorum *quorum;
    int rv;

    if (holders == NULL || holders->count == 0) {
        return ERR_NO_QUORUM;
    }
    quorum = mem_alloc(sizeof(*quorum) + holders->count * sizeof(struct vote));
    if (quorum == NULL) {
        return ERR_NOMEM;
    }
    quorum->job = job;
    quorum->written = node->machine.registry.evicted->written;
    quorum->request = request_of(job, quorum->written);
    quorum->request.epoch =
        u64_max(eviction_epoch(node), entry_lowest_epoch(node));
    quorum->began_ms = node->now_ms;
    quorum->synced = UINT64_MAX;
    quorum->count = holders->count;
    for (uint32_t i = 0; i < quorum->count; i++) {
        quorum->votes[i] = (struct vote){.call.done = answered,
                                         .quorum = quorum,
                                         .member = holders->replicas[i],
                                         .rv = ERR_BUSY};
        buf_init(&quorum->votes[i].items, (size_t)2 * ENTRIES_PAGE_SIZE);
    }
    put_first(quorum, node->states->holder.preferred);
    put_first(quorum, node->self->id);
    list_append(&node->states->holder.jobs, &quorum->link);
    ask(node, quorum, job->kind == ENTRY_WRITE);
    rv = failure_of(quorum);
    if (rv != 0) {
        discard(node, quorum);
    }
    return rv;
}

/* Returns whether a connected holder has reported a full disk. A "majority" of
 * one member means that it is connected. */
static bool lacks_space(const struct node *node)
{
    const struct evicted_set *holders = entry_holders(node);

    for (uint8_t i = 0; i < holders->count; i++) {
        if (replica_sets_has_majority(node, &holders->replicas[i], 1) &&
            entry_report_of(node, holders->replicas[i])->rv == ERR_NO_SPACE) {
            return true;
        }
    }
    return false;
}

const struct entry_store_ops entry_jobs_ops = {
    .store = ENTRIES_MEMBERS, .start = start, .lacks_space = lacks_space};

/* Fails a job if the holders have changed since it began (`number` is the epoch
 * of that change), or at its timeout. A slow job asks all holders. */
static void look_at(struct node *node, struct quorum *quorum)
{
    const struct evicted_set *holders = evicted_set(&node->machine.registry, 0);

    if (holders == NULL || entry_lowest_epoch(node) > quorum->request.epoch) {
        finish(node, quorum, ERR_BUSY);
    } else if (node->now_ms >= quorum->began_ms + ENTRY_JOB_MS) {
        finish(node, quorum, ERR_TIMEOUT);
    } else if (node->now_ms >= quorum->began_ms + SLOW_MS) {
        quorum->is_slow = true;
        ask(node, quorum, true);
        end_if_failed(node, quorum);
    }
}

void entry_jobs_tick(struct node *node)
{
    struct list jobs;
    struct list *first;

    list_init(&jobs);
    list_append_all(&jobs, &node->states->holder.jobs);
    while ((first = list_take_first(&jobs)) != NULL) {
        list_append(&node->states->holder.jobs, first);
        look_at(node, LIST_ENTRY(first, struct quorum, link));
    }
}

void entry_jobs_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->states->holder.jobs)) != NULL) {
        discard(node, LIST_ENTRY(first, struct quorum, link));
    }
}
