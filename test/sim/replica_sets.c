/* SPDX-License-Identifier: Apache-2.0
 * Two coordinators, up to seven members that may be replicas, and one sandbox.
 * Owners of several epochs write at once, the stale ones too; epochs are sealed
 * by both coordinators, also again, and before their grant. Leaders begin
 * moves, also over each other; each coordinator and each replica has its own
 * part of the log. Each value names its write, and may be sent as an append.
 * replica_sets_check.c has what is demanded. */
#include "sim/replica_sets.h"

#include "base/err.h"
#include "dist/batch.h"
#include "dist/frame.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "sim/replica_sets_world.h"

enum {
    STEPS = 1200,
    BATCH_ONE_IN = 16, /* deliveries */
    MEMBERS_MIN = 2,   /* that may be replicas */
    MEMBERS_MAX = NETWORK_REPLICAS_MAX,
    DEADLINE_MS = 3000,
    CALM_ROUNDS = 100,
};

static uint64_t draw(struct replica_sets_world *world, uint64_t bound)
{
    return rng_below(&world->rng, bound);
}

static size_t some_coordinator(struct replica_sets_world *world)
{
    return (size_t)draw(world, NETWORK_COORDINATORS);
}

static bool is_moving(const struct replica_sets_world *world)
{
    return replica_set_log_last(&world->log)->next.count > 0;
}

/* --- Replica sets
 * ---------------------------------------------------------------- */

static bool has_member(const struct replica_set_replicas *replicas,
                       uint64_t member)
{
    for (uint32_t i = 0; i < replicas->count; i++) {
        if (replicas->members[i] == member) {
            return true;
        }
    }
    return false;
}

static struct replica_set_replicas
choose_replicas(struct replica_sets_world *world)
{
    /* With few replicas, each of them counts. */
    static const uint32_t counts[] = {1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 5, 7};
    uint64_t wanted = counts[draw(world, 12)];
    uint64_t count = wanted < world->members ? wanted : world->members;
    struct replica_set_replicas replicas = {0};

    while (replicas.count < count) {
        uint64_t member = 1 + draw(world, world->members);

        if (!has_member(&replicas, member)) {
            replicas.members[replicas.count++] = member;
        }
    }
    return replicas;
}

/* The next replicas have the state. The log decides whether that counts. */
static void end_move(struct replica_sets_world *world, uint64_t number)
{
    if (!replica_set_log_is_full(&world->log) &&
        replica_set_log_moved(&world->log, ++world->index, number) == 0) {
        world->seen->moves++;
    }
}

/* A member applies the next entry of the log. If it isn't a replica any
 * more, it forgets the state. */
static void apply_entry(struct replica_sets_world *world, uint64_t member)
{
    size_t *applied = &world->applied[member - 1];
    const struct replica_set_entry *entry = &world->log.entries[*applied];

    if (*applied == world->log.count) {
        return;
    }
    for (size_t i = 0; i < entry->left_count; i++) {
        if (entry->left[i] == member) {
            (void)state_replica_retire(
                &network_replica(&world->network, member)->state, entry->index);
        }
    }
    ++*applied;
}

static bool find_replica_set(void *arg, struct state_request *request)
{
    const struct follower *follower = (const struct follower *)arg;
    const struct replica_sets_world *world = follower->world;
    const struct replica_set_replicas *replica_set =
        &world->log.entries[world->known[follower->coordinator] - 1].in_force;

    request->replica_set = replica_set->number;
    request->replica_count = replica_set->count;
    memcpy(request->replicas, replica_set->members, sizeof(request->replicas));
    return true;
}

/* --- Operations ----------------------------------------------------------- */

