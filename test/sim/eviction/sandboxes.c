/* SPDX-License-Identifier: Apache-2.0
 * Callers find, list, load and create sandboxes through any member. In the
 * registry, a run or a move of a sandbox is one step, which often writes to a
 * bare majority; test/sim/replica_sets.c has the races within those steps. */
#include "sim/eviction/world.h"

#include <stdio.h>

/* All but the last id share a bucket. */
struct bytes id_of(size_t id)
{
    static char ids[IDS][16];
    static unsigned count;

    for (unsigned i = 0; count < IDS; i++) {
        (void)snprintf(ids[count], sizeof(ids[count]), "%c%u",
                       (char)('a' + count), i);
        count += evicted_bucket_of(bytes_of_string(ids[count])) ==
                 (count == IDS - 1 ? 1U : 0U);
    }
    return bytes_of_string(ids[id]);
}

size_t number_of_id(struct bytes id)
{
    ensure(id.size > 0 && id.data[0] >= 'a' && id.data[0] < 'a' + IDS);
    return (size_t)(id.data[0] - 'a');
}

struct sandbox *sandbox_of(size_t id)
{
    return registry_sandbox(&world.committed.machine.registry, id_of(id));
}

static struct command command_of(enum command_type type, size_t id)
{
    const struct sandbox *sandbox = sandbox_of(id);

    return (struct command){.type = type,
                            .id = id_of(id),
                            .epoch = sandbox == NULL ? 0 : sandbox->epoch,
                            .worker = bytes_of_string("w@h"),
                            .lease = world.lease};
}

static void choose_replicas(struct command *command, uint32_t wanted)
{
    const struct membership *now = &world.leadership.membership;
    uint32_t first = draw(now->voter_count);

    if (draw(100) < world.database_percent) {
        command->replicas[command->replica_count++] = DATABASE_REPLICA;
        return;
    }
    for (uint32_t i = 0; i < wanted && i < now->voter_count; i++) {
        command->replicas[command->replica_count++] =
            now->voters[(first + i) % now->voter_count];
    }
}

/* --- Owners --------------------------------------------------------------- */

static bool has_majority(const uint64_t *replicas, uint8_t count)
{
    uint32_t ready = 0;

    for (uint8_t i = 0; i < count; i++) {
        ready += replicas[i] == DATABASE_REPLICA ||
                 world.hosts[replicas[i] - 1].node.is_ready;
    }
    return ready > count / 2U;
}

static void send_to(const uint64_t *replicas, uint8_t count,
                    const struct state_message *request)
{
    uint32_t first = draw(count);
    uint32_t left = draw(4) == 0 ? count : count / 2U + 1;

    if (database_is_among(replicas, count)) {
        sql_write(number_of_id(request->id), request->stamp.version.epoch);
        return;
    }
    for (uint32_t i = 0; i < count && left > 0; i++) {
        struct host *host = &world.hosts[replicas[(first + i) % count] - 1];

        if (host->node.is_ready && !disk_request(host, request)) {
            world_fail("a replica refuses the owner of its state");
        }
        left -= host->node.is_ready;
    }
}

static struct state_message write_of(size_t id, uint64_t replica_set)
{
    return (struct state_message){
        .kind = STATE_KIND_WRITE,
        .id = id_of(id),
        .created_epoch = world.facts[id].created_epoch,
        .stamp = {.replica_set = replica_set,
                  .version = {world.facts[id].value, 1}}};
}

void owner_attach(void)
{
    struct command attach = command_of(COMMAND_ATTACH, 0);

    attach.agent = (struct command_agent){
        .incarnation = bytes_of_string("0123456789abcdef"),
        .clock = 1,
        .member = 1};
    must(!sim_commit(attach));
    world.lease = world.index;
}

/* The sandbox has just got an owner. It writes, and sleeps. */
void owner_run(size_t id)
{
    const struct sandbox *sandbox = sandbox_of(id);
    struct command report = command_of(COMMAND_STARTED, id);

    ensure(sandbox != NULL);
    if (sandbox->created_epoch != world.facts[id].created_epoch) {
        world_fail("a sandbox starts without its state");
    }
    if (has_majority(sandbox->replicas, sandbox->replica_count)) {
        struct state_message write;

        world.facts[id].value = sandbox->epoch;
        world.facts[id].has_old_replica = false;
        write = write_of(id, sandbox->replica_set);
        send_to(sandbox->replicas, sandbox->replica_count, &write);
    }
    report.report.pid = bytes_of_string("pid");
    report.report.reason = bytes_of_string("w\010shutdown");
    must(!sim_commit(report));
    must(!sim_commit(command_of(COMMAND_SLEEP, id)));
    report.type = COMMAND_RETURN;
    must(!sim_commit(report));
}

void owner_remove(size_t id)
{
    must(!sim_commit(command_of(COMMAND_STOP, id)));
}

