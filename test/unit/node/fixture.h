/* SPDX-License-Identifier: Apache-2.0
 * Up to three real members in this process, each with its directory, its port
 * and its loop, and other nodes that call them, work for them, or say that they
 * are members. Nothing runs but in the turns that the test lets them have: a
 * member that gets none stands still.
 *
 * Their time is that of the clock, without the pauses of this process
 * (lib/system/steady_clock.c). A test may call a function of a part with
 * another node->now_ms, which counts until the next turn. */
#ifndef QUORATE_TEST_UNIT_NODE_FIXTURE_H
#define QUORATE_TEST_UNIT_NODE_FIXTURE_H

#include "base/attr.h"
#include "dist/inbox.h"
#include "io/peers.h"
#include "lib/test.h"
#include "node/internal.h"
#include "settings/settings.h"

enum {
    FIXTURE_MEMBERS = 3,
    FIXTURE_REMOTES = 4,
    FIXTURE_TEXT_MAX = 16 * 1024,
};

struct fixture;

/* What another node was told, or answered. */
struct heard {
    struct list link;
    uint32_t number;  /* of the call that it answers; 0: it is a message */
    const char *kind; /* of the message */
    const char *text; /* the body, or the answer */
    struct bytes raw; /* the same as a term */
};

/* Another node, with one link. Functions that it is asked to run give back
 * their arguments. */
struct remote {
    struct peers *peers;
    struct peer *peer; /* its link; NULL: it has none */
    struct inbox inbox;
    struct inbox_peer inbox_peer;
    struct list heard;                   /* the oldest first */
    uint32_t asked;                      /* the number of its last call */
    uint8_t spawned[INBOX_PID_SIZE_MAX]; /* the process of its last spawn */
    size_t spawned_size;                 /* 0: it is not known yet */
};

struct fixture_member {
    struct settings settings;
    struct node *node; /* NULL: it does not run */
    int port_fd;       /* keeps its port for it */
    uint16_t port;
    bool stands_still;
};

struct fixture {
    char dir[64];
    int epmd_fd; /* keeps a port on which there is no port mapper */
    struct fixture_member members[FIXTURE_MEMBERS];
    struct remote remotes[FIXTURE_REMOTES];
    struct loop *loop; /* of the remotes */
    struct node *node; /* the first member */
};

/* Of cmocka: a member that is alone and leads; none that runs yet, of three. */
int fixture_alone(void **state);
int fixture_three(void **state);
/* None that runs, and alone. */
int fixture_idle(void **state);
int fixture_close(void **state);

/* Before its start. */
void fixture_set(struct fixture *f, size_t member, const char *name,
                 const char *value);

/* A start that succeeds; or gives what member_open() does, with its sentence.
 */
void fixture_start(struct fixture *f, size_t member);
int fixture_try_start(struct fixture *f, size_t member, struct buf *error);
void fixture_stop(struct fixture *f, size_t member);

/* A turn for all that run and do not stand still. */
void fixture_turn(struct fixture *f);

/* Lets them have turns until the condition holds; it fails after a long time.
 */
#define await(f, condition)                          \
    do {                                             \
        uint64_t await_until_ = fixture_patience();  \
        while (!(condition)) {                       \
            if (loop_clock_us() > await_until_) {    \
                fail_msg("in vain: %s", #condition); \
            }                                        \
            fixture_turn(f);                         \
        }                                            \
    } while (0)
uint64_t fixture_patience(void);

/* For as long, whatever happens. */
void fixture_pass(struct fixture *f, uint64_t ms);

/* The member that leads, once there is one that all who run know. */
struct node *fixture_leader(struct fixture *f);

/* --- Other nodes ---------------------------------------------------------- */

/* Begins again under this name, with a link to the member. */
struct remote *fixture_connect(struct fixture *f, size_t remote,
                               const char *name, size_t member);
void fixture_disconnect(struct fixture *f, struct remote *remote);

/* Calls module:function(args), by gen_server:call; the text has the arguments
 * as terms_put() takes them. Gives the number of the call. */
uint32_t remote_ask(struct remote *remote, const char *module,
                    const char *function, const char *format, ...)
    PRINTF_LIKE(4, 5);

/* The answer so far, or NULL; how many there were. */
const char *remote_answer(const struct remote *remote, uint32_t number);
uint32_t remote_count_answers(const struct remote *remote, uint32_t number);

/* Asks, and waits for the answer. */
#define ask(f, remote, ...) \
    fixture_await_answer(f, remote, remote_ask(remote, __VA_ARGS__))
const char *fixture_await_answer(struct fixture *f, struct remote *remote,
                                 uint32_t number);

/* The same in a process there, as erpc:call does it; what comes of it is heard
 * as `result`. exit(Pid, kill) ends that process, once it is known. */
void remote_spawn(struct remote *remote, const char *module,
                  const char *function, const char *arguments);
void remote_kill_spawned(struct remote *remote);

/* Sends {quorate, 1, Kind, Body} to a name: `quorate`, `quorate_member`. */
void remote_tell(struct remote *remote, const char *name, const char *kind,
                 const char *format, ...) PRINTF_LIKE(4, 5);
void remote_tell_bytes(struct remote *remote, const char *name,
                       const char *kind, struct bytes binary);

/* The body of the newest message of that kind, or NULL; how many there were;
 * none of them any more. */
const char *remote_heard(const struct remote *remote, const char *kind);
uint32_t remote_count(const struct remote *remote, const char *kind);
void remote_forget(struct remote *remote);

/* That the part is in the text. */
void assert_has(const char *text, const char *part);

/* The number behind `key=>` in a text. */
uint64_t number_of(const char *text, const char *key);

/* --- Workers -------------------------------------------------------------- */

/* These workers renew no lease. Call this first in a test that has so many
 * steps that a busy machine needs longer than a lease for them. */
void fixture_keep_leases(struct fixture *f);

/* A worker whose agent has got its lease: `running` as in its attach. */
struct remote *fixture_worker(struct fixture *f, size_t remote,
                              const char *name, const char *running);
/* Its message `attach`; `more` are further pairs, each with a comma before it.
 */
void worker_attach(struct remote *remote, const char *incarnation,
                   uint64_t clock, const char *running, const char *more);

/* Sandboxes that it is told to start run at once, until the call is answered.
 */
const char *worker_create(struct fixture *f, struct remote *worker,
                          const char *id, const char *options);

/* The incarnation of fixture_worker(). */
#define WORKER_RUN "0123456789abcdef"

/* --- Programs that end ---------------------------------------------------- */

/* Whether the function ends the process by ensure(). */
bool fixture_aborts(void (*function)(void *arg), void *arg);

#endif
