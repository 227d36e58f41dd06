/* SPDX-License-Identifier: Apache-2.0
 * Grants leases to workers. While another run of the same name has a lease, a
 * worker gets none, because that run may act until its lease ends. The lease
 * ends at once only if this member knows that nothing of the run is left:
 *
 * - its agent has detached, or this member saw its process end;
 * - its process was on this host, and doesn't exist any more;
 * - the same process is attaching again, which ends everything of its old run
 *   first.
 *
 * Otherwise two nodes have the same name, briefly or permanently. The second
 * one is told on which host the first one is. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "node/links/access.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"
#include "node/workers/attach_message.h"
#include "node/workers/internal.h"

enum { WARN_AGAIN_MS = 60000 };

static int replace_bytes(struct bytes *field, struct bytes value)
{
    void *copy = mem_copy(value.data, value.size);

    if (copy == NULL) {
        return ERR_NOMEM;
    }
    mem_free((void *)(uintptr_t)field->data);
    *field = bytes_of(copy, value.size);
    return 0;
}

static struct agent *agent_new(struct node *node, struct bytes worker)
{
    struct agent *agent = mem_alloc(sizeof(*agent) + worker.size);

    if (agent == NULL) {
        return NULL;
    }
    memcpy(agent + 1, worker.data, worker.size);
    agent->node = node;
    agent->worker = bytes_of(agent + 1, worker.size);
    list_init(&agent->reconciliation.link);
    if (map_put(&node->workers->agents, agent->worker, agent) != 0) {
        mem_free(agent);
        return NULL;
    }
    return agent;
}

/* --- Processes ------------------------------------------------------------ */

static bool is_on_this_host(const struct worker_process *process)
{
    return worker_process_is_on(process, bytes_of_string(host_boot_id()),
                                bytes_of_string(host_pid_namespace())) &&
           process->pid <= INT32_MAX;
}

static bool is_gone(const struct worker_process *process)
{
    return is_on_this_host(process) &&
           process_is_gone((uint32_t)process->pid, process->start_time);
}

static void process_exited(void *arg)
{
    struct agent *agent = (struct agent *)arg;

    agent_died(agent->node, agent, JOURNAL_CAUSE_EXITED);
    process_watch_free(agent->watch);
    agent->watch = NULL;
}

static void watch_process(struct node *node, struct agent *agent,
                          const struct worker_process *process)
{
    if (agent->watch != NULL || !is_on_this_host(process)) {
        return;
    }
    /* Without a watch its lease has to expire, which is slower but as safe. */
    if (process_watch_new(node->loop, (uint32_t)process->pid,
                          process->start_time, process_exited, agent,
                          &agent->watch) != 0) {
        agent->watch = NULL;
    }
}

/* Returns the process of the run that has a worker's lease, as known from the
 * log or the agent here; otherwise an empty one. */
static struct worker_process holder_of(const struct worker *worker,
                                       const struct agent *agent)
{
    bool is_its_agent =
        agent != NULL &&
        agent_is_incarnation(
            agent, bytes_of(worker->incarnation, sizeof(worker->incarnation)));

    return worker_process_decode(worker->process.size == 0 && is_its_agent
                                     ? agent->process
                                     : worker->process);
}

/* --- Other runs ----------------------------------------------------------- */

static bool is_another(const struct worker *worker,
                       const struct attach_message *message)
{
    return worker->lease != 0 &&
           !bytes_equal(
               message->incarnation,
               bytes_of(worker->incarnation, sizeof(worker->incarnation)));
}

/* Returns whether the message was delayed, for instance by a pause of this
 * member, and its process has begun another run since. That run must not lose
 * its lease. */
static bool is_overtaken(const struct worker *worker, const struct agent *agent,
                         const struct attach_message *message)
{
    struct worker_process process = holder_of(worker, agent);

    return worker_process_is_same(&process, &message->process) &&
           message->clock < worker->renewed_clock;
}

/* Returns whether the run that has the lease is known to be over, and records
 * the cause in the journal. */
