/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/record.h"

#include "base/fields.h"
#include "base/mem.h"
#include "placement/explain.h"
#include "placement/judge.h"

enum {
    ROW_FIELDS = 11 + PLACEMENT_CUSTOM_MAX,
    IS_READY = 1, /* in the field of the state, above the condition */
    IS_EXCLUDED = 2,
    STATE_BITS = 2,
};

/* --- Numbers -------------------------------------------------------------- */

static void put_number(struct buf *buf, uint64_t value)
{
    for (; value > 0x7f; value >>= 7) {
        buf_put_u8(buf, (uint8_t)(value | 0x80));
    }
    buf_put_u8(buf, (uint8_t)value);
}

static uint64_t take_number(struct fields *fields, uint64_t max)
{
    uint64_t value = 0;
    uint8_t byte = 0x80;

    for (unsigned shift = 0; fields->rv == 0 && byte > 0x7f; shift += 7) {
        byte = take_u8(fields);
        fields_require(fields, shift < 63 || byte <= 1); /* at most 64 bits */
        value |= (uint64_t)(byte & 0x7f) << shift;
    }
    return fields_require(fields, value <= max) ? value : 0;
}

static uint32_t take_number32(struct fields *fields)
{
    return (uint32_t)take_number(fields, UINT32_MAX);
}

/* --- Workers -------------------------------------------------------------- */

static void numbers_of(const struct placement_candidate *row,
                       const struct placement_request *request,
                       uint32_t *numbers)
{
    const uint32_t first[] = {
        row->cpu_capacity,
        row->memory_capacity,
        row->cpu_committed,
        row->memory_committed,
        row->sandboxes,
        row->sandboxes_max,
        judge_cpu_load(row, request->cpu),
        row->memory_load_permille,
        row->domain,
        (uint32_t)row->condition << STATE_BITS |
            (row->is_ready ? IS_READY : 0) |
            (row->is_excluded ? IS_EXCLUDED : 0),
        row->age_ms,
    };

    memcpy(numbers, first, sizeof(first));
    memcpy(numbers + sizeof(first) / sizeof(first[0]), row->custom_free,
           sizeof(row->custom_free));
}

static struct placement_candidate row_of(const uint32_t *numbers)
{
    struct placement_candidate row = {
        .cpu_capacity = numbers[0],
        .memory_capacity = numbers[1],
        .cpu_committed = numbers[2],
        .memory_committed = numbers[3],
        .sandboxes = numbers[4],
        .sandboxes_max = numbers[5],
        .cpu_load_permille = (uint16_t)numbers[6],
        .memory_load_permille = (uint16_t)numbers[7],
        .domain = (uint16_t)numbers[8],
        .condition = (enum placement_condition)(numbers[9] >> STATE_BITS),
        .is_ready = (numbers[9] & IS_READY) != 0,
        .is_excluded = (numbers[9] & IS_EXCLUDED) != 0,
        .age_ms = numbers[10],
    };

    memcpy(row.custom_free, numbers + ROW_FIELDS - PLACEMENT_CUSTOM_MAX,
           sizeof(row.custom_free));
    return row;
}

static void put_rows(struct buf *buf, const struct placement_workers *workers,
                     const struct placement_request *request)
{
    uint32_t last[ROW_FIELDS] = {0};

    for (size_t i = 0; i < workers->count; i++) {
        uint32_t numbers[ROW_FIELDS];
        uint32_t changed = 0;

        numbers_of(&workers->rows[i], request, numbers);
        for (size_t j = 0; j < ROW_FIELDS; j++) {
            changed |= (uint32_t)(numbers[j] != last[j]) << j;
        }
        put_number(buf, changed);
        for (size_t j = 0; j < ROW_FIELDS; j++) {
            if (numbers[j] != last[j]) {
                put_number(buf, numbers[j]);
            }
        }
        memcpy(last, numbers, sizeof(last));
    }
}

static int take_rows(struct fields *fields, struct placement_workers *workers)
{
    uint32_t numbers[ROW_FIELDS] = {0};

    for (size_t i = 0; fields->rv == 0 && i < workers->count; i++) {
        uint64_t changed = take_number(fields, (1U << ROW_FIELDS) - 1);
        struct placement_candidate row;

        for (size_t j = 0; j < ROW_FIELDS; j++) {
            if ((changed >> j & 1) != 0) {
                numbers[j] = take_number32(fields);
            }
        }
        row = row_of(numbers);
        placement_workers_set(workers, i, &row);
    }
    return fields->rv;
}

/* --- The request ---------------------------------------------------------- */

static size_t words_of(size_t worker_count)
{
    return (worker_count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
}

static void put_request(struct buf *buf,
                        const struct placement_request *request,
                        size_t worker_count)
{
    put_number(buf, request->profile);
    put_number(buf, request->cpu);
    put_number(buf, request->memory);
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        put_number(buf, request->custom[i]);
    }
    /* One too many is as bad as more of them. */
    put_number(buf, size_min(request->rule_count, PLACEMENT_RULES_MAX + 1));
    for (size_t i = 0; i < request->rule_count && i <= PLACEMENT_RULES_MAX;
         i++) {
        const struct placement_rule *rule = &request->rules[i];

        put_number(buf, rule->kind);
        put_number(buf, rule->refusal);
        put_number(buf, (uint32_t)rule->preference);
        for (size_t j = 0; j < words_of(worker_count); j++) {
            put_number(buf, rule->workers == NULL ? 0 : rule->workers[j]);
        }
    }
    put_number(buf, request->group != NULL);
    if (request->group != NULL) {
        put_number(buf, request->group->worker_max);
        put_number(buf, request->group->skew_max);
        put_number(buf, request->group->unavailable_max);
        put_number(buf, request->group->member_count);
        for (size_t i = 0; i < request->group->member_count; i++) {
            put_number(buf, request->group->members[i].worker);
            put_number(buf, request->group->members[i].count);
        }
    }
}

