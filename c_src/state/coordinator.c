/* SPDX-License-Identifier: Apache-2.0
 * The rules of the coordinator: it decides based on the answers and refusals of
 * a majority. */
#include "state/coordinator.h"

#include "base/ensure.h"
#include "base/err.h"
#include "state/mutation.h"
#include "state/table.h"

#define NOTHING ((struct state_version){0})

/* Returns whether all answers so far have the same, undamaged version. */
static bool is_unanimous(const struct operation *operation)
{
    return operation->holds == operation->answered &&
           (operation->refused | operation->failed) == 0;
}

/* Continues a seal whose version is not on a majority yet. */
static void keep_or_store(struct state_table *table,
                          struct operation *operation, struct state_stamp seal,
                          uint64_t now_ms)
{
    if (!operation->request.may_keep || !is_unanimous(operation)) {
        table_begin_store(table, operation, seal, 0, now_ms);
    } else if (operation_count(operation->holds) ==
               operation->request.replica_count) {
        table->has_waited_in_vain = false;
        table_complete(table, operation, 0, operation->newest.version);
    } else {
        table_await_all(table, operation, now_ms);
    }
}

static int finish_seal_query(struct state_table *table,
                             struct operation *operation, uint64_t now_ms)
{
    uint64_t epoch = operation->request.epoch;
    struct state_stamp seal = {.version = {.epoch = epoch},
                               .ballot = operation->ballot};
    struct state_stamp newest = operation->newest;

    if (!operation->has_newest) {
        if (epoch <= operation->request.created_epoch) {
            /* There was no earlier owner, whose unacknowledged write a later
             * seal could find. */
            table_complete(table, operation, 0, NOTHING);
            return 0;
        }
        if (operation_take_nothing(operation) != 0) {
            return ERR_NOMEM;
        }
        table->bytes_held += operation_store_size(operation);
        table_begin_store(table, operation, seal, 0, now_ms);
    } else if (newest.version.epoch == epoch &&
               operation_count(operation->holds) >=
                   operation_majority(operation)) {
        table_complete(table, operation, 0, newest.version);
    } else if (newest.version.epoch == epoch && newest.version.seq > 0) {
        /* An earlier seal of this epoch was complete, and the owner has written
         * since. */
        table_begin_store(table, operation, newest, operation->holds, now_ms);
    } else {
        keep_or_store(table, operation, seal, now_ms);
    }
    return 0;
}

static void finish_read_query(struct state_table *table,
                              struct operation *operation, uint64_t now_ms)
{
    if (!operation->has_newest) {
        table_complete(table, operation, 0, NOTHING);
    } else if (operation->request.only_version) {
        table_complete(table, operation, 0, operation->newest.version);
    } else if (operation_count(operation->holds) <
               operation_majority(operation)) {
        if (operation->request.needs_agreement) {
            table_complete(table, operation, ERR_BUSY, NOTHING);
            return;
        }
        table_begin_store(table, operation, operation->newest, operation->holds,
                          now_ms);
    } else {
        if (operation->has_lost || operation->request.is_repair) {
            /* Repairs damaged replicas after the operation is complete. */
            table_begin_store(table, operation, operation->newest,
                              operation->holds, now_ms);
        }
        table_complete(table, operation, 0, operation->newest.version);
    }
}

/* Continues a write. It gets the next number, unless it has one. */
static void finish_write_query(struct state_table *table,
                               struct operation *operation, uint64_t now_ms)
{
    const struct state_version newest = operation->newest.version;
    const uint64_t epoch = operation->request.epoch;
    const uint64_t newest_seq =
        operation->has_newest && newest.epoch == epoch ? newest.seq : 0;
    uint64_t seq = operation->stored.epoch != 0 ? operation->stored.seq
                                                : operation->request.seq;

    seq = seq != 0 ? seq : newest_seq + 1;
    if (seq < newest_seq || seq > STATE_NUMBER_MAX) {
        table_complete(table, operation, ERR_STALE_VERSION, newest);
        return;
    }
    table_begin_store(
        table, operation,
        (struct state_stamp){.version = {.epoch = epoch, .seq = seq}}, 0,
        now_ms);
}

/* Sends what the replicas in force have to the next ones. Without a state they
 * get "no state", as the first owner began with, so that they refuse earlier
 * replica sets as well. */
static int finish_move_query(struct state_table *table,
                             struct operation *operation, uint64_t now_ms)
{
    struct state_request *request = &operation->request;
    struct state_stamp stamp = {.version = {.epoch = request->created_epoch}};
    uint64_t sealed = operation->promised < request->granted
                          ? operation->promised
                          : request->granted;

