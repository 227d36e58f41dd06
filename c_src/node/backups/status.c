/* SPDX-License-Identifier: Apache-2.0
 * The part `backups`: its status and metrics, and the calls that are one log
 * command. */
#include "api/merge.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/backups/watch.h"
#include "node/postgres/postgres.h"
#include "node/shared/metric_read.h"
#include "node/workers/workers.h"
#include "registry/evicted.h"

enum { HAND_BACK_MS = 500 };

static const char *phase_name(enum backups_phase phase)
{
    static const char *const names[] = {[BACKUPS_RUNNING] = "running",
                                        [BACKUPS_STOPPED] = "stopped",
                                        [BACKUPS_RESTORING] = "restoring"};

    return names[phase];
}

/* --- The status ----------------------------------------------------------- */

static void put_last(struct term_map *map, const char *key,
                     const struct backups_result *last)
{
    struct term_map inner;

    pair_key(map, key);
    if (last->time_ms == 0) {
        etf_put_atom(map->buf, "undefined");
        return;
    }
    inner = term_map_begin(map->buf);
    pair_string(&inner, "name", last->name);
    pair_u64(&inner, "time_ms", last->time_ms);
    pair_u64(&inner, "duration_ms", last->duration_ms);
    pair_u64(&inner, "sandboxes", last->sandboxes);
    pair_u64(&inner, "size", last->size);
}

static void put_restore(struct term_map *map, const struct backups *backups)
{
    struct term_map inner;

    pair_key(map, "restore");
    if (backups->restored_name[0] == '\0') {
        etf_put_atom(map->buf, "undefined");
        return;
    }
    inner = term_map_begin(map->buf);
    pair_bool(&inner, "copy", backups_is_copy(backups));
    pair_string(&inner, "name", backups->restored_name);
    pair_optional_u64(&inner, "time_ms", backups->restored_ms);
    pair_key(&inner, "ancestors");
    for (uint8_t i = 0; i < backups->ancestor_count; i++) {
        merge_put_cluster(term_cons(map->buf), backups->ancestors[i]);
    }
    etf_put_nil(map->buf);
}

static void put_repositories(struct term_map *map,
                             const struct backups_repositories *used)
{
    pair_key(map, "repositories");
    for (uint8_t i = 0; i < used->count; i++) {
        struct term_map inner = term_map_begin(term_cons(map->buf));

        pair_string(&inner, "location", used->entries[i].location);
        pair_string(&inner, "name", used->entries[i].name);
        pair_u64(&inner, "id", used->entries[i].id);
        pair_u64(&inner, "place", used->entries[i].place);
    }
    etf_put_nil(map->buf);
}

/* Only a cluster that can be succeeded has its lineage stored with backups. */
static void put_lineage(const struct node *node, struct term_map *map)
{
    const struct backups_lineage lineage = postgres_lineage(node);
    struct term_map inner = term_map_begin(pair_key(map, "lineage"));

    pair_u64(&inner, "key", lineage.key);
    pair_u64(&inner, "id", lineage.id);
    pair_u64(&inner, "restored_ms", lineage.restored_ms);
    pair_bool(&inner, "failover",
              postgres_limits_leases(node) ||
                  node->settings->adopt_after_ms > 0);
    pair_bool(&inner, "successor", mode_is_successor(&node->machine));
    pair_bool(&inner, "taking_over", postgres_is_taking_over(node));
}

