/* SPDX-License-Identifier: Apache-2.0
 * An empty cluster takes over the rows of a lost one, where they are.
 *
 *   ADOPT_BEGIN ──> the claim fences the former owner ──> ADOPT for each row
 *   ──> ADOPTED
 *
 * The log says that an adoption is under way, and whoever leads carries it
 * out. A new leader begins with the first row again. A row that can't be
 * adopted is set aside before the end, since a scan then deletes it. Sleeping
 * sandboxes are evicted alongside, so the rows needn't fit into memory. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "command/backup_record.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/postgres/internal.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

enum { ID_TEXT_SIZE = 16 };

/* The term `state_in_doubt`. */
static const char in_doubt[] = "w\016state_in_doubt";

/* The adopting cluster begins this far above the last epoch in the database.
 * The former owner may still be granting epochs that it can't store, and an
 * offline recovery of it would make its epochs jump. */
#define EPOCH_MARGIN (4 * COMMAND_EPOCH_JUMP)

/* --- Rows ----------------------------------------------------------------- */

static bool is_sound(struct node *node, const struct pg_listed *listed,
                     const struct backup_record *record)
{
    if (record->kind == BACKUP_COPY) {
        return backup_is_term(record->copy.about, rng_next(&node->rng)) &&
               (record->copy.outcome.size == 0 ||
                backup_is_term(record->copy.outcome, rng_next(&node->rng)));
    }
    return bytes_equal(record->id, listed->id) &&
           record->sandbox.status != BACKUP_IMPORTING &&
           backup_is_term(record->sandbox.spec, rng_next(&node->rng)) &&
           backup_is_term(record->sandbox.options, rng_next(&node->rng)) &&
           (record->sandbox.reason.size == 0 ||
            backup_is_term(record->sandbox.reason, rng_next(&node->rng)));
}

static void fail_page(struct adoption *adoption)
{
    adoption->has_failed = true;
    adoption->is_paused = true;
}

static bool is_registry_full(const struct node *node)
{
    return node->machine.registry.sandboxes.count >= REGISTRY_SANDBOXES_MAX;
}

/* Takes a job of the type PG_SET_ASIDE, or NULL. */
static void set_aside(struct node *node, struct pg_job *job)
{
    struct adoption *adoption = &node->postgres->adoption;

    if (job == NULL) {
        fail_page(adoption);
        return;
    }
    ensure(job->type == PG_SET_ASIDE);
    adoption->lost++;
    adoption->pending++;
    watch_submit(node, job);
}

static void adopted(struct node *node, void *arg,
                    const struct command_result *result)
{
    struct adoption *adoption = &node->postgres->adoption;

    adoption->pending--;
    if (result == NULL || result->rv == ERR_BUSY || result->rv == ERR_IN_USE ||
        result->rv == ERR_TIMEOUT || result->rv == ERR_NOMEM ||
        result->rv == ERR_STATE_LOST) {
        fail_page(adoption);
    } else if (result->rv == ERR_EVICTED) {
        adoption->has_failed = true;
    } else if (result->rv == ERR_LIMIT && is_registry_full(node)) {
        if (!adoption->is_full) {
            log_line(LOG_WARN, "postgres_adoption_waits",
                     "why=\"the registry is full; see `quorate capacity`\"");
        }
        adoption->is_full = true;
        fail_page(adoption);
    } else if (result->rv != 0) {
        set_aside(node, arg);
        return;
    }
    pg_job_free(arg);
}

static void propose(struct node *node, struct bytes id,
                    const struct command *command)
{
    struct adoption *adoption = &node->postgres->adoption;
    struct pg_job *if_refused = pg_job_new(PG_SET_ASIDE, id, NULL);

    if (if_refused != NULL &&
        consensus_propose(node, command, adopted, if_refused) == 0) {
        adoption->pending++;
    } else {
        pg_job_free(if_refused);
        fail_page(adoption);
    }
}

static void adopt_table(struct node *node, const struct pg_listed *listed)
{
    struct command command;

    if (!tables_import(node, listed, &command)) {
        set_aside(node, pg_job_new(PG_SET_ASIDE, listed->id, NULL));
        return;
    }
    (void)consensus_settle(node); /* it may fill an entry of the log */
    propose(node, listed->id, &command);
}

/* If the state is damaged, or the members may have had a newer one, the sandbox
 * is adopted as failed. It then doesn't run until an operator has checked
 * it. */
bool adopt_read_row(struct node *node, const struct pg_listed *listed,
                    struct backup_record *ret_record)
{
    if (backup_record_decode(listed->entry, ret_record) != 0 ||
        !is_sound(node, listed, ret_record)) {
        return false;
    }
    if (ret_record->kind == BACKUP_SANDBOX &&
        (listed->is_in_doubt || listed->is_damaged)) {
        ret_record->sandbox.status = BACKUP_FAILED;
        ret_record->sandbox.reason = bytes_of_string(in_doubt);
    }
    return true;
}

