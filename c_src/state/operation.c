/* SPDX-License-Identifier: Apache-2.0 */
#include "state/operation.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"

enum {
    /* A value of 64 MiB has 4 s before it is sent again. */
    PATIENCE_BYTES_PER_MS = 16 * 1024,
    /* Queries are repeated after 1, 2, 4, 8, 8, ... times STATE_RETRY_MS, since
     * their answers may be big, which is unknown here. */
    QUERY_DOUBLINGS_MAX = 3,
};

/* Checks a replica set. Replicas must differ, since two votes of one would make
 * a false majority. */
static bool are_sound(const uint64_t *replicas, uint32_t count)
{
    if (count == 0 || count > STATE_REPLICAS_MAX) {
        return false;
    }
    for (uint32_t i = 1; i < count; i++) {
        for (uint32_t j = 0; j < i; j++) {
            if (replicas[i] == replicas[j]) {
                return false;
            }
        }
    }
    return true;
}

int operation_check(const struct state_request *request)
{
    bool is_write = request->type == STATE_WRITE;

    if (request->base.size + request->value.size > STATE_SIZE_MAX) {
        return ERR_LIMIT;
    }
    if (request->base.seq != 0 && request->base.seq >= request->seq) {
        return ERR_BADARG;
    }
    if (request->id.size == 0 || request->id.size > STATE_ID_SIZE_MAX ||
        !are_sound(request->replicas, request->replica_count) ||
        request->replica_set > STATE_NUMBER_MAX ||
        request->created_epoch > STATE_NUMBER_MAX ||
        request->epoch > STATE_NUMBER_MAX || request->seq > STATE_NUMBER_MAX) {
        return ERR_BADARG;
    }
    if (request->type == STATE_MOVE) {
        return request->epoch == 0 && request->seq == 0 &&
                       request->replica_set > request->created_epoch &&
                       request->created_epoch > 0 &&
                       are_sound(request->next, request->next_count)
                   ? 0
                   : ERR_BADARG;
    }
    if (request->type != STATE_READ && request->epoch == 0) {
        return ERR_BADARG;
    }
    return is_write || request->seq == 0 ? 0 : ERR_BADARG;
}

void operation_init(struct operation *operation)
{
    *operation = (struct operation){.phase = OPERATION_OVER};
    list_init(&operation->link);
    buf_init(&operation->query, STATE_MESSAGE_SIZE_MAX);
    buf_init(&operation->store, STATE_MESSAGE_SIZE_MAX);
}

static void clear_buf(struct buf *buf, size_t keep)
{
    if (buf->capacity > keep) {
        buf_close(buf);
    }
    buf_clear(buf);
}

/* Returns whether to reference a value. Small ones are copied, and so are those
 * in a much larger blob. */
static bool is_to_be_shared(struct bytes value, const struct blob *blob)
{
    return blob != NULL && value.size >= STATE_SHARED_MIN &&
           value.size >= blob_bytes(blob).size / 2;
}

static void drop_blob(struct operation *operation)
{
    blob_release(operation->blob);
    operation->blob = NULL;
    operation->value = bytes_of(NULL, 0);
}

void operation_drop_store(struct operation *operation)
{
    drop_blob(operation);
    buf_clear(&operation->store);
}

void operation_clear(struct operation *operation, size_t keep)
{
    struct buf query;
    struct buf store;

    ensure(operation->timer.position == 0);
    drop_blob(operation);
    clear_buf(&operation->query, keep);
    clear_buf(&operation->store, keep);
    query = operation->query;
    store = operation->store;
    operation_init(operation);
    operation->query = query;
    operation->store = store;
}

void operation_close(struct operation *operation)
{
    if (operation != NULL) {
        drop_blob(operation);
        buf_close(&operation->query);
        buf_close(&operation->store);
    }
}

static int encode_query(const struct operation *operation, struct buf *buf)
{
    enum state_operation_type type = operation->request.type;
    struct state_message message = {
        .kind = type == STATE_SEAL || type == STATE_MOVE ? STATE_KIND_PROMISE
                                                         : STATE_KIND_READ,
        .is_move = type == STATE_MOVE,
        .is_brief = type == STATE_WRITE ? operation->request.is_brief
                                        : operation->request.only_version,
        .created_epoch = operation->request.created_epoch,
        .stamp = {.replica_set = operation->request.replica_set,
                  .version.epoch = operation->request.epoch},
        .id = operation->request.id};

    return state_message_encode(&message, buf);
}

/* Encodes the WRITE. `write` has the version and the value; the rest comes from
 * the operation. */
static int encode_store(const struct operation *operation,
                        const struct state_message *write, bool is_shared,
                        struct buf *buf)
{
    struct state_message message = {
        .kind = STATE_KIND_WRITE,
        .is_move = operation->request.type == STATE_MOVE,
        .has_version = true,
        .has_value = write->has_value,
        .created_epoch = operation->request.created_epoch,
        .stamp = write->stamp,
        .crc = write->crc,
        .base = operation->request.base,
        .id = operation->request.id,
        .value = write->value};

