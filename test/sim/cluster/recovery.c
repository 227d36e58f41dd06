/* SPDX-License-Identifier: Apache-2.0
 * Most voters are lost with their disks, and the operator follows
 * docs/operations/recovery.md. That takes less than a lease, so workers and
 * holders may still be running when the recovered member starts. */
#include "base/ensure.h"
#include "etf/build.h"
#include "io/sys.h"
#include "node/consensus/consensus.h"
#include "recovery/recover.h"
#include "sim/cluster/oracle/oracle.h"
#include "sim/cluster/system/system.h"

#include <glob.h>
#include <inttypes.h>
#include <string.h>

enum { TEXT_SIZE = 32, IDENTITY_SIZE_MAX = 16 * 1024, PATIENCE_MS = 3000 };

struct survivors {
    struct host *hosts[RECOVER_DIRS_MAX]; /* the first becomes the cluster */
    size_t count;
    struct host *standby; /* keeps its directory; NULL: none */
};

static struct recover recover;
static const struct host *joined_standby;
static uint64_t joined_id; /* the member that it has become */

static uint32_t choose(uint32_t bound)
{
    return (uint32_t)rng_below(&world.hosts[OPERATOR].rng, bound);
}

static struct survivors choose_survivors(const struct membership *now)
{
    struct survivors survivors = {.count = 0};
    const uint32_t first = choose(now->voter_count);
    const uint32_t wanted = 1 + choose(now->voter_count / 2);

    for (uint32_t i = 0; i < now->voter_count && survivors.count < wanted;
         i++) {
        struct host *host =
            members_host_of(now->voters[(first + i) % now->voter_count]);

        if (host != NULL && host->is_in_service) {
            survivors.hosts[survivors.count++] = host;
        }
    }
    if (now->learner_count > 0) {
        survivors.standby = members_host_of(now->learners[0]);
    }
    return survivors;
}

/* --- The command ---------------------------------------------------------- */

static void open_dirs(const struct survivors *survivors)
{
    const char *dirs[RECOVER_DIRS_MAX];
    struct buf error;

    for (size_t i = 0; i < survivors->count; i++) {
        dirs[i] = survivors->hosts[i]->name;
    }
    world.current = survivors->hosts[0];
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    memset(&recover, 0, sizeof(recover));
    if (recover_open(&recover, dirs, survivors->count, &error) != 0) {
        world_fail("recover plan", "%.*s", (int)error.size, error.data);
    }
    buf_close(&error);
}

/* Puts the newest log first. Returns false if no recovery is needed. */
static bool plan(struct survivors *survivors)
{
    struct host *newest;
    bool has_quorum;

    open_dirs(survivors);
    /* The command has flushed each directory, but only one disk has seen it. */
    for (size_t i = 0; i < survivors->count; i++) {
        disk_take_as_flushed(survivors->hosts[i]->disk);
    }
    has_quorum = recover_has_quorum(&recover);
    newest = survivors->hosts[recover.newest];
    survivors->hosts[recover.newest] = survivors->hosts[0];
    survivors->hosts[0] = newest;
    if (!has_quorum) {
        history_recover(&recover.survivors[recover.newest].machine,
                        survivors->hosts, survivors->count);
    }
    recover_close(&recover);
    return !has_quorum;
}

/* Returns whether it has finished, and not been cut off by a crash. */
static bool apply(const struct survivors *survivors, const char *cluster)
{
    const struct recover_request request = {.cluster = cluster};
    struct disk *disk = survivors->hosts[0]->disk;
    struct buf error;
    bool has_crashed;

    open_dirs(survivors);
    if (choose(3) == 0) {
        disk_plan_crash(disk, 1 + choose(24), choose(3) * 50);
    }
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (recover_apply(&recover, &request, &error) != 0) {
        world_fail("recover apply", "%.*s", (int)error.size, error.data);
    }
    buf_close(&error);
    if (recover.epoch != 0) {
        oracle_recovered(recover.epoch);
    }
    recover_close(&recover);
    has_crashed = disk_has_crashed(disk);
    disk_repair(disk);
    disk_release(disk);
    return !has_crashed;
}

/* A command that was cut off has to be repeated only if the directory is still
 * that of the old cluster. */
