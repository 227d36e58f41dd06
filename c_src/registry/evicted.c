/* SPDX-License-Identifier: Apache-2.0
 * Keeps the counts, digests, sets and removals by which the registry stands for
 * evicted sandboxes without their ids (evicted.h). */
#include "registry/evicted.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "registry/alarms.h"
#include "registry/conflict_copies.h"
#include "registry/database.h"
#include "registry/job_marks.h"
#include "registry/kept_states.h"
#include "registry/releases.h"
#include "registry/servers.h"

enum { KEY_HEAD_SIZE = 2, KEY_SIZE_MAX = 2 + EVICTED_TALLY_NAME_SIZE_MAX };

static void *first_of(const struct tree *tree)
{
    return tree_from(tree, bytes_of("", 0));
}

static void *find(const struct tree *tree, struct bytes key)
{
    struct bytes *record = tree_from(tree, key);

    return record != NULL && bytes_equal(*record, key) ? record : NULL;
}

/* Adds a record of zeros with a copy of its key. NULL: no memory. */
static void *add(struct tree *tree, size_t size, struct bytes key)
{
    struct bytes *record = mem_alloc(size + key.size);

    if (record != NULL) {
        uint8_t *room = (uint8_t *)record + size;

        *record = bytes_copy_to(&room, key);
        tree_add(tree, record);
    }
    return record;
}

static void free_all(struct tree *tree)
{
    void *record;

    while ((record = first_of(tree)) != NULL) {
        tree_remove(tree, record);
        mem_free(record);
    }
}

int evicted_open(struct registry *registry, uint64_t floor)
{
    struct evicted *evicted = mem_alloc(sizeof(*evicted));

    if (evicted == NULL) {
        return ERR_NOMEM;
    }
    tree_init(&evicted->tallies, offsetof(struct evicted_tally, by_key));
    tree_init(&evicted->removals, offsetof(struct removal, by_id));
    tree_init(&evicted->kept.by_id, offsetof(struct kept_state, by_id));
    for (size_t i = 0; i < EVICTED_BUCKETS; i++) {
        evicted->buckets[ENTRIES_MEMBERS][i].floor = floor;
        evicted->buckets[ENTRIES_DATABASE][i].floor = floor;
    }
    registry->evicted = evicted;
    return 0;
}

void evicted_close(struct registry *registry)
{
    if (registry->evicted != NULL) {
        free_all(&registry->evicted->tallies);
        free_all(&registry->evicted->removals);
        free_all(&registry->evicted->kept.by_id);
        mem_free(registry->evicted);
        registry->evicted = NULL;
    }
}

/* --- Ids ------------------------------------------------------------------ */

uint32_t evicted_bucket_of(struct bytes id)
{
    static const uint64_t seed[2] = {0, 0};

    return (uint32_t)(map_hash(seed, id) % EVICTED_BUCKETS);
}

uint64_t evicted_count(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;

    return evicted == NULL ? 0
                           : evicted->counts[ENTRIES_MEMBERS] +
                                 evicted->counts[ENTRIES_DATABASE];
}

bool registry_has_no_sandbox(const struct registry *registry)
{
    return registry->sandboxes.count == 0 && evicted_count(registry) == 0 &&
           kept_count(registry) == 0 && !registry->is_incomplete;
}

enum entry_store evicted_store_of(const struct sandbox *sandbox)
{
    return database_is_among(sandbox->replicas, sandbox->replica_count)
               ? ENTRIES_DATABASE
               : ENTRIES_MEMBERS;
}

