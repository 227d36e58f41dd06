/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "store/postgres/internal.h"

enum { ROWS_MAX = 65536 };

struct cached {
    struct list link;
    struct pg_row row;
    struct bytes id; /* after this structure */
};

static void forget(struct pg_store *store, struct cached *cached)
{
    (void)map_remove(&store->rows, cached->id);
    list_remove(&cached->link);
    mem_free(cached);
}

void pg_cache_open(struct pg_store *store, uint64_t seed)
{
    map_init(&store->rows, ROWS_MAX, seed);
    list_init(&store->aging);
}

void pg_cache_close(struct pg_store *store)
{
    struct list *first;

    while ((first = list_take_first(&store->aging)) != NULL) {
        mem_free(LIST_ENTRY(first, struct cached, link));
    }
    map_close(&store->rows);
}

struct pg_row pg_cache_get(const struct pg_store *store, struct bytes id)
{
    const struct cached *cached = map_get(&store->rows, id);
    const struct pg_row none = {.revision = 0};

    return cached == NULL ? none : cached->row;
}

static struct cached *add(struct pg_store *store, struct bytes id)
{
    struct cached *cached = mem_alloc(sizeof(*cached) + id.size);
    uint8_t *room;

    if (cached == NULL) {
        return NULL;
    }
    if (store->rows.count == ROWS_MAX) {
        forget(store, LIST_ENTRY(store->aging.next, struct cached, link));
    }
    room = (uint8_t *)(cached + 1);
    cached->id = bytes_copy_to(&room, id);
    list_init(&cached->link);
    if (map_put(&store->rows, cached->id, cached) != 0) {
        mem_free(cached);
        return NULL;
    }
    return cached;
}

void pg_cache_put(struct pg_store *store, struct bytes id,
                  const struct pg_row *row)
{
    struct cached *cached = map_get(&store->rows, id);

    cached = cached != NULL ? cached : add(store, id);
    if (cached != NULL) {
        cached->row = *row;
        list_remove(&cached->link);
        list_append(&store->aging, &cached->link);
    }
}
