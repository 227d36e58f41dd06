/* SPDX-License-Identifier: Apache-2.0
 * write_chain: the owner's node writes a chain (state/chain.h), whole or as an
 * append. An append has only the bytes after its base, an earlier write of the
 * same epoch; `base.seq` 0 means a whole write.
 *
 * A replica that has missed an append refuses all later ones, usually after the
 * others have completed the write. So its version is noted here, and the next
 * answer tells the owner, who then appends from that version on. If no write
 * follows, the replica is repaired as after any missed write (unconfirmed.c).
 */
#include "api/results.h"
#include "api/stored.h"
#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/journal/recorder.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "state/message.h"

enum { LAGGARDS_MAX = 65536, NOTE_MS = 2000 };

/* A state with a replica that has refused an append. */
struct laggard {
    struct list link;
    uint64_t until_ms;
    struct state_version version; /* the oldest of such replicas; 0: none */
    struct bytes id;              /* after this structure */
};

static void forget(struct appends *appends, struct laggard *laggard)
{
    ensure(map_get(&appends->laggards, laggard->id) == laggard);
    ensure(!list_is_empty(&laggard->link));
    (void)map_remove(&appends->laggards, laggard->id);
    list_remove(&laggard->link);
    mem_free(laggard);
}

static struct laggard *add(struct appends *appends,
                           const struct state_message *answer)
{
    struct laggard *laggard = mem_alloc(sizeof(*laggard) + answer->id.size);

    ensure(map_get(&appends->laggards, answer->id) == NULL);
    if (laggard == NULL) {
        return NULL;
    }
    memcpy(laggard + 1, answer->id.data, answer->id.size);
    laggard->id = bytes_of(laggard + 1, answer->id.size);
    laggard->version = answer->stamp.version;
    list_init(&laggard->link);
    if (map_put(&appends->laggards, laggard->id, laggard) != 0) {
        mem_free(laggard);
        return NULL;
    }
    return laggard;
}

/* Notes the version of a replica that has refused an append. If the note can't
 * be stored, the replica gets the whole state instead. */
void appends_refused(struct node *node, struct bytes message)
{
    struct appends *appends = &node->states->appends;
    struct state_message answer;
    struct laggard *laggard;

    if (state_message_decode(message, &answer) != 0) {
        return;
    }
    appends->refusals++;
    laggard = map_get(&appends->laggards, answer.id);
    laggard = laggard != NULL ? laggard : add(appends, &answer);
    if (laggard == NULL) {
        return;
    }
    if (state_version_compare(answer.stamp.version, laggard->version) < 0) {
        laggard->version = answer.stamp.version;
    }
    laggard->until_ms = node->now_ms + NOTE_MS;
    list_remove(&laggard->link);
    list_append(&appends->queue, &laggard->link);
}

void appends_tick(struct node *node)
{
    struct appends *appends = &node->states->appends;

    while (!list_is_empty(&appends->queue)) {
        struct laggard *laggard =
            LIST_ENTRY(appends->queue.next, struct laggard, link);

        if (laggard->until_ms > node->now_ms) {
            return;
        }
        forget(appends, laggard);
    }
}

/* Appends the version of a replica that is behind, or `none`. */
static void put_behind(const struct node *node, struct bytes id,
                       struct buf *result)
{
    const struct laggard *laggard =
        map_get(&node->states->appends.laggards, id);

    if (laggard == NULL) {
        etf_put_atom(result, "none");
    } else {
        stored_put_version(result, laggard->version);
    }
}

/* Answers {ok, Crc, Replicas, Behind}, or {error, {behind, Behind}}. */
static void written(struct node *node, struct request *request,
                    const struct state_completion *done)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct buf *result = result_begin(node);

    if (done->rv == 0) {
        recorder_acknowledged(node, request->api.id, done->version);
        results_put_ok_tuple(result, 4);
        etf_put_u64(result, request->crc);
        etf_put_u64(result, sandbox == NULL ? 0 : sandbox->replica_count);
    } else if (done->rv == ERR_REFUSED) {
        results_begin_error(result, "behind");
    } else {
        states_fail_write(node, request, done);
        return;
    }
    put_behind(node, request->api.id, result);
    request_finish(node, request);
}

/* Counts a write, and drops the note if the write begins early enough for the
 * replica that is behind. If that replica stays behind, it refuses again. */
static void note_write(struct appends *appends, const struct api_request *api,
                       struct state_base base)
{
    const struct state_version from = {.epoch = api->epoch, .seq = base.seq};
    struct laggard *laggard = map_get(&appends->laggards, api->id);

    if (base.seq == 0) {
        appends->whole_size += api->state.size;
    } else {
        appends->count++;
        appends->size += api->state.size;
    }
    if (laggard != NULL &&
        (base.seq == 0 || state_version_compare(from, laggard->version) <= 0)) {
        forget(appends, laggard);
    }
}

static void write_chain(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct state_request write = {.value = api->state};

    if (stored_read_base(api->meta, &write.base) != 0 || !api->has_seq ||
        (write.base.seq == 0 && !chain_is(api->state))) {
        request_badarg(node, request, "base");
        return;
    }
    /* The checksum covers the whole value, so an append continues that of its
     * base. */
    if (!request->has_crc || write.base.seq != 0) {
        request->has_crc = true;
        request->crc = crc32c(write.base.crc, api->state);
    }
    note_write(&node->states->appends, api, write.base);
    states_write(node, request, &write);
}

void appends_open(struct node *node)
{
    map_init(&node->states->appends.laggards, LAGGARDS_MAX,
             rng_next(&node->rng));
    list_init(&node->states->appends.queue);
}

void appends_close(struct node *node)
{
    struct appends *appends = &node->states->appends;
    struct list *first;

    while ((first = list_take_first(&appends->queue)) != NULL) {
        mem_free(LIST_ENTRY(first, struct laggard, link));
    }
    map_close(&appends->laggards);
}

const struct handler appends_handlers[] = {
    {.type = API_WRITE_CHAIN, .start = write_chain, .stored = written},
    {0},
};