    message.stamp.replica_set = operation->request.replica_set;
    return is_shared ? state_message_encode_head(&message, buf)
                     : state_message_encode(&message, buf);
}

static void hold_value(struct operation *operation, struct bytes value,
                       struct blob *blob)
{
    drop_blob(operation);
    operation->blob = blob_hold(blob);
    operation->value = value;
}

int operation_prepare(struct operation *operation,
                      const struct state_request *request)
{
    struct state_message write = {
        .has_value = true,
        .stamp.version = {.epoch = request->epoch, .seq = request->seq},
        .value = request->value};
    bool is_shared = is_to_be_shared(request->value, request->blob);
    int rv = 0;

    ensure(operation->phase == OPERATION_OVER);
    ensure(request->id.size <= sizeof(operation->id));
    memcpy(operation->id, request->id.data, request->id.size);
    operation->request = *request;
    operation->request.id = bytes_of(operation->id, request->id.size);
    operation->request.value = bytes_of(NULL, 0);
    operation->request.blob = NULL;
    if (request->type == STATE_WRITE) {
        write.crc = request->has_crc
                        ? request->crc
                        : crc32c(request->base.crc, request->value);
        rv = encode_store(operation, &write, is_shared, &operation->store);
    }
    if (rv == 0 && is_shared) {
        hold_value(operation, request->value, request->blob);
    }
    if (rv == 0 && (request->type != STATE_WRITE || request->seq == 0 ||
                    request->checks_seq)) {
        rv = encode_query(operation, &operation->query);
    }
    return rv;
}

unsigned operation_bit(const struct operation *operation, uint64_t from)
{
    for (uint32_t i = 0; i < operation->request.replica_count; i++) {
        if (operation->request.replicas[i] == from) {
            return 1U << i;
        }
    }
    return 0;
}

int operation_take_newest(struct operation *operation,
                          const struct state_message *answer)
{
    ensure(answer->has_version);
    if (operation->request.type != STATE_WRITE) {
        bool is_shared = is_to_be_shared(answer->value, answer->blob);
        struct buf fresh;
        int rv;

        buf_init(&fresh, STATE_MESSAGE_SIZE_MAX);
        if (!operation->has_newest) {
            /* Reuses the memory of an earlier request. */
            buf_clear(&operation->store);
            fresh = operation->store;
            buf_init(&operation->store, STATE_MESSAGE_SIZE_MAX);
        }
        rv = encode_store(operation, answer, is_shared, &fresh);
        if (rv != 0) {
            buf_close(&fresh);
            return rv;
        }
        buf_close(&operation->store);
        operation->store = fresh;
        drop_blob(operation);
        if (is_shared) {
            hold_value(operation, answer->value, answer->blob);
        }
    }
    operation->has_newest = true;
    operation->newest_has_value = answer->has_value;
    operation->newest_crc = answer->crc;
    operation->newest = answer->stamp;
    return 0;
}

/* Encodes a write again, for another replica set. */
static int encode_again(const struct operation *operation, struct buf *buf)
{
    struct state_message write;
    int rv = state_message_decode_pieces(buf_bytes(&operation->store),
                                         operation->value, &write);

    ensure(rv == 0);
    return encode_store(operation, &write, operation->blob != NULL, buf);
}

int operation_follow(struct operation *operation,
                     const struct state_request *request)
{
    struct state_request before = operation->request;
    struct buf query;
    struct buf store;
    int rv = 0;

    buf_init(&query, STATE_MESSAGE_SIZE_MAX);
    buf_init(&store, STATE_MESSAGE_SIZE_MAX);
    operation->request.replica_set = request->replica_set;
    operation->request.replica_count = request->replica_count;
    memcpy(operation->request.replicas, request->replicas,
           sizeof(request->replicas));
    operation->request.checks_seq = request->checks_seq;
    if (operation->query.size > 0 || request->checks_seq) {
        rv = encode_query(operation, &query);
    }
    if (rv == 0 && before.type == STATE_WRITE) {
        rv = encode_again(operation, &store);
    }
    if (rv != 0) {
        buf_close(&query);
        buf_close(&store);
        operation->request = before;
        return ERR_NOMEM;
    }
    buf_close(&operation->query);
    operation->query = query;
    if (before.type == STATE_WRITE) {
        buf_close(&operation->store);
        operation->store = store;
    }
    return 0;
}

int operation_seal_for_read(struct operation *operation, uint64_t epoch)
{
    const struct state_request before = operation->request;
    struct buf query;

    ensure(epoch != 0 ? before.type == STATE_READ : operation->is_for_read);
    operation->request.type = epoch != 0 ? STATE_SEAL : STATE_READ;
    operation->request.epoch = epoch;
    buf_init(&query, STATE_MESSAGE_SIZE_MAX);
    if (encode_query(operation, &query) != 0) {
        buf_close(&query);
        operation->request = before;
        return ERR_NOMEM;
    }
    buf_close(&operation->query);
    operation->query = query;
    operation->is_for_read = epoch != 0;
    operation->ballot = 0;
    return 0;
}

