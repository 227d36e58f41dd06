/* SPDX-License-Identifier: Apache-2.0
 * The parts of the log that a successor needs, and that are in no other row:
 * what is known about backups, the pause of rebalancing, lost buckets, and the
 * cluster version with its wait.
 *
 * Each member reads the carryover once, and the leader writes it whenever it
 * changes. A successor brings it into its log by the ordinary commands, so it
 * needs no cluster version. What no command can set stays in memory. */
#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "command/snapshot_extras.h"
#include "node/postgres/internal.h"
#include "node/shared/wait_session.h"

/* All sandboxes have started again by then, and later starts are moves. */
enum { CRASH_MATTERS_MS = 5 * 60 * 1000 };

/* A later release may append fields. */
static const struct field carried_fields[] = {
    FIELD_U64(carried, backups.first_ms),
    FIELD_LIST(carried, backups.ancestors, backups.ancestor_count, 0, u64_item),
    FIELD_ARRAY(carried, backups.last, backups_result_fields),
    FIELD_LIST(carried, repositories.entries, repositories.count, 0,
               backups_repository_fields),
    FIELD_U64(carried, paused_until),
    FIELD_U64(carried, compared),
    FIELD_BOOL(carried, has_stopped),
    FIELD_BOOL(carried, follows_crash),
    FIELD_RAW(carried, lost_buckets),
    {0},
};

/* These follow only if one is set. */
static const struct field version_fields[] = {
    FIELD_U32(carried, version),
    FIELD_U64(carried, version_wait),
    {0},
};

static void put_carried(struct buf *out, const struct carried *value)
{
    fields_put(out, carried_fields, value);
    if (value->version != 0 || value->version_wait != 0) {
        fields_put(out, version_fields, value);
    }
}

bool carryover_is_read(const struct node *node)
{
    return node->postgres->carryover.owner == node->machine.database.owner;
}

static bool is_lost(const struct carried *value, uint32_t bucket)
{
    return (value->lost_buckets[bucket / 8] & 1U << bucket % 8) != 0;
}

bool carryover_has_loss(const struct node *node, struct bytes id)
{
    return is_lost(&node->postgres->carryover.value, evicted_bucket_of(id));
}

bool postgres_lacks_carryover(const struct node *node)
{
    return node->postgres->carryover.lacks_table;
}

bool postgres_has_found_crash(const struct node *node)
{
    return node->postgres->carryover.has_found_crash;
}

bool postgres_follows_crash(const struct node *node)
{
    return !carryover_is_read(node) ||
           node->postgres->carryover.value.follows_crash;
}

/* --- Backups -------------------------------------------------------------- */

static void add_ancestors(struct backups *to, const uint64_t *ids, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (to->ancestor_count < BACKUPS_ANCESTORS_MAX &&
            !backups_has_ancestor(to, ids[i])) {
            to->ancestors[to->ancestor_count++] = ids[i];
        }
    }
}

struct backups postgres_backups(const struct node *node)
{
    const struct backups *carried = &node->postgres->carryover.value.backups;
    struct backups backups = node->machine.backups;

    if (mode_continues_predecessor(&node->machine)) {
        add_ancestors(&backups, carried->ancestors, carried->ancestor_count);
        if (carried->first_ms != 0) {
            backups.first_ms = carried->first_ms;
        }
    }
    return backups;
}

struct backups_lineage postgres_lineage(const struct node *node)
{
    uint64_t key = node->machine.database.key;
    uint64_t id =
        key + 1 + crc32c(0, bytes_of_string(node->settings->postgres_cluster));

    return (struct backups_lineage){
        .key = key, .id = id, .restored_ms = node->machine.backups.restored_ms};
}

bool postgres_is_taking_over(const struct node *node)
{
    return mode_is_successor(&node->machine) &&
           (mode_is_adopting(&node->machine) ||
            (!carryover_is_read(node) && !watch_is_down(node)));
}

/* --- Reading -------------------------------------------------------------- */

/* Only the ancestors of an outdated row are still true. `store adopt` takes
 * nothing, since it may be making a copy. */
