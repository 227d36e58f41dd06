/* SPDX-License-Identifier: Apache-2.0
 * Restores a sandbox or a conflict copy, on the leader. `import` creates its
 * record. `import_state` or `import_bytes` writes its state to the replicas,
 * and then releases the sandbox (command/command_backups.c). They are two calls
 * because the largest record and the largest state exceed one frame. */
#include "api/results.h"
#include "base/err.h"
#include "command/backup_record.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "node/backups/internal.h"
#include "node/eviction/eviction.h"
#include "node/postgres/postgres.h"
#include "node/sandboxes/sandboxes.h"
#include "registry/locks.h"
#include "registry/lost_states.h"

/* Members pass the terms of a record on to other nodes. */
static bool is_term(struct node *node, struct bytes raw, bool may_be_empty)
{
    return raw.size == 0 ? may_be_empty
                         : backup_is_term(raw, rng_next(&node->rng));
}

bool import_decode(struct node *node, struct bytes bytes, bool is_brief,
                   struct backup_record *record)
{
    bool is_valid = backup_record_decode(bytes, record) == 0;

    if (is_valid && record->kind == BACKUP_COPY) {
        is_valid = is_term(node, record->copy.about, false) &&
                   is_term(node, record->copy.outcome, true);
    } else if (is_valid) {
        is_valid = is_term(node, record->sandbox.spec, is_brief) &&
                   is_term(node, record->sandbox.options, is_brief) &&
                   is_term(node, record->sandbox.reason, true);
    }
    return is_valid;
}

/* False: the request has failed. */
static bool take_record(struct node *node, struct request *request,
                        struct backup_record *record)
{
    bool is_valid =
        import_decode(node, request->api.backup.record,
                      request->api.type != API_BACKUP_IMPORT, record);

    if (!is_valid) {
        request_badarg(node, request, "record");
    }
    return is_valid;
}

/* --- Records -------------------------------------------------------------- */

/* Answers {ok, Birth}; of a copy, its number. */
static void created(struct node *node, struct request *request,
                    const struct command_result *result)
{
    if (result->rv == ERR_BADARG) {
        request_badarg(node, request, "record");
    } else if (result->rv != 0) {
        request_fail(node, request, result->rv);
    } else {
        results_put_ok_tuple(result_begin(node), 2);
        etf_put_u64(&node->result.term, result->epoch);
        request_finish(node, request);
    }
}

void import_choose_replicas(const struct node *node,
                            const struct api_request *api,
                            const struct backup_record *record,
                            struct command *command)
{
    struct api_request asked = *api;

    asked.id = record->id;
    if (record->kind == BACKUP_SANDBOX) {
        asked.rf = registry_wanted_replicas(record->sandbox.options);
        asked.options = record->sandbox.options;
    }
    command->replica_count =
        (uint8_t)sandboxes_choose_replicas(node, &asked, command->replicas);
}

/* RESTORE would refuse a held lock too, but then the new copy would stay. */
static bool refuses_copy(struct node *node, struct request *request,
                         const struct backup_record *record)
{
    const struct lock *lock =
        registry_lock(&node->machine.registry, record->id);

    if (record->kind != BACKUP_COPY || record->created_epoch != 0 ||
        lock == NULL || !lock_is_held(lock->sandbox)) {
        return false;
    }
    results_put_locked(result_begin(node), lock->sandbox);
    request_finish(node, request);
    return true;
}

