/* SPDX-License-Identifier: Apache-2.0 */
#include "state/table.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"

enum {
    IDLE_MAX = 64,         /* operations kept for the next requests */
    IDLE_BYTES_MAX = 8192, /* memory that each of their buffers may keep */
    BALLOT_RANDOM_BITS = 40,
    /* A state moves within some flushes of disks. */
    LOOK_MS = 10,
    EXTENSION_MS = 2000,
    BIG_SIZE = 16 * 1024, /* the link, not the disk, decides its time */
};

/* The last round. A later seal can only reach the same one. */
#define BALLOT_ROUND_MAX ((UINT64_C(1) << (64 - BALLOT_RANDOM_BITS)) - 1)

int state_table_new(uint64_t own_id, uint64_t seed,
                    struct state_table **ret_table)
{
    struct state_table *table = mem_alloc(sizeof(*table));

    if (table == NULL) {
        return ERR_NOMEM;
    }
    /* Two members of a simulation may have the same seed, but need different
     * ballots. */
    rng_init(&table->rng, own_id);
    rng_init(&table->rng, seed ^ rng_next(&table->rng));
    /* Random, so that an answer to an earlier run of this member matches no
     * ticket. */
    table->next_ticket = rng_next(&table->rng);
    map_init(&table->by_ticket, STATE_OPERATIONS_MAX, rng_next(&table->rng));
    heap_init(&table->timers, STATE_OPERATIONS_MAX);
    list_init(&table->finished);
    list_init(&table->idle);
    *ret_table = table;
    return 0;
}

void state_follow(struct state_table *table,
                  state_replica_set_cb *find_replica_set, void *arg)
{
    table->find_replica_set = find_replica_set;
    table->find_replica_set_arg = arg;
}

void state_note_transfer(struct state_table *table, uint64_t replica,
                         uint64_t at_ms)
{
    progress_note_transfer(&table->progress, replica, at_ms);
}

static void free_operation(struct operation *operation)
{
    operation_close(operation);
    mem_free(operation);
}

static void free_list(struct list *head)
{
    struct list *node;

    while ((node = list_take_first(head)) != NULL) {
        free_operation(LIST_ENTRY(node, struct operation, link));
    }
}

void state_table_free(struct state_table *table)
{
    size_t position = 0;
    struct operation *operation;

    if (table == NULL) {
        return;
    }
    while ((operation = map_next(&table->by_ticket, &position)) != NULL) {
        free_operation(operation);
    }
    free_list(&table->finished);
    free_list(&table->idle);
    map_close(&table->by_ticket);
    heap_close(&table->timers);
    mem_free(table);
}

/* --- Operations come and go ----------------------------------------------- */

static struct operation *take_operation(struct state_table *table)
{
    struct list *node = list_take_first(&table->idle);
    struct operation *operation;

    if (node != NULL) {
        table->idle_count--;
        return LIST_ENTRY(node, struct operation, link);
    }
    operation = mem_alloc(sizeof(*operation));
    if (operation != NULL) {
        operation_init(operation);
    }
    return operation;
}

static void give_operation(struct state_table *table,
                           struct operation *operation)
{
    if (table->idle_count >= IDLE_MAX) {
        free_operation(operation);
        return;
    }
    operation_clear(operation, IDLE_BYTES_MAX);
    list_append(&table->idle, &operation->link);
    table->idle_count++;
}

void table_begin_call(struct state_table *table)
{
    struct list *node;

    while ((node = list_take_first(&table->finished)) != NULL) {
        struct operation *operation = LIST_ENTRY(node, struct operation, link);

        ensure(table->bytes_held >= operation_store_size(operation));
        table->bytes_held -= operation_store_size(operation);
        give_operation(table, operation);
    }
    table->send_count = 0;
    table->completion_count = 0;
}

void table_end_call(const struct state_table *table,
                    struct state_effects *effects)
{
    *effects =
        (struct state_effects){.sends = table->sends,
                               .send_count = table->send_count,
                               .completions = table->completions,
                               .completion_count = table->completion_count};
}

