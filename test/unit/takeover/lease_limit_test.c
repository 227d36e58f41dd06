/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "takeover/lease_limit.h"
#include "unit/takeover/scene.h"

static void assert_refused_from(const struct worker *worker, uint64_t time_ms)
{
    struct scene *s = scene_begin();
    const struct lease_limit limit = {.owner = s->log.owner, .until_ms = 20000};
    struct lease_request request = {.settings = &s->settings,
                                    .log = &s->log,
                                    .worker = worker,
                                    .now_ms = time_ms};

    assert_false(lease_limit_allows(&limit, &request));
    request.now_ms--;
    assert_true(lease_limit_allows(&limit, &request));
}

static void a_lease_ends_before_the_limit(void **state)
{

    (void)state;
    assert_refused_from(NULL, 16000);
    assert_refused_from(&(struct worker){.lease = 1, .term_ms = 6000}, 14000);
}

static void its_extension_ends_before_the_limit(void **state)
{

    (void)state;
    assert_refused_from(&(struct worker){.lease = 1, .extension_ms = 1000},
                        14970);
}

static void the_log_decides_whether_there_is_a_limit(void **state)
{
    struct scene *s = scene_begin();
    struct lease_limit limit = {.owner = s->log.owner, .until_ms = 20000};
    const struct lease_request request = {.settings = &s->settings,
                                          .log = &s->log};

    (void)state;
    s->settings.postgres_failover = false;
    assert_false(lease_limit_covers(&limit, &s->log, true, 0));
    s->log.rule = LEASE_RULE_RELEASED;
    assert_false(lease_limit_allows(&limit, &request));
    s->log.rule = LEASE_RULE_ON;
    limit.owner++;
    assert_false(lease_limit_allows(&limit, &request));
    s->log.rule = LEASE_RULE_OFF;
    assert_true(lease_limit_allows(&limit, &request));
}

static void a_new_cluster_grants_no_lease(void **state)
{
    struct scene *s = scene_begin();
    const struct lease_limit limit = {.owner = 0};
    struct lease_request request = {.settings = &s->settings,
                                    .log = &s->log,
                                    .is_new = true,
                                    .may_be_held = true};

    (void)state;
    s->log.rule = LEASE_RULE_OFF;
    assert_false(lease_limit_allows(&limit, &request));
    request.may_be_held = false;
    request.is_leader = true;
    assert_false(lease_limit_allows(&limit, &request));
}

static uint64_t limit_after(const struct scene *s,
                            const struct row_sighting *next, bool has_beaten)
{
    struct lease_limit limit = {.owner = s->log.owner, .until_ms = 1};

    lease_limit_extend(&limit, &s->log, &s->seen, next, has_beaten);
    return limit.until_ms;
}

static void a_follower_counts_from_its_previous_read(void **state)
{
    struct scene *s = scene_begin();
    struct row_sighting next = s->seen;

    (void)state;
    next.sent_ms = 3000;
    assert_int_equal(limit_after(s, &next, false), 1);
    next.row.beat++;
    assert_int_equal(limit_after(s, &next, false), 1000 + 9800);
    assert_int_equal(limit_after(s, &next, true), 3000 + 9800);
    next.server.timeline++;
    assert_int_equal(limit_after(s, &next, false), 1);
}

static void a_release_or_another_owner_extends_nothing(void **state)
{
    struct scene *s = scene_begin();

    (void)state;
    s->seen.row.owner++;
    assert_int_equal(limit_after(s, &s->seen, true), 1);
    s->seen.row.owner--;
    s->seen.row.terms.is_released = true;
    assert_int_equal(limit_after(s, &s->seen, true), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lease_ends_before_the_limit),
        cmocka_unit_test(its_extension_ends_before_the_limit),
        cmocka_unit_test(the_log_decides_whether_there_is_a_limit),
        cmocka_unit_test(a_new_cluster_grants_no_lease),
        cmocka_unit_test(a_follower_counts_from_its_previous_read),
        cmocka_unit_test(a_release_or_another_owner_extends_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
