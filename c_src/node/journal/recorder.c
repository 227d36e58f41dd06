/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "base/version.h"
#include "cluster/descriptor.h"
#include "node/consensus/consensus.h"
#include "node/journal/internal.h"
#include "node/shared/locals.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "registry/conflict_copies.h"
#include "store/journal/journal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { SIZE_MIN = 1024 * 1024, REASON_SIZE_MAX = 128 };

static const char *dir_of(const struct settings *settings)
{
    return settings->ownership_journal_dir[0] != '\0'
               ? settings->ownership_journal_dir
               : settings->data_dir;
}

int recorder_lock(struct node *node, struct buf *error)
{
    const struct settings *settings = node->settings;
    const char *dir = dir_of(settings);
    int rv;

    if (settings->ownership_journal_size == 0 ||
        strcmp(dir, settings->data_dir) == 0) {
        return 0;
    }
    rv = sys_lock_dir(dir, &node->recorder->lock, error);
    node->recorder->is_locked = rv == 0;
    return rv;
}

/* Returns the cluster from which `quorate recover` made this one, whose log
 * continues here; 0: none. The copy that it keeps has the number. */
static uint64_t recovered_from(const char *data_dir, uint64_t cluster)
{
    char path[SETTINGS_PATH_SIZE_MAX + 64];
    struct descriptor before;
    struct buf text;
    bool is_there;

    (void)snprintf(path, sizeof(path), "%s/before-%016" PRIx64 "/identity",
                   data_dir, cluster);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    is_there = cluster != 0 &&
               sys_read_file(path, DESCRIPTOR_SIZE_MAX, &text) == 0 &&
               descriptor_parse(buf_bytes(&text), &before) == 0;
    buf_close(&text);
    return is_there && before.cluster != cluster ? before.cluster : 0;
}

static void open_journal(struct node *node)
{
    struct recorder *recorder = node->recorder;
    const struct settings *settings = node->settings;
    uint64_t size = settings->ownership_journal_size;
    struct journal_config config = {
        .dir = dir_of(settings),
        .size_max = size < SIZE_MIN ? SIZE_MIN : size,
        .open = {.code = JOURNAL_MEMBER,
                 .worker = bytes_of_string(settings->name),
                 .run = bytes_of(recorder->run, sizeof(recorder->run)),
                 .pid = (uint32_t)getpid(),
                 .resolution = 1,
                 .boot = bytes_of_string(host_boot_id()),
                 .space = bytes_of_string(host_pid_namespace()),
                 .text = bytes_of_string(version_release),
                 .cluster = recorder->cluster,
                 .other =
                     recovered_from(settings->data_dir, recorder->cluster)}};
    struct buf error;

    if (size == 0) {
        return;
    }
    sys_make_private(config.dir);
    sys_random(recorder->run, sizeof(recorder->run));
    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    if (journal_open(&config, &error, &recorder->journal) != 0) {
        log_line(LOG_WARN, "ownership_journal_off", "why=\"%.*s\"",
                 (int)error.size, (const char *)error.data);
    }
    buf_close(&error);
}

static void recorder_close(struct node *node)
{
    journal_close(node->recorder->journal);
    node->recorder->journal = NULL;
    if (node->recorder->is_locked) {
        sys_unlock_dir(&node->recorder->lock);
        node->recorder->is_locked = false;
    }
}

static void recorder_tick(struct node *node)
{
    struct recorder *recorder = node->recorder;
    struct journal_status status;

    journal_status(recorder->journal, &status);
    if (status.dropped > recorder->dropped_told ||
        (status.error != 0) != recorder->is_failing) {
        log_line(LOG_WARN, "ownership_journal_gap",
                 "dropped=%llu status=\"%s\"",
                 (unsigned long long)status.dropped,
                 status.error == 0 ? "ok" : err_text(status.error));
    }
    recorder->dropped_told = status.dropped;
    recorder->is_failing = status.error != 0;
}

static struct bytes run_of(const struct worker *worker)
{
    return bytes_of(worker->incarnation, sizeof(worker->incarnation));
}

/* Returns the end of a lease on the worker's clock. */
static uint64_t lease_end(const struct node *node, const struct worker *worker)
{
    return worker->renewed_clock + node->settings->ttl_owner_ms;
}

/* Returns why an ownership ended. */
static enum journal_cause cause_of(const struct command *command)
{
    if (command->type == COMMAND_EXPIRE) {
        return JOURNAL_CAUSE_EXPIRED;
    }
    if (command->type == COMMAND_RELEASE ||
        command->type == COMMAND_ATTACH_PROCESS) {
        return JOURNAL_CAUSE_RELEASED;
    }
    if (command->type == COMMAND_RETURN) {
        return JOURNAL_CAUSE_HANDED_OVER;
    }
    if (command->type == COMMAND_ATTACH) {
        return JOURNAL_CAUSE_REPLACED;
    }
    if (command->type == COMMAND_STOPPED) {
        return JOURNAL_CAUSE_STOPPED;
    }
    return command->type == COMMAND_FAILED ? JOURNAL_CAUSE_FAILED
                                           : JOURNAL_CAUSE_NONE;
}

