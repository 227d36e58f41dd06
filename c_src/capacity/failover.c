/* SPDX-License-Identifier: Apache-2.0 */
#include "capacity/failover.h"

#include "base/err.h"
#include "base/mem.h"
#include "capacity/internal.h"
#include "cluster/location.h"
#include "etf/term.h"
#include "placement/demands.h"
#include "registry/custom.h"
#include "registry/groups.h"
#include "settings/text.h"

#include <stdlib.h>

bool failover_accepts(const struct worker *worker)
{
    return worker->lease != 0 && worker->serves == SERVES_ALL &&
           worker->standing == WORKER_OPEN;
}

/* --- Workers and losses --------------------------------------------------- */

static void measure_rows(struct failover *failover)
{
    for (size_t i = 0; i < failover->row_count; i++) {
        const struct worker *worker = failover->rows[i].worker;

        failover->totals[SLOTS] += worker->sandboxes_max;
        failover->totals[CPU] += worker->capacity.cpu;
        failover->totals[MEMORY] += worker->capacity.memory;
    }
    for (size_t i = 0; i < failover->row_count; i++) {
        struct row *row = &failover->rows[i];
        const struct worker *worker = row->worker;
        const uint32_t capacity[] = {worker->sandboxes_max,
                                     worker->capacity.cpu,
                                     worker->capacity.memory};
        const uint32_t used[] = {worker->sandbox_count, worker->committed.cpu,
                                 worker->committed.memory};

        for (size_t k = 0; k < CUSTOM; k++) {
            bool is_limited = capacity[k] != 0;

            row->free[k] =
                is_limited ? u64_minus(capacity[k], used[k]) : UNLIMITED;
            row->size += is_limited ? capacity[k] / failover->totals[k] : 1;
        }
    }
}

static int compare_rows(const void *one, const void *other)
{
    const struct row *a = (const struct row *)one;
    const struct row *b = (const struct row *)other;

    if (a->size != b->size) {
        return a->size > b->size ? -1 : 1;
    }
    if (a->worker->sandbox_count != b->worker->sandbox_count) {
        return a->worker->sandbox_count > b->worker->sandbox_count ? -1 : 1;
    }
    return bytes_compare(a->worker->name, b->worker->name);
}

static bool has_name(const struct failover_outcome *outcome, struct bytes name)
{
    if (outcome->is_zone) {
        return location_domain_of(name) ==
               location_domain_of(bytes_of_string(outcome->name));
    }
    return bytes_is(name, outcome->name);
}

/* Returns the bit of a loss, which is added if it is new; 0: too many. */
static uint32_t find_loss(struct failover *failover, bool is_zone,
                          struct bytes name)
{
    struct failover_outcome *outcome;
    size_t same_kind = 0;

    name.size = size_min(name.size, REGISTRY_NODE_SIZE_MAX);
    for (size_t i = 0; i < failover->loss_count; i++) {
        outcome = &failover->losses[i].outcome;
        if (outcome->is_zone == is_zone && has_name(outcome, name)) {
            return UINT32_C(1) << i;
        }
        same_kind += outcome->is_zone == is_zone ? 1 : 0;
    }
    if (name.size == 0 || (is_zone && same_kind == FAILOVER_ZONES_MAX)) {
        return 0;
    }
    outcome = &failover->losses[failover->loss_count].outcome;
    outcome->is_zone = is_zone;
    memcpy(outcome->name, name.data, name.size);
    return UINT32_C(1) << failover->loss_count++;
}

static int add_rows(struct failover *failover, struct bytes zone_key)
{
    const struct map *workers = &failover->registry->workers;
    const struct worker *worker;
    size_t position = 0;
    int rv = 0;

    failover->rows = mem_alloc_array(workers->count, sizeof(struct row));
    if (failover->rows == NULL) {
        return ERR_NOMEM;
    }
    while ((worker = map_next(workers, &position)) != NULL) {
        if (worker->lease != 0) {
            failover->rows[failover->row_count++].worker = worker;
        }
    }
    measure_rows(failover);
    qsort(failover->rows, failover->row_count, sizeof(struct row),
          compare_rows);
    for (size_t i = 0; rv == 0 && i < failover->row_count; i++) {
        struct row *row = &failover->rows[i];
        struct bytes zone;

        if (i < FAILOVER_WORKERS_MAX) {
            row->losses = find_loss(failover, false, row->worker->name);
        }
        if (registry_find_label(row->worker, zone_key, &zone)) {
            row->losses |= find_loss(failover, true, text_trimmed(zone));
        }
        rv = map_put(&failover->rows_by_name, row->worker->name, row);
    }
    return rv;
}