static void write_is_over(struct replica_sets_world *world,
                          const struct operation_seen *operation,
                          const struct state_completion *completion)
{
    struct epoch_seen *epoch = &world->epochs[operation->version.epoch];

    epoch->write_user = 0;
    if (completion->rv == 0) {
        replica_sets_check_write(world, operation->version);
        world->seen->appends += epoch->base != 0;
        epoch->base = (uint32_t)operation->version.seq;
    } else if (completion->rv == ERR_REFUSED) {
        epoch->base = 0;
    } else if (completion->rv == ERR_STALE_EPOCH) {
        demand(world, completion->version.epoch > operation->version.epoch,
               "an epoch is refused as stale that is not");
    }
    /* A failed write is sometimes repeated, sometimes left. */
    if (completion->rv == 0 || draw(world, 2) == 0) {
        epoch->next_seq++;
    }
}

static void on_completed(void *arg, const struct state_completion *completion)
{
    struct replica_sets_world *world = (struct replica_sets_world *)arg;
    struct operation_seen *operation = &world->operations[completion->user];

    demand(world, !operation->is_over, "an operation was completed twice");
    operation->is_over = true;
    operation->is_good = completion->rv == 0;
    if (operation->type == STATE_WRITE) {
        write_is_over(world, operation, completion);
    } else if (completion->rv == 0 && operation->type == STATE_MOVE) {
        end_move(world, operation->version.epoch);
    } else if (completion->rv == 0) {
        replica_sets_check_result(world, operation, completion);
    }
}

/* `version`: what WRITE and SEAL ask for; of MOVE, the epoch is the number of
 * the next replica set. */
static void start(struct replica_sets_world *world, size_t coordinator,
                  enum state_operation_type type, struct state_version version)
{
    struct origin records[RECORDS_MAX];
    struct state_request request = {
        .type = type,
        .id = bytes_of_string(REPLICA_SET_LOG_ID),
        .created_epoch = REPLICA_SET_LOG_CREATED_EPOCH,
        .epoch = type == STATE_MOVE ? 0 : version.epoch,
        .seq = version.seq,
        .deadline_ms = world->network.now_ms + DEADLINE_MS,
        .user = world->operation_count};
    int rv;

    if (world->operation_count == OPERATIONS_MAX) {
        return;
    }
    world->operations[world->operation_count++] =
        (struct operation_seen){.type = type,
                                .version = version,
                                .floor = world->newest,
                                .floor_origin = world->newest_origin};
    (void)find_replica_set(&world->followers[coordinator], &request);
    if (type == STATE_MOVE) {
        const struct replica_set_replicas *next =
            &replica_set_log_last(&world->log)->next;

        request.replica_set = next->number;
        request.next_count = next->count;
        request.granted = world->epoch;
        memcpy(request.next, next->members, sizeof(request.next));
    } else if (type == STATE_SEAL) {
        request.may_keep = version.epoch % 2 == 0 && !is_moving(world);
    } else if (type == STATE_WRITE) {
        replica_sets_put_value(world, &request, records);
        world->epochs[version.epoch].write_user = request.user + 1;
    }
    rv = network_start(&world->network, coordinator, &request);
    ensure(rv == 0);
}

/* By a leader, who knows the whole log. An earlier one may still be at it.
 * Returns whether there is room in the log. */
static bool start_move(struct replica_sets_world *world)
{
    size_t leader = some_coordinator(world);
    struct replica_set_replicas next = choose_replicas(world);
    int rv;

    if (world->log.count + 2 > REPLICA_SET_LOG_MAX) {
        return false;
    }
    rv = replica_set_log_move(&world->log, ++world->index, &next);
    ensure(rv == 0);
    world->early = NULL;
    world->known[leader] = world->log.count;
    start(world, leader, STATE_MOVE,
          (struct state_version){.epoch = next.number});
    return true;
}

/* Somebody learns more of the log. */
static void follow(struct replica_sets_world *world)
{
    uint64_t member = 1 + draw(world, world->members);
    size_t coordinator = some_coordinator(world);

    if (draw(world, 2) == 0) {
        apply_entry(world, member);
    } else if (world->known[coordinator] < world->log.count) {
        world->known[coordinator]++;
    }
}