static void apply_until_done(const struct survivors *survivors)
{
    char first[TEXT_SIZE] = "";
    char cluster[TEXT_SIZE];

    do {
        open_dirs(
            &(struct survivors){.hosts = {survivors->hosts[0]}, .count = 1});
        (void)snprintf(cluster, sizeof(cluster), "%016" PRIx64,
                       recover.survivors[0].descriptor.cluster);
        recover_close(&recover);
        if (first[0] == '\0') {
            memcpy(first, cluster, sizeof(first));
        }
    } while (strcmp(first, cluster) == 0 && !apply(survivors, cluster));
}

/* --- The other members ---------------------------------------------------- */

/* A standby that hadn't heard of its admission is still a new member. */
static bool has_admitted(const struct host *member, uint64_t id)
{
    return member->node != NULL &&
           membership_roles(consensus_membership(member->node), id) != 0;
}

/* As the library of an embedded member does. */
static void join(struct host *standby, const struct host *member)
{
    struct caller *caller = operator_caller();
    const uint64_t id = standby->member_id;
    char path[DISK_PATH_SIZE];
    struct buf identity;
    struct buf arguments;

    (void)snprintf(path, sizeof(path), "%s/identity", member->name);
    world.current = &world.observer;
    buf_init(&identity, IDENTITY_SIZE_MAX + 1);
    ensure(sys_read_file(path, IDENTITY_SIZE_MAX, &identity) == 0);
    buf_init(&arguments, (size_t)IDENTITY_SIZE_MAX * 2);
    etf_put_binary(term_cons(&arguments), buf_bytes(&identity));
    etf_put_nil(&arguments);
    member_put_in_service(standby);
    while (standby->member_id == id && !has_admitted(member, id)) {
        caller->member = standby;
        caller_send(caller, PATIENCE_MS, "cluster_merger:join",
                    buf_bytes(&arguments));
        while (caller->is_waiting) {
            world_tick();
        }
        operator_pause("the standby");
    }
    buf_close(&identity);
    buf_close(&arguments);
    joined_standby = standby->member_id != id ? standby : NULL;
    joined_id = standby->member_id;
}

static void restart_others(const struct survivors *survivors,
                           const bool was_in_service[MEMBER_HOSTS])
{
    /* It goes first, or the empty members would find the old cluster there. */
    if (survivors->standby != NULL && survivors->standby->member_id != 0) {
        join(survivors->standby, survivors->hosts[0]);
    }
    FOREACH_MEMBER_HOST (host) {
        if (!host->is_in_service && was_in_service[host_index(host)]) {
            member_put_in_service(host);
            if (!world.shape.is_automatic) {
                operator_add_voter(host);
            }
        }
    }
}

/* members.md: files stay if "its cluster was merged or recovered". */
void recovery_check_files(void)
{
    char pattern[DISK_PATH_SIZE];
    glob_t found;

    if (joined_standby == NULL || joined_standby->member_id != joined_id) {
        return;
    }
    (void)snprintf(pattern, sizeof(pattern), "%s/before-*/state.mdb",
                   joined_standby->name);
    if (glob(pattern, 0, NULL, &found) != 0) {
        world_fail("old files deleted",
                   "%s has deleted what it had of the recovered cluster",
                   joined_standby->name);
    }
    globfree(&found);
    tally(TALLY_OF_KEPT_FILES);
}

/* --- The procedure -------------------------------------------------------- */

static void recover_from(struct survivors *survivors)
{
    bool was_in_service[MEMBER_HOSTS];

    apply_until_done(survivors);
    FOREACH_MEMBER_HOST (host) {
        was_in_service[host_index(host)] = host->is_in_service;
        host->is_in_service = host == survivors->hosts[0];
        if (!host->is_in_service &&
            (host != survivors->standby || !world.shape.is_automatic ||
             !was_in_service[host_index(host)])) {
            member_wipe(host);
        }
    }
    tally(TALLY_OF_RECOVERIES);
    world_pass(1 + choose(3000));
    restart_others(survivors, was_in_service);
}

void recovery_lose_majority(void)
{
    const struct host *leader = members_leader();
    struct survivors survivors;

    if (leader == NULL || consensus_membership(leader->node)->voter_count < 2) {
        return;
    }
    survivors = choose_survivors(consensus_membership(leader->node));
    if (survivors.count == 0) {
        return;
    }
    world.is_spared = true;
    FOREACH_MEMBER_HOST (host) {
        member_crash(host, 0);
    }
    faults_repair(NULL);
    if (plan(&survivors)) {
        recover_from(&survivors);
    }
    world.is_spared = false;
}
