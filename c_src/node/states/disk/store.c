/* SPDX-License-Identifier: Apache-2.0
 * Watches this member's store of states: logs when it is full, damaged or
 * failing, reports that to the health checks, and gives up the leadership if
 * the disk seems to break. */
#include "base/err.h"
#include "node/states/disk/disk.h"
#include "node/states/shared/data.h"

enum {
    REFUSALS_MIN = 3,    /* values in a row without room: a lasting problem */
    REFUSING_MS = 60000, /* after the last of them */
};

enum { MAKE_WAY_AGAIN_MS = 60000 };

/* Returns whether the store is damaged or fails. A full store doesn't count,
 * since it is as full on other members. */
static bool is_broken(const struct node *node)
{
    return node->states->db_unreadable > 0 ||
           (node->states->db_trouble != 0 &&
            node->states->db_trouble != ERR_NO_SPACE);
}

const char *states_store(const struct node *node)
{
    if (node->states->db_trouble == 0) {
        return node->states->db_unreadable > 0 ? "corrupt" : "ok";
    }
    return err_atom(node->states->db_trouble);
}

const char *states_pacing(const struct node *node)
{
    return entry_db_is_paced(node->states->holder.db)
               ? "active"
               : state_db_pacing(node->states->db);
}

struct states_file states_file(const struct node *node)
{
    const struct states *states = node->states;
    uint64_t states_size = state_db_figures(states->db)->used_size;
    uint64_t entries_size = entry_db_status(states->holder.db).used_size;

    return (struct states_file){
        .used_size = u64_max(states_size, entries_size),
        .total_size = states_size + entries_size,
        .size_max = state_db_figures(states->db)->size_max,
        .refused = state_db_figures(states->db)->no_room,
        .is_failing = states->db_trouble != 0,
        .is_refusing = node->now_ms < states->refusing_until_ms,
        .unreadable = states->db_unreadable};
}

/* Gives up the leadership: on a disk that has failed in part, the log may fail
 * next. At most once a minute, since the next leader's disk may be no
 * better. */
static void make_way(struct node *node)
{
    if (is_broken(node) && consensus_is_leader(node) &&
        consensus_membership(node)->voter_count > 1 &&
        node->now_ms >= node->states->db_make_way_ms) {
        node->states->db_make_way_ms = node->now_ms + MAKE_WAY_AGAIN_MS;
        consensus_step_down(node);
    }
}

/* Logs problems of the store for the operator. Callers only see refusals. */
static void tell_trouble(struct node *node)
{
    uint64_t unreadable;
    int trouble = state_db_trouble(node->states->db, &unreadable);

    if (unreadable > node->states->db_unreadable) {
        log_line(LOG_ERROR, "states_damaged", "dir=%s unreadable_blocks=%llu",
                 node->settings->data_dir, (unsigned long long)unreadable);
    }
    if (trouble != 0 && trouble != node->states->db_trouble) {
        log_line(LOG_WARN, "states_failing", "dir=%s why=\"%s\"",
                 node->settings->data_dir, err_text(trouble));
    } else if (trouble == 0 && node->states->db_trouble != 0) {
        log_line(LOG_INFO, "states_work", "dir=%s", node->settings->data_dir);
    }
    node->states->db_unreadable = unreadable;
    node->states->db_trouble = trouble;
}

/* Notices a store that keeps refusing values for lack of space, even if it
 * reports no error as a whole (`db_trouble`). */
void store_tick(struct node *node)
{
    struct states *states = node->states;
    uint64_t count = state_db_figures(states->db)->no_room_in_a_row;

    if (count < REFUSALS_MIN) {
        states->refusing_until_ms = 0;
    } else if (count != states->refusals_in_a_row) {
        if (node->now_ms >= states->refusing_until_ms &&
            states->db_trouble == 0) {
            log_line(LOG_WARN, "states_failing", "dir=%s why=\"%s\"",
                     node->settings->data_dir, err_text(ERR_NO_SPACE));
        }
        states->refusing_until_ms = node->now_ms + REFUSING_MS;
    }
    states->refusals_in_a_row = count;
}

void store_watch(struct node *node)
{
    tell_trouble(node);
    make_way(node);
}
