/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes leave the registry, and come back (registry/evicted.h). The items
 * of MARK, BURY and VOID_ENTRIES are ids as blocks; in EVICT each is followed
 * by the hash of the entry that was written. */
#include "base/fields.h"
#include "command/apply.h"
#include "command/entry.h"
#include "command/modes.h"
#include "registry/alarms.h"
#include "registry/iterator.h"
#include "registry/job_marks.h"
#include "registry/releases.h"
#include "registry/servers.h"
#include "registry/sleeping.h"
#include "registry/tables.h"

bool command_needs_check(enum command_type type)
{
    static const bool needs[COMMAND_TYPES_END] = {
        [COMMAND_CLAIM] = true,    [COMMAND_STOP] = true,
        [COMMAND_KEEP] = true,     [COMMAND_RESTORE] = true,
        [COMMAND_RETRY] = true,    [COMMAND_BRING] = true,
        [COMMAND_RELOCATE] = true, [COMMAND_PIN] = true,
        [COMMAND_CHANGE] = true,   [COMMAND_SLEEP] = true,
        [COMMAND_WAKE] = true,     [COMMAND_IMPORT] = true,
        [COMMAND_IMPORTED] = true, [COMMAND_ADOPT] = true,
        [COMMAND_LOAD] = true,     [COMMAND_REMOVE_POLICY] = true,
        [COMMAND_LOCK] = true,     [COMMAND_LOCK_EPHEMERAL] = true};

    return needs[type];
}

bool apply_may_be_evicted(const struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    const struct command *command = apply->command;
    struct bytes id = command->id;
    struct backup_record record;
    enum presence presence;

    if (registry->evicted == NULL || !command_needs_check(command->type) ||
        COMMAND_IS_MUTATED(MISS_UNCHECKED)) {
        return false;
    }
    if ((command->type == COMMAND_ADOPT || command->type == COMMAND_IMPORT) &&
        backup_record_decode(command->backup.record, &record) == 0) {
        id = record.kind == BACKUP_SANDBOX ? record.id : bytes_of(NULL, 0);
    }
    presence = registry_presence(registry, id, command->checked);
    if (presence == PRESENCE_KEPT) {
        /* These erase the state, or have found what describes it. */
        return command->type != COMMAND_STOP && command->type != COMMAND_LOAD &&
               command->type != COMMAND_ADOPT;
    }
    return presence == PRESENCE_UNREAD;
}

bool command_may_evict(const struct command_machine *machine)
{
    const struct evicted *evicted = machine->registry.evicted;

    return machine->version >= COMMAND_VERSION_5 && !mode_is_merging(machine) &&
           !mode_is_stopped(machine) && machine->sources.sandbox_count == 0 &&
           machine->takeover.number == 0 &&
           (evicted == NULL || evicted->holders.next_number == 0);
}

static enum entry_store marked_store(const struct sandbox *sandbox)
{
    return sandbox->is_marked_in_database ? ENTRIES_DATABASE : ENTRIES_MEMBERS;
}

static struct bucket *bucket_of(const struct apply *apply,
                                enum entry_store store, struct bytes id)
{
    return &apply->machine->registry.evicted
                ->buckets[store][evicted_bucket_of(id)];
}

static uint32_t tally_kinds(const struct apply *apply)
{
    if (apply_has_version(apply, COMMAND_VERSION_8)) {
        return TALLY_KINDS;
    }
    return apply_has_version(apply, COMMAND_VERSION_7) ? TALLY_LOCKS
                                                       : TALLY_FAILED;
}

