/* SPDX-License-Identifier: Apache-2.0
 * `quorate init`, and disks that all come back empty because no volume is
 * mounted. Either way members on empty disks must create nothing by themselves,
 * while workers and holders keep calling. */
#include "base/ensure.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/system.h"

#include <stdio.h>

enum { EMPTY_MS = 3000, INIT_MAX_MS = 30000 };

static void require_nothing_for(uint64_t ms)
{
    for (uint64_t end_ms = world.now_ms + ms; world.now_ms < end_ms;) {
        delays_excuse(0);
        world_tick();
        FOREACH_MEMBER_HOST (host) {
            if (host->node != NULL && !command_is_new(&host->node->machine)) {
                world_fail("founded without init", "%s has a cluster",
                           host->name);
            }
        }
    }
}

/* Only a lone member on a volatile disk needs `force`. */
void founding_init(void)
{
    const uint64_t end_ms = world.now_ms + INIT_MAX_MS;
    struct host *first = world.hosts;
    const struct caller *caller;
    bool is_forced = false;

    if (!world.shape.inits) {
        return;
    }
    require_nothing_for(rng_below(&world.hosts[OPERATOR].rng, EMPTY_MS));
    do {
        world_pass(50);
        caller = operator_ask(first, "quorum_manager:init_cluster",
                              is_forced ? "[#{force => true}]" : "[#{}]");
        is_forced = is_forced || (!member_has_durable_disk(first) &&
                                  caller_got(caller, "{error,volatile_disk}"));
        if (world.now_ms > end_ms) {
            world_fail("init", "%s answers %s", first->name, caller->text.data);
        }
    } while (!caller_got(caller, "{ok,exists}"));
    tally(TALLY_OF_INITS);
}

static void move_directory(const struct host *host, bool is_back)
{
    char volume[DISK_PATH_SIZE];

    (void)snprintf(volume, sizeof(volume), "volume-%zu", host_index(host));
    (void)(is_back ? rename(volume, host->name)
                   : rename(host->name, volume)); /* it may have none yet */
    disk_take_as_flushed(host->disk);
}

void founding_unmount_all(uint32_t ms)
{
    uint64_t ids[MEMBER_HOSTS];
    bool are_initial[MEMBER_HOSTS];

    if (!world.shape.inits) {
        return;
    }
    world.is_spared = true;
    faults_repair(NULL);
    trace("no volume is mounted");
    FOREACH_MEMBER_HOST (host) {
        member_crash(host, 0);
        ids[host_index(host)] = host->member_id;
        are_initial[host_index(host)] = host->is_initial;
        move_directory(host, false);
    }
    world.is_unmounted = true;
    require_nothing_for(EMPTY_MS + ms);
    trace("the volumes are back");
    FOREACH_MEMBER_HOST (host) {
        member_crash(host, 0);
        disk_wipe(host->disk);
        move_directory(host, true);
        host->member_id = ids[host_index(host)];
        host->is_initial = are_initial[host_index(host)];
    }
    world.is_unmounted = false;
    world.is_spared = false;
    tally(TALLY_OF_UNMOUNTS);
}