static int take_rules(struct fields *fields,
                      struct placement_decision *decision, size_t worker_count)
{
    size_t words = words_of(worker_count);
    size_t count = take_number(fields, PLACEMENT_RULES_MAX + 1);

    if (count == 0) {
        return fields->rv;
    }
    decision->sets = mem_alloc_array(count * words, sizeof(*decision->sets));
    if (decision->sets == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        struct placement_rule *rule = &decision->rules[i];
        uint64_t *set = decision->sets + i * words;

        rule->kind =
            (enum placement_rule_kind)take_number(fields, PLACEMENT_PREFERRED);
        rule->refusal =
            (enum placement_verdict)take_number(fields, PLACEMENT_VERDICTS - 1);
        rule->preference = (int32_t)take_number32(fields);
        rule->workers = set;
        for (size_t j = 0; j < words; j++) {
            set[j] = take_number(fields, UINT64_MAX);
        }
    }
    decision->request.rules = decision->rules;
    decision->request.rule_count = count;
    return fields->rv;
}

static int take_group(struct fields *fields,
                      struct placement_decision *decision)
{
    struct placement_group *group = &decision->group;
    size_t count;

    if (take_number(fields, 1) == 0) {
        return fields->rv;
    }
    group->worker_max = take_number32(fields);
    group->skew_max = take_number32(fields);
    group->unavailable_max = take_number32(fields);
    /* Each of them has at least two bytes. */
    count = take_number(fields, cursor_left(&fields->cursor) / 2);
    decision->members = mem_alloc_array(count, sizeof(*decision->members));
    if (decision->members == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; i < count; i++) {
        decision->members[i].worker = take_number32(fields);
        decision->members[i].count = take_number32(fields);
    }
    group->members = decision->members;
    group->member_count = count;
    decision->request.group = group;
    return fields->rv;
}

static int take_request(struct fields *fields,
                        struct placement_decision *decision,
                        size_t worker_count)
{
    struct placement_request *request = &decision->request;
    int rv;

    request->profile =
        (enum placement_profile)take_number(fields, PLACEMENT_PROFILES - 1);
    request->cpu = take_number32(fields);
    request->memory = take_number32(fields);
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        request->custom[i] = take_number32(fields);
    }
    rv = take_rules(fields, decision, worker_count);
    return rv != 0 ? rv : take_group(fields, decision);
}

/* --- The whole record ----------------------------------------------------- */

void placement_record_put(struct buf *buf,
                          const struct placement_workers *workers,
                          const struct placement_request *request,
                          const struct rng *rng, size_t chosen)
{
    buf_put_u8(buf, PLACEMENT_RECORD_VERSION);
    buf_put_u64(buf, rng->state);
    put_number(buf, workers->count);
    put_number(buf, chosen == SIZE_MAX ? 0 : chosen + 1);
    put_request(buf, request, workers->count);
    put_rows(buf, workers, request);
}

static int take_all(struct fields *fields, struct placement_decision *decision)
{
    uint64_t count;
    uint64_t chosen;
    int rv;

    if (take_u8(fields) != PLACEMENT_RECORD_VERSION && fields->rv == 0) {
        return ERR_UNSUPPORTED;
    }
    decision->rng.state = take_u64(fields);
    count = take_number(fields, PLACEMENT_RECORD_WORKERS_MAX);
    chosen = take_number(fields, count);
    if (fields->rv != 0 || count > cursor_left(&fields->cursor)) {
        /* Before there is memory for all of them. */
        return fields->rv != 0 ? fields->rv : ERR_TRUNCATED;
    }
    decision->chosen = chosen == 0 ? SIZE_MAX : chosen - 1;
    rv = placement_workers_resize(&decision->workers, count);
    rv = rv != 0 ? rv : take_request(fields, decision, count);
    rv = rv != 0 ? rv : take_rows(fields, &decision->workers);
    return rv != 0 ? rv : cursor_end(&fields->cursor);
}

int placement_decision_open(struct placement_decision *decision,
                            struct bytes record)
{
    struct fields fields = fields_of(record);
    int rv;

    *decision = (struct placement_decision){0};
    rv = take_all(&fields, decision);
    if (rv != 0) {
        placement_decision_close(decision);
    }
    return rv;
}

void placement_decision_close(struct placement_decision *decision)
{
    placement_workers_close(&decision->workers);
    mem_free(decision->sets);
    mem_free(decision->members);
    decision->sets = NULL;
    decision->members = NULL;
}

int placement_decision_repeat(struct placement_decision *decision,
                              size_t *ret_chosen)
{
    struct rng rng = decision->rng;
    size_t chosen = SIZE_MAX;
    int rv =
        placement_choose(&decision->workers, &decision->request, &rng, &chosen);

    if (rv != 0 && rv != ERR_NO_CAPACITY) {
        return rv;
    }
    placement_explain(&decision->workers, &decision->request, chosen);
    *ret_chosen = chosen;
    return 0;
}
