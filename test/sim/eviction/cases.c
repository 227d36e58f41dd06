/* SPDX-License-Identifier: Apache-2.0
 * Orders of events that random faults seldom produce. No state is lost in
 * them. A case that waits for ever fails. */
#include "sim/eviction/world.h"

enum { SETTLE_TICKS = 120 }; /* for some rounds of all holders */

static void pass(size_t ticks)
{
    for (size_t i = 0; i < ticks; i++) {
        world_tick();
    }
}

static void call_for(size_t ticks, size_t id)
{
    for (size_t i = 0; i < ticks; i++) {
        caller_act(&world.hosts[i % HOSTS], id);
        world_tick();
    }
}

static void raise_version(void)
{
    world.version = COMMAND_VERSION_MAX;
    sim_elect(&world.hosts[world.leadership.leader - 1]);
}

static void elect_among(uint64_t leader, uint64_t second, uint64_t third)
{
    world.leadership.membership = (struct membership){
        .voters = {leader, second, third}, .voter_count = 3};
    sim_elect(&world.hosts[leader - 1]);
}

static void await_eviction(size_t id)
{
    while (sandbox_of(id) != NULL) {
        world_tick();
    }
}

static void load(size_t id)
{
    must(eviction_load(&world.hosts[0].node, id_of(id), NULL, NULL));
    while (sandbox_of(id) == NULL) {
        world_tick();
    }
}

/* The second sandbox keeps the database's bucket from being empty. */
void case_entry_of_a_migrated_sandbox(void)
{
    world.database_percent = 100;
    owner_create(0);
    owner_create(1);
    await_eviction(0);
    await_eviction(1);
    world.standby = world.primary;
    load(0);
    world.database_percent = 0;
    owner_move(0);
    await_eviction(0);
    sql_fail_over();
}

void case_tombstone_of_a_predecessor(void)
{
    world.database_percent = 100;
    owner_create(0);
    await_eviction(0);
    load(0);
    owner_remove(0);
    owner_create(0);
    while (evicted_removal(&world.committed.machine.registry, id_of(0)) !=
           NULL) {
        world_tick();
    }
    world.standby = world.primary;
    await_eviction(0);
    sql_fail_over();
}

void case_an_item_is_deleted(void)
{
    world.database_percent = 100;
    owner_create(0);
    owner_create(1);
    await_eviction(0);
    await_eviction(1);
    pass(SETTLE_TICKS);
    sql_delete_item(0);
    call_for(SETTLE_TICKS, 0);
}

/* --- Files that go back --------------------------------------------------- */

static const struct evicted *evicted(void)
{
    return world.committed.machine.registry.evicted;
}

static void await_condition(enum bucket_condition condition)
{
    while (evicted()->buckets[ENTRIES_MEMBERS][0].condition != condition) {
        world_tick();
    }
}

static void evict_new(size_t id)
{
    owner_create(id);
    await_eviction(id);
    pass(SETTLE_TICKS);
}

/* The copies lack the id 1, but have as many entries as the log expects. */
static void given_older_copies(uint8_t rf)
{
    elect_among(1, 2, 3);
    world.database_percent = 0;
    world.rf = rf;
    evict_new(0);
    evict_new(3);
    files_copy();
    load(3);
    owner_remove(3);
    evict_new(1);
}

static void accept_loss(void)
{
    struct node *leader = &world.hosts[world.leadership.leader - 1].node;

    while (!consensus_is_leader(leader)) {
        world_tick();
    }
    eviction_accept_loss(leader);
}

/* No doubt reaches the log for a while. */
static void hold_proposals(void)
{
    for (size_t i = 0; i < HOSTS; i++) {
        world.hosts[i].free_ms[QUEUE_SUBMITTED] =
            world.now_ms + (uint64_t)SETTLE_TICKS * TICK_MS;
    }
}

/* A further eviction must not hide the gap. */
void case_all_entries_go_back(void)
{
    given_older_copies(3);
    files_go_back(NULL, FILE_ENTRIES);
    /* The oracle takes the position from the log, which is under test here. */
    world.facts[1].is_exposed = false;
    hold_proposals();
    owner_create(3);
    call_for(SETTLE_TICKS, 1);
    await_condition(BUCKET_LOST);
    accept_loss();
    await_condition(BUCKET_SOUND);
    call_for(SETTLE_TICKS, 1);
    operator_act(1, KEPT_STEP_ADOPT);
    call_for(SETTLE_TICKS, 1);
}