static struct bytes ticket_key(const struct operation *operation)
{
    return bytes_of(&operation->ticket, sizeof(operation->ticket));
}

static void set_timer(struct state_table *table, struct operation *operation,
                      uint64_t at_ms)
{
    int rv;

    heap_remove(&table->timers, &operation->timer);
    operation->timer.key = at_ms < operation->request.deadline_ms
                               ? at_ms
                               : operation->request.deadline_ms;
    rv = heap_put(&table->timers, &operation->timer);
    ensure(rv == 0); /* There was room for it before. */
}

bool table_has_room(const struct state_table *table, size_t size)
{
    return table->bytes_held + size <= STATE_OPERATION_BYTES_MAX;
}

int table_add(struct state_table *table, const struct state_request *request,
              struct operation **ret_operation)
{
    struct operation *operation = take_operation(table);
    int rv;

    if (operation == NULL) {
        return ERR_NOMEM;
    }
    rv = operation_prepare(operation, request);
    if (rv == 0) {
        operation->ticket = table->next_ticket++;
        rv = map_put(&table->by_ticket, ticket_key(operation), operation);
    }
    if (rv == 0) {
        operation->timer.key = request->deadline_ms;
        rv = heap_put(&table->timers, &operation->timer);
        if (rv != 0) {
            (void)map_remove(&table->by_ticket, ticket_key(operation));
        }
    }
    if (rv != 0) {
        give_operation(table, operation);
        return rv == ERR_LIMIT ? ERR_BUSY : rv;
    }
    table->bytes_held += operation_store_size(operation);
    *ret_operation = operation;
    return 0;
}

struct operation *table_find(const struct state_table *table, uint64_t ticket)
{
    return map_get(&table->by_ticket, bytes_of(&ticket, sizeof(ticket)));
}

void table_complete(struct state_table *table, struct operation *operation,
                    int status, struct state_version version)
{
    struct state_completion *completion =
        &table->completions[table->completion_count];
    bool has_value = status == 0 && operation->request.type != STATE_WRITE &&
                     operation->has_newest && operation->newest_has_value;

    ensure(operation->phase != OPERATION_OVER);
    ensure(table->completion_count < TABLE_TICK_OPERATIONS_MAX);
    if (operation->is_for_read) {
        operation->request.type = STATE_READ;
    }
    table->completion_count++;
    *completion = (struct state_completion){
        .user = operation->request.user,
        .type = operation->request.type,
        .rv = status,
        .version = version,
        .found = operation->newest.version,
        .found_replica_set = operation->newest.replica_set,
        .replica_set = operation->request.replica_set,
        .is_upkeep =
            operation->request.has_task ||
            (operation->request.type == STATE_READ &&
             (operation->request.only_version || operation->request.is_repair)),
        .record = &operation->record,
        .request = &operation->request,
        .ticket = operation->ticket,
        .has_value = has_value};
    if (status == 0 && operation->phase == OPERATION_STORE) {
        completion->unconfirmed =
            ((1U << operation->request.replica_count) - 1) &
            ~operation->answered;
    }
    if (has_value) {
        completion->value = operation->blob != NULL
                                ? operation->value
                                : state_message_value(&operation->store);
        completion->blob = operation->blob;
    }
    (void)map_remove(&table->by_ticket, ticket_key(operation));
    heap_remove(&table->timers, &operation->timer);
    operation->phase = OPERATION_OVER;
    list_append(&table->finished, &operation->link);
}

/* --- Phases --------------------------------------------------------------- */

void table_send(struct state_table *table, struct operation *operation,
                uint64_t now_ms)
{
    struct state_send send = operation_message(operation);
    unsigned done =
        operation->answered | operation->refused | operation->failed;

    if (operation->retries > 0 && operation->request.limit_ms != 0) {
        done |= progress_find_behind(&table->progress, operation, now_ms);
    }
    for (uint32_t i = 0; i < operation->request.replica_count; i++) {
        if ((done & (1U << i)) == 0) {
            ensure(table->send_count < TABLE_SENDS_MAX);
            send.to = operation->request.replicas[i];
            table->sends[table->send_count] = send;
            table->send_count++;
        }
    }
    operation->again_ms = now_ms + operation_patience_ms(operation);
    set_timer(table, operation, operation->again_ms);
    if (operation->is_away) {
        table_look_soon(table, operation, now_ms);
    }
}

