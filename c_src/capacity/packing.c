/* SPDX-License-Identifier: Apache-2.0
 * Packs the sandboxes that a loss displaces into the remaining workers. */
#include "base/ascii.h"
#include "base/fields.h"
#include "capacity/internal.h"
#include "registry/custom.h"

static bool remains(const struct row *row, size_t loss)
{
    return (row->losses >> loss & 1) == 0 && failover_accepts(row->worker);
}

static bool has_labels(const struct worker *worker, struct bytes labels)
{
    struct fields fields = fields_of(labels);

    while (fields_more(&fields)) {
        bool is_required = take_u8(&fields) != 0;
        struct bytes key = take_block(&fields, 0, SIZE_MAX);
        struct bytes wanted = take_block(&fields, 0, SIZE_MAX);
        struct bytes value;

        if ((registry_find_label(worker, key, &value) &&
             bytes_equal(value, wanted)) != is_required) {
            return false;
        }
    }
    return true;
}

/* Writes "gpu=yes, zone!=a". */
static void describe_labels(struct bytes labels, char *text, size_t size)
{
    struct fields fields = fields_of(labels);
    size_t at = 0;

    while (fields_more(&fields)) {
        bool is_required = take_u8(&fields) != 0;
        struct bytes key = take_block(&fields, 0, SIZE_MAX);
        struct bytes value = take_block(&fields, 0, SIZE_MAX);
        const struct bytes parts[] = {bytes_of_string(at > 0 ? ", " : ""), key,
                                      bytes_of_string(is_required ? "=" : "!="),
                                      value};

        for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
            at += ascii_copy_printable(text + at, size - at, parts[i]);
        }
    }
}

/* Notes a class that no remaining worker may run, if its labels are the reason,
 * and the lost worker has them. */
static void note_sole_worker(struct failover *failover, size_t index,
                             const struct need_class *needs)
{
    struct loss *loss = &failover->losses[index];
    const struct row *lost =
        map_get(&failover->rows_by_name, bytes_of_string(loss->outcome.name));

    if (!loss->outcome.is_zone && failover->row_count > 1 &&
        needs->labels.size > 0 && lost != NULL &&
        has_labels(lost->worker, needs->labels)) {
        loss->sole.sandboxes += needs->counts[index];
        describe_labels(needs->labels, loss->sole.labels,
                        sizeof(loss->sole.labels));
    }
}

/* Puts as many of `count` sandboxes on a worker as fit, and returns that. */
static uint32_t fill(struct row *row, const uint64_t *need, uint32_t count)
{
    for (size_t k = 0; k < AMOUNTS; k++) {
        if (need[k] * count > row->left[k]) {
            count = (uint32_t)(row->left[k] / need[k]);
        }
    }
    for (size_t k = 0; k < AMOUNTS; k++) {
        row->left[k] -= need[k] * count;
    }
    return count;
}

/* Returns the work that it took. */
static size_t pack(struct failover *failover, size_t loss,
                   const struct need_class *needs)
{
    struct failover_outcome *outcome = &failover->losses[loss].outcome;
    uint32_t count = needs->counts[loss];
    bool has_worker = false;
    size_t i = 0;

    for (; i < failover->row_count && count > 0; i++) {
        struct row *row = &failover->rows[i];

        if (remains(row, loss) && has_labels(row->worker, needs->labels)) {
            has_worker = true;
            count -= fill(row, needs->need, count);
        }
    }
    if (!has_worker && count > 0) {
        note_sole_worker(failover, loss, needs);
    }
    *(has_worker ? &outcome->no_capacity : &outcome->no_worker) += count;
    return 1 + i * (needs->labels.size > 0 ? TERM_WORK : 1);
}

/* Sandboxes without a class are compared with the sums of what is left. */
static void pack_rest(struct failover *failover, size_t index)
{
    struct loss *loss = &failover->losses[index];
    double missing = 0;

    for (size_t k = 0; k < AMOUNTS; k++) {
        uint64_t rest = loss->rest[k];

        for (size_t i = 0; i < failover->row_count && rest > 0; i++) {
            if (remains(&failover->rows[i], index)) {
                rest = u64_minus(rest, failover->rows[i].left[k]);
            }
        }
        if (rest > 0 && (double)rest / (double)loss->rest[k] > missing) {
            missing = (double)rest / (double)loss->rest[k];
        }
    }
    if (missing > 0) {
        uint32_t count = (uint32_t)(missing * (double)loss->rest[SLOTS]);

        loss->outcome.no_capacity += count > 0 ? count : 1;
    }
}

size_t failover_pack_next(struct failover *failover)
{
    size_t work = 0;

    for (; failover->next_class == 0 && work < failover->row_count; work++) {
        struct row *row = &failover->rows[work];

        memcpy(row->left, row->free, sizeof(row->left));
    }
    if (failover->next_class < failover->class_count) {
        return work + pack(failover, failover->next_loss,
                           failover->classes[failover->next_class++]);
    }
    pack_rest(failover, failover->next_loss++);
    failover->next_class = 0;
    return work + 1;
}
