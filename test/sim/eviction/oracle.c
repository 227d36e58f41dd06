/* SPDX-License-Identifier: Apache-2.0
 * Compares the log, the stores and the results of reads with the facts. */
#include "sim/eviction/world.h"

static void require(bool holds, size_t id, const char *problem)
{
    if (!holds) {
        world_trace("about %s", id_of(id).data);
        world_fail(problem);
    }
}

static bool must_exist(const struct fact *fact)
{
    return fact->created_epoch != 0 && !fact->is_lost;
}

/* What the files have lost about an id also concerns its next sandbox. */
static void forget(struct fact *fact)
{
    *fact = (struct fact){.is_doubtful = fact->is_doubtful,
                          .is_damaged = fact->is_damaged,
                          .is_exposed = fact->is_exposed,
                          .is_outdated = fact->is_outdated};
}

static bool has_value(uint64_t member, size_t id)
{
    return world.hosts[member - 1].states[id].stamp.version.epoch ==
           world.facts[id].value;
}

/* Returns whether a member has the last acknowledged write. */
static bool is_intact(size_t id)
{
    bool is_anywhere = false;

    for (uint64_t member = 1; member <= HOSTS; member++) {
        is_anywhere |= has_value(member, id);
    }
    return is_anywhere;
}

/* Returns whether nothing has to keep a new sandbox from taking its id. */
static bool may_be_overwritten(const struct fact *fact)
{
    return !must_exist(fact) || fact->is_exposed || fact->is_given_up;
}

void oracle_event(void *arg, const struct command_event *event)
{
    struct fact *fact;

    (void)arg;
    if (event->type == EVENT_EVICTED) {
        fact = &world.facts[number_of_id(event->evicted->id)];
        fact->evicted = entry_hash(event->key);
        fact->item = packet_of(event->key);
        world_trace("%.*s is evicted to store %d", (int)event->evicted->id.size,
                    event->evicted->id.data, fact->store);
    } else if (event->type == EVENT_REMOVED) {
        forget(&world.facts[number_of_id(event->sandbox->id)]);
    } else if (event->type == EVENT_ERASED) {
        forget(&world.facts[number_of_id(event->key)]);
    }
}

/* The operator may adopt the state of a removed sandbox, or an older version.
 */
static void check_adopted(size_t id, const struct sandbox *sandbox)
{
    struct fact *fact = &world.facts[id];
    bool is_newest = sandbox->created_epoch == fact->value;
    /* recovery.md: "a member that was away may still hold keys that were
     * deleted meanwhile". The id's present sandbox has written nothing. */
    bool is_of_earlier =
        fact->value == 0 && sandbox->created_epoch < fact->created_epoch;

    require(is_newest || is_of_earlier || may_be_overwritten(fact) ||
                fact->has_old_replica || fact->is_doubtful,
            id, "an older version is adopted");
    fact->is_lost |= !is_newest || !must_exist(fact);
    fact->is_given_up = false;
}

/* If all holders have lost a tombstone or a newer entry, the earlier entry is
 * all that remains. */
static bool may_be_outdated(size_t id, const struct command *command)
{
    const struct fact *fact = &world.facts[id];

    return fact->is_damaged && command->type == COMMAND_LOAD &&
           entry_hash(command->eviction.items) != fact->evicted &&
           (fact->is_exposed || fact->is_lost || fact->is_outdated);
}

/* Returns whether a holder has the entry with which an id is evicted. */
static bool is_on_a_holder(size_t id)
{
    const struct evicted_set *holders = entry_holders(&world.committed);
    const struct fact *fact = &world.facts[id];

    for (size_t i = 0; i < holders->count && fact->evicted != 0; i++) {
        const struct packet item =
            disk_item(&world.hosts[holders->replicas[i] - 1], id);

        if (bytes_equal(packet_bytes(&item), packet_bytes(&fact->item))) {
            return true;
        }
    }
    return false;
}

/* guarantees.md: "All members lose the entry of an evicted sandbox, and
 * PostgreSQL loses the deletion of an earlier row with its id". */
