/* SPDX-License-Identifier: Apache-2.0
 * States get another replica set: registry/replica_sets.h.
 *
 *   MOVE ──> the leader has the next replicas get the state ──MOVED──> in force
 *     ^──────────── a new leader begins again ──────────────┘
 *
 * A new leader never continues with a move, since two copies under one number
 * could differ. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/replica_sets.h"

enum { LEFT_MAX = 2 * REPLICA_SET_SIZE_MAX };

/* Tells who of these members isn't a replica any more, or about to be one. */
static void emit_left(struct apply *apply, enum command_event_type type,
                      const uint64_t *members, size_t count)
{
    uint64_t left[LEFT_MAX];
    size_t left_count = 0;
    struct replica_set now;

    ensure(count <= LEFT_MAX);
    ensure(registry_find_replica_set(&apply->machine->registry,
                                     apply->command->id, &now));
    for (size_t i = 0; i < count; i++) {
        if (!replica_set_names(&now, members[i])) {
            left[left_count++] = members[i];
        }
    }
    apply_emit_replica_set(apply, type, left, left_count);
}

/* Finds the state of the command. */
static bool find_replica_set(struct apply *apply, struct replica_set *ret_set)
{
    apply->result->sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    return registry_find_replica_set(&apply->machine->registry,
                                     apply->command->id, ret_set);
}

int apply_move(struct apply *apply)
{
    const struct command *command = apply->command;
    uint64_t members[REPLICA_SET_SIZE_MAX];
    size_t count = 0;
    struct replica_set replica_set;
    int rv;

    if (!find_replica_set(apply, &replica_set) ||
        replica_set.created_epoch != command->replica_set.created_epoch ||
        replica_set.count == 0) {
        return ERR_NOT_FOUND;
    }
    if (command->replica_count == 0) {
        return ERR_LIMIT;
    }
    /* Replica sets have different numbers, all above the creation epoch. That
     * of a copy may be a little ahead of the log. */
    if (apply->index <= replica_set.created_epoch ||
        apply->index <= replica_set.number ||
        (replica_set.next != NULL &&
         apply->index <= replica_set.next->number)) {
        return ERR_BUSY;
    }
    if (replica_set.next != NULL) {
        count = replica_set.next->count;
        memcpy(members, replica_set.next->replicas, count * sizeof(members[0]));
    }
    rv = registry_begin_move(&apply->machine->registry, command->id,
                             apply->index, command->replicas,
                             command->replica_count);
    if (rv == 0) {
        emit_left(apply, EVENT_MOVING, members, count);
    }
    return rv;
}

int apply_moved(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    bool has_state = sandbox != NULL && sandbox->has_state;
    uint64_t members[REPLICA_SET_SIZE_MAX];
    struct replica_set replica_set;

    if (!find_replica_set(apply, &replica_set)) {
        return ERR_NOT_FOUND;
    }
    if (replica_set.next == NULL ||
        (replica_set.next->number != apply->command->replica_set.number &&
         !COMMAND_IS_MUTATED(MOVED_LATE))) {
        return ERR_STALE_EPOCH;
    }
    memcpy(members, replica_set.replicas,
           replica_set.count * sizeof(members[0]));
    registry_end_move(&apply->machine->registry, apply->command->id);
    /* A database would not notice a loss from before the move into it. */
    if (has_state && apply_has_version(apply, COMMAND_VERSION_7)) {
        sandbox->has_state = true;
    }
    emit_left(apply, EVENT_MOVED, members, replica_set.count);
    return 0;
}

int apply_recover_replica_set(struct apply *apply, struct bytes key)
{
    const struct command *command = apply->command;
    struct replica_set replica_set;
    bool is_here = false;
    bool is_in_database;
    int rv;

    ensure(registry_find_replica_set(&apply->machine->registry, key,
                                     &replica_set));
    for (size_t i = 0; i < command->replica_count; i++) {
        is_here |= replica_set_names(&replica_set, command->replicas[i]);
    }
    is_in_database = database_is_among(replica_set.replicas, replica_set.count);
    is_here |= replica_set.count == 0 || is_in_database;
    /* The lost members may have begun moves that this one was asked about, but
     * doesn't have in its log. */
    rv = registry_lone_replica_set(&apply->machine->registry, key,
                                   apply_has_version(apply, COMMAND_VERSION_3)
                                       ? apply->index + command->recovery.jump
                                       : 0,
                                   is_in_database ? DATABASE_REPLICA
                                                  : command->recovery.member);
    return rv == 0 && !is_here ? ERR_NOT_FOUND : rv;
}
