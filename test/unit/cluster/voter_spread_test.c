/* SPDX-License-Identifier: Apache-2.0
 * The plan of voters with zones and hosts: it ends, never worsens the spread,
 * and leaves no zone with a majority if that can be avoided. */
#include "base/numbers.h"
#include "base/rng.h"
#include "cluster/voter_plan.h"
#include "lib/test.h"
#include "placement/placement.h"

#include <string.h>

enum {
    NODES_MAX = 18,
    SPREAD_MS = 5000,
    STEPS_MAX = 60,
    ORDERS = 20,
    KEYS = 50,
    SEEDS = 1000
};

/* Member i + 1 is members[i]. The first `input.count` have been started. */
struct cluster {
    struct membership now;
    struct voter_plan_member members[NODES_MAX];
    struct voter_plan_input input;
    uint32_t swaps;
    uint32_t rooms; /* learners that have made room */
};

static void start(struct cluster *c, uint64_t zone, uint64_t host)
{
    uint32_t i = c->input.count++;

    c->members[i] = (struct voter_plan_member){.id = i + 1,
                                               .is_heard = true,
                                               .since_ms = 1000 - i,
                                               .has_log = true,
                                               .domains = {{zone, host}}};
}

static void bootstrap(struct cluster *c, uint32_t voters)
{
    memset(c, 0, sizeof(*c));
    c->now.voters[c->now.voter_count++] = 1;
    c->input = (struct voter_plan_input){
        .now = &c->now,
        .members = c->members,
        .settings = {.voters = voters, .replace_after_ms = 60, .well_ms = 10},
        .leader = 1,
        .is_complete = true,
        .needs_copy = true};
}

/* --- The oracle, which doesn't use consensus/spread.h --------------------- */

static uint64_t domain_of(const struct cluster *c, uint64_t id, size_t level)
{
    return c->members[id - 1].domains.at[level];
}

/* Returns the most members of a set that one domain has. */
static uint32_t largest(const struct cluster *c, const uint64_t *ids,
                        size_t count, size_t level)
{
    uint32_t most = 0;

    for (size_t i = 0; i < count; i++) {
        uint64_t domain = domain_of(c, ids[i], level);
        uint32_t same = 0;

        for (size_t j = 0; j < count; j++) {
            if (i == j ||
                (domain != 0 && domain_of(c, ids[j], level) == domain)) {
                same++;
            }
        }
        most = same > most ? same : most;
    }
    return most;
}

static bool survives(const struct cluster *c, const uint64_t *ids, size_t count,
                     size_t level)
{
    return count - largest(c, ids, count, level) > count / 2;
}

static bool voters_survive(const struct cluster *c, size_t level)
{
    return survives(c, c->now.voters, c->now.voter_count, level);
}

/* Returns how many voters the worst domain has too many. */
static uint32_t overhang(const struct cluster *c, const struct membership *of,
                         size_t level)
{
    return u32_minus(largest(c, of->voters, of->voter_count, level),
                     of->voter_count / 2);
}

static uint32_t span(const struct cluster *c, size_t level)
{
    uint32_t seen = 0;

    for (uint32_t i = 0; i < c->input.count; i++) {
        seen |= 1U << domain_of(c, i + 1, level);
    }
    return (uint32_t)__builtin_popcount(seen & ~1U);
}

/* --- Running the plan ----------------------------------------------------- */

static void check_swap(const struct cluster *c, const struct voter_plan *plan)
{
    const struct membership *target = &plan->target;
    bool has_zones = span(c, SPREAD_ZONE) >= 3;
    bool has_bad_zone = has_zones && !voters_survive(c, SPREAD_ZONE);
    size_t level = has_zones ? SPREAD_ZONE : SPREAD_HOST;

    assert_true(has_bad_zone ||
                (span(c, SPREAD_HOST) >= 3 && !voters_survive(c, SPREAD_HOST)));
    assert_true(overhang(c, target, level) <= overhang(c, &c->now, level));
    assert_int_equal(target->voter_count, c->now.voter_count);
    assert_int_equal(membership_roles(target, plan->loses), ROLE_LEARNER);
    assert_int_not_equal(plan->loses, c->input.leader);
    assert_int_equal(c->members[plan->gains - 1].copy_rank,
                     VOTER_PLAN_HAS_COPY);
}

/* The learner that is to get the next vote copies the states. */
static void copy_states(struct cluster *c)
{
    uint64_t next = voter_plan_next_voter(&c->input);

    for (uint32_t i = 0; next != 0 && i < c->input.count; i++) {
        c->members[i].copy_rank = i + 1 == next ? VOTER_PLAN_HAS_COPY : 0;
    }
    assert_int_equal(voter_plan_next_voter(&c->input), next);
}

