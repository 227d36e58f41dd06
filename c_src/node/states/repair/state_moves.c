/* SPDX-License-Identifier: Apache-2.0
 * The leader moves one state to the replicas that rereplication.c has asked
 * for:
 *
 *   MOVE ──▶ applied ──▶ promise, copy ──▶ MOVED ──▶ applied
 *
 * The command MOVE names the next replicas. A majority of the old replicas
 * promises to refuse further writes, the newest version is copied, and MOVED
 * puts the next replicas in charge.
 *
 * Moves are paced, so that callers don't notice them: each move delays the next
 * one (`due_ms`). There are no pauses while a leaver waits or states have lost
 * their majority (survivors.c), nor for moves that were open in the log
 * already, as when a sandbox changes to a chain.
 *
 * For those moves, and in a migration to or from PostgreSQL, more moves run at
 * a time (`window`). The sizes of the states are not known in advance, so the
 * window grows by one with each move, as far as the biggest recent state
 * (`big_size`) allows. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "node/membership/membership.h"
#include "node/states/repair/repair.h"
#include "node/states/replicator/quorum.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "registry/tables.h"

enum {
    SLEEPER_US = 250, /* the shorter pause of add_pause() */
    URGENT_MOVES_MAX = 256,
    URGENT_BYTES_MAX = 16 * 1024 * 1024,
    URGENT_PAUSE_MS = 200, /* in place of any other pause */
    EACH_MS = 4,           /* on average, so that other calls don't feel it */
    PACED_MAX = 15000,     /* states: a minute at that pace */
    MOVE_MAX_MS = 40000,   /* for big states */
    FAILED_MS = 10000,     /* after a move that failed */
    BYTES_PER_MS = 32768,  /* of states, on average */
    RETRY_MS = 1000,       /* after a move back that failed */
};

struct move {
    struct states_task task;
    struct list link; /* in node->states->rereplication.moves */
    uint64_t created_epoch;
    uint64_t replica_set; /* the next one; 0: not yet in the log */
    uint64_t began_ms;    /* with the next one */
    bool is_back;         /* to the replicas that the state has */
    bool is_awaited;      /* the log had a move of this state before */
    bool changes_store;   /* to or from PostgreSQL */
    bool is_only_copy;    /* the state has one replica */
    bool has_survivors;   /* in place of a majority */
    struct bytes key;     /* after this structure */
};

static void end_move(struct node *node, struct move *move)
{
    ensure(node->states->rereplication.count > 0);
    ensure(!list_is_empty(&move->link));
    list_remove(&move->link);
    node->states->rereplication.count--;
    mem_free(move);
}

bool state_moves_include(const struct node *node, struct bytes key)
{
    LIST_FOREACH (link, &node->states->rereplication.moves) {
        if (bytes_equal(LIST_ENTRY(link, struct move, link)->key, key)) {
            return true;
        }
    }
    return false;
}

/* --- Pace ----------------------------------------------------------------- */

bool state_moves_are_hurried(const struct node *node)
{
    return node->states->rereplication.is_urgent ||
           node->states->accepts_survivors;
}

void state_moves_rest(struct node *node, uint64_t ms)
{
    node->states->rereplication.due_ms =
        node->now_ms + (state_moves_are_hurried(node) ? URGENT_PAUSE_MS : ms);
}

bool state_moves_have_capacity(const struct rereplication *rereplication)
{
    return rereplication->count < STATE_MOVES_MAX ||
           rereplication->count < rereplication->window;
}

/* Returns the pause for each move. New members are not ready until the states
 * have their replicas, which would take a large cluster an hour with pauses. So
 * its moves are limited only by STATE_MOVES_MAX. */
static uint64_t each_ms(const struct node *node)
{
    return membership_has_standbys(node) &&
                   node->machine.registry.sandboxes.count > PACED_MAX
               ? 0
               : EACH_MS;
}

/* A sleeping sandbox that changes its store or has only one replica gets a
 * shorter pause, since no write waits for its state. */
static void add_pause(struct node *node, const struct move *move, size_t size)
{
    struct rereplication *rereplication = &node->states->rereplication;
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, move->key);

    if ((move->changes_store || move->is_only_copy) && sandbox != NULL &&
        sandbox->status == SANDBOX_SLEEPING) {
        rereplication->due_us +=
            SLEEPER_US + (uint64_t)size * 1000 / BYTES_PER_MS;
        rereplication->due_ms += rereplication->due_us / 1000;
        rereplication->due_us %= 1000;
    } else {
        rereplication->due_ms += each_ms(node) + size / BYTES_PER_MS;
    }
}

/* Adjusts the pause and the window after a state of `size` bytes was copied. */
static void count_move(struct node *node, const struct move *move, size_t size)
{
    struct rereplication *rereplication = &node->states->rereplication;
    size_t faded =
        rereplication->big_size - rereplication->big_size / URGENT_MOVES_MAX;

    if (!state_moves_are_hurried(node) && !move->is_awaited) {
        add_pause(node, move, size);
        if (!move->changes_store) {
            return;
        }
    }
    rereplication->big_size = size > faded ? size : faded;
    rereplication->window = (uint32_t)size_min(
        size_min(rereplication->window + 1, URGENT_MOVES_MAX),
        URGENT_BYTES_MAX / (rereplication->big_size + 1));
}

/* --- One move ------------------------------------------------------------- */

static void moved(struct node *node, void *arg,
                  const struct command_result *result)
{
    struct rereplication *rereplication = &node->states->rereplication;

    if (result != NULL && result->rv == 0) {
        rereplication->done++;
    }
    end_move(node, (struct move *)arg);
    if (result != NULL) {
        rereplication_continue(node);
    }
}