/* Gives the operation a new ticket, so that answers to its earlier requests
 * match nothing. */
static void renew_ticket(struct state_table *table, struct operation *operation,
                         uint64_t ticket)
{
    int rv;

    (void)map_remove(&table->by_ticket, ticket_key(operation));
    operation->ticket = ticket;
    rv = map_put(&table->by_ticket, ticket_key(operation), operation);
    ensure(rv == 0); /* One place has just become free. */
}

/* Chooses a ballot that is unique among the seals of an epoch, and above those
 * that refused this one: a round, then random bits. */
static uint64_t choose_ballot(struct state_table *table, uint64_t seen)
{
    uint64_t round = seen >> BALLOT_RANDOM_BITS;

    if (round < BALLOT_ROUND_MAX) {
        round++;
    }
    return round << BALLOT_RANDOM_BITS |
           rng_next(&table->rng) >> (64 - BALLOT_RANDOM_BITS);
}

void table_begin_query(struct state_table *table, struct operation *operation,
                       uint64_t now_ms)
{
    if (operation->request.type == STATE_SEAL) {
        operation->ballot = choose_ballot(table, operation->ballot_seen);
    }
    if (operation->request.type != STATE_WRITE) {
        table->bytes_held -= operation_store_size(operation);
        operation_drop_store(operation);
    }
    renew_ticket(table, operation, table->next_ticket++);
    operation_begin_query(operation, operation->ticket);
    operation->asked_ms = now_ms;
    table_send(table, operation, now_ms);
}

void table_begin_store(struct state_table *table, struct operation *operation,
                       struct state_stamp stamp, unsigned holds,
                       uint64_t now_ms)
{
    renew_ticket(table, operation, table->next_ticket++);
    operation_begin_store(operation, operation->ticket, stamp, holds);
    table_send(table, operation, now_ms);
}

/* The pause is random, so that one of two seals can finish. */
void table_begin_backoff(struct state_table *table, struct operation *operation,
                         uint64_t now_ms)
{
    operation->phase = OPERATION_BACKOFF;
    operation->again_ms = now_ms + 1 + rng_below(&table->rng, STATE_RETRY_MS);
    set_timer(table, operation, operation->again_ms);
    if (operation->is_away) {
        table_look_soon(table, operation, now_ms);
    }
}

/* Leaves the operation some time after `from_ms`, as far as its limit allows.
 */
static void postpone(struct state_request *request, uint64_t from_ms)
{
    request->deadline_ms =
        u64_max(request->deadline_ms,
                u64_min(from_ms + EXTENSION_MS, request->limit_ms));
}

void table_await_all(struct state_table *table, struct operation *operation,
                     uint64_t now_ms)
{
    /* Writing the state instead takes about as long as the majority took. */
    uint64_t took_ms = u64_minus(now_ms, operation->asked_ms);
    uint64_t wait_ms = table->has_waited_in_vain
                           ? u64_min(took_ms / 2 + 1, STATE_KEEP_WAIT_MS)
                           : STATE_KEEP_WAIT_MS;

    /* The write would share the links with the answer that is on its way. */
    if (operation_store_size(operation) >= BIG_SIZE &&
        progress_is_made(&table->progress, operation, now_ms)) {
        wait_ms = u64_max(wait_ms, 2 * took_ms);
    }
    if (!operation->awaits_all) {
        operation->awaits_all = true;
        postpone(&operation->request, now_ms + wait_ms);
        set_timer(table, operation, now_ms + wait_ms);
    }
}

void table_await_others(struct state_table *table, struct operation *operation,
                        uint64_t now_ms)
{
    operation->lacks_base = true;
    if (operation->timer.key > now_ms + STATE_BASE_WAIT_MS) {
        set_timer(table, operation, now_ms + STATE_BASE_WAIT_MS);
    }
}

