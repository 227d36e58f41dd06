/* SPDX-License-Identifier: Apache-2.0
 * Checks states on disk, for members whose data directories are given: does a
 * majority of replicas have what the journals call acknowledged? Otherwise a
 * loss only shows when a new owner reads the state. Running members lock their
 * directories, so their replicas count as unread. */
#include "base/err.h"
#include "base/mem.h"
#include "cli/commands/verify.h"
#include "recovery/evicted_walk.h"
#include "recovery/survivor.h"

#include <stdio.h>
#include <sys/stat.h>

enum { STORES_MAX = 2 * MEMBERSHIP_VOTERS_MAX };

struct store {
    struct survivor survivor;
    int status; /* 0: readable */
};

struct stores {
    struct store items[STORES_MAX];
    size_t count;
    struct proof *proof;
    const struct survivor *newest; /* the most advanced log of the cluster that
                                      is checked */
};

static bool is_data_dir(const char *path)
{
    char file[SETTINGS_PATH_SIZE_MAX + 16];
    struct stat about;
    int size = snprintf(file, sizeof(file), "%s/identity", path);

    return size > 0 && (size_t)size < sizeof(file) && stat(file, &about) == 0;
}

static void open_store(struct stores *stores, const char *path)
{
    struct store *store = &stores->items[stores->count];
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    store->status = survivor_open(&store->survivor, path, &error);
    buf_close(&error);
    stores->count++;
}

/* Returns whether no other directory of its cluster has a more advanced log. Of
 * two equal ones it is the first. */
static bool is_newest(const struct stores *stores, const struct store *store)
{
    const struct survivor *survivor = &store->survivor;

    for (size_t i = 0; store->status == 0 && i < stores->count; i++) {
        const struct store *other = &stores->items[i];
        int order = other->status != 0 || other == store ||
                            other->survivor.descriptor.cluster !=
                                survivor->descriptor.cluster
                        ? -1
                        : survivor_compare(&other->survivor, survivor);

        if (order > 0 || (order == 0 && other < store)) {
            return false;
        }
    }
    return store->status == 0;
}

static struct store *find_store(struct stores *stores, uint64_t id)
{
    for (size_t i = 0; i < stores->count; i++) {
        const struct descriptor *descriptor =
            &stores->items[i].survivor.descriptor;

        if (descriptor->id == id &&
            descriptor->cluster == stores->newest->descriptor.cluster) {
            return &stores->items[i];
        }
    }
    return NULL;
}

/* Looks for a state in a directory. 0: it has that version or a newer one;
 * ERR_NOT_FOUND; ERR_CORRUPT: damaged; ERR_BUSY: not readable now. */
static int look(struct store *store, const struct sandbox *sandbox,
                const struct proof_version *wanted)
{
    struct survivor_state state;
    struct state_version found;
    int rv;

    if (store == NULL || store->status != 0) {
        return store != NULL && store->status == ERR_CORRUPT ? ERR_CORRUPT
                                                             : ERR_BUSY;
    }
    rv = survivor_state(&store->survivor, sandbox, &state);
    buf_close(&state.bytes);
    if (rv != 0) {
        return rv == ERR_CORRUPT || rv == ERR_NOMEM ? rv : ERR_BUSY;
    }
    found = state.stamp.version;
    return state.has_version &&
                   (found.epoch > wanted->epoch ||
                    (found.epoch == wanted->epoch && found.seq >= wanted->seq))
               ? 0
               : ERR_NOT_FOUND;
}

static int check_sandbox(struct stores *stores, const struct sandbox *sandbox,
                         struct proof *proof)
{
    uint64_t cluster = stores->newest->descriptor.cluster;
    struct proof_replicas replicas = {.cluster = cluster,
                                      .id = sandbox->id,
                                      .created_epoch = sandbox->created_epoch,
                                      .count = sandbox->replica_count};
    struct proof_version wanted;

    if (database_is_among(sandbox->replicas, sandbox->replica_count) ||
        !proof_acknowledged(proof, cluster, sandbox->id, sandbox->created_epoch,
                            &wanted)) {
        return 0;
    }
    for (uint32_t i = 0; i < sandbox->replica_count; i++) {
        int rv =
            look(find_store(stores, sandbox->replicas[i]), sandbox, &wanted);

        if (rv == ERR_NOMEM) {
            return rv;
        }
        replicas.having += rv == 0;
        replicas.damaged += rv == ERR_CORRUPT;
        replicas.unread += rv == ERR_BUSY;
    }
    return proof_add_replicas(proof, &replicas);
}

static int check_evicted_sandbox(void *arg, const struct sandbox *sandbox)
{
    struct stores *stores = arg;

    return check_sandbox(stores, sandbox, stores->proof);
}

static int check_evicted(struct stores *stores, struct proof *proof)
{
    struct evicted_walk walk = {.registry = &stores->newest->machine.registry,
                                .visit = check_evicted_sandbox,
                                .arg = stores};
    const struct replica_group holders = evicted_holders_group(walk.registry);

    stores->proof = proof;
    for (uint32_t i = 0; i < holders.count; i++) {
        struct store *store = find_store(stores, holders.members[i]);

        if (store != NULL && store->status == 0) {
            walk.survivors[walk.count++] = &store->survivor;
        }
    }
    return evicted_walk(&walk);
}

static int check_all(struct stores *stores, struct proof *proof)
{
    const struct sandbox *sandbox;
    size_t position = 0;
    int rv = check_evicted(stores, proof);

    while (rv == 0 &&
           (sandbox = map_next(&stores->newest->machine.registry.sandboxes,
                               &position)) != NULL) {
        rv = check_sandbox(stores, sandbox, proof);
    }
    return rv;
}

int verify_states(const struct options_local *local, struct proof *proof)
{
    struct stores *stores = mem_alloc(sizeof(*stores));
    int rv = 0;

    if (stores == NULL) {
        return ERR_NOMEM;
    }
    for (size_t i = 0; i < local->word_count && stores->count < STORES_MAX;
         i++) {
        if (is_data_dir(local->words[i])) {
            open_store(stores, local->words[i]);
        }
    }
    for (size_t i = 0; rv == 0 && i < stores->count; i++) {
        if (is_newest(stores, &stores->items[i])) {
            stores->newest = &stores->items[i].survivor;
            rv = check_all(stores, proof);
        }
    }
    for (size_t i = 0; i < stores->count; i++) {
        survivor_close(&stores->items[i].survivor);
    }
    mem_free(stores);
    return rv;
}
