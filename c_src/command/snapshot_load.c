/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_load.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"
#include "command/evicted_record.h"
#include "command/merges_record.h"
#include "command/sessions_record.h"
#include "command/snapshot_extras.h"
#include "command/snapshot_load_copies.h"
#include "command/snapshot_load_replicas.h"
#include "command/snapshot_record.h"
#include "registry/conflict_copies.h"
#include "registry/lists.h"
#include "registry/options.h"
#include "registry/relocations.h"
#include "registry/tables.h"

/* Returns the greatest epoch that the snapshot may have. */
static uint64_t last_epoch(const struct snapshot_load *load)
{
    return command_epoch(load->machine, load->machine->applied_index);
}

/* Reserves room for all records at once, so that the tables don't grow step by
 * step. */
static int make_room(struct snapshot_load *load)
{
    struct registry *registry = &load->machine->registry;
    int rv = map_reserve(&registry->sandboxes, load->sandbox_total);

    return rv == 0 ? map_reserve(&registry->names, load->name_total) : rv;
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
    machine->registry.list_order_last = take_u64(fields);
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
    return load->version >= SNAPSHOT_STATE_VERSION_4 ? take_rest(fields)
                                                     : bytes_of(NULL, 0);
}

static int load_version(struct snapshot_load *load, struct fields *fields)
{
    struct command_machine *machine = load->machine;

    fields_take(fields, snapshot_version_fields, machine);
    if (!fields_end(fields) || !has_version_2(load) ||
        load->record_count != 1 || machine->version < load->version) {
        return ERR_MALFORMED;
    }
    return machine->version > command_version_known() ? ERR_UNSUPPORTED : 0;
}

/* Reads a recovery. It comes before all epochs, which are checked against
 * it. */
static int load_recovery(struct snapshot_load *load, struct fields *fields)
{
    struct command_machine *machine = load->machine;

    fields_take(fields, snapshot_recovery_fields, machine);
    if (!fields_end(fields) ||
        load->record_count != (has_version_2(load) ? 2 : 1) ||
        machine->applied_index > COMMAND_EPOCH_MAX - machine->epoch_base ||
        machine->held_epoch > last_epoch(load)) {
        return ERR_MALFORMED;
    }
    return 0;
}

static int load_pause(struct snapshot_load *load, struct fields *fields)
{
    fields_take(fields, snapshot_pause_fields, load->machine);
    return fields_end(fields) ? 0 : ERR_MALFORMED;
}

static int load_config_change(struct config_store *store, struct fields *fields)
{
    struct config_change change = {0};

    fields_take(fields, snapshot_config_change_fields, &change);
    if (!fields_end(fields) || store->change_count == CONFIG_HISTORY_MAX) {
        return ERR_MALFORMED;
    }
    buf_init(&change.undo, CONFIG_PATCH_SIZE_MAX);
    store->changes[store->change_count++] = change;
    store->revision = change.revision;
    return 0;
}

/* Reads a piece of a table of the cluster, or of the configuration's last
 * change. */
static int load_piece(struct snapshot_load *load, uint8_t kind,
                      struct fields *fields)
{
    struct config_store *config = &load->machine->config;
    struct bytes piece = take_block(fields, 1, SNAPSHOT_RECORD_SIZE_MAX);
    struct buf *whole = NULL;

    for (size_t i = 0; kind != 0 && i < cluster_table_count; i++) {
        if (kind == cluster_tables[i].snapshot_record &&
            load->machine->version >= cluster_tables[i].since) {
            whole = &load->tables[i];
        }
    }
    if (kind == SNAPSHOT_CONFIG_ITEMS && config->change_count > 0) {
        whole = &config->changes[config->change_count - 1].undo;
    }
    if (whole == NULL || !fields_end(fields)) {
        return ERR_MALFORMED;
    }
    buf_put_bytes(whole, piece);
    return buf_error(whole);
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
    struct worker *worker;
    struct bytes extras;
    int rv;

    if (fields->rv != 0 || load->worker_count == load->worker_total ||
        registry_worker(registry, name) != NULL) {
        return ERR_MALFORMED;
    }
    rv = registry_add_worker(registry, name, &worker);
    if (rv != 0) {
        return rv;
    }
    load->workers[load->worker_count++] = worker;
    fields_take(fields, snapshot_worker_fields, worker);
    if (has_version_2(load)) {
        rv = registry_put_process(
            worker, take_block(fields, 0, REGISTRY_PROCESS_SIZE_MAX));
        worker->serves = (enum worker_serves)take_u8(fields);
    }
    if (rv == 0 && has_version_3(load)) {
        worker->standing = (enum worker_standing)take_u8(fields);
        worker->standing_since = take_u64(fields);
        worker->drain_until = take_u64(fields);
        rv = registry_put_labels(
            worker, take_block(fields, 0, REGISTRY_LABELS_SIZE_MAX));
    }
    extras = take_extras(load, fields);
    if (rv == 0 && (!fields_end(fields) || worker->serves > SERVES_NONE ||
                    worker->standing > WORKER_DRAINING ||
                    worker->standing_since > last_epoch(load) ||
                    worker->lease > worker->renewed_index ||
                    worker->renewed_index > last_epoch(load))) {
        return ERR_MALFORMED;
    }
    return rv != 0 ? rv
                   : extras_take(load->machine, extras, worker_extras, worker);
}