    if (operation->has_newest && operation->newest.version.epoch < sealed) {
        /* A seal may have kept this version. Its promises stay behind, so the
         * next replicas get the version that it would have written. */
        stamp.version.epoch = sealed;
    } else if (operation->has_newest) {
        stamp = operation->newest;
    } else if (operation_take_nothing(operation) != 0) {
        return ERR_NOMEM;
    } else {
        table->bytes_held += operation_store_size(operation);
    }
    memcpy(request->replicas, request->next, sizeof(request->next));
    request->replica_count = request->next_count;
    table_begin_store(table, operation, stamp, 0, now_ms);
    return 0;
}

/* Ends a phase after the answers of a majority. */
static int finish_phase(struct state_table *table, struct operation *operation,
                        uint64_t now_ms)
{
    if (operation->phase == OPERATION_STORE) {
        table_complete(table, operation, 0, operation->stored);
        return 0;
    }
    switch (operation->request.type) {
    case STATE_SEAL:
        return finish_seal_query(table, operation, now_ms);
    case STATE_READ:
        finish_read_query(table, operation, now_ms);
        return 0;
    case STATE_WRITE:
        finish_write_query(table, operation, now_ms);
        return 0;
    case STATE_MOVE:
        return finish_move_query(table, operation, now_ms);
    }
    ensure_unreachable();
}

/* --- Answers -------------------------------------------------------------- */

/* Ends the phase when the remaining replicas can't complete it any more. */
static void check_hope(struct state_table *table, struct operation *operation,
                       uint64_t now_ms)
{
    unsigned lost = operation->refused | operation->failed;
    uint32_t count = operation->request.replica_count;

    if (count - operation_count(lost) >= operation_needed(operation) &&
        (operation_count(lost | operation->answered) < count ||
         !operation_lacks_newest(operation))) {
        return;
    }
    if (operation->refused != 0) {
        table_begin_backoff(table, operation, now_ms);
    } else {
        table_complete(table, operation,
                       operation->lacks_base ? ERR_REFUSED : operation->failure,
                       NOTHING);
    }
}

/* Continues after an answer if there are enough. On an error the answer must
 * count as lost. */
static int check_phase(struct state_table *table, struct operation *operation,
                       uint64_t now_ms)
{
    if (operation_count(operation->answered) < operation_needed(operation) ||
        operation_lacks_newest(operation)) {
        check_hope(table, operation, now_ms);
        return 0;
    }
    return finish_phase(table, operation, now_ms);
}

static void note_stale_epoch(struct state_table *table,
                             struct operation *operation, unsigned bit,
                             const struct state_message *answer,
                             uint64_t now_ms)
{
    struct state_version current = {.epoch = answer->promised};

    if (operation->is_for_read) {
        operation->ballot_seen = 0;
        if (operation_seal_for_read(operation, 0) == 0) {
            table_begin_backoff(table, operation, now_ms);
        } else {
            table_complete(table, operation, ERR_NOMEM, NOTHING);
        }
        return;
    }
    if (operation->request.type != STATE_READ) {
        table_complete(table, operation, ERR_STALE_EPOCH, current);
        return;
    }
    /* The seal may replace the version to be written back, so this read starts
     * again once the seal's result is there. */
    operation->refused |= bit;
    check_hope(table, operation, now_ms);
}

/* Handles a newer version, or another one with the same number. */
static int note_stale_version(struct state_table *table,
                              struct operation *operation, unsigned bit,
                              const struct state_message *answer,
                              uint64_t now_ms)
{
    if (operation->request.type == STATE_WRITE) {
        table_complete(table, operation, ERR_STALE_VERSION,
                       answer->stamp.version);
        return 0;
    }
    /* The replica has a newer version than the one to be written back, which is
     * as good. For a seal it is one of the owner of this epoch, who began with
     * the seal's result. */
    operation->answered |= bit;
    if (operation_count(operation->answered) >= operation_majority(operation)) {
        return finish_phase(table, operation, now_ms);
    }
    return 0;
}

/* Keeps the newest version of the replicas. ERR_NOMEM, ERR_BUSY: the answer
 * must count as lost. */
static int note_stored(struct state_table *table, struct operation *operation,
                       unsigned bit, const struct state_message *answer)
{
    int order = 1;
    size_t before = operation_store_size(operation);
    int rv;

    if (!answer->has_version) {
        return 0;
    }
    if (operation->has_newest) {
        order = state_stamp_compare(answer->stamp, operation->newest);
    }
    if (order == 0 && answer->crc == operation->newest_crc &&
        answer->has_value == operation->newest_has_value) {
        operation->holds |= bit;
    }
    if (order <= 0) {
        return 0;
    }
    if (!table_has_room(table, answer->value.size)) {
        return ERR_BUSY;
    }
    rv = operation_take_newest(operation, answer);
    if (rv == 0) {
        table->bytes_held -= before;
        table->bytes_held += operation_store_size(operation);
        operation->holds = bit;
    }
    return rv;
}

