/* SPDX-License-Identifier: Apache-2.0
 * The commands of a merge (registry/merges.h). The target's log answers each
 * attempt once, yes or no. After a yes all sandboxes of the source belong to
 * the target, so the source must have stopped them before it asks: DEPART
 * requires that no worker has a lease, and the source asks only after DEPART.
 *
 * Epochs of two clusters can't be compared. ADMIT raises the target's epochs
 * above all of the source, and every sandbox of the source restarts with a new
 * epoch, even if the target has the same id. So systems that check epochs
 * accept the new owners, and refuse all earlier owners. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "base/mem.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "registry/lost_states.h"
#include "registry/options.h"
#include "registry/replica_sets.h"

/* --- The target -------------------------------------------------------------
 */

static void drop_sandbox(struct apply *apply, struct merge_source *source,
                         struct merge_sandbox *sandbox)
{
    merge_sources_take(&apply->machine->sources, source, sandbox);
    apply_emit_copy(apply, EVENT_COPY_DROPPED, &sandbox->copy);
    mem_free(sandbox);
}

static void refuse(struct apply *apply, struct merge_source *source)
{
    while (!list_is_empty(&source->sandboxes)) {
        drop_sandbox(
            apply, source,
            LIST_ENTRY(source->sandboxes.next, struct merge_sandbox, link));
    }
    source->answer = SOURCE_REFUSED;
    apply_emit_cluster(apply, EVENT_SOURCE_REFUSED, source->cluster);
}

static size_t count_of(const struct apply *apply, enum merge_answer answer)
{
    const struct merge_sources *sources = &apply->machine->sources;
    size_t count = 0;

    for (uint32_t i = 0; i < sources->count; i++) {
        count += sources->items[i]->answer == answer;
    }
    return count;
}

int apply_receive(struct apply *apply)
{
    const struct command *command = apply->command;
    struct merge_sources *sources = &apply->machine->sources;
    struct merge_source *source =
        merge_sources_find(sources, command->merge.cluster);

    if (source != NULL && (source->answer == SOURCE_ADMITTED ||
                           command->merge.attempt < source->attempt)) {
        return ERR_CLOSED;
    }
    if ((source == NULL || source->answer != SOURCE_OPEN) &&
        count_of(apply, SOURCE_OPEN) == MERGE_OPEN_MAX) {
        return ERR_LIMIT;
    }
    if (source == NULL) {
        return merge_sources_add(sources, command->merge.cluster,
                                 command->merge.attempt, &source);
    }
    if (command->merge.attempt > source->attempt ||
        (COMMAND_IS_MUTATED(ATTEMPT_AGAIN) &&
         source->answer == SOURCE_REFUSED)) {
        if (source->answer == SOURCE_OPEN) {
            refuse(apply, source);
        }
        source->attempt = command->merge.attempt;
        source->answer = SOURCE_OPEN;
    }
    return source->answer == SOURCE_OPEN ? 0 : ERR_CLOSED;
}

/* Returns the source of the command if this attempt has no answer yet. */
static struct merge_source *open_source(const struct apply *apply)
{
    struct merge_source *source = merge_sources_find(
        &apply->machine->sources, apply->command->merge.cluster);

    return source != NULL && source->answer == SOURCE_OPEN &&
                   source->attempt == apply->command->merge.attempt
               ? source
               : NULL;
}

