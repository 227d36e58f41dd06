/* SPDX-License-Identifier: Apache-2.0
 * Tells the other members while this member keeps failing to write its log or
 * its states. It still votes, but can't stand in for another voter, so
 * `failure_tolerance` doesn't count it. */
#include "base/numbers.h"
#include "node/consensus/consensus.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/states/states.h"

enum {
    LASTING_MS = 2000, /* from the first failure to the latest */
    QUIET_MS = 5000,   /* without a failure: the store works again */
    MEASURE_MS = 1000, /* the free space, meanwhile */
    FREE_BYTES_MIN = 1024 * 1024,
    FLAGS = MEMBER_STORE_FAILS | MEMBER_DISK_FAILED,
};

/* A full disk counts while nothing is written, too. So does each refused value,
 * because small values may still fit between the large ones. */
static bool is_failing_now(const struct node *node,
                           const struct states_file *file)
{
    const struct disk_space *disk = &node->monitoring->disk;

    return consensus_is_full(node) || membership_lacks_space(node) ||
           file->is_failing || file->is_refusing ||
           file->refused != node->monitoring->failures.refused ||
           (disk->size_bytes > 0 && disk->free_bytes < FREE_BYTES_MIN);
}

static unsigned flags_of(const struct node *node)
{
    const struct store_failures *failures = &node->monitoring->failures;

    if (disk_watch_has_failed(node)) {
        return FLAGS;
    }
    return u64_minus(failures->last_ms, failures->first_ms) >= LASTING_MS
               ? MEMBER_STORE_FAILS
               : 0;
}

void failing_store_tick(struct node *node)
{
    struct monitoring *monitoring = node->monitoring;
    struct store_failures *failures = &monitoring->failures;
    const struct states_file file = states_file(node);

    if (is_failing_now(node, &file)) {
        if (failures->first_ms == 0) {
            failures->first_ms = node->now_ms;
        }
        failures->last_ms = node->now_ms;
        monitoring->disk_due_ms =
            u64_min(monitoring->disk_due_ms, node->now_ms + MEASURE_MS);
    } else if (u64_minus(node->now_ms, failures->last_ms) >= QUIET_MS) {
        failures->first_ms = 0;
        failures->last_ms = 0;
    }
    failures->refused = file.refused;
    membership_set_flags(node, FLAGS, flags_of(node));
}
