/* SPDX-License-Identifier: Apache-2.0 */
#include "command/worker_record.h"

enum { RECORD_OVERHEAD = 9 };

static const struct field record_fields[] = {
    FIELD_BYTES(worker_record, name, 1, REGISTRY_NODE_SIZE_MAX),
    FIELD_BOOL(worker_record, is_cordoned),
    FIELD_BYTES(worker_record, labels, 0, REGISTRY_LABELS_SIZE_MAX),
    {0},
};

static void put_workers(const struct registry *registry, bool with_lease,
                        size_t size_max, struct buf *out)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        const struct worker_record record = {
            .name = worker->name,
            .is_cordoned = worker->standing != WORKER_OPEN,
            .labels = worker->has_only_own_labels ? bytes_of(NULL, 0)
                                                  : worker->labels};
        size_t size = RECORD_OVERHEAD + record.name.size + record.labels.size;

        if ((worker->lease != 0) == with_lease &&
            (record.is_cordoned || record.labels.size > 0) &&
            out->size + size <= size_max) {
            fields_put(out, record_fields, &record);
        }
    }
}

void worker_records_encode(const struct registry *registry, struct buf *out)
{
    size_t size_max = out->size + WORKER_TABLE_SIZE_MAX;

    put_workers(registry, true, size_max, out);
    put_workers(registry, false, size_max, out);
}

bool worker_record_take(struct fields *table, struct worker_record *ret_record)
{
    return fields_more(table) && fields_take(table, record_fields, ret_record);
}
