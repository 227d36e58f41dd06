/* SPDX-License-Identifier: Apache-2.0
 * Private to nodes/. */
#ifndef QUORATE_TEST_SIM_CLUSTER_NODES_INTERNAL_H
#define QUORATE_TEST_SIM_CLUSTER_NODES_INTERNAL_H

#include "base/list.h"
#include "etf/term.h"
#include "sim/cluster/nodes/nodes.h"
#include "sim/cluster/workers/workers.h"

#include <ucontext.h>

enum { CALL_MS = 5000, LOOK_MS = 1000, LOOK_SIZE_MAX = 4096 };

/* --- process.c ------------------------------------------------------------ */

struct erlang_node;
typedef void process_fn(struct erlang_node *node);

struct process {
    struct erlang_node *node;
    process_fn *run; /* NULL: it doesn't run */
    ucontext_t context;
    void *stack;
    uint64_t due_ms;
    struct caller caller;
    struct list terms;
};

void process_init(struct process *process, struct erlang_node *node);
void process_spawn(struct process *process, process_fn *run);
void process_step(struct process *process);
void process_kill(struct process *process);

/* The rest acts on the running process. It may be woken earlier by `due_ms`. */
void process_sleep_until(uint64_t until_ms);

/* Terms and answers last until the process ends, or collects its garbage. */
struct bytes make_term(const char *format, ...) PRINTF_LIKE(1, 2);
struct bytes make_list(const struct bytes *terms, size_t count);
struct bytes make_tuple(const struct bytes *terms, size_t count);
struct bytes make_map(const struct bytes *keys_and_values, size_t count);
void process_collect_garbage(void);

#define TERMS(...)         \
    (const struct bytes[]) \
    {                      \
        __VA_ARGS__        \
    }
#define LIST(...)                 \
    make_list(TERMS(__VA_ARGS__), \
              sizeof(TERMS(__VA_ARGS__)) / sizeof(struct bytes))
#define MAP(...)                 \
    make_map(TERMS(__VA_ARGS__), \
             sizeof(TERMS(__VA_ARGS__)) / sizeof(struct bytes))

/* Where Erlang throws, these return false. `ret_answer` may be NULL. */
bool call_once(struct host *member, const char *function,
               struct bytes arguments, uint32_t timeout_ms,
               struct bytes *ret_answer);
/* Repeats the call after errors that may pass. */
bool call_settled(struct host *member, const char *function,
                  struct bytes arguments, uint32_t patience_ms,
                  struct bytes *ret_answer);
bool call_got(const char *beginning); /* as its last answer */

/* --- decision.c ----------------------------------------------------------- */

/* The type quorate_merge:look(). Its terms are found in `raw`. */
struct look {
    size_t size; /* 0: the member hasn't answered */
    uint64_t cluster;
    uint64_t target;
    enum { PHASE_WORKS, PHASE_STOPS, PHASE_WAITS } phase;
    bool leads;
    bool has_grown;
    bool has_data;
    bool has_quorum;
    bool is_unjoined;
    bool is_new; /* its node waits for peers */
    enum { ROWS_NONE, ROWS_OFF, ROWS_SERVE, ROWS_LAPSED } rows; /* `failover` */
    uint64_t key;
    uint64_t generation;
    uint8_t raw[LOOK_SIZE_MAX];
};

enum verdict {
    VERDICT_SAME,
    VERDICT_MERGES,
    VERDICT_STAYS,
    VERDICT_LATER,
    VERDICT_APART
};

static inline struct bytes look_get(const struct look *look, const char *key)
{
    return term_get(bytes_of(look->raw, look->size), key);
}

bool look_at(struct host *member, struct look *ret_look);
uint64_t look_number_of(struct bytes cluster); /* 0: `none` */
bool look_has_merged(const struct look *look, uint64_t cluster);
bool look_was_succeeded(const struct look *mine, const struct look *other);
bool look_is_abandoned(const struct look *mine);
bool look_ranks_after(const struct look *a, const struct look *b);
enum verdict look_decide(const struct look *mine, const struct look *other);

/* --- steps.c, transfer.c -------------------------------------------------- */

enum merge_result { MERGE_JOINED, MERGE_RESUMED, MERGE_NOT_EMPTY, MERGE_WAITS };

/* The type quorate_merge_steps:plan(). */
struct merge {
    struct erlang_node *node;
    struct host *own;
    struct host *target;
    struct look mine;
    struct look theirs;
    enum merge_result result;
};

/* The ids of the history, and then the twin (oracle/twins.c). */
enum { MERGED_MAX = IDS_MAX + 1 };

/* The sandboxes and locks of the source. */
struct listing {
    size_t count;
    bool exists[MERGED_MAX];
    bool is_staying[MERGED_MAX];
    struct bytes workers[MERGED_MAX];
};

/* What the target has of each id; `record` is empty if it has nothing. */
struct copied {
    struct bytes record;
    struct bytes epoch;
    struct bytes version;
};

void steps_run(struct erlang_node *node);
void steps_seek(struct erlang_node *node);
void steps_resume(struct host *own, const struct look *look);

bool transfer_list(const struct merge *merge, struct listing *ret_listing);
bool transfer_ahead(const struct merge *merge, struct bytes attempt, size_t id,
                    const struct listing *listing, struct copied *ret_copied);
bool transfer_rest(const struct merge *merge, struct bytes attempt, size_t id,
                   const struct listing *listing, const struct copied *copied);
bool transfer_tables(const struct merge *merge); /* and the configuration */
bool transfer_conflicts(const struct merge *merge);

/* --- neighbours.c, supervisor.c, platform.c ------------------------------- */

/* The state of quorate_neighbours. */
struct neighbours {
    struct look look;
    struct look told; /* the last one that it has sent */
    struct neighbour {
        struct look look; /* as last received */
        enum verdict verdict;
        uint32_t run;   /* of the connected node; 0: there is none */
        bool is_unsent; /* `told` is on its way there */
    } others[MEMBER_HOSTS];
    bool has_news;
    bool is_merging;
    uint64_t tell_ms;
    uint64_t choose_ms; /* NEVER: it isn't choosing */
    uint64_t active_until_ms;
    uint64_t pause_ms;
    bool waits; /* for peers, before it takes a lease */
    uint64_t started_ms;
};

struct erlang_node {
    struct host *member;
    struct host *worker;
    uint32_t run; /* of the worker, to which the processes belong */
    struct process neighbours_process;
    struct process merge_process;
    struct neighbours neighbours;
    struct merge merge;
    struct look joined; /* of its last target, in this run */
    struct caller late_caller;
    uint64_t line_ms; /* when the member is told of its worker again */
    bool has_told_stop;
    bool is_disk_unused;
    unsigned group;
    uint64_t hidden_until_ms;
    uint64_t kill_ms; /* the end of its grace period; 0: it isn't retired */
};

struct erlang_node *platform_node(size_t index);
/* Returns whether a message of one would reach the other now. */
bool platform_carries(const struct erlang_node *from,
                      const struct erlang_node *to);

void neighbours_start(struct erlang_node *node);
void neighbours_exchange(struct erlang_node *node);
void neighbours_member_ready(struct erlang_node *node);
void neighbours_tell_merged(const struct erlang_node *node, uint64_t source,
                            const struct host *target);
/* Return whether there are other nodes; and whether one has another cluster. */
bool neighbours_exist(const struct erlang_node *node);
bool neighbours_have_other_cluster(const struct erlang_node *node);

void supervisor_step(struct erlang_node *node);

#endif
