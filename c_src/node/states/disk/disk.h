/* SPDX-License-Identifier: Apache-2.0
 * This member's store of states: its health, its scrub, and deletions. */
#ifndef QUORATE_NODE_STATES_DISK_DISK_H
#define QUORATE_NODE_STATES_DISK_DISK_H

#include "node/states/shared/shared.h"

struct entry;
struct state_replica;

/* --- store.c -------------------------------------------------------------- */

/* Returns an atom: `ok`, or the problem of the store. */
const char *states_store(const struct node *node);

/* Returns an atom: whether either store paces its commits, or why not. */
const char *states_pacing(const struct node *node);

/* The files of states and of entries here. Each has the limit `size_max`. */
struct states_file {
    uint64_t used_size;  /* of the fuller file */
    uint64_t total_size; /* of both files */
    uint64_t size_max;
    uint64_t unreadable; /* blocks */
    uint64_t refused;    /* values without room, since the start */
    bool is_failing;     /* writes fail as a whole */
    bool is_refusing;    /* all recent values found no capacity */
};
struct states_file states_file(const struct node *node);

/* Logs what is wrong with the store, and lets another member lead. */
void store_watch(struct node *node);
void store_tick(struct node *node); /* notices that values find no capacity */

/* --- deletion.c ----------------------------------------------------------- */

/* The only function that deletes this member's replicas. What came after the
 * epoch `until` is spared. ERR_BUSY: try again later. */
[[nodiscard]] int states_delete(struct node *node, struct bytes key,
                                enum deletion_reason reason, uint64_t until);

/* Deletes this member's replica of a state that the log entry `index` has
 * ended, with the promises: of its last epoch, and since version 3 of replica
 * sets. ERR_BUSY.
 */
[[nodiscard]] int states_forget(struct node *node, struct bytes key,
                                uint64_t epoch, uint64_t index);

/* Returns whether the registry alone proves that no sandbox or conflict copy
 * has this key. */
bool deletion_is_absent(const struct node *node, struct bytes key);

/* Returns whether it proves that the key, which is not loaded, has no state on
 * the members. PostgreSQL may have one. */
bool deletion_is_off_members(const struct node *node, struct bytes key);

/* Deletes what earlier sandboxes have left under the id of this entry.
 * ERR_BUSY. */
[[nodiscard]] int deletion_of_predecessor(struct node *node,
                                          const struct entry *entry);

void deletion_open(struct node *node);
void deletion_close(struct node *node);
void deletion_tick(struct node *node); /* carries out postponed deletions */
void deletion_event(struct node *node, const struct command_event *event);
bool deletion_delays_snapshot(struct node *node, uint64_t index);
const char *deletion_reason_name(enum deletion_reason reason);

[[nodiscard]] int states_sandbox_replaced(struct node *node,
                                          const struct sandbox *was);

/* --- sweep.c -------------------------------------------------------------- */

/* Appends a record to a page for sweep_take(); from any thread. */
void sweep_put(struct buf *page, struct bytes id,
               const struct state_replica *record);

/* Deletes the leftovers among records that were just read from the disk. No
 * further page may follow while sweep_is_busy(). */
void sweep_take(struct node *node, const struct buf *page);
bool sweep_is_busy(const struct node *node);

void sweep_open(struct node *node);
void sweep_close(struct node *node);
void sweep_tick(struct node *node);

/* --- full.c --------------------------------------------------------------- */

/* Tells the leader that this member has no capacity for states; whether
 * the leader was told so of a member. */
void full_tick(struct node *node);
[[nodiscard]] int full_receive(struct node *node, struct link *link,
                               struct bytes message, struct blob *shared);
bool full_is(const struct node *node, uint64_t member);

/* --- sizes.c -------------------------------------------------------------- */

/* Finds the size of the value under a key on this member's disk, which may be
 * stale. False: there is none. */
bool states_size_here(const struct node *node, struct bytes key,
                      size_t *ret_size);

/* The biggest ones on this disk, as of some seconds ago. */
const struct heaviest *states_biggest(const struct node *node);

/* Has all records read once more, by a walk that begins after this call. */
void sizes_walk_again(struct node *node);

/* Once a tick; and before the store is closed. */
void sizes_tick(struct node *node);
void sizes_close(struct node *node);

/* --- size_lookups.c ------------------------------------------------------- */

/* As states_size_here(), for a list of `count` blocks with ids, without
 * blocking the loop. UINT32_MAX: there is none. done() is not called once the
 * store is closed. */
typedef void states_sizes_cb(struct node *node, void *arg,
                             const uint32_t *sizes);
[[nodiscard]] int states_find_sizes(struct node *node, struct bytes ids,
                                    size_t count, states_sizes_cb *done,
                                    void *arg);

/* --- db_reads.c ----------------------------------------------------------- */

struct state_db;

/* Calls `read` in another thread, and then `done` in the loop. Once the store
 * is closed, `read` is left out, and `done` gets no node: it only frees `arg`.
 * After an error neither is called. */
typedef void db_read_cb(struct state_db *db, void *arg);
typedef void db_read_done_cb(struct node *node, void *arg);
[[nodiscard]] int db_reads_start(struct node *node, db_read_cb *read,
                                 db_read_done_cb *done, void *arg);
void db_reads_close(struct node *node); /* waits for reads that are running */

#endif
