/* SPDX-License-Identifier: Apache-2.0 */
#include "unit/node/fixture.h"

#include "base/err.h"
#include "lib/port.h"
#include "node/consensus/consensus.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    PATIENCE_US = 60 * 1000 * 1000,
    PAUSE_NS = 50 * 1000, /* between two rounds of turns */
    REMOVE_DEPTH = 8,
    PATH_SIZE = 128,
};

/* --- Files ---------------------------------------------------------------- */

static int remove_one(const char *path, const struct stat *status, int type,
                      struct FTW *ftw)
{
    (void)status;
    (void)type;
    (void)ftw;
    return remove(path);
}

static void write_cookie(const struct fixture *f)
{
    char path[PATH_SIZE];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/cookie", f->dir);
    fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, "secret\n", 7), 7);
    (void)close(fd);
}

/* --- Settings ------------------------------------------------------------- */

void fixture_set(struct fixture *f, size_t member, const char *name,
                 const char *value)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    assert_ok(settings_set(&f->members[member].settings, SETTINGS_FLAG,
                           bytes_of_string(name), bytes_of_string(value),
                           &error));
    buf_close(&error);
}

static void set_member(struct fixture *f, size_t member)
{
    struct fixture_member *m = &f->members[member];
    char text[PATH_SIZE];

    m->port_fd = port_hold(&m->port);
    settings_init(&m->settings);
    (void)snprintf(text, sizeof(text), "q%zu@127.0.0.1", member + 1);
    fixture_set(f, member, "name", text);
    (void)snprintf(text, sizeof(text), "%s/q%zu", f->dir, member + 1);
    fixture_set(f, member, "data_dir", text);
    (void)snprintf(text, sizeof(text), "%s/cookie", f->dir);
    fixture_set(f, member, "cookie_file", text);
    (void)snprintf(text, sizeof(text), "127.0.0.1:%u", (unsigned)m->port);
    fixture_set(f, member, "listen", text);
    fixture_set(f, member, "epmd", "false");
    fixture_set(f, member, "found", "true");
    fixture_set(f, member, "cluster_size", "1");
    fixture_set(f, member, "log_level",
                getenv("QUORATE_TEST_LOG") != NULL ? "debug" : "error");
    fixture_set(f, member, "state_map_size", "16MiB");
    fixture_set(f, member, "ownership_journal_size", "0");
    fixture_set(f, member, "election_timeout_ms", "50");
    fixture_set(f, member, "heartbeat_interval_ms", "20");
}

/* All first voters know one another. */
static void set_voters(struct fixture *f)
{
    char text[PATH_SIZE];

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        for (size_t k = 0; k < FIXTURE_MEMBERS; k++) {
            (void)snprintf(text, sizeof(text), "q%zu@127.0.0.1=127.0.0.1:%u",
                           k + 1, (unsigned)f->members[k].port);
            fixture_set(f, i, "member", text);
        }
        /* They share a CPU, and wait for their disks. */
        fixture_set(f, i, "election_timeout_ms", "200");
        fixture_set(f, i, "heartbeat_interval_ms", "40");
    }
}

/* --- Life ----------------------------------------------------------------- */

static void turn_member(void *arg)
{
    struct node *node = (struct node *)arg;

    member_turn(node);
    loop_stop(node->loop);
}

static void turn_remotes(void *arg)
{
    struct fixture *f = (struct fixture *)arg;

    loop_stop(f->loop);
}

int fixture_idle(void **state)
{
    struct fixture *f = (struct fixture *)calloc(1, sizeof(*f));
    const struct loop_config config = {.turn = turn_remotes, .arg = f};
    char text[16];
    uint16_t port;

    assert_non_null(f);
    *state = f;
    log_set_level(LOG_ERROR);
    (void)snprintf(f->dir, sizeof(f->dir), "/tmp/quorate-node-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    write_cookie(f);
    f->epmd_fd = port_hold(&port);
    (void)snprintf(text, sizeof(text), "%u", (unsigned)port);
    (void)setenv("ERL_EPMD_PORT", text, 1);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        set_member(f, i);
    }
    assert_ok(loop_new(&config, &f->loop));
    for (size_t i = 0; i < FIXTURE_REMOTES; i++) {
        list_init(&f->remotes[i].heard);
    }
    return 0;
}