/* Returns the worker with this number, which must have a lease to be an
 * owner. */
static struct worker *take_owner(struct snapshot_load *load,
                                 struct fields *fields)
{
    uint32_t number = take_u32(fields);

    if (number == 0 ||
        !fields_require(fields, number <= load->worker_count &&
                                    load->workers[number - 1]->lease != 0)) {
        return NULL;
    }
    return load->workers[number - 1];
}

static bool status_is_valid(const struct snapshot_load *load,
                            const struct sandbox *sandbox)
{
    struct sandbox noted = {.options = sandbox->options};

    options_note_chain(&noted);
    if (noted.is_lock) {
        return load->machine->version >= COMMAND_VERSION_8 &&
               registry_status_is_idle(sandbox->status);
    }
    return sandbox->status <=
           (has_version_3(load) ? SANDBOX_SLEEPING : SANDBOX_FAILED);
}

static bool sandbox_is_valid(const struct snapshot_load *load,
                             const struct sandbox *sandbox)
{
    return sandbox->created_epoch > 0 &&
           sandbox->created_epoch <= sandbox->epoch &&
           sandbox->epoch <= last_epoch(load) &&
           status_is_valid(load, sandbox) &&
           (sandbox->worker != NULL) ==
               registry_status_has_owner(sandbox->status) &&
           (sandbox->pid.size > 0) == (sandbox->status == SANDBOX_RUNNING) &&
           (sandbox->list_order == 0) ==
               registry_status_is_idle(sandbox->status) &&
           !(sandbox->is_restoring && sandbox->status != SANDBOX_LOCKED &&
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
    rv = registry_relocate(registry, sandbox, target);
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
    values.list_order = take_u64(fields);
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
    rv = registry_restore_sandbox(&load->machine->registry, &values);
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
    values.list_order = take_u64(fields);
    if (!fields_end(fields) || values.worker == NULL || values.epoch == 0 ||
        values.epoch > last_epoch(load) || values.list_order == 0) {
        return ERR_MALFORMED;
    }
    return registry_restore_name(&load->machine->registry, &values);
}

/* Checks that all announced records were there. */
static int load_end(struct snapshot_load *load, struct fields *fields)
{
    const struct command_machine *machine = load->machine;
    const struct registry *registry = &machine->registry;
    uint64_t record_count = take_u64(fields);

    for (size_t i = 0; i < cluster_table_count; i++) {
        struct bytes whole = buf_bytes(&load->tables[i]);
        int rv =
            whole.size == 0 ? 0 : cluster_tables[i].load(load->machine, whole);

        if (rv != 0) {
            return rv;
        }
    }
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
    load->is_whole = true;
    return 0;
}

static int load_record(struct snapshot_load *load, struct bytes record)
{
    struct fields fields = fields_of(record);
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
    } else if (kind == SNAPSHOT_CONFIG_CHANGE &&
               load->version >= SNAPSHOT_STATE_VERSION_4) {
        rv = load_config_change(&load->machine->config, &fields);
    } else if (kind == SNAPSHOT_EVICTED) {
        rv = evicted_take_record(&load->machine->registry, &fields);
    } else if (kind == SNAPSHOT_SESSION) {
        rv = sessions_take_session(&load->machine->sessions, &fields,
                                   last_epoch(load));
    } else if (kind == SNAPSHOT_OUTCOMES) {
        rv = sessions_take_outcomes(&load->machine->sessions, &fields);
    } else if (kind == SNAPSHOT_END) {
        rv = load_end(load, &fields);
    } else if (load->version >= SNAPSHOT_STATE_VERSION_4) {
        rv = load_piece(load, kind, &fields);
    }
    load->record_count++;
    /* What the tables refuse is an error of the snapshot. */
    return rv == ERR_EXISTS || rv == ERR_LIMIT ? ERR_MALFORMED : rv;
}

void snapshot_load_begin(struct snapshot_load *load,
                         struct command_machine *machine, uint64_t seed)
{
    *load = (struct snapshot_load){.machine = machine};
    buf_init(&load->record, SNAPSHOT_RECORD_SIZE_MAX + 4);
    for (size_t i = 0; i < cluster_table_count; i++) {
        buf_init(&load->tables[i], cluster_tables[i].size_max);
    }
    command_machine_init(machine, seed, NULL, NULL);
}

/* Returns the size of the record with this beginning, as far as known. */
static size_t record_size(const struct buf *record)
{
    return record->size < 4 ? 4 : 4 + (size_t)big_endian_get(record->data, 4);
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
    return registry_join_lists(&load->machine->registry);
}

void snapshot_load_close(struct snapshot_load *load)
{
    buf_close(&load->record);
    for (size_t i = 0; i < cluster_table_count; i++) {
        buf_close(&load->tables[i]);
    }
    mem_free((void *)load->workers);
    load->workers = NULL;
}