static void put_status(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    const struct backups with_past = postgres_backups(node);
    const struct backups *backups = &with_past;
    /* No backup can be made before the end of an adoption. */
    enum backups_phase phase =
        mode_is_adopting(&node->machine) ? BACKUPS_RESTORING : backups->phase;
    struct term_map map = term_map_begin(result);

    (void)api;
    pair_atom(&map, "phase", phase_name(phase));
    pair_bool(&map, "awaits_restore",
              node_awaits_restore(node) || postgres_is_held(node));
    put_last(&map, "last_backup", &backups->last[BACKUPS_CREATE]);
    put_last(&map, "last_drill", &backups->last[BACKUPS_DRILL]);
    pair_optional_u64(&map, "backup_failed_ms",
                      backups->last[BACKUPS_CREATE].failed_ms);
    pair_optional_u64(&map, "drill_failed_ms",
                      backups->last[BACKUPS_DRILL].failed_ms);
    pair_bool(&map, "holds_timers", true); /* for commands of 0.13 */
    pair_bool(&map, "hold_pending", postgres_hold_is_pending(node));
    pair_bool(&map, "cutoff_pending", postgres_cutoff_is_pending(node));
    put_restore(&map, backups);
    if (node->machine.database.key != 0) {
        put_lineage(node, &map);
    }
    put_repositories(&map, &node->machine.repositories);
    pair_u64(&map, "since", backups->since);
    pair_u64(&map, "repository",
             backups->phase == BACKUPS_STOPPED ? backups->run : 0);
    pair_u64(&map, "epoch",
             command_epoch(&node->machine, node->machine.applied_index));
    pair_u64(&map, "sandboxes", evicted_count_all(&node->machine.registry));
    pair_u64(&map, "copies", node->machine.registry.copy_count);
}

/* --- Commands ------------------------------------------------------------- */

/* Each command encodes only its own fields. The time is the leader's, since
 * members compare it with their clocks. */
