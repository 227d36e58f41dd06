/* SPDX-License-Identifier: Apache-2.0
 * An empty cluster takes over the rows of a lost one, where they are.
 *
 *   ADOPT_BEGIN ──> the claim fences the former owner ──> ADOPT for each row
 *   ──> ADOPTED
 *
 * This file begins an adoption, and reports on it. adopt_rows.c carries it
 * out. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/postgres/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

enum { ID_TEXT_SIZE = 16 };

/* The adopting cluster begins this far above the last epoch in the database.
 * The former owner may still be granting epochs that it can't store, and an
 * offline recovery of it would make its epochs jump. */
#define EPOCH_MARGIN (4 * COMMAND_EPOCH_JUMP)

uint64_t postgres_count_expected(const struct node *node)
{
    const struct pg_cluster *row = watch_own_row(node);

    return row == NULL ? 0 : row->states;
}

/* Returns the losses of an adoption that has ended, or NULL; asks for them. */
static const struct pg_job *find_losses(struct node *node)
{
    const struct database *database = &node->machine.database;
    struct report *report = &node->postgres->report;
    struct pg_job *job;

    if (database->is_adopting) {
        return NULL;
    }
    if (report->losses != NULL &&
        report->losses->binding.owner == database->owner) {
        return report->losses;
    }
    if (!report->is_asking &&
        (job = pg_job_new(PG_LOSSES, bytes_of(NULL, 0), NULL)) != NULL) {
        report->is_asking = true;
        watch_submit(node, job);
    }
    return NULL;
}

static void put_in_doubt(const struct node *node, struct term_map *map)
{
    const struct map *sandboxes = &node->machine.registry.sandboxes;
    const struct sandbox *sandbox;
    size_t position = 0;
    uint32_t count = 0;

    pair_key(map, "in_doubt");
    while (count < PG_LOSSES_MAX &&
           (sandbox = map_next(sandboxes, &position)) != NULL) {
        if (sandbox->status == SANDBOX_FAILED &&
            bytes_is(sandbox->reason, ADOPT_IN_DOUBT)) {
            etf_put_binary(term_cons(map->buf), sandbox->id);
            count++;
        }
    }
    etf_put_nil(map->buf);
}

static void put_losses(const struct pg_job *losses, struct term_map *map)
{
    struct fields fields = fields_of(buf_bytes(&losses->answer));
    uint64_t count = take_u64(&fields);
    uint64_t elsewhere = take_u64(&fields);
    uint8_t has_changed = take_u8(&fields);

    /* The store always writes these three, whatever the server sends. */
    ensure(fields.rv == 0);
    pair_u64(map, "lost_in_postgres", count);
    pair_u64(map, "lost_on_members", elsewhere);
    pair_bool(map, "server_changed", has_changed != 0);
    pair_key(map, "unreadable");
    while (fields_more(&fields)) {
        struct bytes id = take_block(&fields, 0, SIZE_MAX);

        etf_put_binary(term_cons(map->buf),
                       tables_name(id).size > 0 ? tables_name(id) : id);
    }
    etf_put_nil(map->buf);
}

static bool was_held(const struct node *node)
{
    return node->postgres->work_hold.row.cutoff_adopted ==
           node->machine.database.former_owner;
}

static void answer_progress(struct node *node, struct request *request)
{
    static const char *const not_stored[] = {"names", "worker_labels",
                                             "cordons", "default_store"};
    const struct pg_job *losses = find_losses(node);
    struct buf *result = result_begin(node);
    struct term_map map = term_map_begin(term_tagged(result, "ok"));

    pair_key(&map, "not_recovered");
    for (size_t i = 0; i < sizeof(not_stored) / sizeof(not_stored[0]); i++) {
        etf_put_atom(term_cons(result), not_stored[i]);
    }
    etf_put_nil(result);
    pair_u64(&map, "expected", postgres_count_expected(node));
    pair_bool(&map, "done", losses != NULL);
    pair_u64(&map, "sandboxes", evicted_count_all(&node->machine.registry));
    pair_u64(&map, "copies", node->machine.registry.copy_count);
    pair_u64(&map, "epochs_above", node->machine.backups.since - 1);
    if (losses != NULL) {
        pair_bool(&map, "work_held", was_held(node));
        put_in_doubt(node, &map);
        put_losses(losses, &map);
    }
    request_finish(node, request);
}

