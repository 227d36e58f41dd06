/* SPDX-License-Identifier: Apache-2.0
 * Compares the rows of a suspect database with the log, for `store accept`. It
 * only reads, and names the row's own generation, since the database refuses
 * the binding of the log.
 *
 * The log has only the number of evicted sandboxes in each bucket. A lost state
 * and a lost deletion in one bucket cancel out, so the result is then a lower
 * bound of both. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/postgres/internal.h"
#include "registry/lost_states.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    ACCEPT_MS = 3000, /* of a call's time, left for its remaining steps */
    VALID_MS = 10000,
    NOTED_MS = 24 * 3600 * 1000,
};

static const struct pg_cluster *own_row(const struct node *node)
{
    return node->postgres->watch.has_look ? watch_own_row(node) : NULL;
}

/* --- Counting ------------------------------------------------------------- */

/* The key is 0 if the database has no row of this cluster. */
static struct pg_binding binding_of_row(const struct node *node)
{
    const struct pg_cluster *row = own_row(node);

    if (row == NULL) {
        return (struct pg_binding){.key = 0};
    }
    return (struct pg_binding){.key = row->key,
                               .owner = row->owner,
                               .generation = row->generation,
                               .server = node->postgres->watch.look.server,
                               .beat = row->beat,
                               .trusts_service = postgres_trusts_service(node)};
}

static bool is_same(const struct pg_binding *a, const struct pg_binding *b)
{
    return a->key == b->key && a->generation == b->generation &&
           a->beat == b->beat && server_is_same(&a->server, &b->server);
}

static bool is_outdated(const struct node *node)
{
    const struct census *census = &node->postgres->census;
    const struct pg_binding now = binding_of_row(node);

    if (!is_same(&census->count.of, &now)) {
        return true;
    }
    return census->count.done_ms == 0
               ? !census->is_wanted
               : census->count.expected != postgres_count(node) ||
                     node->now_ms > census->count.done_ms + VALID_MS;
}

static void ask(struct node *node)
{
    struct census *census = &node->postgres->census;
    struct pg_job *job;

    if (!census->is_wanted || census->is_asking) {
        return;
    }
    job = pg_job_new(PG_LIST, id_buf_bytes(&census->count.after), NULL);
    if (job != NULL) {
        job->user = census;
        job->binding = census->count.of;
        census->is_asking = true;
        pg_store_submit(node->postgres->store, job);
    }
}

static void count_row(const struct registry *registry,
                      const struct pg_listed *listed,
                      struct census_count *count)
{
    uint32_t bucket = evicted_bucket_of(listed->id);
    struct replica_set known = {.next = NULL};
    struct backup_record record;

    if (tables_name(listed->id).size > 0 ||
        backup_record_decode(listed->entry, &record) != 0 ||
        bytes_equal(record.sandbox.reason, lost_state_reason())) {
        return;
    }
    if (registry_find_replica_set(registry, listed->id, &known)) {
        if (known.created_epoch != record.created_epoch) {
            count->deletions++;
        } else if (database_is_among(known.replicas, known.count)) {
            count->found++;
        }
    } else if (evicted_may_have(registry, listed->id) &&
               count->evicted[bucket] <
                   registry->evicted->buckets[ENTRIES_DATABASE][bucket].count) {
        count->evicted[bucket]++;
        count->found++;
        count->is_estimate = true;
    } else if (registry->is_incomplete) {
        count->is_estimate = true; /* it may be adopted yet */
    } else {
        count->deletions++;
    }
}

void census_listed(struct node *node, const struct pg_job *job)
{
    struct census *census = &node->postgres->census;
    struct cursor answer = cursor_of(buf_bytes(&job->answer));
    struct listing listing = {.after = census->count.after};
    struct pg_listed listed;

    ensure(census->is_asking);
    census->is_asking = false;
    if (job->rv != 0 || !census->is_wanted ||
        !is_same(&job->binding, &census->count.of) ||
        !bytes_equal(job->id, id_buf_bytes(&listing.after))) {
        return; /* the next tick asks again */
    }
    while (listing_next(&listing, &answer, &listed)) {
        count_row(&node->machine.registry, &listed, &census->count);
    }
    census->count.after = listing.after;
    if (job->answer.size == 0) {
        census->count.done_ms = node->now_ms;
        census->is_wanted = false;
    }
    ask(node);
}

