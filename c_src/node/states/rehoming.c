/* SPDX-License-Identifier: Apache-2.0
 * The leader's work on homes: finds the states that lack replicas, or have them
 * where none should be, and moves them, a few at a time.
 *
 *   scan ──MOVE──▶ applied ──▶ promise, copy ──MOVED──▶ applied ──▶ the next
 * one
 *
 * Writes of a state wait while it moves. So a move only begins while most of
 * its replicas are connected, the old ones and the next ones. A leader that
 * takes over first restarts the moves in progress.
 *
 * While a leaver waits, only its states move, and without pauses. Their sizes
 * are not known before, so the number of moves at a time grows with each move,
 * as far as the sizes seen until then allow. The same holds for moves that the
 * log has already, such as those of sandboxes that get a chain. */
#include "base/err.h"
#include "base/mem.h"
#include "node/membership/membership.h"
#include "node/states/internal.h"
#include "placement/home.h"
#include "registry/conflict_copies.h"
#include "registry/tables.h"

enum {
    MOVES_MAX = 8,     /* at a time */
    RENEWALS_MAX = 64, /* moves, up to which a replica gets a new copy */
    URGENT_MOVES_MAX = 256,
    URGENT_BYTES_MAX = 16 * 1024 * 1024,
    URGENT_PAUSE_MS = 200, /* in place of FAILED_MS and PAUSE_MS */
    EACH_MS = 4,           /* on average, so that other calls don't feel it */
    PACED_MAX = 15000,     /* states: a minute at that pace */
    SCAN_MAX = 5000,       /* states that are looked at in a tick */
    MOVE_MS = 5000,        /* then another move begins */
    MOVE_MAX_MS = 40000,   /* for big states */
    CREDIT_MS = 100,       /* of idle time that is made up for */
    FAILED_MS = 10000,     /* after a move that failed */
    PAUSE_MS = 1000,       /* after a scan that found nothing to begin */
    BYTES_PER_MS = 32768   /* of states, on average */
};

struct move {
    struct states_task task;
    struct list link; /* in node->states->rehoming.moves */
    uint64_t birth;
    uint64_t home;    /* the next one; 0: not yet in the log */
    bool is_back;     /* to the replicas that the state has */
    bool is_awaited;  /* the log had a move of this state before */
    struct bytes key; /* after this structure */
};

static int begin(struct node *node, struct bytes key, uint64_t birth,
                 bool is_back, struct command *command);

/* Names the replicas that a state has. */
static void stay(const struct home *home, struct command *command)
{
    command->replica_count = home->count;
    memcpy(command->replicas, home->replicas,
           home->count * sizeof(home->replicas[0]));
}

static void end_move(struct node *node, struct move *move)
{
    list_remove(&move->link);
    node->states->rehoming.count--;
    mem_free(move);
}

static bool is_under_way(const struct node *node, struct bytes key)
{
    LIST_FOREACH (link, &node->states->rehoming.moves) {
        if (bytes_equal(LIST_ENTRY(link, struct move, link)->key, key)) {
            return true;
        }
    }
    return false;
}

/* --- Pace ----------------------------------------------------------------- */

static void rest(struct node *node, uint64_t ms)
{
    struct rehoming *rehoming = &node->states->rehoming;

    rehoming->due_ms =
        node->now_ms + (rehoming->is_urgent ? URGENT_PAUSE_MS : ms);
}

static bool has_room(const struct rehoming *rehoming)
{
    return rehoming->count < MOVES_MAX || rehoming->count < rehoming->window;
}

/* New members are not ready until the states have their replicas, which would
 * take a large cluster an hour. Its moves are limited only by MOVES_MAX. */
static uint64_t each_ms(const struct node *node)
{
    return membership_has_standbys(node) &&
                   node->machine.registry.sandboxes.count > PACED_MAX
               ? 0
               : EACH_MS;
}

static void count_move(struct node *node, const struct move *move, size_t size)
{
    struct rehoming *rehoming = &node->states->rehoming;
    size_t faded = rehoming->big_size - rehoming->big_size / URGENT_MOVES_MAX;

    if (!rehoming->is_urgent && !move->is_awaited) {
        rehoming->due_ms += each_ms(node) + size / BYTES_PER_MS;
        return;
    }
    rehoming->big_size = size > faded ? size : faded;
    rehoming->window =
        (uint32_t)size_min(size_min(rehoming->window + 1, URGENT_MOVES_MAX),
                           URGENT_BYTES_MAX / (rehoming->big_size + 1));
}

