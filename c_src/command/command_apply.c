/* SPDX-License-Identifier: Apache-2.0
 * Creates and closes the state machine, and dispatches its commands. Each row
 * of command_table.h names a function apply_NAME(), which is in the file for
 * its subject, such as command_leases.c. command_repeat.c recognizes commands
 * that were already applied. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/conflict_copies.h"

#ifdef RAFT_MUTATIONS
enum command_mutation command_mutation;
#endif

void command_machine_init(struct command_machine *machine, uint64_t seed,
                          command_event_cb *event_cb, void *event_arg)
{
    *machine = (struct command_machine){.version = COMMAND_VERSION_FIRST,
                                        .event_cb = event_cb,
                                        .event_arg = event_arg};
    registry_init(&machine->registry, seed);
    config_store_init(&machine->config);
    enforced_init(&machine->enforced);
}

void command_machine_close(struct command_machine *machine)
{
    if (machine != NULL) {
        registry_close(&machine->registry);
        revocations_close(&machine->revocations);
        sessions_close(&machine->sessions);
        config_store_close(&machine->config);
        enforced_close(&machine->enforced);
        merge_sources_close(&machine->sources);
    }
}

void command_machine_move(struct command_machine *to,
                          struct command_machine *from,
                          command_event_cb *event_cb, void *event_arg)
{
    *to = *from;
    registry_move(&to->registry, &from->registry);
    to->event_cb = event_cb;
    to->event_arg = event_arg;
    command_machine_init(from, 0, NULL, NULL);
}

static void emit(struct apply *apply, struct command_event *event)
{
    struct command_machine *machine = apply->machine;

    event->index = apply->index;
    if (machine->event_cb != NULL) {
        machine->event_cb(machine->event_arg, event);
    }
}

void apply_emit_worker(struct apply *apply, enum command_event_type type,
                       struct worker *worker)
{
    emit(apply, &(struct command_event){.type = type, .worker = worker});
}

void apply_emit_lease_ended(struct apply *apply, struct worker *worker,
                            uint64_t lease)
{
    emit(apply, &(struct command_event){.type = EVENT_LEASE_ENDED,
                                        .worker = worker,
                                        .lease = lease});
}

void apply_emit_sandbox(struct apply *apply, enum command_event_type type,
                        struct sandbox *sandbox, struct worker *worker)
{
    emit(apply, &(struct command_event){
                    .type = type, .worker = worker, .sandbox = sandbox});
}

void apply_emit_name(struct apply *apply, enum command_event_type type,
                     struct registered_name *name, struct worker *worker)
{
    emit(apply,
         &(struct command_event){.type = type, .worker = worker, .name = name});
}

void apply_emit_key(struct apply *apply, enum command_event_type type,
                    struct bytes key, struct sandbox *evicted)
{
    emit(apply,
         &(struct command_event){.type = type, .key = key, .evicted = evicted});
}

void apply_emit_members(struct apply *apply)
{
    emit(apply, &(struct command_event){.type = EVENT_MEMBERS_CHANGED});
}

void apply_emit_cluster(struct apply *apply, enum command_event_type type,
                        uint64_t cluster)
{
    emit(apply, &(struct command_event){.type = type, .cluster = cluster});
}

void apply_emit_raised(struct apply *apply)
{
    emit(apply, &(struct command_event){.type = EVENT_VERSION_RAISED});
}

void apply_emit_replica_set(struct apply *apply, enum command_event_type type,
                            const uint64_t *left, size_t left_count)
{
    emit(apply, &(struct command_event){.type = type,
                                        .key = apply->command->id,
                                        .left = left,
                                        .left_count = left_count});
}

void apply_emit_returned(struct apply *apply, struct sandbox *sandbox,
                         struct worker *owner)
{
    emit(apply, &(struct command_event){.type = EVENT_UNPLACED,
                                        .worker = owner,
                                        .sandbox = sandbox,
                                        .is_returned = true});
}

void apply_emit_removed(struct apply *apply, struct sandbox *sandbox,
                        struct worker *owner, bool was_never_stored)
{
    emit(apply, &(struct command_event){.type = EVENT_REMOVED,
                                        .worker = owner,
                                        .sandbox = sandbox,
                                        .was_never_stored = was_never_stored});
}

void apply_emit_woken(struct apply *apply, struct sandbox *sandbox)
{
    emit(apply, &(struct command_event){.type = EVENT_UNPLACED,
                                        .sandbox = sandbox,
                                        .is_woken = true});
}

void apply_emit_copy(struct apply *apply, enum command_event_type type,
                     struct copy *copy)
{
    emit(apply, &(struct command_event){.type = type, .copy = copy});
}

void apply_end_grant(struct apply *apply, uint64_t grant)
{
    ensure(grant <= apply->index);
    if (grant == apply->index) {
        apply->machine->burnt_index = apply->index;
    }
}

bool apply_may_grant(const struct apply *apply)
{
    return apply->machine->burnt_index != apply->index &&
           apply->machine->held_epoch == 0;
}

const char *command_name(enum command_type type)
{
#define NAME(name, number, since, function, ...) [COMMAND_##name] = #function,
    static const char *const names[] = {COMMAND_TABLE(NAME)};
#undef NAME

    return names[type];
}

static int dispatch(struct apply *apply)
{
#define FUNCTION(name, number, since, function, ...) \
    [COMMAND_##name] = apply_##function,
    static int (*const functions[])(struct apply *) = {COMMAND_TABLE(FUNCTION)};
#undef FUNCTION

    if (apply->machine->ending != NULL) {
        return apply_rest(apply);
    }
    /* No leader proposes such a command, but all members must treat it
     * alike. */
    if (!apply_has_version(apply, command_since(apply->command->type))) {
        return ERR_UNSUPPORTED;
    }
    if (!apply_is_allowed(apply)) {
        return ERR_BUSY;
    }
    if (apply_may_be_evicted(apply)) {
        return ERR_EVICTED;
    }
    if (apply_misuses_lock(apply)) {
        return ERR_NOT_A_SANDBOX;
    }
    return functions[apply->command->type](apply);
}

