/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/guests.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"

struct guest *guests_find(const struct guests *guests, uint64_t cluster)
{
    for (uint32_t i = 0; i < guests->count; i++) {
        if (guests->items[i]->cluster == cluster) {
            return guests->items[i];
        }
    }
    return NULL;
}

static void remove_at(struct guests *guests, uint32_t position)
{
    struct guest *guest = guests->items[position];

    ensure(list_is_empty(&guest->sandboxes));
    guests->count--;
    for (uint32_t i = position; i < guests->count; i++) {
        guests->items[i] = guests->items[i + 1];
    }
    map_close(&guest->by_id);
    mem_free(guest);
}

static int make_room(struct guests *guests)
{
    for (uint32_t i = 0; guests->count == GUESTS_MAX && i < GUESTS_MAX; i++) {
        if (guests->items[i]->answer == GUEST_REFUSED) {
            remove_at(guests, i);
        }
    }
    return guests->count < GUESTS_MAX ? 0 : ERR_LIMIT;
}

void guests_forget_oldest(struct guests *guests)
{
    uint32_t i = 0;

    while (i < guests->count && guests->items[i]->answer != GUEST_ADMITTED) {
        i++;
    }
    ensure(i < guests->count);
    remove_at(guests, i);
}

int guests_add(struct guests *guests, uint64_t cluster, uint64_t attempt,
               struct guest **ret_guest)
{
    struct guest *guest;
    int rv = make_room(guests);

    ensure(guests_find(guests, cluster) == NULL);
    if (rv != 0) {
        return rv;
    }
    guest = mem_alloc(sizeof(*guest));
    if (guest == NULL) {
        return ERR_NOMEM;
    }
    guest->cluster = cluster;
    guest->attempt = attempt;
    list_init(&guest->sandboxes);
    /* Both numbers come from random ones. */
    map_init(&guest->by_id, GUESTS_SANDBOXES_MAX, cluster ^ attempt);
    guests->items[guests->count] = guest;
    guests->count++;
    *ret_guest = guest;
    return 0;
}

struct guest_sandbox *guest_sandbox(const struct guest *guest, struct bytes id)
{
    return map_get(&guest->by_id, id);
}

static struct bytes copy_behind(uint8_t **next, struct bytes bytes)
{
    struct bytes copy = bytes_of(*next, bytes.size);

    if (bytes.size > 0) {
        memcpy(*next, bytes.data, bytes.size);
        *next += bytes.size;
    }
    return copy;
}

static uint64_t size_of(const struct guest_sandbox *sandbox)
{
    return sandbox->spec.size + sandbox->options.size;
}

int guests_bring(struct guests *guests, struct guest *guest,
                 const struct guest_sandbox *values)
{
    const struct copy *copy = &values->copy;
    struct guest_sandbox *sandbox;
    uint8_t *next;
    int rv;

    ensure(guest_sandbox(guest, copy->id) == NULL);
    if (guests->sandbox_count >= GUESTS_SANDBOXES_MAX ||
        size_of(values) > GUESTS_SIZE_MAX - guests->size) {
        return ERR_LIMIT;
    }
    sandbox = mem_alloc(sizeof(*sandbox) + copy->id.size + copy->about.size +
                        values->spec.size + values->options.size);
    if (sandbox == NULL) {
        return ERR_NOMEM;
    }
    *sandbox = *values;
    next = (uint8_t *)(sandbox + 1);
    sandbox->copy.id = copy_behind(&next, copy->id);
    sandbox->copy.about = copy_behind(&next, copy->about);
    sandbox->spec = copy_behind(&next, values->spec);
    sandbox->options = copy_behind(&next, values->options);
    rv = map_put(&guest->by_id, sandbox->copy.id, sandbox);
    if (rv != 0) {
        mem_free(sandbox);
        return rv;
    }
    list_append(&guest->sandboxes, &sandbox->link);
    guests->sandbox_count++;
    guests->size += size_of(sandbox);
    return 0;
}

void guests_take(struct guests *guests, struct guest *guest,
                 struct guest_sandbox *sandbox)
{
    ensure(map_remove(&guest->by_id, sandbox->copy.id) == sandbox);
    list_remove(&sandbox->link);
    guests->sandbox_count--;
    guests->size -= size_of(sandbox);
}

void guests_close(struct guests *guests)
{
    while (guests->count > 0) {
        struct guest *guest = guests->items[guests->count - 1];
        struct list *first;

        while ((first = list_take_first(&guest->sandboxes)) != NULL) {
            mem_free(LIST_ENTRY(first, struct guest_sandbox, link));
        }
        remove_at(guests, guests->count - 1);
    }
    guests->sandbox_count = 0;
    guests->size = 0;
}

void guests_check(const struct guests *guests)
{
    uint64_t size = 0;
    uint32_t count = 0;

    ensure(guests->count <= GUESTS_MAX);
    for (uint32_t i = 0; i < guests->count; i++) {
        const struct guest *guest = guests->items[i];
        uint32_t own = 0;

        ensure(guests_find(guests, guest->cluster) == guest);
        LIST_FOREACH (link, &guest->sandboxes) {
            size += size_of(LIST_ENTRY(link, struct guest_sandbox, link));
            own++;
        }
        ensure(own == guest->by_id.count);
        ensure(own == 0 || guest->answer == GUEST_OPEN);
        count += own;
    }
    ensure(count == guests->sandbox_count);
    ensure(size == guests->size);
}