void owner_move(size_t id)
{
    const struct sandbox *sandbox = sandbox_of(id);
    struct command command = command_of(COMMAND_MOVE, id);
    struct state_message request = write_of(id, world.index + 1);

    ensure(sandbox != NULL);
    command.replica_set.created_epoch = sandbox->created_epoch;
    choose_replicas(&command, sandbox->replicas_wanted);
    if (world.facts[id].value == 0 ||
        !has_majority(sandbox->replicas, sandbox->replica_count) ||
        !has_majority(command.replicas, command.replica_count)) {
        return;
    }
    must(!sim_commit(command));
    request.is_move = true;
    request.kind = STATE_KIND_PROMISE;
    send_to(sandbox->replicas, sandbox->replica_count, &request);
    request.kind = STATE_KIND_WRITE;
    send_to(command.replicas, command.replica_count, &request);
    command.type = COMMAND_MOVED;
    command.replica_set.number = world.index;
    must(!sim_commit(command));
    world.facts[id].store = evicted_store_of(sandbox);
}

void owner_act(size_t id)
{
    const struct sandbox *sandbox = sandbox_of(id);
    uint32_t choice = draw(10);

    if (sandbox == NULL) {
        return;
    }
    if (kept_is_adopted(sandbox) && choice > 0 && !world.facts[id].is_lost) {
        return; /* it waits for a caller */
    }
    if (choice < 3 || world.facts[id].is_lost ||
        sandbox->status != SANDBOX_SLEEPING) {
        owner_remove(id);
    } else if (choice < 7) {
        owner_move(id);
    } else {
        must(!sim_commit(command_of(COMMAND_WAKE, id)));
        must(!sim_commit(command_of(COMMAND_PLACE, id)));
        owner_run(id);
    }
}

/* --- Callers -------------------------------------------------------------- */

static struct command claim_of(size_t id, uint64_t checked)
{
    static uint8_t options[] = {'t', 0, 0, 0, 1, 'w', 2, 'r', 'f', 'a', 0};
    const uint8_t any = (uint8_t)(draw(2) == 0 ? 3 : 1 + draw(3));
    const uint8_t rf = world.rf != 0 ? world.rf : any;
    struct command claim = command_of(COMMAND_CLAIM, id);

    options[sizeof(options) - 1] = rf;
    claim.checked = checked;
    claim.sandbox.spec = bytes_of_string("w\004spec");
    claim.sandbox.options = bytes_of(options, sizeof(options));
    choose_replicas(&claim, rf);
    return claim;
}

void owner_create(size_t id)
{
    must(!sim_commit(claim_of(id, world.index)));
    owner_run(id);
}

static void found(struct node *node, void *arg, int rv,
                  const struct entry *entry)
{
    size_t id = (size_t)((struct fact *)arg - world.facts);
    const struct sandbox *sandbox;

    if (rv != 0) {
        return;
    }
    sandbox = registry_sandbox(&node->machine.registry, id_of(id));
    oracle_read(host_of(node), id, entry);
    if (entry != NULL) {
        (void)eviction_load(node, id_of(id), NULL, NULL);
    } else if (sandbox == NULL || kept_is_adopted(sandbox)) {
        const struct command claim = claim_of(id, eviction_epoch(node));

        consensus_submit(node, &claim);
    }
}

static void listed(struct node *node, void *arg, int rv,
                   const struct eviction_page *page)
{
    size_t next = 0;

    (void)arg;
    for (size_t id = 0; rv == 0 && id < IDS; id++) {
        if (next < page->count &&
            bytes_equal(page->entries[next].id, id_of(id))) {
            oracle_read(host_of(node), id, &page->entries[next++]);
        } else if (page->last.size == 0 ||
                   bytes_compare(id_of(id), page->last) <= 0) {
            oracle_read(host_of(node), id, NULL);
        }
    }
}

void caller_act(struct host *host, size_t id)
{
    if (host->node.is_ready) {
        must(
            draw(2) == 0
                ? eviction_find(&host->node, id_of(id), found, &world.facts[id])
                : eviction_scan(&host->node, &(struct eviction_query){0},
                                listed, NULL));
    }
}

/* --- The operator --------------------------------------------------------- */

/* Adopts or erases a state without an entry, as
 * node/states/evicted/kept_calls.c. */
void operator_act(size_t id, enum kept_step step)
{
    const struct node *leader = &world.hosts[world.leadership.leader - 1].node;
    struct buf items;

    if (kept_state(&world.committed.machine.registry, id_of(id)) == NULL ||
        !consensus_is_leader(leader) ||
        kept_state(&leader->machine.registry, id_of(id)) == NULL ||
        eviction_awaits_searches(leader)) {
        return;
    }
    buf_init(&items, COMMAND_ITEMS_SIZE_MAX);
    buf_put_block(&items, id_of(id));
    must(!sim_commit((struct command){
        .type = COMMAND_KEPT_STATES,
        .kept = {.step = (uint8_t)step, .items = buf_bytes(&items)}}));
    buf_close(&items);
}
