/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/record.h"

#include "base/err.h"
#include "base/mem.h"
#include "placement/explain.h"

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

static int take_number(struct cursor *cursor, uint64_t max, uint64_t *ret_value)
{
    uint64_t value = 0;
    uint8_t byte = 0x80;
    int rv = 0;

    for (unsigned shift = 0; rv == 0 && (byte & 0x80) != 0; shift += 7) {
        rv = cursor_u8(cursor, &byte);
        if (rv == 0 && shift == 63 && byte > 1) {
            return ERR_MALFORMED; /* it has more than 64 bits */
        }
        value |= rv == 0 ? (uint64_t)(byte & 0x7f) << shift : 0;
    }
    if (rv == 0 && value > max) {
        return ERR_MALFORMED;
    }
    *ret_value = rv == 0 ? value : *ret_value;
    return rv;
}

static int take_u32(struct cursor *cursor, uint32_t max, uint32_t *ret_value)
{
    uint64_t value = 0;
    int rv = take_number(cursor, max, &value);

    *ret_value = rv == 0 ? (uint32_t)value : *ret_value;
    return rv;
}

/* --- Workers -------------------------------------------------------------- */

static void fields_of(const struct placement_candidate *row, uint32_t *fields)
{
    const uint32_t first[] = {
        row->cpu_capacity,
        row->memory_capacity,
        row->cpu_committed,
        row->memory_committed,
        row->sandboxes,
        row->sandboxes_max,
        row->cpu_load_permille,
        row->memory_load_permille,
        row->domain,
        (uint32_t)row->condition << STATE_BITS |
            (row->is_ready ? IS_READY : 0) |
            (row->is_excluded ? IS_EXCLUDED : 0),
        row->age_ms,
    };

    memcpy(fields, first, sizeof(first));
    memcpy(fields + sizeof(first) / sizeof(first[0]), row->custom_free,
           sizeof(row->custom_free));
}

static struct placement_candidate row_of(const uint32_t *fields)
{
    struct placement_candidate row = {
        .cpu_capacity = fields[0],
        .memory_capacity = fields[1],
        .cpu_committed = fields[2],
        .memory_committed = fields[3],
        .sandboxes = fields[4],
        .sandboxes_max = fields[5],
        .cpu_load_permille = (uint16_t)fields[6],
        .memory_load_permille = (uint16_t)fields[7],
        .domain = (uint16_t)fields[8],
        .condition = (enum placement_condition)(fields[9] >> STATE_BITS),
        .is_ready = (fields[9] & IS_READY) != 0,
        .is_excluded = (fields[9] & IS_EXCLUDED) != 0,
        .age_ms = fields[10],
    };

    memcpy(row.custom_free, fields + ROW_FIELDS - PLACEMENT_CUSTOM_MAX,
           sizeof(row.custom_free));
    return row;
}

static void put_rows(struct buf *buf, const struct placement_workers *workers)
{
    uint32_t last[ROW_FIELDS] = {0};

    for (size_t i = 0; i < workers->count; i++) {
        uint32_t fields[ROW_FIELDS];
        uint32_t changed = 0;

        fields_of(&workers->rows[i], fields);
        for (size_t j = 0; j < ROW_FIELDS; j++) {
            changed |= (uint32_t)(fields[j] != last[j]) << j;
        }
        put_number(buf, changed);
        for (size_t j = 0; j < ROW_FIELDS; j++) {
            if (fields[j] != last[j]) {
                put_number(buf, fields[j]);
            }
        }
        memcpy(last, fields, sizeof(last));
    }
}

static int take_rows(struct cursor *cursor, struct placement_workers *workers)
{
    uint32_t fields[ROW_FIELDS] = {0};
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < workers->count; i++) {
        struct placement_candidate row;
        uint32_t changed = 0;

        rv = take_u32(cursor, (1U << ROW_FIELDS) - 1, &changed);
        for (size_t j = 0; rv == 0 && j < ROW_FIELDS; j++) {
            if ((changed >> j & 1) != 0) {
                rv = take_u32(cursor, UINT32_MAX, &fields[j]);
            }
        }
        row = row_of(fields);
        placement_workers_set(workers, i, &row);
    }
    return rv;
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

static int take_rule(struct cursor *cursor, struct placement_rule *rule,
                     uint64_t *set, size_t words)
{
    uint32_t kind = 0;
    uint32_t refusal = 0;
    uint32_t preference = 0;
    int rv = take_u32(cursor, PLACEMENT_PREFERRED, &kind);

    rv = rv != 0 ? rv : take_u32(cursor, PLACEMENT_VERDICTS - 1, &refusal);
    rv = rv != 0 ? rv : take_u32(cursor, UINT32_MAX, &preference);
    for (size_t i = 0; rv == 0 && i < words; i++) {
        rv = take_number(cursor, UINT64_MAX, &set[i]);
    }
    *rule = (struct placement_rule){
        .workers = set,
        .kind = (enum placement_rule_kind)kind,
        .refusal = (enum placement_verdict)refusal,
        .preference = (int32_t)preference,
    };
    return rv;
}