static bool may_wait(const struct node *node, const struct request *request)
{
    return node->postgres->census.is_wanted &&
           node->now_ms + ACCEPT_MS < request->deadline.key;
}

bool census_defers(struct node *node, struct request *request)
{
    struct census *census = &node->postgres->census;

    if (is_outdated(node)) {
        census->count = (struct census_count){.of = binding_of_row(node),
                                              .expected = postgres_count(node)};
        census->is_wanted = census->count.of.key != 0;
        census->count.done_ms = census->is_wanted ? 0 : node->now_ms;
        ask(node);
    }
    if (!may_wait(node, request)) {
        return false;
    }
    list_append(&census->waiting, &request->queue);
    return true;
}

void census_tick(struct node *node)
{
    struct census *census = &node->postgres->census;
    struct list *first;
    struct list all;

    census->is_wanted =
        census->is_wanted && postgres_leads(node) && !is_outdated(node);
    ask(node);
    list_init(&all);
    list_append_all(&all, &census->waiting);
    while ((first = list_take_first(&all)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (!consensus_is_leader(node)) {
            request_fail(node, request, ERR_BUSY);
        } else if (may_wait(node, request)) {
            list_append(&census->waiting, first);
        } else {
            request_read(node, request);
        }
    }
}

/* --- Reporting ------------------------------------------------------------ */

void census_put(const struct node *node, struct term_map *map)
{
    const struct census_count *count = &node->postgres->census.count;

    pair_u64(map, "expected", count->expected);
    pair_u64(map, "found", count->found);
    pair_u64(map, "deletions", count->deletions);
    pair_bool(map, "counted", count->done_ms != 0);
    pair_bool(map, "exact", count->done_ms != 0 && !count->is_estimate);
}

void census_note_accepted(struct node *node)
{
    struct census *census = &node->postgres->census;
    const struct census_count *count = &census->count;
    const char *caveat =
        count->is_estimate ? "; evicted sandboxes may hide further losses" : "";

    census->is_wanted = false;
    census->accepted_ms = node->now_ms;
    (void)snprintf(census->accepted, sizeof(census->accepted),
                   "expected %" PRIu64 " states, found %" PRIu64
                   ", repeats %" PRIu64 " deletions%s",
                   count->expected, count->found, count->deletions,
                   count->done_ms == 0 ? "; not all rows were counted"
                                       : caveat);
}

const char *postgres_accepted(const struct node *node)
{
    const struct census *census = &node->postgres->census;

    return census->accepted_ms != 0 &&
                   node->now_ms < census->accepted_ms + NOTED_MS
               ? census->accepted
               : NULL;
}

bool postgres_lacks_commits(const struct node *node)
{
    const struct database *database = &node->machine.database;
    const struct watch *watch = &node->postgres->watch;
    const struct pg_cluster *row = own_row(node);

    return watch->has_look &&
           (row == NULL || row->generation < database->generation ||
            (row->generation == database->generation &&
             row->beat < u64_max(database->beat, watch->beat)));
}

/* Two clusters may have the same id, but not the same key. */
uint64_t postgres_adoptable(const struct node *node)
{
    const struct pg_probe *look = &node->postgres->watch.look;
    const struct hold *hold = &node->postgres->hold;
    const struct pg_cluster *row = postgres_is_held(node) && hold->count == 1
                                       ? &hold->first
                                       : own_row(node);

    if (row == NULL) {
        return 0;
    }
    for (uint32_t i = 0; i < look->count; i++) {
        if (look->clusters[i].cluster == row->cluster &&
            look->clusters[i].key != row->key) {
            return row->key;
        }
    }
    return row->cluster;
}
