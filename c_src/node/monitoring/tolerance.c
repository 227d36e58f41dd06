/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/tolerance.h"

#include "base/ensure.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "node/consensus/consensus.h"
#include "node/links/links.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"
#include "registry/replica_sets.h"

const char *tolerance_level_name(enum spread_level level)
{
    return level == SPREAD_ZONE ? "zone" : "host";
}

/* Returns how many of `count` members can be lost while a majority is left. */
static uint32_t losable(uint32_t count)
{
    return u32_minus(count, 1) / 2;
}

/* --- Lost voters ---------------------------------------------------------- */

struct tolerance tolerance_of(const struct node *node)
{
    const struct replica_sets *sets = &node->machine.registry.replica_sets;
    uint32_t voters = consensus_membership(node)->voter_count;
    struct tolerance tolerance = {.voters = voters,
                                  .by_cluster = losable(voters),
                                  .by_states = losable(voters)};

    for (uint32_t i = 0; i < sets->count; i++) {
        const struct replica_group *set = &sets->sets[i];

        if (set->states == 0 || set->count == 0 ||
            database_is_among(set->members, set->count)) {
            continue;
        }
        if (losable(set->count) < tolerance.by_states) {
            tolerance.by_states = losable(set->count);
        }
        if (losable(set->wanted) < tolerance.by_cluster) {
            tolerance.needs_higher_rf = true;
        }
    }
    return tolerance;
}

void tolerance_put(struct term_map *answer, const struct tolerance *tolerance)
{
    struct term_map map = pair_map(answer, "tolerance");

    pair_u64(&map, "voters", tolerance->voters);
    pair_u64(&map, "cluster_survives", tolerance->by_cluster);
    pair_u64(&map, "states_survive", tolerance->by_states);
    pair_u64_if(&map, "rf_needed", tolerance->needs_higher_rf,
                2 * tolerance->by_cluster + 1);
}

/* --- Lost zones and hosts ------------------------------------------------- */

/* Evicted states are counted in the same sets. */
static uint64_t count_states(const struct node *node,
                             const struct spread *spread,
                             const struct fatal_loss *loss)
{
    const struct replica_sets *sets = &node->machine.registry.replica_sets;
    uint64_t count = 0;

    for (uint32_t i = 0; i < sets->count; i++) {
        const struct replica_group *set = &sets->sets[i];
        const struct spread_set replicas =
            spread_set_of(set->members, set->count);

        if (set->count >= 3 &&
            spread_count(spread, &replicas, loss->level, loss->domain) >
                losable(set->count)) {
            count += set->states;
        }
    }
    return count;
}

static bool is_listed(const struct fatal_losses *losses,
                      const struct fatal_loss *loss)
{
    for (size_t i = 0; i < losses->count; i++) {
        if (losses->list[i].level == loss->level &&
            losses->list[i].domain == loss->domain) {
            return true;
        }
    }
    return false;
}

static void add_level(const struct node *node, const struct spread *spread,
                      enum spread_level level, struct fatal_losses *losses)
{
    const struct membership *now = consensus_membership(node);
    const struct spread_set voters =
        spread_set_of(now->voters, now->voter_count);

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct location *location =
            &members_at(&node->members, i)->location;
        struct fatal_loss loss = {.level = level,
                                  .domain = location->domains.at[level],
                                  .name = location->names[level]};

        if (loss.domain == 0 || is_listed(losses, &loss)) {
            continue;
        }
        loss.voters = spread_count(spread, &voters, level, loss.domain);
        loss.stops_cluster = loss.voters > losable(now->voter_count);
        loss.states = count_states(node, spread, &loss);
        if (loss.stops_cluster || loss.states > 0) {
            losses->list[losses->count++] = loss;
        }
    }
}

struct fatal_losses tolerance_find_fatal(const struct node *node)
{
    const struct spread spread = members_spread(&node->members);
    struct fatal_losses losses = {.count = 0};

    add_level(node, &spread, SPREAD_ZONE, &losses);
    if (spread.spans[SPREAD_HOST] > 1) {
        add_level(node, &spread, SPREAD_HOST, &losses);
    }
    return losses;
}

/* --- Findings ------------------------------------------------------------- */

/* A zone that has only workers counts too: a member could run there. */
static bool spans_enough(const struct node *node, enum spread_level level)
{
    struct spread spread = members_spread(&node->members);
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;

    while (level == SPREAD_ZONE && spread.spans[level] < SPREAD_DOMAINS_MIN &&
           (worker = map_next(workers, &position)) != NULL) {
        struct spread with_worker = spread;
        struct spread_domains domains = {{0}};

        domains.at[level] =
            location_domain_of(membership_zone_of_worker(node, worker));
        spread_add(&with_worker, 0, domains);
        if (worker->lease != 0 &&
            with_worker.spans[level] > spread.spans[level]) {
            spread = with_worker;
        }
    }
    return spread.spans[level] >= SPREAD_DOMAINS_MIN;
}