static void settle(struct cluster *c, bool is_calm)
{
    c->input.is_calm = is_calm;
    for (uint32_t step = 0; step < STEPS_MAX; step++) {
        struct voter_plan plan;

        copy_states(c);
        plan = voter_plan_next(&c->input);
        if (plan.type == VOTER_PLAN_NONE) {
            return;
        }
        assert_ok(membership_check(&plan.target));
        if (plan.type == VOTER_PLAN_SPREAD) {
            assert_true(is_calm);
            check_swap(c, &plan);
            c->members[plan.gains - 1].copy_rank = 0;
            c->swaps++;
        } else if (plan.type == VOTER_PLAN_MAKE_ROOM) {
            assert_true(is_calm);
            c->rooms++;
        }
        c->now = plan.target;
    }
    fail_msg("the plan doesn't end");
}

/* One node after the other, each on its own host; '?': without a zone. */
static void given(struct cluster *c, uint32_t voters, const char *zones)
{
    bootstrap(c, voters);
    for (size_t i = 0; zones[i] != '\0'; i++) {
        start(c, zones[i] == '?' ? 0 : (uint64_t)(zones[i] - 'a' + 1), i + 1);
        settle(c, false);
    }
}

/* --- Properties ----------------------------------------------------------- */

/* As node/states/sets/replica_spread.c places new keys, and repairs older keys.
 */
static void check_keys(const struct cluster *c)
{
    struct spread spread = {.count = 0};

    for (uint32_t i = 0; i < c->now.voter_count; i++) {
        spread_add(&spread, c->now.voters[i],
                   c->members[c->now.voters[i] - 1].domains);
    }
    for (uint32_t key = 0; key < KEYS; key++) {
        struct spread_set ordered = {.count = c->now.voter_count};
        size_t rf = key % 2 == 0 || ordered.count == 3 ? 3 : 5;
        struct spread_set placed = {.count = 0};
        struct spread_set older;
        bool was_spread;

        placement_replicas((const uint8_t *)&key, sizeof(key), c->now.voters,
                           ordered.count, ordered.count, ordered.ids);
        older = spread_set_of(ordered.ids, rf);
        spread_fill(&spread, &placed, rf, &ordered);
        assert_true(survives(c, placed.ids, rf, SPREAD_ZONE));
        was_spread = survives(c, older.ids, rf, SPREAD_ZONE);
        assert_true(spread_repair(&spread, &older, &ordered) != was_spread);
        assert_true(survives(c, older.ids, rf, SPREAD_ZONE));
    }
}

static void shuffle(char *zones, uint64_t seed)
{
    struct rng rng;

    rng_init(&rng, seed);
    for (size_t i = strlen(zones); i > 1; i--) {
        size_t j = rng_below(&rng, i);
        char zone = zones[j];

        zones[j] = zones[i - 1];
        zones[i - 1] = zone;
    }
}

static void any_order_of_starts_survives_any_zone(void **state)
{
    static const struct {
        uint32_t voters;
        char zones[10];
    } shapes[] = {{3, "aabbcc"},
                  {5, "aabbcc"},
                  {3, "aaabbbccc"},
                  {5, "aaabbbccc"},
                  {7, "aaabbbccc"}};
    uint32_t unsafe = 0;

    (void)state;
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        for (uint64_t order = 0; order < ORDERS; order++) {
            char zones[sizeof(shapes[i].zones)];
            struct cluster c;
            bool was_spread;

            memcpy(zones, shapes[i].zones, sizeof(zones));
            shuffle(zones, order);
            given(&c, shapes[i].voters, zones);
            was_spread = voters_survive(&c, SPREAD_ZONE);
            unsafe += was_spread ? 0 : 1;
            settle(&c, true);
            assert_int_equal(c.now.voter_count, shapes[i].voters);
            assert_true(voters_survive(&c, SPREAD_ZONE));
            assert_true(was_spread == (c.swaps == 0));
            check_keys(&c);
        }
    }
    assert_true(unsafe >= ORDERS);
}

/* Returns whether some choice of voters survives the loss of any domain. */
static bool can_survive(const struct cluster *c, size_t level)
{
    uint32_t in_domain[32] = {0};
    uint32_t usable = 0;

    for (uint32_t i = 0; i < c->input.count; i++) {
        if (++in_domain[domain_of(c, i + 1, level)] <= c->now.voter_count / 2) {
            usable++;
        }
    }
    return usable >= c->now.voter_count;
}

/* Hosts are inside zones. In a quarter of the seeds some zones are unknown. */
static void start_anywhere(struct cluster *c, struct rng *rng, uint64_t seed)
{
    uint64_t zone = 1 + rng_below(rng, 1 + seed / 4 % 4);
    uint64_t host = 4 * zone + rng_below(rng, 4);

    start(c, seed % 4 == 0 && rng_below(rng, 3) == 0 ? 0 : zone, host);
}

