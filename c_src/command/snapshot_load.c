/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_load.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/config_record.h"
#include "command/merges_record.h"
#include "command/sessions_record.h"
#include "command/snapshot_extras.h"
#include "command/snapshot_fields.h"
#include "command/snapshot_load_copies.h"
#include "command/snapshot_load_replicas.h"
#include "command/snapshot_record.h"
#include "registry/conflict_copies.h"
#include "registry/relocations.h"
#include "registry/rings.h"
#include "registry/tables.h"

/* Returns the greatest epoch that the snapshot may have. */
static uint64_t last_epoch(const struct snapshot_load *load)
{
    return command_epoch(load->machine, load->machine->applied_index);
}

/* Turns errors of the tables into errors of the snapshot. */
static int blame_bytes(int rv)
{
    return rv == ERR_EXISTS || rv == ERR_LIMIT ? ERR_MALFORMED : rv;
}

/* Reserves room for all records at once, so that the tables don't grow step by
 * step. */
static int make_room(struct snapshot_load *load)
{
    struct registry *registry = &load->machine->registry;
    int rv = map_reserve(&registry->sandboxes, load->sandbox_total);

    rv = rv == 0 ? map_reserve(&registry->names, load->name_total) : rv;
    return blame_bytes(rv);
}

static int load_header(struct snapshot_load *load, struct fields *fields)
{
    struct command_machine *machine = load->machine;

    load->version = take_u32(fields);
    if (fields->rv == 0 && load->version > SNAPSHOT_STATE_VERSION_4) {
        return ERR_UNSUPPORTED;
    }
    if (load->version < SNAPSHOT_STATE_VERSION) {
        return ERR_MALFORMED;
    }
    machine->applied_index = take_u64(fields);
    machine->burnt_index = take_u64(fields);
    machine->registry.ring_order_last = take_u64(fields);
    machine->registry.copy_number_last = take_u64(fields);
    machine->directory.index = take_u64(fields);
    load->member_total = take_u32(fields);
    load->worker_total = take_u32(fields);
    load->sandbox_total = take_u32(fields);
    load->name_total = take_u32(fields);
    load->copy_total = take_u32(fields);
    if (!fields_end(fields) || load->worker_total > REGISTRY_WORKERS_MAX) {
        return ERR_MALFORMED;
    }
    load->workers =
        mem_alloc_array(load->worker_total, sizeof(struct worker *));
    if (load->workers == NULL) {
        return ERR_NOMEM;
    }
    return make_room(load);
}

static bool has_version_2(const struct snapshot_load *load)
{
    return load->version >= SNAPSHOT_STATE_VERSION_2;
}

static bool has_version_3(const struct snapshot_load *load)
{
    return load->version >= SNAPSHOT_STATE_VERSION_3;
}

/* Returns the rest of a record, which has its optional fields. */
static struct bytes take_extras(const struct snapshot_load *load,
                                struct fields *fields)
{
    struct bytes rest = bytes_of(NULL, 0);

    if (fields->rv == 0 && load->version >= SNAPSHOT_STATE_VERSION_4) {
        fields->rv =
            cursor_take(&fields->cursor, cursor_left(&fields->cursor), &rest);
    }
    return rest;
}

static int load_version(struct snapshot_load *load, struct fields *fields)
{
    struct command_machine *machine = load->machine;

    machine->version = take_u32(fields);
    machine->raised_epoch = take_u64(fields);
    if (!fields_end(fields) || !has_version_2(load) ||
        load->record_count != 1 || machine->version < load->version) {
        return ERR_MALFORMED;
    }
    return machine->version > COMMAND_VERSION_MAX ? ERR_UNSUPPORTED : 0;
}

/* Reads a recovery. It comes before all epochs, which are checked against
 * it. */
static int load_recovery(struct snapshot_load *load, struct fields *fields)
{
    struct command_machine *machine = load->machine;

    machine->epoch_base = take_u64(fields);
    machine->held_epoch = take_u64(fields);
    if (!fields_end(fields) ||
        load->record_count != (has_version_2(load) ? 2 : 1) ||
        machine->epoch_base == 0 || machine->epoch_base > COMMAND_EPOCH_MAX ||
        machine->applied_index > COMMAND_EPOCH_MAX - machine->epoch_base ||
        machine->held_epoch > last_epoch(load)) {
        return ERR_MALFORMED;
    }
    return 0;
}