/* --- One move ------------------------------------------------------------- */

static void moved(struct node *node, void *arg,
                  const struct command_result *result)
{
    struct rehoming *rehoming = &node->states->rehoming;

    rehoming->done += result != NULL && result->rv == 0;
    end_move(node, (struct move *)arg);
    if (result != NULL) {
        rehoming_go_on(node);
    }
}

/* After a failed move the old replicas refuse writes. They become a home of
 * their own again, under another number. */
static void go_back(struct node *node, const struct move *move)
{
    struct rehoming *rehoming = &node->states->rehoming;
    struct command command = {0};
    struct home home;

    rest(node, FAILED_MS);
    rehoming->window = 0;
    if (!registry_find_home(&node->machine.registry, move->key, &home) ||
        home.next == NULL || home.next->number != move->home) {
        return; /* it has ended, or another leader moves it */
    }
    stay(&home, &command);
    if (move->is_back ||
        begin(node, move->key, move->birth, true, &command) != 0) {
        rehoming->retry_ms = node->now_ms + PAUSE_MS;
    }
}

static void copied(struct node *node, struct states_task *task,
                   const struct state_completion *done)
{
    struct rehoming *rehoming = &node->states->rehoming;
    struct move *move = LIST_ENTRY(task, struct move, task);
    struct command command = {
        .type = COMMAND_MOVED, .id = move->key, .home.number = move->home};

    if (done->rv != 0) {
        log_line(LOG_INFO, "state_not_moved", "home=%llu cause=%s",
                 (unsigned long long)move->home, err_atom(done->rv));
        if (done->rv == ERR_TIMEOUT && rehoming->move_ms < MOVE_MAX_MS) {
            rehoming->move_ms *= 2;
        }
        go_back(node, move);
    } else if (consensus_propose(node, &command, moved, move) == 0) {
        count_move(node, move, done->value.size);
        return;
    }
    end_move(node, move); /* the next scan finds it again */
}

/* The entry is applied, so the next home has its number. */
static void begun(struct node *node, void *arg,
                  const struct command_result *result)
{
    struct move *move = (struct move *)arg;
    struct state_request request = {
        .type = STATE_MOVE,
        .id = move->key,
        .birth = move->birth,
        .deadline_ms = node->now_ms + node->states->rehoming.move_ms,
        .user = (uintptr_t)&move->task};
    struct home home;

    if (result == NULL || result->rv != 0 ||
        !registry_find_home(&node->machine.registry, move->key, &home) ||
        home.next == NULL || home.next->number != result->index ||
        !states_find_home(node, &request)) {
        end_move(node, move);
        return;
    }
    move->home = home.next->number;
    request.home = move->home;
    request.next_count = home.next->count;
    memcpy(request.next, home.next->replicas,
           home.next->count * sizeof(home.next->replicas[0]));
    survivors_ask(node, &request);
    if (states_start(node, &request) != 0) {
        end_move(node, move);
    }
}

static int begin(struct node *node, struct bytes key, uint64_t birth,
                 bool is_back, struct command *command)
{
    struct move *move = mem_alloc(sizeof(*move) + key.size);
    struct home home;
    int rv;

    if (move == NULL) {
        return ERR_NOMEM;
    }
    memcpy(move + 1, key.data, key.size);
    move->key = bytes_of(move + 1, key.size);
    move->birth = birth;
    move->is_back = is_back;
    move->is_awaited =
        registry_find_home(&node->machine.registry, key, &home) &&
        home.next != NULL;
    move->task.done = copied;
    command->type = COMMAND_MOVE;
    command->id = move->key;
    command->home.birth = birth;
    rv = consensus_propose(node, command, begun, move);
    if (rv != 0) {
        mem_free(move);
        return rv;
    }
    list_append(&node->states->rehoming.moves, &move->link);
    node->states->rehoming.count++;
    return 0;
}

/* Returns whether this member may begin moves. */
static bool may_lead(const struct node *node)
{
    return consensus_is_leader(node) && consensus_is_caught_up(node) &&
           node->machine.version >= COMMAND_VERSION_3 &&
           !membership_is_joint(consensus_membership(node));
}

