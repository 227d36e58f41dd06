/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/freed_names.h"

#include "base/ensure.h"
#include "base/mem.h"

static struct freed_name *row_at(const struct freed_names *freed,
                                 uint32_t place)
{
    ensure(place < freed->count);
    return &freed->rows[(freed->next + FREED_NAMES_MAX - 1 - place) %
                        FREED_NAMES_MAX];
}

static void free_name(struct freed_name *row)
{
    mem_free((void *)(uintptr_t)row->name.data);
    row->name = bytes_of(NULL, 0);
}

void freed_names_clear(struct freed_names *freed)
{
    while (freed->count > 0) {
        free_name(row_at(freed, freed->count - 1));
        freed->count--;
    }
    freed->since = 0;
}

void freed_names_close(struct freed_names *freed)
{
    freed_names_clear(freed);
    mem_free(freed->rows);
    freed->rows = NULL;
}

void freed_names_reach(struct freed_names *freed, uint64_t index)
{
    if (freed->since == 0) {
        freed->since = index;
    }
}

static void begin_after(struct freed_names *freed, uint64_t index)
{
    freed_names_clear(freed);
    freed->since = index;
}

static void drop_oldest(struct freed_names *freed)
{
    struct freed_name *oldest = row_at(freed, freed->count - 1);

    freed->since = oldest->index;
    free_name(oldest);
    freed->count--;
}

void freed_names_add(struct freed_names *freed, uint64_t index, uint64_t epoch,
                     struct bytes name)
{
    void *copy = mem_copy(name.data, name.size);

    freed_names_reach(freed, index);
    if (freed->rows == NULL) {
        freed->rows = mem_alloc_array(FREED_NAMES_MAX, sizeof(*freed->rows));
    }
    if (copy == NULL || freed->rows == NULL) {
        mem_free(copy);
        begin_after(freed, index);
        return;
    }
    if (freed->count == FREED_NAMES_MAX) {
        drop_oldest(freed);
    }
    freed->rows[freed->next] = (struct freed_name){
        .index = index, .epoch = epoch, .name = bytes_of(copy, name.size)};
    freed->next = (freed->next + 1) % FREED_NAMES_MAX;
    freed->count++;
}

bool freed_names_after(const struct freed_names *freed, uint64_t index,
                       uint32_t *ret_count)
{
    uint32_t count = 0;
    size_t size = 0;

    if (freed->since == 0 || index < freed->since) {
        return false;
    }
    while (count < freed->count && row_at(freed, count)->index > index) {
        size += row_at(freed, count)->name.size;
        count++;
    }
    *ret_count = count;
    return size <= FREED_NAMES_SIZE_MAX;
}

const struct freed_name *freed_names_at(const struct freed_names *freed,
                                        uint32_t place)
{
    return row_at(freed, place);
}