static void adopt_row(struct node *node, const struct pg_listed *listed,
                      uint64_t checked)
{
    struct adoption *adoption = &node->postgres->adoption;
    struct command command = {.type = COMMAND_ADOPT,
                              .checked = checked,
                              .replica_count = 1,
                              .replicas = {DATABASE_REPLICA},
                              .backup.run = node->machine.backups.run};
    struct backup_record record;
    struct buf encoded;

    if (!adopt_read_row(node, listed, &record)) {
        set_aside(node, pg_job_new(PG_SET_ASIDE, listed->id, NULL));
        return;
    }
    buf_init(&encoded, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(&encoded, &record);
    command.backup.record = buf_bytes(&encoded);
    if (buf_error(&encoded) == 0) {
        propose(node, listed->id, &command);
    } else {
        fail_page(adoption);
    }
    buf_close(&encoded);
}

static void take_rows(struct node *node, const struct pg_job *job)
{
    struct adoption *adoption = &node->postgres->adoption;
    struct cursor answer = cursor_of(buf_bytes(&job->answer));
    struct pg_listed listed;
    struct entry entry;

    ensure(job->user == &adoption->listing);
    ensure(adoption->listing.is_asking);
    adoption->listing.is_asking = false;
    if (job->rv != 0 ||
        job->binding.generation != node->machine.database.generation) {
        fail_page(adoption);
        return;
    }
    adoption->is_listed = job->answer.size == 0;
    while (!adoption->has_failed &&
           listing_next(&adoption->listing, &answer, &listed)) {
        if (tables_name(listed.id).size > 0) {
            adopt_table(node, &listed);
        } else if (registry_sandbox(&node->machine.registry, listed.id) ==
                       NULL &&
                   !listing_has_entry(node, &listed, &entry)) {
            adopt_row(node, &listed, job->logged);
        }
    }
}

void adopt_done(struct node *node, struct pg_job *job)
{
    struct postgres *postgres = node->postgres;

    if (job->type == PG_LIST) {
        take_rows(node, job);
    } else if (job->type == PG_SET_ASIDE) {
        ensure(postgres->adoption.pending > 0);
        postgres->adoption.pending--;
        if (job->rv != 0) {
            fail_page(&postgres->adoption);
        }
    } else {
        ensure(job->type == PG_LOSSES);
        ensure(postgres->report.is_asking);
        postgres->report.is_asking = false;
        if (job->rv == 0) {
            pg_job_free(postgres->report.losses);
            postgres->report.losses = job;
            return;
        }
    }
    pg_job_free(job);
}

static void ended(struct node *node, void *arg,
                  const struct command_result *result)
{
    (void)arg;
    node->postgres->adoption.pending--;
    if (result != NULL && result->rv == 0) {
        log_line(LOG_WARN, "postgres_adopted",
                 "sandboxes=%" PRIu64 " lost=%" PRIu64,
                 evicted_count_all(&node->machine.registry),
                 node->postgres->adoption.lost);
    }
}

void adopt_continue(struct node *node)
{
    struct adoption *adoption = &node->postgres->adoption;
    struct command command;

    if (!mode_is_adopting(&node->machine) || adoption->pending > 0 ||
        adoption->listing.is_asking || !postgres_leads(node) ||
        !postgres_is_available(node) || adoption->is_paused ||
        eviction_is_behind(node)) {
        return;
    }
    if (adoption->generation != node->machine.database.generation) {
        *adoption =
            (struct adoption){.generation = node->machine.database.generation};
    } else if (adoption->has_failed) {
        adoption->has_failed = false;
        adoption->listing = adoption->page;
        adoption->lost = adoption->lost_before;
    }
    if (!adoption->is_listed) {
        adoption->page = adoption->listing;
        adoption->lost_before = adoption->lost;
        listing_ask(node, &adoption->listing);
        return;
    }
    adoption->is_paused = true;
    command = watch_step(node, DATABASE_ADOPTED);
    command.database.number = sys_wall_ms();
    adoption->pending += consensus_propose(node, &command, ended, NULL) == 0;
}

/* --- The call ------------------------------------------------------------- */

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
            bytes_is(sandbox->reason, in_doubt)) {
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

static void answer_progress(struct node *node, struct request *request)
{
    static const char *const not_stored[] = {"names", "worker_labels",
                                             "cordons", "default_store"};
    const struct pg_job *losses = find_losses(node);
    const struct pg_cluster *row = watch_own_row(node);
    struct buf *result = result_begin(node);
    struct term_map map = term_map_begin(term_tagged(result, "ok"));

    pair_key(&map, "not_recovered");
    for (size_t i = 0; i < sizeof(not_stored) / sizeof(not_stored[0]); i++) {
        etf_put_atom(term_cons(result), not_stored[i]);
    }
    etf_put_nil(result);
    pair_u64(&map, "expected", row == NULL ? 0 : row->states);
    pair_bool(&map, "done", losses != NULL);
    pair_u64(&map, "sandboxes", evicted_count_all(&node->machine.registry));
    pair_u64(&map, "copies", node->machine.registry.copy_count);
    pair_u64(&map, "epochs_above", node->machine.backups.since - 1);
    if (losses != NULL) {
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

struct command adopt_beginning(struct node *node, const struct pg_cluster *row)
{
    struct command command = watch_step(node, DATABASE_BIND);
    uint64_t clock = sys_wall_s() << 20;
    uint64_t past = row->epoch + EPOCH_MARGIN;

    command.type = COMMAND_ADOPT_BEGIN;
    command.epoch = past > clock ? past : clock;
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
    if (has_begun(node, name) && !watch_is_down(node)) {
        answer_progress(node, request);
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

        request_propose(node, request, &command, begun);
    }
}

const struct handler adopt_handlers[] = {
    {.type = API_STORE_ADOPT,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .at_read = adopt},
    {0},
};
