/* SPDX-License-Identifier: Apache-2.0
 * docs/operations/postgres-recovery.md: the database goes back in time, or a
 * person deletes rows. The oracle reads each row before and after that, and
 * gives up only what the rows lack, and only once the manual allows it:
 *
 *   the row           is given up               once
 *   is unchanged      nothing
 *   is older          the later writes          the database is accepted
 *   is missing        its writes                the log has recorded the loss
 *   was deleted since the deletion, if evicted  the database is accepted
 *
 * A cluster that begins before the old one has taken stock knows only the rows.
 * It has forgotten all that they lack: also deletions, locks and settings. */
#include "registry/evicted.h"
#include "registry/lost_states.h"
#include "sim/cluster/database/database.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

enum { VALUE_SIZE_MAX = 1024 * 1024 };

struct row {
    struct row_head head;
    uint64_t number; /* of its write; 0: it has no state */
};

/* The accesses of an id that were under way, or over, at the time of a loss. */
struct past {
    uint64_t count;
    uint64_t epoch; /* since the beginning of a start is unknown */
};

static struct {
    enum { SETTLED, REFUSED, ACCEPTED } stage;
    bool is_visible;
    uint64_t copy_moment;
    struct past past;
    struct row before[IDS_MAX];
    struct row after[IDS_MAX];
} loss;

static struct fate {
    struct past doubted;    /* reads of that past prove nothing any more */
    uint64_t lost_count;    /* the same for writes, unless ... */
    uint64_t kept;          /* ... this one includes them */
    uint64_t revived_count; /* the same for deletions */
    /* The row of the writes up to this number is missing, and the log doesn't
     * say so yet; 0: it isn't. */
    uint64_t missing_count;
    bool may_be_reported;
    uint64_t unknown_until_ms; /* it is evicted, and its bucket is lost */
} fates[IDS_MAX];

static void read_rows(uint64_t key, struct row rows[IDS_MAX])
{
    struct buf value;

    buf_init(&value, VALUE_SIZE_MAX);
    for (size_t id = 0; id < id_count(); id++) {
        struct record newest = {.number = 0};

        buf_clear(&value);
        rows[id].head = database_read(key, id_name(id), &value);
        (void)values_read(buf_bytes(&value), &newest, 1);
        rows[id].number = newest.number;
    }
    buf_close(&value);
}

void losses_note_copy(void)
{
    loss.copy_moment = history_moment();
    kept_note_copy();
}

void losses_begin(uint64_t key)
{
    history_check();
    read_rows(key, loss.before);
}

void losses_end(uint64_t key, bool is_visible)
{
    read_rows(key, loss.after);
    loss.stage = REFUSED;
    loss.is_visible = is_visible;
    loss.past = (struct past){.count = history_count(),
                              .epoch = oracle_applied_epoch()};
    for (size_t id = 0; id < id_count(); id++) {
        if (loss.before[id].head.revision != loss.after[id].head.revision) {
            trace("loss: '%s' goes from write %" PRIu64 ", born %" PRIu64
                  ", to write %" PRIu64 ", born %" PRIu64,
                  id_name(id), loss.before[id].number,
                  loss.before[id].head.birth, loss.after[id].number,
                  loss.after[id].head.birth);
        }
    }
}

/* --- Giving up ------------------------------------------------------------ */

bool losses_overtake(const struct access *access)
{
    const struct fate *fate = &fates[access->id];

    switch (access->kind) {
    case ACCESS_WRITE:
        return access->number <= fate->lost_count &&
               !history_includes(fate->kept, access);
    case ACCESS_DELETE:
        return access->number <= fate->revived_count &&
               access->end > loss.copy_moment;
    case ACCESS_READ:
    case ACCESS_ACQUIRE:
        break;
    }
    return access->is_start ? access->epoch <= fate->doubted.epoch
                            : access->number <= fate->doubted.count;
}

static void give_up_overtaken(size_t id)
{
    for (struct access *each = history_latest(id); each != NULL;
         each = each->earlier) {
        if (each->number <= fates[id].revived_count &&
            each->gone >= loss.copy_moment) {
            each->gone = 0;
        }
        if (each->outcome == ACCESS_DONE && losses_overtake(each)) {
            world.outcome->tallies[TALLY_OF_LOST_WRITES] +=
                each->kind == ACCESS_WRITE;
            history_give_up(each);
        }
    }
}

