/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes and names are encoded when the iteration over the registry reaches
 * them. Everything else is small, and encoded at the start. */
#include "command/command_snapshot.h"

#include "base/ensure.h"
#include "command/cluster_tables.h"
#include "command/evicted_record.h"
#include "command/merges_record.h"
#include "command/sessions_record.h"
#include "command/snapshot_extras.h"
#include "command/snapshot_record.h"
#include "registry/conflict_copies.h"
#include "registry/iterator.h"
#include "registry/release_limits.h"
#include "registry/relocations.h"

/* More than the numbers in a worker's record or a sandbox's extras take. */
enum { NUMBERS_SIZE_MAX = 1024 };

static_assert(NUMBERS_SIZE_MAX + REGISTRY_NODE_SIZE_MAX +
                      REGISTRY_PROCESS_SIZE_MAX + REGISTRY_LABELS_SIZE_MAX +
                      RELEASE_OFFER_SIZE_MAX <=
                  SNAPSHOT_RECORD_SIZE_MAX,
              "every worker fits into a record");
static_assert(1 + 5 * 4 + REGISTRY_ID_SIZE_MAX + REGISTRY_SPEC_SIZE_MAX +
                      REGISTRY_OPTIONS_SIZE_MAX + REGISTRY_PID_SIZE_MAX +
                      REGISTRY_REASON_SIZE_MAX + 4 + 3 * 8 + 2 * 4 + 5 +
                      REGISTRY_REPLICAS_MAX * 8 + 1 + 1 + 2 * 8 + 1 +
                      REGISTRY_REPLICAS_MAX * 8 + 1 + 4 + NUMBERS_SIZE_MAX <=
                  SNAPSHOT_RECORD_SIZE_MAX,
              "every sandbox fits into a record");
static_assert(1 + 3 * 4 + REGISTRY_NAME_SIZE_MAX + REGISTRY_PID_SIZE_MAX +
                      REGISTRY_META_SIZE_MAX + 4 + 2 * 8 <=
                  SNAPSHOT_RECORD_SIZE_MAX,
              "every name fits into a record");

/* Begins a record, and returns the offset of its length. */
static size_t open_record(struct command_snapshot *snapshot,
                          enum snapshot_record kind)
{
    size_t start = snapshot->bytes.size;

    buf_put_u32(&snapshot->bytes, 0);
    buf_put_u8(&snapshot->bytes, (uint8_t)kind);
    return start;
}

static void close_record(struct command_snapshot *snapshot, size_t start)
{
    struct buf *bytes = &snapshot->bytes;

    if (buf_error(bytes) == 0) {
        ensure(bytes->size - start - 4 <= SNAPSHOT_RECORD_SIZE_MAX);
        buf_patch_u32(bytes, start, (uint32_t)(bytes->size - start - 4));
        snapshot->record_count++;
    }
}

static void put_record(struct command_snapshot *snapshot,
                       enum snapshot_record kind, const struct field *fields,
                       const void *item)
{
    size_t start = open_record(snapshot, kind);

    fields_put(&snapshot->bytes, fields, item);
    close_record(snapshot, start);
}

static void put_extras(struct command_snapshot *snapshot,
                       const struct extra *table, const void *item)
{
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_4) {
        extras_put(snapshot->machine, &snapshot->bytes, table, item);
    }
}

static void put_header(struct command_snapshot *snapshot)
{
    const struct command_machine *machine = snapshot->machine;
    const struct registry *registry = &machine->registry;
    size_t start = open_record(snapshot, SNAPSHOT_HEADER);
    struct buf *bytes = &snapshot->bytes;

    buf_put_u32(bytes, snapshot->version);
    buf_put_u64(bytes, machine->applied_index);
    buf_put_u64(bytes, machine->burnt_index);
    buf_put_u64(bytes, registry->list_order_last);
    buf_put_u64(bytes, registry->copy_number_last);
    buf_put_u64(bytes, machine->directory.index);
    buf_put_u32(bytes, machine->directory.count);
    buf_put_u32(bytes, (uint32_t)registry->workers.count);
    buf_put_u32(bytes, (uint32_t)registry->sandboxes.count);
    buf_put_u32(bytes, (uint32_t)registry->names.count);
    buf_put_u32(bytes, registry->copy_count);
    close_record(snapshot, start);
}