/* The owner of now, or one of its last predecessors. */
static uint32_t some_epoch(struct replica_sets_world *world)
{
    uint64_t back = draw(world, 3);
    uint32_t number = world->epoch;

    for (uint32_t i = number; i > 0 && back > 0; i--) {
        if (world->epochs[i - 1].next_seq > 0) {
            number = i - 1;
            back--;
        }
    }
    return number;
}

static void start_write(struct replica_sets_world *world)
{
    uint32_t number = some_epoch(world);
    struct epoch_seen *epoch = &world->epochs[number];

    if (epoch->write_user == 0 && epoch->next_seq < SEQS_MAX &&
        (epoch->is_sealed || number == REPLICA_SET_LOG_CREATED_EPOCH)) {
        start(world, epoch->coordinator, STATE_WRITE,
              (struct state_version){.epoch = number, .seq = epoch->next_seq});
    }
}

/* Returns whether there may be another epoch, whatever the log still gets. */
static bool has_room(const struct replica_sets_world *world)
{
    return world->index + REPLICA_SET_LOG_MAX + 2 < EPOCHS_MAX;
}

static void next_epoch(struct replica_sets_world *world)
{
    world->epoch = (uint32_t)++world->index;
    world->epochs[world->epoch].coordinator = some_coordinator(world);
    world->epochs[world->epoch].next_seq = 1;
    if (world->early != NULL) {
        world->early->owner = world->epoch;
        if (world->early->is_good) {
            replica_sets_begin_owner(world, world->epoch, world->early);
        }
        world->early = NULL;
    }
}

/* The sandbox sleeps, and a member that has applied the whole log sees a
 * proposal to wake it (node/workers/early_seals.c). The grant may follow at any
 * time, or a move. */
static void start_early_seal(struct replica_sets_world *world)
{
    size_t coordinator = some_coordinator(world);

    if (world->operation_count == OPERATIONS_MAX) {
        return;
    }
    world->known[coordinator] = world->log.count;
    world->early = &world->operations[world->operation_count];
    start(world, coordinator, STATE_SEAL,
          (struct state_version){.epoch = ++world->index});
    world->early->is_early = true;
}

static void start_seal(struct replica_sets_world *world)
{
    if (world->early == NULL && !is_moving(world) && has_room(world) &&
        draw(world, 6) == 0) {
        start_early_seal(world);
        return;
    }
    if (world->early != NULL && has_room(world)) {
        next_epoch(world);
        return;
    }
    /* An epoch that is sealed may be sealed again; only then comes the next. */
    if (draw(world, 3) == 0 && has_room(world)) {
        next_epoch(world);
    }
    if (world->epoch > REPLICA_SET_LOG_CREATED_EPOCH) {
        start(world, some_coordinator(world), STATE_SEAL,
              (struct state_version){.epoch = world->epoch});
    }
}

/* --- Faults --------------------------------------------------------------- */

static void open_coordinator(struct replica_sets_world *world,
                             size_t coordinator)
{
    struct state_table **table = &world->network.tables[coordinator];
    int rv = state_table_new(NETWORK_FIRST_COORDINATOR + coordinator,
                             rng_next(&world->rng), table);

    ensure(rv == 0);
    world->followers[coordinator] =
        (struct follower){.world = world, .coordinator = coordinator};
    state_follow(*table, find_replica_set, &world->followers[coordinator]);
}

/* A member starts again: its operations are gone. */
static void restart_coordinator(struct replica_sets_world *world)
{
    size_t coordinator = some_coordinator(world);

    state_table_free(world->network.tables[coordinator]);
    open_coordinator(world, coordinator);
    for (size_t i = 1; i < EPOCHS_MAX; i++) {
        struct epoch_seen *epoch = &world->epochs[i];

        if (epoch->coordinator == coordinator && epoch->write_user != 0) {
            /* Nobody knows what became of the write. */
            epoch->write_user = 0;
            epoch->next_seq++;
        }
    }
}

