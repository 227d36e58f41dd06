/* SPDX-License-Identifier: Apache-2.0
 * Members that evict sandboxes, in virtual time
 * (test/sim/eviction/README.md). They run the production code for
 * eviction in node/, on real stores of entries. These files are linked first,
 * so their functions replace the production functions of the same name:
 *
 *   log.c        the replicated log: one array, which members apply late
 *   members.c    starts, crashes and links
 *   stores.c     the threads of the stores; records of states in memory
 *   files.c      files that go back in time
 *   database.c   the statements of PostgreSQL
 *   sandboxes.c  callers and owners
 *   oracle.c     what must hold
 *   cases.c      fixed orders of events
 *   main.c       time and faults */
#ifndef QUORATE_TEST_SIM_EVICTION_WORLD_H
#define QUORATE_TEST_SIM_EVICTION_WORLD_H

#include "base/attr.h"
#include "base/ensure.h"
#include "base/mem.h"
#include "node/states/entries/entries.h"
#include "node/states/internal.h"
#include "registry/kept_states.h"
#include "state/replica.h"
#include "store/postgres/pg_row.h"

enum { HOSTS = 5, IDS = 4, LOG_MAX = 1 << 15, TICK_MS = 50 };

/* The events of a queue stay in order. The first queues are a host's links. */
enum {
    QUEUE_ENTRY_READS = HOSTS,
    QUEUE_ENTRY_PAGES,
    QUEUE_ENTRY_WRITES,
    QUEUE_STATES,
    QUEUE_ROWS,
    QUEUE_BIG_ROWS,
    QUEUE_RESULTS,
    QUEUE_PROPOSALS,
    QUEUE_SUBMITTED,
    QUEUE_LOG,
    QUEUES
};

struct packet {
    uint8_t data[256];
    size_t size;
};

/* An earlier content of a member's directory. */
struct files {
    struct buf entries; /* empty: there was no such file */
    struct buf snapshot;
    struct state_replica states[IDS];
    struct packet items[IDS];
};

enum { FILE_ENTRIES = 1, FILE_STATES = 2, FILE_SNAPSHOT = 4, FILES_ALL = 7 };

struct host {
    struct node node; /* first; see host_of() */
    uint64_t id;
    uint64_t run; /* changes with each crash */
    uint64_t applied;
    uint64_t ready_index;
    uint64_t restored_index;
    uint64_t free_ms[QUEUES];
    bool is_running;
    bool is_cut[HOSTS];
    bool is_full;
    bool has_gone_back; /* its entries, and it has not been replaced since */
    bool is_outdated;   /* it has noticed that */
    char dir[272];
    struct files copy;
    struct buf lost_entries; /* the file that the copy has replaced */
    uint8_t flags;           /* enum member_flag */
    struct buf snapshot;
    struct entry_db *entries;
    struct state_replica states[IDS];
    struct pg_job *result;
};

struct event {
    struct list link;
    void (*happen)(struct event *event);
    struct host *host;
    uint64_t run;
    uint64_t due_ms;
    uint64_t from;
    uint64_t number;
    proposal_done_fn *done;
    void *arg;
    struct pg_job *job; /* owned; its event outlives a crash */
    struct bytes bytes; /* after this structure */
};

struct leadership {
    uint64_t leader;
    uint64_t term;
    struct membership membership;
};

struct logged {
    struct packet command;
    struct leadership leadership;
    uint64_t evicted[IDS]; /* as in struct fact, after the command */
    uint64_t run;          /* of the leader, for `done` */
    proposal_done_fn *done;
    void *arg;
};

/* What is true of an id. */
struct fact {
    uint64_t created_epoch; /* 0: there is no sandbox */
    uint64_t value;         /* the epoch of its last acknowledged write */
    uint64_t evicted;       /* the hash of its entry, or 0 */
    struct packet item;
    enum entry_store store;
    bool is_doubtful; /* the database has lost a commit about it */
    bool is_lost;     /* ... and with that its state, or its removal */
    bool is_damaged;  /* a file of entries has lost an item of it */
    bool is_exposed;  /* ... and a majority may not notice that */
    bool is_outdated; /* ... on all holders, which may have an earlier entry */
    bool is_given_up; /* ... and the loss was accepted without its replicas */
    bool has_old_replica; /* a file of states has lost its last write */
};

struct row {
    struct pg_row row;
    struct packet entry;
    struct packet item;
    uint64_t value;
    uint64_t last_tombstone; /* its version, also after it has been pruned */
};

struct tables {
    struct row rows[IDS];
    uint64_t horizon;
};

