/* SPDX-License-Identifier: Apache-2.0
 * Reads and writes the states of a survivor, through the thread of its store.
 */
#include "base/ensure.h"
#include "base/err.h"
#include "recovery/survivor.h"
#include "state/coordinator.h"

/* Writes that may wait, in number and in bytes. */
enum { UNANSWERED_MAX = 4096, UNANSWERED_SIZE_MAX = 32 * 1024 * 1024 };

static int submit(struct survivor *survivor,
                  const struct state_message *request)
{
    struct buf message;
    int rv;

    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    rv = state_message_encode(request, &message);
    if (rv == 0) {
        rv = state_db_submit(survivor->db, survivor->descriptor.id,
                             buf_bytes(&message));
    }
    buf_close(&message);
    return rv;
}

/* A wakeup doesn't prove that an answer is ready: the store may signal one
 * answer twice, and also signals disk trouble. */
static void await_answer(struct survivor *survivor, struct buf *answer)
{
    uint64_t to;

    buf_close(answer);
    while (state_db_take(survivor->db, &to, answer) != 0) {
        (void)sem_wait(&survivor->ready);
    }
}

/* Waits for the next answer. They come in the order of the requests. */
static int receive(struct survivor *survivor, struct buf *bytes,
                   struct state_message *ret_answer)
{
    int rv;

    await_answer(survivor, bytes);
    rv = state_message_decode(buf_bytes(bytes), ret_answer);
    if (rv != 0) {
        return rv;
    }
    if (ret_answer->status == STATE_STATUS_CORRUPT ||
        !state_message_is_intact(ret_answer)) {
        return ERR_CORRUPT;
    }
    if (ret_answer->status == STATE_STATUS_NO_SPACE) {
        return ERR_NO_SPACE;
    }
    return ret_answer->status == STATE_STATUS_OK ? 0 : ERR_IO;
}

/* --- Writes --------------------------------------------------------------- */

int survivor_await_writes(struct survivor *survivor)
{
    struct state_message answer;
    struct buf bytes;
    int first = 0;

    buf_init(&bytes, STATE_MESSAGE_SIZE_MAX);
    for (; survivor->unanswered > 0; survivor->unanswered--) {
        int rv = receive(survivor, &bytes, &answer);

        first = first != 0 ? first : rv;
    }
    survivor->unanswered_size = 0;
    buf_close(&bytes);
    return first;
}

int survivor_put_state(struct survivor *survivor, const struct sandbox *sandbox,
                       const struct survivor_state *state)
{
    const struct state_message request = {.kind = STATE_KIND_WRITE,
                                          .ticket = 1,
                                          .created_epoch =
                                              sandbox->created_epoch,
                                          .stamp = state->stamp,
                                          .has_version = true,
                                          .has_value = state->has_value,
                                          .crc = state->crc,
                                          .id = sandbox->id,
                                          .value = state->value};
    int rv = submit(survivor, &request);

    if (rv != 0) {
        return rv;
    }
    ensure(survivor->unanswered < UNANSWERED_MAX);
    survivor->unanswered++;
    survivor->unanswered_size += state->value.size;
    return survivor->unanswered < UNANSWERED_MAX &&
                   survivor->unanswered_size < UNANSWERED_SIZE_MAX
               ? 0
               : survivor_await_writes(survivor);
}

/* --- Reads ---------------------------------------------------------------- */

static int submit_read(struct survivor *survivor, const struct sandbox *sandbox)
{
    /* Answers are matched by their order, so no write may be pending. */
    ensure(survivor->unanswered == 0);
    return submit(survivor, &(struct state_message){
                                .kind = STATE_KIND_READ,
                                .ticket = 1,
                                .stamp.replica_set = STATE_REPLICA_SET_ANY,
                                .created_epoch = sandbox->created_epoch,
                                .id = sandbox->id});
}

int survivor_state(struct survivor *survivor, const struct sandbox *sandbox,
                   struct survivor_state *ret_state)
{
    struct state_message answer;
    int rv = survivor_await_writes(survivor);

    *ret_state = (struct survivor_state){.has_version = false};
    buf_init(&ret_state->bytes, STATE_MESSAGE_SIZE_MAX);
    rv = rv != 0 ? rv : submit_read(survivor, sandbox);
    rv = rv != 0 ? rv : receive(survivor, &ret_state->bytes, &answer);
    if (rv == 0) {
        ret_state->has_version = answer.has_version;
        ret_state->has_value = answer.has_value;
        ret_state->stamp = answer.stamp;
        ret_state->value = answer.value;
        ret_state->crc = answer.crc;
    }
    return rv;
}

/* The store pauses while many bytes of answers wait, which bounds the memory.
 */
int survivor_versions(struct survivor *survivor,
                      struct survivor_version *versions, size_t count)
{
    struct buf bytes;
    int rv = survivor_await_writes(survivor);

    if (rv != 0) {
        return rv;
    }
    for (size_t i = 0; i < count; i++) {
        versions[i].has_version = false;
        versions[i].rv = versions[i].sandbox == NULL
                             ? 0
                             : submit_read(survivor, versions[i].sandbox);
    }
    buf_init(&bytes, STATE_MESSAGE_SIZE_MAX);
    for (size_t i = 0; i < count; i++) {
        struct state_message answer = {0};

        if (versions[i].sandbox != NULL && versions[i].rv == 0) {
            versions[i].rv = receive(survivor, &bytes, &answer);
            versions[i].has_version = answer.has_version;
            versions[i].stamp = answer.stamp;
        }
    }
    buf_close(&bytes);
    return 0;
}

int survivor_list(struct survivor *survivor, struct bytes after,
                  struct buf *answer, struct inventory *ret_inventory)
{
    struct buf request;
    int rv = survivor_await_writes(survivor);

    buf_init(&request, INVENTORY_REQUEST_SIZE_MAX);
    inventory_put_request(&request,
                          &(struct inventory_request){.after = after});
    rv = rv != 0 ? rv : buf_error(&request);
    if (rv == 0) {
        rv = state_db_list(survivor->db, survivor->descriptor.id,
                           buf_bytes(&request));
    }
    buf_close(&request);
    if (rv != 0) {
        return rv;
    }
    await_answer(survivor, answer);
    return inventory_decode(buf_bytes(answer), ret_inventory) != 0 ||
                   ret_inventory->status == INVENTORY_FAILED
               ? ERR_CORRUPT
               : 0;
}