static bool is_lost_in_both_stores(size_t id, const struct command *command)
{
    const struct fact *fact = &world.facts[id];

    return command->type == COMMAND_ADOPT && fact->store == ENTRIES_MEMBERS &&
           fact->is_doubtful && fact->is_damaged && !is_on_a_holder(id);
}

/* A sandbox that has lost its state is evicted and loaded like any other. */
static bool is_newest_entry(const struct fact *fact,
                            const struct command *command)
{
    return command->type == COMMAND_LOAD &&
           entry_hash(command->eviction.items) == fact->evicted;
}

/* A command has put the id into the registry. */
void oracle_arrived(size_t id, const struct command *command)
{
    const struct sandbox *sandbox = sandbox_of(id);
    struct fact *fact = &world.facts[id];

    ensure(sandbox != NULL);
    if (command->type == COMMAND_CLAIM) {
        require(may_be_overwritten(fact), id,
                "a new sandbox hides an evicted sandbox");
        forget(fact);
    } else if (command->type == COMMAND_KEPT_STATES) {
        check_adopted(id, sandbox);
    } else if (may_be_outdated(id, command) ||
               is_lost_in_both_stores(id, command)) {
        fact->is_lost = true;
    } else if (!must_exist(fact)) {
        /* In a lost bucket, a row whose deletion is due may be adopted. */
        fact->is_doubtful |= command->type == COMMAND_ADOPT;
        require(fact->is_doubtful || is_newest_entry(fact, command), id,
                "a removed sandbox is back");
        fact->is_lost = true;
    } else {
        require(sandbox->created_epoch == fact->created_epoch &&
                    evicted_store_of(sandbox) == fact->store,
                id, "an outdated entry hides a state");
        require((fact->is_doubtful && fact->store == ENTRIES_DATABASE) ||
                    is_newest_entry(fact, command),
                id, "an outdated entry is loaded");
    }
    fact->created_epoch = sandbox->created_epoch;
    fact->store = evicted_store_of(sandbox);
    fact->evicted = 0;
}

/* guarantees.md: "The files of evicted sandboxes go back during another fault
 * or race". All files have gone back, a holder has taken a later write, and the
 * reader has not applied the doubt yet. */
static bool precedes_doubt(const struct host *reader, const struct fact *fact)
{
    const struct evicted *now = world.committed.machine.registry.evicted;
    bool has_later_write = false;

    for (size_t i = 0; i < HOSTS; i++) {
        const struct entry_head head =
            entry_db_status(world.hosts[i].entries).head;

        has_later_write |= entry_head_position(&head) >=
                           reader->node.machine.registry.evicted->written;
    }
    return fact->is_outdated && has_later_write &&
           reader->node.machine.registry.evicted->doubted < now->doubted;
}

/* The result must agree with the member's registry. But the database doesn't
 * keep tombstones for a member that lags. */
void oracle_read(const struct host *host, size_t id, const struct entry *entry)
{
    uint64_t expected = world_log[host->applied].evicted[id];
    const struct fact *fact = &world.facts[id];

    if (fact->is_doubtful) {
        return;
    }
    if (entry != NULL) {
        require(entry_hash(entry->item) == expected || fact->is_exposed ||
                    fact->is_outdated,
                id, "a read finds a removed or outdated sandbox");
    } else {
        require(expected == 0 || expected != fact->evicted ||
                    fact->is_exposed || precedes_doubt(host, fact),
                id, "a read misses an evicted sandbox");
    }
}

static struct replica_set replicas_of(size_t id)
{
    const struct registry *registry = &world.committed.machine.registry;
    struct replica_set set;
    struct entry entry;

    if (registry_find_replica_set(registry, id_of(id), &set)) {
        return set;
    }
    must(entry_decode(packet_bytes(&world.facts[id].item), &entry));
    return entry_replica_set(registry, &entry);
}