static int take_rules(struct cursor *cursor,
                      struct placement_decision *decision, size_t worker_count)
{
    size_t words = words_of(worker_count);
    uint32_t count = 0;
    int rv = take_u32(cursor, PLACEMENT_RULES_MAX + 1, &count);

    if (rv != 0 || count == 0) {
        return rv;
    }
    decision->sets = mem_alloc_array(count * words, sizeof(*decision->sets));
    if (decision->sets == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; rv == 0 && i < count; i++) {
        rv = take_rule(cursor, &decision->rules[i], decision->sets + i * words,
                       words);
    }
    decision->request.rules = decision->rules;
    decision->request.rule_count = count;
    return rv;
}

static int take_group(struct cursor *cursor,
                      struct placement_decision *decision)
{
    struct placement_group *group = &decision->group;
    uint32_t has_group = 0;
    uint64_t count = 0;
    int rv = take_u32(cursor, 1, &has_group);

    if (rv != 0 || has_group == 0) {
        return rv;
    }
    rv = take_u32(cursor, UINT32_MAX, &group->worker_max);
    rv = rv != 0 ? rv : take_u32(cursor, UINT32_MAX, &group->skew_max);
    rv = rv != 0 ? rv : take_u32(cursor, UINT32_MAX, &group->unavailable_max);
    /* Each of them has at least two bytes. */
    rv = rv != 0 ? rv : take_number(cursor, cursor_left(cursor) / 2, &count);
    if (rv != 0) {
        return rv;
    }
    decision->members = mem_alloc_array(count, sizeof(*decision->members));
    if (decision->members == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; rv == 0 && i < count; i++) {
        rv = take_u32(cursor, UINT32_MAX, &decision->members[i].worker);
        rv = rv != 0
                 ? rv
                 : take_u32(cursor, UINT32_MAX, &decision->members[i].count);
    }
    group->members = decision->members;
    group->member_count = count;
    decision->request.group = group;
    return rv;
}

static int take_request(struct cursor *cursor,
                        struct placement_decision *decision,
                        size_t worker_count)
{
    struct placement_request *request = &decision->request;
    uint32_t profile = 0;
    int rv = take_u32(cursor, PLACEMENT_PROFILES - 1, &profile);

    request->profile = (enum placement_profile)profile;
    rv = rv != 0 ? rv : take_u32(cursor, UINT32_MAX, &request->cpu);
    rv = rv != 0 ? rv : take_u32(cursor, UINT32_MAX, &request->memory);
    for (size_t i = 0; rv == 0 && i < PLACEMENT_CUSTOM_MAX; i++) {
        rv = take_u32(cursor, UINT32_MAX, &request->custom[i]);
    }
    rv = rv != 0 ? rv : take_rules(cursor, decision, worker_count);
    return rv != 0 ? rv : take_group(cursor, decision);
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
    put_rows(buf, workers);
}

static int take_all(struct cursor *cursor, struct placement_decision *decision)
{
    uint64_t count = 0;
    uint64_t chosen = 0;
    uint8_t version;
    int rv = cursor_u8(cursor, &version);

    if (rv == 0 && version != PLACEMENT_RECORD_VERSION) {
        return ERR_UNSUPPORTED;
    }
    rv = rv != 0 ? rv : cursor_u64(cursor, &decision->rng.state);
    rv = rv != 0 ? rv
                 : take_number(cursor, PLACEMENT_RECORD_WORKERS_MAX, &count);
    rv = rv != 0 ? rv : take_number(cursor, count, &chosen);
    if (rv == 0 && count > cursor_left(cursor)) {
        return ERR_TRUNCATED; /* before there is memory for all of them */
    }
    decision->chosen = chosen == 0 ? SIZE_MAX : chosen - 1;
    rv = rv != 0 ? rv : placement_workers_resize(&decision->workers, count);
    rv = rv != 0 ? rv : take_request(cursor, decision, count);
    rv = rv != 0 ? rv : take_rows(cursor, &decision->workers);
    return rv != 0 ? rv : cursor_end(cursor);
}

int placement_decision_open(struct placement_decision *decision,
                            struct bytes record)
{
    struct cursor cursor = cursor_of(record);
    int rv;

    *decision = (struct placement_decision){0};
    rv = take_all(&cursor, decision);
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
