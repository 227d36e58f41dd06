/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/home_log.h"

#include "base/ensure.h"

#include <string.h>

static void on_event(void *arg, const struct command_event *event)
{
    struct home_log *log = (struct home_log *)arg;
    struct home_entry *entry = &log->entries[log->count];

    if (event->type == EVENT_MOVING || event->type == EVENT_MOVED) {
        ensure(event->left_count <= 2 * HOMES_REPLICAS_MAX);
        memcpy(entry->left, event->left,
               event->left_count * sizeof(entry->left[0]));
        entry->left_count = event->left_count;
    }
}

static struct home_replicas replicas_of(uint64_t number,
                                        const uint64_t *members, uint8_t count)
{
    struct home_replicas replicas = {.number = number, .count = count};

    ensure(count <= HOMES_REPLICAS_MAX);
    memcpy(replicas.members, members, count * sizeof(members[0]));
    return replicas;
}

/* Applies a command, and keeps what the log says then. */
static int add(struct home_log *log, uint64_t index,
               const struct command *command)
{
    struct home_entry *entry = &log->entries[log->count];
    struct command_result result;
    struct home home;
    int rv;

    ensure(!home_log_is_full(log));
    *entry = (struct home_entry){.index = index};
    rv = command_apply(&log->machine, index, command, &result);
    ensure(rv == 0);
    registry_check_homes(&log->machine.registry);
    if (!registry_find_home(&log->machine.registry,
                            bytes_of_string(HOME_LOG_ID), &home)) {
        return result.rv; /* not created yet */
    }
    entry->in_force = replicas_of(home.number, home.replicas, home.count);
    if (home.next != NULL) {
        entry->next = replicas_of(home.next->number, home.next->replicas,
                                  home.next->count);
    }
    log->count++;
    return result.rv;
}

void home_log_open(struct home_log *log, const struct home_replicas *first)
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
                            .lease = HOME_LOG_BIRTH - 1,
                            .id = bytes_of_string(HOME_LOG_ID),
                            .replica_count = (uint8_t)first->count};
    int rv;

    memcpy(claim.replicas, first->members, sizeof(first->members));
    command_machine_init(&log->machine, 1, on_event, log);
    log->count = 0;
    rv = add(log, HOME_LOG_BIRTH - 2, &raise);
    ensure(rv == 0);
    rv = add(log, HOME_LOG_BIRTH - 1, &attach);
    ensure(rv == 0);
    rv = add(log, HOME_LOG_BIRTH, &claim);
    ensure(rv == 0);
}

void home_log_close(struct home_log *log)
{
    command_machine_close(&log->machine);
}

int home_log_move(struct home_log *log, uint64_t index,
                  struct home_replicas *next)
{
    struct command command = {.type = COMMAND_MOVE,
                              .id = bytes_of_string(HOME_LOG_ID),
                              .home.birth = HOME_LOG_BIRTH,
                              .replica_count = (uint8_t)next->count};

    next->number = index;
    memcpy(command.replicas, next->members, sizeof(next->members));
    return add(log, index, &command);
}

int home_log_moved(struct home_log *log, uint64_t index, uint64_t number)
{
    const struct command command = {.type = COMMAND_MOVED,
                                    .id = bytes_of_string(HOME_LOG_ID),
                                    .home.number = number};

    return add(log, index, &command);
}