int apply_bring(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct merge_source *source = open_source(apply);
    struct merge_sandbox *before;
    struct merge_sandbox values = {
        .copy = {.number = apply_next_copy(apply),
                 .epoch = command->epoch,
                 .time_s = command->merge.time_s,
                 .size = command->merge.size,
                 .how = COPY_TAKE,
                 .kind = COPY_MOVES,
                 .replica_count = command->replica_count,
                 .id = command->id,
                 .about = command->merge.about},
        .spec = command->merge.spec,
        .options = command->merge.options,
        .need = command->merge.need,
        .priority = command->merge.priority,
        .has_run = command->merge.has_run != 0};
    int rv;

    if (source == NULL) {
        return ERR_CLOSED;
    }
    if (!apply_knows_options(apply, values.options)) {
        return ERR_UNSUPPORTED;
    }
    memcpy(values.copy.replicas, command->replicas,
           command->replica_count * sizeof(values.copy.replicas[0]));
    before = merge_source_sandbox(source, command->id);
    if (before != NULL) {
        drop_sandbox(apply, source, before);
    }
    if (!apply_has_version(apply, COMMAND_VERSION_4) &&
        apply->machine->sources.size + values.spec.size + values.options.size >
            MERGE_SIZE_MAX_3) {
        return ERR_LIMIT;
    }
    rv = merge_sources_receive(&apply->machine->sources, source, &values);
    if (rv == 0) {
        registry->copy_number_last = values.copy.number;
        apply->result->epoch = values.copy.number;
    }
    return rv;
}

int apply_raise_epochs(struct apply *apply, uint64_t past)
{
    struct command_machine *machine = apply->machine;
    uint64_t missing = past < apply->index || COMMAND_IS_MUTATED(EPOCHS_STAY)
                           ? 0
                           : past - apply->index + 1;

    if (past > COMMAND_EPOCH_MAX ||
        missing > COMMAND_EPOCH_MAX - apply->index) {
        return ERR_LIMIT;
    }
    machine->epoch_base += missing;
    apply->index += missing;
    apply->result->index = apply->index;
    return 0;
}

static int add_sandbox(struct apply *apply,
                       const struct merge_sandbox *received,
                       struct sandbox **ret_sandbox)
{
    const struct sandbox values = {.id = received->copy.id,
                                   .spec = received->spec,
                                   .options = received->options,
                                   .created_epoch = apply->index,
                                   .epoch = apply->index,
                                   .need = received->need,
                                   .priority = received->priority,
                                   .has_run = received->has_run,
                                   .replica_count =
                                       received->copy.replica_count,
                                   .replicas = received->copy.replicas};

    return apply_add_sandbox(apply, &values, NULL, ret_sandbox);
}

/* Makes a sandbox of the source one of this cluster. If there is one of this
 * id, it wins, and the other state stays as a copy; a callback may decide
 * otherwise. */
static int settle(struct apply *apply, const struct merge_sandbox *received)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, received->copy.id);
    bool is_new = sandbox == NULL;
    struct copy values = received->copy;
    struct copy *copy = NULL;
    int rv = is_new ? add_sandbox(apply, received, &sandbox) : 0;

    values.kind = is_new ? COPY_MOVES : COPY_LASTS;
    if (!is_new && COMMAND_IS_MUTATED(SOURCE_GIVES_WAY)) {
        return 0;
    }
    rv = rv == 0 ? registry_add_copy(registry, &values, &copy) : rv;
    if (rv != 0) {
        return rv;
    }
    apply_emit_copy(apply, EVENT_COPY_KEPT, copy);
    if (is_new && sandbox->is_lock) {
        return apply_settle_new_lock(apply, sandbox, copy);
    }
    if (sandbox->is_lock != options_are_of_lock(received->options)) {
        return 0; /* neither could use the other's state */
    }
    if (sandbox->is_lock) {
        return apply_settle_same_lock(apply, sandbox, received, copy);
    }
    if (is_new) {
        registry_restore_from(registry, sandbox, copy, COPY_TAKE);
        apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, NULL);
        return 0;
    }
    if (sandbox->status == SANDBOX_STOPPING || sandbox->is_restoring ||
        backup_is_importing(sandbox)) {
        /* It ends, or restarts anyway with a state that nobody else has. */
        return 0;
    }
    if ((sandbox->status == SANDBOX_FAILED &&
         apply_is_halt(apply, sandbox->reason)) ||
        (apply_has_version(apply, COMMAND_VERSION_7) &&
         lost_state_is_recorded(sandbox))) {
        return 0; /* only a person starts it, and can restore the copy */
    }
    apply_try_again(apply, sandbox);
    registry_restore_from(registry, sandbox, copy, COPY_RESOLVE);
    if (sandbox->worker != NULL) {
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    return 0;
}