/* Appends the small records about the whole cluster. */
static void put_cluster(struct command_snapshot *snapshot)
{
    const struct command_machine *machine = snapshot->machine;

    if (snapshot->version >= SNAPSHOT_STATE_VERSION_2) {
        put_record(snapshot, SNAPSHOT_VERSION, snapshot_version_fields,
                   machine);
    }
    if (machine->epoch_base != 0) {
        put_record(snapshot, SNAPSHOT_RECOVERY, snapshot_recovery_fields,
                   machine);
    }
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_3) {
        put_record(snapshot, SNAPSHOT_MERGE, snapshot_merge_fields, machine);
    }
    if (machine->paused_until != 0) { /* it needs version 3 */
        put_record(snapshot, SNAPSHOT_PAUSE, snapshot_pause_fields, machine);
    }
}

static void put_member(struct command_snapshot *snapshot,
                       const struct directory_entry *entry)
{
    size_t start = open_record(snapshot, SNAPSHOT_MEMBER);

    buf_put_u64(&snapshot->bytes, entry->id);
    buf_put_u64(&snapshot->bytes, entry->instance);
    buf_put_block(&snapshot->bytes, bytes_of_string(entry->name));
    buf_put_block(&snapshot->bytes, bytes_of_string(entry->address));
    close_record(snapshot, start);
}

static void put_worker(struct command_snapshot *snapshot,
                       const struct worker *worker)
{
    size_t start = open_record(snapshot, SNAPSHOT_WORKER);
    struct buf *bytes = &snapshot->bytes;

    buf_put_block(bytes, worker->name);
    fields_put(bytes, snapshot_worker_fields, worker);
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_2) {
        buf_put_block(bytes, worker->process);
        buf_put_u8(bytes, (uint8_t)worker->serves);
    }
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_3) {
        buf_put_u8(bytes, (uint8_t)worker->standing);
        buf_put_u64(bytes, worker->standing_since);
        buf_put_u64(bytes, worker->drain_until);
        buf_put_block(bytes, worker->labels);
    }
    put_extras(snapshot, worker_extras, worker);
    close_record(snapshot, start);
}

/* Appends the number of an item's owner. Items are visited before they change,
 * so the owner was numbered at the start. */
static void put_worker_number(struct buf *bytes, const struct worker *worker)
{
    buf_put_u32(bytes, worker == NULL ? 0 : worker->snapshot_number);
}

static void put_replica_set(struct command_snapshot *snapshot, uint64_t number,
                            const struct next_set *next)
{
    struct buf *bytes = &snapshot->bytes;

    if (snapshot->version < SNAPSHOT_STATE_VERSION_3) {
        return;
    }
    buf_put_u64(bytes, number);
    buf_put_u8(bytes, next == NULL ? 0 : next->count);
    if (next == NULL) {
        return;
    }
    buf_put_u64(bytes, next->number);
    for (uint8_t i = 0; i < next->count; i++) {
        buf_put_u64(bytes, next->replicas[i]);
    }
}

static void put_relocation(struct command_snapshot *snapshot,
                           const struct sandbox *sandbox)
{
    const struct relocation *relocation =
        registry_relocation(&snapshot->machine->registry, sandbox);

    if (snapshot->version >= SNAPSHOT_STATE_VERSION_3) {
        buf_put_u8(&snapshot->bytes, relocation != NULL);
        put_worker_number(&snapshot->bytes,
                          relocation == NULL ? NULL : relocation->target);
    }
}

