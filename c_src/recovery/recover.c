/* SPDX-License-Identifier: Apache-2.0
 * Opens the remaining data directories, and finds the states in them. */
#include "recovery/recover.h"

#include "base/err.h"
#include "base/numbers.h"
#include "consensus/membership.h"

#include <string.h>

/* --- Remaining directories ------------------------------------------------ */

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

static void count_left(struct recover *recover)
{
    const struct membership *membership =
        &recover->survivors[recover->newest].membership;

    for (size_t i = 0; i < recover->count; i++) {
        uint32_t roles =
            membership_roles(membership, recover->survivors[i].descriptor.id);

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

    for (size_t i = 0; rv == 0 && i < count; i++) {
        struct survivor *added = &recover->survivors[i];

        rv = survivor_open(added, dirs[i], error);

        if (rv == 0) {
            rv = check_together(recover, added, error);
        }
        recover->count++;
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

/* --- States --------------------------------------------------------------- */

static bool is_replica(const struct sandbox *sandbox, uint64_t id)
{
    return u64_is_among(id, sandbox->replicas, sandbox->replica_count);
}

/* Returns whether a member may have got the state of a sandbox that moves. */
static bool is_next_replica(const struct sandbox *sandbox, uint64_t id)
{
    for (uint32_t i = 0; sandbox->next != NULL && i < sandbox->next->count;
         i++) {
        if (sandbox->next->replicas[i] == id) {
            return true;
        }
    }
    return false;
}

/* Judges a state by the number of replicas in force that were asked. */
static enum recover_find judge(const struct sandbox *sandbox, uint32_t asked,
                               bool has_copy)
{
    uint32_t lost = sandbox->replica_count - asked;

    if (database_is_among(sandbox->replicas, sandbox->replica_count)) {
        return RECOVER_KEPT;
    }
    if (sandbox->replica_count > 0 && asked == 0 && !has_copy) {
        return RECOVER_LOST;
    }
    if (!has_copy) {
        return RECOVER_NONE;
    }
    return lost > sandbox->replica_count / 2U ? RECOVER_BEHIND : RECOVER_KEPT;
}

int recover_look(struct recover *recover, const struct sandbox *sandbox,
                 enum recover_find *ret_find, struct survivor_state *ret_state,
                 const struct survivor **ret_holder)
{
    struct survivor_state best = {.has_version = false};
    uint32_t asked = 0;

    buf_init(&best.bytes, 0);
    *ret_holder = NULL;
    for (size_t i = 0; i < recover->count; i++) {
        struct survivor *survivor = &recover->survivors[i];
        struct survivor_state state;
        int rv;

        if (is_replica(sandbox, survivor->descriptor.id)) {
            asked++;
        } else if (!is_next_replica(sandbox, survivor->descriptor.id)) {
            continue;
        }
        rv = survivor_state(survivor, sandbox, &state);
        if (rv != 0) {
            buf_close(&state.bytes);
            buf_close(&best.bytes);
            return rv;
        }
        if (state.has_version &&
            (!best.has_version ||
             state_stamp_compare(state.stamp, best.stamp) > 0)) {
            buf_close(&best.bytes);
            best = state;
            *ret_holder = survivor;
        } else {
            buf_close(&state.bytes);
        }
    }
    *ret_find = judge(sandbox, asked, best.has_version);
    *ret_state = best;
    return 0;
}

int recover_walk(struct recover *recover, struct evicted_walk walk)
{
    for (walk.count = 0; walk.count < recover->count; walk.count++) {
        walk.survivors[walk.count] = &recover->survivors[walk.count];
    }
    return evicted_walk(&walk);
}
