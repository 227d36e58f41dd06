/* SPDX-License-Identifier: Apache-2.0
 * One member's files go back in time, or a bit flips in them. The guarantees
 * cover that only for a minority, so it happens to one of at least three intact
 * voters, and none of them hands its vote over until the member is repaired:
 *
 *   copy ──> 3 s without faults ──> damage ──> faults again ──> repair
 *
 * The pause is that of guarantees.md: "One member's log loses at most its last
 * two seconds". For the same reason only bits that were in the copy flip. */
#include "base/ensure.h"
#include "io/sys.h"
#include "sim/cluster/system/system.h"

#include <dirent.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum {
    PAUSE_MS = 3000,
    OBSERVED_MS = 5000,
    FILE_SIZE_MAX = 64 * 1024 * 1024,
    TRIES = 4096,
    RUN_SIZE = 64 /* of a padding's bytes */
};

static const char copy_dir[] = "earlier";

static uint32_t choose(uint32_t bound)
{
    return (uint32_t)rng_below(&world.hosts[OPERATOR].rng, bound);
}

static void path_of(char path[DISK_PATH_SIZE], const char *dir,
                    const char *name)
{
    ensure(snprintf(path, DISK_PATH_SIZE, "%s/%s", dir, name) < DISK_PATH_SIZE);
}

/* --- Going back ----------------------------------------------------------- */

static void bring_back(const struct host *host, const char *name)
{
    char from[DISK_PATH_SIZE];
    char to[DISK_PATH_SIZE];

    path_of(from, copy_dir, name);
    path_of(to, host->name, name);
    if (rename(from, to) == 0) {
        trace("%s goes back in time", to);
    }
}

static void go_back(struct host *host)
{
    const uint32_t choice = choose(10);

    tally(TALLY_OF_OLD_COPIES);
    if (choice < 5) {
        trace("%s goes back in time", host->name);
        disk_remove_tree(host->name);
        ensure(rename(copy_dir, host->name) == 0);
    } else if (choice < 7) {
        bring_back(host, "entries.mdb");
    } else {
        bring_back(host, "state.mdb");
        /* guarantees.md: "its replicas of evicted sandboxes stay old". */
        host->is_damaged = world.shape.evicts;
    }
    if (choice == 7 || choice == 8) {
        bring_back(host, "state.journal");
    }
}

/* --- Flipped bits --------------------------------------------------------- */

/* LMDB's own pages have no checksums, so in its file only states are damaged.
 */
static bool may_flip(struct bytes now, struct bytes old, size_t at,
                     bool is_lmdb)
{
    if (at + RUN_SIZE >= old.size || at + RUN_SIZE >= now.size ||
        now.data[at] == 0 ||
        memcmp(now.data + at, old.data + at, RUN_SIZE) != 0) {
        return false;
    }
    return !is_lmdb ||
           (now.data[at] >= 'a' && now.data[at] <= 'z' &&
            memcmp(now.data + at, now.data + at + 1, RUN_SIZE) == 0);
}

static bool flip_in(const struct host *host, const char *name)
{
    char path[DISK_PATH_SIZE];
    struct buf old;
    struct buf now;
    bool is_flipped = false;

    buf_init(&old, FILE_SIZE_MAX + 1);
    buf_init(&now, FILE_SIZE_MAX + 1);
    path_of(path, copy_dir, name);
    ensure(sys_read_file(path, FILE_SIZE_MAX, &old) == 0);
    path_of(path, host->name, name);
    for (size_t i = sys_read_file(path, FILE_SIZE_MAX, &now) == 0 ? 0 : TRIES;
         i < TRIES && !is_flipped && old.size > 0; i++) {
        const size_t at = choose((uint32_t)old.size);

        is_flipped = may_flip(buf_bytes(&now), buf_bytes(&old), at,
                              strstr(name, ".mdb") != NULL);
        if (is_flipped) {
            trace("a bit flips at %zu of %s", at, path);
            tally(TALLY_OF_FLIPS);
            now.data[at] ^= (uint8_t)(1U << choose(8));
            ensure(sys_write_file(path, buf_bytes(&now)) == 0);
        }
    }
    buf_close(&old);
    buf_close(&now);
    return is_flipped;
}

static void flip_bit(struct host *host)
{
    static const char *const patterns[] = {"*.wal", "*.snap", "state.journal",
                                           "state.mdb", "state.mdb"};
    const char *pattern = patterns[choose(5)];
    struct dirent **entries;
    const int count = scandir(copy_dir, &entries, NULL, alphasort);

    for (int i = count; i-- > 0;) {
        if (!host->is_damaged && fnmatch(pattern, entries[i]->d_name, 0) == 0) {
            host->is_damaged = flip_in(host, entries[i]->d_name);
        }
        free(entries[i]);
    }
    free(entries);
}

/* --- The episode ---------------------------------------------------------- */

static bool take_copy(struct host *host)
{
    const uint64_t id = host->member_id;
    bool is_intact;

    world.is_spared = true;
    faults_repair(NULL);
    is_intact = operator_may_discard(host) && host->node != NULL;
    if (is_intact) {
        disk_copy_all(host->disk, copy_dir);
        world_pass(PAUSE_MS);
        is_intact = operator_may_discard(host) && host->member_id == id;
    }
    world.is_spared = false;
    return is_intact;
}

/* A flipped bit may stay unnoticed, so that disk is replaced in any case. Old
 * files have to be noticed, and their member must recover by itself unless it
 * refuses to start. */
void damage_member(struct host *host, bool flips, uint32_t down_ms)
{
    if (take_copy(host)) {
        world.is_fragile = true;
        world.damaged_until_ms = NEVER;
        member_crash(host, down_ms);
        world.current = &world.observer;
        (flips ? flip_bit : go_back)(host);
        disk_take_as_flushed(host->disk);
        host->may_refuse = true;
        world_pass(down_ms + OBSERVED_MS);
        operator_repair(host);
        world.is_fragile = false;
        world.damaged_until_ms = world.now_ms;
    }
    disk_remove_tree(copy_dir);
}
