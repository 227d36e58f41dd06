/* SPDX-License-Identifier: Apache-2.0
 * The life of a member: open, serve, close. */

#include "node/member.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "base/version.h"
#include "cluster/descriptor.h"
#include "node/audit_log/audit_log.h"
#include "node/backups/backups.h"
#include "node/calls/requests.h"
#include "node/configuration/configuration.h"
#include "node/consensus/consensus.h"
#include "node/dashboard/dashboard.h"
#include "node/eviction/eviction.h"
#include "node/internal.h"
#include "node/journal/recorder.h"
#include "node/links/links.h"
#include "node/links/trust.h"
#include "node/locks/locks.h"
#include "node/membership/membership.h"
#include "node/memory/memory.h"
#include "node/merging/merging.h"
#include "node/monitoring/monitoring.h"
#include "node/partitions/partitions.h"
#include "node/postgres/postgres.h"
#include "node/releases/releases.h"
#include "node/sandboxes/sandboxes.h"
#include "node/scheduling/scheduling.h"
#include "node/security/security.h"
#include "node/server_modules/server_modules.h"
#include "node/shared/locals.h"
#include "node/spans/spans.h"
#include "node/states/states.h"
#include "node/tracing/tracing.h"
#include "node/violations/violations.h"
#include "node/workers/workers.h"
#include "store/volatile_disk.h"

#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    EXIT_SOFTWARE = 70,
    EXIT_IOERR = 74,
    EXIT_CONFIG = 78,
    MAPPED_SIZE_MIN = 1024 * 1024,
    KEPT_SIZE_MAX = 16 * 1024 * 1024,
    TICK_MS = 50,     /* interval of parts_tick() */
    ALONE_MS = 20000, /* less than the application waits for a member */
};

static const struct part lifecycle_part = {
    .name = "lifecycle",
    .size = sizeof(struct lifecycle),
    .place = offsetof(struct node, lifecycle),
    .handlers = PART_HANDLERS(status_handlers)};

/* Events of the log follow this order: the journal records them first, the
 * scheduler learns of a lease before the agent, and callers are informed last.
 * Closing follows the reverse order: first the calls waiting in other parts
 * end, then sending stops, then the log and the states are closed. */
static const struct part *const parts[] = {
    &recorder_part,   &audit_part,
    &spans_part,      &eviction_part,
    &membership_part, &scheduling_part,
    &security_part,   &workers_part,
    &merging_part,    &backups_part,
    &postgres_part,   &states_part,
    &sandboxes_part,  &consensus_part,
    &links_part,      &partitions_part,
    &calls_part,      &monitoring_part,
    &dashboard_part,  &tracing_part,
    &violations_part, &configuration_part,
    &releases_part,   &server_modules_part,
    &memory_part,     &locks_part,
    &lifecycle_part,  NULL,
};

static void command_event(void *arg, const struct command_event *event)
{
    parts_event((struct node *)arg, event);
}

/* The member of a killed node runs a little longer. Until it has left epmd, the
 * new node would connect to that member, and join the cluster of its data. A
 * member with workers never waits: its node may hold a lease until `leads`. */
static bool awaits_name(const struct node *node)
{
    return links_name_may_be_taken(node) &&
           node->machine.registry.workers.count == 0 &&
           !node->lifecycle->supervisor.has_no_epmd;
}

/* Informs the supervisor once calls are answered, even if only with
 * `no_quorum`: a member may wait a long time to be added. */
static void tell_supervisor(struct node *node)
{
    if (!node->settings->supervised || node->lifecycle->is_announced ||
        awaits_name(node)) {
        return;
    }
    node->lifecycle->is_announced = true;
    (void)printf("ready %s %u\n", node->settings->name,
                 (unsigned)links_port(node));
    if (consensus_is_leader(node)) {
        /* Leases last a full term from then on. */
        (void)printf("leads %llu\n",
                     (unsigned long long)consensus_leader_since_ms(node));
    }
    (void)fflush(stdout);
}

static void caught_up(struct node *node, struct consensus_read *read, int rv)
{
    (void)read;
    node->lifecycle->is_catching_up = false;
    node->is_ready = rv == 0; /* otherwise it is tried again */
}

/* Begins a linearizable read, which shows how much was committed before this
 * start. */
static void catch_up(struct node *node)
{
    struct lifecycle *lifecycle = node->lifecycle;

    if (!node->is_ready && !lifecycle->is_catching_up &&
        consensus_leader(node) != 0 && node_is_at_floor(node)) {
        lifecycle->is_catching_up = true;
        lifecycle->catch_up.done = caught_up;
        consensus_read(node, &lifecycle->catch_up);
    }
}

/* Returns whether this member has looked for the others long enough. They may
 * stay away for hours, or its cluster may have merged into another one,
 * which the application finds once it runs. */
