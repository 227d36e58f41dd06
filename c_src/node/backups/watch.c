/* SPDX-License-Identifier: Apache-2.0
 * The call `changes`: tells a backup which ids it has to read again, until it
 * is one moment. README.md describes the rounds, and test/sim/models/moment.py
 * has their rules.
 *
 *   linearizable read ─> question to all members ─> their reports ─> answer
 *
 * Reports and events only change the watch. watches_turn() answers, and frees
 * it, since a report can come from within a write of this member. */
#include "node/backups/watch.h"

#include "api/results.h"
#include "base/mem.h"
#include "command/cluster_tables.h"
#include "etf/writer.h"
#include "registry/conflict_copies.h"
#include "registry/locks.h"

enum {
    REPORT_WAIT_MS = 2000,
    PAUSES_MAX = 8,
    IDS_SIZE_MAX = 32 * 1024 * 1024, /* of a round, as blocks */
    MESSAGE_SIZE_MAX = 64 * 1024,
};

/* What has changed in one round. */
struct changes {
    struct map ids; /* each value is the allocation of its key */
    size_t size;    /* of the ids as blocks */
    bool has_tables;
};

struct watch {
    struct list link;
    const struct link *caller;
    struct watch_order order; /* the last one */
    uint64_t request;         /* that waits for the reports; 0: none */
    uint32_t missing;         /* reports */
    uint64_t asked_ms;
    uint64_t round; /* the next one */
    uint64_t answered_ms;
    uint64_t round_ms; /* the time that the last round took */
    struct changes coming;
    struct changes given;
    bool is_overtaken; /* the log has changed what was given */
    bool has_written;
    bool was_quiet; /* the round before */
    uint32_t pauses;
    uint64_t next_pause_ms;
    uint64_t revisions;  /* the sum for the tables of the cluster */
    uint64_t generation; /* of the database */
    const char *loss;    /* the atom of the error; NULL: it is intact */
};

static const struct field report_fields[] = {
    FIELD_U64(watch_report, run),
    FIELD_U64(watch_report, question),
    FIELD_BOOL(watch_report, has_written),
    FIELD_BOOL(watch_report, is_lost),
    FIELD_BYTES(watch_report, ids, 0, MESSAGE_SIZE_MAX),
    {0},
};

static struct watch *watch_at(struct list *link)
{
    return LIST_ENTRY(link, struct watch, link);
}

static struct watch *find(const struct node *node, uint64_t run)
{
    LIST_FOREACH (link, &node->backups->watches) {
        if (watch_at(link)->order.run == run) {
            return watch_at(link);
        }
    }
    return NULL;
}

static void lose(struct watch *watch, const char *loss)
{
    watch->loss = watch->loss != NULL ? watch->loss : loss;
}

static bool is_watcher(const struct watch *watch, uint64_t id)
{
    return u64_is_among(id, watch->order.watchers.ids,
                        watch->order.watchers.count);
}

/* --- Changes -------------------------------------------------------------- */

static void changes_init(struct node *node, struct changes *changes)
{
    *changes = (struct changes){.size = 0};
    map_init(&changes->ids, IDS_SIZE_MAX, rng_next(&node->rng));
}

static void changes_close(struct changes *changes)
{
    size_t position = 0;
    void *id;

    while ((id = map_next(&changes->ids, &position)) != NULL) {
        mem_free(id);
    }
    map_close(&changes->ids);
}

static void add_id(struct watch *watch, struct bytes id)
{
    struct changes *coming = &watch->coming;
    struct bytes *kept;

    if (watch->loss != NULL || map_get(&coming->ids, id) != NULL) {
        return;
    }
    coming->size += 4 + id.size;
    kept =
        coming->size > IDS_SIZE_MAX ? NULL : mem_alloc(sizeof(*kept) + id.size);
    if (kept != NULL) {
        uint8_t *room = (uint8_t *)(kept + 1);

        *kept = bytes_copy_to(&room, id);
    }
    if (kept == NULL || map_put(&coming->ids, *kept, kept) != 0) {
        mem_free(kept);
        lose(watch, "too_many_changes");
    }
}

static void take_report(struct node *node, const struct watch_report *report)
{
    struct watch *watch = find(node, report->run);
    struct fields ids = fields_of(report->ids);

    if (watch == NULL) {
        return;
    }
    while (fields_more(&ids)) {
        struct bytes id = take_block(&ids, 1, REGISTRY_ID_SIZE_MAX);

        if (ids.rv == 0) {
            add_id(watch, id);
        }
    }
    if (report->is_lost || ids.rv != 0) {
        lose(watch, "members_changed");
    }
    watch->has_written |= report->has_written;
    if (watch->missing > 0 && report->question == watch->order.question) {
        watch->missing--;
    }
    loop_wake(node->loop);
}

