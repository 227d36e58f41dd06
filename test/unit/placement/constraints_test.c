/* SPDX-License-Identifier: Apache-2.0
 * Labels, affinity, groups and failure domains. */
#include "lib/placement_steps.h"
#include "lib/test.h"
#include "placement/constraints.h"
#include "placement/explain.h"

enum { COUNT = 6 };

/* Six workers in the failure domains 1, 1, 2, 2, 3 and none. */
struct fixture {
    struct placement_workers workers;
    struct rng rng;
};

static int set_up(void **state)
{
    static struct fixture fixture;

    fixture = (struct fixture){0};
    rng_init(&fixture.rng, 4);
    assert_ok(placement_workers_resize(&fixture.workers, COUNT));
    for (size_t i = 0; i < COUNT; i++) {
        const struct placement_candidate row = {
            .is_ready = true,
            .cpu_capacity = 1000,
            .memory_capacity = 1000,
            .domain = (uint16_t)(i == 5 ? 0 : i / 2 + 1)};

        placement_workers_set(&fixture.workers, i, &row);
    }
    *state = &fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *fixture = *state;

    placement_workers_close(&fixture->workers);
    return 0;
}

/* The set of workers that are ever chosen; the others' verdicts are set. */
static uint64_t chosen(struct fixture *fixture,
                       const struct placement_request *request)
{
    uint64_t set = 0;
    size_t index = SIZE_MAX;

    for (int i = 0; i < 200; i++) {
        if (placement_choose(&fixture->workers, request, &fixture->rng,
                             &index) == 0) {
            set |= (uint64_t)1 << index;
        }
    }
    placement_explain(&fixture->workers, request, index);
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(set >> i & 1,
                         fixture->workers.rows[i].verdict <= PLACEMENT_FITS);
    }
    return set;
}

static enum placement_verdict verdict(const struct fixture *fixture,
                                      size_t index)
{
    return fixture->workers.rows[index].verdict;
}

static void set_condition(struct fixture *fixture, size_t index,
                          enum placement_condition condition)
{
    struct placement_candidate row = fixture->workers.rows[index];

    row.condition = condition;
    placement_workers_set(&fixture->workers, index, &row);
}

static void rules_restrict_the_choice(void **state)
{
    struct fixture *fixture = *state;
    const uint64_t ssd = 0x0f;
    const uint64_t old_kernel = 0x01;
    const uint64_t rivals = 0x02;
    const struct placement_rule rules[] = {
        {.workers = &ssd,
         .kind = PLACEMENT_REQUIRED,
         .refusal = PLACEMENT_LABEL},
        {.workers = &old_kernel,
         .kind = PLACEMENT_FORBIDDEN,
         .refusal = PLACEMENT_NO_CODE},
        {.workers = &rivals,
         .kind = PLACEMENT_FORBIDDEN,
         .refusal = PLACEMENT_ANTI_AFFINITY},
        {.kind = PLACEMENT_REQUIRED, .refusal = PLACEMENT_AFFINITY},
    };
    struct placement_request request = {.rules = rules, .rule_count = 3};

    assert_int_equal(chosen(fixture, &request), 0x0c);
    assert_int_equal(verdict(fixture, 0), PLACEMENT_NO_CODE);
    assert_int_equal(verdict(fixture, 1), PLACEMENT_ANTI_AFFINITY);
    assert_int_equal(verdict(fixture, 5), PLACEMENT_LABEL);
    /* A required set that nobody knows is empty. */
    request.rule_count = 4;
    assert_int_equal(chosen(fixture, &request), 0);
    assert_int_equal(verdict(fixture, 2), PLACEMENT_AFFINITY);
}

static void too_many_rules_refuse_all(void **state)
{
    struct fixture *fixture = *state;
    struct placement_rule rules[PLACEMENT_RULES_MAX + 1] = {0};
    struct placement_request request = {.rules = rules,
                                        .rule_count = PLACEMENT_RULES_MAX};

    for (size_t i = 0; i <= PLACEMENT_RULES_MAX; i++) {
        rules[i].kind = PLACEMENT_FORBIDDEN; /* an empty set */
    }
    assert_int_equal(chosen(fixture, &request), 0x3f);
    request.rule_count++;
    assert_int_equal(chosen(fixture, &request), 0);
}

static void preferences_shift_the_score(void **state)
{
    struct fixture *fixture = *state;
    const uint64_t near = 0x30;
    const uint64_t slow = 0x10;
    const struct placement_rule rules[] = {
        {.workers = &near, .kind = PLACEMENT_PREFERRED, .preference = 5000},
        {.workers = &slow, .kind = PLACEMENT_PREFERRED, .preference = -2100},
    };
    struct placement_request request = {.rules = rules, .rule_count = 1};
    const struct placement_request plain = {0};
    struct placement_candidate row = fixture->workers.rows[5];
    size_t index;

    assert_int_equal(
        placement_choose(&fixture->workers, &request, &fixture->rng, &index),
        0);
    assert_in_range(index, 4, 5);
    request.rule_count = 2;
    for (int i = 0; i < 50; i++) {
        assert_ok(placement_choose(&fixture->workers, &request, &fixture->rng,
                                   &index));
        assert_int_equal(index, 5);
    }
    placement_explain(&fixture->workers, &request, index);
    assert_int_equal(fixture->workers.rows[5].score_milli, 105000);
    assert_int_equal(fixture->workers.rows[4].score_milli, 102900);
    /* A preference does not make room, and others don't see it. */
    row.cpu_committed = 1001;
    placement_workers_set(&fixture->workers, 5, &row);
    assert_ok(
        placement_choose(&fixture->workers, &request, &fixture->rng, &index));
    assert_int_equal(index, 4);
    assert_int_equal(chosen(fixture, &plain), 0x1f);
}

