/* SPDX-License-Identifier: Apache-2.0 */
#include "command/merges_record.h"

void merges_put_source(struct buf *bytes, const struct merge_source *source)
{
    buf_put_u64(bytes, source->cluster);
    buf_put_u64(bytes, source->attempt);
    buf_put_u8(bytes, (uint8_t)source->answer);
    buf_put_u32(bytes, (uint32_t)source->by_id.count);
}

static int take_outgoing(struct command_machine *machine, struct fields *fields)
{
    const struct outgoing_merge *outgoing = &machine->outgoing;

    fields_take(fields, snapshot_merge_fields, machine);
    return fields_end(fields) &&
                   (outgoing->phase == MERGE_NONE) == (outgoing->cluster == 0)
               ? 0
               : ERR_MALFORMED;
}

static int take_source(struct command_machine *machine, struct fields *fields)
{
    uint64_t cluster = take_u64(fields);
    uint64_t attempt = take_u64(fields);
    uint8_t answer = take_u8(fields);
    uint32_t count = take_u32(fields);
    struct merge_source *source;
    int rv;

    if (!fields_end(fields) || cluster == 0 || answer > SOURCE_REFUSED ||
        (count > 0 && answer != SOURCE_OPEN) ||
        merge_sources_find(&machine->sources, cluster) != NULL ||
        machine->sources.count == MERGE_SOURCES_MAX) {
        return ERR_MALFORMED;
    }
    rv = merge_sources_add(&machine->sources, cluster, attempt, &source);
    if (rv == 0) {
        source->answer = (enum merge_answer)answer;
        source->expected = count;
    }
    return rv;
}

static int take_sandbox(struct command_machine *machine, struct fields *fields)
{
    struct merge_sources *sources = &machine->sources;
    struct merge_source *source =
        sources->count == 0 ? NULL : sources->items[sources->count - 1];
    struct merge_sandbox values = {
        .copy = {.how = COPY_TAKE, .kind = COPY_MOVES}};
    struct copy *copy = &values.copy;

    fields_take(fields, snapshot_source_sandbox_fields, &values);
    if (!fields_end(fields) || source == NULL ||
        source->by_id.count == source->expected ||
        copy->number > machine->registry.copy_number_last ||
        !registry_replicas_are_valid(copy->replicas, copy->replica_count) ||
        merge_source_sandbox(source, copy->id) != NULL) {
        return ERR_MALFORMED;
    }
    return merge_sources_receive(sources, source, &values);
}

int merges_take_record(struct command_machine *machine,
                       enum snapshot_record kind, struct fields *fields)
{
    if (kind == SNAPSHOT_MERGE) {
        return take_outgoing(machine, fields);
    }
    return kind == SNAPSHOT_SOURCE ? take_source(machine, fields)
                                   : take_sandbox(machine, fields);
}

bool merge_sources_are_whole(const struct merge_sources *sources)
{
    for (uint32_t i = 0; i < sources->count; i++) {
        if (sources->items[i]->by_id.count != sources->items[i]->expected) {
            return false;
        }
    }
    return true;
}