int operation_take_nothing(struct operation *operation)
{
    struct state_message nothing = {.has_version = true};

    ensure(!operation->has_newest);
    return operation_take_newest(operation, &nothing);
}

static void begin_phase(struct operation *operation, enum operation_phase phase,
                        uint64_t ticket)
{
    operation->phase = phase;
    operation->ticket = ticket;
    operation->retries = 0;
    operation->answered = 0;
    operation->refused = 0;
    operation->failed = 0;
    operation->damaged = 0;
    operation->is_away = false;
    operation->has_lost = false;
    operation->awaits_all = false;
    operation->lacks_base = false;
}

void operation_begin_query(struct operation *operation, uint64_t ticket)
{
    struct state_stamp stamp = {.version.epoch = operation->request.epoch,
                                .ballot = operation->ballot};

    begin_phase(operation, OPERATION_QUERY, ticket);
    operation->holds = 0;
    operation->has_newest = false;
    state_message_restamp(&operation->query, ticket, stamp);
}

void operation_begin_store(struct operation *operation, uint64_t ticket,
                           struct state_stamp stamp, unsigned holds)
{
    ensure(operation->request.replica_set != STATE_REPLICA_SET_ANY);
    begin_phase(operation, OPERATION_STORE, ticket);
    operation->answered = holds;
    operation->stored = stamp.version;
    state_message_restamp(&operation->store, ticket, stamp);
}

struct state_send operation_message(const struct operation *operation)
{
    ensure(operation->phase == OPERATION_QUERY ||
           operation->phase == OPERATION_STORE);
    if (operation->phase == OPERATION_QUERY) {
        return (struct state_send){.message = buf_bytes(&operation->query)};
    }
    return (struct state_send){.message = buf_bytes(&operation->store),
                               .value = operation->value,
                               .blob = operation->blob};
}

uint64_t operation_patience_ms(const struct operation *operation)
{
    uint32_t doublings = operation->retries < QUERY_DOUBLINGS_MAX
                             ? operation->retries
                             : QUERY_DOUBLINGS_MAX;

    if (operation->phase == OPERATION_QUERY) {
        return (uint64_t)STATE_RETRY_MS << doublings;
    }
    /* Seals and moves come by the thousand. If their replicas are only slow,
     * repetitions at a fixed rate would make them slower still. */
    if (operation->request.type != STATE_SEAL &&
        operation->request.type != STATE_MOVE) {
        doublings = 0;
    }
    return ((uint64_t)STATE_RETRY_MS << doublings) +
           operation_store_size(operation) / PATIENCE_BYTES_PER_MS;
}

/* Returns the kind of answer that the operation waits for. */
static enum state_kind awaited_kind(const struct operation *operation)
{
    if (operation->phase == OPERATION_STORE) {
        return STATE_KIND_WRITE_ACK;
    }
    return operation->request.type == STATE_SEAL ||
                   operation->request.type == STATE_MOVE
               ? STATE_KIND_PROMISE_ACK
               : STATE_KIND_READ_ACK;
}

bool operation_awaits(const struct operation *operation, unsigned bit,
                      const struct state_message *answer)
{
    unsigned done =
        operation->answered | operation->refused | operation->failed;

    return (operation->phase == OPERATION_QUERY ||
            operation->phase == OPERATION_STORE) &&
           bit != 0 && (done & bit) == 0 &&
           answer->kind == awaited_kind(operation);
}

bool operation_may_get(const struct operation *operation,
                       const struct state_message *answer)
{
    uint64_t epoch = operation->phase == OPERATION_STORE
                         ? operation->stored.epoch
                         : operation->request.epoch;

    if (operation->request.type == STATE_MOVE &&
        (answer->status == STATE_STATUS_STALE_EPOCH ||
         answer->status == STATE_STATUS_STALE_BALLOT)) {
        return false;
    }
    switch (answer->status) {
    case STATE_STATUS_STALE_REPLICA_SET:
        return answer->replica_set > operation->request.replica_set;
    case STATE_STATUS_STALE_EPOCH:
        return answer->kind != STATE_KIND_READ_ACK && answer->promised > epoch;
    case STATE_STATUS_STALE_BALLOT:
        return answer->kind != STATE_KIND_READ_ACK &&
               operation->request.type != STATE_WRITE;
    case STATE_STATUS_STALE_VERSION:
        return answer->kind == STATE_KIND_WRITE_ACK && answer->has_version;
    case STATE_STATUS_NO_BASE:
        return operation->request.base.seq != 0;
    case STATE_STATUS_OK:
    case STATE_STATUS_NO_SPACE:
    case STATE_STATUS_IO:
    case STATE_STATUS_CORRUPT:
    case STATE_STATUS_COUNT:
        break;
    }
    return true;
}