/* Notes that a cluster belongs to this one, so that it gets its answer here. */
static int take_merged(struct apply *apply, struct fields *merged)
{
    struct merge_sources *sources = &apply->machine->sources;
    uint64_t cluster = take_u64(merged);
    uint64_t attempt = take_u64(merged);
    struct merge_source *source = merge_sources_find(sources, cluster);
    int rv = 0;

    ensure(merged->rv == 0); /* check_limits() has checked the size */
    if (source == NULL) {
        rv = merge_sources_add(sources, cluster, attempt, &source);
    } else if (source->answer == SOURCE_OPEN) {
        refuse(apply, source);
    }
    if (rv == 0) {
        source->attempt = attempt;
        source->answer = SOURCE_ADMITTED;
    }
    return rv;
}

/* Forgets the oldest merged clusters until those of the command
 * fit. A forgotten source that still waits for its answer gets "no",
 * resumes and merges again, so that its states become conflict copies. */
static void forget_oldest(struct apply *apply)
{
    size_t added = apply->command->merge.merged.size / MERGE_ENTRY_SIZE;

    while (count_of(apply, SOURCE_ADMITTED) + added >= MERGE_ADMITTED_MAX) {
        merge_sources_forget_oldest(&apply->machine->sources);
    }
}

static int check_limits(const struct apply *apply,
                        const struct merge_source *source)
{
    const struct command_machine *machine = apply->machine;
    const struct command *command = apply->command;
    size_t admitted = apply_has_version(apply, COMMAND_VERSION_4)
                          ? 0 /* forget_oldest() */
                          : count_of(apply, SOURCE_ADMITTED);
    size_t merged = command->merge.merged.size / MERGE_ENTRY_SIZE;
    size_t count = source->by_id.count;

    return command->merge.merged.size % MERGE_ENTRY_SIZE == 0 &&
                   admitted + merged < MERGE_ADMITTED_MAX &&
                   count <= REGISTRY_SANDBOXES_MAX -
                                machine->registry.sandboxes.count &&
                   count <=
                       REGISTRY_COPIES_ALL_MAX - machine->registry.copy_count
               ? 0
               : ERR_LIMIT;
}

/* Returns whether the source has transferred as many sandboxes as it has. With
 * more, one was removed there after it was transferred. */
static bool is_complete(const struct merge_source *source, size_t count)
{
    return source->by_id.count == count ||
           (source->by_id.count < count && COMMAND_IS_MUTATED(ADMIT_EARLY)) ||
           (source->by_id.count > count && COMMAND_IS_MUTATED(ADMIT_REMOVED));
}

/* Returns whether the command is from an empty source that has not begun this
 * attempt by RECEIVE. It only needs higher epochs, and leaves no record. */
static bool is_unrecorded(const struct apply *apply,
                          const struct merge_source *source)
{
    const struct command *command = apply->command;

    return apply_has_version(apply, COMMAND_VERSION_4) &&
           command->merge.count == 0 && command->merge.merged.size == 0 &&
           (source == NULL || source->attempt < command->merge.attempt);
}

