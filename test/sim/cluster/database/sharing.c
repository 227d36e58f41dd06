/* SPDX-License-Identifier: Apache-2.0
 * A second cluster in the same database. It writes an id that the first one has
 * too, with a number that no access has. So the history shows if that write
 * reaches the first cluster. */
#include "node/postgres/postgres.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

enum {
    FOREIGN_NUMBER = 1000000,
    PATIENCE_MS = 8000,
    PROOF_MS = 6000, /* for which the members may check a promoted standby */
    TEXT_SIZE = 128,
};

static const struct node *stranger_node(void)
{
    return world.hosts[STRANGER].node;
}

static const struct caller *read_state(const char *id, uint64_t patience_ms)
{
    char text[TEXT_SIZE];

    (void)snprintf(text, sizeof(text), "[\"%s\"]", id);
    return stranger_ask("state_replicator:recover_state", text, patience_ms);
}

static bool write_state(const char *id, uint64_t patience_ms)
{
    char text[TEXT_SIZE];

    (void)snprintf(text, sizeof(text), "[\"%s\", %d]", id, FOREIGN_NUMBER);
    return caller_got(
        stranger_ask("state_replicator:replicate_state", text, patience_ms),
        "{ok,");
}

/* It begins without the first cluster's state, and keeps its own. */
static void use_own_states(const struct fault *task)
{
    const struct caller *caller = read_state(id_name(0), PATIENCE_MS);

    if (caller_got(caller, "{ok,")) {
        world_fail("shared state", "another cluster reads %s",
                   caller->text.data);
    }
    if (!write_state(id_name(0), PATIENCE_MS)) {
        return;
    }
    world_pass(task->ms);
    caller = read_state(id_name(0), PATIENCE_MS);
    if (!caller_is_unclear(caller) &&
        caller_number(caller, "{ok,") != FOREIGN_NUMBER) {
        world_fail("lost write", "another cluster reads %s", caller->text.data);
    }
}

void sharing_start_empty(const struct fault *task)
{
    if (write_state("new", task->ms) ||
        caller_got(read_state(id_name(0), 0), "{error,not_found}")) {
        world_fail("second key", "a held cluster answers as an empty one");
    }
    if (caller_got(stranger_ask("store_manager:start_empty", "[]", PATIENCE_MS),
                   "ok")) {
        use_own_states(task);
    }
}

static void run_neighbour(const struct fault *task)
{
    static unsigned count;
    char name[NAME_SIZE];

    (void)snprintf(name, sizeof(name), "other%u", ++count);
    stranger_start(&(struct stranger){.cluster = name});
    use_own_states(task);
    stranger_stop();
    tally(TALLY_OF_NEIGHBOURS);
}

static void dismiss(uint64_t key)
{
    char text[TEXT_SIZE];
    const struct caller *caller;

    (void)snprintf(text, sizeof(text), "[\"%016" PRIx64 "\"]", key);
    do {
        operator_pause("a dismissal");
        caller = operator_ask(NULL, "store_manager:dismiss", text);
    } while (caller_is_unclear(caller));
    if (caller_got(caller, "ok")) {
        tally(TALLY_OF_DISMISSALS);
    }
}

/* postgres-recovery.md: "A new cluster is held". Until the dismissal, two
 * clusters have the name, and no new node takes over. */
static void run_namesake(const struct fault *task)
{
    uint64_t key;

    world.is_spared = world_has_failover();
    if (world.is_spared) {
        faults_repair(NULL);
    }
    stranger_start(&(struct stranger){.cluster = "default"});
    sharing_start_empty(task);
    key = stranger_node()->machine.database.key;
    stranger_stop();
    while (statements_hold_locks()) {
        world_tick();
    }
    if (key != 0) {
        dismiss(key);
    }
    world.is_spared = false;
}

void task_db_share(const struct fault *task)
{
    const struct database *log = recoveries_await_order();

    if (log == NULL) {
        return;
    }
    standby_suspend();
    if (task->seed % 2 == 0) {
        run_neighbour(task);
    } else if (recoveries_have_lasting_states("quorate", log->key)) {
        run_namesake(task);
    }
    standby_resume();
}

/* --- An adoption that a standby lacks ------------------------------------- */

static bool is_any_member(enum postgres_status status)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL && postgres_status(host->node) == status) {
            return true;
        }
    }
    return false;
}

/* The copy lacks little else than the claim, which follows the answer. */
static void adopt_by_force(uint64_t key)
{
    char text[TEXT_SIZE];

    (void)snprintf(text, sizeof(text),
                   "[#{cluster => \"%016" PRIx64 "\", force => true}]", key);
    stranger_start(&(struct stranger){.cluster = "default"});
    while (stranger_node()->machine.database.key != key) {
        operator_pause("a forced adoption");
        recoveries_take_copy();
        (void)stranger_ask("store_manager:adopt", text, 0);
    }
}

/* guarantees.md: the adopter's writes vanish without an error only if no member
 * of the first cluster has noticed the adoption before the promotion. */
void task_db_lose_adoption(const struct fault *task)
{
    const struct database *now = recoveries_await_order();
    struct database log;

    if (now == NULL || world.shape.has_nodes ||
        world.shape.db_standby != STANDBY_ASYNCHRONOUS ||
        !recoveries_have_lasting_states("quorate", now->key)) {
        return;
    }
    log = *now;
    world.is_spared =
        true; /* the stranger has no operator to accept a server */
    faults_repair(NULL);
    standby_suspend();
    adopt_by_force(log.key);
    while (!write_state("new", 0) || !is_any_member(POSTGRES_FENCED)) {
        server_excuse(0);
        operator_pause("the adopter's write");
    }
    stranger_stop();
    world.is_spared = false;
    recoveries_put_back(log.key, RESTORED_BY_WAL, task->ms);
    tally(TALLY_OF_LOST_ADOPTIONS);
    for (uint64_t ms = 0; ms < task->ms + PROOF_MS; ms++) {
        const struct host *leader = members_settled_leader();

        if (leader != NULL && postgres_is_available(leader->node) &&
            leader->node->machine.database.generation > log.generation &&
            postgres_count(leader->node) > 0) {
            world_fail("lost write", "%s continues without the adopter's write",
                       leader->name);
        }
        world_tick();
    }
    recoveries_accept(task, &log);
}