static void take(struct node *node, struct bytes answer)
{
    const struct backups *own = &node->machine.backups;
    struct carried *value = &node->postgres->carryover.value;
    struct fields fields = fields_of(answer);
    bool is_own = take_u8(&fields) != 0;
    bool is_current = take_u8(&fields) != 0;
    struct carried found = {.compared = 0};
    bool is_sound = fields_take(&fields, carried_fields, &found);

    (void)fields_take(&fields, version_fields, &found); /* 0 if absent */
    if (!is_sound && answer.size > 0) {
        log_line(LOG_ERROR, "postgres_carryover_damaged",
                 "why=\"a successor forgets the last backup, a pause of "
                 "rebalancing and lost buckets; take a backup\"");
    }
    if (is_sound &&
        (is_own || (is_current && mode_is_successor(&node->machine)))) {
        *value = found;
        /* The only member of a cluster has restarted on its own directory. */
        if (!is_own || node->machine.directory.count <= 1) {
            value->follows_crash = !found.has_stopped;
        }
        return;
    }
    *value =
        (struct carried){.follows_crash = mode_is_successor(&node->machine) &&
                                          !node->machine.database.was_released};
    add_ancestors(&value->backups, &node->postgres->cluster, 1);
    add_ancestors(&value->backups, own->ancestors, own->ancestor_count);
    if (is_sound) {
        add_ancestors(&value->backups, found.backups.ancestors,
                      found.backups.ancestor_count);
    }
}

/* The row is not trusted. An invalid command stands for an empty field. */
static bool propose(struct node *node, const struct command *command)
{
    return command_validate(command) != 0 ||
           consensus_propose(node, command, NULL, NULL) == 0;
}

static bool import_result(struct node *node, enum backups_job job)
{
    const struct backups_result *last =
        &node->postgres->carryover.value.backups.last[job];
    const struct command success = {
        .type = COMMAND_BACKUP_NOTE,
        .backup = {.job = (uint8_t)job,
                   .time_ms = last->time_ms,
                   .duration_ms = last->duration_ms,
                   .sandboxes = last->sandboxes,
                   .size = last->size,
                   .name = bytes_of_string(last->name)}};
    const struct command failure = {.type = COMMAND_BACKUP_NOTE,
                                    .backup = {.job = (uint8_t)job,
                                               .time_ms = last->failed_ms,
                                               .has_failed = 1}};
    const struct backups_result *own = &node->machine.backups.last[job];

    /* A drill needs no states, so it may have ended before the takeover. */
    return own->time_ms > last->time_ms ||
           (propose(node, &success) && propose(node, &failure));
}

static bool import_pause(struct node *node)
{
    uint64_t until = node->postgres->carryover.value.paused_until;
    uint64_t own = node->machine.paused_until;

    if (until <= sys_wall_s()) {
        return true;
    }
    if (own != 0 && own != until) {
        postgres_log_lost_change("rebalancing", bytes_of_string("pause"),
                                 WHY_STORED_VALUE_STAYS);
    }
    return propose(node, &(struct command){.type = COMMAND_PAUSE,
                                           .cluster.paused_until = until});
}

static bool import_version_wait(struct node *node)
{
    uint64_t wait = node->postgres->carryover.value.version_wait;
    const struct command command = wait_command(wait);

    return wait == 0 || propose(node, &command);
}

bool carryover_import(struct node *node)
{
    const struct backups_repositories *used =
        &node->postgres->carryover.value.repositories;
    bool is_done = carryover_is_read(node) &&
                   import_result(node, BACKUPS_CREATE) &&
                   import_result(node, BACKUPS_DRILL) && import_pause(node) &&
                   import_version_wait(node);

    for (uint8_t i = used->count; is_done && i > 0; i--) {
        const struct backups_repository *entry = &used->entries[i - 1];
        const struct command command = {
            .type = COMMAND_NOTE_REPOSITORY,
            .backup = {.run = entry->id,
                       .place = entry->place,
                       .location = bytes_of_string(entry->location),
                       .name = bytes_of_string(entry->name)}};

        is_done = propose(node, &command);
    }
    return is_done;
}

/* Nothing is evicted into a lost bucket, so the losses enter the log only at
 * the end of the adoption. Until then evicted.c asks carryover_has_loss(). */
bool carryover_import_losses(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    bool is_done = true;

    if (!node->machine.registry.is_incomplete) {
        return true;
    }
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        const struct command command = {.type = COMMAND_BUCKET,
                                        .epoch = eviction_epoch(node),
                                        .eviction = {.store = ENTRIES_DATABASE,
                                                     .bucket = i,
                                                     .step = BUCKET_STEP_LOST}};

        if (is_lost(&node->postgres->carryover.value, i) &&
            evicted->buckets[ENTRIES_DATABASE][i].condition != BUCKET_LOST) {
            consensus_submit(node, &command);
            is_done = false;
        }
    }
    return is_done && carryover_is_read(node);
}

/* --- Writing -------------------------------------------------------------- */

