/* SPDX-License-Identifier: Apache-2.0 */
#include "command/guests_record.h"

void going_put(struct buf *bytes, const struct command_machine *machine)
{
    const struct going *going = &machine->going;

    buf_put_u8(bytes, (uint8_t)going->phase);
    buf_put_u64(bytes, going->cluster);
    buf_put_u64(bytes, going->attempt);
    buf_put_u8(bytes, going->has_grown ? 1 : 0);
    buf_put_u64(bytes, going->agreed);
    buf_put_u32(bytes, machine->awaited_members);
    buf_put_u8(bytes, machine->is_founded ? 1 : 0);
}

void guest_put(struct buf *bytes, const struct guest *guest)
{
    buf_put_u64(bytes, guest->cluster);
    buf_put_u64(bytes, guest->attempt);
    buf_put_u8(bytes, (uint8_t)guest->answer);
    buf_put_u32(bytes, (uint32_t)guest->by_id.count);
}

void guest_put_sandbox(struct buf *bytes, const struct guest_sandbox *sandbox)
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

static int take_going(struct command_machine *machine, struct fields *fields)
{
    struct going going = {.phase = (enum going_phase)take_u8(fields)};

    going.cluster = take_u64(fields);
    going.attempt = take_u64(fields);
    going.has_grown = take_u8(fields) != 0;
    going.agreed = take_u64(fields);
    machine->awaited_members = take_u32(fields);
    machine->is_founded = take_u8(fields) != 0;
    if (!fields_end(fields) || going.phase > GOING_WAITS ||
        (going.phase == GOING_NOT) != (going.cluster == 0) ||
        machine->awaited_members > GUESTS_SANDBOXES_MAX) {
        return ERR_MALFORMED;
    }
    machine->going = going;
    return 0;
}

static int take_guest(struct command_machine *machine, struct fields *fields)
{
    uint64_t cluster = take_u64(fields);
    uint64_t attempt = take_u64(fields);
    uint8_t answer = take_u8(fields);
    uint32_t count = take_u32(fields);
    struct guest *guest;
    int rv;

    if (!fields_end(fields) || cluster == 0 || answer > GUEST_REFUSED ||
        (count > 0 && answer != GUEST_OPEN) ||
        guests_find(&machine->guests, cluster) != NULL ||
        machine->guests.count == GUESTS_MAX) {
        return ERR_MALFORMED;
    }
    rv = guests_add(&machine->guests, cluster, attempt, &guest);
    if (rv == 0) {
        guest->answer = (enum guest_answer)answer;
        guest->expected = count;
    }
    return blame_bytes(rv);
}

static int take_sandbox(struct command_machine *machine, struct fields *fields)
{
    struct guests *guests = &machine->guests;
    struct guest *guest =
        guests->count == 0 ? NULL : guests->items[guests->count - 1];
    struct guest_sandbox values = {.copy = {.number = take_u64(fields),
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
    if (!fields_end(fields) || guest == NULL ||
        guest->by_id.count == guest->expected || copy->number == 0 ||
        copy->number > machine->registry.copy_number_last ||
        copy->size > REGISTRY_COPY_SIZE_MAX ||
        values.priority > REGISTRY_PRIORITY_MAX ||
        !registry_replicas_are_valid(copy->replicas, copy->replica_count) ||
        guest_sandbox(guest, copy->id) != NULL) {
        return ERR_MALFORMED;
    }
    return blame_bytes(guests_bring(guests, guest, &values));
}

int guests_take_record(struct command_machine *machine,
                       enum snapshot_record kind, struct fields *fields)
{
    if (kind == SNAPSHOT_GOING) {
        return take_going(machine, fields);
    }
    return kind == SNAPSHOT_GUEST ? take_guest(machine, fields)
                                  : take_sandbox(machine, fields);
}

bool guests_are_whole(const struct guests *guests)
{
    for (uint32_t i = 0; i < guests->count; i++) {
        if (guests->items[i]->by_id.count != guests->items[i]->expected) {
            return false;
        }
    }
    return true;
}
