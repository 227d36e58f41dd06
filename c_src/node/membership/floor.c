/* SPDX-License-Identifier: Apache-2.0 */
#include "node/membership/floor.h"

#include "base/err.h"
#include "node/membership/internal.h"

#include <sysexits.h>

/* Enough to meet the members, and for an election among them. */
static constexpr uint64_t patience_ms = 5000;

static_assert(COMMAND_VERSION_FLOOR == 9, "the messages name the floor");

#define NEEDS_FLOOR "this release needs cluster version 9, but "

static const char held_text[] =
    NEEDS_FLOOR "the version is held below it; start this member with its "
                "previous release, run `quorate cluster version --release`, "
                "and then upgrade it again";

/* The directory has the version before the log is applied. */
static bool is_reached(const struct node *node)
{
    return node_is_at_floor(node) ||
           node->membership->descriptor.version >= COMMAND_VERSION_FLOOR;
}

static bool is_held(const struct node *node)
{
    return version_hold_forbids(node, COMMAND_VERSION_FLOOR);
}

int floor_check(const struct node *node, struct buf *error)
{
    /* In a new directory the file holds the version at the floor. */
    if (is_reached(node) || consensus_stored_index(node) == 0) {
        return 0;
    }
    if (version_hold_has_new_file(node)) {
        buf_printf(error,
                   NEEDS_FLOOR
                   "%s/%s holds the version below it; to upgrade without a way "
                   "back, delete that file, or run `quorate cluster version "
                   "--release` with the previous release",
                   node->settings->data_dir, VERSIONS_HOLD_FILE);
        return ERR_UNSUPPORTED;
    }
    if (is_held(node) && node->members.count == 1) {
        buf_printf(error, "%s", held_text);
        return ERR_UNSUPPORTED;
    }
    return 0;
}

/* --- Members of 0.13 ------------------------------------------------------ */

static bool stays_below(const struct link_version *peer)
{
    return peer->known >= COMMAND_VERSION_FLOOR && !peer->has_floor &&
           peer->cluster < COMMAND_VERSION_FLOOR;
}

/* Returns a member that keeps members of 0.13 from raising the version, or
 * NULL. */
static const struct member *find_missing(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        const struct link *link = links_find(node, member->name);

        if (member != node->self &&
            (link == NULL || (link->version.known != 0 &&
                              link->version.known < COMMAND_VERSION_FLOOR))) {
            return member;
        }
    }
    return NULL;
}

bool floor_admits(const struct node *node, const struct link *link)
{
    const struct link_version *peer = &link->version;

    if (is_reached(node) || peer->cluster >= COMMAND_VERSION_FLOOR) {
        return true;
    }
    if (stays_below(peer)) {
        return !peer->is_held && !membership_is_waiting(node) &&
               find_missing(node) == NULL;
    }
    return !peer->is_held || !is_held(node);
}

/* Returns a peer of 0.13 whose cluster is below the floor, or NULL. A peer that
 * has yet to apply its log says 1, whatever the version is. */
static const struct link_version *find_below(const struct node *node)
{
    const struct link_version *found = NULL;

    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        const struct link_version *peer = &link->version;

        if (peer->shares_cluster && peer->cluster >= COMMAND_VERSION_FLOOR) {
            return NULL;
        }
        if (peer->shares_cluster && stays_below(peer) &&
            (peer->cluster > COMMAND_VERSION_FIRST || peer->is_held ||
             peer->has_first_version) &&
            (found == NULL || peer->is_held)) {
            found = peer;
        }
    }
    return found;
}

/* --- Giving up ------------------------------------------------------------ */

/* Returns whether the log holds the version, and no peer can bring a release.
 */
static bool stays_held(const struct node *node)
{
    return is_held(node) &&
           (members_up(&node->members) == 1 ||
            (consensus_leader(node) != 0 &&
             consensus_applied_term(node) == consensus_term(node)));
}

static void give_up(struct node *node, const struct link_version *peer)
{
    const struct member *missing = find_missing(node);
    struct buf why;

    buf_init(&why, SETTINGS_ERROR_SIZE_MAX);
    if (peer == NULL || peer->is_held) {
        buf_printf(&why, "%s", held_text);
    } else if (missing != NULL) {
        buf_printf(
            &why,
            NEEDS_FLOOR
            "the members of 0.13 stay at %u until %.*s runs 0.13 too; start or "
            "upgrade that member, or remove it with `quorate member remove`",
            peer->cluster, (int)missing->name.size, missing->name.data);
    } else {
        buf_printf(&why,
                   NEEDS_FLOOR
                   "the members of 0.13 stay at %u; `quorate health` shows why",
                   peer->cluster);
    }
    buf_put_u8(&why, 0);
    node_fail(node, EX_CONFIG, "start_failed",
              buf_error(&why) == 0 ? (const char *)why.data : held_text);
    buf_close(&why);
}

void floor_tick(struct node *node)
{
    uint64_t *stuck_ms = &node->membership->versions.stuck_ms;
    const struct link_version *peer;

    if (is_reached(node)) {
        *stuck_ms = 0;
        return;
    }
    peer = find_below(node);
    if (peer == NULL && !stays_held(node)) {
        *stuck_ms = 0;
    } else if (*stuck_ms == 0) {
        *stuck_ms = node->now_ms;
    } else if (node->now_ms - *stuck_ms >= patience_ms) {
        give_up(node, peer);
    }
}
