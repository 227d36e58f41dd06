/* SPDX-License-Identifier: Apache-2.0
 * A database that has gone back has jobs and messages that may
 * be done already. A server holds its work when its option `restored` changes
 * (registry/outbox.h), so each server with an outbox has to get that mark.
 *
 *   the hold is stored ──> BIND, ADOPT_BEGIN or SUCCEED ──> marks ──> its end
 *   |<──────────────────────────── pending ──────────────────────────>|
 *
 * Marking millions of servers takes long. So while the hold is pending, members
 * add the mark to the options that they hand to a worker. The hold precedes the
 * generation that accepts the states, and a member hands out no such options
 * before it has read the hold in that generation. The same is true of a
 * successor, so the log needs no record of the hold.
 *
 * The leader's scan finds the rows that lack the mark, and
 * node/states/repair/held_work.c adds it. The hold ends once a whole scan has
 * found none.
 *
 * The hold also has a cutoff for overdue timers, which every server and every
 * tree gets in the same way, as its option `timers_held`. */
#include "base/err.h"
#include "base/fields.h"
#include "command/recovery_hold.h"
#include "etf/term.h"
#include "node/postgres/internal.h"
#include "registry/lost_states.h"
#include "registry/outbox.h"
#include "takeover/origin.h"

#include <inttypes.h>

/* --- The row of the hold -------------------------------------------------- */

bool work_hold_is_asked(struct bytes options)
{
    return term_get_bool(options, "hold_work") ||
           term_get_bool(options, "hold_timers");
}

bool work_hold_is_wanted(struct bytes options)
{
    return work_hold_is_asked(options) || !(term_has(options, "hold_work") ||
                                            term_has(options, "hold_timers"));
}

bool work_hold_refuses(struct node *node, struct request *request)
{
    static const char *const keys[] = {"hold_work", "hold_timers", "dry_run"};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        struct bytes value = term_get(request->api.meta, keys[i]);

        if (value.size > 0 && !term_is(value, "true") &&
            !term_is(value, "false")) {
            request_badarg(node, request, keys[i]);
            return true;
        }
    }
    return false;
}

bool work_hold_defers(struct node *node, struct request *request, uint64_t key,
                      struct pg_work_hold wanted)
{
    struct work_hold *hold = &node->postgres->work_hold;
    const struct pg_probe *look = &node->postgres->watch.look;

    if (!work_hold_is_wanted(request->api.meta) ||
        (hold->stored_for == request->number &&
         server_is_same(&hold->stored_on, &look->server))) {
        return false;
    }
    if (!look->has_work_holds) {
        request_refuse(node, request, "old_schema");
    } else if (!list_is_empty(&hold->asking)) {
        request_fail(node, request, ERR_BUSY);
    } else {
        hold->wanted = wanted;
        hold->wanted.cutoff_ms = sys_wall_ms();
        hold->wanted_key = key;
        list_append(&hold->asking, &request->queue);
    }
    return true;
}

static struct request *asking_request(const struct work_hold *hold)
{
    return list_is_empty(&hold->asking)
               ? NULL
               : LIST_ENTRY(hold->asking.next, struct request, queue);
}

void work_hold_plan(struct node *node, struct pg_probe *probe)
{
    struct work_hold *hold = &node->postgres->work_hold;
    const struct request *request = asking_request(hold);

    if (request != NULL) {
        hold->sent_for = request->number;
        probe->action = PG_ACTION_HOLD_WORK;
        probe->subject.key = hold->wanted_key;
        probe->subject.work_hold = hold->wanted;
    } else if (hold->row.is_pending && hold->is_complete &&
               probe->action == PG_ACTION_BEAT &&
               node->postgres->watch.look.action == PG_ACTION_BEAT) {
        probe->action = PG_ACTION_END_HOLD;
        probe->subject.work_hold = hold->row;
    }
}

void work_hold_plan_fence(const struct node *node, struct pg_probe *probe)
{
    const struct standing me = standing_of(node);

    if (origin_needs_marker(&probe->subject, &me)) {
        probe->unless_original = (struct pg_work_hold){
            .epoch = probe->subject.epoch + SUCCESSOR_EPOCH_MARGIN,
            .cutoff_ms = sys_wall_ms()};
    }
}

static void tell_of_fence(const struct pg_probe *probe)
{
    for (uint32_t i = 0; i < probe->count; i++) {
        const struct pg_cluster *row = &probe->clusters[i];

        if (row->key == probe->subject.key &&
            row->work_hold.adopted == probe->new_owner) {
            log_line(LOG_WARN, "postgres_holding_work",
                     "why=\"the database has crashed, failed over or was "
                     "restored while no member ran, so its waiting work may be "
                     "done already; see `quorate work list`\"");
        }
    }
}

static void read_row(struct node *node)
{
    const struct pg_cluster *own = watch_own_row(node);
    const struct pg_work_hold row =
        own != NULL ? own->work_hold : (struct pg_work_hold){0};
    struct work_hold *hold = &node->postgres->work_hold;
    uint64_t generation = node->machine.database.generation;

    if (row.is_pending &&
        (row.epoch != hold->row.epoch || generation != hold->generation)) {
        hold->is_complete = false;
        row_entries_rescan(node);
    }
    if (hold->row.is_pending && !row.is_pending) {
        log_line(LOG_INFO, "postgres_work_held", "epoch=%" PRIu64, row.epoch);
    }
    hold->row = row;
    hold->generation = generation;
}

