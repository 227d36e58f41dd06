/* SPDX-License-Identifier: Apache-2.0
 * Recovers the states of sandboxes for their start orders. When a worker is
 * lost, hundreds are needed at once, and their sizes are only known afterwards.
 * So as many are recovered at a time as should fit into SEALS_BYTES, by the
 * mean size of the last ones. */
#include "base/err.h"
#include "base/mem.h"
#include "node/workers/internal.h"

enum {
    TIMEOUT_MS = 5000,
    DOUBLINGS_MAX = 5, /* of that time: a big state may need a slow link */
    BIG_SIZE = 256 * 1024,
    BIG_REST = 10, /* times as long as its recovery took, until another one */
    SIZE_FIRST = 1024 * 1024, /* expected before any is known, bytes */
    MEAN_OF = 8,              /* the last states, about */
};

/* A recovery that is under way or waits. */
struct seal {
    struct states_task states;
    struct list link; /* in node->workers->seals or seals_waiting */
    uint64_t epoch;
    uint64_t began_ms;
    struct bytes id; /* after this structure */
};

void seals_init(struct node *node)
{
    list_init(&node->workers->seals);
    list_init(&node->workers->seals_waiting);
    node->workers->seal_size = SIZE_FIRST;
}

static void free_all(struct list *seals)
{
    struct list *first;

    while ((first = list_take_first(seals)) != NULL) {
        mem_free(LIST_ENTRY(first, struct seal, link));
    }
}

void seals_close(struct node *node)
{
    free_all(&node->workers->seals);
    free_all(&node->workers->seals_waiting);
}

/* Returns the sandbox, if it still needs this recovery. */
static struct sandbox *needs(const struct node *node, const struct seal *seal)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, seal->id);
    const struct sandbox_note *note =
        sandbox == NULL ? NULL : (struct sandbox_note *)sandbox->user_data;

    return note != NULL && note->sealing_epoch == seal->epoch ? sandbox : NULL;
}

static void forget(struct seal *seal, struct sandbox *sandbox)
{
    if (sandbox != NULL) {
        ((struct sandbox_note *)sandbox->user_data)->sealing_epoch = 0;
    }
    list_remove(&seal->link);
    mem_free(seal);
}

static uint32_t count_reached(const struct node *node,
                              const struct sandbox *sandbox)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < sandbox->replica_count; i++) {
        uint64_t id = sandbox->replicas[i];

        count += id == node->self->id || (links_member(node, id) != NULL &&
                                          parts_are_hearing(node, id));
    }
    return count;
}

/* Gives the next recovery more time, if time was what this one lacked. One that
 * waits for lost replicas must not keep others from their turn for long. */
static void note_outcome(const struct node *node, const struct sandbox *sandbox,
                         int rv)
{
    struct sandbox_note *note = (struct sandbox_note *)sandbox->user_data;

    if (rv != ERR_TIMEOUT ||
        2 * count_reached(node, sandbox) <= sandbox->replica_count) {
        note->seal_timeouts = 0;
    } else if (note->seal_timeouts < DOUBLINGS_MAX) {
        note->seal_timeouts++;
    }
}

/* While a sandbox is slow to start, its order is repeated, each time with a
 * recovery. Those of a big state would leave nothing of the links. */
static void rest_if_big(const struct node *node, const struct seal *seal,
                        const struct sandbox *sandbox, size_t size)
{
    struct sandbox_note *note = (struct sandbox_note *)sandbox->user_data;

    if (size >= BIG_SIZE) {
        note->start_again_ms =
            node->now_ms + BIG_REST * (node->now_ms - seal->began_ms);
    }
}