static bool is_over(struct node *node, const struct worker *worker,
                    const struct agent *agent,
                    const struct attach_message *message)
{
    struct worker_process process = holder_of(worker, agent);

    if (agent != NULL && agent->is_proven_dead &&
        agent->lease == worker->lease) {
        return true; /* already recorded */
    }
    if (is_gone(&process)) {
        recorder_gone(node, worker, JOURNAL_CAUSE_EXITED);
        return true;
    }
    if (worker_process_is_same(&process, &message->process)) {
        /* Available sandboxes may continue under the new lease. */
        recorder_gone(node, worker,
                      attach_message_has_outlived(message)
                          ? JOURNAL_CAUSE_FENCED
                          : JOURNAL_CAUSE_DETACHED);
        return true;
    }
    return false;
}

/* --- Refusals ------------------------------------------------------------- */

static void refuse(struct node *node, struct link *link, struct bytes pid,
                   const char *why)
{
    etf_put_atom(result_begin(node), why);
    links_send_pid(node, link, pid, "refused");
}

/* A member that waits to be taken in grants no lease, but knows those that do.
 */
static void tell_others(struct node *node, struct link *link, struct bytes pid)
{
    struct buf *body = result_begin(node);

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self && member->is_up) {
            etf_put_atom_bytes(term_cons(body), member->name);
        }
    }
    etf_put_nil(body);
    links_send_pid(node, link, pid, "know");
}

static struct bytes host_or_unknown(struct bytes host)
{
    return host.size > 0 ? host : bytes_of_string("another host");
}

static void warn_name_in_use(struct node *node, struct worker *worker,
                             struct bytes holder, struct bytes host)
{
    struct worker_local *local = worker_local(node, worker);

    if (local == NULL) {
        return;
    }
    if (local->refused_ms == 0 ||
        node->now_ms - local->refused_ms >= WARN_AGAIN_MS) {
        local->refused_ms = node->now_ms;
        log_line(LOG_WARN, "name_in_use",
                 "worker=%.*s holder=\"%.*s\" refused=\"%.*s\" why=\"two nodes "
                 "have this name; the holder keeps the lease until it stops or "
                 "becomes unresponsive; rename one of them\"",
                 (int)worker->name.size, worker->name.data, (int)holder.size,
                 holder.data, (int)host.size, host.data);
    }
    local->refused_last_ms = node->now_ms;
}

static void refuse_name(struct node *node, struct link *link,
                        struct worker *worker,
                        const struct attach_message *message)
{
    struct worker_process process =
        holder_of(worker, agents_find(node, worker->name));
    struct bytes holder = host_or_unknown(process.host);
    struct bytes host = host_or_unknown(message->process.host);
    struct buf *body = result_begin(node);

    warn_name_in_use(node, worker, holder, host);
    TERM_PUT_TUPLE(body, OF_ATOM("name_in_use"), OF_BINARY(holder),
                   OF_BINARY(host));
    links_send_pid(node, link, message->pid, "refused");
}

bool workers_is_refused(const struct node *node, const struct worker *worker)
{
    const struct worker_local *local =
        (const struct worker_local *)worker->user_data;

    return worker->lease != 0 && local != NULL && local->refused_last_ms != 0 &&
           node->now_ms - local->refused_last_ms < WARN_AGAIN_MS;
}

static void refuse_too_old(struct node *node, struct link *link,
                           struct bytes pid)
{
    if (node->now_ms >= node->workers->too_old_ms) {
        node->workers->too_old_ms = node->now_ms + WARN_AGAIN_MS;
        log_line(LOG_WARN, "attach_refused",
                 "worker=%.*s cause=too_old why=\"its release is older than "
                 "0.13; roll all members and workers to 0.13 first\"",
                 (int)link->inbox_peer.name.size, link->inbox_peer.name.data);
    }
    refuse(node, link, pid, "too_old");
}

/* --- Attaching ------------------------------------------------------------ */

/* In the log a limit of 0 means no limit, so such a worker gets SERVES_NONE. */
static uint8_t served(const struct agent *agent)
{
    return (uint8_t)(agent->takes_none ? SERVES_NONE : agent->serves);
}

static uint8_t features_of(const struct agent *agent)
{
    return WORKER_CAPABILITIES |
           (agent->connects_manually ? WORKER_CONNECTS_MANUALLY : 0);
}