static void change_replica(struct replica_sets_world *world)
{
    struct network_replica *replica =
        network_replica(&world->network, 1 + draw(world, world->members));

    replica->fault = draw(world, world->health) == 0 ? STATE_STATUS_NO_SPACE
                                                     : STATE_STATUS_OK;
    replica->is_cut = draw(world, world->health) == 0;
}

/* Moves all messages on the link of `like` into frames without a head. */
static void take_batches(struct network *network,
                         const struct network_message *like, struct buf *out)
{
    struct batch batch = {0};

    for (size_t i = network->pool_count; i-- > 0;) {
        struct network_message *message = &network->pool[i];

        if (message->from == like->from && message->to == like->to) {
            batch_begin_item(&batch, out, frame_begin(out));
            etf_put_binary(out, bytes_of(message->bytes, message->size));
            batch_end_item(&batch, out);
            *message = network->pool[--network->pool_count];
        }
    }
}

/* The messages of a batch are lost or doubled together. */
static void deliver_batches(struct replica_sets_world *world,
                            const struct network_message *like)
{
    struct network *network = &world->network;
    struct bytes list;
    struct buf out;
    size_t used;

    buf_init(&out, FRAME_SIZE_MAX);
    take_batches(network, like, &out);
    while (frame_next(buf_bytes(&out), FRAME_SIZE_MAX, &list, &used) == 0) {
        bool is_lost = draw(world, 100) < world->loss_percent;
        bool is_doubled = draw(world, 100) < world->double_percent;
        struct term_iterator items = term_elements(list);

        while (!is_lost && term_next(&items)) {
            struct bytes message;

            ensure(TERM_MATCH(items.value, AS_BINARY(&message)) == 0);
            network_put(network, like->from, like->to, message);
            network_deliver(network, network->pool_count - 1, is_doubled);
        }
        ensure(items.error == 0);
        buf_consume(&out, used);
    }
    ensure(out.size == 0);
    buf_close(&out);
}

static void deliver(struct replica_sets_world *world)
{
    struct network *network = &world->network;
    struct network_message chosen;
    size_t position;

    if (network->pool_count == 0) {
        return;
    }
    /* The last one costs the least to take out. */
    position = (size_t)draw(world, network->pool_count);
    chosen = network->pool[position];
    if (draw(world, BATCH_ONE_IN) == 0) {
        deliver_batches(world, &chosen);
        return;
    }
    network->pool[position] = network->pool[network->pool_count - 1];
    network->pool[network->pool_count - 1] = chosen;
    if (draw(world, 100) < world->loss_percent) {
        network->pool_count--;
        return;
    }
    network_deliver(network, network->pool_count - 1,
                    draw(world, 100) < world->double_percent);
}

/* Delivers all, the last one first, until nothing is under way. */
static void deliver_all(struct network *network)
{
    while (network->pool_count > 0) {
        network_deliver(network, network->pool_count - 1, false);
    }
}

/* --- Runs ----------------------------------------------------------------- */

static void step(struct replica_sets_world *world)
{
    uint64_t choice = draw(world, 100);

    if (choice < 81) {
        for (uint64_t i = 0; i < world->pace; i++) {
            deliver(world);
        }
    } else if (choice < 85) {
        world->network.now_ms += draw(world, 200);
        network_tick(&world->network);
    } else if (choice < 88) {
        /* Another leader begins again. */
        if (is_moving(world) && draw(world, world->patience) == 0) {
            (void)start_move(world);
        }
    } else if (choice < 92) {
        start_write(world);
    } else if (choice < 94) {
        start(world, some_coordinator(world), STATE_READ,
              (struct state_version){0});
    } else if (choice < 96) {
        start_seal(world);
    } else if (choice == 96) {
        change_replica(world);
    } else if (choice == 97 && draw(world, 2) == 0) {
        restart_coordinator(world);
    } else if (choice == 98) {
        for (uint64_t i = 0; i < world->haste; i++) {
            follow(world);
        }
    } else if (choice == 99 && !is_moving(world) &&
               draw(world, world->rest) == 0) {
        /* What takes a replica often takes the owner, too. */
        (void)start_move(world);
        start_seal(world);
    }
}