static void add_lease(struct node *node, const struct command_event *event,
                      struct journal_record *record)
{
    const struct worker *worker = event->worker;
    const struct worker_local *local = worker->user_data;

    record->type = event->type == EVENT_LEASE_GRANTED ? JOURNAL_LEASE_GRANTED
                                                      : JOURNAL_LEASE_ENDED;
    record->worker = worker->name;
    record->run = run_of(worker);
    record->worker_clock = worker->renewed_clock;
    record->until = lease_end(node, worker);
    record->lease = worker->lease;
    if (record->type == JOURNAL_LEASE_ENDED) {
        record->lease = event->lease;
        record->heard = local == NULL ? node->now_ms : local->renewed_ms;
        record->code = (uint8_t)cause_of(node->command);
    }
    journal_add(node->recorder->journal, record);
}

static void add_sandbox(struct node *node, const struct command_event *event,
                        struct journal_record *record)
{
    const struct sandbox *sandbox = event->sandbox;
    const struct command *command = node->command;

    record->code = (uint8_t)cause_of(command);
    record->id = sandbox->id;
    record->epoch = sandbox->epoch;
    record->mode =
        sandbox->mode == SANDBOX_AVAILABLE ? JOURNAL_AVAILABLE : JOURNAL_STRONG;
    if (event->worker != NULL) {
        record->worker = event->worker->name;
        record->run = run_of(event->worker);
        record->lease = event->worker->lease;
    }
    if (event->type == EVENT_CLAIMED && command->type != COMMAND_CLAIM) {
        record->code = JOURNAL_CAUSE_NONE;
        record->prior =
            command->epoch; /* whose end was reported, if it moves */
    }
    journal_add(node->recorder->journal, record);
}

/* Records that this cluster merges into another one, or doesn't. */
static void add_merge(struct node *node, const struct command_event *event)
{
    static const enum journal_type types[] = {
        [MERGE_NONE] = JOURNAL_REMAINED,
        [MERGE_STOPPING] = JOURNAL_SUSPENDED,
        [MERGE_WAITING] = JOURNAL_DEPARTED,
    };
    const struct journal_record record = {
        .type = types[node->machine.outgoing.phase],
        .index = event->index,
        .other = event->cluster};

    journal_add(node->recorder->journal, &record);
}

static void recorder_event(struct node *node, const struct command_event *event)
{
    struct journal_record record = {.index = event->index};

    if (node->recorder->journal == NULL) {
        return;
    }
    switch (event->type) {
    case EVENT_LEASE_GRANTED:
    case EVENT_LEASE_ENDED:
        add_lease(node, event, &record);
        return;
    case EVENT_CLAIMED:
        record.type = JOURNAL_CLAIMED;
        break;
    case EVENT_STARTED:
        record.type = JOURNAL_STARTED;
        break;
    case EVENT_START_FAILED:
        record.type = JOURNAL_START_FAILED;
        break;
    case EVENT_UNPLACED:
        record.type = JOURNAL_UNPLACED;
        break;
    case EVENT_STOPPING:
        record.type = JOURNAL_STOPPING;
        break;
    case EVENT_REMOVED:
        record.type = JOURNAL_REMOVED;
        break;
    case EVENT_IMPORTED:
    case EVENT_LOCKED:
        record.type = JOURNAL_IMPORTED;
        break;
    case EVENT_CLUSTER_STOPPED:
        record.type = JOURNAL_STOPPED;
        journal_add(node->recorder->journal, &record);
        return;
    case EVENT_SOURCE_ADMITTED:
        record.type = JOURNAL_ADMITTED;
        record.other = event->cluster;
        journal_add(node->recorder->journal, &record);
        return;
    case EVENT_MERGE_PHASE:
        add_merge(node, event);
        return;
    case EVENT_LEASE_RENEWED:
    case EVENT_NAME_REGISTERED:
    case EVENT_NAME_REMOVED:
    case EVENT_WORKER_REMOVED:
    case EVENT_WORKER_CHANGED:
    case EVENT_MEMBERS_CHANGED:
    case EVENT_YIELDING:
    case EVENT_STAYING:
    case EVENT_CHANGED:
    case EVENT_COPY_KEPT:
    case EVENT_COPY_DROPPED:
    case EVENT_VERSION_RAISED:
    case EVENT_SOURCE_REFUSED:
    case EVENT_MOVING:
    case EVENT_MOVED:
    case EVENT_EVICTED:
    case EVENT_LOADED:
    case EVENT_BURIED:
    case EVENT_ERASED:
    case EVENT_SPECIFIED:
    case EVENT_UNLOCKED:
    case EVENT_TAKEN_OVER:
        return;
    }
    add_sandbox(node, event, &record);
}