/* A copy without a number is a new copy for a sandbox that exists. */
static void import(struct node *node, struct request *request)
{
    struct command command = {.type = COMMAND_IMPORT};
    struct backup_record record;

    if (!take_record(node, request, &record) ||
        refuses_copy(node, request, &record)) {
        return;
    }
    /* One sandbox would end the hold, and all others would start empty. */
    if (postgres_is_held(node)) {
        request_refuse(node, request, "held");
        return;
    }
    if (eviction_is_behind(node)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    if (record.kind == BACKUP_SANDBOX &&
        lost_state_is_placeholder(
            registry_sandbox(&node->machine.registry, record.id))) {
        consensus_submit(
            node, &(struct command){.type = COMMAND_STOP, .id = record.id});
    }
    if (record.kind == BACKUP_COPY && record.created_epoch == 0) {
        command.type = COMMAND_KEEP;
        command.epoch = record.copy.epoch;
        command.copy = (struct command_copy){.time_s = sys_wall_s(),
                                             .size = record.copy.size,
                                             .about = record.copy.about};
    } else {
        command.backup.run = request->api.backup.run;
        command.backup.record = request->api.backup.record;
    }
    command.id = record.id;
    request->api.id = record.id;
    import_choose_replicas(node, &request->api, &record, &command);
    request_propose(node, request, &command, created);
}

/* --- States --------------------------------------------------------------- */

static void release(struct node *node, struct request *request,
                    const struct backup_record *record)
{
    const struct command command = {
        .type = COMMAND_IMPORTED,
        .id = record->id,
        .backup = {.run = request->api.backup.run,
                   .record = request->api.backup.record}};

    request->api.id = record->id;
    if (record->kind == BACKUP_COPY) {
        request_acknowledge(node, request, &(struct command_result){.rv = 0});
    } else {
        request_propose(node, request, &command, request_acknowledge);
    }
}

void import_note_saved(struct node *node, const struct backup_record *record)
{
    if (record->kind == BACKUP_SANDBOX) {
        consensus_submit(node,
                         &(struct command){.type = COMMAND_SAVED,
                                           .id = record->id,
                                           .epoch = record->created_epoch});
    }
}

static void written(struct node *node, struct request *request,
                    const struct state_completion *done)
{
    struct backup_record record;

    if (done->rv != 0) {
        /* If the sandbox is gone or released, the next attempt finds that. */
        request_fail(node, request,
                     done->rv == ERR_STALE_EPOCH ? ERR_BUSY : done->rv);
    } else if (take_record(node, request, &record)) {
        node->backups->imported++;
        import_note_saved(node, &record);
        release(node, request, &record);
    }
}

/* Returns whether the state of this record is still to be written. */
static bool lacks_state(const struct node *node,
                        const struct backup_record *record)
{
    return record->kind == BACKUP_COPY ||
           backup_is_importing(
               registry_sandbox(&node->machine.registry, record->id));
}

/* Each creation epoch gets one write, so a repetition has the same version. */
bool import_address_write(const struct node *node, struct bytes key,
                          uint64_t created_epoch, struct state_request *write)
{
    write->type = STATE_WRITE;
    write->epoch = created_epoch;
    write->seq = 1;
    return states_find(node, key, write) &&
           write->created_epoch == created_epoch;
}

static void write_state(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct state_request write = {.value = api->type == API_BACKUP_IMPORT_STATE
                                               ? api->state
                                               : api->backup.bytes,
                                  .blob = request->blob,
                                  .has_crc = request->has_crc,
                                  .crc = request->crc,
                                  .deadline_ms = request->deadline.key,
                                  .user = request->number};
    uint8_t copy_key[REGISTRY_COPY_KEY_SIZE];
    struct backup_record record;
    enum etf_type type;
    int rv;

    if (!take_record(node, request, &record)) {
        return;
    }
    /* Terms must come as terms, so that they are validated. */
    if (etf_type_of(api->backup.bytes, &type) == 0) {
        request_badarg(node, request, "bytes");
        return;
    }
    registry_copy_key(record.created_epoch, copy_key);
    if (!import_address_write(node,
                              record.kind == BACKUP_COPY
                                  ? bytes_of(copy_key, sizeof(copy_key))
                                  : record.id,
                              record.created_epoch, &write)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if (write.value.size == 0 || !lacks_state(node, &record)) {
        release(node, request, &record);
        return;
    }
    rv = states_start(node, &write);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

/* A new leader may not have applied the IMPORT yet. */
static void lead_write(struct node *node, struct request *request)
{
    if (consensus_is_caught_up(node)) {
        write_state(node, request);
    } else {
        request_read(node, request);
    }
}

const struct handler backups_import_handlers[] = {
    {.type = API_BACKUP_IMPORT, .repeat = HANDLER_AGAIN, .lead = import},
    {.type = API_BACKUP_IMPORT_STATE,
     .repeat = HANDLER_AGAIN,
     .lead = lead_write,
     .at_read = write_state,
     .stored = written},
    {.type = API_BACKUP_IMPORT_BYTES,
     .repeat = HANDLER_AGAIN,
     .lead = lead_write,
     .at_read = write_state,
     .stored = written},
    {0},
};
