/* SPDX-License-Identifier: Apache-2.0
 * Opens and closes this member's stores of states and of entries, together with
 * the coordinator that uses them, and gives their threads the work of a turn.
 */
#include "node/journal/recorder.h"
#include "node/memory/memory.h"
#include "node/states/entries/entries.h"
#include "node/states/internal.h"

static void wake(void *arg)
{
    const struct node *node = (const struct node *)arg;

    loop_wake(node->loop);
}

/* Called on the writer thread. */
static void changed(void *arg, enum state_db_change change, struct bytes id,
                    uint64_t epoch, uint64_t seq)
{
    struct node *node = (struct node *)arg;

    if (change == STATE_DB_DAMAGED) {
        damaged_note(&node->states->damaged, id, false);
    } else {
        recorder_stored(node, change, id, epoch, seq);
    }
}

/* `is_begun`: the data directory was used before, so missing files are an
 * error, and are not created empty. */
int states_open(struct node *node, bool is_begun, struct buf *error)
{
    struct state_db_config config = {.dir = node->settings->data_dir,
                                     .map_size = node->settings->state_map_size,
                                     .is_batched = true,
                                     .never_paces =
                                         !node->settings->pace_commits,
                                     .changes_max = memory_changes_max(node),
                                     .ready = wake,
                                     .changed = changed,
                                     .ready_arg = node};
    int rv = is_begun ? state_db_require(config.dir, error) : 0;

    node->states->set_aside.is_store_new = state_db_is_absent(config.dir);
    if (rv == 0) {
        rv = state_db_open(&config, error, &node->states->db);
    }
    if (rv == 0) {
        rv = holder_open(node, error);
    }
    if (rv == 0 && states_file(node).size_max < config.map_size) {
        log_line(LOG_WARN, "states_limit_lowered",
                 "state_map_size=%llu limit=%llu",
                 (unsigned long long)config.map_size,
                 (unsigned long long)states_file(node).size_max);
    }
    if (rv == 0) {
        rv = state_table_new(node->self->id, rng_next(&node->rng),
                             &node->states->table);
    }
    if (rv == 0) {
        state_follow(node->states->table, states_find_replica_set, node);
        lags_member_up(node, node->self);
        set_aside_open(node);
        rv = readiness_open(node, is_begun, error);
    }
    return rv;
}

void states_close(struct node *node)
{
    sizes_close(node);
    db_reads_close(node);
    state_db_close(node->states->db);
    state_table_free(node->states->table);
    node->states->db = NULL;
}

/* Wakes the writer threads at the end of a turn, so that all requests of the
 * turn share one fsync. */
void states_release(struct node *node)
{
    state_db_release(node->states->db);
    entry_db_release(node->states->holder.db);
}

uint64_t states_deadline_ms(const struct node *node)
{
    return u64_min(
        state_deadline_ms(node->states->table),
        u64_min(entry_rounds_deadline_ms(node), pause_deadline_ms(node)));
}