static int load_pause(struct snapshot_load *load, struct fields *fields)
{
    load->machine->paused_until = take_u64(fields);
    return fields_end(fields) ? 0 : ERR_MALFORMED;
}

static int load_policies(struct snapshot_load *load, struct fields *fields)
{
    struct buf *table = &load->machine->enforced.table;

    buf_put_bytes(table, take_block(fields, 1, SNAPSHOT_RECORD_SIZE_MAX));
    return fields_end(fields) && load->machine->version >= COMMAND_VERSION_5
               ? blame_bytes(buf_error(table))
               : ERR_MALFORMED;
}

static int load_member(struct snapshot_load *load, struct fields *fields)
{
    struct directory *directory = &load->machine->directory;
    uint64_t id = take_u64(fields);
    uint64_t instance = take_u64(fields);
    struct bytes name = take_block(fields, 1, DIRECTORY_NAME_SIZE_MAX);
    struct bytes address = take_block(fields, 0, DIRECTORY_ADDRESS_SIZE_MAX);
    struct directory_entry entry;

    if (!fields_end(fields) || directory_find(directory, id) != NULL ||
        directory_entry_init(&entry, id, instance, name, address) != 0 ||
        directory_put(directory, &entry) != 0) {
        return ERR_MALFORMED;
    }
    return 0;
}

static int load_worker(struct snapshot_load *load, struct fields *fields)
{
    struct registry *registry = &load->machine->registry;
    struct bytes name = take_block(fields, 1, REGISTRY_NODE_SIZE_MAX);
    struct bytes incarnation = take_block(fields, REGISTRY_INCARNATION_SIZE,
                                          REGISTRY_INCARNATION_SIZE);
    struct worker values = {.lease = take_u64(fields)};
    uint8_t serves = SERVES_ALL;
    uint8_t standing = WORKER_OPEN;
    struct worker *worker;
    struct bytes extras;
    int rv;

    values.renewed_index = take_u64(fields);
    values.renewed_clock = take_u64(fields);
    values.member = take_u64(fields);
    values.term_ms = take_u32(fields);
    values.capacity.cpu = take_u32(fields);
    values.capacity.memory = take_u32(fields);
    values.sandboxes_max = take_u32(fields);
    if (has_version_2(load)) {
        values.process = take_block(fields, 0, REGISTRY_PROCESS_SIZE_MAX);
        serves = take_u8(fields);
    }
    if (has_version_3(load)) {
        standing = take_u8(fields);
        values.standing_since = take_u64(fields);
        values.drain_until = take_u64(fields);
        values.labels = take_block(fields, 0, REGISTRY_LABELS_SIZE_MAX);
    }
    extras = take_extras(load, fields);
    if (!fields_end(fields) || serves > SERVES_NONE ||
        standing > WORKER_DRAINING ||
        values.standing_since > last_epoch(load) ||
        values.lease > values.renewed_index ||
        values.term_ms > REGISTRY_TERM_MS_MAX ||
        values.renewed_index > last_epoch(load) ||
        load->worker_count == load->worker_total ||
        registry_worker(registry, name) != NULL) {
        return ERR_MALFORMED;
    }
    rv = registry_add_worker(registry, name, &worker);
    rv = rv == 0 ? registry_put_process(worker, values.process) : rv;
    rv = rv == 0 ? registry_put_labels(worker, values.labels) : rv;
    if (rv != 0) {
        return rv;
    }
    worker->serves = (enum worker_serves)serves;
    worker->standing = (enum worker_standing)standing;
    worker->standing_since = values.standing_since;
    worker->drain_until = values.drain_until;
    memcpy(worker->incarnation, incarnation.data, incarnation.size);
    worker->lease = values.lease;
    worker->renewed_index = values.renewed_index;
    worker->renewed_clock = values.renewed_clock;
    worker->member = values.member;
    worker->term_ms = values.term_ms;
    worker->capacity = values.capacity;
    worker->sandboxes_max = values.sandboxes_max;
    load->workers[load->worker_count] = worker;
    load->worker_count++;
    return extras_take(load->machine, extras, worker_extras, worker);
}