void watches_report(struct node *node, uint64_t to,
                    const struct watch_report *report)
{
    struct link *link = links_member(node, to);
    struct buf message;

    if (to == node->self->id) {
        take_report(node, report);
        return;
    }
    buf_init(&message, MESSAGE_SIZE_MAX);
    fields_put(&message, report_fields, report);
    if (link != NULL && buf_error(&message) != 0) {
        peer_cut_for_memory(link->peer);
    } else if (link != NULL) {
        links_send_binary(node, link, "watched", buf_bytes(&message));
    }
    buf_close(&message);
}

int watches_receive(struct node *node, struct link *link, struct bytes content,
                    struct blob *shared)
{
    struct fields fields = fields_of(content);
    struct watch_report report = {.run = 0};

    (void)link;
    (void)shared;
    if (fields_take(&fields, report_fields, &report)) {
        take_report(node, &report);
    }
    return fields.rv;
}

/* Returns whether an event creates, changes or deletes data. Others only start
 * or end an owner, and may come in any order. A sandbox that is stopping is
 * already missing from a backup. */
static bool changes_data(const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;

    if (event->type == EVENT_CLAIMED) {
        return sandbox->epoch == sandbox->created_epoch;
    }
    if (event->type == EVENT_REMOVED) {
        return sandbox->status != SANDBOX_STOPPING &&
               !lock_option_of(sandbox->options).is_ephemeral;
    }
    return event->type == EVENT_STOPPING || event->type == EVENT_CHANGED ||
           event->type == EVENT_IMPORTED || event->copy != NULL;
}

static void take_event(struct watch *watch, const struct command_event *event)
{
    struct bytes id = event->copy != NULL ? registry_key_of_copy(event->copy)
                      : event->sandbox != NULL ? event->sandbox->id
                                               : bytes_of(NULL, 0);

    if (event->type == EVENT_SOURCE_ADMITTED) {
        lose(watch, "interrupted");
    } else if (id.size > 0 && event->type != EVENT_MOVING &&
               event->type != EVENT_MOVED) {
        add_id(watch, id);
        watch->is_overtaken |=
            map_get(&watch->given.ids, id) != NULL && changes_data(event);
    }
}

void watches_event(struct node *node, const struct command_event *event)
{
    LIST_FOREACH (link, &node->backups->watches) {
        take_event(watch_at(link), event);
    }
}

/* Compares what changes without an event. Any member can write to the database,
 * even without a link, so all of them must report. */
static void check_machine(const struct node *node, struct watch *watch)
{
    const struct command_machine *machine = &node->machine;
    uint64_t revisions = 0;

    for (size_t i = 0; i < cluster_table_count; i++) {
        revisions += cluster_tables[i].revision(machine);
    }
    if (revisions != watch->revisions) {
        watch->revisions = revisions;
        watch->coming.has_tables = true;
        watch->is_overtaken |= watch->given.has_tables;
    }
    if (machine->database.generation != watch->generation) {
        lose(watch, "interrupted");
    }
    for (uint32_t i = 0; machine->database.key != 0 && i < node->members.count;
         i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->is_expected && !is_watcher(watch, member->id)) {
            lose(watch, "member_absent");
        }
    }
}

/* --- Rounds --------------------------------------------------------------- */

static struct watch *begin(struct node *node, const struct request *request)
{
    struct watch *watch = mem_alloc(sizeof(*watch));
    struct watchers *watchers;

    if (watch == NULL) {
        return NULL;
    }
    watch->caller = request->link;
    watch->order.run = request->api.backup.run;
    watch->generation = node->machine.database.generation;
    watchers = &watch->order.watchers;
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member == node->self || links_member(node, member->id) != NULL) {
            watchers->ids[watchers->count++] = member->id;
        }
    }
    changes_init(node, &watch->coming);
    changes_init(node, &watch->given);
    watch->coming.has_tables = true;
    list_init(&watch->link);
    list_append(&node->backups->watches, &watch->link);
    return watch;
}

static void free_watch(struct watch *watch)
{
    list_remove(&watch->link);
    changes_close(&watch->coming);
    changes_close(&watch->given);
    mem_free(watch);
}

static void end(struct node *node, struct watch *watch)
{
    watch->order.step = WATCH_END;
    reports_order(node, &watch->order);
    free_watch(watch);
}

/* Pauses the writes once a round is likely to fit into the pause, or the rounds
 * no longer get shorter. */