/* Returns whether an operation succeeds at once. */
static bool succeeds(struct replica_sets_world *world, size_t coordinator,
                     enum state_operation_type type,
                     struct state_version version)
{
    size_t number = world->operation_count;

    start(world, coordinator, type, version);
    deliver_all(&world->network);
    return world->operations[number].is_good;
}

/* The network heals: what is under way ends, and all can be read. */
static void finish(struct replica_sets_world *world)
{
    for (uint64_t i = 1; i <= MEMBERS_MAX; i++) {
        network_replica(&world->network, i)->fault = STATE_STATUS_OK;
        network_replica(&world->network, i)->is_cut = false;
    }
    if (is_moving(world) && !start_move(world)) {
        return;
    }
    for (size_t i = 0; i < CALM_ROUNDS; i++) {
        deliver_all(&world->network);
        for (size_t j = 0; j < NETWORK_COORDINATORS; j++) {
            world->known[j] = world->log.count;
        }
        world->network.now_ms += STATE_RETRY_MS;
        network_tick(&world->network);
    }
    for (size_t i = 0; i < NETWORK_COORDINATORS; i++) {
        demand(world, state_deadline_ms(world->network.tables[i]) == UINT64_MAX,
               "an operation never ends");
    }
    demand(world, !is_moving(world), "a move never ends");
    next_epoch(world);
    demand(world,
           succeeds(world, 0, STATE_SEAL,
                    (struct state_version){.epoch = world->epoch}) &&
               succeeds(world, 1, STATE_READ, (struct state_version){0}),
           "all goes well, and an operation fails");
}

const char *replica_sets_run_with(uint64_t seed, bool is_version_first,
                                  struct replica_sets_seen *ret_seen)
{
    static struct replica_sets_world the_world;
    struct replica_sets_world *world = &the_world;
    struct replica_set_replicas first;

    *ret_seen = (struct replica_sets_seen){0};
    memset(world, 0, sizeof(*world));
    world->seen = ret_seen;
    rng_init(&world->rng, seed);
    world->members = MEMBERS_MIN + draw(world, MEMBERS_MAX - MEMBERS_MIN + 1);
    first = choose_replicas(world);
    replica_set_log_open(&world->log, &first);
    world->index = REPLICA_SET_LOG_CREATED_EPOCH;
    world->epoch = REPLICA_SET_LOG_CREATED_EPOCH;
    world->epochs[world->epoch].next_seq = 1;
    world->loss_percent = (uint32_t)draw(world, 25);
    world->double_percent = (uint32_t)draw(world, 20);
    world->health = 3 + draw(world, 20);
    world->pace = 1 + draw(world, 4);
    world->haste = 1 + draw(world, 20);
    world->rest = draw(world, 4) == 0 ? 50 : 2;
    world->patience = 1 + draw(world, 6);
    world->network.is_version_first = is_version_first;
    world->network.completed = on_completed;
    world->network.completed_arg = world;
    for (size_t i = 0; i < NETWORK_COORDINATORS; i++) {
        world->known[i] = world->log.count;
        open_coordinator(world, i);
    }
    for (size_t i = 0; i < STEPS && world->fault == NULL; i++) {
        step(world);
    }
    if (world->fault == NULL) {
        finish(world);
    }
    network_close(&world->network);
    replica_set_log_close(&world->log);
    return world->fault;
}

const char *replica_sets_run(uint64_t seed)
{
    struct replica_sets_seen seen;

    return replica_sets_run_with(seed, false, &seen);
}