static void propose(struct node *node, struct request *request)
{
    const struct api_backup *given = &request->api.backup;
    const struct command command = {
        .type = handler_of(node, &request->api)->command,
        .epoch = request->api.epoch,
        .backup = {.run = given->run,
                   .time_ms = sys_wall_ms(),
                   .duration_ms = given->duration_ms,
                   .sandboxes = given->sandboxes,
                   .copies = given->copies,
                   .size = given->size,
                   .name = given->name,
                   .place = given->place,
                   .location = given->location,
                   .ancestors = given->ancestors,
                   .job = given->is_drill ? BACKUPS_DRILL : BACKUPS_CREATE,
                   .has_failed = given->has_failed}};

    if (command_validate(&command) != 0) {
        request_badarg(node, request, "options");
        return;
    }
    /* The restore of a final backup would run the work of unmarked servers. */
    if (command.type == COMMAND_BACKUP_STOP && postgres_hold_is_pending(node)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    request_propose(node, request, &command, request_acknowledge);
}

#define STEP(function, name)    \
    {.type = API_##function,    \
     .repeat = HANDLER_AGAIN,   \
     .command = COMMAND_##name, \
     .lead = propose}

static const struct handler status_handlers[] = {
    {.type = API_BACKUP_STATUS, .answer = put_status},
    STEP(BACKUP_NOTE, BACKUP_NOTE),
    STEP(BACKUP_NOTE_REPOSITORY, NOTE_REPOSITORY),
    STEP(BACKUP_STOP, BACKUP_STOP),
    STEP(BACKUP_RESUME, BACKUP_RESUME),
    STEP(BACKUP_BEGIN_RESTORE, IMPORT_BEGIN),
    STEP(BACKUP_END_RESTORE, IMPORT_END),
    {0},
};

/* --- Metrics -------------------------------------------------------------- */

/* Passes a value for backups and for drills, except those that never were. */
#define READ_BY_JOB(name, field, when)                                        \
    static void read_##name(const void *source, struct metric_values *values) \
    {                                                                         \
        const struct node *node = (const struct node *)source;                \
                                                                              \
        for (int job = 0; job < BACKUPS_JOBS; job++) {                        \
            struct bytes label =                                              \
                bytes_of_string(job == BACKUPS_DRILL ? "drill" : "backup");   \
                                                                              \
            if (node->machine.backups.last[job].when != 0) {                  \
                metric_labelled(values, &label,                               \
                                node->machine.backups.last[job].field);       \
            }                                                                 \
        }                                                                     \
    }

READ_BY_JOB(success, time_ms, time_ms)
READ_BY_JOB(failure, failed_ms, failed_ms)
READ_BY_JOB(duration, duration_ms, time_ms)
READ_BY_JOB(sandboxes, sandboxes, time_ms)
READ_BY_JOB(size, size, time_ms)
METRIC_READ(exported, node->backups->exported)
METRIC_READ(imported, node->backups->imported)

static const struct metric metrics[] = {
    {"quorate_backup_success_timestamp_seconds", METRIC_GAUGE,
     METRIC_MILLISECONDS, "End of the last complete backup or drill.",
     .read = read_success, .labels = {"kind"}},
    {"quorate_backup_failure_timestamp_seconds", METRIC_GAUGE,
     METRIC_MILLISECONDS,
     "End of the last backup or drill, if that has failed.",
     .read = read_failure, .labels = {"kind"}},
    {"quorate_backup_duration_seconds", METRIC_GAUGE, METRIC_MILLISECONDS,
     "Duration of the last complete backup or drill.", .read = read_duration,
     .labels = {"kind"}},
    {"quorate_backup_sandboxes", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes in the last complete backup or drill.", .read = read_sandboxes,
     .labels = {"kind"}},
    {"quorate_backup_states_bytes", METRIC_GAUGE, METRIC_BYTES,
     "Uncompressed size of the states in the last complete backup or drill.",
     .read = read_size, .labels = {"kind"}},
    {"quorate_backup_states_read_total", METRIC_COUNTER, METRIC_COUNT,
     "States that this member has read for backups.", .read = read_exported},
    {"quorate_backup_states_restored_total", METRIC_COUNTER, METRIC_COUNT,
     "States that this member has written for restores, as the leader.",
     .read = read_imported},
    {0},
};

/* --- The part ------------------------------------------------------------- */

static void tick(struct node *node)
{
    struct backups_part *part = node->backups;
    enum backups_phase phase = node->machine.backups.phase;

    exports_start_waiting(node);
    if (!node->is_ready) {
        return; /* the log may be replaying an earlier phase */
    }
    if (phase != part->logged) {
        part->logged = phase;
        log_line(LOG_WARN, "backup_phase", "phase=%s", phase_name(phase));
    }
    if (phase == BACKUPS_STOPPED && node->now_ms >= part->hand_back_ms) {
        part->hand_back_ms = node->now_ms + HAND_BACK_MS;
        workers_ask_to_hand_back(node);
    }
}

void backups_turn(struct node *node)
{
    export_pages_turn(node);
    import_pages_turn(node);
    alarm_reads_turn(node);
    watches_turn(node);
}

static void open_part(struct node *node)
{
    exports_open(node);
    list_init(&node->backups->export_pages);
    list_init(&node->backups->import_pages);
    list_init(&node->backups->alarm_reads);
    list_init(&node->backups->watches);
    list_init(&node->backups->reports);
}

static void close_part(struct node *node)
{
    exports_close(node);
    export_pages_close(node);
    import_pages_close(node);
    alarm_reads_close(node);
    watches_close(node);
    reports_close(node);
}

static void on_event(struct node *node, const struct command_event *event)
{
    export_pages_event(node, event);
    watches_event(node, event);
}

static void on_state_leaves(struct node *node)
{
    export_pages_spoil(node);
    watches_spoil(node);
}

static void on_member_down(struct node *node, struct member *member)
{
    watches_member_down(node, member);
    reports_member_down(node, member);
}

static const struct member_message messages[] = {
    {.kind = "watch", .is_binary = true, .receive = reports_receive},
    {.kind = "watched", .is_binary = true, .receive = watches_receive},
    {.kind = NULL},
};

const struct part backups_part = {
    .name = "backups",
    .size = sizeof(struct backups_part),
    .place = offsetof(struct node, backups),
    .handlers = PART_HANDLERS(
        status_handlers, backups_listing_handlers, backups_export_handlers,
        backups_import_handlers, backups_export_page_handlers,
        backups_import_page_handlers, backups_table_handlers,
        backups_verify_handlers, backups_watch_handlers),
    .messages = messages,
    .metrics = metrics,
    .open = open_part,
    .close = close_part,
    .event = on_event,
    .state_leaves = on_state_leaves,
    .link_down = watches_link_down,
    .member_up = reports_member_up,
    .member_down = on_member_down,
    .tick = tick};
