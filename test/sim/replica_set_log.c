/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/replica_set_log.h"

#include "base/ensure.h"

#include <string.h>

static void on_event(void *arg, const struct command_event *event)
{
    struct replica_set_log *log = (struct replica_set_log *)arg;
    struct replica_set_entry *entry = &log->entries[log->count];

    if (event->type == EVENT_MOVING || event->type == EVENT_MOVED) {
        ensure(event->left_count <= 2 * REPLICA_SET_SIZE_MAX);
        memcpy(entry->left, event->left,
               event->left_count * sizeof(entry->left[0]));
        entry->left_count = event->left_count;
    }
}

static struct replica_set_replicas
replicas_of(uint64_t number, const uint64_t *members, uint8_t count)
{
    struct replica_set_replicas replicas = {.number = number, .count = count};

    ensure(count <= REPLICA_SET_SIZE_MAX);
    memcpy(replicas.members, members, count * sizeof(members[0]));
    return replicas;
}

/* Applies a command, and keeps what the log says then. */
static int add(struct replica_set_log *log, uint64_t index,
               const struct command *command)
{
    struct replica_set_entry *entry = &log->entries[log->count];
    struct command_result result;
    struct replica_set replica_set;
    int rv;

    ensure(!replica_set_log_is_full(log));
    *entry = (struct replica_set_entry){.index = index};
    rv = command_apply(&log->machine, index, command, &result);
    ensure(rv == 0);
    registry_check_replica_sets(&log->machine.registry);
    if (!registry_find_replica_set(&log->machine.registry,
                                   bytes_of_string(REPLICA_SET_LOG_ID),
                                   &replica_set)) {
        return result.rv; /* not created yet */
    }
    entry->in_force = replicas_of(replica_set.number, replica_set.replicas,
                                  replica_set.count);
    if (replica_set.next != NULL) {
        entry->next =
            replicas_of(replica_set.next->number, replica_set.next->replicas,
                        replica_set.next->count);
    }
    log->count++;
    return result.rv;
}

void replica_set_log_open(struct replica_set_log *log,
                          const struct replica_set_replicas *first)
{
    static const uint8_t incarnation[16] = {1};
    const struct command raise = {.type = COMMAND_RAISE,
                                  .cluster.version = COMMAND_VERSION_3};
    const struct command attach = {
        .type = COMMAND_ATTACH,
        .worker = bytes_of_string("w@h"),
        .agent.incarnation = bytes_of(incarnation, sizeof(incarnation)),
        .agent.clock = 1,
        .agent.member = 1};
    struct command claim = {.type = COMMAND_CLAIM,
                            .worker = attach.worker,
                            .lease = REPLICA_SET_LOG_CREATED_EPOCH - 1,
                            .id = bytes_of_string(REPLICA_SET_LOG_ID),
                            .replica_count = (uint8_t)first->count};
    int rv;

    memcpy(claim.replicas, first->members, sizeof(first->members));
    command_machine_init(&log->machine, 1, on_event, log);
    log->count = 0;
    rv = add(log, REPLICA_SET_LOG_CREATED_EPOCH - 2, &raise);
    ensure(rv == 0);
    rv = add(log, REPLICA_SET_LOG_CREATED_EPOCH - 1, &attach);
    ensure(rv == 0);
    rv = add(log, REPLICA_SET_LOG_CREATED_EPOCH, &claim);
    ensure(rv == 0);
}

void replica_set_log_close(struct replica_set_log *log)
{
    command_machine_close(&log->machine);
}

int replica_set_log_move(struct replica_set_log *log, uint64_t index,
                         struct replica_set_replicas *next)
{
    struct command command = {.type = COMMAND_MOVE,
                              .id = bytes_of_string(REPLICA_SET_LOG_ID),
                              .replica_set.created_epoch =
                                  REPLICA_SET_LOG_CREATED_EPOCH,
                              .replica_count = (uint8_t)next->count};

    next->number = index;
    memcpy(command.replicas, next->members, sizeof(next->members));
    return add(log, index, &command);
}

int replica_set_log_moved(struct replica_set_log *log, uint64_t index,
                          uint64_t number)
{
    const struct command command = {.type = COMMAND_MOVED,
                                    .id = bytes_of_string(REPLICA_SET_LOG_ID),
                                    .replica_set.number = number};

    return add(log, index, &command);
}