enum evicted_obstacle evicted_obstacle(const struct registry *registry,
                                       const struct sandbox *sandbox,
                                       uint64_t soon_ms)
{
    const struct evicted *evicted = registry->evicted;
    uint64_t alarm_ms = registry_alarm_ms(registry, sandbox);

    if (sandbox->status != SANDBOX_SLEEPING) {
        return sandbox->status == SANDBOX_FAILED ? OBSTACLE_FAILED
                                                 : OBSTACLE_AWAKE;
    }
    if (sandbox->next != NULL) {
        return OBSTACLE_MOVING;
    }
    if (alarm_ms == ALARM_UNREAD || (alarm_ms != 0 && alarm_ms <= soon_ms)) {
        return OBSTACLE_ALARM;
    }
    if (releases_to_settle(registry, sandbox) != NULL) {
        return OBSTACLE_DEPLOYMENT;
    }
    if (evicted != NULL) {
        const struct bucket *all = evicted->buckets[evicted_store_of(sandbox)];

        if (all[evicted_bucket_of(sandbox->id)].condition != BUCKET_SOUND ||
            evicted_removal(registry, sandbox->id) != NULL) {
            return OBSTACLE_BUCKET;
        }
    }
    /* The first release allowed such ids, and no record can have them. */
    return registry_id_is_reserved(sandbox->id) ? OBSTACLE_BUCKET
                                                : OBSTACLE_NONE;
}

struct removal *evicted_removal(const struct registry *registry,
                                struct bytes id)
{
    return registry->evicted == NULL ? NULL
                                     : find(&registry->evicted->removals, id);
}

int evicted_add_removal(struct registry *registry, struct bytes id,
                        enum entry_store store, uint64_t epoch)
{
    struct removal *removal =
        add(&registry->evicted->removals, sizeof(*removal), id);

    if (removal == NULL) {
        return ERR_NOMEM;
    }
    removal->store = store;
    removal->epoch = epoch;
    registry->evicted->removal_count++;
    return 0;
}

void evicted_drop_removal(struct registry *registry, struct removal *removal)
{
    tree_remove(&registry->evicted->removals, removal);
    registry->evicted->removal_count--;
    mem_free(removal);
}

/* --- Sets ----------------------------------------------------------------- */

struct evicted_set *evicted_set(const struct registry *registry, uint64_t id)
{
    struct evicted *evicted = registry->evicted;

    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        if (evicted->sets[i].id == id) {
            return &evicted->sets[i];
        }
    }
    return evicted != NULL && id == 0 ? &evicted->holders : NULL;
}

bool evicted_is_moving(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;

    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        if (evicted->sets[i].next_number != 0) {
            return true;
        }
    }
    return evicted != NULL && evicted->holders.next_number != 0;
}

struct replica_group evicted_holders_group(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;
    struct replica_group group = {0};

    if (evicted != NULL && evicted->counts[ENTRIES_MEMBERS] > 0) {
        memcpy(group.members, evicted->holders.replicas, sizeof(group.members));
        group.count = evicted->holders.count;
        group.states = (uint32_t)evicted->counts[ENTRIES_MEMBERS];
    }
    return group;
}

static bool takes(const struct evicted_set *set, const struct sandbox *sandbox)
{
    bool is_same = set->count == sandbox->replica_count &&
                   set->wanted == sandbox->replicas_wanted;

    for (uint8_t i = 0; is_same && i < set->count; i++) {
        is_same = u64_is_among(sandbox->replicas[i], set->replicas, set->count);
    }
    return is_same && set->next_number == 0 && set->recovered == 0;
}

struct evicted_set *evicted_set_for(const struct registry *registry,
                                    const struct sandbox *sandbox)
{
    struct evicted *evicted = registry->evicted;

    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        if (takes(&evicted->sets[i], sandbox)) {
            return &evicted->sets[i];
        }
    }
    return NULL;
}

void evicted_add_set(struct registry *registry, const struct sandbox *sandbox)
{
    struct evicted *evicted = registry->evicted;
    struct evicted_set *set;

    if (evicted->set_count == EVICTED_SETS_MAX ||
        evicted_set_for(registry, sandbox) != NULL) {
        return;
    }
    set = &evicted->sets[evicted->set_count++];
    *set = (struct evicted_set){.id = ++evicted->set_id_last,
                                .count = sandbox->replica_count,
                                .wanted = (uint8_t)sandbox->replicas_wanted};
    memcpy(set->replicas, sandbox->replicas, set->count * sizeof(uint64_t));
}