/* Returns the worker with this number, which must have a lease to be an
 * owner. */
static struct worker *take_owner(struct snapshot_load *load,
                                 struct fields *fields)
{
    uint32_t number = take_u32(fields);
    struct worker *worker;

    if (fields->rv != 0 || number == 0) {
        return NULL;
    }
    if (number > load->worker_count || load->workers[number - 1]->lease == 0) {
        fields->rv = ERR_MALFORMED;
        return NULL;
    }
    worker = load->workers[number - 1];
    return worker;
}

static bool sandbox_is_valid(const struct snapshot_load *load,
                             const struct sandbox *sandbox)
{
    return sandbox->created_epoch > 0 &&
           sandbox->created_epoch <= sandbox->epoch &&
           sandbox->epoch <= last_epoch(load) &&
           sandbox->status <=
               (has_version_3(load) ? SANDBOX_SLEEPING : SANDBOX_FAILED) &&
           (sandbox->worker != NULL) ==
               registry_status_has_owner(sandbox->status) &&
           (sandbox->pid.size > 0) == (sandbox->status == SANDBOX_RUNNING) &&
           (sandbox->ring_order == 0) ==
               registry_status_is_idle(sandbox->status) &&
           !(sandbox->is_restoring &&
             registry_status_is_idle(sandbox->status)) &&
           (sandbox->failures <= COMMAND_START_FAILURES_MAX ||
            has_version_2(load)) &&
           sandbox->priority <= REGISTRY_PRIORITY_MAX &&
           registry_replicas_are_valid(sandbox->replicas,
                                       sandbox->replica_count);
}

/* Continues the move of a sandbox to another worker. `target`: see
 * snapshot_record.h. */
static int load_relocation(struct snapshot_load *load,
                           const struct sandbox *values, struct worker *target)
{
    struct registry *registry = &load->machine->registry;
    struct sandbox *sandbox;
    int rv;

    if (values->worker == NULL || values->worker == target ||
        (values->falls_asleep && target != NULL) ||
        values->status == SANDBOX_STOPPING ||
        (target != NULL &&
         (values->need.cpu > UINT32_MAX - target->awaited.cpu ||
          values->need.memory > UINT32_MAX - target->awaited.memory))) {
        return ERR_MALFORMED;
    }
    sandbox = registry_sandbox(registry, values->id);
    rv = blame_bytes(registry_relocate(registry, sandbox, target));
    if (rv == 0) {
        sandbox->falls_asleep = values->falls_asleep;
    }
    return rv;
}

static int load_sandbox(struct snapshot_load *load, struct fields *fields)
{
    uint64_t replicas[REGISTRY_REPLICAS_MAX] = {0};
    struct loaded_set replica_set = {0};
    struct worker *target = NULL;
    bool is_moving = false;
    struct bytes extras;
    uint8_t past;
    int rv;
    struct sandbox values = {
        .id = take_block(fields, 1, REGISTRY_ID_SIZE_MAX),
    };

    values.spec = take_block(fields, 0, REGISTRY_SPEC_SIZE_MAX);
    values.options = take_block(fields, 0, REGISTRY_OPTIONS_SIZE_MAX);
    values.pid = take_block(fields, 0, REGISTRY_PID_SIZE_MAX);
    values.reason = take_block(fields, 0, REGISTRY_REASON_SIZE_MAX);
    values.worker = take_owner(load, fields);
    values.created_epoch = take_u64(fields);
    values.epoch = take_u64(fields);
    values.ring_order = take_u64(fields);
    values.need.cpu = take_u32(fields);
    values.need.memory = take_u32(fields);
    values.status = (enum sandbox_status)take_u8(fields);
    values.failures = take_u8(fields);
    values.priority = take_u8(fields);
    values.replica_count = take_u8(fields);
    if (values.replica_count > REGISTRY_REPLICAS_MAX) {
        return ERR_MALFORMED;
    }
    for (size_t i = 0; i < values.replica_count; i++) {
        replicas[i] = take_u64(fields);
    }
    values.replicas = replicas;
    values.is_restoring = take_u8(fields) != 0;
    past = has_version_2(load) ? take_u8(fields) : 0;
    values.has_run = (past & SNAPSHOT_HAS_RUN) != 0;
    values.never_ran = (past & SNAPSHOT_NEVER_RAN) != 0;
    values.is_pinned = (past & SNAPSHOT_PINNED) != 0;
    values.has_changed = (past & SNAPSHOT_CHANGED) != 0;
    values.falls_asleep = (past & SNAPSHOT_FALLS_ASLEEP) != 0;
    if (has_version_3(load)) {
        take_replica_set(fields, values.created_epoch, last_epoch(load),
                         &replica_set);
        values.replica_set = replica_set.number;
        is_moving = take_u8(fields) != 0;
        target = take_owner(load, fields);
    }
    extras = take_extras(load, fields);
    load->restoring_count += values.is_restoring;
    if (!fields_end(fields) || !sandbox_is_valid(load, &values) ||
        (values.falls_asleep && !is_moving)) {
        return ERR_MALFORMED;
    }
    rv = blame_bytes(
        registry_restore_sandbox(&load->machine->registry, &values));
    if (rv == 0 && is_moving) {
        rv = load_relocation(load, &values, target);
    }
    if (rv == 0 && extras.size > 0) {
        rv = extras_take(load->machine, extras, sandbox_extras,
                         registry_sandbox(&load->machine->registry, values.id));
    }
    return rv == 0 ? load_next_set(&load->machine->registry, values.id,
                                   &replica_set)
                   : rv;
}

