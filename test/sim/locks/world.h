/* SPDX-License-Identifier: Apache-2.0
 * Three whole members and their callers in one thread, in virtual time.
 *
 * The first three files replace functions of the product and of the C library,
 * because the linker takes the first definition of a name:
 *
 *   loop.c      io/loop.h, the clocks and the random numbers
 *   threads.c   the threads of the stores, as coroutines
 *   net.c       io/peers.h: links that are slow, stall and break
 *   members.c   starts, crashes and turns of members
 *   faults.c    what goes wrong, and when
 *   callers.c   nodes that send calls as gen_server:call does
 *   holders.c   what they call
 *   restore.c   a final backup, and its restore into a new cluster
 *   oracle.c    what must hold
 *   main.c      seeds */
#ifndef QUORATE_TEST_SIM_LOCKS_WORLD_H
#define QUORATE_TEST_SIM_LOCKS_WORLD_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/rng.h"
#include "dist/inbox.h"
#include "node/shared/node.h"
#include "settings/settings.h"

enum {
    MEMBERS = 3,
    CALLERS = 9,
    OPERATOR = MEMBERS + CALLERS - 1, /* the last host */
    HOSTS = MEMBERS + CALLERS,
    NAME_SIZE = 32,
    PPM = 1000 * 1000,
    DRIFT_MAX_PPM = 10 * 1000,
};

/* Two ids are only acquired, and the second of them is also deleted. The third
 * is written without an epoch, until holders come in the middle of a run. */
enum id { ID_HELD, ID_DELETED, ID_UNOWNED, IDS };

extern const char *const id_names[IDS];

struct host {
    char name[NAME_SIZE];
    uint64_t boot_us;  /* its clock at the time 0 */
    uint32_t rate_ppm; /* of its clock */
    uint64_t frozen_until_ms;
    struct peers *peers; /* NULL: it doesn't run */

    /* Only of members. */
    struct settings settings;
    struct node *node;
    uint64_t down_until_ms;
    uint64_t slow_until_ms;
    uint32_t slow_ms; /* the longest write until then */
};

struct world {
    uint64_t seed;
    struct rng rng;
    uint64_t now_ms; /* the true time */
    bool is_traced;
    bool is_calm;    /* holders begin nothing new */
    bool is_private; /* only the operator reaches the members */
    bool is_restoring;
    uint32_t latency_ms;
    uint64_t stalled_until_ms[HOSTS][HOSTS]; /* by sender and receiver */
    struct host hosts[HOSTS];
    struct host *current; /* whose code runs */
};

extern struct world world;

/* --- main.c --------------------------------------------------------------- */

uint32_t draw(uint32_t bound);
uint32_t draw_between(uint32_t low, uint32_t high);
bool chance(uint32_t percent);
void trace(const char *format, ...) PRINTF_LIKE(1, 2);
_Noreturn void world_fail(const char *format, ...) PRINTF_LIKE(1, 2);
void world_tick(void); /* one millisecond */
void world_pass(uint64_t ms);

/* --- loop.c --------------------------------------------------------------- */

uint64_t host_clock_ms(const struct host *host);
/* Gives the current member a turn, if it has input, work or a deadline. */
void loop_step(struct loop *loop);

/* --- threads.c ------------------------------------------------------------ */

/* Runs the threads of the current member that are due. */
void threads_step(void);
/* Returns the time at which work that the current member begins now is done. */
uint64_t disk_due_ms(void);

/* --- net.c ---------------------------------------------------------------- */

/* Delivers what has arrived. Returns whether there was anything. */
bool net_receive(struct peers *peers);
void net_flush(struct peers *peers);
/* Ends the link between two hosts. What is under way is lost. */
void net_break(struct host *a, struct host *b);

/* --- members.c ------------------------------------------------------------ */

void members_begin(const char *dir); /* a new cluster */
void members_step(void);
void member_crash(struct host *host, uint64_t down_ms);
struct host *members_leader(void); /* of the newest term, or NULL */
/* Returns a member that takes itself for the leader, but is frozen or deposed;
 * or NULL. */
struct host *members_doubtful_leader(void);

/* --- faults.c ------------------------------------------------------------- */

void faults_begin(void);
void faults_step(void);
void faults_repair(void);

/* --- callers.c ------------------------------------------------------------ */

struct caller {
    struct host *host;
    struct inbox inbox;
    struct host *member; /* for its next call; NULL: any */
    uint32_t number;     /* of its last call */
    bool is_waiting;
    uint64_t give_up_ms;
    struct buf answer; /* as a term; empty: none came */
    struct buf text;   /* the same as text, or "no answer" */
};

struct caller *caller_of(size_t host);
void callers_begin(void);
void callers_step(void);
/* Sends a call, and gives up after `patience_ms`. `function` is
 * "module:function". The arguments are a term, or its text as for terms_put().
 */
void caller_send(struct caller *caller, uint32_t patience_ms,
                 const char *function, struct bytes arguments);
void caller_ask(struct caller *caller, uint32_t patience_ms,
                const char *function, const char *format, ...)
    PRINTF_LIKE(4, 5);
bool caller_got(const struct caller *caller, const char *beginning);
/* Returns whether the call may be repeated, and may have had an effect. */
bool caller_is_unclear(const struct caller *caller);
/* Returns the number behind this text in the answer; 0: there is none. */
uint64_t caller_number(const struct caller *caller, const char *text);

/* --- holders.c ------------------------------------------------------------ */

void holders_begin(uint64_t duration_ms);
void holders_step(void);
/* Requires that each id can be read and acquired. */
void holders_finish(void);

/* --- restore.c ------------------------------------------------------------ */

void restore_into_new_cluster(const char *dir);

/* --- oracle.c ------------------------------------------------------------- */

/* A holder may rely on its lock until this true time. */
void oracle_promise(enum id id, uint64_t epoch, uint64_t until_ms);
void oracle_release_sent(enum id id, uint64_t epoch);
/* Returns the last epoch that has ended without a release; 0: none. */
uint64_t oracle_last_expired(enum id id);
void oracle_awaited(enum id id, uint64_t epoch);
/* Looks at the records that this member has applied. */
void oracle_watch(const struct node *node);
/* Another cluster follows. Returns the greatest epoch so far. */
uint64_t oracle_end_cluster(void);

enum access_kind { ACCESS_READ, ACCESS_ACQUIRE, ACCESS_WRITE, ACCESS_DELETE };
enum access_outcome { ACCESS_UNKNOWN, ACCESS_DONE, ACCESS_REFUSED };

/* A call that reads or changes a state. Its number is the value that it writes,
 * and 0 stands for no state. */
struct access {
    uint64_t number;
    enum access_kind kind;
    enum id id;
    enum access_outcome outcome;
    bool is_unowned; /* a write without an epoch */
    uint64_t epoch;  /* 0: not known */
    uint64_t seq;
    uint64_t found;
    uint64_t begin; /* in the order of all beginnings and ends */
    uint64_t end;
};

struct access *oracle_begin(enum access_kind kind, enum id id);
void oracle_end(struct access *access, enum access_outcome outcome);
void oracle_check_history(void);

/* What a run has done, to notice a simulation that tests nothing. */
struct tally {
    uint64_t grants;
    uint64_t renewals;
    uint64_t expiries;
    uint64_t writes;
    uint64_t unowned_writes;
    uint64_t deletions;
    uint64_t restores;
};

extern struct tally *tally; /* shared by all seeds */

#endif
