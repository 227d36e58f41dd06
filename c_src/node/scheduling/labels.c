/* SPDX-License-Identifier: Apache-2.0
 * The labels of the workers, as sets of rows. Workers can have very many
 * labels, so only keys that a sandbox uses are indexed. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/scheduling/worker_table.h"
#include "registry/custom.h"

enum { LABELS_MAX = 1000000 };

void labels_init(struct label_index *index, uint64_t seed)
{
    *index = (struct label_index){0};
    placement_places_init(&index->places, LABELS_MAX, seed);
}

void labels_close(struct label_index *index)
{
    size_t words = index->places.words;

    placement_places_close(&index->places);
    index->places.words = words;
    for (size_t i = 0; i < index->key_count; i++) {
        void *owned;

        memcpy(&owned, &index->keys[i].data, sizeof(owned));
        mem_free(owned);
    }
    index->key_count = 0;
    index->domain = 0;
}

/* Returns the 1-based number of a key, or 0 if it is not indexed. */
static size_t number_of(const struct label_index *index, struct bytes key)
{
    for (size_t i = 0; i < index->key_count; i++) {
        if (bytes_equal(index->keys[i], key)) {
            return i + 1;
        }
    }
    return 0;
}

/* The name of a label in `places`: the number of its key, then its value. */
struct label_name {
    uint8_t data[1 + REGISTRY_LABELS_SIZE_MAX];
};

static struct bytes put_name(struct label_name *name, size_t number,
                             struct bytes value)
{
    ensure(number <= UINT8_MAX);
    ensure(value.size <= REGISTRY_LABELS_SIZE_MAX);
    name->data[0] = (uint8_t)number;
    if (value.size > 0) {
        memcpy(name->data + 1, value.data, value.size);
    }
    return bytes_of(name->data, 1 + value.size);
}

static int add_key(struct worker_table *table, struct bytes key)
{
    struct label_index *index = &table->labels;
    void *copy = mem_copy(key.data, key.size);
    int rv = copy == NULL ? ERR_NOMEM : 0;

    if (rv != 0) {
        return rv;
    }
    index->keys[index->key_count++] = bytes_of(copy, key.size);
    for (size_t i = 0; rv == 0 && i < table->figures.count; i++) {
        struct label_name name;
        struct bytes value;

        if (registry_find_label(table->workers[i], key, &value)) {
            rv = placement_places_add(&index->places,
                                      put_name(&name, index->key_count, value),
                                      (uint32_t)i);
        }
    }
    return rv;
}

/* Gives each value of a key a number, as the failure domain of its workers. */
static void put_domains(struct worker_table *table, size_t number)
{
    struct placement_place *place;
    size_t position = 0;
    uint16_t domain = 0;

    for (size_t i = 0; i < table->figures.count; i++) {
        placement_workers_put_domain(&table->figures, i, 0);
    }
    while ((place = map_next(&table->labels.places.map, &position)) != NULL) {
        if (place->name.data[0] != number ||
            domain == PLACEMENT_DOMAINS_MAX - 1) {
            continue; /* those of too many domains are unknown */
        }
        domain++;
        for (size_t i = 0; i < place->member_count; i++) {
            placement_workers_put_domain(&table->figures,
                                         place->members[i].worker, domain);
        }
    }
    table->labels.domain = number;
}

static int prepare(struct worker_table *table, const struct demands *demands)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < demands->label_count; i++) {
        if (number_of(&table->labels, demands->labels[i].key) == 0) {
            rv = add_key(table, demands->labels[i].key);
        }
    }
    if (rv == 0 && demands->domain.size > 0) {
        if (number_of(&table->labels, demands->domain) == 0) {
            rv = add_key(table, demands->domain);
        }
        if (rv == 0 && table->labels.domain !=
                           number_of(&table->labels, demands->domain)) {
            put_domains(table, number_of(&table->labels, demands->domain));
        }
    }
    return rv;
}

int labels_prepare(struct worker_table *table, const struct demands *demands)
{
    int rv;

    if (table->labels.key_count + demands->label_count + 1 > LABEL_KEYS_MAX) {
        labels_close(&table->labels);
    }
    rv = prepare(table, demands);
    if (rv != 0) {
        labels_close(&table->labels); /* the sets of a key may lack workers */
    }
    return rv;
}

const uint64_t *labels_find(const struct worker_table *table,
                            const struct demands_label *label)
{
    size_t number = number_of(&table->labels, label->key);
    const struct placement_place *place;
    struct label_name name;

    ensure(number != 0);
    place = placement_places_find(&table->labels.places,
                                  put_name(&name, number, label->value));
    return place == NULL ? NULL : place->workers;
}
