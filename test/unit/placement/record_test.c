/* SPDX-License-Identifier: Apache-2.0
 * Decisions are computed again from their records. */
#include "base/mem.h"
#include "lib/test.h"
#include "placement/explain.h"
#include "placement/record.h"

enum { COUNT = 130, RULES = 4, MEMBERS = 5 };

struct any {
    struct placement_workers workers;
    struct placement_request request;
    struct placement_rule rules[RULES];
    uint64_t sets[RULES][3];
    struct placement_group group;
    struct placement_member members[MEMBERS];
};

static struct placement_candidate any_row(struct rng *rng)
{
    return (struct placement_candidate){
        .cpu_capacity = 16000,
        .memory_capacity = 65536,
        .cpu_committed = (uint32_t)rng_below(rng, 16000),
        .memory_committed = (uint32_t)rng_below(rng, 65536),
        .sandboxes = (uint32_t)rng_below(rng, 64),
        .cpu_load_permille = (uint16_t)rng_below(rng, 1000),
        .domain = (uint16_t)rng_below(rng, 4),
        .is_ready = rng_below(rng, 9) != 0,
        .is_excluded = rng_below(rng, 9) == 0,
        .condition = (enum placement_condition)rng_below(rng, 3),
        .age_ms = (uint32_t)rng_below(rng, 5000),
        .custom_free = {0, 0, 0, (uint32_t)rng_below(rng, 9)}};
}

/* With a random part of all that a request can have. */
static void draw(struct any *any, struct rng *rng)
{
    assert_ok(
        placement_workers_resize(&any->workers, 1 + rng_below(rng, COUNT)));
    for (size_t i = 0; i < any->workers.count; i++) {
        struct placement_candidate row = any_row(rng);

        placement_workers_set(&any->workers, i, &row);
    }
    for (size_t i = 0; i < RULES; i++) {
        for (size_t j = 0; j < 3; j++) {
            any->sets[i][j] = rng_next(rng) | rng_next(rng);
        }
        any->rules[i] = (struct placement_rule){
            .workers = rng_below(rng, 9) == 0 ? NULL : any->sets[i],
            .kind = (enum placement_rule_kind)rng_below(rng, 3),
            .refusal = PLACEMENT_LABEL,
            .preference = (int32_t)rng_below(rng, 9000) - 4500};
    }
    for (size_t i = 0; i < MEMBERS; i++) {
        any->members[i] = (struct placement_member){
            .worker = (uint32_t)(i * 7), .count = (uint32_t)rng_below(rng, 3)};
    }
    any->group = (struct placement_group){
        .members = any->members,
        .member_count = MEMBERS,
        .worker_max = (uint32_t)rng_below(rng, 3),
        .skew_max = (uint32_t)rng_below(rng, 4),
        .unavailable_max = (uint32_t)rng_below(rng, 9)};
    any->request = (struct placement_request){
        .cpu = (uint32_t)rng_below(rng, 4000),
        .memory = (uint32_t)rng_below(rng, 9000),
        .profile = (enum placement_profile)rng_below(rng, PLACEMENT_PROFILES),
        .custom = {0, 0, 0, (uint32_t)rng_below(rng, 3)},
        .rules = any->rules,
        .rule_count = rng_below(rng, RULES + 1),
        .group = rng_below(rng, 2) == 0 ? NULL : &any->group};
}

static void decisions_are_repeated(void **state)
{
    struct any any = {0};
    struct buf buf;
    struct rng rng;
    size_t chosen_count = 0;

    (void)state;
    buf_init(&buf, 1024 * 1024);
    rng_init(&rng, 6);
    for (int round = 0; round < 2000; round++) {
        struct placement_decision decision;
        size_t chosen = SIZE_MAX;
        size_t again = 0;
        struct rng before;

        draw(&any, &rng);
        before = rng;
        if (placement_choose(&any.workers, &any.request, &rng, &chosen) != 0) {
            chosen = SIZE_MAX;
        }
        buf_clear(&buf);
        placement_record_put(&buf, &any.workers, &any.request, &before, chosen);
        assert_ok(buf_error(&buf));
        assert_ok(placement_decision_open(&decision, buf_bytes(&buf)));
        assert_int_equal(decision.chosen, chosen);
        assert_ok(placement_decision_repeat(&decision, &again));
        assert_int_equal(again, chosen);
        placement_explain(&any.workers, &any.request, chosen);
        for (size_t i = 0; i < any.workers.count; i++) {
            const struct placement_candidate *then = &any.workers.rows[i];
            const struct placement_candidate *now = &decision.workers.rows[i];

            assert_int_equal(now->verdict, then->verdict);
            assert_int_equal(now->score_milli, then->score_milli);
            assert_int_equal(now->age_ms, then->age_ms);
        }
        chosen_count += chosen != SIZE_MAX;
        placement_decision_close(&decision);
    }
    assert_in_range(chosen_count, 500, 1900); /* and others found nobody */
    buf_close(&buf);
    placement_workers_close(&any.workers);
}

static void records_of_like_workers_are_small(void **state)
{
    const struct placement_candidate row = {
        .cpu_capacity = 16000, .memory_capacity = 65536, .is_ready = true};
    const struct placement_request request = {.cpu = 100, .memory = 200};
    struct placement_workers workers = {0};
    struct rng rng;
    struct buf buf;

    (void)state;
    buf_init(&buf, 1024 * 1024);
    rng_init(&rng, 6);
    assert_ok(placement_workers_resize(&workers, 100));
    for (size_t i = 0; i < 100; i++) {
        placement_workers_set(&workers, i, &row);
    }
    placement_record_put(&buf, &workers, &request, &rng, 0);
    assert_in_range(buf.size, 100, 140);
    buf_close(&buf);
    placement_workers_close(&workers);
}

static void damaged_records_are_refused(void **state)
{
    struct placement_decision decision;
    struct any any = {0};
    struct buf buf;
    struct rng rng;

    (void)state;
    buf_init(&buf, 1024 * 1024);
    rng_init(&rng, 8);
    draw(&any, &rng);
    any.request.rule_count = RULES;
    any.request.group = &any.group;
    placement_record_put(&buf, &any.workers, &any.request, &rng, SIZE_MAX);
    for (size_t size = 0; size < buf.size; size++) {
        assert_int_not_equal(
            placement_decision_open(&decision, bytes_of(buf.data, size)), 0);
    }
    for (uint64_t i = 0; i < 5; i++) {
        mem_fail_after(i);
        assert_err(placement_decision_open(&decision, buf_bytes(&buf)),
                   ERR_NOMEM);
    }
    mem_fail_after(UINT64_MAX);
    for (int round = 0; round < 20000; round++) {
        size_t place = rng_below(&rng, buf.size);
        uint8_t before = buf.data[place];

        buf.data[place] = (uint8_t)rng_next(&rng);
        if (placement_decision_open(&decision, buf_bytes(&buf)) == 0) {
            size_t chosen;

            assert_ok(placement_decision_repeat(&decision, &chosen));
            placement_decision_close(&decision);
        }
        buf.data[place] = before;
    }
    buf.data[0]++;
    assert_err(placement_decision_open(&decision, buf_bytes(&buf)),
               ERR_UNSUPPORTED);
    buf_close(&buf);
    placement_workers_close(&any.workers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(decisions_are_repeated),
        cmocka_unit_test(records_of_like_workers_are_small),
        cmocka_unit_test(damaged_records_are_refused),
    };

    return cmocka_run_group_tests_name("record", tests, NULL, NULL);
}
