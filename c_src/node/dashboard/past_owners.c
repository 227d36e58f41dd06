/* SPDX-License-Identifier: Apache-2.0 */
#include "node/dashboard/past_owners.h"

#include "base/err.h"
#include "base/mem.h"

enum { RECORDS_OF_BUCKET = 4 };

struct worker_name {
    size_t references;
    size_t size;
    uint8_t data[] __attribute__((counted_by(size)));
};

struct past_owners_record {
    uint64_t hash;
    uint64_t epoch;
    uint64_t ended_ms;
    struct worker_name *worker;
    uint32_t step; /* back to the previous record of its bucket; 0: none */
    uint8_t cause;
    struct heat_percents hot_load;
};

int past_owners_init(struct past_owners *owners, size_t capacity, uint64_t seed)
{
    *owners = (struct past_owners){
        .ring = mem_alloc_array(capacity, sizeof(*owners->ring)),
        .buckets =
            mem_alloc_array(capacity / RECORDS_OF_BUCKET, sizeof(uint64_t)),
        .capacity = capacity};
    map_init(&owners->names, capacity + 1, seed);
    if (owners->ring == NULL || owners->buckets == NULL) {
        past_owners_close(owners);
        return ERR_NOMEM;
    }
    return 0;
}

void past_owners_close(struct past_owners *owners)
{
    size_t position = 0;
    void *name;

    while ((name = map_next(&owners->names, &position)) != NULL) {
        mem_free(name);
    }
    map_close(&owners->names);
    mem_free(owners->ring);
    mem_free(owners->buckets);
    *owners = (struct past_owners){.capacity = 0};
}

/* NULL: no memory. */
static struct worker_name *hold_name(struct past_owners *owners,
                                     struct bytes text)
{
    struct worker_name *name = map_get(&owners->names, text);

    if (name == NULL) {
        name = mem_alloc(sizeof(*name) + text.size);
        if (name == NULL) {
            return NULL;
        }
        name->size = text.size;
        memcpy(name->data, text.data, text.size);
        if (map_put(&owners->names, bytes_of(name->data, name->size), name) !=
            0) {
            mem_free(name);
            return NULL;
        }
    }
    name->references++;
    return name;
}

static void release_name(struct past_owners *owners, struct worker_name *name)
{
    if (--name->references == 0) {
        mem_free(map_remove(&owners->names, bytes_of(name->data, name->size)));
    }
}

static uint64_t *bucket_of(const struct past_owners *owners, uint64_t hash)
{
    return &owners->buckets[hash % (owners->capacity / RECORDS_OF_BUCKET)];
}

static bool is_kept(const struct past_owners *owners, uint64_t number)
{
    return number != 0 && owners->count - number < owners->capacity;
}

static void note_missing(struct past_owners *owners, uint64_t ended_ms)
{
    if (ended_ms > owners->since_ms) {
        owners->since_ms = ended_ms;
    }
}

void past_owners_add(struct past_owners *owners, struct bytes id,
                     const struct ownership *ownership)
{
    struct worker_name *worker =
        owners->capacity == 0 ? NULL : hold_name(owners, ownership->worker);
    struct past_owners_record *record;
    uint64_t *bucket;
    uint64_t hash;

    if (worker == NULL) {
        note_missing(owners, ownership->ended_ms);
        return;
    }
    record = &owners->ring[++owners->count % owners->capacity];
    if (record->worker != NULL) {
        note_missing(owners, record->ended_ms);
        release_name(owners, record->worker);
    }
    hash = map_hash(owners->names.seed, id);
    bucket = bucket_of(owners, hash);
    *record = (struct past_owners_record){
        .hash = hash,
        .epoch = ownership->epoch,
        .ended_ms = ownership->ended_ms,
        .worker = worker,
        .step =
            is_kept(owners, *bucket) ? (uint32_t)(owners->count - *bucket) : 0,
        .cause = ownership->cause,
        .hot_load = ownership->hot_load};
    *bucket = owners->count;
}

size_t past_owners_find(const struct past_owners *owners, struct bytes id,
                        struct ownership *ret_found, size_t count_max)
{
    uint64_t hash = map_hash(owners->names.seed, id);
    uint64_t number = owners->capacity == 0 ? 0 : *bucket_of(owners, hash);
    size_t count = 0;

    while (count < count_max && is_kept(owners, number)) {
        const struct past_owners_record *record =
            &owners->ring[number % owners->capacity];

        if (record->hash == hash) {
            ret_found[count++] = (struct ownership){
                .worker = bytes_of(record->worker->data, record->worker->size),
                .epoch = record->epoch,
                .ended_ms = record->ended_ms,
                .cause = record->cause,
                .hot_load = record->hot_load};
        }
        number = record->step == 0 ? 0 : number - record->step;
    }
    return count;
}
