/* SPDX-License-Identifier: Apache-2.0
 * Brings the rows of an adoption into the log.
 *
 * The log says that an adoption is under way, and whoever leads carries it
 * out. A new leader begins with the first row again. A row that can't be
 * adopted is set aside before the end, since a scan then replaces it. Its id
 * gets a placeholder that has failed with `state_lost`. Sleeping sandboxes are
 * evicted alongside, so the rows needn't fit into memory.
 *
 * A successor runs as soon as it has the tables of the cluster:
 *
 *   tables ──ADOPT_OPEN──> awake ──> with timers ──> the rest ──> ADOPTED
 *
 * Until the end, any member has a row adopted when a call needs it (evicted.c).
 * test/sim/models/open_adoption.py checks the rules. */
#include "base/ensure.h"
#include "base/err.h"
#include "etf/term.h"
#include "node/postgres/internal.h"
#include "registry/lost_states.h"
#include "registry/troubles.h"

#include <inttypes.h>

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
    job->logged = eviction_epoch(node);
    adoption->lost++;
    adoption->pending++;
    watch_submit(node, job);
}

/* `arg`: the job that sets the row aside; NULL for a placeholder, whose refusal
 * repeats the page. */
static void adopted(struct node *node, void *arg,
                    const struct command_result *result)
{
    struct adoption *adoption = &node->postgres->adoption;

    adoption->pending--;
    if (result == NULL || result->rv == ERR_BUSY || result->rv == ERR_IN_USE ||
        result->rv == ERR_TIMEOUT || result->rv == ERR_NOMEM ||
        result->rv == ERR_STATE_LOST) {
        fail_page(adoption);
    } else if (result->rv == ERR_EVICTED || result->rv == ERR_STALE_VERSION) {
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
    struct buf merged;

    if (!tables_import(node, listed, &command)) {
        set_aside(node, pg_job_new(PG_SET_ASIDE, listed->id, NULL));
        return;
    }
    (void)consensus_settle(node); /* it may fill an entry of the log */
    buf_init(&merged, CONFIG_SIZE_MAX);
    if (command.type == COMMAND_CONFIGURE && rule_applies(node) &&
        !tables_merge_config(node, &command, &merged)) {
        fail_page(&node->postgres->adoption);
    } else {
        propose(node, listed->id, &command);
    }
    buf_close(&merged);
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
        ret_record->sandbox.reason = bytes_of_string(ADOPT_IN_DOUBT);
    } else if (ret_record->kind == BACKUP_SANDBOX &&
               trouble_crashes_of_halt(ret_record->sandbox.reason) > 0) {
        ret_record->sandbox.status = BACKUP_QUARANTINED;
        ret_record->sandbox.failures =
            trouble_crashes_of_halt(ret_record->sandbox.reason);
    }
    return true;
}

static bool is_adopted(const struct node *node, const struct pg_listed *listed)
{
    struct entry item;

    return registry_sandbox(&node->machine.registry, listed->id) != NULL ||
           listing_has_entry(node, listed, &item);
}

/* A row may outlive the removal of its sandbox. Then the log has that removal,
 * or the database has a tombstone. */
bool adopt_is_due(const struct node *node, const struct pg_listed *listed)
{
    const struct registry *registry = &node->machine.registry;
    struct backup_record record;
    struct entry item;

    if (is_adopted(node, listed)) {
        return false;
    }
    if (!registry->is_incomplete) {
        return true;
    }
    if (entry_decode(listed->item, &item) == 0 && item.is_tombstone &&
        backup_record_decode(listed->entry, &record) == 0 &&
        item.version >= record.created_epoch) {
        return false;
    }
    return evicted_removal(registry, listed->id) == NULL;
}

