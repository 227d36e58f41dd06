/* SPDX-License-Identifier: Apache-2.0
 * A machine of cluster version 4 that goes through a snapshot after every
 * command. */
#ifndef QUORATE_TEST_STEPPING_H
#define QUORATE_TEST_STEPPING_H

#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "machine.h"

static inline void through_a_snapshot(struct fixture *f)
{
    struct command_machine restored;
    struct snapshot_load restore;
    struct command_snapshot snapshot = {0};

    assert_ok(command_snapshot_begin(&snapshot, &f->machine, 1 << 20));
    assert_ok(command_snapshot_make(&snapshot, 1 << 20));
    snapshot_load_begin(&restore, &restored, 5);
    assert_ok(snapshot_load_feed(&restore, buf_bytes(&snapshot.bytes)));
    assert_ok(snapshot_load_finish(&restore));
    snapshot_load_close(&restore);
    command_snapshot_close(&snapshot);
    command_machine_close(&f->machine);
    command_machine_move(&f->machine, &restored, NULL, NULL);
}

/* The fixture's apply() expects epochs that equal the indexes. */
static inline int step(struct fixture *f, struct command command)
{
    assert_ok(command_validate(&command));
    assert_ok(command_apply(&f->machine, ++f->index, &command, &f->result));
    registry_check(&f->machine.registry);
    through_a_snapshot(f);
    return f->result.rv;
}

static inline int set_up(void **state)
{
    (void)set_up_machine(state);
    return step(*state, (struct command){.type = COMMAND_RAISE,
                                         .cluster.version = COMMAND_VERSION_4});
}

#endif
