/* SPDX-License-Identifier: Apache-2.0
 * A cluster goes over into another one (guests.h). The log of the host answers
 * each attempt once, yes or no. From its yes on all sandboxes of the guest are
 * those of the host, so the guest must have ended them before it asks: DEPART
 * needs that no worker has a lease, and the guest asks only after it.
 *
 * Epochs of two clusters can't be compared. With ADMIT the host's epochs become
 * greater than any of the guest, and every sandbox that the guest had gets a
 * new one: it starts anew, also if the host has one of the same id. So systems
 * that check epochs accept the new owners, and refuse all earlier ones. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/apply.h"
#include "registry/tables.h"

/* --- The host ------------------------------------------------------------- */

static void drop_sandbox(struct apply *apply, struct guest *guest,
                         struct guest_sandbox *sandbox)
{
    guests_take(&apply->machine->guests, guest, sandbox);
    apply_emit_copy(apply, EVENT_COPY_DROPPED, &sandbox->copy);
    mem_free(sandbox);
}

static void refuse(struct apply *apply, struct guest *guest)
{
    while (!list_is_empty(&guest->sandboxes)) {
        drop_sandbox(
            apply, guest,
            LIST_ENTRY(guest->sandboxes.next, struct guest_sandbox, link));
    }
    guest->answer = GUEST_REFUSED;
    apply_emit_guest(apply, EVENT_GUEST_REFUSED, guest->cluster);
}

static size_t count_of(const struct apply *apply, enum guest_answer answer)
{
    const struct guests *guests = &apply->machine->guests;
    size_t count = 0;

    for (uint32_t i = 0; i < guests->count; i++) {
        count += guests->items[i]->answer == answer;
    }
    return count;
}

int apply_receive(struct apply *apply)
{
    const struct command *command = apply->command;
    struct guests *guests = &apply->machine->guests;
    struct guest *guest = guests_find(guests, command->merge.cluster);

    if (guest != NULL && (guest->answer == GUEST_ADMITTED ||
                          command->merge.attempt < guest->attempt)) {
        return ERR_CLOSED;
    }
    if ((guest == NULL || guest->answer != GUEST_OPEN) &&
        count_of(apply, GUEST_OPEN) == GUESTS_OPEN_MAX) {
        return ERR_LIMIT;
    }
    if (guest == NULL) {
        return guests_add(guests, command->merge.cluster,
                          command->merge.attempt, &guest);
    }
    if (command->merge.attempt > guest->attempt ||
        (COMMAND_IS_MUTATED(ATTEMPT_AGAIN) && guest->answer == GUEST_REFUSED)) {
        if (guest->answer == GUEST_OPEN) {
            refuse(apply, guest);
        }
        guest->attempt = command->merge.attempt;
        guest->answer = GUEST_OPEN;
    }
    return guest->answer == GUEST_OPEN ? 0 : ERR_CLOSED;
}

/* Returns the guest of the command if this attempt has no answer yet. */
static struct guest *open_guest(const struct apply *apply)
{
    struct guest *guest =
        guests_find(&apply->machine->guests, apply->command->merge.cluster);

    return guest != NULL && guest->answer == GUEST_OPEN &&
                   guest->attempt == apply->command->merge.attempt
               ? guest
               : NULL;
}

int apply_bring(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct guest *guest = open_guest(apply);
    struct guest_sandbox *before;
    struct guest_sandbox values = {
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

    if (guest == NULL) {
        return ERR_CLOSED;
    }
    memcpy(values.copy.replicas, command->replicas,
           command->replica_count * sizeof(values.copy.replicas[0]));
    before = guest_sandbox(guest, command->id);
    if (before != NULL) {
        drop_sandbox(apply, guest, before);
    }
    if (!apply_has_version(apply, COMMAND_VERSION_4) &&
        apply->machine->guests.size + values.spec.size + values.options.size >
            GUESTS_SIZE_MAX_3) {
        return ERR_LIMIT;
    }
    rv = guests_bring(&apply->machine->guests, guest, &values);
    if (rv == 0) {
        registry->copy_number_last = values.copy.number;
        apply->result->epoch = values.copy.number;
    }
    return rv;
}

/* Makes all later epochs greater than `past`. */
static int raise_epochs(struct apply *apply, uint64_t past)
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

static int add_sandbox(struct apply *apply, const struct guest_sandbox *brought,
                       struct sandbox **ret_sandbox)
{
    const struct sandbox values = {.id = brought->copy.id,
                                   .spec = brought->spec,
                                   .options = brought->options,
                                   .birth = apply->index,
                                   .epoch = apply->index,
                                   .need = brought->need,
                                   .priority = brought->priority,
                                   .has_run = brought->has_run,
                                   .replica_count = brought->copy.replica_count,
                                   .replicas = brought->copy.replicas};

    return registry_add_unplaced(&apply->machine->registry, &values,
                                 ret_sandbox);
}

/* Makes a sandbox of the guest one of this cluster. If there is one of this id,
 * it goes on, and the other state stays as a copy; a callback may decide
 * otherwise. */
static int settle(struct apply *apply, const struct guest_sandbox *brought)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, brought->copy.id);
    bool is_new = sandbox == NULL;
    struct copy values = brought->copy;
    struct copy *copy = NULL;
    int rv = is_new ? add_sandbox(apply, brought, &sandbox) : 0;

    values.kind = is_new ? COPY_MOVES : COPY_LASTS;
    if (!is_new && COMMAND_IS_MUTATED(GUEST_GIVES_WAY)) {
        return 0;
    }
    rv = rv == 0 ? registry_add_copy(registry, &values, &copy) : rv;
    if (rv != 0) {
        return rv;
    }
    apply_emit_copy(apply, EVENT_COPY_KEPT, copy);
    if (is_new) {
        registry_restore_from(registry, sandbox, copy, COPY_TAKE);
        apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, NULL);
        return 0;
    }
    if (sandbox->status == SANDBOX_STOPPING || sandbox->is_restoring) {
        /* It ends, or starts anew anyway with a state that nobody else has. */
        return 0;
    }
    apply_try_again(apply, sandbox);
    registry_restore_from(registry, sandbox, copy, COPY_RESOLVE);
    if (sandbox->worker != NULL) {
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    return 0;
}