static int load_name(struct snapshot_load *load, struct fields *fields)
{
    struct registered_name values = {
        .name = take_block(fields, 1, REGISTRY_NAME_SIZE_MAX),
    };

    values.pid = take_block(fields, 1, REGISTRY_PID_SIZE_MAX);
    values.meta = take_block(fields, 0, REGISTRY_META_SIZE_MAX);
    values.worker = take_owner(load, fields);
    values.epoch = take_u64(fields);
    values.ring_order = take_u64(fields);
    if (!fields_end(fields) || values.worker == NULL || values.epoch == 0 ||
        values.epoch > last_epoch(load) || values.ring_order == 0) {
        return ERR_MALFORMED;
    }
    return blame_bytes(
        registry_restore_name(&load->machine->registry, &values));
}

/* Checks that all announced records were there. */
static int load_end(struct snapshot_load *load, struct fields *fields)
{
    const struct command_machine *machine = load->machine;
    const struct registry *registry = &machine->registry;
    uint64_t record_count = take_u64(fields);
    int rv;

    if (!fields_end(fields) || record_count != load->record_count ||
        (has_version_2(load) && machine->version < COMMAND_VERSION_2) ||
        machine->raised_epoch > last_epoch(load) ||
        machine->burnt_index > last_epoch(load) ||
        machine->directory.index > last_epoch(load) ||
        machine->directory.count != load->member_total ||
        load->worker_count != load->worker_total ||
        registry->sandboxes.count != load->sandbox_total ||
        registry->names.count != load->name_total ||
        !merge_sources_are_whole(&machine->sources) ||
        !config_store_is_valid(&machine->config, last_epoch(load)) ||
        !snapshot_load_has_copies(load)) {
        return ERR_MALFORMED;
    }
    rv = enforced_read(&load->machine->enforced);
    load->is_whole = rv == 0;
    return rv;
}