/* Counts an entry as evicted, with 1, or as loaded, with -1. */
static int count(struct apply *apply, const struct entry *entry, int change)
{
    const struct sandbox named = {.id = entry->id,
                                  .spec = entry->record.sandbox.spec};
    bool has_failed =
        job_mark_of(entry->record.sandbox.options) == JOB_MARK_FAILED;
    const struct tally_key keys[TALLY_KINDS] = {
        {entry->store, TALLY_SET, .number = entry->set},
        {entry->store, TALLY_MODULE, .name = registry_module_of(&named)},
        {entry->store, TALLY_APP,
         .name = releases_app_of(entry->record.sandbox.options)},
        {entry->store, TALLY_DEPLOYMENT, .number = entry->deployment},
        {entry->store, TALLY_ALARMS, .number = 0},
        {entry->store, TALLY_FAILED,
         .name = has_failed ? job_marks_module(entry->id) : bytes_of(NULL, 0)},
        {entry->store, TALLY_LOCKS, .number = 0}};
    uint32_t bucket = evicted_bucket_of(entry->id);
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < tally_kinds(apply); i++) {
        if (keys[i].name.size > 0 || keys[i].number != 0 ||
            (keys[i].kind == TALLY_ALARMS && entry->alarm_ms != 0) ||
            (keys[i].kind == TALLY_LOCKS && entry_is_lock(entry))) {
            rv =
                evicted_add(&apply->machine->registry, keys[i], bucket, change);
        }
    }
    return rv;
}

/* --- Out of the registry -------------------------------------------------- */

/* Returns the sandbox of the next id, if nothing keeps it in the registry. */
static struct sandbox *take_evictable(const struct registry *registry,
                                      struct fields *items)
{
    struct sandbox *sandbox =
        registry_sandbox(registry, take_block(items, 1, REGISTRY_ID_SIZE_MAX));

    return sandbox != NULL &&
                   evicted_obstacle(registry, sandbox, 0) == OBSTACLE_NONE
               ? sandbox
               : NULL;
}

static int mark(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    struct evicted_set *holders = &registry->evicted->holders;
    enum entry_store store = evicted_store_of(sandbox);

    registry_iterator_before_change(registry, &sandbox->item);
    if (sandbox->is_marked && marked_store(sandbox) != store) {
        /* Its state has moved. Only one store may have an entry. */
        sandbox->is_marked = false;
        return evicted_add_removal(registry, sandbox->id, marked_store(sandbox),
                                   apply->index);
    }
    sandbox->is_marked = true;
    sandbox->is_marked_in_database = store == ENTRIES_DATABASE;
    evicted_add_set(registry, sandbox);
    return store == ENTRIES_MEMBERS && holders->count == 0
               ? evicted_put_replicas(registry, holders,
                                      apply->command->replicas,
                                      apply->command->replica_count)
               : 0;
}

/* Its replicas are the first holders. */
int apply_mark(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct fields items = fields_of(apply->command->eviction.items);
    int rv = 0;

    if (!command_may_evict(apply->machine) ||
        apply->command->replica_count == 0) {
        return ERR_BUSY;
    }
    if (registry->evicted == NULL &&
        evicted_open(registry, apply->index) != 0) {
        return ERR_NOMEM;
    }
    /* An id has only one entry of each version. */
    if (apply->index <=
        u64_max(registry->evicted->marked, registry->evicted->valid_from)) {
        return ERR_BUSY;
    }
    registry->evicted->marked = apply->index;
    evicted_drop_empty_sets(registry);
    while (rv == 0 && fields_more(&items)) {
        struct sandbox *sandbox = take_evictable(registry, &items);

        rv = sandbox == NULL ? 0 : mark(apply, sandbox);
    }
    return rv;
}

static void note_written(struct apply *apply, enum entry_store store)
{
    struct evicted *evicted = apply->machine->registry.evicted;

    if (store == ENTRIES_MEMBERS &&
        apply_has_version(apply, COMMAND_VERSION_6)) {
        evicted->written = u64_max(evicted->written, apply->command->epoch);
    }
}

static int evict(struct apply *apply, struct sandbox *sandbox, uint64_t hash,
                 struct buf *item)
{
    struct registry *registry = &apply->machine->registry;
    const struct entry entry =
        entry_of_sandbox(registry, sandbox, apply->command->epoch);
    struct bucket *bucket = bucket_of(apply, entry.store, entry.id);

    buf_clear(item);
    entry_encode(item, &entry);
    if (buf_error(item) != 0) {
        return ERR_NOMEM;
    }
    if (entry.set == 0 || !sandbox->is_marked ||
        marked_store(sandbox) != entry.store ||
        evicted_count(registry) >= EVICTED_COUNT_MAX ||
        registry->evicted->tally_count >
            EVICTED_TALLIES_MAX - tally_kinds(apply) ||
        (entry_hash(buf_bytes(item)) != hash &&
         !COMMAND_IS_MUTATED(EVICT_CHANGED))) {
        return 0;
    }
    if (count(apply, &entry, 1) != 0) {
        return ERR_NOMEM;
    }
    note_written(apply, entry.store);
    bucket->digest += hash;
    bucket->changed = apply->index;
    registry_take_sandbox(registry, sandbox);
    apply_emit_key(apply, EVENT_EVICTED, buf_bytes(item), sandbox);
    registry_free_sandbox(sandbox);
    return 0;
}