/* Notes that a cluster belongs to this one, so that it gets its answer here. */
static int take_ward(struct apply *apply, struct cursor *wards)
{
    struct guests *guests = &apply->machine->guests;
    uint64_t cluster = 0;
    uint64_t attempt = 0;
    struct guest *guest;
    int rv = cursor_u64(wards, &cluster);

    rv = rv == 0 ? cursor_u64(wards, &attempt) : rv;
    ensure(rv == 0); /* room_for() has checked the size */
    guest = guests_find(guests, cluster);
    if (guest == NULL) {
        rv = guests_add(guests, cluster, attempt, &guest);
    } else if (guest->answer == GUEST_OPEN) {
        refuse(apply, guest);
    }
    if (rv == 0) {
        guest->attempt = attempt;
        guest->answer = GUEST_ADMITTED;
    }
    return rv;
}

/* Forgets the oldest merged clusters until there is room for those of the
 * command. A forgotten source that still waits for its answer hears "no",
 * resumes and merges again, so that its states become conflict copies. */
static void forget_oldest(struct apply *apply)
{
    size_t added = apply->command->merge.wards.size / GUESTS_WARD_SIZE;

    while (count_of(apply, GUEST_ADMITTED) + added >= GUESTS_ADMITTED_MAX) {
        guests_forget_oldest(&apply->machine->guests);
    }
}

static int room_for(const struct apply *apply, const struct guest *guest)
{
    const struct command_machine *machine = apply->machine;
    const struct command *command = apply->command;
    size_t admitted = apply_has_version(apply, COMMAND_VERSION_4)
                          ? 0 /* forget_oldest() */
                          : count_of(apply, GUEST_ADMITTED);
    size_t wards = command->merge.wards.size / GUESTS_WARD_SIZE;
    size_t count = guest->by_id.count;

    return command->merge.wards.size % GUESTS_WARD_SIZE == 0 &&
                   admitted + wards < GUESTS_ADMITTED_MAX &&
                   count <= REGISTRY_SANDBOXES_MAX -
                                machine->registry.sandboxes.count &&
                   count <=
                       REGISTRY_COPIES_ALL_MAX - machine->registry.copy_count
               ? 0
               : ERR_LIMIT;
}

/* Returns whether the guest has brought as many sandboxes as it has. With more,
 * one was removed there after it was brought. */
static bool is_complete(const struct guest *guest, size_t count)
{
    return guest->by_id.count == count ||
           (guest->by_id.count < count && COMMAND_IS_MUTATED(ADMIT_EARLY)) ||
           (guest->by_id.count > count && COMMAND_IS_MUTATED(ADMIT_REMOVED));
}

/* Returns whether the command is from an empty source that has not begun this
 * attempt by RECEIVE. It only needs higher epochs, and leaves no record. */
static bool is_unrecorded(const struct apply *apply, const struct guest *guest)
{
    const struct command *command = apply->command;

    return apply_has_version(apply, COMMAND_VERSION_4) &&
           command->merge.count == 0 && command->merge.wards.size == 0 &&
           (guest == NULL || guest->attempt < command->merge.attempt);
}