/* --- Which states --------------------------------------------------------- */

static bool is_among(uint64_t member, const uint64_t *members, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (members[i] == member) {
            return true;
        }
    }
    return false;
}

/* Chooses the next home among the members that are connected, and the replicas
 * that it has. Returns how many replicas there could be. */
static size_t choose_among(const struct node *node, struct bytes key,
                           const struct home *home, bool takes_leavers,
                           struct command *command)
{
    uint64_t members[MEMBERSHIP_VOTERS_MAX];
    uint32_t member_count = homes_members(node, home->wanted, members);
    struct placement_home state = {.id = key,
                                   .replicas = home->replicas,
                                   .replica_count = home->count,
                                   .wanted = home->wanted,
                                   .members = members};

    for (uint32_t i = 0; i < member_count; i++) {
        const struct member *member = members_by_id(&node->members, members[i]);

        if (((member != NULL && member->is_up) ||
             is_among(members[i], home->replicas, home->count)) &&
            (takes_leavers || !member_leaves(member))) {
            members[state.member_count++] = members[i];
        }
    }
    command->replica_count =
        (uint8_t)placement_choose_home(&state, command->replicas);
    return home->wanted < member_count ? home->wanted : member_count;
}

static bool goes_to_database(const struct node *node, struct bytes key,
                             const struct home *home)
{
    enum state_store store = postgres_misplaced(node, key, home);

    return database_is_among(home->replicas, home->count)
               ? store != STORE_MEMBERS
               : store == STORE_POSTGRES && postgres_is_available(node);
}

/* Returns whether to move to the next home now: if it is another one, if an
 * earlier move is to be completed, or if `is_forced`. */
static bool choose(const struct node *node, struct bytes key,
                   const struct home *home, bool is_forced,
                   struct command *command)
{
    size_t least = choose_among(node, key, home, true, command);
    bool is_same = true;

    if (goes_to_database(node, key, home)) {
        command->replica_count = 1;
        command->replicas[0] = DATABASE_REPLICA;
        return homes_has_majority(node, home->replicas, home->count);
    }
    if (homes_is_urgent(node, command->replicas, command->replica_count)) {
        (void)choose_among(node, key, home, false, command);
    }
    if (homes_is_urgent(node, home->replicas, home->count)) {
        least = 1;
    }
    for (size_t i = 0; i < command->replica_count; i++) {
        is_same &= is_among(command->replicas[i], home->replicas, home->count);
    }
    if (home->next == NULL && !is_forced &&
        ((is_same && command->replica_count == home->count) ||
         command->replica_count < least)) {
        return false; /* it is complete, or another member has to come first */
    }
    if (!homes_has_majority(node, home->replicas, home->count) &&
        !survivors_suffice(node, home->replicas, home->count)) {
        return false;
    }
    if (!homes_has_majority(node, command->replicas, command->replica_count)) {
        stay(home, command);
        return home->next != NULL;
    }
    return true;
}

/* Begins the move of a state if it needs one. */
static void look_at(struct node *node, struct bytes key,
                    const struct home *home, bool is_forced)
{
    struct command command = {0};

    if (home->next == NULL && !is_forced &&
        (node->states->rehoming.is_urgent
             ? !homes_is_urgent(node, home->replicas, home->count)
             : homes_is_complete(node, home) &&
                   postgres_misplaced(node, key, home) == STORE_ANY)) {
        return;
    }
    if (home->count > 0 && choose(node, key, home, is_forced, &command) &&
        !is_under_way(node, key) &&
        begin(node, key, home->birth, false, &command) == 0) {
        node->states->rehoming.has_begun = true;
    }
}

/* With one or two replicas, the next write or seal mends a damaged one. */
void rehoming_renew(struct node *node, struct bytes key)
{
    struct home home;

    if (may_lead(node) && node->states->rehoming.count < RENEWALS_MAX &&
        registry_find_home(&node->machine.registry, key, &home) &&
        home.next == NULL && home.count > 2) {
        look_at(node, key, &home, true);
    }
}

static bool may_begin(const struct node *node)
{
    const struct rehoming *rehoming = &node->states->rehoming;

    return (rehoming->is_urgent ? has_room(rehoming)
                                : rehoming->count < MOVES_MAX) &&
           node->now_ms >= rehoming->due_ms;
}

