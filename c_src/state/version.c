/* SPDX-License-Identifier: Apache-2.0 */
#include "state/version.h"

#include "state/mutation.h"

static int compare(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

int state_version_compare(struct state_version a, struct state_version b)
{
    int order = compare(a.epoch, b.epoch);

    return order != 0 ? order : compare(a.seq, b.seq);
}

int state_stamp_compare(struct state_stamp a, struct state_stamp b)
{
    int order = STATE_IS_MUTATED(HOME_IGNORED)
                    ? 0
                    : compare(a.replica_set, b.replica_set);

    order = order != 0 ? order : state_version_compare(a.version, b.version);
    return order != 0 ? order : compare(a.ballot, b.ballot);
}