/* The counts of buckets that aren't sound may be too low. */
void evicted_drop_empty_sets(struct registry *registry)
{
    struct evicted *evicted = registry->evicted;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (evicted->sets[i].states > 0 ||
            evicted->unsound[ENTRIES_MEMBERS] > 0 ||
            evicted->unsound[ENTRIES_DATABASE] > 0) {
            evicted->sets[kept++] = evicted->sets[i];
        }
    }
    evicted->set_count = kept;
}

static int count_states(struct registry *registry,
                        const struct evicted_set *set, int64_t change)
{
    const struct replica_set counted = {
        .replicas = set->replicas, .count = set->count, .wanted = set->wanted};

    return replica_sets_count(&registry->replica_sets, &counted, change);
}

int evicted_put_replicas(struct registry *registry, struct evicted_set *set,
                         const uint64_t *replicas, uint8_t count)
{
    int rv = count_states(registry, set, -(int64_t)set->states);

    memmove(set->replicas, replicas, count * sizeof(replicas[0]));
    set->count = count;
    set->next_count = 0;
    set->next_number = 0;
    return rv != 0 ? rv : count_states(registry, set, set->states);
}

/* --- Tallies -------------------------------------------------------------- */

static bool has_name(enum tally_kind kind)
{
    return kind == TALLY_MODULE || kind == TALLY_APP || kind == TALLY_FAILED;
}

static struct bytes encode_key(struct tally_key key, uint8_t room[KEY_SIZE_MAX])
{
    size_t size = size_min(key.name.size, EVICTED_TALLY_NAME_SIZE_MAX);

    room[0] = (uint8_t)key.store;
    room[1] = (uint8_t)key.kind;
    if (!has_name(key.kind)) {
        size = sizeof(key.number);
        memcpy(room + KEY_HEAD_SIZE, &key.number, size);
    } else if (size > 0) {
        memcpy(room + KEY_HEAD_SIZE, key.name.data, size);
    }
    return bytes_of(room, KEY_HEAD_SIZE + size);
}

struct tally_key evicted_key_of(const struct evicted_tally *tally)
{
    const uint8_t *data = tally->key.data;
    struct tally_key key = {.store = (enum entry_store)data[0],
                            .kind = (enum tally_kind)data[1]};

    if (has_name(key.kind)) {
        key.name =
            bytes_of(data + KEY_HEAD_SIZE, tally->key.size - KEY_HEAD_SIZE);
    } else {
        memcpy(&key.number, data + KEY_HEAD_SIZE, sizeof(key.number));
    }
    return key;
}

static uint64_t total_of(const struct registry *registry, struct tally_key key)
{
    uint8_t room[KEY_SIZE_MAX];
    uint64_t total = 0;

    for (key.store = 0; registry->evicted != NULL && key.store < ENTRY_STORES;
         key.store++) {
        const struct evicted_tally *tally =
            find(&registry->evicted->tallies, encode_key(key, room));

        total += tally == NULL ? 0 : tally->total;
    }
    return total;
}

uint64_t evicted_tally(const struct registry *registry, enum tally_kind kind,
                       struct bytes name)
{
    return total_of(registry, (struct tally_key){.kind = kind, .name = name});
}

uint64_t evicted_tally_of(const struct registry *registry, enum tally_kind kind,
                          uint64_t number)
{
    return total_of(registry,
                    (struct tally_key){.kind = kind, .number = number});
}

/* Each sandbox is in one set, so these tallies add up to the totals. */
static int add_to_set(struct registry *registry, struct tally_key key,
                      uint32_t number, int64_t change)
{
    struct evicted_set *set = evicted_set(registry, key.number);

    ensure(set != NULL);
    set->states += (uint32_t)change;
    registry->evicted->buckets[key.store][number].count += (uint32_t)change;
    registry->evicted->counts[key.store] += (uint64_t)change;
    return count_states(registry, set, change);
}

