/* SPDX-License-Identifier: Apache-2.0
 * Writes what the log knows about evicted sandboxes (registry/evicted.h) into
 * snapshots, and reads it back. Each record says which piece of that it
 * is. The totals are not stored, since they follow from the tallies. */
#include "command/evicted_record.h"

#include "command/snapshot_record.h"
#include "registry/kept_states.h"

enum piece {
    PIECE_HEAD = 1, /* with the holders, and `written` unless it is 0 */
    PIECE_SET,
    PIECE_BUCKETS, /* store:8, then runs of equal buckets: count:16 bucket */
    PIECE_TALLY,   /* its key, then bucket:16 count:32 where that isn't 0 */
    PIECE_REMOVAL,
    PIECE_LOSSES = 10, /* since version 6, like the next */
    PIECE_KEPT_STATE,
    PIECE_LOSS_DATES, /* since version 9: store:8, then bucket:16 lost_until:64
                         where that isn't 0 */
};

static const struct field head_fields[] = {
    FIELD_U64(evicted, marked),
    FIELD_U64(evicted, valid_from),
    FIELD_U64(evicted, doubted),
    FIELD_U64_IN(evicted, set_id_last, 0, INT64_MAX),
    {0},
};

static const struct field set_fields[] = {
    FIELD_U64(evicted_set, id),
    FIELD_U64(evicted_set, number),
    FIELD_U64(evicted_set, next_number),
    FIELD_U64(evicted_set, recovered),
    FIELD_LIST(evicted_set, replicas, count, 0, u64_item),
    FIELD_LIST(evicted_set, next, next_count, 0, u64_item),
    FIELD_U8_IN(evicted_set, wanted, 0, REPLICA_SET_SIZE_MAX),
    FIELD_BOOL(evicted_set, is_lost),
    {0},
};

static const struct field bucket_fields[] = {
    FIELD_U64(bucket, digest),
    FIELD_U64(bucket, changed),
    FIELD_U64(bucket, floor),
    FIELD_U8_IN(bucket, condition, 0, BUCKET_LOST),
    {0},
};

static_assert(3 + EVICTED_BUCKETS * (2 + 3 * 8 + 1) <= SNAPSHOT_RECORD_SIZE_MAX,
              "the buckets of a store fit into a record");

static const struct field key_fields[] = {
    FIELD_U8_IN(tally_key, store, 0, ENTRY_STORES - 1),
    FIELD_U8_IN(tally_key, kind, 0, TALLY_KINDS - 1),
    FIELD_BYTES(tally_key, name, 0, EVICTED_TALLY_NAME_SIZE_MAX),
    FIELD_U64(tally_key, number),
    {0},
};

static const struct field removal_fields[] = {
    FIELD_BYTES(removal, id, 1, REGISTRY_ID_SIZE_MAX),
    FIELD_U64(removal, epoch),
    FIELD_U8_IN(removal, store, 0, ENTRY_STORES - 1),
    {0},
};

static const struct field search_fields[] = {
    FIELD_U64(kept_search, member),
    FIELD_U64(kept_search, epoch),
    {0},
};

static const struct field losses_fields[] = {
    FIELD_U64(kept_states, accepted),
    FIELD_U64(kept_states, cleared),
    FIELD_LIST(kept_states, searches, search_count, 0, search_fields),
    FIELD_RAW(kept_states, losses),
    {0},
};

static const struct field kept_fields[] = {
    FIELD_BYTES(kept_state, id, 1, REGISTRY_ID_SIZE_MAX),
    FIELD_U64_IN(kept_state, epoch, 1, UINT64_MAX),
    FIELD_U64(kept_state, seq),
    FIELD_LIST(kept_state, replicas, count, 1, u64_item),
    {0},
};

static size_t begin(struct buf *out, enum piece piece,
                    const struct field *fields, const void *record)
{
    size_t start = block_begin(out);

    buf_put_u8(out, SNAPSHOT_EVICTED);
    buf_put_u8(out, (uint8_t)piece);
    if (fields != NULL) {
        fields_put(out, fields, record);
    }
    return start;
}

static bool is_same(const struct bucket *a, const struct bucket *b)
{
    return a->digest == b->digest && a->changed == b->changed &&
           a->floor == b->floor && a->condition == b->condition;
}

static void put_buckets(struct buf *out, const struct evicted *evicted,
                        enum entry_store store)
{
    const struct bucket *all = evicted->buckets[store];
    size_t start = begin(out, PIECE_BUCKETS, NULL, NULL);
    uint32_t first = 0;