static enum watch_step choose_step(const struct node *node, struct watch *watch)
{
    const uint64_t took_ms = node->now_ms - watch->answered_ms;
    const bool is_gaining =
        took_ms >= STATES_PAUSE_MS / 2 &&
        (watch->round == 1 || took_ms < watch->round_ms / 4 * 3);

    watch->round_ms = took_ms;
    if (is_gaining || node->now_ms < watch->next_pause_ms) {
        return WATCH_ASK;
    }
    if (watch->pauses++ == PAUSES_MAX) {
        lose(watch, "too_many_changes");
        return WATCH_ASK;
    }
    watch->next_pause_ms = node->now_ms + (uint64_t)STATES_PAUSE_MS * 5 / 2;
    return WATCH_PAUSE;
}

static size_t count_watches(const struct node *node)
{
    size_t count = 0;

    LIST_FOREACH (link, &node->backups->watches) {
        count++;
    }
    return count;
}

/* A call for another round shows that an answer was lost, with its ids. */
static void at_read(struct node *node, struct request *request)
{
    const struct api_backup *given = &request->api.backup;
    struct watch *watch = find(node, given->run);

    if (watch == NULL && given->round == 0 && request->link != NULL &&
        count_watches(node) < WATCHES_MAX) {
        watch = begin(node, request);
    }
    if (watch == NULL) {
        request_refuse(node, request, "interrupted");
        return;
    }
    if (given->round != watch->round) {
        lose(watch, "interrupted");
    }
    watch->request = request->number;
    watch->asked_ms = node->now_ms;
    watch->missing = watch->order.watchers.count;
    watch->order.question++;
    watch->order.step =
        watch->round == 0 ? WATCH_BEGIN : choose_step(node, watch);
    reports_order(node, &watch->order);
}

/* Answers {ok, Ids, HasTables}. The first answer comes before the copy. */
static void give_changes(struct node *node, struct watch *watch)
{
    struct buf *result = result_begin(node);
    const struct bytes *id;
    size_t position = 0;

    if (watch->round++ > 0) {
        changes_close(&watch->given);
        watch->given = watch->coming;
        changes_init(node, &watch->coming);
        watch->was_quiet = !watch->has_written;
        watch->has_written = false;
        watch->is_overtaken = false;
    }
    watch->answered_ms = node->now_ms;
    results_put_ok_tuple(result, 3);
    etf_put_binary_head(result, watch->given.size);
    while ((id = map_next(&watch->given.ids, &position)) != NULL) {
        buf_put_block(result, *id);
    }
    etf_put_bool(result, watch->given.has_tables);
}

static void answer(struct node *node, struct watch *watch,
                   struct request *request)
{
    check_machine(node, watch);
    watch->request = 0;
    if (watch->loss != NULL) {
        request_refuse(node, request, watch->loss);
        end(node, watch);
    } else if (watch->was_quiet && !watch->has_written &&
               !watch->is_overtaken) {
        etf_put_atom(result_begin(node), "moment");
        request_finish(node, request);
        end(node, watch);
    } else {
        give_changes(node, watch);
        request_finish(node, request);
    }
}

void watches_turn(struct node *node)
{
    struct list *all = &node->backups->watches;
    struct list *next;

    for (struct list *link = all->next; link != all; link = next) {
        struct watch *watch = watch_at(link);
        struct request *request =
            watch->request == 0 ? NULL : requests_find(node, watch->request);

        next = link->next;
        if (watch->missing > 0 &&
            node->now_ms >= watch->asked_ms + REPORT_WAIT_MS) {
            lose(watch, "member_silent");
        }
        if (watch->caller == NULL) {
            end(node, watch);
        } else if (request != NULL &&
                   (watch->missing == 0 || watch->loss != NULL)) {
            answer(node, watch, request);
        }
    }
}

const struct handler backups_watch_handlers[] = {
    {.type = API_BACKUP_CHANGES, .at_read = at_read},
    {0},
};

/* --- Losses --------------------------------------------------------------- */

/* A snapshot has taken the place of events. */
void watches_spoil(struct node *node)
{
    LIST_FOREACH (link, &node->backups->watches) {
        lose(watch_at(link), "interrupted");
    }
}

void watches_member_down(struct node *node, const struct member *member)
{
    LIST_FOREACH (link, &node->backups->watches) {
        if (is_watcher(watch_at(link), member->id)) {
            lose(watch_at(link), "members_changed");
        }
    }
}

void watches_link_down(struct node *node, struct link *link)
{
    LIST_FOREACH (each, &node->backups->watches) {
        if (watch_at(each)->caller == link) {
            watch_at(each)->caller = NULL;
            lose(watch_at(each), "interrupted");
        }
    }
}

void watches_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->backups->watches)) != NULL) {
        free_watch(watch_at(first));
    }
}