int apply_evict(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct fields items = fields_of(apply->command->eviction.items);
    struct buf item;
    int rv = 0;

    if (registry->evicted == NULL || registry->evicted->marked == 0 ||
        registry->evicted->marked != apply->command->epoch ||
        !command_may_evict(apply->machine)) {
        return ERR_STALE_EPOCH;
    }
    registry->evicted->marked = 0;
    buf_init(&item, ENTRY_SIZE_MAX);
    while (rv == 0 && fields_more(&items)) {
        struct sandbox *sandbox = take_evictable(registry, &items);
        uint64_t hash = take_u64(&items);

        rv = sandbox == NULL ? 0 : evict(apply, sandbox, hash, &item);
    }
    buf_close(&item);
    return rv;
}

/* --- Back into it --------------------------------------------------------- */

static int add_asleep(struct apply *apply, const struct entry *entry)
{
    static const uint64_t database = DATABASE_REPLICA;
    struct registry *registry = &apply->machine->registry;
    const struct evicted_set *holders = &registry->evicted->holders;
    struct sandbox values = entry_sandbox(registry, entry);
    bool is_in_database = entry->store == ENTRIES_DATABASE;
    struct sandbox *sandbox;
    int rv;

    if (values.replicas == NULL) {
        values.replicas = is_in_database ? &database : holders->replicas;
        values.replica_count = is_in_database ? 1 : holders->count;
        values.replica_set = apply->index;
    }
    /* The successor may have passed this id, so FINISH has to leave it out. */
    if (u64_is_among(apply->machine->takeover.from, values.replicas,
                     values.replica_count)) {
        values.replica_set = apply->index;
    }
    rv = apply_add_sandbox(apply, &values, NULL, &sandbox);
    if (rv != 0) {
        return rv;
    }
    registry_fail_sandbox(registry, sandbox);
    registry_sleep_imported(registry, sandbox);
    sandbox->deployment = sandbox->has_app ? values.deployment : 0;
    sandbox->is_pinned = values.is_pinned;
    sandbox->has_changed = values.has_changed;
    sandbox->has_state = values.has_state;
    sandbox->never_ran = values.never_ran;
    sandbox->is_marked = true;
    sandbox->is_marked_in_database = is_in_database;
    apply->result->sandbox = sandbox;
    if (sandbox->has_timers &&
        bucket_of(apply, entry->store, entry->id)->condition != BUCKET_SOUND) {
        /* The entry may be older than the state. */
        return registry_set_alarm(registry, sandbox, ALARM_UNREAD);
    }
    return entry->alarm_ms == 0
               ? 0
               : registry_set_alarm(registry, sandbox, entry->alarm_ms);
}

static bool is_plausible(const struct apply *apply, const struct entry *entry)
{
    uint64_t created_epoch = entry->record.created_epoch;

    return entry_is_evicted(&apply->machine->registry, entry) &&
           bytes_equal(entry->id, apply->command->id) && entry->set != 0 &&
           created_epoch > 0 && created_epoch <= entry->epoch &&
           entry->epoch <= entry->version &&
           (entry->replica_set == 0 || entry->replica_set > created_epoch) &&
           entry->replica_set <= entry->version &&
           entry->version < apply->index;
}

