/* SPDX-License-Identifier: Apache-2.0
 * Finds the biggest states on the disk of this member, and damaged ones.
 * Another thread reads the store in short steps with pauses, so that even a
 * million states never load the disk for long. After the start, and then once a
 * day, it is a scrub: a value that nobody reads would rot unnoticed. */
#include "base/mem.h"
#include "node/sandboxes/internal.h"
#include "registry/conflict_copies.h"
#include "store/state_sizes.h"

#include <pthread.h>

enum {
    RECORDS_MAX = 2000, /* per step */
    PAUSE_MS = 100,     /* between two steps */
    AGAIN_MS = 5000,    /* between two iterations */
    SCRUB_MS = 24 * 60 * 60 * 1000,
    RESCRUB_MS = 30000, /* after one that found damage ... */
    RESCRUB_REST = 10,  /* ... and so many times what it took */
};

_Static_assert((int)STATE_SIZES_FAULTS <= (int)DAMAGED_MAX,
               "all that a step finds is repaired");

/* Shared with the thread, which holds the mutex while it reads. `db` is
 * cleared under the mutex before the store is closed. */
struct sizes_look {
    pthread_mutex_t mutex;
    struct state_db *db;     /* NULL: closed */
    struct node *node;       /* NULL: closed; only used in the loop */
    struct damaged *damaged; /* of the sandboxes; valid while `db` is */
    struct state_sizes position;
    struct heaviest found;
    uint32_t lost; /* values, in this iteration */
    uint64_t began_ms;
    int rv;
};

static void weigh(void *arg, struct bytes id, uint32_t size)
{
    struct sizes_look *look = (struct sizes_look *)arg;

    if (size == STATE_SIZES_DAMAGED || size == STATE_SIZES_LOST) {
        damaged_note(look->damaged, id, size == STATE_SIZES_LOST);
        look->lost += size == STATE_SIZES_LOST;
    } else if (!registry_id_is_reserved(id)) {
        heaviest_add(&look->found, id, size);
    }
}

static void read_some(void *arg)
{
    struct sizes_look *look = (struct sizes_look *)arg;

    (void)pthread_mutex_lock(&look->mutex);
    if (look->db != NULL) {
        look->rv = state_sizes_next(look->db, &look->position, RECORDS_MAX,
                                    weigh, look);
    }
    (void)pthread_mutex_unlock(&look->mutex);
}

static void free_look(struct sizes_look *look)
{
    (void)pthread_mutex_destroy(&look->mutex);
    mem_free(look);
}

static void end_scrub(struct node *node, struct sizes_look *look)
{
    uint64_t took_ms = node->now_ms - look->began_ms;

    if (look->lost > 0) {
        log_line(LOG_WARN, "scrub_found_damage", "dir=%s values=%u",
                 node->settings->data_dir, (unsigned)look->lost);
    }
    node->sandboxes->values_lost = look->lost;
    node->sandboxes->scrub_due_ms =
        node->now_ms + (look->rv == 0 && look->lost == 0
                            ? SCRUB_MS
                            : RESCRUB_MS + RESCRUB_REST * took_ms);
    look->lost = 0;
}

/* Runs in the loop. After an error the iteration is repeated later. */
static void on_read(void *arg)
{
    struct sizes_look *look = (struct sizes_look *)arg;
    struct sandboxes *sandboxes;

    if (look->node == NULL) {
        free_look(look);
        return;
    }
    sandboxes = look->node->sandboxes;
    sandboxes->is_sizing = false;
    sandboxes->sizes_due_ms =
        loop_now_ms(look->node->loop) + PAUSE_MS +
        PAUSE_MS * look->position.scrubbed / STATE_SIZES_STEP;
    if (look->rv == 0 && !look->position.is_over) {
        return;
    }
    if (look->rv == 0) {
        sandboxes->biggest = look->found;
    } else {
        sandboxes->sizes_written = 0;
    }
    if (look->position.is_scrub) {
        end_scrub(look->node, look);
    }
    look->position = (struct state_sizes){0};
    look->found = (struct heaviest){0};
    sandboxes->sizes_due_ms += AGAIN_MS;
}

/* Returns whether an iteration is under way, or states were written since
 * the last one. */
static bool is_wanted(struct sandboxes *sandboxes)
{
    uint64_t written = state_db_figures(sandboxes->db)->requests + 1;

    if (sandboxes->sizes != NULL && sandboxes->sizes->position.last_size > 0) {
        return true;
    }
    if (sandboxes->sizes_written == written) {
        return false;
    }
    sandboxes->sizes_written = written;
    return true;
}

void sizes_tick(struct node *node)
{
    struct sandboxes *sandboxes = node->sandboxes;
    bool is_scrub_due = node->now_ms >= sandboxes->scrub_due_ms;

    if (sandboxes->is_sizing || node->now_ms < sandboxes->sizes_due_ms ||
        sandboxes->db == NULL || (!is_wanted(sandboxes) && !is_scrub_due)) {
        return;
    }
    if (sandboxes->sizes == NULL) {
        sandboxes->sizes = mem_alloc(sizeof(*sandboxes->sizes));
        if (sandboxes->sizes == NULL) {
            return;
        }
        (void)pthread_mutex_init(&sandboxes->sizes->mutex, NULL);
        sandboxes->sizes->db = sandboxes->db;
        sandboxes->sizes->damaged = &sandboxes->damaged;
        sandboxes->sizes->node = node;
    }
    if (sandboxes->sizes->position.faults > 0 && !node->is_ready) {
        return; /* those of the last step still wait for their repair */
    }
    if (sandboxes->sizes->position.last_size == 0) {
        sandboxes->sizes->position.is_scrub = is_scrub_due;
        sandboxes->sizes->began_ms = node->now_ms;
    }
    sandboxes->is_sizing =
        loop_work(node->loop, read_some, on_read, sandboxes->sizes) == 0;
}

void sizes_close(struct node *node)
{
    struct sizes_look *look = node->sandboxes->sizes;

    if (look == NULL) {
        return;
    }
    node->sandboxes->sizes = NULL;
    (void)pthread_mutex_lock(&look->mutex);
    look->db = NULL;
    (void)pthread_mutex_unlock(&look->mutex);
    look->node = NULL;
    if (!node->sandboxes->is_sizing) {
        free_look(look);
    }
}

const struct heaviest *states_biggest(const struct node *node)
{
    return &node->sandboxes->biggest;
}