/* After a failed move the old replicas still refuse writes, as they have
 * promised. So the state is moved to these same replicas, which gives their set
 * a new number. */
static void go_back(struct node *node, const struct move *move)
{
    struct rereplication *rereplication = &node->states->rereplication;
    struct command command = {0};
    struct replica_set replica_set;

    ensure(move->replica_set != 0);
    state_moves_rest(node, FAILED_MS);
    rereplication->window = 0;
    if (!registry_find_replica_set(&node->machine.registry, move->key,
                                   &replica_set) ||
        replica_set.next == NULL ||
        replica_set.next->number != move->replica_set) {
        return; /* it has ended, or another leader moves it */
    }
    replica_choice_stay(&replica_set, &command);
    if (move->is_back || state_moves_begin(node, move->key, move->created_epoch,
                                           true, &command) != 0) {
        rereplication->retry_ms = node->now_ms + RETRY_MS;
    }
}

static void copied(struct node *node, struct states_task *task,
                   const struct state_completion *done)
{
    struct rereplication *rereplication = &node->states->rereplication;
    struct move *move = LIST_ENTRY(task, struct move, task);
    struct command command = {.type = COMMAND_MOVED,
                              .id = move->key,
                              .replica_set.number = move->replica_set};

    ensure(done->type == STATE_MOVE);
    if (done->rv == 0 && move->has_survivors) {
        survivors_copied(node, move->key, done->value);
    }
    if (done->rv != 0) {
        log_line(LOG_INFO, "state_not_moved", "home=%llu cause=%s",
                 (unsigned long long)move->replica_set, err_atom(done->rv));
        if (done->rv == ERR_TIMEOUT && rereplication->move_ms < MOVE_MAX_MS) {
            rereplication->move_ms *= 2;
        }
        go_back(node, move);
    } else if (consensus_propose(node, &command, moved, move) == 0) {
        count_move(node, move, done->value.size);
        return;
    }
    end_move(node, move); /* the next scan finds it again */
}

/* MOVE is applied, so the next replica set has its number. Starts the promises
 * and the copy, unless a newer move has begun. */
static void begun(struct node *node, void *arg,
                  const struct command_result *result)
{
    struct move *move = (struct move *)arg;
    struct state_request request = {
        .type = STATE_MOVE,
        .id = move->key,
        .created_epoch = move->created_epoch,
        .deadline_ms = node->now_ms + node->states->rereplication.move_ms,
        .user = (uintptr_t)&move->task};
    struct replica_set replica_set;

    ensure(move->replica_set == 0);
    if (result == NULL || result->rv != 0 ||
        !registry_find_replica_set(&node->machine.registry, move->key,
                                   &replica_set) ||
        replica_set.next == NULL || replica_set.next->number != result->index ||
        !states_find_replica_set(node, &request)) {
        end_move(node, move);
        return;
    }
    move->replica_set = replica_set.next->number;
    move->began_ms = node->now_ms;
    request.replica_set = move->replica_set;
    request.next_count = replica_set.next->count;
    memcpy(request.next, replica_set.next->replicas,
           replica_set.next->count * sizeof(replica_set.next->replicas[0]));
    survivors_ask(node, &request);
    move->has_survivors = request.asks_all;
    if (states_start(node, &request) != 0) {
        end_move(node, move);
    }
}

int state_moves_begin(struct node *node, struct bytes key,
                      uint64_t created_epoch, bool is_back,
                      struct command *command)
{
    struct move *move = mem_alloc(sizeof(*move) + key.size);
    struct replica_set replica_set;
    int rv;

    if (move == NULL) {
        return ERR_NOMEM;
    }
    memcpy(move + 1, key.data, key.size);
    move->key = bytes_of(move + 1, key.size);
    move->created_epoch = created_epoch;
    move->is_back = is_back;
    if (registry_find_replica_set(&node->machine.registry, key, &replica_set)) {
        move->is_awaited = replica_set.next != NULL;
        move->is_only_copy = replica_set.count == 1;
        move->changes_store =
            database_is_among(replica_set.replicas, replica_set.count) !=
            database_is_among(command->replicas, command->replica_count);
    }
    move->task.done = copied;
    command->type = COMMAND_MOVE;
    command->id = move->key;
    command->replica_set.created_epoch = created_epoch;
    rv = consensus_propose(node, command, begun, move);
    if (rv != 0) {
        mem_free(move);
        return rv;
    }
    list_append(&node->states->rereplication.moves, &move->link);
    node->states->rereplication.count++;
    return 0;
}

/* The time limit grows for big states. A move to members that are down must not
 * use that time, since reads and writes of its state wait. */
void state_moves_limit(struct node *node, uint64_t limit_ms)
{
    LIST_FOREACH (link, &node->states->rereplication.moves) {
        struct move *move = LIST_ENTRY(link, struct move, link);
        struct replica_set set;

        if (move->replica_set != 0 &&
            node->now_ms - move->began_ms >= limit_ms &&
            registry_find_replica_set(&node->machine.registry, move->key,
                                      &set) &&
            set.next != NULL &&
            !database_is_among(set.next->replicas, set.next->count) &&
            !replica_sets_has_majority(node, set.next->replicas,
                                       set.next->count)) {
            state_expire(node->states->table, (uintptr_t)&move->task,
                         node->now_ms);
        }
    }
}

void state_moves_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->states->rereplication.moves)) !=
           NULL) {
        mem_free(LIST_ENTRY(first, struct move, link));
    }
}
