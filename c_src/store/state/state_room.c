/* SPDX-License-Identifier: Apache-2.0
 * How the table and the large values share the size limit of the state store.
 * The values get more room when the places that are free after a commit are
 * few; what they have got is no longer there for the table. */
#include "base/err.h"
#include "store/clock.h"
#include "store/state/state_places.h"
#include "store/state/state_writer.h"

enum {
    STEP_PAGES_MIN = 8192,             /* 32 MiB */
    TABLE_SIZE_MIN = 16 * 1024 * 1024, /* bytes */
    TABLE_ROOM_MIN =
        128 * 1024 * 1024,            /* bytes that the table can still grow */
    DISK_ROOM_MIN = 64 * 1024 * 1024, /* bytes left on the disk */
    AGAIN_MS = 1000,
};

int state_writer_share(struct state_writer *writer, uint64_t values_size)
{
    uint64_t left =
        values_size < writer->size_max ? writer->size_max - values_size : 0;

    left = left < TABLE_SIZE_MIN ? TABLE_SIZE_MIN : left;
    return state_env_limit(
        &writer->env, (size_t)(left / STATE_VALUES_PAGE * STATE_VALUES_PAGE));
}

void state_writer_map(struct state_writer *writer)
{
    int rv = state_values_begin_map(&writer->values);

    if (rv == 0 && writer->env.has_places) {
        rv = state_places_mark(&writer->env);
    }
    /* Without it large values go into the table. */
    writer->is_mapped = rv == 0;
    if (writer->is_mapped) {
        state_values_regain(&writer->values);
    }
}

/* Returns whether the limit and the disk allow so many more pages. */
static bool may_enlarge(struct state_writer *writer, size_t pages)
{
    uint64_t added = (uint64_t)pages * STATE_VALUES_PAGE;
    uint64_t used = state_writer_used_size(writer);

    return used != UINT64_MAX &&
           used + state_values_size(&writer->values) + added + TABLE_ROOM_MIN <=
               writer->size_max &&
           !state_env_is_disk_below(&writer->env, added + DISK_ROOM_MIN);
}

static int enlarge(struct state_writer *writer, size_t needed)
{
    const struct state_values *values = &writer->values;
    size_t step = values->space.size / 8;

    step = step < STEP_PAGES_MIN ? STEP_PAGES_MIN : step;
    step = step < needed ? needed : step;
    step = step < values->missed ? values->missed : step;
    step += STATE_RESERVE_PAGES;
    if (!may_enlarge(writer, step)) {
        return ERR_NO_SPACE;
    }
    if (state_writer_share(writer, state_values_size(values) +
                                       (uint64_t)step * STATE_VALUES_PAGE) !=
        0) {
        return ERR_IO;
    }
    return state_values_grow(&writer->values, step);
}

static int find_room(struct state_writer *writer, size_t needed)
{
    const struct state_values *values = &writer->values;
    int rv = state_writer_settle(writer);

    if (rv == 0 && !writer->env.has_places) {
        rv = state_env_begin_places(&writer->env);
    }
    if (rv == 0 && !writer->is_mapped && state_env_is_quiet(&writer->env)) {
        state_writer_map(writer);
    }
    if (rv != 0 || !writer->is_mapped) {
        return ERR_BUSY;
    }
    return values->missed == 0 &&
                   values->space.free_count >= needed + values->space.size / 4
               ? 0
               : enlarge(writer, needed);
}

void state_writer_make_room(struct state_writer *writer,
                            struct state_item **batch, size_t count)
{
    const struct state_values *values = &writer->values;
    size_t needed = 0;

    for (size_t i = 0; i < count; i++) {
        if (state_item_may_place(batch[i])) {
            needed += state_values_pages(batch[i]->request.value.size);
        }
    }
    if (needed == 0 || writer->failure != 0 || writer->is_slow ||
        (writer->is_mapped && writer->env.has_places && values->missed == 0 &&
         values->space.free_count >= needed) ||
        clock_now_ms() < writer->room_ms) {
        return;
    }
    if (find_room(writer, needed) != 0) {
        writer->room_ms = clock_now_ms() + AGAIN_MS;
    }
}