static void record_restored(struct node *node, uint64_t index)
{
    const struct journal_record record = {
        .type = JOURNAL_RESTORED,
        .index = command_epoch(&node->machine, index)};

    journal_add(node->recorder->journal, &record);
}

void recorder_succeeded(struct node *node, uint64_t epoch, uint64_t predecessor,
                        const char *cause)
{
    const struct journal_record record = {.type = JOURNAL_SUCCEEDED,
                                          .index = epoch,
                                          .other = predecessor,
                                          .text = bytes_of_string(cause)};

    journal_add(node->recorder->journal, &record);
}

void recorder_ordered(struct node *node, enum journal_type type,
                      const struct recorder_run *run, struct bytes id,
                      uint64_t epoch)
{
    const struct journal_record record = {.type = type,
                                          .id = id,
                                          .epoch = epoch,
                                          .worker = run->worker,
                                          .run = run->incarnation};

    journal_add(node->recorder->journal, &record);
}

static void add_end(struct node *node, enum journal_type type,
                    const struct recorder_run *run, enum journal_cause cause)
{
    const struct journal_record record = {.type = type,
                                          .code = (uint8_t)cause,
                                          .worker = run->worker,
                                          .run = run->incarnation,
                                          .lease = run->lease};

    journal_add(node->recorder->journal, &record);
}

void recorder_death(struct node *node, const struct recorder_run *run,
                    enum journal_cause cause)
{
    add_end(node, JOURNAL_DEATH, run, cause);
}

void recorder_gone(struct node *node, const struct worker *worker,
                   enum journal_cause cause)
{
    const struct journal_record record = {.type = JOURNAL_DEATH,
                                          .code = (uint8_t)cause,
                                          .worker = worker->name,
                                          .run = run_of(worker),
                                          .lease = worker->lease};

    if (cause != JOURNAL_CAUSE_NONE) {
        journal_add(node->recorder->journal, &record);
    }
}

void recorder_killed(struct node *node, const struct recorder_run *run, int rv)
{
    add_end(node, JOURNAL_KILLED, run,
            rv == 0 ? JOURNAL_CAUSE_KILLED : JOURNAL_CAUSE_FAILED);
}

void recorder_stored(struct node *node, enum state_db_change change,
                     struct bytes id, uint64_t epoch, uint64_t seq)
{
    static const enum journal_type types[] = {
        [STATE_DB_ACCEPTED] = JOURNAL_ACCEPTED,
        [STATE_DB_PROMISED] = JOURNAL_PROMISED,
        [STATE_DB_FORGOTTEN] = JOURNAL_FORGOTTEN,
    };
    const struct journal_record record = {
        .type = types[change], .id = id, .epoch = epoch, .seq = seq};

    /* A conflict copy has no owner, and its number isn't an epoch. */
    if (!registry_id_is_reserved(id)) {
        journal_add(node->recorder->journal, &record);
    }
}

void recorder_acknowledged(struct node *node, struct bytes id,
                           struct state_version version)
{
    const struct journal_record record = {.type = JOURNAL_ACKNOWLEDGED,
                                          .id = id,
                                          .epoch = version.epoch,
                                          .seq = version.seq};

    journal_add(node->recorder->journal, &record);
}

void recorder_sealed(struct node *node, struct bytes id, uint64_t epoch,
                     struct state_version found)
{
    const struct journal_record record = {.type = JOURNAL_SEALED,
                                          .id = id,
                                          .epoch = epoch,
                                          .prior = found.epoch,
                                          .seq = found.seq};

    journal_add(node->recorder->journal, &record);
}

void recorder_placed(struct node *node, const struct recorder_choice *choice)
{
    uint32_t score = choice->score_milli;
    char text[REASON_SIZE_MAX];
    int size = snprintf(text, sizeof(text), "score %u.%03u, best of %zu",
                        score / 1000, score % 1000, choice->candidate_count);
    const struct journal_record record = {
        .type = JOURNAL_PLACED,
        .id = choice->id,
        .prior = choice->prior,
        .worker = choice->worker->name,
        .lease = choice->worker->lease,
        .text = bytes_of(text, size < 0 ? 0 : (size_t)size)};

    journal_add(node->recorder->journal, &record);
}

static void restored(struct node *node)
{
    record_restored(node, consensus_restored_index(node));
}

void recorder_set_cluster(struct node *node, uint64_t cluster)
{
    if (cluster != node->recorder->cluster) {
        node->recorder->cluster = cluster;
        journal_set_cluster(node->recorder->journal, cluster);
    }
}

void recorder_begin(struct node *node, uint64_t cluster)
{
    node->recorder->cluster = cluster;
    open_journal(node);
    if (consensus_restored_index(node) > 0) {
        restored(node);
    }
}

const struct part recorder_part = {.name = "journal",
                                   .size = sizeof(struct recorder),
                                   .place = offsetof(struct node, recorder),
                                   .close = recorder_close,
                                   .tick = recorder_tick,
                                   .event = recorder_event,
                                   .state_restored = restored};
