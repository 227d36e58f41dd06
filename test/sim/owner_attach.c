/* SPDX-License-Identifier: Apache-2.0
 * A node is asked for a lease (c_src/node/workers/attach.c, in small). Since
 * version 2 it refuses as long as another run of the name has one, unless it
 * knows that nothing of the run is left, and says so to the log. */
#include "base/err.h"
#include "cluster/worker_process.h"
#include "sim/owners_internal.h"

#include <stdlib.h>

/* --- Processes ------------------------------------------------------------ */

/* Each agent has a host; some have a node as well, that of the same number. */
static struct bytes host_of(uint64_t number)
{
    static const char *const hosts[MEMBERSHIP_VOTERS_MAX] = {
        "h1", "h2", "h3", "h4", "h5", "h6", "h7"};

    return bytes_of_string(hosts[number]);
}

static struct worker_process process_by(uint32_t agent, uint64_t process)
{
    return (struct worker_process){.boot_id = host_of(agent),
                                   .space = bytes_of_string("all"),
                                   .pid = agent + 1,
                                   .start_time = process};
}

static void put_process(struct buf *text, const struct attached *attached)
{
    struct worker_process process =
        process_by(attached->agent, attached->process);

    worker_process_encode(text, &process);
    if (buf_error(text) != 0) {
        abort();
    }
}

/* Only on the process's own host can a node say so. */
static bool is_gone(const struct cluster *cluster,
                    const struct cluster_node *node,
                    const struct worker_process *process)
{
    const struct sim_agent *agent;

    if (!worker_process_is_on(process, host_of(node->id - 1),
                              bytes_of_string("all"))) {
        return false;
    }
    agent = &cluster->owners->agents[process->pid - 1];
    return !agent->is_up || agent->process != process->start_time;
}

/* --- The run before ------------------------------------------------------- */

/* It was long on its way: its process has begun another run since. */
static bool is_overtaken(const struct worker *worker,
                         const struct owner_message *message)
{
    struct worker_process process = worker_process_decode(worker->process);
    struct worker_process asking = process_by(message->agent, message->process);

    return worker_process_is_same(&process, &asking) &&
           message->clock < worker->renewed_clock &&
           !OWNERS_IS_MUTATED(ATTACH_OVERTAKEN);
}

/* Whether the run before is known to be over. */
static bool is_over(const struct cluster *cluster,
                    const struct cluster_node *node,
                    const struct worker *worker,
                    const struct owner_message *message)
{
    struct worker_process process = worker_process_decode(worker->process);
    struct worker_process asking = process_by(message->agent, message->process);

    return !is_overtaken(worker, message) &&
           (is_gone(cluster, node, &process) ||
            worker_process_is_same(&process, &asking) ||
            OWNERS_IS_MUTATED(ATTACH_PROVES));
}

static void release(struct cluster *cluster, const struct cluster_node *node,
                    const struct worker *worker)
{
    owners_submit(cluster, node,
                  &(struct command){.type = COMMAND_RELEASE,
                                    .worker = worker->name,
                                    .lease = worker->lease});
}

void owner_attach_release_gone(struct cluster *cluster,
                               const struct cluster_node *node)
{
    for (uint32_t i = 0; i < OWNERS_WORKERS; i++) {
        const struct worker *worker =
            registry_worker(&node->machine->machine.registry, owners_worker(i));
        struct worker_process process;

        if (worker == NULL || worker->lease == 0) {
            continue;
        }
        process = worker_process_decode(worker->process);
        if (is_gone(cluster, node, &process)) {
            release(cluster, node, worker);
        }
    }
}

/* --- Attach --------------------------------------------------------------- */

static void submit_attach(struct cluster *cluster,
                          const struct cluster_node *node,
                          const struct attached *attached, uint64_t over)
{
    uint8_t incarnation[REGISTRY_INCARNATION_SIZE];
    struct command command = {
        .type = COMMAND_ATTACH,
        .worker = owners_worker(owners_number_by(attached->agent)),
        .agent.incarnation = bytes_of(incarnation, sizeof(incarnation)),
        .agent.clock = attached->clock,
        .agent.member = node->id};
    struct buf text;

    owners_incarnation(attached->incarnation, incarnation);
    buf_init(&text, REGISTRY_PROCESS_SIZE_MAX);
    if (node->machine->machine.version >= COMMAND_VERSION_2) {
        put_process(&text, attached);
        command.type = COMMAND_ATTACH_PROCESS;
        command.agent.process = buf_bytes(&text);
        command.lease = over;
    }
    owners_submit(cluster, node, &command);
    buf_close(&text);
}

void owner_attach_receive(struct cluster *cluster,
                          const struct cluster_node *node,
                          const struct owner_message *message)
{
    const struct command_machine *machine = &node->machine->machine;
    uint32_t number = owners_number_by(message->agent);
    const struct worker *worker =
        registry_worker(&machine->registry, owners_worker(number));
    struct attached *attached = &owners_shell(cluster, node)->agents[number];
    uint64_t over = 0;

    /* Now and then it does not look, as one that is behind: the log has to
     * refuse by itself. */
    if (machine->version >= COMMAND_VERSION_2 && worker != NULL &&
        owners_draw(cluster, 8) != 0 && worker->lease != 0 &&
        !owners_is_run(worker, message->incarnation)) {
        if (!is_over(cluster, node, worker, message)) {
            owners_tell(cluster, TO_AGENT_REFUSED, message);
            return;
        }
        over = worker->lease;
    }
    *attached = (struct attached){.is_here = true,
                                  .agent = message->agent,
                                  .connection = message->connection,
                                  .incarnation = message->incarnation,
                                  .process = message->process,
                                  .clock = message->clock};
    memcpy(attached->running, message->running, sizeof(attached->running));
    submit_attach(cluster, node, attached, over);
}

void owner_attach_refused(struct cluster *cluster,
                          const struct cluster_node *node, uint32_t number)
{
    struct attached *attached = &owners_shell(cluster, node)->agents[number];

    owners_tell(cluster, TO_AGENT_REFUSED,
                &(struct owner_message){.agent = attached->agent,
                                        .connection = attached->connection,
                                        .incarnation = attached->incarnation});
    attached->is_here = false;
}

void owner_attach_describe(struct cluster *cluster,
                           const struct cluster_node *node)
{
    for (uint32_t i = 0; i < OWNERS_WORKERS; i++) {
        const struct attached *attached =
            &owners_shell(cluster, node)->agents[i];
        struct buf text;

        if (!attached->is_here || attached->lease == 0) {
            continue;
        }
        buf_init(&text, REGISTRY_PROCESS_SIZE_MAX);
        put_process(&text, attached);
        owners_submit(cluster, node,
                      &(struct command){.type = COMMAND_SERVE,
                                        .worker = owners_worker(i),
                                        .lease = attached->lease,
                                        .agent.process = buf_bytes(&text)});
        buf_close(&text);
    }
}