static void begun(struct node *node, struct request *request,
                  const struct command_result *result)
{
    if (result->rv == 0) {
        answer_progress(node, request);
    } else if (result->rv == ERR_EXISTS) {
        request_refuse(node, request, "not_empty");
    } else {
        request_fail(node, request, result->rv);
    }
}

static bool is_named(struct bytes text, uint64_t id)
{
    char digits[ID_TEXT_SIZE + 1];

    (void)snprintf(digits, sizeof(digits), "%016" PRIx64, id);
    return text.size == ID_TEXT_SIZE &&
           strncasecmp((const char *)text.data, digits, ID_TEXT_SIZE) == 0;
}

const char *adopt_find_row(const struct node *node, struct bytes name,
                           const struct pg_cluster **ret_row)
{
    const struct pg_probe *look = &node->postgres->watch.look;
    uint32_t count = 0;

    for (uint32_t i = watch_own_row(node) != NULL; i < look->count; i++) {
        if (is_named(name, look->clusters[i].key) ||
            is_named(name, look->clusters[i].cluster)) {
            *ret_row = &look->clusters[i];
            count++;
        }
    }
    if (count == 1) {
        return NULL;
    }
    return count == 0 ? "unknown_cluster" : "ambiguous_cluster";
}

uint64_t adopt_first_epoch(const struct pg_cluster *row, uint64_t margin)
{
    return u64_max(row->epoch + margin, sys_wall_s() << 20);
}

struct command adopt_beginning(struct node *node, const struct pg_cluster *row)
{
    struct command command = watch_step(node, DATABASE_BIND);

    command.type = COMMAND_ADOPT_BEGIN;
    command.epoch = adopt_first_epoch(row, EPOCH_MARGIN);
    command.database.key = row->key;
    command.database.owner = rng_next(&node->rng) | 1;
    command.database.number = row->owner;
    command.database.ancestor =
        row->cluster != node->postgres->cluster ? row->cluster : 0;
    return command;
}

/* Returns whether this cluster has begun to adopt the cluster of that name. */
static bool has_begun(const struct node *node, struct bytes name)
{
    const struct backups *backups = &node->machine.backups;

    return node->machine.database.former_owner != 0 &&
           (is_named(name, node->machine.database.key) ||
            is_named(name, backups->ancestor_count > 0
                               ? backups->ancestors[0]
                               : node->postgres->cluster));
}

/* An adoption that began without a hold may have run the work already. */
static void continue_adoption(struct node *node, struct request *request)
{
    if (work_hold_is_asked(request->api.meta) && !was_held(node) &&
        node->postgres->work_hold.generation ==
            node->machine.database.generation) {
        request_refuse(node, request, "already_adopted");
    } else {
        answer_progress(node, request);
    }
}

static void adopt(struct node *node, struct request *request)
{
    const struct registry *registry = &node->machine.registry;
    const struct pg_cluster *row = NULL;
    const char *refusal;
    struct bytes name;
    bool is_forced = term_get_bool(request->api.meta, "force");

    if (TERM_MATCH(term_get(request->api.meta, "cluster"), AS_BINARY(&name)) !=
            0 ||
        node->postgres->store == NULL) {
        request_badarg(node, request,
                       node->postgres->store == NULL ? "no_postgres"
                                                     : "options");
        return;
    }
    if (work_hold_refuses(node, request)) {
        return;
    }
    if (has_begun(node, name) && !watch_is_down(node)) {
        continue_adoption(node, request);
        return;
    }
    if (!node->postgres->watch.has_look || has_begun(node, name)) {
        request_fail(node, request, watch_is_down(node) ? ERR_STORE : ERR_BUSY);
        return;
    }
    refusal = evicted_count_all(registry) + registry->copy_count > 0
                  ? "not_empty"
                  : adopt_find_row(node, name, &row);
    if (refusal == NULL && row->merges_into != 0 && !is_forced) {
        refusal = "was_merged";
    }
    if (refusal == NULL && row->silent_ms < ACTIVE_MS && !is_forced) {
        refusal = "still_active";
    }
    if (refusal != NULL) {
        request_refuse(node, request, refusal);
    } else {
        const struct command command = adopt_beginning(node, row);
        const struct pg_work_hold hold = {.epoch = command.epoch,
                                          .adopted = row->owner};

        if (!work_hold_defers(node, request, row->key, hold)) {
            request_propose(node, request, &command, begun);
        }
    }
}

const struct handler adopt_handlers[] = {
    {.type = API_STORE_ADOPT,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = adopt},
    {0},
};