static void check_state(size_t id)
{
    const struct fact *fact = &world.facts[id];
    struct replica_set set;
    uint32_t copies = 0;

    if (fact->store == ENTRIES_DATABASE) {
        require(world.primary.rows[id].value == fact->value, id,
                "the row of a sandbox is deleted");
        return;
    }
    if (fact->has_old_replica) {
        return;
    }
    /* A set may move without a state whose entry is lost. */
    if (fact->is_damaged) {
        require(is_intact(id), id, "an intact state is deleted");
        return;
    }
    set = replicas_of(id);
    for (size_t i = 0; i < set.count; i++) {
        copies += has_value(set.replicas[i], id);
    }
    require(copies > set.count / 2U, id,
            "an acknowledged state is on no majority of its replicas");
}

/* Returns whether the leader had to wait for the replicas of a state. */
static bool has_awaited_replicas(size_t id)
{
    const struct replica_set set = replicas_of(id);
    uint32_t copies = 0;

    for (size_t i = 0; i < set.count; i++) {
        uint64_t member = set.replicas[i];

        if (membership_roles(&world.leadership.membership, member) == 0 ||
            !evicted_set_has(entry_holders(&world.committed), member)) {
            return false;
        }
        copies += has_value(member, id);
    }
    return copies > set.count / 2U;
}

/* The sandboxes that are still evicted in this bucket are given up. */
void oracle_cleared(uint32_t bucket)
{
    for (size_t id = 0; id < IDS; id++) {
        const struct kept_state *kept =
            kept_state(&world.committed.machine.registry, id_of(id));
        struct fact *fact = &world.facts[id];

        if (evicted_bucket_of(id_of(id)) != bucket || fact->evicted == 0 ||
            fact->store != ENTRIES_MEMBERS) {
            continue;
        }
        require(fact->is_damaged, id, "a sandbox with an entry is given up");
        if (kept == NULL || kept->epoch != fact->value) {
            require(may_be_overwritten(fact) || fact->value == 0 ||
                        fact->has_old_replica || !has_awaited_replicas(id),
                    id, "an accepted loss gives up an intact state");
            fact->is_given_up = true;
        }
        fact->evicted = 0;
    }
}

/* A read finds an item if a majority of the holders has no newer item. Returns
 * whether each majority shows what is true. */
static bool are_items_right(size_t id)
{
    const struct evicted_set *holders = entry_holders(&world.committed);
    const struct fact *fact = &world.facts[id];
    uint64_t expected = fact->store == ENTRIES_MEMBERS ? fact->evicted : 0;
    struct packet packets[HOSTS];
    struct entry items[HOSTS];

    for (size_t i = 0; i < holders->count; i++) {
        packets[i] = disk_item(&world.hosts[holders->replicas[i] - 1], id);
        if (entry_decode(packet_bytes(&packets[i]), &items[i]) != 0) {
            items[i] = (struct entry){.is_tombstone = true};
        }
    }
    for (size_t i = 0; i < holders->count; i++) {
        uint64_t hash =
            entry_is_evicted(&world.committed.machine.registry, &items[i])
                ? entry_hash(items[i].item)
                : 0;
        uint32_t agreeing = 0;

        for (size_t j = 0; j < holders->count; j++) {
            agreeing += !entry_is_newer(&items[j], &items[i]);
        }
        if (agreeing > holders->count / 2U && hash != expected) {
            return false;
        }
    }
    return true;
}

/* Returns whether a holder's file is as new as the log's last write. */
static bool looks_current(const struct host *host)
{
    const struct entry_head head = entry_db_status(host->entries).head;

    return entry_head_position(&head) >=
           world.committed.machine.registry.evicted->written;
}

static bool is_behind_horizon(const struct host *host)
{
    const struct evicted_set *holders = entry_holders(&world.committed);
    uint64_t synced = entry_db_status(host->entries).head.progress.synced;
    bool is_behind = true;

    for (size_t i = 0; i < holders->count; i++) {
        const struct host *other = &world.hosts[holders->replicas[i] - 1];

        is_behind &=
            other == host ||
            synced < entry_db_status(other->entries).head.progress.horizon;
    }
    return is_behind && holders->count > 1;
}

