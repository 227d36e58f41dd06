/* SPDX-License-Identifier: Apache-2.0
 * Two walks through the states on this member's disk, which take turns. A state
 * is stored as a record (version, promises and size) and a value. The walk of
 * the records runs after writes. It finds the biggest states and damaged
 * records, and gives the others to sweep.c. The scrub reads the values, after
 * the start and then once a day: a value that nobody reads would rot unnoticed.
 * It can take hours. Damaged ids are noted for repair/damaged.c.
 *
 * Another thread does the walks in short steps with pauses, so that even a
 * million states never load the disk for long. */
#include "base/mem.h"
#include "node/states/disk/disk.h"
#include "node/states/shared/data.h"
#include "registry/conflict_copies.h"
#include "store/state/state_sizes.h"

enum {
    RECORDS_MAX = 2000, /* per step */
    PAUSE_MS = 100,     /* between two steps */
    AGAIN_MS = 5000,    /* between two iterations */
    SCRUB_MS = 24 * 60 * 60 * 1000,
    RESCRUB_MS = 30000, /* after a scrub that found damage ... */
    RESCRUB_REST = 10,  /* ... plus this many times its duration */
    PAGE_SIZE_MAX = RECORDS_MAX * 2 * STATE_SIZES_KEY_MAX,
};

static_assert((int)STATE_SIZES_FAULTS <= (int)DAMAGED_MAX,
              "all that a step finds is repaired");

struct walk {
    struct state_sizes position;
    uint64_t due_ms; /* of the next step */
};

/* The state of both walks. The thread owns it during a step, and the end of
 * that step frees it if the store was closed. */
struct sizes_look {
    struct damaged *damaged; /* of the sandboxes; valid while the store is */
    struct walk records;
    struct walk scrub;
    struct walk *current;  /* the thread has it; NULL: none */
    struct heaviest found; /* among the records so far */
    struct buf page;       /* the records of this step, for the sweep */
    uint32_t lost;         /* values, in this scrub */
    uint64_t began_ms;     /* of this scrub */
    int rv;
};

/* Reserved ids are those of conflict copies, which are not listed among the
 * biggest states. */
static void weigh(void *arg, struct bytes id, uint32_t size)
{
    struct sizes_look *look = (struct sizes_look *)arg;

    if (size == STATE_SIZES_DAMAGED) {
        damaged_note(look->damaged, id, false);
    } else if (!registry_id_is_reserved(id)) {
        heaviest_add(&look->found, id, size);
    }
}

/* STATE_SIZES_LOST: the record is intact, but its value is missing or
 * damaged. */
static void note_if_lost(void *arg, struct bytes id, uint32_t size)
{
    struct sizes_look *look = (struct sizes_look *)arg;

    if (size == STATE_SIZES_LOST) {
        damaged_note(look->damaged, id, true);
        look->lost++;
    }
}

static void note_record(void *arg, struct bytes id,
                        const struct state_replica *record)
{
    sweep_put(&((struct sizes_look *)arg)->page, id, record);
}

static void read_some(struct state_db *db, void *arg)
{
    struct sizes_look *look = (struct sizes_look *)arg;
    struct state_sizes *position = &look->current->position;

    position->see = position->is_scrub ? NULL : note_record;
    look->rv =
        state_sizes_next(db, position, RECORDS_MAX,
                         position->is_scrub ? note_if_lost : weigh, look);
}

static void end_scrub(struct node *node, struct sizes_look *look)
{
    uint64_t took_ms = node->now_ms - look->began_ms;

    if (look->lost > 0) {
        log_line(LOG_WARN, "scrub_found_damage", "dir=%s values=%u",
                 node->settings->data_dir, (unsigned)look->lost);
    }
    node->states->values_lost = look->lost;
    sizes_walk_again(node); /* records rot, too */
    look->scrub = (struct walk){
        .position.is_scrub = true,
        .due_ms = node->now_ms + (look->rv == 0 && look->lost == 0
                                      ? SCRUB_MS
                                      : RESCRUB_MS + RESCRUB_REST * took_ms)};
    look->lost = 0;
}