static void sealed(struct node *node, struct states_task *states,
                   const struct state_completion *done)
{
    struct seal *seal = LIST_ENTRY(states, struct seal, states);
    struct sandbox *sandbox = needs(node, seal);
    struct workers *workers = node->workers;

    workers->seal_count--;
    if (done->rv == 0) {
        workers->seal_size -= workers->seal_size / MEAN_OF;
        workers->seal_size += done->value.size / MEAN_OF;
        audit_sealed(node, seal->id, seal->epoch, done->found);
    }
    if (sandbox != NULL) {
        note_outcome(node, sandbox, done->rv);
    }
    if (sandbox != NULL && done->rv != 0) {
        log_line(LOG_WARN, "recovery_failed", "epoch=%llu cause=%s",
                 (unsigned long long)seal->epoch, err_atom(done->rv));
    } else if (sandbox != NULL && sandbox->epoch == seal->epoch) {
        struct state_completion begun = *done;

        /* An owner begins with {Epoch, 0}, also if the seal wrote nothing. */
        if (done->has_value && done->version.epoch < seal->epoch) {
            begun.version = (struct state_version){.epoch = seal->epoch};
        }
        rest_if_big(node, seal, sandbox, done->value.size);
        orders_recovered(node, sandbox, &begun);
    }
    forget(seal, sandbox);
}

/* Returns whether the seal should try to write nothing. The replicas of a
 * sandbox that has slept nearly always agree. A leader of an earlier release
 * would move such a state without its promises. */
static bool may_keep(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_note *note =
        (const struct sandbox_note *)sandbox->user_data;

    return note->is_waking && sandbox->next == NULL &&
           node->machine.version >= COMMAND_VERSION_4 &&
           count_reached(node, sandbox) == sandbox->replica_count;
}

/* Recovers the newest acknowledged state, and has the replicas refuse older
 * epochs. sealed() continues. */
static int start(struct node *node, struct seal *seal,
                 const struct sandbox *sandbox)
{
    const struct sandbox_note *note =
        (const struct sandbox_note *)sandbox->user_data;
    uint64_t timeout_ms = (uint64_t)TIMEOUT_MS << note->seal_timeouts;
    struct state_request request = {.type = STATE_SEAL,
                                    .id = sandbox->id,
                                    .birth = sandbox->birth,
                                    .epoch = sandbox->epoch,
                                    .may_keep = may_keep(node, sandbox),
                                    .home = sandbox->home,
                                    .replica_count = sandbox->replica_count,
                                    .deadline_ms = node->now_ms + timeout_ms,
                                    .user = (uint64_t)(uintptr_t)&seal->states};
    int rv;

    for (uint32_t i = 0; i < sandbox->replica_count; i++) {
        request.replicas[i] = sandbox->replicas[i];
    }
    list_remove(&seal->link);
    list_append(&node->workers->seals, &seal->link);
    seal->began_ms = node->now_ms;
    node->workers->seal_count++;
    rv = states_start(node, &request);
    if (rv != 0) {
        node->workers->seal_count--;
    }
    return rv;
}

void seals_add(struct node *node, const struct sandbox *sandbox)
{
    struct sandbox_note *note = (struct sandbox_note *)sandbox->user_data;
    struct seal *seal = mem_alloc(sizeof(*seal) + sandbox->id.size);

    if (seal == NULL) {
        return; /* the order is repeated */
    }
    memcpy(seal + 1, sandbox->id.data, sandbox->id.size);
    seal->id = bytes_of(seal + 1, sandbox->id.size);
    seal->epoch = sandbox->epoch;
    seal->states.done = sealed;
    note->sealing_epoch = sandbox->epoch;
    list_append(&node->workers->seals_waiting, &seal->link);
}

static bool has_room(const struct workers *workers)
{
    return workers->seal_count < SEALS_MIN ||
           workers->seal_count * workers->seal_size < SEALS_BYTES;
}

void seals_turn(struct node *node)
{
    struct list *waiting = &node->workers->seals_waiting;

    while (!list_is_empty(waiting) && has_room(node->workers)) {
        struct seal *seal = LIST_ENTRY(waiting->next, struct seal, link);
        struct sandbox *sandbox = needs(node, seal);

        if (sandbox == NULL || sandbox->epoch != seal->epoch ||
            start(node, seal, sandbox) != 0) {
            forget(seal, sandbox);
        }
    }
}
