/* SPDX-License-Identifier: Apache-2.0 */
#include "command/restore_home.h"

#include "registry/homes.h"

void take_home(struct fields *fields, uint64_t birth, uint64_t last_epoch,
               struct restored_home *ret_home)
{
    struct restored_home home = {.number = take_u64(fields)};

    home.next_count = take_u8(fields);
    if (home.next_count > REGISTRY_REPLICAS_MAX || home.number > last_epoch ||
        (home.number != 0 && home.number <= birth)) {
        fields->rv = ERR_MALFORMED;
        return;
    }
    if (home.next_count > 0) {
        home.next_number = take_u64(fields);
        for (uint8_t i = 0; i < home.next_count; i++) {
            home.next[i] = take_u64(fields);
        }
        if (home.next_number <= birth || home.next_number <= home.number ||
            home.next_number > last_epoch ||
            !registry_replicas_are_valid(home.next, home.next_count)) {
            fields->rv = ERR_MALFORMED;
            return;
        }
    }
    *ret_home = home;
}

int restore_next_home(struct registry *registry, struct bytes key,
                      const struct restored_home *home)
{
    return home->next_count == 0
               ? 0
               : registry_begin_move(registry, key, home->next_number,
                                     home->next, home->next_count);
}