static void end_records(struct node *node, struct sizes_look *look)
{
    if (look->rv == 0) {
        node->states->biggest = look->found;
    } else {
        sizes_walk_again(node);
    }
    look->records = (struct walk){.due_ms = node->now_ms + AGAIN_MS};
    look->found = (struct heaviest){0};
}

/* Runs in the loop. After an error the walk is repeated later. */
static void on_read(struct node *node, void *arg)
{
    struct sizes_look *look = (struct sizes_look *)arg;
    struct walk *walk = look->current;

    if (node == NULL) {
        buf_close(&look->page);
        mem_free(look);
        return;
    }
    look->current = NULL;
    node->now_ms = loop_now_ms(node->loop);
    if (walk == &look->records) {
        sweep_take(node, &look->page);
        buf_close(&look->page);
    }
    if (look->rv == 0 && !walk->position.is_over) {
        walk->due_ms = node->now_ms + PAUSE_MS +
                       PAUSE_MS * walk->position.scrubbed / STATE_SIZES_STEP;
    } else if (walk == &look->scrub) {
        end_scrub(node, look);
    } else {
        end_records(node, look);
    }
}

static bool has_begun(const struct walk *walk)
{
    return walk->position.last_size > 0;
}

/* Returns the walk that takes a step now, or NULL. The records are read again
 * only if the store has committed further requests since their last walk began
 * (`sizes_written`); setting that to 0 forces a walk. */
static struct walk *next_walk(struct node *node, struct sizes_look *look)
{
    struct states *states = node->states;
    uint64_t written = state_db_figures(states->db)->committed + 1;

    if (look->records.due_ms <= node->now_ms && !sweep_is_busy(node) &&
        (has_begun(&look->records) || states->sizes_written != written)) {
        if (!has_begun(&look->records)) {
            states->sizes_written = written;
        }
        return &look->records;
    }
    if (look->scrub.due_ms > node->now_ms) {
        return NULL;
    }
    if (!has_begun(&look->scrub)) {
        look->began_ms = node->now_ms;
    }
    return &look->scrub;
}

static struct sizes_look *new_look(struct node *node)
{
    struct sizes_look *look = mem_alloc(sizeof(*look));

    if (look != NULL) {
        look->damaged = &node->states->damaged;
        look->scrub.position.is_scrub = true;
        buf_init(&look->page, PAGE_SIZE_MAX);
    }
    return look;
}

void sizes_walk_again(struct node *node)
{
    node->states->sizes_written = 0;
}

void sizes_tick(struct node *node)
{
    struct sizes_look *look = node->states->sizes;

    if (look == NULL && node->states->db != NULL) {
        look = new_look(node);
        node->states->sizes = look;
    }
    if (look == NULL || look->current != NULL) {
        return;
    }
    if (!node->is_ready && (look->records.position.faults > 0 ||
                            look->scrub.position.faults > 0)) {
        return; /* the damage of the last step still waits for its repair */
    }
    look->current = next_walk(node, look);
    if (look->current != NULL &&
        db_reads_start(node, read_some, on_read, look) != 0) {
        look->current = NULL;
    }
}

void sizes_close(struct node *node)
{
    struct sizes_look *look = node->states->sizes;

    node->states->sizes = NULL;
    if (look != NULL && look->current == NULL) {
        mem_free(look);
    }
}

const struct heaviest *states_biggest(const struct node *node)
{
    return &node->states->biggest;
}

struct size_search {
    struct bytes key;
    uint32_t size; /* STATE_SIZES_LOST or more: not found */
};

static void note_size(void *arg, struct bytes id, uint32_t size)
{
    struct size_search *search = (struct size_search *)arg;

    search->size = bytes_equal(id, search->key) ? size : search->size;
}

/* Finds one state's size by a walk of one step from its id, since its record
 * has the first key after that id. */
bool states_size_here(const struct node *node, struct bytes key,
                      size_t *ret_size)
{
    struct state_sizes position = {.last_size = key.size};
    struct size_search search = {.key = key, .size = STATE_SIZES_LOST};

    memcpy(position.last, key.data, key.size);
    if (state_sizes_next(node->states->db, &position, 1, note_size, &search) !=
            0 ||
        search.size >= STATE_SIZES_LOST) {
        return false;
    }
    *ret_size = search.size;
    return true;
}
