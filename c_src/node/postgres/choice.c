/* SPDX-License-Identifier: Apache-2.0
 * Which store a state belongs in: that of its sandbox's option `store`, or else
 * the target of the last migration. Without either, a state stays where it is,
 * and a new one follows the leader's setting. A conflict copy goes with its
 * sandbox. */
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "node/postgres/internal.h"
#include "registry/locks.h"

#include <stdlib.h>

static enum state_store store_in(struct bytes options)
{
    struct bytes value;

    if (!term_find(options, "store", &value)) {
        return STORE_ANY;
    }
    return term_is(value, "postgres") ? STORE_POSTGRES : STORE_MEMBERS;
}

/* --- New states ----------------------------------------------------------- */

bool choice_is_wanted(const struct node *node, struct bytes options)
{
    enum state_store store = store_in(options);

    store = store != STORE_ANY ? store : node->machine.database.target;
    return store != STORE_ANY
               ? store == STORE_POSTGRES
               : node->settings->state_store == SETTINGS_STORE_POSTGRES;
}

/* A restore or a merge into a cluster without a database uses the members. */
bool postgres_is_chosen(const struct node *node, const struct api_request *api)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);

    /* A waiter may follow an ephemeral lock in the entry that removes it. */
    if (sandbox != NULL && api->type != API_MERGE_BRING &&
        !lock_is_ephemeral(sandbox)) {
        return postgres_stores(sandbox); /* for its conflict copy */
    }
    return node->postgres->store != NULL &&
           choice_is_wanted(node, api->options);
}

bool postgres_is_lacking(const struct node *node, struct bytes options)
{
    return node->postgres->store == NULL && store_in(options) == STORE_POSTGRES;
}

bool postgres_forbids_store(const struct node *node, struct bytes options)
{
    return rule_applies(node) && store_in(options) == STORE_MEMBERS;
}

static bool takes_new_states(const struct node *node)
{
    return postgres_is_available(node) && !postgres_may_know_more(node);
}

bool postgres_holds_creation(struct node *node, struct request *request)
{
    if (postgres_forbids_store(node, request->api.options)) {
        request_badarg(node, request, "postgres_failover");
        return true;
    }
    if (!postgres_may_be_held(node) &&
        (!choice_is_wanted(node, request->api.options) ||
         takes_new_states(node))) {
        return false;
    }
    if (node->postgres->store == NULL && node->machine.database.key == 0) {
        request_badarg(node, request, "no_postgres");
    } else if (postgres_is_held(node)) {
        request_fail(node, request, ERR_BUSY);
    } else if (watch_is_down(node)) {
        request_fail(node, request, ERR_STORE);
    } else {
        list_append(&node->postgres->waiting, &request->queue);
    }
    return true;
}

/* Continues the creations that have waited for the database. */
void choice_tick(struct node *node)
{
    struct list *first;
    struct list again;

    if (consensus_is_leader(node) && !takes_new_states(node) &&
        !watch_is_down(node) && !postgres_is_held(node)) {
        return;
    }
    list_init(&again);
    list_append_all(&again, &node->postgres->waiting);
    while ((first = list_take_first(&again)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (consensus_is_leader(node)) {
            request_read(node, request);
        } else {
            request_again(node, request);
        }
    }
}

/* --- Existing states ------------------------------------------------------ */

static const struct sandbox *owner_of(const struct node *node, struct bytes key,
                                      const struct replica_set *replica_set)
{
    const struct registry *registry = &node->machine.registry;

    return registry_sandbox(
        registry, registry_id_is_reserved(key)
                      ? registry_copy(registry, replica_set->created_epoch)->id
                      : key);
}

enum state_store choice_store_of(const struct replica_set *replica_set)
{
    return database_is_among(replica_set->replicas, replica_set->count)
               ? STORE_POSTGRES
               : STORE_MEMBERS;
}

enum state_store postgres_misplaced(const struct node *node, struct bytes key,
                                    const struct replica_set *replica_set)
{
    const struct sandbox *sandbox;
    enum state_store store;

    if (node->machine.database.key == 0 || replica_set->count == 0) {
        return STORE_ANY;
    }
    sandbox = owner_of(node, key, replica_set);
    if (sandbox != NULL && postgres_lacks_mark(node, sandbox)) {
        return STORE_ANY; /* a pending hold covers only the database */
    }
    store = sandbox == NULL ? STORE_ANY : store_in(sandbox->options);
    store = store != STORE_ANY ? store : node->machine.database.target;
    return store == choice_store_of(replica_set) ? STORE_ANY : store;
}

bool choice_is_misplaced(const struct node *node, const struct sandbox *sandbox)
{
    enum state_store store;

    if (node->machine.database.key == 0 || sandbox->replica_count == 0) {
        return false;
    }
    store = store_in(sandbox->options);
    store = store != STORE_ANY ? store : node->machine.database.target;
    return store != STORE_ANY &&
           (store == STORE_POSTGRES) != postgres_stores(sandbox);
}

static int compare_hashes(const void *left, const void *right)
{
    uint32_t a = *(const uint32_t *)left;
    uint32_t b = *(const uint32_t *)right;

    return (a > b) - (a < b);
}

static void find_copied(const struct registry *registry,
                        struct copied_ids *copied)
{
    copied->number_last = registry->copy_number_last;
    copied->count = 0;
    LIST_FOREACH (link, &registry->copies) {
        if (copied->count < REGISTRY_COPIES_ALL_MAX) {
            copied->hashes[copied->count++] =
                crc32c(0, LIST_ENTRY(link, struct copy, link)->id);
        }
    }
    qsort(copied->hashes, copied->count, sizeof(uint32_t), compare_hashes);
}

bool choice_is_for_copy(const struct node *node, const struct sandbox *sandbox)
{
    const struct registry *registry = &node->machine.registry;
    struct postgres *postgres = node->postgres;
    uint32_t hash;

    if (registry->copy_count == 0 || store_in(sandbox->options) == STORE_ANY) {
        return false;
    }
    if (postgres->copied == NULL) {
        postgres->copied = mem_alloc(sizeof(*postgres->copied));
    }
    if (postgres->copied == NULL) {
        return true;
    }
    if (postgres->copied->number_last != registry->copy_number_last ||
        postgres->copied->count != registry->copy_count) {
        find_copied(registry, postgres->copied);
    }
    hash = crc32c(0, sandbox->id);
    return bsearch(&hash, postgres->copied->hashes, postgres->copied->count,
                   sizeof(hash), compare_hashes) != NULL;
}
