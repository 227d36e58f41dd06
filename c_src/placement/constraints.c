/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/constraints.h"

#include "placement/judge.h"

#include <string.h>

/* The workers of a block that are left, and what becomes of the others. */
static void keep(struct placement_workers *workers, size_t number,
                 uint64_t kept, enum placement_verdict refusal,
                 bool is_explained)
{
    struct placement_sets *sets = &workers->sets[number];
    uint64_t refused = sets->eligible & ~kept;

    sets->eligible &= kept;
    for (; is_explained && refused != 0; refused &= refused - 1) {
        size_t i = (size_t)__builtin_ctzll(refused);

        workers->rows[number * PLACEMENT_BLOCK + i].verdict = refusal;
    }
}

static size_t blocks_of(const struct placement_workers *workers)
{
    return (workers->count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
}

static void apply_rule(struct placement_workers *workers,
                       const struct placement_rule *rule, bool is_explained)
{
    for (size_t i = 0; i < blocks_of(workers); i++) {
        uint64_t set = rule->workers == NULL ? 0 : rule->workers[i];

        keep(workers, i, rule->kind == PLACEMENT_REQUIRED ? set : ~set,
             rule->refusal, is_explained);
    }
}

/* --- Groups -----------------------------------------------------------------
 */

struct domains {
    uint64_t counts[PLACEMENT_DOMAINS_MAX]; /* sandboxes of the group */
    bool is_usable[PLACEMENT_DOMAINS_MAX];  /* has an eligible worker */
    uint64_t least; /* of the counts of usable domains */
};

static uint16_t domain_of(const struct placement_workers *workers, size_t index)
{
    uint16_t domain = workers->blocks[index / PLACEMENT_BLOCK]
                          .domains[index % PLACEMENT_BLOCK];

    return domain < PLACEMENT_DOMAINS_MAX ? domain : 0;
}

static void count_domains(const struct placement_workers *workers,
                          const struct placement_group *group,
                          struct domains *domains)
{
    memset(domains, 0, sizeof(*domains));
    for (size_t i = 0; i < group->member_count; i++) {
        const struct placement_member *member = &group->members[i];

        if (member->worker < workers->count) {
            domains->counts[domain_of(workers, member->worker)] +=
                member->count;
        }
    }
    for (size_t i = 0; i < workers->count; i++) {
        uint64_t eligible = workers->sets[i / PLACEMENT_BLOCK].eligible;

        if ((eligible >> i % PLACEMENT_BLOCK & 1) != 0) {
            domains->is_usable[domain_of(workers, i)] = true;
        }
    }
    domains->least = UINT64_MAX;
    for (size_t i = 1; i < PLACEMENT_DOMAINS_MAX; i++) {
        if (domains->is_usable[i] && domains->counts[i] < domains->least) {
            domains->least = domains->counts[i];
        }
    }
}

static enum placement_verdict
verdict_on_domain(uint16_t domain, const struct domains *domains,
                  const struct placement_group *group)
{
    if (domain == 0) {
        return group->skew_max == 0 ? PLACEMENT_FITS : PLACEMENT_NO_DOMAIN;
    }
    if (group->skew_max != 0 &&
        domains->counts[domain] + 1 > domains->least + group->skew_max) {
        return PLACEMENT_SKEW;
    }
    return group->unavailable_max != 0 &&
                   domains->counts[domain] + 1 > group->unavailable_max
               ? PLACEMENT_UNAVAILABLE
               : PLACEMENT_FITS;
}

static void refuse(struct placement_workers *workers, size_t index,
                   enum placement_verdict refusal, bool is_explained)
{
    keep(workers, index / PLACEMENT_BLOCK,
         ~((uint64_t)1 << index % PLACEMENT_BLOCK), refusal, is_explained);
}

static void apply_group(struct placement_workers *workers,
                        const struct placement_group *group, bool is_explained)
{
    struct domains domains;

    count_domains(workers, group, &domains);
    for (size_t i = 0; i < group->member_count; i++) {
        const struct placement_member *member = &group->members[i];

        if (member->worker >= workers->count) {
            continue;
        }
        if (group->worker_max != 0 && member->count >= group->worker_max) {
            refuse(workers, member->worker, PLACEMENT_GROUP_FULL, is_explained);
        } else if (group->unavailable_max != 0 &&
                   member->count >= group->unavailable_max) {
            refuse(workers, member->worker, PLACEMENT_UNAVAILABLE,
                   is_explained);
        }
    }
    if (group->skew_max == 0 && group->unavailable_max == 0) {
        return;
    }
    for (size_t i = 0; i < workers->count; i++) {
        enum placement_verdict verdict =
            verdict_on_domain(domain_of(workers, i), &domains, group);

        if (verdict != PLACEMENT_FITS) {
            refuse(workers, i, verdict, is_explained);
        }
    }
}

/* --- All --------------------------------------------------------------------
 */

void placement_constrain(struct placement_workers *workers,
                         const struct placement_request *request,
                         bool takes_suspects, bool is_explained)
{
    for (size_t i = 0; i < blocks_of(workers); i++) {
        struct placement_sets *sets = &workers->sets[i];

        sets->eligible = sets->normal | sets->suspect;
    }
    for (size_t i = 0; is_explained && i < workers->count; i++) {
        workers->rows[i].verdict = judge_state(&workers->rows[i]);
    }
    for (size_t i = 0; i < request->rule_count; i++) {
        if (i >= PLACEMENT_RULES_MAX) {
            const struct placement_rule none = {.refusal = PLACEMENT_EXCLUDED};

            apply_rule(workers, &none, is_explained);
        } else if (request->rules[i].kind != PLACEMENT_PREFERRED) {
            apply_rule(workers, &request->rules[i], is_explained);
        }
    }
    if (request->group != NULL) {
        apply_group(workers, request->group, is_explained);
    }
    /* At last, since the domains with suspects count for the skew. */
    for (size_t i = 0; !takes_suspects && i < blocks_of(workers); i++) {
        workers->sets[i].eligible &= workers->sets[i].normal;
    }
}

int32_t placement_rule_points(const struct placement_rule *rule)
{
    int32_t points = rule->preference;

    if (rule->kind != PLACEMENT_PREFERRED || rule->workers == NULL) {
        return 0;
    }
    points =
        points < PLACEMENT_PREFERENCE_MAX ? points : PLACEMENT_PREFERENCE_MAX;
    points =
        points > -PLACEMENT_PREFERENCE_MAX ? points : -PLACEMENT_PREFERENCE_MAX;
    return points * PLACEMENT_WEIGHTS;
}

int32_t placement_preference(const struct placement_request *request,
                             size_t index)
{
    int32_t sum = 0;

    for (size_t i = 0; i < request->rule_count && i < PLACEMENT_RULES_MAX;
         i++) {
        const struct placement_rule *rule = &request->rules[i];
        int32_t points = placement_rule_points(rule);

        if (points != 0 &&
            (rule->workers[index / PLACEMENT_BLOCK] >> index % PLACEMENT_BLOCK &
             1) != 0) {
            sum += points;
        }
    }
    return sum;
}