int apply_admit(struct apply *apply)
{
    const struct command *command = apply->command;
    struct merge_source *source =
        merge_sources_find(&apply->machine->sources, command->merge.cluster);
    struct fields merged = fields_of(command->merge.merged);
    /* A target that is merging itself says no: it may be waiting for this very
     * source. Before version 4 apply_is_allowed() lets the source wait. */
    bool is_running = apply->machine->outgoing.phase == MERGE_NONE ||
                      COMMAND_IS_MUTATED(SOURCE_WORKS);
    /* During a final backup, a restore or an adoption only empty clusters join:
     * new nodes. */
    bool may_add = (apply->machine->backups.phase == BACKUPS_RUNNING &&
                    !apply->machine->registry.is_incomplete) ||
                   command->merge.count == 0;
    int rv;

    if (is_unrecorded(apply, source)) {
        return is_running ? apply_raise_epochs(apply, command->merge.last_epoch)
                          : ERR_CLOSED;
    }
    if (source == NULL || source->attempt != command->merge.attempt ||
        source->answer == SOURCE_REFUSED) {
        return ERR_CLOSED;
    }
    if (source->answer == SOURCE_ADMITTED) {
        return 0;
    }
    if (command->merge.count > 0) {
        /* The successor didn't know of these states, so it begins again. */
        takeover_close(&apply->machine->takeover);
    }
    rv = is_running && may_add && is_complete(source, command->merge.count)
             ? check_limits(apply, source)
             : ERR_CLOSED;
    rv = rv == 0 ? apply_raise_epochs(apply, command->merge.last_epoch) : rv;
    if (rv != 0) {
        refuse(apply, source);
        return rv;
    }
    forget_oldest(apply);
    if (command->merge.count > 0) {
        apply->machine->awaited_members = 0; /* the source had enough members */
    }
    while (rv == 0 && !list_is_empty(&source->sandboxes)) {
        struct merge_sandbox *received =
            LIST_ENTRY(source->sandboxes.next, struct merge_sandbox, link);

        rv = settle(apply, received);
        if (rv == 0) {
            merge_sources_take(&apply->machine->sources, source, received);
            mem_free(received);
        }
    }
    while (rv == 0 && fields_more(&merged)) {
        rv = take_merged(apply, &merged);
    }
    if (rv == 0) {
        source->answer = SOURCE_ADMITTED;
        apply_emit_cluster(apply, EVENT_SOURCE_ADMITTED, source->cluster);
    }
    /* Half of it is done, so an error here ends the member. */
    return rv == 0 ? 0 : ERR_NOMEM;
}

int apply_dismiss(struct apply *apply)
{
    struct merge_source *source = open_source(apply);

    if (source == NULL) {
        return ERR_NOT_FOUND;
    }
    refuse(apply, source);
    return 0;
}

/* --- The source ------------------------------------------------------------
 */

/* The last column of command_table.h. */
enum effect {
    EFFECT_CREATES, /* a sandbox or a name */
    EFFECT_CHANGES, /* something that the target of a merge would not learn */
    EFFECT_ENDS,    /* something here, or is about the members */
};

