/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cluster/workers/table.h"

#include "base/ensure.h"
#include "sim/cluster/workers/record.h"

#include <inttypes.h>

const char *ending_name(enum ending ending)
{
    static const char *const names[] = {"none", "failed", "stopped",
                                        "handed_over"};

    return names[ending];
}

static bool has_ended(const struct row *row, uint64_t epoch)
{
    return row->last_end.ending != ENDING_NONE && row->last_end.epoch == epoch;
}

static void put_end(struct row *row, uint64_t epoch, enum ending ending,
                    const char *reason)
{
    if (row->last_end.ending == ENDING_NONE || row->last_end.epoch < epoch) {
        row->last_end = (struct end){.ending = ending, .epoch = epoch};
        (void)snprintf(row->last_end.reason, REASON_SIZE, "%s", reason);
    }
}

/* --- Decisions ------------------------------------------------------------ */

/* The first four clauses of start/4 and of confirm/3. */
static enum decision decide_known(const struct row *row, uint64_t epoch,
                                  enum decision otherwise)
{
    if (row->exists && row->epoch >= epoch) {
        return row->epoch == epoch && row->child != 0 ? DECIDE_REPORT_START
                                                      : DECIDE_NOTHING;
    }
    if (has_ended(row, epoch)) {
        return DECIDE_REPORT_END;
    }
    return row->last_end.epoch > epoch ? DECIDE_NOTHING : otherwise;
}

static enum decision decide_new(const struct row *row, uint64_t prior)
{
    if (!row->exists) {
        return DECIDE_START;
    }
    if (row->is_available && row->is_stopping) {
        return DECIDE_NOTHING;
    }
    if (row->is_available && row->child != 0) {
        return row->epoch == prior ? DECIDE_TAKE_OVER : DECIDE_SURRENDER;
    }
    return DECIDE_REPLACE;
}

enum decision table_start(const struct row *row, uint64_t epoch, uint64_t prior)
{
    const enum decision decision =
        decide_known(row, epoch, decide_new(row, prior));

    if (prior == PRIOR_NONE) {
        return record_decision(row, decision, "start, %" PRIu64 ", none",
                               epoch);
    }
    return record_decision(row, decision, "start, %" PRIu64 ", %" PRIu64, epoch,
                           prior);
}

enum decision table_confirm(struct row *row, uint64_t epoch)
{
    const enum decision decision =
        decide_known(row, epoch, DECIDE_REPORT_ABSENT);

    if (decision == DECIDE_REPORT_ABSENT) {
        put_end(row, epoch, ENDING_FAILED, "not_running");
    }
    return record_decision(row, decision, "confirm, %" PRIu64, epoch);
}

enum decision table_stop(struct row *row, uint64_t epoch)
{
    enum decision decision = DECIDE_REPORT_END;

    if (row->exists && row->epoch <= epoch) {
        decision = row->child == 0 ? DECIDE_KILL : DECIDE_STOP;
        decision = row->is_stopping ? DECIDE_NOTHING : decision;
    } else if (!has_ended(row, epoch)) {
        decision = DECIDE_REPORT_ABSENT;
        put_end(row, epoch, ENDING_STOPPED, "not_running");
    }
    return record_decision(row, decision, "stop, %" PRIu64, epoch);
}

enum decision table_ask(const struct row *row)
{
    const enum decision present =
        row->is_stopping || row->child == 0 ? DECIDE_BUSY : DECIDE_EXISTS;

    return record_decision(row, row->exists ? present : DECIDE_START, "ask");
}

/* --- Changes -------------------------------------------------------------- */

void table_insert(struct row *row, uint64_t epoch, bool is_available)
{
    ensure(!row->exists);
    row->exists = true;
    row->epoch = epoch;
    row->is_available = is_available;
    row->is_stopping = false;
    row->child = 0;
    record_change(row, "add, %" PRIu64 ", %s", epoch,
                  is_available ? "available" : "strong");
}

void table_started(struct row *row, uint32_t child)
{
    row->child = child;
    record_change(row, "started");
}

void table_take_over(struct row *row, uint64_t epoch)
{
    row->epoch = epoch;
    record_change(row, "take_over, %" PRIu64, epoch);
}

void table_set_stopping(struct row *row, bool is_stopping)
{
    row->is_stopping = is_stopping;
    record_change(row, "%s", is_stopping ? "stopping" : "staying");
}

void table_ended(struct row *row, enum ending ending, const char *reason)
{
    row->exists = false;
    put_end(row, row->epoch, ending, reason);
    record_change(row, "ended, %s, %s", ending_name(ending), reason);
}

void table_refused(struct row *row, uint64_t epoch, const char *reason)
{
    put_end(row, epoch, ENDING_HANDED_OVER, reason);
    record_change(row, "refused, %" PRIu64 ", %s", epoch, reason);
}

void table_take(struct row *row)
{
    row->exists = false;
    record_change(row, "take");
}
