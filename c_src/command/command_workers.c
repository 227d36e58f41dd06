/* SPDX-License-Identifier: Apache-2.0
 * What a person wants of a worker. It belongs to the name of the node, and
 * stays when a run of it ends: a node that is taken out for an upgrade comes
 * back as it was left. */
#include "base/err.h"
#include "command/apply.h"
#include "command/worker_record.h"
#include "etf/build.h"
#include "etf/match.h"
#include "registry/relocations.h"
#include "registry/tables.h"

static struct worker *find(struct apply *apply)
{
    struct worker *worker =
        registry_worker(&apply->machine->registry, apply->command->worker);

    apply->result->worker = worker;
    return worker;
}

int apply_cordon(struct apply *apply)
{
    const struct command *command = apply->command;
    struct worker *worker = find(apply);

    if (worker == NULL) {
        return ERR_NOT_FOUND;
    }
    /* The end of a drain, for which a person has given more time since. */
    if (command->standing.since != 0 &&
        command->standing.since != worker->standing_since) {
        return ERR_STALE_EPOCH;
    }
    worker->standing = (enum worker_standing)command->standing.value;
    worker->standing_since = apply->index;
    worker->drain_until = command->standing.drain_until;
    if (worker->standing == WORKER_DRAINING) {
        registry_lose_target(&apply->machine->registry, worker);
    }
    registry_worker_changed(&apply->machine->registry, worker);
    apply_emit_worker(apply, EVENT_WORKER_CHANGED, worker);
    return 0;
}

int apply_label(struct apply *apply)
{
    struct worker *worker = find(apply);
    int rv;

    if (worker == NULL) {
        return ERR_NOT_FOUND;
    }
    rv = registry_put_labels(worker, apply->command->standing.labels);
    if (rv == 0) {
        worker->has_only_own_labels = false;
        apply_emit_worker(apply, EVENT_WORKER_CHANGED, worker);
    }
    return rv;
}

/* Appends the raw map `labels` with one label added or replaced. */
static void put_with_label(struct buf *out, struct bytes labels,
                           const struct command_label *label)
{
    struct term_iterator pairs = term_pairs(labels);
    struct term_map map = term_map_begin(out);
    struct bytes key;

    while (term_next(&pairs)) {
        if (TERM_MATCH(pairs.key, AS_BINARY(&key)) == 0 &&
            !bytes_equal(key, label->key)) {
            etf_put_binary(pair_begin(&map), key);
            buf_put_bytes(out, pairs.value);
        }
    }
    etf_put_binary(pair_begin(&map), label->key);
    etf_put_binary(out, label->value);
}

int apply_set_label(struct apply *apply)
{
    struct worker *worker = find(apply);
    struct buf labels;
    bool is_first;
    int rv;

    if (worker == NULL) {
        return ERR_NOT_FOUND;
    }
    is_first = worker->labels.size == 0;
    buf_init(&labels, REGISTRY_LABELS_SIZE_MAX);
    put_with_label(&labels, worker->labels, &apply->command->label);
    rv = buf_error(&labels);
    rv = rv == 0 ? registry_put_labels(worker, buf_bytes(&labels)) : rv;
    buf_close(&labels);
    if (rv == 0) {
        worker->has_only_own_labels = worker->has_only_own_labels || is_first;
        apply_emit_worker(apply, EVENT_WORKER_CHANGED, worker);
    }
    return rv;
}

/* What an operator has set in this cluster already is newer, and stays. */
static int import_worker(struct apply *apply,
                         const struct worker_record *record)
{
    struct registry *registry = &apply->machine->registry;
    struct worker *worker = registry_worker(registry, record->name);
    int rv = 0;

    if (worker == NULL) {
        rv = registry->workers.count < REGISTRY_WORKERS_MAX
                 ? registry_add_worker(registry, record->name, &worker)
                 : ERR_LIMIT;
    }
    if (rv == 0 && record->labels.size > 0 &&
        (worker->labels.size == 0 || worker->has_only_own_labels)) {
        rv = registry_put_labels(worker, record->labels);
        worker->has_only_own_labels = false;
    }
    if (rv != 0) {
        return rv;
    }
    if (record->is_cordoned && worker->standing_since == 0) {
        worker->standing = WORKER_CORDONED;
        worker->standing_since = apply->index;
    }
    registry_worker_changed(registry, worker);
    apply_emit_worker(apply, EVENT_WORKER_CHANGED, worker);
    return 0;
}

int apply_import_workers(struct apply *apply)
{
    struct fields table = fields_of(apply->command->backup.record);
    struct worker_record record;
    int rv = 0;

    while (rv == 0 && worker_record_take(&table, &record)) {
        rv = import_worker(apply, &record);
    }
    return rv == 0 && !fields_end(&table) ? ERR_BADARG : rv;
}
