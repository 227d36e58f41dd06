/* SPDX-License-Identifier: Apache-2.0
 * States in PostgreSQL (node/postgres/README.md). The database is one
 * more replica, DATABASE_REPLICA, which each member reaches by its own
 * connections.
 *
 * A file calls only files above it in this list:
 *
 *   failover.c     the states and moves of a member in a takeover
 *   status.c       whether the database can be used, and the binding
 *   listing.c      reads all rows, page by page
 *   tables.c       the tables of the whole cluster, as rows
 *   row_entries.c  keeps the row entries equal to the log
 *   carryover.c    what else a successor needs of the log
 *   lost_rows.c    records lost states for a successor
 *   work_hold.c    holds the work of states that have gone back
 *   requests.c     requests to that replica
 *   answers.c      acknowledges a change once the database has it
 *   choice.c       which store a state belongs in
 *   migration.c    finds out when all states are in that store
 *   adopt.c        begins to take over the rows of a lost cluster
 *   adopt_rows.c   brings these rows into the log
 *   salvage.c      brings back sandboxes whose entries are lost
 *   scan.c         compares all rows with the log
 *   absence.c      proves that a state without an entry has no sandbox
 *   evicted.c      stores the entries of evicted sandboxes
 *   stored.c       what the unapplied log says about the database
 *   standing.c     what the rules in takeover/ need to know of this member
 *   lease_rule.c   `postgres_failover`: no lease outlasts the beat for long
 *   succession.c   takes over when the heartbeat has stopped
 *   hold.c         keeps a new cluster from starting without earlier states
 *   dismiss.c      lets it start without them
 *   beat.c         the leader's heartbeat in the database
 *   switchover.c   proves that a promoted standby has lost nothing
 *   watch.c        probes the database, and decides the status
 *   others.c       which other members reach the database
 *   trouble.c      when any member last had trouble with it
 *   connecting.c   tries whether a new connection can be opened
 *   census.c       counts what `store accept` would lose
 *   calls.c        status, migrate and accept */
#ifndef QUORATE_NODE_POSTGRES_POSTGRES_H
#define QUORATE_NODE_POSTGRES_POSTGRES_H

#include "node/calls/requests.h"
#include "node/postgres/failover.h"
#include "registry/database.h"
#include "registry/outbox.h"
#include "state/coordinator.h"

extern const struct part postgres_part;

/* Checks the URL and the settings, without connecting. On error both append a
 * sentence. */
[[nodiscard]] int postgres_check(const struct settings *settings,
                                 struct buf *error);
[[nodiscard]] int postgres_open(struct node *node, struct buf *error);

/* In each turn: postgres_drain() handles the jobs that are done, and
 * postgres_release() gives the database its work. */
void postgres_set_cluster(struct node *node, uint64_t cluster);
void postgres_drain(struct node *node);
void postgres_release(struct node *node);

/* Passes on a request of the coordinator, which repeats it if it gets lost. */
void postgres_submit(struct node *node, const struct state_send *send);

/* Takes the next answer; the caller closes it. STATE_STATUS_IO means that the
 * database is not available. */
bool postgres_take(struct node *node, struct buf *ret_message);

/* Returns whether the answer that was just taken refuses a seal because the
 * database has lost the state of this sandbox. */
bool postgres_has_lost(const struct node *node, struct bytes id);

static inline bool postgres_stores(const struct sandbox *sandbox)
{
    return sandbox->replica_count == 1 &&
           sandbox->replicas[0] == DATABASE_REPLICA;
}

/* --- The condition of the database, as this member sees it ---------------- */

enum postgres_status {
    POSTGRES_NOT_CONFIGURED,
    POSTGRES_STARTING, /* it answers, and the leader has to take a step */
    POSTGRES_READY,
    POSTGRES_UNAVAILABLE,
    POSTGRES_SUSPECT, /* it may have lost commits */
    POSTGRES_FENCED,  /* the rows were adopted, or are newer than the log */
};

enum postgres_status postgres_status(const struct node *node);
const char *postgres_why(const struct node *node); /* of the status; or "" */
bool postgres_is_available(const struct node *node);

/* Returns why the database has refused or delayed work lately, or NULL. */
const char *postgres_refusal(const struct node *node);

/* Returns why new connections keep failing while the open ones work, or NULL.
 */
const char *postgres_connect_error(const struct node *node);

/* Returns the number of states in the database. */
uint64_t postgres_count(const struct node *node);
/* During an adoption: the number that the former owner had; 0 if unknown. */
uint64_t postgres_count_expected(const struct node *node);

/* Returns whether another cluster has adopted this cluster's states. */
bool postgres_was_adopted(const struct node *node);

/* Returns whether the members' log has gone back in time. */
bool postgres_log_is_outdated(const struct node *node);

/* Returns whether the database may have sandboxes that a recovery has missed,
 * and that the leader is about to adopt. */
bool postgres_may_know_more(const struct node *node);

/* --- Held work (work_hold.c) ---------------------------------------------- */

/* Gives the options with which a worker has to read the sandbox's state; valid
 * until the next call. ERR_STORE: they aren't known yet. */
[[nodiscard]] int work_hold_options(struct node *node,
                                    const struct sandbox *sandbox,
                                    struct bytes *ret_options);

/* Returns the options of a pending hold that a sandbox lacks. */
struct outbox_hold postgres_missing_mark(const struct node *node,
                                         const struct sandbox *sandbox);

static inline bool postgres_lacks_mark(const struct node *node,
                                       const struct sandbox *sandbox)
{
    return !outbox_hold_is_empty(postgres_missing_mark(node, sandbox));
}