static void the_state_of_a_worker_counts(void **state)
{
    struct fixture *fixture = *state;
    const struct placement_request request = {0};
    size_t index;

    set_condition(fixture, 0, PLACEMENT_IS_CORDONED);
    set_condition(fixture, 1, PLACEMENT_IS_DRAINING);
    set_condition(fixture, 2, PLACEMENT_IS_DOWN);
    assert_int_equal(chosen(fixture, &request), 0x38);
    assert_int_equal(verdict(fixture, 0), PLACEMENT_CORDONED);
    assert_int_equal(verdict(fixture, 1), PLACEMENT_DRAINING);
    assert_int_equal(verdict(fixture, 2), PLACEMENT_DOWN);
    /* One with old reports is the last resort. */
    set_condition(fixture, 3, PLACEMENT_IS_SUSPECT);
    for (int i = 0; i < 50; i++) {
        assert_ok(placement_choose(&fixture->workers, &request, &fixture->rng,
                                   &index));
        assert_in_range(index, 4, 5);
    }
    set_condition(fixture, 4, PLACEMENT_IS_CORDONED);
    set_condition(fixture, 5, PLACEMENT_IS_CORDONED);
    assert_int_equal(chosen(fixture, &request), 0x08);
}

static void a_group_is_spread_over_domains(void **state)
{
    struct fixture *fixture = *state;
    const struct placement_member members[] = {{0, 1}, {2, 1}, {99, 7}};
    struct placement_group group = {
        .members = members, .member_count = 3, .skew_max = 1};
    struct placement_request request = {.group = &group};

    assert_int_equal(chosen(fixture, &request), 0x10); /* domain 3 has none */
    assert_int_equal(verdict(fixture, 1), PLACEMENT_SKEW);
    assert_int_equal(verdict(fixture, 5), PLACEMENT_NO_DOMAIN);
    /* A domain without a usable worker does not count. */
    set_condition(fixture, 4, PLACEMENT_IS_CORDONED);
    assert_int_equal(chosen(fixture, &request), 0x0f);
    set_condition(fixture, 4, PLACEMENT_NORMAL);
    group.skew_max = 2;
    assert_int_equal(chosen(fixture, &request), 0x1f);
}

static void a_group_has_limits(void **state)
{
    struct fixture *fixture = *state;
    const struct placement_member members[] = {{0, 2}, {2, 1}, {5, 1}};
    struct placement_group group = {
        .members = members, .member_count = 3, .worker_max = 2};
    struct placement_request request = {.group = &group};

    assert_int_equal(chosen(fixture, &request), 0x3e);
    assert_int_equal(verdict(fixture, 0), PLACEMENT_GROUP_FULL);
    /* Only two may be lost with a domain, or with a worker without one. */
    group.worker_max = 0;
    group.unavailable_max = 2;
    assert_int_equal(chosen(fixture, &request), 0x3c);
    assert_int_equal(verdict(fixture, 1), PLACEMENT_UNAVAILABLE);
    group.unavailable_max = 1;
    assert_int_equal(chosen(fixture, &request), 0x10);
    assert_int_equal(verdict(fixture, 5), PLACEMENT_UNAVAILABLE);
}

static void custom_resources_are_counted(void **state)
{
    struct fixture *fixture = *state;
    struct placement_candidate row = fixture->workers.rows[2];
    struct placement_request request = {.custom = {0, 2}};

    assert_int_equal(chosen(fixture, &request), 0); /* nobody has any */
    assert_int_equal(verdict(fixture, 0), PLACEMENT_NO_RESOURCE);
    row.custom_free[1] = 3;
    placement_workers_set(&fixture->workers, 2, &row);
    assert_int_equal(chosen(fixture, &request), 0x04);
    placement_workers_reserve(&fixture->workers, 2, &request);
    assert_int_equal(chosen(fixture, &request), 0);
    placement_workers_release(&fixture->workers, 2, &request);
    assert_int_equal(chosen(fixture, &request), 0x04);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(rules_restrict_the_choice),
        TEST(too_many_rules_refuse_all),
        TEST(preferences_shift_the_score),
        TEST(the_state_of_a_worker_counts),
        TEST(a_group_is_spread_over_domains),
        TEST(a_group_has_limits),
        TEST(custom_resources_are_counted),
    };

    return cmocka_run_group_tests_name("constraints", tests, NULL, NULL);
}
