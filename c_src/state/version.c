/* SPDX-License-Identifier: Apache-2.0 */
#include "state/version.h"

#include "base/numbers.h"
#include "state/mutation.h"

int state_version_compare(struct state_version a, struct state_version b)
{
    int order = u64_compare(a.epoch, b.epoch);

    return order != 0 ? order : u64_compare(a.seq, b.seq);
}

int state_stamp_compare(struct state_stamp a, struct state_stamp b)
{
    int order = STATE_IS_MUTATED(HOME_IGNORED)
                    ? 0
                    : u64_compare(a.replica_set, b.replica_set);

    order = order != 0 ? order : state_version_compare(a.version, b.version);
    return order != 0 ? order : u64_compare(a.ballot, b.ballot);
}