/* Return whether servers may still lack their marks; and their cutoffs. */
bool postgres_hold_is_pending(const struct node *node);
bool postgres_cutoff_is_pending(const struct node *node);

/* Takes the id of a row that lacks it; valid until the next call. */
bool postgres_next_unmarked(struct node *node, struct bytes *ret_id);

/* --- Recovery (census.c) -------------------------------------------------- */

/* Returns what this member's `store accept` of the last day found, or NULL. */
const char *postgres_accepted(const struct node *node);

/* Returns whether the heartbeat proves that the database lacks commits. */
bool postgres_lacks_commits(const struct node *node);

/* Returns the id or key that names the states to adopt: those of the only
 * predecessor, or this cluster's own. 0: there is no such row. */
uint64_t postgres_adoptable(const struct node *node);

/* --- New clusters --------------------------------------------------------- */

/* Return whether the states of an earlier cluster hold this cluster; and
 * whether they do, or it has not read the database yet. */
bool postgres_is_held(const struct node *node);
bool postgres_may_be_held(const struct node *node);

/* Returns whether it has `postgres_failover`, and can't serve before it has
 * taken over, or has read in the database that there is nothing to take. */
bool postgres_awaits_takeover(const struct node *node);

/* Returns whether it is held by a cluster that still writes its heartbeat. */
bool postgres_awaits_running(const struct node *node);

/* The check of readiness; `source` is the node. */
bool postgres_is_ready(const void *source, struct buf *why);

/* --- Takeovers (`postgres_failover`) -------------------------------------- */

/* Returns whether a lease must end by the worker's clock, even while its member
 * is down. */
bool postgres_limits_leases(const struct node *node);

/* Returns whether this member may tell a worker now that its lease was granted
 * or renewed. `worker` is NULL if the log doesn't know it. */
bool postgres_allows_lease(const struct node *node,
                           const struct worker *worker);

/* If this member is the last, completes the rows, and lets the next cluster
 * take over at once. Returns whether that is still under way, and so is to be
 * called again. */
bool postgres_is_handing_over(struct node *node);

/* `ret_cluster`: the id with which a member restarts if it is SUCCEEDING. */
enum failover_state postgres_failover_state(const struct node *node,
                                            uint64_t *ret_cluster);

/* Returns whether this member may join a successor of which it has only heard
 * from another node. */
bool postgres_may_follow(const struct node *node);

/* Returns why no node would take over if the beat stopped, or NULL. */
const char *postgres_failover_obstacle(const struct node *node);

/* Appends what would stop a new node from taking over, although the members of
 * this cluster could. False: nothing would. */
bool postgres_blocks_new_node(const struct node *node, struct buf *why);

/* Returns whether the role may not use the table quorate.carryover. */
bool postgres_lacks_carryover(const struct node *node);

/* Returns whether the database has the configuration up to a revision. */
bool postgres_has_config(const struct node *node, uint64_t revision);

/* Returns whether a takeover may yet bring the tables of a predecessor. */
bool postgres_awaits_tables(const struct node *node);

/* Log a change from that time that has no effect; and each item of the
 * configuration that is not in the table `kept`. */
void postgres_log_lost_change(const char *table, struct bytes key,
                              const char *why);
void postgres_log_lost_config(struct bytes items, struct bytes kept,
                              const char *why);

/* Returns whether the last worker before this cluster, or before the restart of
 * its only member, may have crashed. */
bool postgres_follows_crash(const struct node *node);
/* The same if it is known, however long ago that was. */
bool postgres_has_found_crash(const struct node *node);

/* Returns how many rows this member has found missing within the last day. */
uint64_t postgres_count_lost(const struct node *node);

/* Returns what the log says about backups, with the past of its predecessors.
 * That is incomplete while the cluster is taking over. */
struct backups postgres_backups(const struct node *node);
bool postgres_is_taking_over(const struct node *node);
struct backups_lineage postgres_lineage(const struct node *node);

static inline bool postgres_can_fail_over(const struct node *node)
{
    return node->settings->postgres_failover &&
           postgres_failover_obstacle(node) == NULL;
}

/* --- The choice of the store; on the leader ------------------------------- */

/* Returns whether the new state of this call goes into the database. */
bool postgres_is_chosen(const struct node *node, const struct api_request *api);

/* Returns whether its state is in a database that is known to be down. */
bool postgres_refuses_start(const struct node *node,
                            const struct sandbox *sandbox);

/* Returns whether options ask for a database, and this member has none. */
bool postgres_is_lacking(const struct node *node, struct bytes options);

/* Returns whether options ask for the members, which a takeover would lose. */
bool postgres_forbids_store(const struct node *node, struct bytes options);

/* Returns true if a call can't create its sandbox now. It has then failed, or
 * is started again once the database is ready. */
bool postgres_holds_creation(struct node *node, struct request *request);

/* Returns the store that a state has to move to, or STORE_ANY. */
enum state_store postgres_misplaced(const struct node *node, struct bytes key,
                                    const struct replica_set *replica_set);

/* While a migration may have work, the leader passes over all states, and
 * reports each one, and the end of each pass. */
bool postgres_is_migrating(const struct node *node);
void postgres_pass_state(struct node *node, struct bytes key,
                         const struct replica_set *replica_set);
void postgres_end_pass(struct node *node);

/* Has the leader write the entry of a sandbox after its IMPORTED. */
void postgres_note_restored(struct node *node, const struct sandbox *sandbox);

#endif
