/* SPDX-License-Identifier: Apache-2.0 */
#include "command/merges_record.h"

void merges_put_outgoing(struct buf *bytes,
                         const struct command_machine *machine)
{
    const struct outgoing_merge *outgoing = &machine->outgoing;

    buf_put_u8(bytes, (uint8_t)outgoing->phase);
    buf_put_u64(bytes, outgoing->cluster);
    buf_put_u64(bytes, outgoing->attempt);
    buf_put_u8(bytes, outgoing->has_grown ? 1 : 0);
    buf_put_u64(bytes, outgoing->agreed);
    buf_put_u32(bytes, machine->awaited_members);
    buf_put_u8(bytes, machine->is_bootstrapped ? 1 : 0);
}

void merges_put_source(struct buf *bytes, const struct merge_source *source)
{
    buf_put_u64(bytes, source->cluster);
    buf_put_u64(bytes, source->attempt);
    buf_put_u8(bytes, (uint8_t)source->answer);
    buf_put_u32(bytes, (uint32_t)source->by_id.count);
}

void merges_put_sandbox(struct buf *bytes, const struct merge_sandbox *sandbox)
{
    const struct copy *copy = &sandbox->copy;

    buf_put_u64(bytes, copy->number);
    buf_put_u64(bytes, copy->epoch);
    buf_put_u64(bytes, copy->time_s);
    buf_put_u64(bytes, copy->size);
    buf_put_block(bytes, copy->id);
    buf_put_block(bytes, copy->about);
    buf_put_block(bytes, sandbox->spec);
    buf_put_block(bytes, sandbox->options);
    buf_put_u32(bytes, sandbox->need.cpu);
    buf_put_u32(bytes, sandbox->need.memory);
    buf_put_u8(bytes, sandbox->priority);
    buf_put_u8(bytes, sandbox->has_run ? 1 : 0);
    buf_put_u8(bytes, copy->replica_count);
    for (size_t i = 0; i < copy->replica_count; i++) {
        buf_put_u64(bytes, copy->replicas[i]);
    }
}

/* Returns the errors of a record that breaks a limit as those of its bytes. */
static int blame_bytes(int rv)
{
    return rv == ERR_LIMIT ? ERR_MALFORMED : rv;
}

static int take_outgoing(struct command_machine *machine, struct fields *fields)
{
    struct outgoing_merge outgoing = {.phase =
                                          (enum merge_phase)take_u8(fields)};

    outgoing.cluster = take_u64(fields);
    outgoing.attempt = take_u64(fields);
    outgoing.has_grown = take_u8(fields) != 0;
    outgoing.agreed = take_u64(fields);
    machine->awaited_members = take_u32(fields);
    machine->is_bootstrapped = take_u8(fields) != 0;
    if (!fields_end(fields) || outgoing.phase > MERGE_WAITING ||
        (outgoing.phase == MERGE_NONE) != (outgoing.cluster == 0) ||
        machine->awaited_members > MERGE_SANDBOXES_MAX) {
        return ERR_MALFORMED;
    }
    machine->outgoing = outgoing;
    return 0;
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
    return blame_bytes(rv);
}

static int take_sandbox(struct command_machine *machine, struct fields *fields)
{
    struct merge_sources *sources = &machine->sources;
    struct merge_source *source =
        sources->count == 0 ? NULL : sources->items[sources->count - 1];
    struct merge_sandbox values = {.copy = {.number = take_u64(fields),
                                            .how = COPY_TAKE,
                                            .kind = COPY_MOVES}};
    struct copy *copy = &values.copy;

    copy->epoch = take_u64(fields);
    copy->time_s = take_u64(fields);
    copy->size = take_u64(fields);
    copy->id = take_block(fields, 1, REGISTRY_ID_SIZE_MAX);
    copy->about = take_block(fields, 0, REGISTRY_COPY_ABOUT_SIZE_MAX);
    values.spec = take_block(fields, 0, REGISTRY_SPEC_SIZE_MAX);
    values.options = take_block(fields, 0, REGISTRY_OPTIONS_SIZE_MAX);
    values.need.cpu = take_u32(fields);
    values.need.memory = take_u32(fields);
    values.priority = take_u8(fields);
    values.has_run = take_u8(fields) != 0;
    copy->replica_count = take_u8(fields);
    if (copy->replica_count > REGISTRY_REPLICAS_MAX) {
        return ERR_MALFORMED;
    }
    for (size_t i = 0; i < copy->replica_count; i++) {
        copy->replicas[i] = take_u64(fields);
    }
    if (!fields_end(fields) || source == NULL ||
        source->by_id.count == source->expected || copy->number == 0 ||
        copy->number > machine->registry.copy_number_last ||
        copy->size > REGISTRY_COPY_SIZE_MAX ||
        values.priority > REGISTRY_PRIORITY_MAX ||
        !registry_replicas_are_valid(copy->replicas, copy->replica_count) ||
        merge_source_sandbox(source, copy->id) != NULL) {
        return ERR_MALFORMED;
    }
    return blame_bytes(merge_sources_receive(sources, source, &values));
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