void state_expire(struct state_table *table, uint64_t user, uint64_t now_ms)
{
    struct operation *operation;
    size_t position = 0;

    while ((operation = map_next(&table->by_ticket, &position)) != NULL) {
        if (operation->request.user == user) {
            operation->request.deadline_ms = now_ms;
            set_timer(table, operation, now_ms);
        }
    }
}

void table_look_soon(struct state_table *table, struct operation *operation,
                     uint64_t now_ms)
{
    if (operation->timer.key > now_ms + LOOK_MS) {
        set_timer(table, operation, now_ms + LOOK_MS);
    }
}

/* Begins from the start. A write that has its number keeps it. */
static void begin_again(struct state_table *table, struct operation *operation,
                        uint64_t now_ms)
{
    struct state_stamp stamp = {.version = operation->stored};

    /* An interrupted seal has left a higher ballot, which refuses this read's
     * write-back for good. Only another seal of that epoch gets past it. */
    if (operation->request.type == STATE_READ && operation->ballot_seen != 0 &&
        stamp.version.epoch != 0 && stamp.version.seq == 0) {
        /* After an error it is refused again, and comes back here. */
        (void)operation_seal_for_read(operation, stamp.version.epoch);
    }
    if (operation->request.type == STATE_WRITE && stamp.version.epoch != 0 &&
        !operation->request.checks_seq) {
        table_begin_store(table, operation, stamp, 0, now_ms);
    } else {
        table_begin_query(table, operation, now_ms);
    }
}

/* A takeover changes a replica, and keeps the number. */
static bool is_later_replica_set(const struct state_request *now,
                                 const struct state_request *before)
{
    return now->replica_set > before->replica_set ||
           (now->replica_set == before->replica_set &&
            now->replica_count == before->replica_count &&
            memcmp(now->replicas, before->replicas,
                   now->replica_count * sizeof(now->replicas[0])) != 0);
}

/* Returns whether the operation has to go elsewhere, and sends it there. */
static bool follow_replica_set(struct state_table *table,
                               struct operation *operation, uint64_t now_ms)
{
    struct state_request now = operation->request;
    size_t before = operation_store_size(operation);

    if (table->find_replica_set == NULL || now.type == STATE_MOVE ||
        now.replica_set == STATE_REPLICA_SET_ANY) {
        return false;
    }
    if (!table->find_replica_set(table->find_replica_set_arg, &now)) {
        if (operation->is_away) {
            table_complete(table, operation, ERR_NOT_FOUND,
                           (struct state_version){0});
        }
        return operation->is_away;
    }
    if (!is_later_replica_set(&now, &operation->request) ||
        operation_follow(operation, &now) != 0) {
        return false;
    }
    table->bytes_held -= before;
    table->bytes_held += operation_store_size(operation);
    begin_again(table, operation, now_ms);
    return true;
}

void table_extend(const struct state_table *table, struct operation *operation,
                  uint64_t now_ms)
{
    if (operation->request.deadline_ms <= now_ms &&
        progress_is_made(&table->progress, operation, now_ms)) {
        postpone(&operation->request, now_ms);
    }
}

void table_go_on(struct state_table *table, struct operation *operation,
                 uint64_t now_ms)
{
    if (follow_replica_set(table, operation, now_ms)) {
        return;
    }
    if (operation->is_away && now_ms < operation->again_ms) {
        set_timer(table, operation,
                  operation->again_ms < now_ms + LOOK_MS ? operation->again_ms
                                                         : now_ms + LOOK_MS);
    } else if (operation->phase == OPERATION_BACKOFF) {
        begin_again(table, operation, now_ms);
    } else if (operation->refused != 0 && operation->retries > 0 &&
               !operation->is_away) {
        /* The silent replicas may be down. A new attempt, with a higher ballot
         * or a newer version, can do without them. */
        table_begin_backoff(table, operation, now_ms);
    } else {
        operation->retries++;
        table_send(table, operation, now_ms);
    }
}
