/* SPDX-License-Identifier: Apache-2.0
 * Finds when the sandboxes that were restored, adopted or recovered asleep have
 * to wake. The log doesn't know, so the leader reads their states.
 *
 *   unread alarm ──> read the state ──> SET_ALARM ──> an alarm, or none
 *
 * The unread alarms are in the log, so a new leader continues. A sandbox whose
 * state doesn't tell wakes at once, and its owner finds out. */
#include "registry/alarms.h"

#include "base/err.h"
#include "base/mem.h"
#include "node/backups/internal.h"
#include "registry/evicted.h"

enum {
    TIMEOUT_MS = 30000,
    AGAIN_MS = 2000, /* after a read, in case its proposal gets lost */
    STARTS_MAX = 64, /* in a turn */
    /* Bytes of the states that are read at a time, and of each at least. */
    RESERVED_MAX = 32 * 1024 * 1024,
    SIZE_MIN = 512 * 1024,
};

struct alarm_read {
    struct states_task task;
    struct list link; /* in `alarm_reads` */
    uint64_t epoch;
    size_t reserved;
    struct bytes id; /* after this structure */
};

static void propose(struct node *node, struct bytes id, uint64_t epoch,
                    uint64_t at_ms)
{
    consensus_submit(node, &(struct command){.type = COMMAND_SET_ALARM,
                                             .id = id,
                                             .epoch = epoch,
                                             .backup.time_ms = at_ms});
}

void alarms_set(struct node *node, const struct backup_record *record,
                struct bytes value)
{
    const struct sandbox sandbox = {.options = record->sandbox.options};

    propose(node, record->id, record->created_epoch,
            states_read_alarm(node, &sandbox, value).at_ms);
}

static void forget(struct node *node, struct alarm_read *read)
{
    node->backups->alarms_reserved -= read->reserved;
    list_remove(&read->link);
    mem_free(read);
}

static void was_read(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    struct alarm_read *read = LIST_ENTRY(task, struct alarm_read, task);
    struct registry *registry = &node->machine.registry;
    struct alarm *alarm = map_get(&registry->alarms, read->id);

    if (alarm != NULL && alarm->at_ms == ALARM_UNREAD) {
        registry_postpone_alarm(registry, alarm, node->now_ms + AGAIN_MS);
        /* During an outage of the database no owner could read the state. */
        if (done->rv != ERR_STORE) {
            propose(
                node, read->id, read->epoch,
                done->rv == 0
                    ? states_read_alarm(node, alarm->sandbox, done->value).at_ms
                    : STATES_ALARM_AT_ONCE);
        }
    }
    forget(node, read);
}

static void start_read(struct node *node, struct alarm *alarm)
{
    const struct sandbox *sandbox = alarm->sandbox;
    struct registry *registry = &node->machine.registry;
    struct alarm_read *read = mem_alloc(sizeof(*read) + sandbox->id.size);
    struct state_request request = {.type = STATE_READ,
                                    .has_task = true,
                                    .deadline_ms = node->now_ms + TIMEOUT_MS};
    uint8_t *room;
    size_t size;

    registry_postpone_alarm(registry, alarm, node->now_ms + AGAIN_MS);
    if (read == NULL) {
        return;
    }
    room = (uint8_t *)(read + 1);
    read->id = bytes_copy_to(&room, sandbox->id);
    read->task.done = was_read;
    read->epoch = sandbox->epoch;
    read->reserved = states_size_here(node, read->id, &size) && size > SIZE_MIN
                         ? size
                         : SIZE_MIN;
    node->backups->alarms_reserved += read->reserved;
    list_append(&node->backups->alarm_reads, &read->link);
    request.user = (uint64_t)(uintptr_t)&read->task;
    registry_postpone_alarm(registry, alarm, request.deadline_ms + AGAIN_MS);
    if (!states_find(node, read->id, &request) ||
        states_start(node, &request) != 0) {
        registry_postpone_alarm(registry, alarm, node->now_ms + AGAIN_MS);
        forget(node, read);
    }
}

/* An unread alarm prevents an eviction, so a large restore can't wait for its
 * end. It has imported the deployments by then. */
bool alarms_are_wanted(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;

    return !mode_is_stopped_or_restoring(&node->machine) ||
           (mode_is_restoring(&node->machine) && node->settings->evict &&
            evicted_count_all(registry) > node_sleeping_max(node));
}

void alarm_reads_turn(struct node *node)
{
    const struct command_machine *machine = &node->machine;

    for (uint32_t i = 0; i < STARTS_MAX; i++) {
        struct alarm *alarm = registry_next_unread_alarm(&machine->registry);

        if (alarm == NULL || alarm->attempt.key > node->now_ms ||
            node->backups->alarms_reserved >= RESERVED_MAX ||
            !alarms_are_wanted(node) || !consensus_is_leader(node) ||
            !consensus_is_caught_up(node)) {
            return;
        }
        start_read(node, alarm);
    }
}

/* The operations have ended before. */
void alarm_reads_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->backups->alarm_reads)) != NULL) {
        mem_free(LIST_ENTRY(first, struct alarm_read, link));
    }
}