int fixture_three(void **state)
{
    int rv = fixture_idle(state);

    set_voters((struct fixture *)*state);
    return rv;
}

/* What a tick does need not be waited for. */
static bool is_in_order(struct node *node)
{
    node->lifecycle->tick_due_ms = 0;
    return node->is_ready && consensus_is_leader(node) &&
           node->machine.version == COMMAND_VERSION_MAX;
}

int fixture_alone(void **state)
{
    int rv = fixture_idle(state);
    struct fixture *f = (struct fixture *)*state;

    fixture_start(f, 0);
    await(f, is_in_order(f->node));
    return rv;
}

int fixture_close(void **state)
{
    struct fixture *f = (struct fixture *)*state;

    for (size_t i = 0; i < FIXTURE_REMOTES; i++) {
        fixture_disconnect(f, &f->remotes[i]);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_stop(f, i);
        (void)close(f->members[i].port_fd);
    }
    loop_free(f->loop);
    (void)close(f->epmd_fd);
    (void)nftw(f->dir, remove_one, REMOVE_DEPTH, FTW_DEPTH | FTW_PHYS);
    free(f);
    return 0;
}

int fixture_try_start(struct fixture *f, size_t member, struct buf *error)
{
    struct fixture_member *m = &f->members[member];
    int rv = settings_check(&m->settings, error);

    assert_null(m->node);
    if (rv != 0) {
        return rv;
    }
    m->node = member_new(&m->settings);
    assert_non_null(m->node);
    rv = member_open(m->node, turn_member, error);
    if (rv != 0) {
        fixture_stop(f, member);
    }
    f->node = f->members[0].node;
    return rv;
}

void fixture_start(struct fixture *f, size_t member)
{
    struct buf error;
    int rv;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = fixture_try_start(f, member, &error);
    if (rv != 0) {
        fail_msg("%.*s", (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
}

void fixture_stop(struct fixture *f, size_t member)
{
    struct fixture_member *m = &f->members[member];

    if (m->node != NULL) {
        member_close(m->node);
        m->node = NULL;
        f->node = f->members[0].node;
    }
}

/* --- Turns ---------------------------------------------------------------- */

void fixture_turn(struct fixture *f)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct fixture_member *m = &f->members[i];

        if (m->node != NULL && !m->stands_still) {
            assert_ok(loop_run(m->node->loop));
        }
    }
    assert_ok(loop_run(f->loop));
    (void)nanosleep(&pause, NULL);
}

uint64_t fixture_patience(void)
{
    return loop_clock_us() + PATIENCE_US;
}

/* The clock of the members. */
static uint64_t boot_ms(void)
{
    struct timespec now;

    assert_int_equal(clock_gettime(CLOCK_BOOTTIME, &now), 0);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

void fixture_pass(struct fixture *f, uint64_t ms)
{
    uint64_t until_ms = boot_ms() + ms;

    while (boot_ms() < until_ms) {
        fixture_turn(f);
    }
}

static struct node *find_leader(const struct fixture *f)
{
    struct node *leader = NULL;
    uint64_t id = 0;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct fixture_member *m = &f->members[i];

        if (m->node != NULL && !m->stands_still) {
            uint64_t known = consensus_leader(m->node);

            if (known == 0 || (id != 0 && known != id)) {
                return NULL;
            }
            id = known;
            leader = consensus_is_leader(m->node) ? m->node : leader;
        }
    }
    return leader != NULL && consensus_is_caught_up(leader) ? leader : NULL;
}

struct node *fixture_leader(struct fixture *f)
{
    struct node *leader = NULL;

    await(f, (leader = find_leader(f)) != NULL);
    return leader;
}

/* --- Programs that end ---------------------------------------------------- */

bool fixture_aborts(void (*function)(void *arg), void *arg)
{
    pid_t child = fork();
    int status = 0;

    assert_true(child >= 0);
    if (child == 0) {
        const struct rlimit no_core = {0, 0};
        int null = open("/dev/null", O_WRONLY | O_CLOEXEC);

        (void)setrlimit(RLIMIT_CORE, &no_core);
        (void)dup2(null, STDERR_FILENO);
        (void)signal(SIGABRT, SIG_DFL);
        function(arg);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT;
}