static void put_sandbox(struct command_snapshot *snapshot,
                        const struct sandbox *sandbox)
{
    size_t start = open_record(snapshot, SNAPSHOT_SANDBOX);
    struct buf *bytes = &snapshot->bytes;

    buf_put_block(bytes, sandbox->id);
    buf_put_block(bytes, sandbox->spec);
    buf_put_block(bytes, sandbox->options);
    buf_put_block(bytes, sandbox->pid);
    buf_put_block(bytes, sandbox->reason);
    put_worker_number(bytes, sandbox->worker);
    buf_put_u64(bytes, sandbox->created_epoch);
    buf_put_u64(bytes, sandbox->epoch);
    buf_put_u64(bytes, sandbox->list_order);
    buf_put_u32(bytes, sandbox->need.cpu);
    buf_put_u32(bytes, sandbox->need.memory);
    buf_put_u8(bytes, (uint8_t)sandbox->status);
    buf_put_u8(bytes, sandbox->failures);
    buf_put_u8(bytes, sandbox->priority);
    buf_put_u8(bytes, sandbox->replica_count);
    for (size_t i = 0; i < sandbox->replica_count; i++) {
        buf_put_u64(bytes, sandbox->replicas[i]);
    }
    buf_put_u8(bytes, sandbox->is_restoring ? 1 : 0);
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_2) {
        buf_put_u8(
            bytes,
            (uint8_t)((sandbox->has_run ? SNAPSHOT_HAS_RUN : 0) |
                      (sandbox->never_ran ? SNAPSHOT_NEVER_RAN : 0) |
                      (sandbox->is_pinned ? SNAPSHOT_PINNED : 0) |
                      (sandbox->has_changed ? SNAPSHOT_CHANGED : 0) |
                      (sandbox->falls_asleep ? SNAPSHOT_FALLS_ASLEEP : 0)));
    }
    put_replica_set(snapshot, sandbox->replica_set, sandbox->next);
    put_relocation(snapshot, sandbox);
    put_extras(snapshot, sandbox_extras, sandbox);
    close_record(snapshot, start);
}

static void put_name(struct command_snapshot *snapshot,
                     const struct registered_name *name)
{
    size_t start = open_record(snapshot, SNAPSHOT_NAME);
    struct buf *bytes = &snapshot->bytes;

    buf_put_block(bytes, name->name);
    buf_put_block(bytes, name->pid);
    buf_put_block(bytes, name->meta);
    put_worker_number(bytes, name->worker);
    buf_put_u64(bytes, name->epoch);
    buf_put_u64(bytes, name->list_order);
    close_record(snapshot, start);
}

static void put_end(struct command_snapshot *snapshot)
{
    size_t start = open_record(snapshot, SNAPSHOT_END);

    buf_put_u64(&snapshot->bytes, snapshot->record_count);
    close_record(snapshot, start);
}

/* After a failed append nothing more is encoded, and command_snapshot_make()
 * returns the error. */
static void visit(void *arg, const struct sandbox *sandbox,
                  const struct registered_name *name)
{
    struct command_snapshot *snapshot = arg;

    if (buf_error(&snapshot->bytes) != 0) {
        return;
    }
    if (sandbox != NULL) {
        put_sandbox(snapshot, sandbox);
    } else {
        put_name(snapshot, name);
    }
}

void command_snapshot_init(struct command_snapshot *snapshot)
{
    *snapshot = (struct command_snapshot){0};
    buf_init(&snapshot->bytes, 0);
}

static void put_sessions(struct command_snapshot *snapshot)
{
    const struct sessions *sessions = &snapshot->machine->sessions;
    struct sessions_place place = {0};
    struct buf *bytes = &snapshot->bytes;
    size_t start = bytes->size;

    buf_put_u32(bytes, 0);
    while (sessions_put_record(sessions, &place, bytes)) {
        close_record(snapshot, start);
        start = bytes->size;
        buf_put_u32(bytes, 0);
    }
    if (buf_error(bytes) == 0) {
        bytes->size = start;
    }
}

static void put_workers(struct command_snapshot *snapshot)
{
    const struct map *workers = &snapshot->machine->registry.workers;
    struct worker *worker;
    size_t position = 0;
    uint32_t number = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        worker->snapshot_number = ++number;
        put_worker(snapshot, worker);
    }
}

static void put_copy(struct command_snapshot *snapshot, const struct copy *copy)
{
    size_t start = open_record(snapshot, SNAPSHOT_COPY);
    struct buf *bytes = &snapshot->bytes;

    fields_put(bytes, snapshot_copy_fields, copy);
    if (snapshot->version >= SNAPSHOT_STATE_VERSION_3) {
        buf_put_u8(bytes, (uint8_t)copy->kind);
    }
    put_replica_set(snapshot, copy->replica_set, copy->next);
    close_record(snapshot, start);
}

static void put_sources(struct command_snapshot *snapshot)
{
    const struct merge_sources *sources = &snapshot->machine->sources;

    for (uint32_t i = 0; i < sources->count; i++) {
        size_t start = open_record(snapshot, SNAPSHOT_SOURCE);

        merges_put_source(&snapshot->bytes, sources->items[i]);
        close_record(snapshot, start);
        LIST_FOREACH (link, &sources->items[i]->sandboxes) {
            put_record(snapshot, SNAPSHOT_SOURCE_SANDBOX,
                       snapshot_source_sandbox_fields,
                       LIST_ENTRY(link, struct merge_sandbox, link));
        }
    }
}

