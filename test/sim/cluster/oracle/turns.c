/* SPDX-License-Identifier: Apache-2.0
 * Waiters get a lock in the order of their arrival at the leader, and a call
 * without `wait` doesn't overtake them. No caller can see that arrival, so this
 * looks at the leader's calls whenever it proposes a lock. */
#include "base/ensure.h"
#include "node/calls/internal.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

/* The command borrows its id from the call. */
static const struct request *find_request(const struct node *node,
                                          const struct command *command)
{
    const struct request *request;
    size_t position = 0;

    do {
        request = map_next(&node->calls->requests, &position);
    } while (request != NULL && request->api.id.data != command->id.data);
    return request;
}

void turns_watch(const struct node *node, const struct command *command)
{
    const struct request *taker;
    const struct request *other;
    size_t position = 0;

    if (command->type != COMMAND_LOCK &&
        command->type != COMMAND_LOCK_EPHEMERAL) {
        return;
    }
    taker = find_request(node, command);
    ensure(taker != NULL);
    while ((other = map_next(&node->calls->requests, &position)) != NULL) {
        if (other == taker || other->waiter == NULL ||
            !bytes_equal(other->api.id, command->id)) {
            continue;
        }
        if (taker->api.wait_ms == 0 || other->number < taker->number) {
            world_fail("waiter overtaken",
                       "call %" PRIu64 " of %s takes '%.*s', while call "
                       "%" PRIu64 " waits for it",
                       taker->number, world.current->name,
                       (int)command->id.size, command->id.data, other->number);
        }
        tally(TALLY_OF_TURNS);
    }
}