int apply_load(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    const struct evicted_set *set;
    struct bucket *bucket;
    struct entry entry;
    int rv;

    if (!evicted_may_have(registry, apply->command->id)) {
        return ERR_EXISTS;
    }
    if (entry_decode(apply->command->eviction.items, &entry) != 0 ||
        !is_plausible(apply, &entry)) {
        return ERR_BADARG;
    }
    rv = add_asleep(apply, &entry);
    rv = rv == 0 ? count(apply, &entry, -1) : rv;
    if (rv != 0) {
        return rv;
    }
    bucket = bucket_of(apply, entry.store, entry.id);
    bucket->digest -= entry_hash(entry.item);
    if (bucket_is_empty(bucket) && bucket->digest != 0) {
        /* A store has returned an entry that the log doesn't stand for. */
        apply_put_unsound(apply, entry.store, evicted_bucket_of(entry.id),
                          BUCKET_UNCHECKED);
    }
    apply_emit_key(apply, EVENT_LOADED, entry.id, NULL);
    /* Only an outdated entry, after a loss, names a set that is gone. A state
     * in the database needs no set to be found. */
    set = evicted_set(registry, entry.set);
    if (set == NULL) {
        return entry.store == ENTRIES_DATABASE &&
                       apply_has_version(apply, COMMAND_VERSION_8)
                   ? 0
                   : apply_recover_loaded(apply, true, apply->index);
    }
    return set->recovered == 0
               ? 0
               : apply_recover_loaded(apply, set->is_lost, set->recovered);
}

/* --- Removals ------------------------------------------------------------- */

/* After a loss, a store may have entries whose MARK or tombstone is lost.
 * During an adoption, the tombstone keeps the row from being adopted again. It
 * must be newer than the row, so one that is on its way for an earlier sandbox
 * of this id must not end the removal. */
void apply_remove_entry(struct apply *apply, const struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    enum entry_store store =
        sandbox->is_marked ? marked_store(sandbox) : evicted_store_of(sandbox);
    struct removal *earlier = evicted_removal(registry, sandbox->id);

    if (registry->evicted == NULL || COMMAND_IS_MUTATED(NO_TOMBSTONE)) {
        return;
    }
    if (earlier != NULL) {
        if (registry->is_incomplete) {
            earlier->epoch = apply->index;
        }
        return;
    }
    if (sandbox->is_marked ||
        (registry->is_incomplete && store == ENTRIES_DATABASE) ||
        (sandbox->created_epoch <= registry->evicted->doubted &&
         bucket_of(apply, store, sandbox->id)->floor <
             registry->evicted->doubted &&
         bucket_of(apply, store, sandbox->id)->changed != 0)) {
        if (evicted_add_removal(registry, sandbox->id, store, apply->index) !=
            0) {
            apply->lacks_memory = true;
        }
    }
}

static void end_removal(struct apply *apply, struct removal *removal,
                        struct bytes id)
{
    bucket_of(apply, removal->store, id)->changed = apply->index;
    evicted_drop_removal(&apply->machine->registry, removal);
    apply_emit_key(apply, EVENT_BURIED, id, NULL);
}

/* Its epoch is the version of the tombstones. */
int apply_bury(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct fields items = fields_of(apply->command->eviction.items);

    if (registry->evicted == NULL ||
        apply->command->epoch < registry->evicted->valid_from ||
        registry->evicted->holders.next_number != 0) {
        return ERR_STALE_EPOCH;
    }
    while (fields_more(&items)) {
        struct bytes id = take_block(&items, 1, REGISTRY_ID_SIZE_MAX);
        struct removal *removal = evicted_removal(registry, id);

        if (removal != NULL && removal->epoch <= apply->command->epoch) {
            note_written(apply, removal->store);
            end_removal(apply, removal, id);
        }
    }
    return 0;
}

/* The entries of an open MARK stay valid (test/sim/models/voiding.py). */
int apply_void_entries(struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    struct fields items = fields_of(apply->command->eviction.items);
    uint64_t floor;

    if (registry->evicted == NULL) {
        return ERR_NOT_FOUND;
    }
    floor = registry->evicted->marked != 0 ? registry->evicted->marked
                                           : apply->index;
    while (fields_more(&items)) {
        struct bytes id = take_block(&items, 1, REGISTRY_ID_SIZE_MAX);
        struct removal *removal = evicted_removal(registry, id);
        struct bucket *bucket = bucket_of(apply, ENTRIES_DATABASE, id);

        if (removal != NULL && removal->store == ENTRIES_DATABASE &&
            removal->epoch < floor && bucket_is_empty(bucket)) {
            bucket->floor = u64_max(bucket->floor, floor);
            end_removal(apply, removal, id);
        }
    }
    return 0;
}
