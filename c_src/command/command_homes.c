/* SPDX-License-Identifier: Apache-2.0
 * States get another home: registry/homes.h.
 *
 *   MOVE ──> the leader has the next replicas get the state ──MOVED──> in force
 *     ^──────────── a new leader begins again ──────────────┘
 *
 * A new leader never goes on with a move, since two copies under one number
 * could differ. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/homes.h"

enum { LEFT_MAX = 2 * HOMES_REPLICAS_MAX };

/* Tells who of these members isn't a replica any more, or about to be one. */
static void emit_left(struct apply *apply, enum command_event_type type,
                      const uint64_t *members, size_t count)
{
    uint64_t left[LEFT_MAX];
    size_t left_count = 0;
    struct home now;

    ensure(count <= LEFT_MAX);
    ensure(registry_find_home(&apply->machine->registry, apply->command->id,
                              &now));
    for (size_t i = 0; i < count; i++) {
        if (!home_names(&now, members[i])) {
            left[left_count++] = members[i];
        }
    }
    apply_emit_home(apply, type, left, left_count);
}

/* Finds the state of the command. */
static bool find_home(struct apply *apply, struct home *ret_home)
{
    apply->result->sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    return registry_find_home(&apply->machine->registry, apply->command->id,
                              ret_home);
}

int apply_move(struct apply *apply)
{
    const struct command *command = apply->command;
    uint64_t members[HOMES_REPLICAS_MAX];
    size_t count = 0;
    struct home home;
    int rv;

    if (!find_home(apply, &home) || home.birth != command->home.birth ||
        home.count == 0) {
        return ERR_NOT_FOUND;
    }
    if (command->replica_count == 0) {
        return ERR_LIMIT;
    }
    /* Homes have different numbers, all above the birth. That of a copy may be
     * a little ahead of the log. */
    if (apply->index <= home.birth || apply->index <= home.number ||
        (home.next != NULL && apply->index <= home.next->number)) {
        return ERR_BUSY;
    }
    if (home.next != NULL) {
        count = home.next->count;
        memcpy(members, home.next->replicas, count * sizeof(members[0]));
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
    uint64_t members[HOMES_REPLICAS_MAX];
    struct home home;

    if (!find_home(apply, &home)) {
        return ERR_NOT_FOUND;
    }
    if (home.next == NULL ||
        (home.next->number != apply->command->home.number &&
         !COMMAND_IS_MUTATED(MOVED_LATE))) {
        return ERR_STALE_EPOCH;
    }
    memcpy(members, home.replicas, home.count * sizeof(members[0]));
    registry_end_move(&apply->machine->registry, apply->command->id);
    emit_left(apply, EVENT_MOVED, members, home.count);
    return 0;
}

int apply_recover_home(struct apply *apply, struct bytes key)
{
    const struct command *command = apply->command;
    struct home home;
    bool is_here = false;
    bool is_in_database;
    int rv;

    ensure(registry_find_home(&apply->machine->registry, key, &home));
    for (size_t i = 0; i < command->replica_count; i++) {
        is_here |= home_names(&home, command->replicas[i]);
    }
    is_in_database = database_is_among(home.replicas, home.count);
    is_here |= home.count == 0 || is_in_database;
    /* The lost members may have begun moves that this one was asked about, but
     * doesn't have in its log. */
    rv = registry_lone_home(&apply->machine->registry, key,
                            apply_has_version(apply, COMMAND_VERSION_3)
                                ? apply->index + command->recovery.jump
                                : 0,
                            is_in_database ? DATABASE_REPLICA
                                           : command->recovery.member);
    return rv == 0 && !is_here ? ERR_NOT_FOUND : rv;
}