static void the_plan_ends_and_never_worsens_the_spread(void **state)
{
    uint32_t swaps = 0;

    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct cluster c;
        struct rng rng;
        uint64_t nodes;
        size_t level;

        rng_init(&rng, seed);
        bootstrap(&c, 3 + 2 * (uint32_t)rng_below(&rng, 3));
        nodes = 3 + rng_below(&rng, NODES_MAX - 2);
        for (uint64_t i = 0; i < nodes; i++) {
            start_anywhere(&c, &rng, seed);
            settle(&c, rng_below(&rng, 8) == 0);
        }
        settle(&c, true);
        swaps += c.swaps;
        level = span(&c, SPREAD_ZONE) >= 3 ? SPREAD_ZONE : SPREAD_HOST;
        if (seed % 4 != 0 && can_survive(&c, level)) {
            assert_true(voters_survive(&c, level));
        }
    }
    assert_true(swaps > SEEDS / 4);
}

/* --- Single cases --------------------------------------------------------- */

static void two_zones_and_unknown_zones_swap_nothing(void **state)
{
    static const char *const clusters[] = {"aaabbb", "aab???", "aa?b?", "abca"};

    (void)state;
    for (size_t i = 0; i < sizeof(clusters) / sizeof(clusters[0]); i++) {
        struct cluster c;

        given(&c, 3, clusters[i]);
        settle(&c, true);
        assert_int_equal(c.swaps, 0);
    }
}

static void a_swap_waits_for_calm_states_and_a_copy(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "aabbc");
    c.members[3].copy_rank = VOTER_PLAN_HAS_COPY;
    assert_int_equal(voter_plan_next_voter(&c.input), 0);
    c.input.is_calm = true;
    assert_int_equal(voter_plan_next_voter(&c.input), 5);
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_NONE);
    c.members[4].copy_rank = VOTER_PLAN_HAS_COPY;
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_SPREAD);
    c.input.is_complete = false;
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_NONE);
    c.input.is_complete = true;
    c.members[2].is_stopping = true;
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_NONE);
    c.members[2].is_stopping = false;
    c.members[4].copy_rank = 0;
    c.input.needs_copy = false;
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_SPREAD);
}

static void only_a_leaver_prefers_the_copy_to_the_zone(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "abcac");
    c.members[3].copy_rank = VOTER_PLAN_HAS_COPY;
    c.members[2].is_heard = false;
    assert_int_equal(voter_plan_next(&c.input).gains, 5);
    c.members[2].is_heard = true;
    c.members[2].is_leaving = true;
    assert_int_equal(voter_plan_next(&c.input).gains, 4);
}

static void a_learner_makes_room_for_the_third_zone(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "aababababaa?c");
    for (uint32_t i = 0; i < 9; i++) {
        c.members[i].is_named = true;
    }
    settle(&c, true);
    assert_int_equal(c.rooms, 1);
    assert_int_equal(membership_roles(&c.now, 10), 0);
    assert_int_equal(membership_roles(&c.now, 13), ROLE_VOTER);
}

/* --- Deployments ---------------------------------------------------------- */

/* As a platform waits for readiness. Returns the number of copies. */
static size_t await_copies(struct cluster *c)
{
    const struct spread_set chosen = voter_plan_successors(&c->input);
    struct spread_set again;

    for (uint32_t i = 0; i < c->input.count; i++) {
        bool is_chosen = u64_is_among(i + 1, chosen.ids, chosen.count);

        c->members[i].copy_rank = !is_chosen ? 0
                                  : c->members[i].cannot_copy
                                      ? 1
                                      : VOTER_PLAN_HAS_COPY;
    }
    again = voter_plan_successors(&c->input);
    assert_int_equal(again.count, chosen.count);
    for (size_t i = 0; i < again.count; i++) {
        assert_true(u64_is_among(again.ids[i], chosen.ids, chosen.count));
    }
    return chosen.count;
}

static void begin_to_leave(struct cluster *c, uint64_t id)
{
    c->members[id - 1].is_stopping = true;
    c->members[id - 1].is_leaving = true;
}

/* A successor in the leaver's domain keeps the spread of all replicas too. */
static void deploy(struct cluster *c, size_t level, uint64_t seed)
{
    char order[NODES_MAX] = "";

    for (uint32_t i = 0; i < c->input.count; i++) {
        order[i] = (char)(i + 1);
    }
    shuffle(order, seed);
    for (size_t i = 0; order[i] != '\0'; i++) {
        uint64_t old = (uint8_t)order[i];
        struct voter_plan plan;

        start(c, domain_of(c, old, SPREAD_ZONE),
              level == SPREAD_HOST ? domain_of(c, old, level)
                                   : c->input.count + 1);
        settle(c, false);
        assert_true(await_copies(c) <= 3);
        begin_to_leave(c, old);
        plan = voter_plan_next(&c->input);
        if (membership_roles(&c->now, old) == ROLE_VOTER) {
            assert_int_equal(plan.type, VOTER_PLAN_LEAVE);
            assert_int_equal(domain_of(c, plan.gains, level),
                             domain_of(c, old, level));
            assert_int_equal(c->members[plan.gains - 1].copy_rank,
                             VOTER_PLAN_HAS_COPY);
            c->now = plan.target;
        }
        c->members[old - 1].is_heard = false;
        settle(c, false);
        assert_true(voters_survive(c, level));
    }
}