/* Proposes a command with the agent's process. */
static void submit_with_process(struct node *node, const struct agent *agent,
                                struct command *command)
{
    struct worker_process process = worker_process_decode(agent->process);
    struct buf text;

    process.features = features_of(agent);
    buf_init(&text, REGISTRY_PROCESS_SIZE_MAX);
    worker_process_encode(&text, &process);
    command->agent.process =
        buf_error(&text) == 0 ? buf_bytes(&text) : agent->process;
    consensus_submit(node, command);
    buf_close(&text);
}

/* Proposes the attach. `over`: lease of an earlier run that is over, or 0. */
static void submit(struct node *node, const struct agent *agent, uint64_t over)
{
    struct command command = {
        .type = COMMAND_ATTACH_PROCESS,
        .worker = agent->worker,
        .lease = over,
        .agent.incarnation =
            bytes_of(agent->incarnation, sizeof(agent->incarnation)),
        .agent.clock = agent->attach_clock,
        .agent.member = node->self->id,
        .agent.term_ms = node->settings->ttl_leader_ms,
        .agent.capacity = agent->capacity,
        .agent.sandboxes_max = agent->sandboxes_max,
        .agent.serves = served(agent)};

    submit_with_process(node, agent, &command);
    release_updates_offer(node, agent);
}

/* A proposal is lost with its leader. An agent usually attaches again, but not
 * if it has got the answer to an earlier attach, and sends keep-alives. */
void attach_repeat(struct node *node, struct agent *agent)
{
    if (agent->link != NULL && agent->clock > agent->asked_clock) {
        agent->asked_clock = agent->clock;
        agent->asked_heard_ms = agent->heard_ms;
        submit(node, agent, 0);
    }
}

void attach_describe(struct node *node, const struct agent *agent)
{
    struct command command = {.type = COMMAND_SERVE,
                              .worker = agent->worker,
                              .lease = agent->lease,
                              .agent.serves = served(agent)};

    if (agent->lease != 0) {
        submit_with_process(node, agent, &command);
    }
}

void attach_follow(struct node *node, const struct agent *agent,
                   const struct worker *worker)
{
    if ((features_of(agent) &
         ~worker_process_decode(worker->process).features) != 0) {
        attach_describe(node, agent);
    }
    release_updates_offer(node, agent);
}

/* Stores the description of the process, with the node's creation from the
 * link. */
static int keep_process(struct agent *agent, const struct link *link,
                        const struct attach_message *message)
{
    struct worker_process process = message->process;
    struct buf text;
    int rv;

    process.creation = peer_creation(link->peer);
    buf_init(&text, REGISTRY_PROCESS_SIZE_MAX);
    worker_process_encode(&text, &process);
    rv = buf_error(&text);
    rv = rv == 0 ? replace_bytes(&agent->process, buf_bytes(&text)) : rv;
    buf_close(&text);
    return rv;
}

static void begin_run(struct agent *agent, struct bytes incarnation)
{
    if (!agent_is_incarnation(agent, incarnation)) {
        process_watch_free(agent->watch);
        agent->watch = NULL;
        agent->is_proven_dead = false;
        agent->is_fenced = false;
        memcpy(agent->incarnation, incarnation.data,
               sizeof(agent->incarnation));
    }
}

static void attach(struct node *node, struct link *link,
                   const struct attach_message *message, uint64_t over)
{
    struct bytes name = link->inbox_peer.name;
    struct agent *agent = agents_find(node, name);

    agent = agent != NULL ? agent : agent_new(node, name);
    if (agent != NULL) {
        reconcile_stop(agent); /* begins again with the new list */
    }
    if (agent == NULL || replace_bytes(&agent->pid, message->pid) != 0 ||
        replace_bytes(&agent->running, message->running) != 0 ||
        replace_bytes(&agent->releases, message->releases) != 0 ||
        replace_bytes(&agent->zone, message->zone) != 0 ||
        keep_process(agent, link, message) != 0) {
        refuse(node, link, message->pid, "busy");
        return;
    }
    begin_run(agent, message->incarnation);
    agent->link = link;
    agent->lease = 0;
    agent->attach_clock = message->clock;
    agent->clock = message->clock;
    agent->asks_extension = false;
    agent->heard_ms = loop_clock_ms();
    agent->sign_ms = node->now_ms;
    agent->asked_clock = agent->clock;
    agent->asked_heard_ms = agent->heard_ms;
    agent->capacity = message->capacity;
    agent->sandboxes_max = message->sandboxes_max;
    agent->takes_none = message->takes_none;
    agent->connects_manually = message->connects_manually;
    agent->probes_ports = message->probes_ports;
    agent->releases_told = 0;
    agent->zone_due_ms = 0;
    agent->serves = message->serves;
    watch_process(node, agent, &message->process);
    submit(node, agent, over);
}