/* In cluster version 5 the log has no position of the last write. */
void case_only_the_digest_shows_a_loss(void)
{
    given_older_copies(3);
    raise_version();
    files_go_back(NULL, FILE_ENTRIES);
    hold_proposals();
    await_condition(BUCKET_LOST);
}

/* No state is left that would make the cleanup compare the bucket. */
void case_only_the_leader_looks(void)
{
    given_older_copies(3);
    raise_version();
    files_go_back(NULL, FILE_ENTRIES | FILE_STATES);
    await_condition(BUCKET_LOST);
}

/* The loss waits for that member until it is removed. Later it returns. */
void case_the_only_replica_is_away(void)
{
    uint64_t away = 1;

    given_older_copies(1);
    while (!world.hosts[away - 1].states[1].has_version) {
        away++;
    }
    files_go_back(NULL, FILE_ENTRIES);
    await_condition(BUCKET_LOST);
    elect_among(away % 3 + 1, (away + 1) % 3 + 1, away);
    host_crash(&world.hosts[away - 1]);
    accept_loss();
    pass(SETTLE_TICKS);
    elect_among(away % 3 + 1, (away + 1) % 3 + 1, 4);
    await_condition(BUCKET_SOUND);
    host_start(&world.hosts[away - 1]);
    while (evicted()->kept.count == 0) {
        world_tick();
    }
    operator_act(1, KEPT_STEP_ERASE);
}

/* Its directory has a removed sandbox, whose tombstone the others have dropped.
 */
void case_a_holder_falls_behind_the_horizon(void)
{
    struct host *host = &world.hosts[1];

    elect_among(1, 2, 3);
    world.database_percent = 0;
    world.rf = 3;
    evict_new(0);
    evict_new(1);
    files_copy();
    load(0);
    owner_remove(0);
    for (size_t i = 0; i < 3; i++) {
        while (disk_item(&world.hosts[i], 0).size > 0) {
            world_tick();
        }
    }
    files_go_back(host, FILES_ALL);
    while (host->has_gone_back) {
        caller_act(host, 0);
        world_tick();
    }
}

/* --- Slow queues ---------------------------------------------------------- */

static void stall(struct host *host, size_t queue, size_t ticks)
{
    host->free_ms[queue] = world.now_ms + ticks * TICK_MS;
}

/* The leader's reads of the bucket are slower than its passes over the rows. */
void case_an_item_is_deleted_after_the_pass(void)
{
    enum { STALL_TICKS = 40 };

    world.database_percent = 100;
    evict_new(0);
    evict_new(1);
    sql_delete_item(0);
    while (evicted()->unsound[ENTRIES_DATABASE] == 0) {
        call_for(HOSTS, 0);
    }
    pass(SETTLE_TICKS);
    stall(&world.hosts[0], QUEUE_BIG_ROWS, STALL_TICKS);
    accept_loss();
    pass(STALL_TICKS);
    stall(&world.hosts[0], QUEUE_BIG_ROWS, STALL_TICKS);
    pass(STALL_TICKS / 2);
    sql_delete_item(1);
}

/* The bucket is lost without a doubt, and the adopted sandbox migrates. Its
 * item then returns, even in the place of a tombstone. */
void case_a_deleted_item_returns_after_a_migration(void)
{
    struct packet item;

    world.database_percent = 100;
    evict_new(0);
    item = world.primary.rows[0].item;
    sql_delete_item(0);
    while (sandbox_of(0) == NULL) {
        call_for(HOSTS, 0);
    }
    world.database_percent = 0;
    owner_move(0);
    await_eviction(0);
    world.primary.rows[0].item = item;
    accept_loss();
    while (evicted()->unsound[ENTRIES_DATABASE] > 0) {
        world_tick();
    }
}

/* The adopted sandbox is removed. A late write of its item succeeds unless the
 * removal has left a tombstone. */