static void give_up_writes(size_t id, uint64_t count)
{
    fates[id].lost_count = count;
    fates[id].missing_count = 0;
    give_up_overtaken(id);
}

static void accept_row(size_t id)
{
    const struct row_head *before = &loss.before[id].head;
    const struct row_head *after = &loss.after[id].head;
    struct fate *fate = &fates[id];

    promises_lose_seals(id);
    fate->doubted = loss.past;
    fate->kept = loss.after[id].number;
    if (before->birth == after->birth) {
        fate->lost_count = loss.past.count;
    } else if (before->birth != 0) {
        fate->missing_count = loss.past.count;
        fate->may_be_reported = true;
    }
    /* "Deleted sandboxes can return", since the log has forgotten them. */
    if (world.shape.evicts && after->birth != 0 &&
        after->birth != before->birth) {
        fate->revived_count = loss.past.count;
    }
    give_up_overtaken(id);
}

void losses_accept(void)
{
    if (loss.stage != REFUSED) {
        return;
    }
    history_check();
    loss.stage = ACCEPTED;
    world.has_lost_rows = true;
    for (size_t id = 0; id < id_count(); id++) {
        if (loss.before[id].head.revision != loss.after[id].head.revision) {
            accept_row(id);
        }
    }
}

void losses_settle(void)
{
    loss.stage = SETTLED;
}

static void forget(void)
{
    losses_accept();
    for (size_t id = 0; id < id_count(); id++) {
        fates[id].doubted = loss.past;
        if (loss.after[id].head.birth != loss.before[id].head.birth) {
            fates[id].revived_count = loss.past.count;
        }
        give_up_overtaken(id);
    }
    promises_forget();
    kept_go_back();
    losses_settle();
}

/* takeovers.md: "Only a running cluster knows which rows should exist", and it
 * tells the database only with `postgres_failover`. */
bool losses_end_cluster(void)
{
    const bool forgets =
        loss.stage == ACCEPTED || (loss.stage == REFUSED && !loss.is_visible);

    if (forgets) {
        forget();
    }
    for (size_t id = 0; id < id_count(); id++) {
        if (fates[id].missing_count != 0 &&
            (forgets || !world_has_failover())) {
            give_up_writes(id, fates[id].missing_count);
        }
    }
    return forgets;
}

static bool is_in_lost_bucket(const struct command_machine *machine, size_t id)
{
    return registry_presence(&machine->registry, bytes_of_string(id_name(id)),
                             command_epoch(machine, machine->applied_index)) ==
           PRESENCE_LOST;
}

/* Whoever restores a copy has chosen to replace the state. */
static bool has_recorded_loss(const struct command_machine *machine, size_t id)
{
    const struct sandbox *record =
        registry_sandbox(&machine->registry, bytes_of_string(id_name(id)));

    return record != NULL
               ? lost_state_is_recorded(record) || record->is_restoring
               : is_in_lost_bucket(machine, id);
}

void losses_watch(const struct node *node)
{
    for (size_t id = 0; world.has_lost_rows && id < id_count(); id++) {
        if (is_in_lost_bucket(&node->machine, id)) {
            fates[id].unknown_until_ms = NEVER;
        } else if (fates[id].unknown_until_ms == NEVER) {
            fates[id].unknown_until_ms = world.now_ms;
        }
        if (fates[id].missing_count != 0 &&
            has_recorded_loss(&node->machine, id)) {
            trace("loss: the log has recorded that of '%s'", id_name(id));
            tally(TALLY_OF_REPORTED_ROWS);
            give_up_writes(id, fates[id].missing_count);
        }
    }
}

/* recovery.md: "Unknown ids in those buckets then get `state_lost`". A row that
 * has lost only its item is unknown until the leader has read it. */
bool losses_explain_report(size_t id)
{
    return fates[id].may_be_reported ||
           world_has_felt(fates[id].unknown_until_ms, world.now_ms);
}

bool losses_hide(const struct access *write)
{
    return write->number <= fates[write->id].missing_count;
}