/* Remembers which cluster the worker is bound to, and returns whether this one
 * continues it. */
static bool note_binding(const struct node *node, struct link *link,
                         const struct attach_message *message)
{
    link->is_bound = message->cluster != 0;
    link->born = message->cluster == membership_descriptor(node)->cluster
                     ? message->born
                     : 0;
    return membership_continues(node, message->cluster) &&
           !node_has_forgotten(node, link->born);
}

/* Only after BEGIN can this cluster tell itself from a predecessor. */
static bool is_too_early(const struct node *node, const struct link *link)
{
    return !node_is_at_floor(node) ||
           (link->born != 0 && command_may_begin(&node->machine)) ||
           (node_awaits_members(node) && !mode_awaits_members(&node->machine));
}

void attach_receive(struct node *node, struct link *link, struct bytes body)
{
    struct bytes name = link->inbox_peer.name;
    struct worker *worker = registry_worker(&node->machine.registry, name);
    struct attach_message message;
    uint64_t over = 0;

    if (attach_message_read(body, &message) != 0) {
        node->counters.unknown_messages++;
        log_line(LOG_WARN, "attach_refused", "worker=%.*s cause=malformed",
                 (int)name.size, name.data);
        return;
    }
    if (!access_allows_pid(node, link, message.pid, "attach")) {
        return;
    }
    if (!message.is_current) {
        refuse_too_old(node, link, message.pid);
        return;
    }
    if (membership_is_waiting(node)) {
        tell_others(node, link, message.pid);
    }
    if (!note_binding(node, link, &message)) {
        /* A member without a cluster may be about to join the node's. */
        refuse(node, link, message.pid,
               membership_descriptor(node)->cluster == 0 ? "busy"
                                                         : "other_cluster");
        return;
    }
    if (!consensus_has_quorum(node)) {
        provisional_refused(node, link,
                            &(struct stray_words){message.incarnation,
                                                  message.pid,
                                                  message.provisional});
        refuse(node, link, message.pid, "no_quorum");
        return;
    }
    provisional_attached(node, link);
    if (mode_is_stopped(&node->machine) &&
        (worker == NULL || worker->lease == 0)) {
        refuse(node, link, message.pid, "stopped");
        return;
    }
    if (mode_holds_leases(&node->machine)) {
        refuse(node, link, message.pid, "recovering");
        return;
    }
    if (is_too_early(node, link)) {
        refuse(node, link, message.pid, "busy"); /* RAISE and AWAIT are first */
        return;
    }
    if (!postgres_allows_lease(node, worker)) {
        refuse(node, link, message.pid, "busy");
        return;
    }
    if (worker != NULL && is_another(worker, &message)) {
        const struct agent *agent = agents_find(node, name);

        if (is_overtaken(worker, agent, &message)) {
            return;
        }
        if (!is_over(node, worker, agent, &message)) {
            refuse_name(node, link, worker, &message);
            return;
        }
        over = worker->lease;
    }
    attach(node, link, &message, over);
}

/* --- Links ---------------------------------------------------------------- */

bool attach_keeps_link(const struct node *node, struct bytes name,
                       uint32_t creation)
{
    const struct worker *worker =
        registry_worker(&node->machine.registry, name);
    const struct link *present = links_find(node, name);
    struct worker_process process;

    if (worker == NULL || worker->lease == 0 || present == NULL ||
        peer_creation(present->peer) == creation) {
        return false;
    }
    process = holder_of(worker, agents_find(node, name));
    return process.creation == peer_creation(present->peer) &&
           !is_gone(&process);
}