void case_a_deleted_item_returns_after_a_removal(void)
{
    struct packet item;

    world.database_percent = 100;
    evict_new(0);
    item = world.primary.rows[0].item;
    sql_delete_item(0);
    while (sandbox_of(0) == NULL) {
        call_for(HOSTS, 0);
    }
    owner_remove(0);
    pass(SETTLE_TICKS);
    if (world.primary.rows[0].last_tombstone == 0) {
        world.primary.rows[0].item = item;
    }
    call_for(SETTLE_TICKS, 0);
    if (sandbox_of(0) != NULL) {
        world_fail("a removed sandbox is back");
    }
}

/* The tombstone is that of a predecessor, but newer than the row. */
void case_a_late_tombstone_replaces_a_deleted_item(void)
{
    struct packet tombstone;

    world.database_percent = 100;
    evict_new(0);
    load(0);
    owner_remove(0);
    owner_create(0);
    while (evicted()->removal_count > 0) {
        world_tick();
    }
    tombstone = world.primary.rows[0].item;
    await_eviction(0);
    pass(SETTLE_TICKS);
    sql_delete_item(0);
    world.primary.rows[0].item = tombstone;
    call_for(SETTLE_TICKS, 0);
}

/* The cluster has grown, but a new voter is down, so the first member is still
 * the only holder. The leader hasn't applied its EVICT, and counts no entry. */
void case_the_holder_fails_during_the_only_eviction(void)
{
    enum { WRITE_TICKS = 20 };
    struct host *holder = &world.hosts[0];
    struct host *leader = &world.hosts[1];

    world.database_percent = 0;
    world.rf = 1;
    world.leadership.membership =
        (struct membership){.voters = {holder->id}, .voter_count = 1};
    sim_elect(holder);
    evict_new(0);
    load(0);
    owner_remove(0);
    host_crash(&world.hosts[2]);
    elect_among(leader->id, holder->id, 3);
    pass(SETTLE_TICKS);
    stall(holder, QUEUE_ENTRY_WRITES, WRITE_TICKS);
    owner_create(0);
    while (leader->node.machine.registry.evicted->marked == 0) {
        world_tick();
    }
    stall(leader, QUEUE_LOG, SETTLE_TICKS);
    await_eviction(0);
    host_crash(holder);
    pass(SETTLE_TICKS);
}

/* Gives the last write of the id 0 to the first `count` members. */
static void spread_state(size_t count)
{
    struct state_replica newest = {0};

    for (size_t i = 0; i < HOSTS; i++) {
        const struct state_replica *one = &world.hosts[i].states[0];

        if (one->stamp.version.epoch == world.facts[0].value &&
            state_stamp_compare(one->stamp, newest.stamp) > 0) {
            newest = *one;
        }
    }
    for (size_t i = 0; i < HOSTS; i++) {
        world.hosts[i].states[0] =
            i < count ? newest : (struct state_replica){0};
    }
}

/* The member 3 fetches the state of the id 0, which has moved once. The sandbox
 * is removed while the answer is under way. */
static void given_a_late_copy(void)
{
    struct host *late = &world.hosts[2];
    const struct entry_call *fetch = &late->node.states->holder.compare.call;

    elect_among(1, 2, 3);
    world.database_percent = 0;
    world.rf = 3;
    evict_new(1);
    owner_create(0);
    owner_move(0);
    spread_state(2);
    while (fetch->ticket == 0 || fetch->to == late->id) {
        stall(&world.hosts[0], QUEUE_STATES, 2);
        stall(&world.hosts[1], QUEUE_STATES, 2);
        world_tick();
    }
    stall(late, fetch->to - 1, (size_t)2 * SETTLE_TICKS);
    pass(3);
    load(0);
    owner_remove(0);
    while (evicted()->removal_count > 0) {
        world_tick();
    }
}

void case_a_copy_arrives_after_the_removal(void)
{
    given_a_late_copy();
    pass((size_t)2 * SETTLE_TICKS);
}

/* The old state has the later replica set, so it looks newer. */
void case_a_copy_arrives_after_the_successor(void)
{
    given_a_late_copy();
    owner_create(0);
    spread_state(3);
    for (size_t i = 0; i < (size_t)2 * SETTLE_TICKS; i++) {
        world_tick();
        if (world.hosts[2].states[0].stamp.version.epoch !=
            world.facts[0].value) {
            world_fail("a copy replaces the state of a later sandbox");
        }
    }
}
