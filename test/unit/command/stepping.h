/* SPDX-License-Identifier: Apache-2.0
 * A machine of cluster version 4 that goes through a snapshot after every
 * command. */
#ifndef QUORATE_TEST_STEPPING_H
#define QUORATE_TEST_STEPPING_H

#include "machine.h"

/* The fixture's apply() expects epochs that equal the indexes. */
static inline int step(struct fixture *f, struct command command)
{
    assert_ok(command_validate(&command));
    assert_ok(command_apply(&f->machine, ++f->index, &command, &f->result));
    registry_check(&f->machine.registry);
    through_a_snapshot(f, NULL);
    return f->result.rv;
}

static inline int set_up(void **state)
{
    (void)set_up_machine(state);
    return step(*state, (struct command){.type = COMMAND_RAISE,
                                         .cluster.version = COMMAND_VERSION_4});
}

#endif
