/* SPDX-License-Identifier: Apache-2.0
 * Carries out the rule on leases (takeover/lease_limit.h): records the terms
 * with each beat, keeps the rule in the log, and releases the database when the
 * last member stops. */
#include "base/ensure.h"
#include "node/postgres/internal.h"
#include "takeover/terms.h"

enum { FLAGS_MS = 1000 }; /* a member has told its flags by then */

static bool is_releasing(const struct node *node)
{
    return node->postgres->failover == FAILOVER_RELEASING;
}

/* --- Leases --------------------------------------------------------------- */

bool postgres_limits_leases(const struct node *node)
{
    return rule_applies(node);
}

bool postgres_allows_lease(const struct node *node, const struct worker *worker)
{
    const struct lease_request request = {
        .settings = node->settings,
        .log = &node->machine.database,
        .worker = worker,
        .now_ms = node->now_ms,
        .is_new = hold_is_new(node),
        .may_be_held = postgres_may_be_held(node),
        .is_leader = consensus_is_leader(node),
        .is_adopting_first = mode_is_adopting_first(&node->machine)};

    return lease_limit_allows(&node->lease_limit, &request);
}

/* --- The terms ------------------------------------------------------------ */

static void note_members(struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct member *member = members_at(&node->members, i);

        if ((member->flags & MEMBER_FAILS_OVER) != 0) {
            member->lacks_failover = false;
        } else if (member->is_up &&
                   node->now_ms >= member->changed_ms + FLAGS_MS) {
            member->lacks_failover = true;
        }
    }
}

void rule_plan(struct node *node, struct pg_probe *probe)
{
    const struct database *database = &node->machine.database;
    struct rule *rule = &node->postgres->rule;
    const struct standing me = standing_of(node);

    rule->sent_ms = node->now_ms;
    probe->in_release = node->in_release;
    probe->is_stopped = rule->is_ending;
    probe->wants_terms = rule_applies(node);
    if (!rule_applies(node) || !node->postgres->watch.look.has_terms ||
        (probe->action != PG_ACTION_BEAT && probe->action != PG_ACTION_CLAIM)) {
        return;
    }
    /* A leader that can't renew leases must not keep a successor away. */
    if (!consensus_can_write(node)) {
        probe->action = PG_ACTION_NONE;
        return;
    }
    probe->subject.terms =
        terms_of(&me, &node->machine.registry.workers, rule->is_proposing);
    probe->must_be_first = rule_is_beginning(node);
    ensure(!probe->subject.terms.is_released || !node_may_serve(node, 0));
    if (probe->action == PG_ACTION_BEAT &&
        rule->last.row.generation == database->generation) {
        probe->subject.beat = rule->last.row.beat;
        probe->passed_ms = terms_passed_ms(&rule->last, loop_clock_us());
    }
}

/* --- The log -------------------------------------------------------------- */

static void applied(struct node *node, void *arg,
                    const struct command_result *result)
{
    (void)arg;
    (void)result; /* the next probe shows what is still to do */
    node->postgres->rule.is_proposing = false;
    node->postgres->watch.wait_ticks = 0;
}

static void propose(struct node *node, enum lease_rule next)
{
    const struct command command = {.type = COMMAND_LEASE_RULE,
                                    .epoch = node->machine.database.generation,
                                    .database.rule = (uint8_t)next};
    struct rule *rule = &node->postgres->rule;

    ensure(postgres_leads(node));
    ensure(next != LEASE_RULE_RELEASED || is_releasing(node));
    if (!rule->is_proposing) {
        rule->is_proposing =
            consensus_propose(node, &command, applied, NULL) == 0;
    }
}

/* Without a row it has no beat, and so serves nothing. Of two clusters that
 * have both found the database empty, only one gets a row. */
void rule_begin(struct node *node)
{
    const struct standing me = standing_of(node);

    if (hold_is_new(node) && !node->postgres->hold.starts_empty &&
        terms_begin_with_rule(&me)) {
        propose(node, LEASE_RULE_ON);
    }
}

