/* SPDX-License-Identifier: Apache-2.0
 *   phase:8 since:64 run:64 restored_name restored_ms:64 first_ms:64
 *   ancestor_count:8 ancestor:64...
 *   for backups, then for drills:
 *     time_ms:64 duration_ms:64 sandboxes:64 size:64 name failed_ms:64 */
#include "command/backups_extra.h"

void backups_extra_put(const struct command_machine *machine, struct buf *bytes,
                       const void *item)
{
    const struct backups *backups = &machine->backups;

    (void)item;
    if (backups->since == 0 && backups->first_ms == 0) {
        return;
    }
    buf_put_u8(bytes, (uint8_t)backups->phase);
    buf_put_u64(bytes, backups->since);
    buf_put_u64(bytes, backups->run);
    buf_put_block(bytes, bytes_of_string(backups->restored_name));
    buf_put_u64(bytes, backups->restored_ms);
    buf_put_u64(bytes, backups->first_ms);
    buf_put_u8(bytes, backups->ancestor_count);
    for (uint8_t i = 0; i < backups->ancestor_count; i++) {
        buf_put_u64(bytes, backups->ancestors[i]);
    }
    for (int job = 0; job < BACKUPS_JOBS; job++) {
        const struct backups_result *last = &backups->last[job];

        buf_put_u64(bytes, last->time_ms);
        buf_put_u64(bytes, last->duration_ms);
        buf_put_u64(bytes, last->sandboxes);
        buf_put_u64(bytes, last->size);
        buf_put_block(bytes, bytes_of_string(last->name));
        buf_put_u64(bytes, last->failed_ms);
    }
}

static void take_name(struct fields *fields,
                      char name[BACKUPS_NAME_SIZE_MAX + 1])
{
    struct bytes text = take_block(fields, 0, BACKUPS_NAME_SIZE_MAX);

    if (fields->rv == 0 && text.size > 0) {
        memcpy(name, text.data, text.size);
    }
}

int backups_extra_take(struct command_machine *machine, struct fields *fields,
                       void *item)
{
    uint8_t phase = take_u8(fields);
    struct backups backups = {.phase = (enum backups_phase)phase};

    (void)item;
    backups.since = take_u64(fields);
    backups.run = take_u64(fields);
    take_name(fields, backups.restored_name);
    backups.restored_ms = take_u64(fields);
    backups.first_ms = take_u64(fields);
    backups.ancestor_count = take_u8(fields);
    if (phase > BACKUPS_RESTORING ||
        backups.ancestor_count > BACKUPS_ANCESTORS_MAX ||
        (backups.since == 0 && backups.first_ms == 0)) {
        return ERR_MALFORMED;
    }
    for (uint8_t i = 0; i < backups.ancestor_count; i++) {
        backups.ancestors[i] = take_u64(fields);
    }
    for (int job = 0; job < BACKUPS_JOBS; job++) {
        struct backups_result *last = &backups.last[job];

        last->time_ms = take_u64(fields);
        last->duration_ms = take_u64(fields);
        last->sandboxes = take_u64(fields);
        last->size = take_u64(fields);
        take_name(fields, last->name);
        last->failed_ms = take_u64(fields);
    }
    machine->backups = backups;
    return 0;
}

/* count:8, and for each repository id:64 place:64 name location */
void repositories_extra_put(const struct command_machine *machine,
                            struct buf *bytes, const void *item)
{
    const struct backups_repositories *used = &machine->repositories;

    (void)item;
    if (used->count > 0) {
        buf_put_u8(bytes, used->count);
    }
    for (uint8_t i = 0; i < used->count; i++) {
        buf_put_u64(bytes, used->entries[i].id);
        buf_put_u64(bytes, used->entries[i].place);
        buf_put_block(bytes, bytes_of_string(used->entries[i].name));
        buf_put_block(bytes, bytes_of_string(used->entries[i].location));
    }
}

int repositories_extra_take(struct command_machine *machine,
                            struct fields *fields, void *item)
{
    uint8_t count = take_u8(fields);

    (void)item;
    if (count == 0 || count > BACKUPS_REPOSITORIES_MAX) {
        return ERR_MALFORMED;
    }
    for (uint8_t i = 0; i < count; i++) {
        struct backups_repository entry = {.id = take_u64(fields)};
        struct bytes location;

        entry.place = take_u64(fields);
        take_name(fields, entry.name);
        location = take_block(fields, 0, BACKUPS_LOCATION_SIZE_MAX);
        if (fields->rv == 0 && location.size > 0) {
            memcpy(entry.location, location.data, location.size);
        }
        machine->repositories.entries[i] = entry;
    }
    machine->repositories.count = count;
    return 0;
}