/* An unchecked bucket stays what it was. */
static void follow_buckets(const struct node *node, struct carried *value)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    bool may_clear = !mode_is_adopting(&node->machine);

    if (evicted == NULL || evicted->unsound[ENTRIES_DATABASE] == 0) {
        if (may_clear) {
            memset(value->lost_buckets, 0, sizeof(value->lost_buckets));
        }
        return;
    }
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        enum bucket_condition now =
            evicted->buckets[ENTRIES_DATABASE][i].condition;
        uint8_t bit = (uint8_t)(1U << i % 8);

        if (now == BUCKET_LOST) {
            value->lost_buckets[i / 8] |= bit;
        } else if (now == BUCKET_SOUND && may_clear) {
            value->lost_buckets[i / 8] &= (uint8_t)~bit;
        }
    }
}

static void follow_log(const struct node *node, struct carried *value)
{
    const struct command_machine *machine = &node->machine;
    const struct backups *own = &machine->backups;

    if (!mode_continues_predecessor(machine)) {
        value->backups.ancestor_count = 0;
        add_ancestors(&value->backups, &node->postgres->cluster, 1);
        add_ancestors(&value->backups, own->ancestors, own->ancestor_count);
    }
    value->backups.first_ms = postgres_backups(node).first_ms;
    memcpy(value->backups.last, own->last, sizeof(own->last));
    value->repositories = machine->repositories;
    value->paused_until = machine->paused_until;
    if (machine->version > COMMAND_VERSION_FLOOR &&
        machine->version > value->version) {
        value->version = machine->version;
    }
    value->version_wait = wait_logged(node);
    value->has_stopped = node->postgres->carryover.was_graceful &&
                         registry_count_leases(&machine->registry) == 0;
    follow_buckets(node, value);
}

/* Before ADOPT_OPEN the log may lack what the row has. */
static bool may_follow_log(const struct node *node)
{
    return postgres_leads(node) && carryover_is_read(node) &&
           !mode_is_adopting_first(&node->machine);
}

bool carryover_is_written(struct node *node)
{
    struct carryover *carryover = &node->postgres->carryover;
    struct buf now;
    bool is_same;

    if (!may_follow_log(node)) {
        return false;
    }
    follow_log(node, &carryover->value);
    buf_init(&now, PG_ENTRY_SIZE_MAX);
    put_carried(&now, &carryover->value);
    is_same = buf_error(&now) == 0 &&
              bytes_equal(buf_bytes(&now), buf_bytes(&carryover->written));
    buf_close(&now);
    return is_same || carryover->lacks_table;
}

static void submit(struct node *node, enum pg_job_type type)
{
    struct carryover *carryover = &node->postgres->carryover;
    struct pg_job *job = pg_job_new(type, bytes_of(NULL, 0), NULL);

    if (job != NULL && type == PG_PUT_CARRYOVER) {
        job->logged = postgres_epoch(node);
        put_carried(&job->entry, &carryover->value);
    }
    if (job == NULL || buf_error(&job->entry) != 0) {
        pg_job_free(job);
        return;
    }
    buf_clear(&carryover->written);
    carryover->is_asking = true;
    watch_submit(node, job);
}

void carryover_tick(struct node *node)
{
    struct carryover *carryover = &node->postgres->carryover;

    if (!carryover_is_read(node) || mode_is_adopting(&node->machine)) {
        carryover->adopted_ms = node->now_ms;
    } else if (node->now_ms >= carryover->adopted_ms + CRASH_MATTERS_MS) {
        carryover->value.follows_crash = false;
    }
    if (carryover->is_asking || !postgres_is_available(node) ||
        !(rule_applies(node) || mode_is_successor(&node->machine))) {
        return;
    }
    if (!carryover_is_read(node)) {
        submit(node, PG_READ_CARRYOVER);
    } else if (may_follow_log(node) && row_entries_may_write(node) &&
               !carryover_is_written(node)) {
        submit(node, PG_PUT_CARRYOVER);
    }
}

void carryover_done(struct node *node, const struct pg_job *job)
{
    struct carryover *carryover = &node->postgres->carryover;

    ensure(carryover->is_asking);
    carryover->is_asking = false;
    if (job->binding.generation != node->machine.database.generation) {
        return;
    }
    if (job->type == PG_READ_CARRYOVER &&
        (job->rv == 0 || job->rv == ERR_UNSUPPORTED)) {
        take(node, buf_bytes(&job->answer));
        carryover->has_found_crash = carryover->value.follows_crash;
        carryover->owner = job->binding.owner;
        carryover->lacks_table = job->rv != 0;
    } else if (job->rv == ERR_UNSUPPORTED) {
        carryover->lacks_table = true;
    } else if (job->rv == 0 &&
               job->logged > consensus_epoch_before_term(node)) {
        buf_put_bytes(&carryover->written, buf_bytes(&job->entry));
    }
}