static void a_deployment_keeps_the_spread(void **state)
{
    static const struct {
        uint32_t voters;
        char domains[10];
    } shapes[] = {{3, "abc"},
                  {3, "aabbcc"},
                  {5, "aabbcc"},
                  {3, "aaabbbccc"},
                  {7, "aaabbbccc"}};

    (void)state;
    for (size_t i = 0; i < sizeof(shapes) / sizeof(shapes[0]); i++) {
        for (uint64_t order = 0; order < ORDERS; order++) {
            size_t level = order % SPREAD_LEVELS;
            char domains[sizeof(shapes[i].domains)];
            struct cluster c;

            memcpy(domains, shapes[i].domains, sizeof(domains));
            shuffle(domains, order);
            given(&c, shapes[i].voters, domains);
            for (uint32_t j = 0; level == SPREAD_HOST && j < c.input.count;
                 j++) {
                c.members[j].domains = (struct spread_domains){
                    {0, domain_of(&c, j + 1, SPREAD_ZONE)}};
            }
            settle(&c, true);
            c.input.is_calm = false;
            deploy(&c, level, order);
        }
    }
}

static void only_needed_standbys_copy(void **state)
{
    static const struct {
        const char *zones;
        size_t copies;
    } rows[] = {{"??????", 1},
                {"aabbab", 1},
                {"abcaa", 1},
                {"abcdd", 1},
                {"abcabcabc", 3}};

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct cluster c;

        given(&c, 3, rows[i].zones);
        assert_int_equal(await_copies(&c), rows[i].copies);
    }
}

static void a_leaver_waits_briefly_for_the_copy_in_its_zone(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "abcac");
    c.input.settings.spread_ms = SPREAD_MS;
    c.members[3].copy_rank = VOTER_PLAN_HAS_COPY;
    c.members[4].copy_rank = 1;
    begin_to_leave(&c, 3);
    assert_int_equal(voter_plan_next(&c.input).type, VOTER_PLAN_NONE);
    c.members[2].stopping_ms = SPREAD_MS;
    assert_int_equal(voter_plan_next(&c.input).gains, 4);
    c.members[2].stopping_ms = 0;
    c.members[4].cannot_copy = true;
    assert_int_equal(voter_plan_next(&c.input).gains, 4);
    c.members[4].cannot_copy = false;
    c.members[4].copy_rank = VOTER_PLAN_HAS_COPY;
    assert_int_equal(voter_plan_next(&c.input).gains, 5);

    /* A standby that isn't needed doesn't delay the leaver. */
    c.input.settings.patience_ms = SPREAD_MS;
    c.members[3].has_log = false;
    assert_int_equal(voter_plan_next(&c.input).gains, 5);
}

static void a_standby_that_cannot_copy_gives_way(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "aabca");
    c.members[3].cannot_copy = true;
    assert_int_equal(await_copies(&c), 2);
    settle(&c, true);
    assert_int_equal(c.swaps, 0);
    start(&c, 3, 6);
    settle(&c, false);
    assert_int_equal(await_copies(&c), 1);
    settle(&c, true);
    assert_int_equal(membership_roles(&c.now, 6), ROLE_VOTER);
}

static void each_zone_with_a_spare_gets_a_standby(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, "abcaaaabbbcc");
    settle(&c, true);
    assert_int_equal(c.rooms, 1);
    assert_int_equal(await_copies(&c), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(any_order_of_starts_survives_any_zone),
        cmocka_unit_test(the_plan_ends_and_never_worsens_the_spread),
        cmocka_unit_test(two_zones_and_unknown_zones_swap_nothing),
        cmocka_unit_test(a_swap_waits_for_calm_states_and_a_copy),
        cmocka_unit_test(only_a_leaver_prefers_the_copy_to_the_zone),
        cmocka_unit_test(a_learner_makes_room_for_the_third_zone),
        cmocka_unit_test(a_deployment_keeps_the_spread),
        cmocka_unit_test(only_needed_standbys_copy),
        cmocka_unit_test(a_leaver_waits_briefly_for_the_copy_in_its_zone),
        cmocka_unit_test(a_standby_that_cannot_copy_gives_way),
        cmocka_unit_test(each_zone_with_a_spare_gets_a_standby),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