/* Adds further information for the proposer to the result. */
static void complete(struct command_result *result)
{
    if (result->sandbox != NULL) {
        result->epoch = result->sandbox->epoch;
    } else if (result->name != NULL) {
        result->epoch = result->name->epoch;
    }
}

static void find_owner(struct command_result *result)
{
    if (result->worker == NULL && result->sandbox != NULL) {
        result->worker = result->sandbox->worker;
    }
    if (result->worker == NULL && result->name != NULL) {
        result->worker = result->name->worker;
    }
}

/* Applies a command once for each request id. A repetition gets the earlier
 * result. */
static int apply_once(struct apply *apply)
{
    struct session *session;
    int rv = 0;

    if (apply_recall(apply, &session)) {
        return 0;
    }
    if (session != NULL) {
        rv = session_reserve(session, apply->command->request.number);
    }
    if (rv == 0) {
        apply->result->rv = dispatch(apply);
        rv = apply->result->rv == ERR_NOMEM || apply->lacks_memory ? ERR_NOMEM
                                                                   : 0;
    }
    if (rv == 0 && command_is_unfinished(apply->machine)) {
        return ERR_BUSY;
    }
    if (rv == 0) {
        complete(apply->result);
    }
    if (rv == 0 && session != NULL) {
        apply_remember(apply);
    }
    return rv;
}

uint64_t command_epoch(const struct command_machine *machine, uint64_t index)
{
    return index + machine->epoch_base;
}

bool command_is_epoch_over(const struct command_machine *machine,
                           struct bytes id, uint64_t epoch)
{
    const struct sandbox *sandbox = registry_sandbox(&machine->registry, id);

    if (sandbox != NULL) {
        return epoch < sandbox->created_epoch;
    }
    /* The key of a conflict copy, whose number is not an epoch. */
    if (registry_id_is_reserved(id)) {
        return false;
    }
    /* A grant in the last entry, or a later one, is not known to have ended. */
    return epoch < command_epoch(machine, machine->applied_index);
}

int command_apply_some(struct command_machine *machine, uint64_t index,
                       const struct command *command, uint32_t *work,
                       struct command_result *ret_result)
{
    uint64_t epoch = command_epoch(machine, index);
    struct command_result result = {.index = epoch};
    struct apply apply = {.machine = machine,
                          .index = epoch,
                          .command = command,
                          .result = &result};
    int rv;

    apply.work = work;
    ensure(index > 0);
    ensure(index >= machine->applied_index);
    rv = apply_once(&apply);
    if (rv != 0) {
        return rv;
    }
    machine->applied_index = index;
    find_owner(&result);
    *ret_result = result;
    return 0;
}

int command_apply(struct command_machine *machine, uint64_t index,
                  const struct command *command,
                  struct command_result *ret_result)
{
    uint32_t work = COMMAND_WORK_ALL;

    return command_apply_some(machine, index, command, &work, ret_result);
}

bool command_recall(struct command_machine *machine,
                    const struct command *command,
                    struct command_result *ret_result)
{
    uint64_t epoch = command_epoch(machine, machine->applied_index);
    struct command_result result = {.index = epoch};
    struct apply apply = {.machine = machine,
                          .index = epoch,
                          .command = command,
                          .result = &result};
    struct session *session;

    if (!apply_recall(&apply, &session)) {
        return false;
    }
    find_owner(&result);
    *ret_result = result;
    return true;
}