/* guarantees.md: "The files of evicted sandboxes go back during another fault
 * or race". The entry is left on too few holders. A comparison that reads one
 * of them finds the bucket sound, and other reads miss the entry. */
static bool is_left_on_a_minority(size_t id)
{
    return is_on_a_holder(id) && !are_items_right(id);
}

/* A majority that includes a current file believes its items. That is wrong
 * only about writes that had not reached all holders yet, or with a file that
 * is behind the others' horizon, which must not count. */
void oracle_files_changed(void)
{
    const struct evicted_set *holders = entry_holders(&world.committed);
    bool is_any_current = false;
    bool is_any_trusted = false;

    for (size_t i = 0; i < holders->count; i++) {
        const struct host *host = &world.hosts[holders->replicas[i] - 1];

        is_any_current |= looks_current(host);
        is_any_trusted |= host->has_gone_back && !is_behind_horizon(host);
    }
    for (size_t id = 0; id < IDS; id++) {
        struct fact *fact = &world.facts[id];

        if (fact->is_damaged && holders->count > 0) {
            fact->is_exposed |=
                is_any_current && (is_any_trusted || fact->is_outdated) &&
                (sandbox_of(id) != NULL || !are_items_right(id));
            fact->is_exposed |= is_left_on_a_minority(id);
            fact->is_outdated |= !is_any_current;
        }
    }
}

void oracle_check(void)
{
    const struct registry *registry = &world.committed.machine.registry;

    for (size_t id = 0; id < IDS; id++) {
        const struct fact *fact = &world.facts[id];

        if (must_exist(fact) && fact->value != 0) {
            check_state(id);
        }
        if (evicted_may_have(registry, id_of(id))) {
            require(fact->is_damaged || are_items_right(id), id,
                    fact->evicted != 0
                        ? "a majority of the holders lacks an entry"
                        : "a majority of the holders has a removed entry");
        } else {
            require(may_be_overwritten(fact) || sandbox_of(id) != NULL, id,
                    "the log has forgotten a sandbox");
        }
    }
    evicted_check(registry);
    world.is_changed = false;
}

static bool is_on_voters(const struct evicted_set *set)
{
    const struct membership *now = &world.leadership.membership;
    bool is_on = true;

    for (size_t i = 0; i < set->count; i++) {
        is_on &= set->replicas[i] == DATABASE_REPLICA ||
                 u64_is_among(set->replicas[i], now->voters, now->voter_count);
    }
    return is_on;
}

static bool has_leftover(void)
{
    for (size_t i = 0; i < (size_t)HOSTS * IDS; i++) {
        if (world.facts[i % IDS].created_epoch == 0 &&
            world.hosts[i / IDS].states[i % IDS].has_version &&
            !world.facts[i % IDS].is_exposed &&
            !world.facts[i % IDS].is_outdated &&
            !world.facts[i % IDS].is_doubtful) {
            return true;
        }
    }
    return false;
}

const char *oracle_unfinished(void)
{
    const struct registry *registry = &world.committed.machine.registry;
    const struct evicted *evicted = registry->evicted;

    if (evicted == NULL) {
        return NULL;
    }
    if (evicted_is_moving(registry) || !is_on_voters(&evicted->holders)) {
        return "a move never ends";
    }
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (evicted->sets[i].states > 0 && !is_on_voters(&evicted->sets[i])) {
            return "states never leave a former voter";
        }
    }
    if (evicted->unsound[ENTRIES_MEMBERS] + evicted->unsound[ENTRIES_DATABASE] >
        0) {
        return "a bucket never becomes sound";
    }
    if (evicted->kept.count > 0) {
        return "a state without an entry is never adopted";
    }
    if (evicted->holders.count > 0 && has_leftover()) {
        return "the state of a removed sandbox is never deleted";
    }
    return evicted->removal_count > 0 ? "a removal never gets its tombstone"
                                      : NULL;
}
