/* SPDX-License-Identifier: Apache-2.0
 * Opens the remaining data directories, and counts their votes. */
#include "recovery/recover.h"

#include "base/ensure.h"
#include "base/err.h"
#include "cluster/members.h"
#include "consensus/membership.h"

#include <string.h>

static int check_together(const struct recover *recover,
                          const struct survivor *added, struct buf *error)
{
    const struct survivor *first = &recover->survivors[0];

    for (size_t i = 0; i < recover->count; i++) {
        if (recover->survivors[i].descriptor.id == added->descriptor.id) {
            buf_printf(error, "%s and %s belong to the same member, %s",
                       recover->survivors[i].dir, added->dir,
                       added->descriptor.name);
            return ERR_BADARG;
        }
    }
    if (recover->count > 0 &&
        first->descriptor.cluster != added->descriptor.cluster) {
        buf_printf(error, "%s and %s belong to different clusters", first->dir,
                   added->dir);
        return ERR_BADARG;
    }
    return 0;
}

/* Returns whether a directory has gone back in time, by what the other
 * directories know of it. Running members would not count its vote, so it
 * doesn't count towards a majority here either. */
static bool is_outdated(struct recover *recover,
                        const struct survivor *survivor)
{
    const struct evicted_walk walk =
        recover_walk(recover, &recover->survivors[recover->newest]);
    const struct evicted_set *holders = evicted_set(walk.registry, 0);

    for (size_t i = 0; i < recover->count; i++) {
        const struct directory_entry *known =
            directory_find(&recover->survivors[i].descriptor.directory,
                           survivor->descriptor.id);

        if (known != NULL &&
            known->instance ==
                members_void_instance(survivor->descriptor.instance)) {
            return true;
        }
    }
    return holders != NULL &&
           evicted_set_has(holders, survivor->descriptor.id) &&
           evicted_walk_is_stale(&walk, survivor);
}

static void count_left(struct recover *recover)
{
    const struct membership *membership =
        &recover->survivors[recover->newest].membership;

    for (size_t i = 0; i < recover->count; i++) {
        const struct survivor *survivor = &recover->survivors[i];
        uint32_t roles =
            is_outdated(recover, survivor)
                ? 0
                : membership_roles(membership, survivor->descriptor.id);

        recover->left += (roles & ROLE_VOTER) != 0;
        recover->left_old += (roles & ROLE_VOTER_OLD) != 0;
    }
}

/* Refuses a directory that is given twice, which would seem to be in use. */
static int check_dirs(const char *const *dirs, size_t count, struct buf *error)
{
    for (size_t i = 1; i < count; i++) {
        for (size_t j = 0; j < i; j++) {
            if (strcmp(dirs[i], dirs[j]) == 0) {
                buf_printf(error, "%s is given twice", dirs[i]);
                return ERR_BADARG;
            }
        }
    }
    return 0;
}

int recover_open(struct recover *recover, const char *const *dirs, size_t count,
                 struct buf *error)
{
    int rv = check_dirs(dirs, count, error);

    ensure(count <= RECOVER_DIRS_MAX);
    ensure(recover->count == 0);
    for (size_t i = 0; rv == 0 && i < count; i++) {
        struct survivor *added = &recover->survivors[i];

        rv = survivor_open(added, dirs[i], error);

        if (rv == 0) {
            rv = check_together(recover, added, error);
        }
        recover->count++;
        recover->present[recover->present_count++] = added->descriptor.id;
        if (rv == 0 &&
            survivor_compare(added, &recover->survivors[recover->newest]) > 0) {
            recover->newest = i;
        }
    }
    if (rv == 0) {
        count_left(recover);
    }
    return rv;
}

void recover_close(struct recover *recover)
{
    for (size_t i = 0; i < recover->count; i++) {
        survivor_close(&recover->survivors[i]);
    }
}

bool recover_has_quorum(const struct recover *recover)
{
    const struct membership *membership =
        &recover->survivors[recover->newest].membership;

    return recover->left > membership->voter_count / 2 &&
           (membership->voter_old_count == 0 ||
            recover->left_old > membership->voter_old_count / 2);
}

struct evicted_walk recover_walk(struct recover *recover, struct survivor *log)
{
    struct evicted_walk walk = {.registry = &log->machine.registry,
                                .replayed = &log->replayed,
                                .takes_any_copy = recover->takes_any_copy};

    for (; walk.count < recover->count; walk.count++) {
        walk.survivors[walk.count] = &recover->survivors[walk.count];
    }
    return walk;
}