static int load_record(struct snapshot_load *load, struct bytes record)
{
    struct fields fields = {.cursor = cursor_of(record)};
    uint8_t kind = take_u8(&fields);
    int rv = ERR_MALFORMED;

    /* Only the first record is a header, and nothing follows the end. */
    if ((kind == SNAPSHOT_HEADER) != (load->record_count == 0) ||
        load->is_whole || record.size > SNAPSHOT_RECORD_SIZE_MAX) {
        return ERR_MALFORMED;
    }
    if (kind == SNAPSHOT_HEADER) {
        rv = load_header(load, &fields);
    } else if (kind == SNAPSHOT_VERSION) {
        rv = load_version(load, &fields);
    } else if (kind == SNAPSHOT_RECOVERY) {
        rv = load_recovery(load, &fields);
    } else if (kind == SNAPSHOT_MEMBER) {
        rv = load_member(load, &fields);
    } else if (kind == SNAPSHOT_WORKER) {
        rv = load_worker(load, &fields);
    } else if (kind == SNAPSHOT_SANDBOX) {
        rv = load_sandbox(load, &fields);
    } else if (kind == SNAPSHOT_NAME) {
        rv = load_name(load, &fields);
    } else if (kind == SNAPSHOT_COPY) {
        rv = snapshot_load_add_copy(load, &fields);
    } else if (kind >= SNAPSHOT_SOURCE && kind <= SNAPSHOT_MERGE &&
               load->version >= SNAPSHOT_STATE_VERSION_3) {
        rv = merges_take_record(load->machine, (enum snapshot_record)kind,
                                &fields);
    } else if (kind == SNAPSHOT_PAUSE &&
               load->version >= SNAPSHOT_STATE_VERSION_3) {
        rv = load_pause(load, &fields);
    } else if (kind == SNAPSHOT_EXTRAS &&
               load->version >= SNAPSHOT_STATE_VERSION_4) {
        rv = extras_take(load->machine, take_extras(load, &fields),
                         machine_extras, load->machine);
    } else if ((kind == SNAPSHOT_CONFIG_ITEMS ||
                kind == SNAPSHOT_CONFIG_CHANGE) &&
               load->version >= SNAPSHOT_STATE_VERSION_4) {
        rv = config_take_record(&load->machine->config,
                                (enum snapshot_record)kind, &fields);
    } else if (kind == SNAPSHOT_POLICIES) {
        rv = load_policies(load, &fields);
    } else if (kind == SNAPSHOT_SESSION) {
        rv = sessions_take_session(&load->machine->sessions, &fields.cursor,
                                   last_epoch(load));
    } else if (kind == SNAPSHOT_OUTCOMES) {
        rv = sessions_take_outcomes(&load->machine->sessions, &fields.cursor);
    } else if (kind == SNAPSHOT_END) {
        rv = load_end(load, &fields);
    }
    load->record_count++;
    return rv;
}

void snapshot_load_begin(struct snapshot_load *load,
                         struct command_machine *machine, uint64_t seed)
{
    *load = (struct snapshot_load){.machine = machine};
    buf_init(&load->record, SNAPSHOT_RECORD_SIZE_MAX + 4);
    command_machine_init(machine, seed, NULL, NULL);
}

/* Returns the size of the record with this beginning, as far as known. */
static size_t record_size(const struct buf *record)
{
    struct cursor head = cursor_of(buf_bytes(record));
    uint32_t size;

    return cursor_u32(&head, &size) == 0 ? 4 + (size_t)size : 4;
}

/* Continues a record that arrives in pieces. */
static int gather(struct snapshot_load *load, struct cursor *cursor)
{
    struct buf *record = &load->record;
    struct bytes piece;
    int rv;

    rv = cursor_take(
        cursor,
        size_min(record_size(record) - record->size, cursor_left(cursor)),
        &piece);
    ensure(rv == 0);
    buf_put_bytes(record, piece);
    if (record->size >= 4 &&
        record_size(record) > SNAPSHOT_RECORD_SIZE_MAX + 4) {
        return ERR_MALFORMED;
    }
    rv = buf_error(record);
    if (rv == 0 && record->size >= 4 && record->size == record_size(record)) {
        rv = load_record(load, bytes_of(record->data + 4, record->size - 4));
        buf_clear(record);
    }
    return rv;
}

int snapshot_load_feed(struct snapshot_load *load, struct bytes bytes)
{
    struct cursor cursor = cursor_of(bytes);
    struct bytes record;
    int rv = 0;

    while (rv == 0 && cursor_left(&cursor) > 0) {
        if (load->record.size == 0 && cursor_block(&cursor, &record) == 0) {
            rv = load_record(load, record);
        } else {
            rv = gather(load, &cursor);
        }
    }
    return rv;
}

int snapshot_load_finish(struct snapshot_load *load)
{
    if (!load->is_whole || load->record.size > 0) {
        return ERR_TRUNCATED;
    }
    return registry_join_rings(&load->machine->registry);
}

void snapshot_load_close(struct snapshot_load *load)
{
    buf_close(&load->record);
    mem_free((void *)load->workers);
    load->workers = NULL;
}