int apply_admit(struct apply *apply)
{
    const struct command *command = apply->command;
    struct guest *guest =
        guests_find(&apply->machine->guests, command->merge.cluster);
    struct cursor wards = cursor_of(command->merge.wards);
    /* A target that is merging itself says no: it may be waiting for this very
     * source. Before version 4 apply_is_allowed() lets the source wait. */
    bool is_running = apply->machine->going.phase == GOING_NOT ||
                      COMMAND_IS_MUTATED(GOING_WORKS);
    int rv;

    if (is_unrecorded(apply, guest)) {
        return is_running ? raise_epochs(apply, command->merge.last_epoch)
                          : ERR_CLOSED;
    }
    if (guest == NULL || guest->attempt != command->merge.attempt ||
        guest->answer == GUEST_REFUSED) {
        return ERR_CLOSED;
    }
    if (guest->answer == GUEST_ADMITTED) {
        return 0;
    }
    rv = is_running && is_complete(guest, command->merge.count)
             ? room_for(apply, guest)
             : ERR_CLOSED;
    rv = rv == 0 ? raise_epochs(apply, command->merge.last_epoch) : rv;
    if (rv != 0) {
        refuse(apply, guest);
        return rv;
    }
    forget_oldest(apply);
    if (command->merge.count > 0) {
        apply->machine->awaited_members = 0; /* the guest had enough members */
    }
    while (rv == 0 && !list_is_empty(&guest->sandboxes)) {
        struct guest_sandbox *brought =
            LIST_ENTRY(guest->sandboxes.next, struct guest_sandbox, link);

        rv = settle(apply, brought);
        if (rv == 0) {
            guests_take(&apply->machine->guests, guest, brought);
            mem_free(brought);
        }
    }
    while (rv == 0 && cursor_left(&wards) > 0) {
        rv = take_ward(apply, &wards);
    }
    if (rv == 0) {
        guest->answer = GUEST_ADMITTED;
        apply_emit_guest(apply, EVENT_GUEST_ADMITTED, guest->cluster);
    }
    /* Half of it is done, so an error here ends the member. */
    return rv == 0 ? 0 : ERR_NOMEM;
}

int apply_dismiss(struct apply *apply)
{
    struct guest *guest = open_guest(apply);

    if (guest == NULL) {
        return ERR_NOT_FOUND;
    }
    refuse(apply, guest);
    return 0;
}

/* --- The guest ------------------------------------------------------------ */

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
                apply->machine->going.phase == GOING_STOPS
            ? registry_worker(&apply->machine->registry, apply->command->worker)
            : NULL;

    return worker != NULL && worker->serves == SERVES_NONE;
}

bool apply_is_allowed(const struct apply *apply)
{
    if (apply->machine->awaited_members > 0 &&
        effect_of(apply->command->type) == EFFECT_CREATES) {
        return false;
    }
    return apply->machine->going.phase == GOING_NOT ||
           COMMAND_IS_MUTATED(GOING_WORKS) ||
           effect_of(apply->command->type) == EFFECT_ENDS ||
           is_for_leaver(apply) ||
           (apply->command->type == COMMAND_ADMIT &&
            apply_has_version(apply, COMMAND_VERSION_4));
}

/* Returns whether the command is about the present going over. */
static bool is_meant(const struct apply *apply)
{
    const struct going *going = &apply->machine->going;

    return going->phase != GOING_NOT &&
           going->cluster == apply->command->merge.cluster &&
           going->attempt == apply->command->merge.attempt;
}

static void enter(struct apply *apply, enum going_phase phase)
{
    struct going *going = &apply->machine->going;

    going->phase = phase;
    going->cluster = phase == GOING_NOT ? 0 : apply->command->merge.cluster;
    going->attempt = phase == GOING_NOT ? 0 : apply->command->merge.attempt;
    apply_emit_guest(apply, EVENT_GOING_CHANGED, apply->command->merge.cluster);
}

int apply_suspend(struct apply *apply)
{
    if (apply->machine->going.phase != GOING_NOT) {
        return is_meant(apply) ? 0 : ERR_BUSY;
    }
    if (apply->machine->going.has_grown &&
        apply->machine->going.agreed != apply->command->merge.cluster) {
        return ERR_FORBIDDEN;
    }
    enter(apply, GOING_STOPS);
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
    if (apply->machine->going.phase == GOING_STOPS) {
        enter(apply, GOING_WAITS);
    }
    return 0;
}

int apply_agree(struct apply *apply)
{
    apply->machine->going.agreed = apply->command->merge.cluster;
    return 0;
}

int apply_grow(struct apply *apply)
{
    apply->machine->going.has_grown = true;
    return 0;
}

/* --- New clusters --------------------------------------------------------- */

int apply_begin(struct apply *apply)
{
    int rv = command_may_begin(apply->machine)
                 ? raise_epochs(apply, apply->command->cluster.epoch_base)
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
    apply->machine->is_founded = true;
    apply->machine->going.has_grown = true;
    apply->machine->awaited_members = 0;
    return 0;
}

/* By one who doesn't know whether a DEPART is on its way: after that only the
 * host may say so. */
int apply_stay(struct apply *apply)
{
    return apply->machine->going.phase == GOING_STOPS ? apply_remain(apply)
                                                      : ERR_CLOSED;
}

int apply_remain(struct apply *apply)
{
    if (!is_meant(apply)) {
        return ERR_CLOSED;
    }
    enter(apply, GOING_NOT);
    return 0;
}