    buf_put_u8(out, (uint8_t)store);
    for (uint32_t i = 1; i <= EVICTED_BUCKETS; i++) {
        if (i == EVICTED_BUCKETS || !is_same(&all[first], &all[i])) {
            buf_put_u16(out, (uint16_t)(i - first));
            fields_put(out, bucket_fields, &all[first]);
            first = i;
        }
    }
    block_end(out, start);
}

/* Returns the number of records. */
static uint64_t put_loss_dates(struct buf *out, const struct evicted *evicted,
                               enum entry_store store)
{
    const struct bucket *all = evicted->buckets[store];
    size_t start;
    uint32_t i = 0;

    while (i < EVICTED_BUCKETS && all[i].lost_until == 0) {
        i++;
    }
    if (i == EVICTED_BUCKETS) {
        return 0;
    }
    start = begin(out, PIECE_LOSS_DATES, NULL, NULL);
    buf_put_u8(out, (uint8_t)store);
    for (; i < EVICTED_BUCKETS; i++) {
        if (all[i].lost_until != 0) {
            buf_put_u16(out, (uint16_t)i);
            buf_put_u64(out, all[i].lost_until);
        }
    }
    block_end(out, start);
    return 1;
}

static void put_tally(struct buf *out, const struct evicted_tally *tally)
{
    const struct tally_key key = evicted_key_of(tally);
    size_t start = begin(out, PIECE_TALLY, key_fields, &key);

    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        if (tally->counts[i] != 0) {
            buf_put_u16(out, (uint16_t)i);
            buf_put_u32(out, tally->counts[i]);
        }
    }
    block_end(out, start);
}

/* Returns the number of records. */
static uint64_t put_kept(struct buf *out, const struct kept_states *kept)
{
    for (const struct kept_state *state =
             tree_from(&kept->by_id, bytes_of("", 0));
         state != NULL; state = tree_after(&kept->by_id, state->id)) {
        block_end(out, begin(out, PIECE_KEPT_STATE, kept_fields, state));
    }
    if (kept->accepted == 0 && kept->search_count == 0) {
        return kept->count;
    }
    block_end(out, begin(out, PIECE_LOSSES, losses_fields, kept));
    return (uint64_t)kept->count + 1;
}

uint64_t evicted_put_records(struct buf *out, const struct evicted *evicted)
{
    const struct bytes first = bytes_of("", 0);
    uint64_t date_count;
    size_t start;

    if (evicted == NULL) {
        return 0;
    }
    start = begin(out, PIECE_HEAD, head_fields, evicted);
    fields_put(out, set_fields, &evicted->holders);
    if (evicted->written != 0) {
        buf_put_u64(out, evicted->written);
    }
    block_end(out, start);
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        block_end(out, begin(out, PIECE_SET, set_fields, &evicted->sets[i]));
    }
    put_buckets(out, evicted, ENTRIES_MEMBERS);
    put_buckets(out, evicted, ENTRIES_DATABASE);
    date_count = put_loss_dates(out, evicted, ENTRIES_MEMBERS);
    date_count += put_loss_dates(out, evicted, ENTRIES_DATABASE);
    for (const struct evicted_tally *tally =
             tree_from(&evicted->tallies, first);
         tally != NULL; tally = tree_after(&evicted->tallies, tally->key)) {
        put_tally(out, tally);
    }
    for (const struct removal *removal = tree_from(&evicted->removals, first);
         removal != NULL;
         removal = tree_after(&evicted->removals, removal->id)) {
        block_end(out, begin(out, PIECE_REMOVAL, removal_fields, removal));
    }
    return (uint64_t)1 + evicted->set_count + ENTRY_STORES + date_count +
           evicted->tally_count + evicted->removal_count +
           put_kept(out, &evicted->kept);
}

static bool take_set(struct fields *fields, struct evicted_set *set)
{
    return fields_take(fields, set_fields, set) &&
           registry_replicas_are_valid(set->replicas, set->count) &&
           registry_replicas_are_valid(set->next, set->next_count);
}

static int take_head(struct registry *registry, struct fields *fields)
{
    if (evicted_open(registry, 0) != 0) {
        return ERR_NOMEM;
    }
    fields_take(fields, head_fields, registry->evicted);
    fields_require(fields, take_set(fields, &registry->evicted->holders) &&
                               registry->evicted->holders.id == 0);
    if (fields_more(fields)) {
        registry->evicted->written = take_u64(fields);
        fields_require(fields, registry->evicted->written != 0);
    }
    return 0;
}