/* These wait for nothing, since their writes do. */
static void look_at_moving(struct node *node)
{
    const struct homes *homes = &node->machine.registry.homes;

    LIST_FOREACH (link, &homes->moves) {
        struct bytes key = LIST_ENTRY(link, struct next_home, link)->key;
        struct home home;

        if (!has_room(&node->states->rehoming) ||
            node->now_ms < node->states->rehoming.retry_ms) {
            return;
        }
        if (registry_find_home(&node->machine.registry, key, &home)) {
            look_at(node, key, &home, false);
        }
    }
}

/* Returns whether it has looked at all of them. */
static bool look_at_copies(struct node *node)
{
    struct rehoming *rehoming = &node->states->rehoming;

    LIST_FOREACH (link, &node->machine.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);
        struct home home = registry_home_of_copy(copy);

        if (copy->number < rehoming->copy) {
            continue;
        }
        if (!may_begin(node) || rehoming->left == 0) {
            rehoming->copy = copy->number;
            return false;
        }
        rehoming->left--;
        postgres_pass_state(node, registry_key_of_copy(copy), &home);
        look_at(node, registry_key_of_copy(copy), &home, false);
    }
    rehoming->copy = 0;
    return true;
}

void rehoming_go_on(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct rehoming *rehoming = &node->states->rehoming;

    for (; rehoming->left > 0 && may_begin(node); rehoming->left--) {
        const struct sandbox *sandbox =
            map_next(&registry->sandboxes, &rehoming->position);
        struct home home;

        if (sandbox == NULL) {
            break;
        }
        home = registry_home_of(sandbox);
        postgres_pass_state(node, sandbox->id, &home);
        look_at(node, sandbox->id, &home, false);
    }
    if (rehoming->left == 0 || !may_begin(node) || !look_at_copies(node)) {
        return;
    }
    postgres_end_pass(node);
    rehoming->position = 0;
    rehoming->left = 0;
    if (!rehoming->has_begun) {
        rest(node, PAUSE_MS);
    }
    rehoming->has_begun = false;
}

void rehoming_tick(struct node *node)
{
    struct rehoming *rehoming = &node->states->rehoming;
    bool has_work;

    rehoming->left = 0;
    if (!may_lead(node)) {
        return;
    }
    if (rehoming->is_urgent != homes_are_urgent(node)) {
        rehoming->is_urgent = !rehoming->is_urgent;
        rehoming->window = 0;
        rehoming->big_size = 0;
        rehoming->due_ms = node->now_ms;
    }
    has_work = rehoming->is_urgent || homes_are_to_move(node) ||
               postgres_is_migrating(node);
    if (rehoming->move_ms == 0 || !has_work) {
        rehoming->move_ms = MOVE_MS;
    }
    if (!has_work) {
        rehoming->window = 0;
        return;
    }
    if (rehoming->due_ms + CREDIT_MS < node->now_ms) {
        rehoming->due_ms = node->now_ms - CREDIT_MS;
    }
    look_at_moving(node);
    /* Else the voters are about to change, or all of them are stopping. */
    if (membership_has_staying_majority(node) && !states_are_taken_over(node)) {
        rehoming->left = SCAN_MAX;
        rehoming_go_on(node);
    }
}

void rehoming_applied(struct node *node)
{
    struct rehoming *rehoming = &node->states->rehoming;

    if (rehoming->is_awaited && may_lead(node)) {
        rehoming->move_ms =
            rehoming->move_ms == 0 ? MOVE_MS : rehoming->move_ms;
        look_at_moving(node);
    }
    rehoming->is_awaited = false;
}

/* --- Replicas that are none any more -------------------------------------- */

void rehoming_event(struct node *node, const struct command_event *event)
{
    node->states->rehoming.is_awaited |=
        event->type == EVENT_CHANGED || event->type == EVENT_MOVED;
    for (size_t i = 0; i < event->left_count; i++) {
        if (event->left[i] == node->self->id &&
            state_db_retire(node->states->db, event->key, event->index) != 0) {
            log_line(LOG_WARN, "state_left_behind", "home=%llu",
                     (unsigned long long)event->index);
        }
    }
}

void rehoming_close(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->states->rehoming.moves)) != NULL) {
        mem_free(LIST_ENTRY(first, struct move, link));
    }
}