static int note_done(struct state_table *table, struct operation *operation,
                     unsigned bit, const struct state_message *answer,
                     uint64_t now_ms)
{
    int rv;

    if (operation->phase == OPERATION_QUERY) {
        if (operation->request.type == STATE_WRITE &&
            answer->promised > operation->request.epoch) {
            note_stale_epoch(table, operation, bit, answer, now_ms);
            return 0;
        }
        if (answer->promised > operation->promised) {
            operation->promised = answer->promised;
        }
        if (operation->request.replica_set == STATE_REPLICA_SET_ANY) {
            operation->record = state_replica_of(answer);
        }
        rv = note_stored(table, operation, bit, answer);
        if (rv != 0) {
            return rv;
        }
    }
    operation->answered |= bit;
    rv = check_phase(table, operation, now_ms);
    if (rv != 0) {
        operation->answered &= ~bit;
    }
    return rv;
}

/* Handles a replica that has promised and knows its version, but whose value is
 * damaged. Another one may have it. */
static int note_lost(struct state_table *table, struct operation *operation,
                     unsigned bit, const struct state_message *answer,
                     uint64_t now_ms)
{
    if (operation->request.type == STATE_WRITE) {
        /* This operation needs the number only. */
        return note_done(table, operation, bit, answer, now_ms);
    }
    if (!operation->has_lost ||
        state_stamp_compare(answer->stamp, operation->lost) > 0) {
        operation->has_lost = true;
        operation->lost = answer->stamp;
    }
    operation->failure = ERR_CORRUPT;
    operation->answered |= bit;
    return check_phase(table, operation, now_ms);
}

/* Handles a replica that has lost its promise and its version. */
static int note_damaged(struct state_table *table, struct operation *operation,
                        unsigned bit, uint64_t now_ms)
{
    int rv;

    operation->failure = ERR_CORRUPT;
    operation->failed |= bit;
    operation->damaged |= bit;
    rv = check_phase(table, operation, now_ms);
    if (rv != 0) {
        operation->failed &= ~bit;
        operation->damaged &= ~bit;
    }
    return rv;
}

/* Handles a replica that refuses this replica set, since the state moves.
 * Perhaps a majority doesn't know yet. Otherwise the operation follows the
 * state. */
static void note_stale_replica_set(struct state_table *table,
                                   struct operation *operation, unsigned bit,
                                   uint64_t now_ms)
{
    if (operation->request.type == STATE_MOVE) {
        table_complete(table, operation, ERR_CLOSED, NOTHING);
        return;
    }
    operation->refused |= bit;
    if (!operation->is_away) {
        operation->is_away = true;
        table_look_soon(table, operation, now_ms);
    }
    check_hope(table, operation, now_ms);
}

/* A replica's promise refuses a write-back even if it has that very version. It
 * then counts, or a read that always hears a stale replica first never ends. */
static bool has_written_back(const struct operation *operation,
                             const struct state_message *answer)
{
    return operation->request.type == STATE_READ &&
           (answer->status == STATE_STATUS_STALE_EPOCH ||
            answer->status == STATE_STATUS_STALE_BALLOT) &&
           answer->has_version &&
           state_stamp_compare(answer->stamp, operation->newest) == 0;
}

static int note_answer(struct state_table *table, struct operation *operation,
                       unsigned bit, const struct state_message *answer,
                       uint64_t now_ms)
{
    enum state_status status = answer->status;

    if (status == STATE_STATUS_OK && !state_message_is_intact(answer)) {
        status = STATE_STATUS_CORRUPT;
    } else if (has_written_back(operation, answer)) {
        status = STATE_STATUS_OK;
    }
    switch (status) {
    case STATE_STATUS_OK:
        return note_done(table, operation, bit, answer, now_ms);
    case STATE_STATUS_STALE_EPOCH:
        note_stale_epoch(table, operation, bit, answer, now_ms);
        return 0;
    case STATE_STATUS_STALE_VERSION:
        return note_stale_version(table, operation, bit, answer, now_ms);
    case STATE_STATUS_STALE_BALLOT:
        if (answer->promised_ballot > operation->ballot_seen) {
            operation->ballot_seen = answer->promised_ballot;
        }
        operation->refused |= bit;
        break;
    case STATE_STATUS_STALE_REPLICA_SET:
        note_stale_replica_set(table, operation, bit, now_ms);
        return 0;
    case STATE_STATUS_CORRUPT:
        return answer->has_version && operation->phase == OPERATION_QUERY
                   ? note_lost(table, operation, bit, answer, now_ms)
                   : note_damaged(table, operation, bit, now_ms);
    case STATE_STATUS_NO_BASE:
        if (STATE_IS_MUTATED(REFUSAL_COUNTS)) {
            return note_done(table, operation, bit, answer, now_ms);
        }
        operation->failed |= bit;
        table_await_others(table, operation, now_ms);
        break;
    case STATE_STATUS_NO_SPACE:
    case STATE_STATUS_IO:
    case STATE_STATUS_COUNT:
        operation->failed |= bit;
        operation->failure =
            status == STATE_STATUS_NO_SPACE ? ERR_NO_SPACE : ERR_IO;
        break;
    }
    check_hope(table, operation, now_ms);
    return 0;
}

