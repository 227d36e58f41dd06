/* SPDX-License-Identifier: Apache-2.0 */
#include "alerts/table.h"

#include "base/ascii.h"
#include "base/ensure.h"

const char *alert_status_name(enum alert_status status)
{
    static const char *const names[] = {[ALERT_PENDING] = "pending",
                                        [ALERT_FIRING] = "firing",
                                        [ALERT_RESOLVED] = "resolved"};

    return names[status];
}

static void remove_at(struct alert_table *table, size_t index)
{
    table->count--;
    memmove(&table->list[index], &table->list[index + 1],
            (table->count - index) * sizeof(table->list[0]));
}

static void make_due(struct alert *alert, enum alert_status status)
{
    alert->status = status;
    alert->firing_ms = 0;
    alert->sending = 0;
    alert->delivered = 0;
}

/* --- Rounds --------------------------------------------------------------- */

void alert_table_begin(struct alert_table *table,
                       const struct alert_round *round)
{
    table->round = *round;
    table->has_updates = false;
    for (size_t i = 0; i < table->count; i++) {
        table->list[i].is_seen = false;
    }
}

static struct alert *find_open(struct alert_table *table,
                               const struct alert *key)
{
    for (size_t i = 0; i < table->count; i++) {
        struct alert *alert = &table->list[i];

        if (alert->status != ALERT_RESOLVED &&
            strcmp(alert->name, key->name) == 0 &&
            strcmp(alert->about, key->about) == 0) {
            return alert;
        }
    }
    return NULL;
}

/* In a full table the oldest resolved alert gives way. NULL: there is none. */
static struct alert *add(struct alert_table *table, const struct alert *key,
                         uint64_t since_ms)
{
    struct alert *alert;

    table->dropped += table->count == ALERTS_MAX ? 1 : 0;
    for (size_t i = 0; table->count == ALERTS_MAX && i < ALERTS_MAX; i++) {
        if (table->list[i].status == ALERT_RESOLVED) {
            remove_at(table, i);
        }
    }
    if (table->count == ALERTS_MAX) {
        return NULL;
    }
    alert = &table->list[table->count++];
    *alert = *key;
    alert->present_ms =
        since_ms < table->round.wall_ms ? since_ms : table->round.wall_ms;
    alert->started_ms = table->round.wall_ms - alert->present_ms;
    return alert;
}

void alert_table_see(struct alert_table *table,
                     const struct health_finding *finding, uint64_t origin,
                     uint64_t delay_ms)
{
    struct alert key = {.is_critical = finding->is_critical,
                        .meaning = finding->meaning,
                        .action = finding->action,
                        .advice = finding->advice};
    struct alert *alert;

    ascii_copy(key.name, sizeof(key.name), finding->name);
    ascii_copy(key.about, sizeof(key.about), finding->about);
    alert = find_open(table, &key);
    if (alert != NULL && alert->is_seen) {
        alert->finding_count++;
        return;
    }
    if (alert != NULL) {
        alert->present_ms += table->round.elapsed_ms;
    } else if ((alert = add(table, &key, finding->since_ms)) == NULL) {
        return;
    }
    ascii_copy(alert->detail, sizeof(alert->detail), finding->detail);
    if (alert->status == ALERT_PENDING && alert->present_ms >= delay_ms) {
        make_due(alert, ALERT_FIRING);
        alert->cluster = table->round.cluster;
        table->has_updates = true;
    } else if (alert->status == ALERT_FIRING && alert->absent_ms > 0) {
        table->has_updates = true;
    }
    alert->finding_count = 1;
    alert->origin = origin;
    alert->seen_ms = table->round.wall_ms;
    alert->absent_ms = 0;
    alert->is_seen = true;
}

void alert_table_hold(struct alert_table *table, uint64_t origin)
{
    ensure(origin != 0);
    for (size_t i = 0; i < table->count; i++) {
        struct alert *alert = &table->list[i];

        /* Not an alert that was already about to be resolved. */
        if (alert->origin == origin && alert->absent_ms == 0) {
            alert->is_seen = true;
        }
    }
}

/* Returns whether the alert stays in the table. */
static bool age(struct alert *alert, const struct alert_round *round)
{
    if (alert->status == ALERT_RESOLVED) {
        return (alert->taken & ~alert->delivered) != 0;
    }
    alert->absent_ms += alert->is_seen ? 0 : round->elapsed_ms;
    if (alert->absent_ms >= round->resolve_ms) {
        make_due(alert, ALERT_RESOLVED);
        return alert->taken != 0;
    }
    if (alert->status == ALERT_FIRING && round->repeat_ms != 0) {
        alert->firing_ms += round->elapsed_ms;
        if (alert->firing_ms > round->repeat_ms && alert->is_seen) {
            make_due(alert, ALERT_FIRING);
        }
    }
    return true;
}

void alert_table_end(struct alert_table *table)
{
    for (size_t i = table->count; i > 0; i--) {
        if (!age(&table->list[i - 1], &table->round)) {
            remove_at(table, i - 1);
        }
    }
}

void alert_table_postpone(struct alert_table *table, const char *name)
{
    for (size_t i = 0; i < table->count; i++) {
        struct alert *alert = &table->list[i];

        if (alert->status == ALERT_PENDING && strcmp(alert->name, name) == 0) {
            alert->present_ms = 0;
        }
    }
}

/* --- Receivers ------------------------------------------------------------ */

static uint32_t bit_of(uint32_t receiver)
{
    ensure(receiver < ALERT_RECEIVERS_MAX);
    return UINT32_C(1) << receiver;
}

size_t alert_table_take(struct alert_table *table, uint32_t receiver,
                        bool is_sender, const struct alert **ret_alerts,
                        size_t count_max)
{
    uint32_t bit = bit_of(receiver);
    size_t count = 0;

    for (size_t i = 0; i < table->count && count < count_max; i++) {
        struct alert *alert = &table->list[i];
        bool is_ours = alert->status == ALERT_FIRING
                           ? is_sender
                           : (alert->taken & bit) != 0;

        if (is_ours && (alert->delivered & bit) == 0) {
            alert->taken |= bit;
            alert->sending |= bit;
            ret_alerts[count++] = alert;
        }
    }
    return count;
}

void alert_table_settle(struct alert_table *table, uint32_t receiver,
                        bool is_delivered)
{
    uint32_t bit = bit_of(receiver);

    for (size_t i = 0; i < table->count; i++) {
        struct alert *alert = &table->list[i];

        alert->delivered |= is_delivered ? alert->sending & bit : 0;
        alert->sending &= ~bit;
    }
}

void alert_table_forget(struct alert_table *table, uint32_t receiver)
{
    uint32_t others = ~bit_of(receiver);

    for (size_t i = 0; i < table->count; i++) {
        table->list[i].taken &= others;
        table->list[i].sending &= others;
        table->list[i].delivered &= others;
    }
}
