/* SPDX-License-Identifier: Apache-2.0
 * Has the states repaired that this member's threads have found damaged on its
 * disk. A state is stored as a record (its version and promises) and a value.
 *
 * With three replicas or more, a replica with a damaged record is lost for its
 * state: it can't know what it has promised. So the leader is told, and moves
 * the state, to the same members if there are no others. The move's copy
 * replaces the record.
 *
 * If only the value is damaged, a read from the others repairs it, and no write
 * has to wait. */
#include "base/ensure.h"
#include "base/mem.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"

enum {
    AGAIN_MS = 30000, /* until a scan checks that the repairs have worked */
};

bool damaged_tell(struct node *node, struct bytes id)
{
    const struct member *leader =
        members_by_id(&node->members, consensus_leader(node));

    if (leader == NULL || !leader->is_up) {
        return false;
    }
    if (leader == node->self) {
        rereplication_renew(node, id);
    } else {
        links_send_member(node, leader->id, "damaged", id);
    }
    return true;
}

struct evicted_damage {
    struct id_buf id;
    bool is_value;
};

static void loaded(struct node *node, void *arg, int rv,
                   const struct entry *entry)
{
    const struct evicted_damage *damage = arg;

    (void)entry;
    if (rv == 0 && damage->is_value) {
        states_repair(node, id_buf_bytes(&damage->id));
    } else if (rv == 0) {
        (void)damaged_tell(node, id_buf_bytes(&damage->id));
    }
    mem_free(arg);
}

/* Repairs work on the registry, so an evicted sandbox is loaded first. */
static void load(struct node *node, struct bytes id, bool is_value)
{
    struct evicted_damage *damage = mem_alloc(sizeof(*damage));

    if (damage != NULL) {
        id_buf_set(&damage->id, id);
        damage->is_value = is_value;
        if (eviction_load(node, id, loaded, damage) != 0) {
            mem_free(damage);
        }
    }
}

/* Returns false if the id has to stay in the list: this member has not caught
 * up with the log, or can't tell a leader. */
static bool handle(struct node *node, const struct damaged *damaged, size_t i)
{
    struct bytes id = bytes_of(damaged->ids[i], damaged->sizes[i]);

    if (!node->is_ready) {
        return false;
    }
    if (evicted_may_have(&node->machine.registry, id)) {
        load(node, id, damaged->is_value[i]);
        return true;
    }
    if (!damaged->is_value[i]) {
        return damaged_tell(node, id);
    }
    states_repair(node, id); /* after a failure the next scrub finds it */
    return true;
}

void damaged_tick(struct node *node)
{
    struct damaged *damaged = &node->states->damaged;

    (void)pthread_mutex_lock(&damaged->lock);
    ensure(damaged->count <= DAMAGED_MAX);
    while (damaged->count > 0 && handle(node, damaged, damaged->count - 1)) {
        damaged->count--;
        damaged->again_ms = node->now_ms + AGAIN_MS;
    }
    (void)pthread_mutex_unlock(&damaged->lock);
    if (damaged->again_ms != 0 && node->now_ms >= damaged->again_ms) {
        damaged->again_ms = 0;
        node->states->sizes_written = 0; /* reads all records again */
    }
}

int damaged_receive(struct node *node, struct link *link, struct bytes message,
                    struct blob *shared)
{
    (void)link;
    (void)shared;
    rereplication_renew(node, message);
    return 0;
}