struct world {
    struct rng rng;
    uint64_t seed;
    uint64_t now_ms;
    uint32_t late_percent; /* of the events */
    uint32_t database_percent;
    uint32_t page_max; /* items */
    uint32_t version;  /* of the cluster */
    uint8_t rf;        /* of new sandboxes; 0: any */
    struct list events;
    struct host hosts[HOSTS];
    struct node committed; /* only its machine, which has the whole log */
    struct leadership leadership;
    uint64_t index;
    uint64_t lease;
    struct fact facts[IDS];
    struct tables primary;
    struct tables standby;
    bool is_changed; /* since oracle_check() */
};

extern struct world world;
extern struct logged world_log[LOG_MAX];

static inline struct host *host_of(const struct node *node)
{
    return &world.hosts[(const struct host *)node - world.hosts];
}

static inline uint32_t draw(uint32_t bound)
{
    return (uint32_t)rng_below(&world.rng, bound);
}

static inline struct bytes packet_bytes(const struct packet *packet)
{
    return bytes_of(packet->data, packet->size);
}

static inline struct packet packet_of(struct bytes bytes)
{
    struct packet packet = {.size = bytes.size};
    uint8_t *room = packet.data;

    ensure(bytes.size <= sizeof(packet.data));
    (void)bytes_copy_to(&room, bytes);
    return packet;
}

static inline void must(int rv)
{
    ensure(rv == 0);
}

/* cases.c */
void case_entry_of_a_migrated_sandbox(void);
void case_tombstone_of_a_predecessor(void);
void case_all_entries_go_back(void);
void case_only_the_digest_shows_a_loss(void);
void case_only_the_leader_looks(void);
void case_the_only_replica_is_away(void);
void case_a_holder_falls_behind_the_horizon(void);
void case_an_item_is_deleted(void);
void case_an_item_is_deleted_after_the_pass(void);
void case_a_copy_arrives_after_the_removal(void);
void case_a_copy_arrives_after_the_successor(void);
void case_a_deleted_item_returns_after_a_migration(void);
void case_a_deleted_item_returns_after_a_removal(void);
void case_a_late_tombstone_replaces_a_deleted_item(void);
void case_the_holder_fails_during_the_only_eviction(void);

/* main.c */
void world_tick(void);
void world_schedule(struct host *host, size_t queue, struct event event);
void world_trace(const char *format, ...) PRINTF_LIKE(1, 2);
_Noreturn void world_fail(const char *problem);

/* log.c */
bool sim_commit(struct command command); /* false: it was refused */
void sim_elect(const struct host *leader);
void sim_follow(struct host *host);
void sim_save_snapshot(struct host *host);
void sim_load_snapshot(struct host *host);
void sim_install_snapshot(struct host *host);

/* members.c */
void host_start(struct host *host);
void host_crash(struct host *host);
void host_tick(struct host *host);
void host_turn(struct host *host);
void hosts_link(void);

/* stores.c */
void disk_open(struct host *host);
struct packet disk_item(const struct host *host, size_t id);
bool disk_request(struct host *host, const struct state_message *request);

/* files.c */
void files_open(struct host *host);
void files_close(struct host *host);
void files_copy(void); /* of all members */
/* `host` NULL: on all members. `which` has bits such as FILE_ENTRIES. */
void files_go_back(struct host *host, unsigned which);
void files_replace_outdated(struct host *host);

/* database.c */
void sql_bind(void);
void sql_write(size_t id, uint64_t value);
void sql_prune(uint64_t horizon);
void sql_fail_over(void);
void sql_delete_item(size_t id);

/* sandboxes.c; the ids are in order */
struct bytes id_of(size_t id);
size_t number_of_id(struct bytes id);
struct sandbox *sandbox_of(size_t id);
void owner_attach(void);
void owner_run(size_t id);
void owner_create(size_t id);
void owner_move(size_t id);
void owner_remove(size_t id);
void owner_act(size_t id);
void caller_act(struct host *host, size_t id);
void operator_act(size_t id, enum kept_step step);

/* oracle.c */
void oracle_event(void *arg, const struct command_event *event);
void oracle_arrived(size_t id, const struct command *command);
void oracle_read(const struct host *host, size_t id, const struct entry *entry);
void oracle_cleared(uint32_t bucket);
/* After files have changed: notes the losses that no rule can cover. */
void oracle_files_changed(void);
void oracle_check(void);
/* Returns the work that the members have yet to do, or NULL. */
const char *oracle_unfinished(void);

#endif
