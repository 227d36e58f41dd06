/* SPDX-License-Identifier: Apache-2.0
 * Finds when the sandboxes that were restored or adopted asleep have to wake.
 * Their records have no alarms, so the leader reads the timers in their states.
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
#include "registry/releases.h"
#include "state/timers.h"

enum {
    AT_ONCE = 1, /* as the time of an alarm */
    TIMEOUT_MS = 30000,
    AGAIN_MS = 2000, /* after a read, in case its proposal gets lost */
    STARTS_MAX = 64, /* in a turn */
    /* Bytes of the states that are read at a time, and of each at least. */
    RESERVED_MAX = 32 * 1024 * 1024,
    SIZE_MIN = 512 * 1024,
    WORK_MAX = 512 * 1024, /* bytes that are folded in the loop */
};

struct alarm_read {
    struct states_task task;
    struct list link; /* in `alarm_reads` */
    uint64_t epoch;
    size_t reserved;
    struct bytes id; /* after this structure */
};

/* Such a sandbox needs an owner under that deployment, or no rollback would
 * wake it for the timers that return. */
static bool may_go_back(const struct node *node,
                        const struct chain_record *newest)
{
    const struct deployment *deployment =
        releases_deployment(&node->machine.registry, newest->deployment);

    return deployment != NULL && (deployment->phase == DEPLOYMENT_OPEN ||
                                  deployment->phase == DEPLOYMENT_REVERTED);
}

/* The time of a restore is its end. An alarm for `delete_after` that is read
 * before is early by the rest of the restore; the owner knows the right time.
 */
static uint64_t restored_ms(const struct node *node)
{
    return mode_is_restoring(&node->machine)
               ? sys_wall_ms()
               : node->machine.backups.restored_ms;
}

/* The head of a record has the time of the earliest timer as it was stored,
 * which is too early at worst. */
static uint64_t alarm_of_chain(const struct node *node,
                               const struct chain *chain)
{
    const struct chain_record *newest = &chain->records[chain->count - 1];
    struct returned_timers read;
    struct bytes timers;
    struct buf single;
    int rv = ERR_LIMIT;

    if (may_go_back(node, newest)) {
        return AT_ONCE;
    }
    buf_init(&single, CHAIN_SINGLE_SIZE_MAX);
    if (chain_work(chain, chain->count - 1) <= WORK_MAX) {
        rv = timers_read_newest(chain, restored_ms(node), &single, &timers,
                                &read);
    }
    buf_close(&single);
    if (rv == 0) {
        return read.earliest_ms;
    }
    return newest->timer_ms <= INT64_MAX ? newest->timer_ms : AT_ONCE;
}

/* 0: there is no timer. */
static uint64_t alarm_of(const struct node *node, struct bytes value)
{
    struct chain *chain;
    uint64_t at_ms = AT_ONCE;

    if (!chain_is(value)) {
        return 0;
    }
    chain = mem_alloc(sizeof(*chain));
    if (chain != NULL && chain_read(value, chain) == 0) {
        at_ms = alarm_of_chain(node, chain);
    }
    mem_free(chain);
    return at_ms;
}

static void propose(struct node *node, struct bytes id, uint64_t epoch,
                    uint64_t at_ms)
{
    consensus_submit(node, &(struct command){.type = COMMAND_SET_ALARM,
                                             .id = id,
                                             .epoch = epoch,
                                             .backup.time_ms = at_ms});
}

void alarms_set(struct node *node, struct bytes id, uint64_t epoch,
                struct bytes value)
{
    propose(node, id, epoch, alarm_of(node, value));
}

void alarms_set_at_once(struct node *node, struct bytes id, uint64_t epoch)
{
    propose(node, id, epoch, AT_ONCE);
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
            propose(node, read->id, read->epoch,
                    done->rv == 0 ? alarm_of(node, done->value) : AT_ONCE);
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
            evicted_count_all(registry) > node->settings->sleeping_max);
}

void alarm_reads_turn(struct node *node)
{
    const struct command_machine *machine = &node->machine;

    for (uint32_t i = 0; i < STARTS_MAX; i++) {
        struct alarm *alarm = registry_next_unread_alarm(&machine->registry);

        if (alarm == NULL || alarm->attempt.key > node->now_ms ||
            node->backups->alarms_reserved >= RESERVED_MAX ||
            machine->version < COMMAND_VERSION_5 || !alarms_are_wanted(node) ||
            !consensus_is_leader(node) || !consensus_is_caught_up(node)) {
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
