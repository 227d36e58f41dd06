/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/notes.h"

#include "api/results.h"
#include "base/mem.h"
#include "node/shared/node.h"

struct sandbox_note *sandbox_note(struct sandbox *sandbox)
{
    struct sandbox_note *note = (struct sandbox_note *)sandbox->user_data;

    if (note == NULL) {
        note = mem_alloc(sizeof(*note));
        if (note != NULL) {
            note->sandbox = sandbox;
            list_init(&note->waiters);
            list_init(&note->order_link);
            list_init(&note->pace_link);
            sandbox->user_data = note;
        }
    }
    return note;
}

void sandbox_notes_free(struct node *node)
{
    struct sandbox *sandbox;
    size_t position = 0;

    while ((sandbox = map_next(&node->machine.registry.sandboxes, &position)) !=
           NULL) {
        struct sandbox_note *note = (struct sandbox_note *)sandbox->user_data;

        if (note != NULL) {
            missing_code_forget(&note->refused);
            mem_free(note);
            sandbox->user_data = NULL;
        }
    }
}

void worker_notes_init(struct node *node)
{
    map_init(&node->worker_notes, REGISTRY_WORKERS_MAX, rng_next(&node->rng));
}

struct worker_note *worker_note(struct node *node, struct worker *worker)
{
    struct worker_note *note = (struct worker_note *)worker->user_data;

    if (note != NULL) {
        return note;
    }
    note = map_get(&node->worker_notes, worker->name);
    if (note == NULL) {
        note = mem_alloc(sizeof(*note) + worker->name.size);
        if (note == NULL) {
            return NULL;
        }
        memcpy(note + 1, worker->name.data, worker->name.size);
        note->name = bytes_of(note + 1, worker->name.size);
        note->renewed_ms = node->now_ms;
        note->load_ms = node->now_ms;
        if (map_put(&node->worker_notes, note->name, note) != 0) {
            mem_free(note);
            return NULL;
        }
    }
    worker->user_data = note;
    return note;
}

uint64_t worker_load_age(const struct node *node, const struct worker *worker)
{
    const struct worker_note *note =
        (const struct worker_note *)worker->user_data;

    return note != NULL && node->now_ms > note->load_ms
               ? node->now_ms - note->load_ms
               : 0;
}

uint64_t worker_silence(const struct node *node, const struct worker *worker)
{
    const struct worker_note *note =
        worker == NULL ? NULL : (const struct worker_note *)worker->user_data;

    return note == NULL || worker->lease == 0 ? RESULTS_NEVER_HEARD
                                              : node->now_ms - note->renewed_ms;
}

void worker_notes_close(struct node *node)
{
    struct worker_note *note;
    size_t position = 0;

    while ((note = map_next(&node->worker_notes, &position)) != NULL) {
        mem_free(note);
    }
    map_close(&node->worker_notes);
}