/* --- Events --------------------------------------------------------------- */

int state_start(struct state_table *table, const struct state_request *request,
                uint64_t now_ms, struct state_effects *effects)
{
    struct operation *operation;
    int rv = operation_check(request);

    table_begin_call(table);
    table_end_call(table, effects);
    if (rv != 0) {
        return rv;
    }
    if (!table_has_room(table, request->value.size)) {
        return ERR_BUSY;
    }
    rv = table_add(table, request, &operation);
    if (rv != 0) {
        return rv;
    }
    if (request->type == STATE_WRITE && request->seq > 0 &&
        !request->checks_seq) {
        struct state_stamp stamp = {
            .version = {.epoch = request->epoch, .seq = request->seq}};

        table_begin_store(table, operation, stamp, 0, now_ms);
    } else {
        table_begin_query(table, operation, now_ms);
    }
    table_end_call(table, effects);
    return 0;
}

int state_receive(struct state_table *table, uint64_t from,
                  struct bytes message, struct blob *blob, uint64_t now_ms,
                  struct state_effects *effects)
{
    struct state_message answer;
    struct operation *operation;
    uint64_t user;
    unsigned bit;
    int rv = state_message_decode(message, &answer);

    table_begin_call(table);
    table_end_call(table, effects);
    if (rv != 0 || state_kind_is_request(answer.kind)) {
        return ERR_MALFORMED;
    }
    progress_note_answer(&table->progress, from, answer.ticket, now_ms);
    operation = table_find(table, answer.ticket);
    if (operation == NULL) {
        effects->is_late_write = answer.kind == STATE_KIND_WRITE_ACK &&
                                 answer.status == STATE_STATUS_OK;
        effects->ticket = answer.ticket;
        return 0;
    }
    bit = operation_bit(operation, from);
    if (!operation_awaits(operation, bit, &answer)) {
        return 0;
    }
    if (!operation_may_get(operation, &answer)) {
        return ERR_MALFORMED;
    }
    answer.blob = blob;
    user = operation->request.user;
    rv = note_answer(table, operation, bit, &answer, now_ms);
    table_end_call(table, effects);
    effects->answered = user;
    /* Without room for its value the answer counts as lost, and the replica is
     * asked again. */
    return rv == ERR_BUSY ? 0 : rv;
}

uint64_t state_deadline_ms(const struct state_table *table)
{
    const struct heap_node *first = heap_first(&table->timers);

    return first == NULL ? UINT64_MAX : first->key;
}

int state_tick(struct state_table *table, uint64_t now_ms,
               struct state_effects *effects)
{
    table_begin_call(table);
    for (size_t i = 0; i < TABLE_TICK_OPERATIONS_MAX; i++) {
        struct heap_node *first = heap_first(&table->timers);
        struct operation *operation;

        if (first == NULL || first->key > now_ms) {
            break;
        }
        operation = LIST_ENTRY(first, struct operation, timer);
        table_extend(table, operation, now_ms);
        if (operation->request.deadline_ms <= now_ms) {
            table_complete(table, operation, ERR_TIMEOUT, NOTHING);
        } else if (operation->lacks_base && !operation->is_away) {
            table_complete(table, operation, ERR_REFUSED, NOTHING);
        } else if (operation->awaits_all) {
            table->has_waited_in_vain = true;
            operation->awaits_all = false;
            operation->request.may_keep = false;
            if (operation->phase == OPERATION_QUERY) {
                /* After an error its timer is still due. */
                (void)check_phase(table, operation, now_ms);
            }
        } else {
            table_go_on(table, operation, now_ms);
        }
    }
    table_end_call(table, effects);
    return 0;
}
