/* SPDX-License-Identifier: Apache-2.0
 *   key:64 owner:64 former_owner:64 generation:64 system:64 timeline:32
 *   is_synchronous:8 beat:64 is_suspect:8 is_adopting:8 target:8 */
#include "command/database_extra.h"

void database_extra_put(const struct command_machine *machine,
                        struct buf *bytes, const void *item)
{
    const struct database *database = &machine->database;

    (void)item;
    if (database->key == 0) {
        return;
    }
    buf_put_u64(bytes, database->key);
    buf_put_u64(bytes, database->owner);
    buf_put_u64(bytes, database->former_owner);
    buf_put_u64(bytes, database->generation);
    buf_put_u64(bytes, database->server.system);
    buf_put_u32(bytes, database->server.timeline);
    buf_put_u8(bytes, database->server.is_synchronous);
    buf_put_u64(bytes, database->beat);
    buf_put_u8(bytes, database->is_suspect);
    buf_put_u8(bytes, database->is_adopting);
    buf_put_u8(bytes, (uint8_t)database->target);
}

int database_extra_take(struct command_machine *machine, struct fields *fields,
                        void *item)
{
    struct database database = {.key = take_u64(fields)};
    uint8_t target;

    (void)item;
    database.owner = take_u64(fields);
    database.former_owner = take_u64(fields);
    database.generation = take_u64(fields);
    database.server.system = take_u64(fields);
    database.server.timeline = take_u32(fields);
    database.server.is_synchronous = take_u8(fields) != 0;
    database.beat = take_u64(fields);
    database.is_suspect = take_u8(fields) != 0;
    database.is_adopting = take_u8(fields) != 0;
    target = take_u8(fields);
    if (database.key == 0 || target > STORE_POSTGRES) {
        return ERR_MALFORMED;
    }
    database.target = (enum state_store)target;
    machine->database = database;
    return 0;
}