bool rule_is_beginning(const struct node *node)
{
    const struct command_machine *machine = &node->machine;
    const struct database *database = &machine->database;

    return node->is_ready && database->rule == LEASE_RULE_ON &&
           database->key != 0 && database->former_owner == 0 &&
           database->beat == 0 && registry_has_no_sandbox(&machine->registry) &&
           machine->registry.copy_count == 0;
}

/* --- What the probes show ------------------------------------------------- */

void rule_probed(struct node *node, const struct pg_probe *look)
{
    const struct standing me = standing_of(node);
    const struct pg_cluster *row = watch_own_row(node);
    struct rule *rule = &node->postgres->rule;
    const struct row_sighting previous = rule->last;
    enum lease_rule wanted;

    if (row == NULL || look->is_stalled) {
        return;
    }
    ensure(rule->sent_ms <= node->now_ms);
    rule->last = (struct row_sighting){.row = *row,
                                       .server = look->server,
                                       .sent_ms = rule->sent_ms,
                                       .arrived_us = loop_clock_us()};
    lease_limit_extend(&node->lease_limit, me.log, &previous, &rule->last,
                       look->action == PG_ACTION_BEAT && look->has_acted);
    wanted = terms_wanted_rule(&me, &row->terms);
    if (postgres_is_available(node) && wanted != me.log->rule) {
        propose(node, wanted);
    }
}

void rule_tick(struct node *node)
{
    struct rule *rule = &node->postgres->rule;
    bool has_lapsed = node->machine.database.rule == LEASE_RULE_ON &&
                      node->lease_limit.until_ms != 0 &&
                      node->now_ms >= node->lease_limit.until_ms;

    if (node->settings->postgres_failover) {
        note_members(node);
    }
    if (has_lapsed && !rule->has_lapsed) {
        log_line(LOG_WARN, "postgres_leases_ended",
                 "why=\"this member has seen no heartbeat of its cluster in "
                 "PostgreSQL for so long that another node may take over; it "
                 "grants no lease until there is a heartbeat again\"");
    }
    rule->has_lapsed = has_lapsed;
}

/* --- A clean stop --------------------------------------------------------- */

static bool is_last_member(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self && member_stays(member)) {
            return false;
        }
    }
    return true;
}

/* Returns whether the database lacks something that a successor needs. */
static bool has_more_to_store(struct node *node)
{
    return !mode_is_adopting_first(&node->machine) &&
           (node->postgres->row_entries.count > 0 ||
            !carryover_is_written(node) || lost_rows_are_due(node) ||
            eviction_count_buckets(node, BUCKET_UNCHECKED) > 0);
}

/* Only the users of a service need that record (takeover/origin.h). */
static bool has_to_record_stop(struct node *node)
{
    const struct pg_cluster *row = watch_own_row(node);

    if (!postgres_trusts_service(node) || !postgres_is_available(node) ||
        row == NULL || row->origin.address == 0 || row->origin.is_stopped) {
        return false;
    }
    node->postgres->watch.wait_ticks = 0;
    return true;
}

bool postgres_is_handing_over(struct node *node)
{
    struct rule *rule = &node->postgres->rule;
    enum lease_rule now = node->machine.database.rule;

    if (!postgres_leads(node) || !is_last_member(node)) {
        return false;
    }
    rule->is_ending = true;
    if (!node->settings->postgres_failover || now == LEASE_RULE_OFF ||
        registry_count_leases(&node->machine.registry) > 0) {
        return (node->postgres->row_entries.count > 0 &&
                row_entries_may_write(node)) ||
               has_to_record_stop(node);
    }
    if (!postgres_is_available(node)) {
        /* It may be beginning a new generation, after a loss of rows. */
        return postgres_status(node) == POSTGRES_STARTING ||
               postgres_status(node) == POSTGRES_READY;
    }
    if (has_more_to_store(node)) {
        return true;
    }
    failover_move(&node->postgres->failover, FAILOVER_RELEASE);
    if (now == LEASE_RULE_ON) {
        propose(node, LEASE_RULE_RELEASED);
        return true;
    }
    node->postgres->watch.wait_ticks = 0;
    if (rule->last.row.terms.is_released) {
        log_line(LOG_INFO, "postgres_released", "key=%016llx",
                 (unsigned long long)node->machine.database.key);
    }
    return !rule->last.row.terms.is_released;
}