static void put_machine_extras(struct command_snapshot *snapshot)
{
    size_t start;

    if (snapshot->version < SNAPSHOT_STATE_VERSION_4) {
        return;
    }
    start = open_record(snapshot, SNAPSHOT_EXTRAS);
    put_extras(snapshot, machine_extras, snapshot->machine);
    close_record(snapshot, start);
}

static void put_pieces(struct command_snapshot *snapshot,
                       enum snapshot_record kind, const struct buf *whole)
{
    const size_t piece = SNAPSHOT_RECORD_SIZE_MAX / 2;

    for (size_t at = 0; at < whole->size; at += piece) {
        size_t start = open_record(snapshot, kind);

        buf_put_block(
            &snapshot->bytes,
            bytes_of(whole->data + at, size_min(piece, whole->size - at)));
        close_record(snapshot, start);
    }
}

/* From the last table to the first, which is the configuration; then the
 * history of the configuration. */
static void put_tables(struct command_snapshot *snapshot)
{
    const struct config_store *config = &snapshot->machine->config;

    for (size_t i = cluster_table_count; i > 0; i--) {
        const struct cluster_table *table = &cluster_tables[i - 1];
        struct buf whole;

        buf_init(&whole, table->size_max);
        if (table->snapshot_record != 0) {
            table->encode(snapshot->machine, &whole);
            put_pieces(snapshot, table->snapshot_record, &whole);
        }
        if (buf_error(&whole) != 0) {
            snapshot->bytes.error = buf_error(&whole);
        }
        buf_close(&whole);
    }
    for (uint32_t i = 0; i < config->change_count; i++) {
        put_record(snapshot, SNAPSHOT_CONFIG_CHANGE,
                   snapshot_config_change_fields, &config->changes[i]);
        put_pieces(snapshot, SNAPSHOT_CONFIG_ITEMS, &config->changes[i].undo);
    }
}

/* Returns the version of the format for a cluster's version. */
static uint32_t format_for(uint32_t cluster_version)
{
    return cluster_version < SNAPSHOT_STATE_VERSION_4
               ? cluster_version
               : SNAPSHOT_STATE_VERSION_4;
}

int command_snapshot_begin(struct command_snapshot *snapshot,
                           struct command_machine *machine, size_t size_max)
{
    int rv;

    ensure(snapshot->machine == NULL);
    *snapshot = (struct command_snapshot){
        .machine = machine, .version = format_for(machine->version)};
    buf_init(&snapshot->bytes, size_max);
    put_header(snapshot);
    put_cluster(snapshot);
    for (uint32_t i = 0; i < machine->directory.count; i++) {
        put_member(snapshot, &machine->directory.entries[i]);
    }
    put_sessions(snapshot);
    put_workers(snapshot);
    put_machine_extras(snapshot);
    put_tables(snapshot);
    LIST_FOREACH (link, &machine->registry.copies) {
        put_copy(snapshot, LIST_ENTRY(link, struct copy, link));
    }
    put_sources(snapshot);
    snapshot->record_count +=
        evicted_put_records(&snapshot->bytes, machine->registry.evicted);
    rv = buf_error(&snapshot->bytes);
    registry_iterator_begin(&machine->registry, visit, snapshot);
    if (rv != 0) {
        command_snapshot_close(snapshot);
    }
    return rv;
}

int command_snapshot_make(struct command_snapshot *snapshot, size_t size)
{
    int rv;

    ensure(snapshot->machine != NULL);
    while (buf_error(&snapshot->bytes) == 0 && snapshot->bytes.size < size &&
           !snapshot->is_whole) {
        if (!registry_iterator_next(&snapshot->machine->registry)) {
            put_end(snapshot);
            snapshot->is_whole = true;
        }
    }
    rv = buf_error(&snapshot->bytes);
    if (rv != 0) {
        command_snapshot_close(snapshot);
    } else if (snapshot->is_whole) {
        snapshot->machine = NULL;
    }
    return rv;
}

void command_snapshot_close(struct command_snapshot *snapshot)
{
    if (snapshot->machine != NULL) {
        registry_iterator_stop(&snapshot->machine->registry);
    }
    buf_close(&snapshot->bytes);
    command_snapshot_init(snapshot);
}