static enum effect effect_of(enum command_type type)
{
#define EFFECT(name, number, since, function, fields, answer, effect) \
    [COMMAND_##name] = EFFECT_##effect,
    static const enum effect effects[] = {COMMAND_TABLE(EFFECT)};
#undef EFFECT

    return effects[type];
}

/* Returns whether the command renews the lease of a worker that ends all it
 * has. That may take longer than a lease, and sandboxes that are killed have no
 * last checkpoint. The cluster waits until no lease is left anyway. */
static bool is_for_leaver(const struct apply *apply)
{
    const struct worker *worker =
        command_is_renewal(apply->command->type) &&
                apply->machine->outgoing.phase == MERGE_STOPPING
            ? registry_worker(&apply->machine->registry, apply->command->worker)
            : NULL;

    return worker != NULL && worker->serves == SERVES_NONE;
}

/* Returns whether the command continues the move of a state. Until that ends,
 * the state takes no last checkpoint, and can't be read for the target. */
static bool continues_move(const struct apply *apply)
{
    const struct command *command = apply->command;
    struct replica_set replica_set;

    return (command->type == COMMAND_MOVE || command->type == COMMAND_MOVED) &&
           apply_has_version(apply, COMMAND_VERSION_4) &&
           registry_find_replica_set(&apply->machine->registry, command->id,
                                     &replica_set) &&
           replica_set.next != NULL;
}

bool apply_is_allowed(const struct apply *apply)
{
    if (!apply_backups_allow(apply,
                             effect_of(apply->command->type) == EFFECT_ENDS)) {
        return false;
    }
    if (apply->machine->awaited_members > 0 &&
        effect_of(apply->command->type) == EFFECT_CREATES) {
        return false;
    }
    return apply->machine->outgoing.phase == MERGE_NONE ||
           COMMAND_IS_MUTATED(SOURCE_WORKS) ||
           effect_of(apply->command->type) == EFFECT_ENDS ||
           is_for_leaver(apply) || continues_move(apply) ||
           (apply->command->type == COMMAND_ADMIT &&
            apply_has_version(apply, COMMAND_VERSION_4));
}

/* Returns whether the command is about the present merge. */
static bool is_meant(const struct apply *apply)
{
    const struct outgoing_merge *outgoing = &apply->machine->outgoing;

    return outgoing->phase != MERGE_NONE &&
           outgoing->cluster == apply->command->merge.cluster &&
           outgoing->attempt == apply->command->merge.attempt;
}

static void enter(struct apply *apply, enum merge_phase phase)
{
    struct outgoing_merge *outgoing = &apply->machine->outgoing;

    outgoing->phase = phase;
    outgoing->cluster = phase == MERGE_NONE ? 0 : apply->command->merge.cluster;
    outgoing->attempt = phase == MERGE_NONE ? 0 : apply->command->merge.attempt;
    apply_emit_cluster(apply, EVENT_MERGE_PHASE, apply->command->merge.cluster);
}

int apply_suspend(struct apply *apply)
{
    if (apply->machine->outgoing.phase != MERGE_NONE) {
        return is_meant(apply) ? 0 : ERR_BUSY;
    }
    if (apply->machine->outgoing.has_grown &&
        apply->machine->outgoing.agreed != apply->command->merge.cluster) {
        return ERR_FORBIDDEN;
    }
    if (!apply_releases_allow_merge(apply)) {
        return ERR_IN_USE;
    }
    enter(apply, MERGE_STOPPING);
    return 0;
}

int apply_depart(struct apply *apply)
{
    const struct map *workers = &apply->machine->registry.workers;
    const struct worker *worker;
    size_t position = 0;

    if (!is_meant(apply)) {
        return ERR_CLOSED;
    }
    while ((worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0 && !COMMAND_IS_MUTATED(DEPART_EARLY)) {
            return ERR_IN_USE;
        }
    }
    if (evicted_count(&apply->machine->registry) > 0) {
        return ERR_IN_USE;
    }
    if (apply->machine->outgoing.phase == MERGE_STOPPING) {
        enter(apply, MERGE_WAITING);
    }
    return 0;
}

int apply_agree(struct apply *apply)
{
    apply->machine->outgoing.agreed = apply->command->merge.cluster;
    return 0;
}

int apply_grow(struct apply *apply)
{
    apply->machine->outgoing.has_grown = true;
    return 0;
}

/* --- New clusters --------------------------------------------------------- */

int apply_begin(struct apply *apply)
{
    int rv = command_may_begin(apply->machine)
                 ? apply_raise_epochs(apply, apply->command->cluster.epoch_base)
                 : ERR_EXISTS;

    if (rv == 0 && apply_has_version(apply, COMMAND_VERSION_4)) {
        apply->machine->first_epoch = apply->index;
    }
    return rv;
}

int apply_await(struct apply *apply)
{
    struct command_machine *machine = apply->machine;

    if (!command_is_new(machine)) {
        return ERR_EXISTS;
    }
    machine->awaited_members = apply->command->cluster.awaited;
    return 0;
}

int apply_found(struct apply *apply)
{
    apply->machine->is_bootstrapped = true;
    apply->machine->outgoing.has_grown = true;
    apply->machine->awaited_members = 0;
    return 0;
}

/* By one who doesn't know whether a DEPART is on its way: after that only the
 * target may say so. */
int apply_stay(struct apply *apply)
{
    return apply->machine->outgoing.phase == MERGE_STOPPING
               ? apply_remain(apply)
               : ERR_CLOSED;
}

int apply_remain(struct apply *apply)
{
    if (!is_meant(apply)) {
        return ERR_CLOSED;
    }
    enter(apply, MERGE_NONE);
    return apply_fence_holders(apply);
}