/* Returns the kind of amount of a custom resource; AMOUNTS: too many. */
static size_t find_custom(struct failover *failover, struct bytes name)
{
    size_t kind = CUSTOM + failover->custom_count;
    const struct group *users;

    for (size_t i = 0; i < failover->custom_count; i++) {
        if (bytes_equal(buf_bytes(&failover->customs[i]), name)) {
            return CUSTOM + i;
        }
    }
    if (kind == AMOUNTS) {
        return AMOUNTS;
    }
    buf_init(&failover->customs[failover->custom_count], name.size);
    buf_put_bytes(&failover->customs[failover->custom_count++], name);
    users = registry_resource(failover->registry, name);
    for (size_t i = 0; i < failover->row_count; i++) {
        struct row *row = &failover->rows[i];

        row->free[kind] = custom_capacity(row->worker, name);
        failover->totals[kind] += (double)row->free[kind];
    }
    for (uint32_t i = 0; users != NULL && i < users->worker_count; i++) {
        struct row *row =
            map_get(&failover->rows_by_name, users->workers[i].worker->name);

        if (row != NULL) {
            row->free[kind] =
                u64_minus(row->free[kind], users->workers[i].count);
        }
    }
    return kind;
}

/* --- Classes -------------------------------------------------------------- */

/* Sets the needs of a sandbox, and the key of its class. Returns whether they
 * are all that limits its placement. */
static bool describe(struct failover *failover, const struct sandbox *sandbox,
                     uint64_t need[AMOUNTS])
{
    struct custom_needs custom = custom_of_options(sandbox->options);
    struct demands demands = {0};
    struct bytes raw;
    struct bytes wrong;
    bool is_complete = true;

    need[SLOTS] = 1;
    need[CPU] = sandbox->need.cpu;
    need[MEMORY] = sandbox->need.memory;
    for (size_t i = 0; i < custom.count; i++) {
        size_t kind = find_custom(failover, custom.names[i]);

        if (kind < AMOUNTS) {
            need[kind] = custom.amounts[i];
        }
        is_complete = is_complete && kind < AMOUNTS;
    }
    buf_clear(&failover->key);
    buf_put(&failover->key, need, AMOUNTS * sizeof(need[0]));
    if (!term_find(sandbox->options, "placement", &raw) ||
        demands_read(raw, &demands, &wrong) != 0) {
        return is_complete;
    }
    for (size_t i = 0; i < demands.label_count; i++) {
        const struct demands_label *label = &demands.labels[i];

        if (label->kind != PLACEMENT_PREFERRED) {
            buf_put_u8(&failover->key, label->kind == PLACEMENT_REQUIRED);
            buf_put_block(&failover->key, label->key);
            buf_put_block(&failover->key, label->value);
        }
    }
    return is_complete && demands.worker_max == 0 && demands.skew_max == 0 &&
           demands.unavailable_max == 0 && demands.near_group.size == 0 &&
           demands.apart_group.size == 0;
}

/* Returns the class of the current key. NULL: too many, or no memory. */
static struct need_class *find_class(struct failover *failover,
                                     const uint64_t need[AMOUNTS])
{
    struct bytes key = buf_bytes(&failover->key);
    struct need_class *needs;

    if (buf_error(&failover->key) != 0) {
        return NULL;
    }
    needs = map_get(&failover->classes_by_key, key);
    if (needs != NULL || failover->class_count == FAILOVER_CLASSES_MAX) {
        return needs;
    }
    needs = mem_alloc(sizeof(*needs) + key.size);
    if (needs == NULL) {
        return NULL;
    }
    memcpy(needs->key, key.data, key.size);
    memcpy(needs->need, need, sizeof(needs->need));
    needs->labels = bytes_of(needs->key + sizeof(needs->need),
                             key.size - sizeof(needs->need));
    for (size_t k = 0; k < AMOUNTS; k++) {
        if (failover->totals[k] > 0) {
            needs->size += (double)need[k] / failover->totals[k];
        }
    }
    if (map_put(&failover->classes_by_key, bytes_of(needs->key, key.size),
                needs) != 0) {
        mem_free(needs);
        return NULL;
    }
    failover->classes[failover->class_count++] = needs;
    return needs;
}

/* Returns the losses after which a sandbox needs a worker. */
static uint32_t losses_of(const struct failover *failover,
                          const struct sandbox *sandbox)
{
    const struct row *row;

    if (sandbox->status == SANDBOX_UNPLACED) {
        return UINT32_MAX;
    }
    if (sandbox->worker == NULL || sandbox->status == SANDBOX_STOPPING) {
        return 0;
    }
    row = map_get(&failover->rows_by_name, sandbox->worker->name);
    return row == NULL ? 0 : row->losses;
}