static bool is_left_alone(const struct node *node)
{
    return consensus_leader(node) == 0 &&
           node->now_ms - node->started_ms >= ALONE_MS;
}

static void announce_serving(struct node *node)
{
    if (node->lifecycle->is_serving || membership_is_waiting(node) ||
        is_left_alone(node)) {
        tell_supervisor(node);
        return;
    }
    if (!node_is_at_floor(node) || merging_is_beginning(node) ||
        consensus_leader(node) == 0 ||
        node->machine.applied_index < consensus_commit_index(node)) {
        return;
    }
    node->lifecycle->is_serving = true;
    log_line(LOG_INFO, "ready", "name=%s port=%u", node->settings->name,
             (unsigned)links_port(node));
    tell_supervisor(node);
}

static void housekeeping(struct node *node)
{
    service_manager_tick(&node->lifecycle->manager, node->now_ms);
    if (node->lifecycle->tick_due_ms <= node->now_ms) {
        node->lifecycle->tick_due_ms = node->now_ms + TICK_MS;
        parts_tick(node);
        supervisor_tick(node);
        secret_files_tick(node, &node->lifecycle->secret_files);
    }
}

/* Does everything that the input of this turn requires. docs/architecture.md
 * has a drawing. */
void member_turn(struct node *node)
{
    if (node->is_stopping) {
        return;
    }
    node->now_ms = loop_now_ms(node->loop);
    recorder_set_cluster(node, membership_descriptor(node)->cluster);
    postgres_set_cluster(node, membership_descriptor(node)->cluster);
    workers_begin_turn(node);
    consensus_drain(node);
    states_drain(node);
    consensus_tick(node);
    consensus_apply(node);
    requests_turn(node);
    membership_turn(node);
    housekeeping(node);
    states_turn(node);
    locks_turn(node);
    eviction_turn(node);
    controller_turn(node);
    releases_turn(node);
    backups_turn(node);
    workers_turn(node);
    catch_up(node);
    consensus_flush(node);
    consensus_apply(node);
    workers_end_turn(node);
    announce_serving(node);
    shutdown_turn(node);
    loop_set_deadline(node->loop,
                      u64_min(u64_min(node->lifecycle->tick_due_ms,
                                      restart_limit_deadline_ms(node)),
                              u64_min(consensus_deadline_ms(node),
                                      states_deadline_ms(node))));
}

static void flushed(void *arg)
{
    states_release((struct node *)arg);
    postgres_release((struct node *)arg);
}

static void on_signal(void *arg, int signum)
{
    struct node *node = (struct node *)arg;

    log_line(LOG_INFO, "signal", "signal=%d", signum);
    if (signum == SIGHUP) {
        secret_files_reload(node);
        return;
    }
    if (signum == SIGTERM || signum == SIGINT) {
        shutdown_begin(node, false);
    }
}

static void on_stdin(void *arg, struct bytes bytes)
{
    supervisor_input((struct node *)arg, bytes);
}

/* Opens the stores in this order, so that the directory of another member or
 * cluster isn't changed. */
static int open_stores(struct node *node, struct buf *error)
{
    struct lifecycle *lifecycle = node->lifecycle;
    struct consensus_config log = {.is_begun = false};
    int rv = sys_lock_dir(node->settings->data_dir, &lifecycle->lock, error);

    if (rv == 0) {
        lifecycle->is_locked = true;
        rv = recorder_lock(node, error);
    }
    if (rv == 0) {
        rv = membership_open(node, &log, error);
    }
    if (rv == 0) {
        rv = consensus_open(node, &log, error);
    }
    if (rv == 0) {
        rv = membership_verify(node, error);
    }
    if (rv == 0) {
        rv = states_open(node, log.is_begun, error);
    }
    if (rv == 0 && !log.is_begun) {
        rv = membership_begin(node, error);
    }
    if (rv == 0) {
        /* Last, since a refused start must not change anything. */
        sys_make_private(node->settings->data_dir);
        recorder_begin(node, membership_descriptor(node)->cluster);
    }
    return rv;
}

static int open_node(struct node *node, loop_cb *turn, struct buf *error)
{
    struct loop_config loop = {
        .turn = turn, .flushed = flushed, .on_signal = on_signal, .arg = node};
    int rv;

    if (node->settings->supervised) {
        loop.on_stdin = on_stdin;
    }
    rv = loop_new(&loop, &node->loop);
    if (rv != 0) {
        buf_printf(error, "the event loop cannot be made: %s", err_text(rv));
        return rv;
    }
    loop_set_busy_poll(node->loop, node->settings->busy_poll_us);
    node->now_ms = loop_now_ms(node->loop);
    node->started_ms = node->now_ms;
    rv = postgres_open(node, error);
    rv = rv != 0 ? rv : open_stores(node, error);
    if (rv == 0) {
        trust_read_file(node);
        partitions_start(node);
        rv = links_listen(node, error);
    }
    if (rv == 0) {
        membership_listening(node);
        rv = monitoring_listen(node, error);
        rv = rv != 0 ? rv : tracing_start(node, error);
        node->lifecycle->tick_due_ms = node->now_ms;
        loop_wake(node->loop);
    }
    return rv;
}