/* A boot id alone tells nobody which host it is. */
static const char *member_in(const struct node *node,
                             const struct fatal_loss *loss)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->location.domains.at[loss->level] == loss->domain) {
            return (const char *)member->name.data;
        }
    }
    ensure_unreachable();
}

static void add_finding(const struct node *node, struct findings *findings,
                        const struct fatal_loss *loss)
{
    const char *level = tolerance_level_name(loss->level);

    if (loss->stops_cluster) {
        findings_add(findings, bytes_of(NULL, 0),
                     "%s %s has %u of %u voters; %s runs there", level,
                     loss->name, (unsigned)loss->voters,
                     (unsigned)consensus_membership(node)->voter_count,
                     member_in(node, loss));
    } else {
        findings_add(findings, bytes_of(NULL, 0),
                     "%llu states have no majority without %s %s; %s runs "
                     "there",
                     (unsigned long long)loss->states, level, loss->name,
                     member_in(node, loss));
    }
}

static void find_majorities(const struct node *node, struct findings *findings,
                            enum spread_level level)
{
    const struct fatal_losses losses = tolerance_find_fatal(node);

    for (size_t i = 0; node->is_ready && i < losses.count; i++) {
        if (losses.list[i].level == level && spans_enough(node, level)) {
            add_finding(node, findings, &losses.list[i]);
        }
    }
}

void check_zone_has_majority(const struct node *node, struct findings *findings)
{
    find_majorities(node, findings, SPREAD_ZONE);
}

void check_host_has_majority(const struct node *node, struct findings *findings)
{
    find_majorities(node, findings, SPREAD_HOST);
}

bool tolerance_sets_zone(const struct node *node)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (location_domain_of(agent->zone) != 0) {
            return true;
        }
    }
    return location_domain_of(bytes_of_string(node->settings->zone)) != 0;
}

/* The message `location` has a member's own setting. */
static bool anyone_sets_zone(const struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        const struct neighbour *neighbour = neighbour_of(node, member);
        const struct link *link = links_member(node, member->id);

        if ((link != NULL && link->location.domains.at[SPREAD_ZONE] != 0) ||
            (neighbour != NULL && neighbour->has_said &&
             (neighbour->said.abilities & HEALTH_SETS_ZONE) != 0)) {
            return true;
        }
    }
    return tolerance_sets_zone(node);
}

/* One labelled node on a developer's machine is no reason for a finding. Labels
 * also serve placement, so only the setting shows that zones are meant. */
void check_zone_unknown(const struct node *node, struct findings *findings)
{
    const struct spread spread = members_spread(&node->members);
    bool has_hosts = spread.spans[SPREAD_HOST] > 1;
    bool has_zones = spread.spans[SPREAD_ZONE] > (has_hosts ? 0U : 1U);

    if (!anyone_sets_zone(node)) {
        findings_as_notes(findings);
    }
    for (uint32_t i = 0; node->is_ready && i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);
        const struct spread_domains *domains = &member->location.domains;

        if (!member->is_expected || !member->is_up) {
            continue;
        }
        if (has_zones && domains->at[SPREAD_ZONE] == 0) {
            findings_add(findings, member->name, "its zone is unknown");
        } else if (has_hosts && domains->at[SPREAD_HOST] == 0) {
            findings_add(findings, member->name, "its host is unknown");
        }
    }
}

void check_no_zones(const struct node *node, struct findings *findings)
{
    const struct spread spread = members_spread(&node->members);

    if (node->is_ready && spread.spans[SPREAD_ZONE] == 0 &&
        spread.spans[SPREAD_HOST] >= SPREAD_DOMAINS_MIN) {
        findings_add(findings, bytes_of(NULL, 0), "the members run on %u hosts",
                     (unsigned)spread.spans[SPREAD_HOST]);
    }
}

void check_standby_cannot_copy(const struct node *node,
                               struct findings *findings)
{
    for (uint32_t i = 0; node->is_ready && i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member_stays(member) && (member->flags & MEMBER_CANNOT_COPY) != 0 &&
            membership_roles(consensus_membership(node), member->id) ==
                ROLE_LEARNER) {
            findings_add(findings, member->name, "%s", "");
        }
    }
}
