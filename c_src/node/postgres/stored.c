/* SPDX-License-Identifier: Apache-2.0
 * What a member's stored log says about the database before that log is
 * applied. A member that restarts without a quorum applies only its snapshot,
 * and would take over a database that lacks commits which its later entries
 * have recorded (test/sim/models/adoption.py).
 *
 * An entry counts even if it is not committed, since its proposer has seen that
 * generation and that beat in the database. */
#include "base/ensure.h"
#include "node/postgres/internal.h"

struct replay {
    struct database known;
    /* What `known` becomes if a proposed binding or adoption has taken effect.
     * It has if a later entry names a higher generation. Key 0: none. */
    struct database next;
};

static void expect(struct replay *replay, uint64_t key,
                   const struct command *command)
{
    replay->next =
        (struct database){.key = key,
                          .generation = command->epoch,
                          .server = {.system = command->database.system,
                                     .timeline = command->database.timeline}};
}

static void begin_generation(struct replay *replay, uint64_t generation)
{
    struct database *known = &replay->known;

    ensure(generation > known->generation);
    if (replay->next.key != 0 && generation > replay->next.generation) {
        known->key = replay->next.key;
        known->server = replay->next.server;
    }
    known->generation = generation;
    known->beat = 0;
    known->is_suspect = false;
    replay->next.key = 0;
}

static void replay_step(struct replay *replay, const struct command *command)
{
    const struct command_database *step = &command->database;
    struct database *known = &replay->known;

    if (command->epoch > known->generation) {
        begin_generation(replay, command->epoch);
    }
    if (command->epoch != known->generation) {
        return;
    }
    if (step->action == DATABASE_BIND && replay->next.key == 0) {
        expect(replay, known->key != 0 ? known->key : step->key, command);
    } else if (step->action == DATABASE_SUSPECT) {
        known->is_suspect = true;
    } else if (step->action == DATABASE_NOTE &&
               step->number != DATABASE_BEAT_OUTDATED) {
        known->beat = u64_max(known->beat, step->number);
        known->server.is_synchronous = step->is_synchronous != 0;
    }
}

static void replay_entry(struct replay *replay, struct bytes entry)
{
    struct cursor batch = cursor_of(entry);
    struct command command;

    while (command_decode(&batch, &command) == 0) {
        if (command.type == COMMAND_DATABASE) {
            replay_step(replay, &command);
        } else if (command.type == COMMAND_ADOPT_BEGIN ||
                   command.type == COMMAND_SUCCEED) {
            expect(replay, command.database.key, &command);
        }
    }
}

void stored_read(struct node *node)
{
    struct stored *stored = &node->postgres->stored;
    struct replay replay = {.known = node->machine.database};
    struct bytes entry;

    if (stored->is_read || node->is_ready ||
        !node->settings->postgres_failover) {
        return;
    }
    stored->is_read = true;
    stored->index = node->machine.applied_index;
    while (consensus_peek_stored(node, stored->index + 1, &entry)) {
        replay_entry(&replay, entry);
        stored->index++;
    }
    ensure(replay.known.generation >= node->machine.database.generation);
    stored->database = replay.known;
}

const struct database *stored_database(const struct node *node)
{
    const struct stored *stored = &node->postgres->stored;

    return !node->is_ready && node->machine.applied_index < stored->index
               ? &stored->database
               : &node->machine.database;
}