void work_hold_probed(struct node *node, const struct pg_job *job)
{
    const struct database *database = &node->machine.database;
    struct work_hold *hold = &node->postgres->work_hold;
    struct request *request = asking_request(hold);

    if (job->rv == 0 && job->binding.generation == database->generation &&
        server_is_same(&job->probe->server, &database->server)) {
        read_row(node);
    }
    if (job->rv == 0 && job->probe->unless_original.cutoff_ms != 0) {
        tell_of_fence(job->probe);
    }
    if (job->probe->action != PG_ACTION_HOLD_WORK || request == NULL ||
        request->number != hold->sent_for) {
        return;
    }
    list_remove(&request->queue);
    if (job->probe->may_not_alter) {
        request_refuse(node, request, "old_schema");
        return;
    }
    if (job->rv != 0 || !job->probe->has_acted) {
        request_fail(node, request, ERR_STORE);
        return;
    }
    hold->stored_for = request->number;
    hold->stored_on = job->probe->server;
    request_read(node, request);
}

/* --- Marks ---------------------------------------------------------------- */

static bool is_unread(const struct node *node)
{
    return node->postgres->work_hold.generation !=
               node->machine.database.generation &&
           postgres_count(node) > 0 && !watch_is_down(node);
}

bool postgres_hold_is_pending(const struct node *node)
{
    return node->postgres->work_hold.row.is_pending || is_unread(node);
}

bool postgres_cutoff_is_pending(const struct node *node)
{
    const struct pg_work_hold *row = &node->postgres->work_hold.row;

    return (row->is_pending && row->cutoff_ms != 0) || is_unread(node);
}

static struct outbox_hold missing_mark(const struct node *node,
                                       uint64_t created_epoch,
                                       struct bytes spec, struct bytes options)
{
    const struct pg_work_hold *row = &node->postgres->work_hold.row;
    struct outbox_hold mark = {.kind = OUTBOX_DATABASE};

    if (!row->is_pending || created_epoch >= row->epoch) {
        return mark;
    }
    if (options_have_outbox(options) &&
        term_u64(term_at(term_get(options, "restored"), 1)) != row->epoch) {
        mark.number = row->epoch;
    }
    if (outbox_lacks_cutoff(spec, options, row->cutoff_ms)) {
        mark.cutoff_ms = row->cutoff_ms;
    }
    return mark;
}

struct outbox_hold postgres_missing_mark(const struct node *node,
                                         const struct sandbox *sandbox)
{
    return postgres_stores(sandbox)
               ? missing_mark(node, sandbox->created_epoch, sandbox->spec,
                              sandbox->options)
               : (struct outbox_hold){.number = 0};
}

int work_hold_options(struct node *node, const struct sandbox *sandbox,
                      struct bytes *ret_options)
{
    struct work_hold *hold = &node->postgres->work_hold;
    uint64_t generation = node->machine.database.generation;
    const struct outbox_hold mark =
        postgres_lacks_mark(node, sandbox)
            ? postgres_missing_mark(node, sandbox)
            : recovery_hold_of(&node->machine, sandbox);
    int rv = 0;

    if (hold->generation != generation && sandbox->created_epoch < generation &&
        postgres_stores(sandbox) &&
        (options_have_outbox(sandbox->options) ||
         outbox_lacks_cutoff(sandbox->spec, sandbox->options, UINT64_MAX))) {
        return ERR_STORE;
    }
    *ret_options = sandbox->options;
    if (!outbox_hold_is_empty(mark)) {
        buf_clear(&hold->options);
        rv = outbox_add_hold(sandbox->options, mark, &hold->options);
        *ret_options = buf_bytes(&hold->options);
    }
    return rv;
}

/* --- The scan ------------------------------------------------------------- */

/* An id that doesn't fit is left to the next scan. A row that is damaged or
 * records a loss (lost_rows.c) has no work that could run. It gets no other
 * entry, so the hold would never end. */
void work_hold_note_row(struct node *node, const struct pg_listed *listed)
{
    struct work_hold *hold = &node->postgres->work_hold;
    struct backup_record record;

    if (hold->row.is_pending && !listed->is_damaged &&
        !registry_id_is_reserved(listed->id) &&
        backup_record_decode(listed->entry, &record) == 0 &&
        record.kind == BACKUP_SANDBOX &&
        !bytes_equal(record.sandbox.reason, lost_state_reason()) &&
        !outbox_hold_is_empty(missing_mark(node, record.created_epoch,
                                           record.sandbox.spec,
                                           record.sandbox.options))) {
        hold->has_found = true;
        buf_put_block(&hold->unmarked, listed->id);
    }
}

bool work_hold_end_scan(struct node *node)
{
    struct work_hold *hold = &node->postgres->work_hold;

    hold->is_complete = !hold->has_found;
    hold->has_found = false;
    return hold->is_complete;
}

bool postgres_next_unmarked(struct node *node, struct bytes *ret_id)
{
    struct work_hold *hold = &node->postgres->work_hold;
    struct bytes all = buf_bytes(&hold->unmarked);
    struct fields rest;

    if (hold->taken >= all.size || !postgres_leads(node)) {
        buf_clear(&hold->unmarked);
        hold->taken = 0;
        return false;
    }
    rest = fields_of(bytes_of(all.data + hold->taken, all.size - hold->taken));
    *ret_id = take_block(&rest, 1, SIZE_MAX);
    hold->taken += sizeof(uint32_t) + ret_id->size;
    return rest.rv == 0;
}

void work_hold_open(struct work_hold *hold)
{
    list_init(&hold->asking);
    buf_init(&hold->options, 2 * (size_t)REGISTRY_OPTIONS_SIZE_MAX);
    buf_init(&hold->unmarked, PG_ENTRY_SIZE_MAX);
}

void work_hold_close(struct work_hold *hold)
{
    buf_close(&hold->options);
    buf_close(&hold->unmarked);
}