int evicted_add(struct registry *registry, struct tally_key key,
                uint32_t bucket, int64_t change)
{
    struct evicted *evicted = registry->evicted;
    uint8_t room[KEY_SIZE_MAX];
    struct bytes name = encode_key(key, room);
    struct evicted_tally *tally = find(&evicted->tallies, name);
    int64_t present = tally == NULL ? 0 : tally->counts[bucket];
    int rv = 0;

    change = change < -present ? -present : change;
    if (change == 0) {
        return 0;
    }
    if (tally == NULL) {
        tally = add(&evicted->tallies, sizeof(*tally), name);
        if (tally == NULL) {
            return ERR_NOMEM;
        }
        evicted->tally_count++;
    }
    tally->counts[bucket] += (uint32_t)change;
    tally->total += (uint32_t)change;
    if (key.kind == TALLY_SET) {
        rv = add_to_set(registry, key, bucket, change);
    } else if (key.kind == TALLY_MODULE) {
        registry_count_evicted_servers(registry, key.name, change);
    } else if (key.kind == TALLY_FAILED) {
        job_marks_count_failed(registry, key.name, change);
    } else if (key.kind == TALLY_LOCKS) {
        evicted->lock_counts[key.store] += (uint64_t)change;
    }
    if (tally->total == 0) {
        tree_remove(&evicted->tallies, tally);
        evicted->tally_count--;
        mem_free(tally);
    }
    return rv;
}

/* --- Buckets -------------------------------------------------------------- */

void evicted_put_condition(struct evicted *evicted, enum entry_store store,
                           uint32_t bucket, enum bucket_condition condition)
{
    evicted->unsound[store] -=
        evicted->buckets[store][bucket].condition != BUCKET_SOUND;
    if (condition != BUCKET_SOUND) {
        evicted->unsound[store]++;
    } else {
        evicted->buckets[store][bucket].lost_until = 0;
    }
    evicted->buckets[store][bucket].condition = condition;
}

void evicted_clear(struct registry *registry, enum entry_store store,
                   uint32_t bucket, uint64_t epoch)
{
    struct evicted *evicted = registry->evicted;
    struct evicted_tally *next = first_of(&evicted->tallies);

    while (next != NULL) {
        struct tally_key key = evicted_key_of(next);

        next = tree_after(&evicted->tallies, next->key);
        if (key.store == store) {
            int rv = evicted_add(registry, key, bucket, -(int64_t)UINT32_MAX);

            ensure(rv == 0); /* subtracting allocates nothing */
        }
    }
    evicted_put_condition(evicted, store, bucket, BUCKET_SOUND);
    evicted->buckets[store][bucket] =
        (struct bucket){.changed = epoch, .floor = epoch};
    evicted->marked = 0;
}

void evicted_fence(struct evicted *evicted, uint64_t epoch)
{
    evicted->valid_from = epoch;
    evicted->marked = 0;
}

void evicted_doubt(struct registry *registry, enum entry_store store,
                   uint64_t epoch)
{
    struct evicted *evicted = registry->evicted;

    if (evicted == NULL) {
        return;
    }
    evicted_fence(evicted, epoch);
    evicted->doubted = epoch;
    if (store == ENTRIES_MEMBERS) {
        evicted->written = 0;
    }
    for (uint32_t i = 0; i < EVICTED_BUCKETS; i++) {
        if (bucket_is_empty(&evicted->buckets[store][i])) {
            evicted->buckets[store][i].floor = epoch;
        } else {
            evicted_put_condition(evicted, store, i, BUCKET_UNCHECKED);
        }
    }
}

void evicted_check(const struct registry *registry)
{
    const struct evicted *evicted = registry->evicted;
    uint64_t states = 0;

    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        ensure(set->states == evicted_tally_of(registry, TALLY_SET, set->id));
        states += set->states;
    }
    ensure(states == evicted_count(registry));
}