static void count_sandbox(struct failover *failover,
                          const struct sandbox *sandbox)
{
    uint32_t losses = losses_of(failover, sandbox);
    uint64_t need[AMOUNTS] = {0};
    struct need_class *needs;
    bool is_complete;

    if (losses == 0) {
        return;
    }
    is_complete = describe(failover, sandbox, need);
    needs = find_class(failover, need);
    for (size_t i = 0; i < failover->loss_count; i++) {
        struct loss *loss = &failover->losses[i];

        if ((losses >> i & 1) == 0) {
            continue;
        }
        loss->outcome.sandboxes++;
        loss->outcome.unchecked += needs == NULL || !is_complete ? 1 : 0;
        if (needs != NULL) {
            needs->counts[i]++;
        }
        for (size_t k = 0; needs == NULL && k < AMOUNTS; k++) {
            loss->rest[k] += need[k];
        }
    }
}

static int compare_classes(const void *one, const void *other)
{
    const struct need_class *a = *(struct need_class *const *)one;
    const struct need_class *b = *(struct need_class *const *)other;

    if ((a->labels.size > 0) != (b->labels.size > 0)) {
        return a->labels.size > 0 ? -1 : 1;
    }
    if (a->size != b->size) {
        return a->size > b->size ? -1 : 1;
    }
    return bytes_compare(bytes_of(a->key, sizeof(a->need) + a->labels.size),
                         bytes_of(b->key, sizeof(b->need) + b->labels.size));
}

/* --- The analysis --------------------------------------------------------- */

static bool is_worse(const struct failover_outcome *a,
                     const struct failover_outcome *b)
{
    return a->no_capacity != b->no_capacity ? a->no_capacity > b->no_capacity
                                            : a->no_worker > b->no_worker;
}

static void report(const struct failover *failover,
                   struct failover_report *ret_report)
{
    /* The first loss is that of the largest worker. */
    ret_report->outcomes[0] = failover->losses[0].outcome;
    ret_report->count = size_min(failover->loss_count, 1);
    for (size_t i = 1; i < failover->loss_count; i++) {
        const struct failover_outcome *outcome = &failover->losses[i].outcome;

        if (outcome->is_zone) {
            ret_report->outcomes[ret_report->count++] = *outcome;
        } else if (is_worse(outcome, &ret_report->outcomes[0])) {
            ret_report->outcomes[0] = *outcome;
        }
    }
    ret_report->sole_worker_count = 0;
    for (size_t i = 0; i < failover->loss_count; i++) {
        const struct loss *loss = &failover->losses[i];

        if (loss->sole.sandboxes > 0) {
            struct failover_sole_worker *sole =
                &ret_report->sole_workers[ret_report->sole_worker_count++];

            *sole = loss->sole;
            memcpy(sole->name, loss->outcome.name, sizeof(sole->name));
        }
    }
}

bool failover_step(struct failover *failover,
                   struct failover_report *ret_report)
{
    size_t work = 0;

    for (; !failover->is_packing && work < STEP_WORK; work += TERM_WORK) {
        const struct sandbox *sandbox =
            map_next(&failover->registry->sandboxes, &failover->position);

        if (sandbox != NULL) {
            count_sandbox(failover, sandbox);
        } else {
            failover->is_packing = true;
            qsort(failover->classes, failover->class_count,
                  sizeof(struct need_class *), compare_classes);
        }
    }
    while (failover->next_loss < failover->loss_count && work < STEP_WORK) {
        work += failover_pack_next(failover);
    }
    if (failover->next_loss < failover->loss_count) {
        return false;
    }
    report(failover, ret_report);
    return true;
}

int failover_new(const struct registry *registry, struct bytes zone_key,
                 uint64_t seed, struct failover **ret_failover)
{
    struct failover *failover = mem_alloc(sizeof(*failover));

    if (failover == NULL) {
        return ERR_NOMEM;
    }
    failover->registry = registry;
    map_init(&failover->rows_by_name, REGISTRY_WORKERS_MAX, seed);
    map_init(&failover->classes_by_key, FAILOVER_CLASSES_MAX, seed);
    buf_init(&failover->key, KEY_SIZE_MAX);
    if (add_rows(failover, zone_key) != 0) {
        failover_free(failover);
        return ERR_NOMEM;
    }
    *ret_failover = failover;
    return 0;
}

void failover_free(struct failover *failover)
{
    if (failover == NULL) {
        return;
    }
    for (size_t i = 0; i < failover->class_count; i++) {
        mem_free(failover->classes[i]);
    }
    for (size_t i = 0; i < failover->custom_count; i++) {
        buf_close(&failover->customs[i]);
    }
    map_close(&failover->classes_by_key);
    map_close(&failover->rows_by_name);
    buf_close(&failover->key);
    mem_free(failover->rows);
    mem_free(failover);
}