/* Initializes the shared state and that of the parts. */
static int init_node(struct node *node, const struct settings *settings)
{
    uint64_t seed;

    node->settings = settings;
    sys_random(&seed, sizeof(seed));
    rng_init(&node->rng, seed);
    command_machine_init(&node->machine, rng_next(&node->rng), command_event,
                         node);
    worker_locals_init(node);
    result_init(node);
    return parts_open(node, parts);
}

struct node *member_new(const struct settings *settings)
{
    struct node *node = mem_alloc(sizeof(*node));

    /* If memory runs out here the process exits, so nothing is freed. */
    return node != NULL && init_node(node, settings) == 0 ? node : NULL;
}

int member_open(struct node *node, loop_cb *turn, struct buf *error)
{
    const struct settings *settings = node->settings;
    int rv;

    log_set_level((enum log_level)settings->log_level);
    rv = links_read_cookies(node, error);
    if (rv == 0) {
        log_line(LOG_INFO, "starting", "version=%s name=%s data_dir=%s",
                 version_release, settings->name, settings->data_dir);
        rv = links_open_tls(node, error);
    }
    return rv == 0 ? open_node(node, turn, error) : rv;
}

void member_close(struct node *node)
{
    /* The links go first, so waiting callers get no answer. */
    links_leave(node);
    parts_close(node);
    sandbox_locals_free(node);
    worker_locals_close(node);
    command_machine_close(&node->machine);
    members_close(&node->members);
    result_close(node);
    service_manager_close(&node->lifecycle->manager);
    if (node->lifecycle->is_locked) {
        sys_unlock_dir(&node->lifecycle->lock);
    }
    parts_free(node);
    if (node->loop != NULL) {
        loop_free(node->loop);
    }
    mem_free(node);
}

static int exit_code_of(int rv)
{
    switch (rv) {
    case 0:
        return 0;
    case ERR_NOMEM:
        return EXIT_SOFTWARE;
    case ERR_IO:
    case ERR_CORRUPT:
    case ERR_NO_SPACE:
        return EXIT_IOERR;
    default:
        return EXIT_CONFIG;
    }
}

static void turn(void *arg)
{
    member_turn((struct node *)arg);
}

/* Runs a member until it ends. `ret_begins_anew`: it was dropped by its
 * cluster, and is to be opened again. */
static int run(const struct settings *settings, bool *ret_begins_anew)
{
    struct node *node = member_new(settings);
    struct buf error;
    int rv;

    *ret_begins_anew = false;
    if (node == NULL) {
        log_line(LOG_ERROR, "start_failed", "why=\"%s\"", err_text(ERR_NOMEM));
        return EXIT_SOFTWARE;
    }
    if (!settings->supervised) {
        /* A supervised member would inherit its node's service manager. */
        service_manager_open(&node->lifecycle->manager);
    }
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    rv = member_open(node, turn, &error);
    if (rv == 0) {
        node->is_disk_volatile = volatile_disk_has(settings->data_dir);
        /* Don't wait for a majority, because the services on other hosts may be
         * started only after this service is ready. */
        (void)service_manager_tell(&node->lifecycle->manager, "READY=1");
        rv = loop_run(node->loop);
    } else {
        if (error.size == 0) {
            buf_printf(&error, "%s: %s", settings->data_dir, err_text(rv));
        }
        log_line(LOG_ERROR, "start_failed", "why=\"%.*s\"", (int)error.size,
                 (const char *)error.data);
    }
    rv = rv != 0 ? exit_code_of(rv) : node->exit_code;
    buf_close(&error);
    *ret_begins_anew = rv == 0 && node->begins_anew;
    member_close(node);
    log_line(LOG_INFO, "stopped", "exit_code=%d", rv);
    return rv;
}

int member_run(const struct settings *settings)
{
    bool begins_anew = true;
    int rv = 0;

#ifdef __GLIBC__
    /* Big buffers then grow by remapping their pages instead of copying, and
     * return their memory when freed. An error only costs speed. */
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_SIZE_MIN);
    /* Smaller buffers are reused: fetching their pages from the kernel each
     * time costs more than copying a state. */
    (void)mallopt(M_TRIM_THRESHOLD, KEPT_SIZE_MAX);
#endif
    while (begins_anew) {
        rv = run(settings, &begins_anew);
        /* Its supervisor starts it again, since the cookie comes from there. */
        begins_anew = begins_anew && !settings->supervised;
    }
    return rv;
}
