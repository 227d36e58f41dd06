/* SPDX-License-Identifier: Apache-2.0 */
#include "command/snapshot_load_copies.h"

#include "base/err.h"
#include "command/snapshot_load_replicas.h"
#include "command/snapshot_record.h"
#include "registry/conflict_copies.h"

static bool copy_is_valid(const struct snapshot_load *load,
                          const struct copy *copy)
{
    const struct registry *registry = &load->machine->registry;
    uint64_t last_epoch =
        command_epoch(load->machine, load->machine->applied_index);
    const struct copy *last =
        list_is_empty(&registry->copies)
            ? NULL
            : LIST_ENTRY(registry->copies.prev, struct copy, link);

    return copy->number <= registry->copy_number_last &&
           (last == NULL || copy->number > last->number) &&
           copy->epoch <= last_epoch && copy->restore_epoch <= last_epoch &&
           copy->kind <= COPY_MOVES &&
           registry->copy_count < load->copy_total &&
           registry_replicas_are_valid(copy->replicas, copy->replica_count);
}

int snapshot_load_add_copy(struct snapshot_load *load, struct fields *fields)
{
    struct copy values = {0};
    struct loaded_set replica_set = {0};
    uint64_t last_epoch =
        command_epoch(load->machine, load->machine->applied_index);
    struct copy *copy;
    int rv;

    fields_take(fields, snapshot_copy_fields, &values);
    if (load->version >= SNAPSHOT_STATE_VERSION_3) {
        values.kind = (enum copy_kind)take_u8(fields);
        take_replica_set(fields, values.number, last_epoch, &replica_set);
    }
    if (!fields_end(fields) || !copy_is_valid(load, &values)) {
        return ERR_MALFORMED;
    }
    values.replica_set = replica_set.number;
    rv = registry_add_copy(&load->machine->registry, &values, &copy);
    return rv == 0 ? load_next_set(&load->machine->registry,
                                   registry_key_of_copy(copy), &replica_set)
                   : rv;
}

bool snapshot_load_has_copies(const struct snapshot_load *load)
{
    const struct registry *registry = &load->machine->registry;
    uint32_t count = 0;

    LIST_FOREACH (link, &registry->copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);
        const struct sandbox *sandbox;

        if (copy->restore_epoch == 0) {
            continue;
        }
        sandbox = registry_sandbox(registry, copy->id);
        if (sandbox == NULL || !sandbox->is_restoring ||
            copy->restore_epoch > sandbox->epoch ||
            registry_restoring(registry, sandbox) != copy) {
            return false;
        }
        count++;
    }
    return count == load->restoring_count &&
           registry->copy_count == load->copy_total;
}