/* The command borrows from `encoded`, which the caller checks and closes. */
static struct command command_for(const struct node *node,
                                  const struct backup_record *record,
                                  uint64_t checked, struct buf *encoded)
{
    buf_init(encoded, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(encoded, record);
    return (struct command){.type = COMMAND_ADOPT,
                            .checked = checked,
                            .replica_count = 1,
                            .replicas = {DATABASE_REPLICA},
                            .backup = {.run = node->machine.backups.run,
                                       .record = buf_bytes(encoded)}};
}

int adopt_called(struct node *node, const struct pg_listed *listed,
                 uint64_t checked)
{
    struct backup_record record;
    struct command command;
    struct buf encoded;
    int rv;

    if (!adopt_read_row(node, listed, &record) ||
        record.kind != BACKUP_SANDBOX) {
        return ERR_STATE_LOST;
    }
    if (is_registry_full(node)) {
        return ERR_LIMIT;
    }
    command = command_for(node, &record, checked, &encoded);
    rv = buf_error(&encoded) == 0 ? 0 : ERR_NOMEM;
    if (rv == 0) {
        consensus_submit(node, &command);
    }
    buf_close(&encoded);
    return rv;
}

static void adopt_row(struct node *node, const struct pg_listed *listed,
                      uint64_t checked)
{
    struct backup_record record;
    struct command command;
    struct buf encoded;

    if (!adopt_read_row(node, listed, &record)) {
        set_aside(node, pg_job_new(PG_SET_ASIDE, listed->id, NULL));
        return;
    }
    command = command_for(node, &record, checked, &encoded);
    if (buf_error(&encoded) == 0) {
        propose(node, listed->id, &command);
    } else {
        fail_page(&node->postgres->adoption);
    }
    buf_close(&encoded);
}

/* Without a placeholder, the next call would start the sandbox empty. It has
 * not run, so its entry replaces the damaged row, for the next takeover. */
static void record_loss(struct node *node, const struct pg_job *set_aside_job)
{
    const struct backup_record record = {
        .kind = BACKUP_SANDBOX,
        .created_epoch = node->machine.backups.since - 1,
        .id = set_aside_job->id,
        .sandbox = {.spec = lost_state_placeholder_spec(),
                    .options = bytes_of("t\0\0\0\0", 5), /* #{} */
                    .reason = lost_state_reason(),
                    .status = BACKUP_FAILED,
                    .failures = 1}};
    struct command command;
    struct buf encoded;

    if (registry_id_is_reserved(record.id) ||
        record.id.size > REGISTRY_ID_SIZE_MAX) {
        return;
    }
    command = command_for(node, &record, set_aside_job->logged, &encoded);
    if (buf_error(&encoded) == 0 &&
        consensus_propose(node, &command, adopted, NULL) == 0) {
        node->postgres->adoption.pending++;
    } else {
        fail_page(&node->postgres->adoption);
    }
    buf_close(&encoded);
}

/* --- Passes --------------------------------------------------------------- */

/* A row doesn't change before it is adopted, so exactly one pass takes it. */
static enum adoption_pass pass_of(const struct pg_listed *listed)
{
    struct backup_record record;

    if (registry_id_is_reserved(listed->id)) {
        return PASS_TABLES;
    }
    if (backup_record_decode(listed->entry, &record) != 0 ||
        record.kind != BACKUP_SANDBOX) {
        return PASS_REST;
    }
    if (record.sandbox.status == BACKUP_ACTIVE) {
        return PASS_AWAKE;
    }
    return term_has(record.sandbox.options, "timers") ? PASS_TIMERS : PASS_REST;
}

static void begin_pass(struct adoption *adoption, enum adoption_pass pass)
{
    uint8_t key[REGISTRY_COPY_KEY_SIZE];

    adoption->pass = pass;
    adoption->next = pass == PASS_TABLES ? PASS_AWAKE : PASS_ALL;
    adoption->is_listed = false;
    adoption->listing.after.size = 0;
    if (pass == PASS_TABLES) {
        /* The reserved ids begin like this key without its number. */
        registry_copy_key(0, key);
        id_buf_set(&adoption->listing.after,
                   bytes_of(key, sizeof(key) - sizeof(uint64_t)));
    }
}

static enum adoption_pass first_pass(const struct command_machine *machine)
{
    if (!mode_is_successor(machine)) {
        return PASS_ALL;
    }
    return machine->registry.is_incomplete ? PASS_AWAKE : PASS_TABLES;
}

static void take_row(struct node *node, const struct pg_listed *listed,
                     uint64_t checked)
{
    struct adoption *adoption = &node->postgres->adoption;
    enum adoption_pass pass =
        adoption->pass == PASS_ALL ? PASS_ALL : pass_of(listed);

    if (pass == adoption->pass) {
        if (tables_name(listed->id).size > 0) {
            adopt_table(node, listed);
        } else if (adopt_is_due(node, listed)) {
            adopt_row(node, listed, checked);
        } else if (!is_adopted(node, listed)) {
            /* Its deletion may have been lost with a leader, and the next
             * takeover would adopt the row. */
            (void)row_entries_mark(node, listed->id);
        }
    } else if (adoption->pass == PASS_TABLES) {
        adoption->is_listed = true;
    } else if (pass > adoption->pass && pass < adoption->next) {
        adoption->next = pass;
    }
}

static void take_rows(struct node *node, const struct pg_job *job)
{
    struct adoption *adoption = &node->postgres->adoption;
    struct cursor answer = cursor_of(buf_bytes(&job->answer));
    struct pg_listed listed;

    ensure(job->user == &adoption->listing);
    ensure(adoption->listing.is_asking);
    adoption->listing.is_asking = false;
    if (job->rv != 0 ||
        job->binding.generation != node->machine.database.generation) {
        fail_page(adoption);
        return;
    }
    adoption->is_listed = job->answer.size == 0;
    while (!adoption->has_failed && !adoption->is_listed &&
           listing_next(&adoption->listing, &answer, &listed)) {
        take_row(node, &listed, job->logged);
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
        } else {
            record_loss(node, job);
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

static void opened(struct node *node, void *arg,
                   const struct command_result *result)
{
    struct adoption *adoption = &node->postgres->adoption;

    (void)arg;
    adoption->pending--;
    adoption->is_paused = result == NULL || result->rv != 0;
    node->postgres->watch.wait_ticks = 0; /* leases need a beat */
}

static void propose_step(struct node *node)
{
    struct adoption *adoption = &node->postgres->adoption;
    bool opens = adoption->pass == PASS_TABLES;
    struct command command = watch_step(node, DATABASE_ADOPTED);

    command.type = opens ? COMMAND_ADOPT_OPEN : COMMAND_DATABASE;
    command.database.number = sys_wall_ms();
    adoption->is_paused = true;
    if (opens ? !carryover_import(node) : !carryover_import_losses(node)) {
        return;
    }
    adoption->pending +=
        consensus_propose(node, &command, opens ? opened : ended, NULL) == 0;
}

void adopt_continue(struct node *node)
{
    struct adoption *adoption = &node->postgres->adoption;

    if (!mode_is_adopting(&node->machine) || adoption->pending > 0 ||
        adoption->listing.is_asking || !postgres_leads(node) ||
        !postgres_is_available(node) || adoption->is_paused ||
        eviction_is_behind(node)) {
        return;
    }
    if (adoption->generation != node->machine.database.generation) {
        *adoption =
            (struct adoption){.generation = node->machine.database.generation};
        begin_pass(adoption, first_pass(&node->machine));
    } else if (adoption->has_failed) {
        adoption->has_failed = false;
        adoption->is_listed = false;
        adoption->listing = adoption->page;
        adoption->lost = adoption->lost_before;
    } else if (adoption->is_listed && adoption->next != PASS_ALL &&
               node->machine.registry.is_incomplete) {
        begin_pass(adoption, adoption->next);
    }
    if (!adoption->is_listed) {
        adoption->page = adoption->listing;
        adoption->lost_before = adoption->lost;
        listing_ask(node, &adoption->listing);
        return;
    }
    propose_step(node);
}