static void take_states_set(struct registry *registry, struct fields *fields)
{
    struct evicted *evicted = registry->evicted;
    struct evicted_set set = {0};

    if (fields_require(fields, take_set(fields, &set) &&
                                   set.id <= evicted->set_id_last &&
                                   evicted_set(registry, set.id) == NULL &&
                                   evicted->set_count < EVICTED_SETS_MAX)) {
        evicted->sets[evicted->set_count++] = set;
    }
}

static void take_buckets(struct evicted *evicted, struct fields *fields)
{
    enum entry_store store = (enum entry_store)take_u8(fields);
    uint32_t i = 0;

    fields_require(fields, store < ENTRY_STORES && evicted->tally_count == 0);
    while (fields_more(fields)) {
        uint32_t end = i + take_u16(fields);
        struct bucket bucket = {0};

        fields_take(fields, bucket_fields, &bucket);
        for (; fields_require(fields, end <= EVICTED_BUCKETS) && i < end; i++) {
            evicted_put_condition(evicted, store, i, bucket.condition);
            evicted->buckets[store][i] = bucket;
        }
    }
    fields_require(fields, i == EVICTED_BUCKETS);
}

static void take_loss_dates(struct evicted *evicted, struct fields *fields)
{
    uint8_t store = take_u8(fields);

    fields_require(fields, store < ENTRY_STORES);
    while (fields_more(fields)) {
        uint32_t i = take_u16(fields);
        uint64_t epoch = take_u64(fields);

        if (fields_require(fields, i < EVICTED_BUCKETS && epoch != 0 &&
                                       evicted->buckets[store][i].condition !=
                                           BUCKET_SOUND)) {
            evicted->buckets[store][i].lost_until = epoch;
        }
    }
}

static int take_tally(struct registry *registry, struct fields *fields)
{
    struct tally_key key = {0};
    int rv = 0;

    fields_take(fields, key_fields, &key);
    fields_require(
        fields,
        registry->evicted->tally_count < EVICTED_TALLIES_MAX &&
            (key.kind != TALLY_MODULE || key.name.size > 0) &&
            (key.kind != TALLY_SET ||
             (key.number != 0 && evicted_set(registry, key.number) != NULL)));
    while (rv == 0 && fields_more(fields)) {
        uint32_t bucket = take_u16(fields);
        uint32_t count = take_u32(fields);

        if (fields_require(fields, bucket < EVICTED_BUCKETS &&
                                       (key.kind != TALLY_SET ||
                                        evicted_count(registry) + count <=
                                            EVICTED_COUNT_MAX))) {
            rv = evicted_add(registry, key, bucket, count);
        }
    }
    return rv;
}

static int take_removal(struct registry *registry, struct fields *fields)
{
    struct removal removal = {0};

    return fields_take(fields, removal_fields, &removal) &&
                   evicted_removal(registry, removal.id) == NULL
               ? evicted_add_removal(registry, removal.id, removal.store,
                                     removal.epoch)
               : ERR_MALFORMED;
}

static int take_kept(struct registry *registry, struct fields *fields)
{
    struct kept_state kept = {0};

    return fields_take(fields, kept_fields, &kept) &&
                   registry_replicas_are_valid(kept.replicas, kept.count) &&
                   kept_state(registry, kept.id) == NULL &&
                   kept_count(registry) < KEPT_STATES_MAX
               ? kept_add(registry, &kept)
               : ERR_MALFORMED;
}

int evicted_take_record(struct registry *registry, struct fields *fields)
{
    uint8_t piece = take_u8(fields);
    int rv = 0;

    if (registry->evicted == NULL) {
        rv = piece == PIECE_HEAD ? take_head(registry, fields) : ERR_MALFORMED;
    } else if (piece == PIECE_SET) {
        take_states_set(registry, fields);
    } else if (piece == PIECE_BUCKETS) {
        take_buckets(registry->evicted, fields);
    } else if (piece == PIECE_LOSS_DATES) {
        take_loss_dates(registry->evicted, fields);
    } else if (piece == PIECE_TALLY) {
        rv = take_tally(registry, fields);
    } else if (piece == PIECE_LOSSES) {
        fields_take(fields, losses_fields, &registry->evicted->kept);
    } else if (piece == PIECE_KEPT_STATE) {
        rv = take_kept(registry, fields);
    } else {
        rv = piece == PIECE_REMOVAL ? take_removal(registry, fields)
                                    : ERR_MALFORMED;
    }
    return rv == 0 && !fields_end(fields) ? ERR_MALFORMED : rv;
}
