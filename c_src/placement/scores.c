/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/scores.h"

#include "base/mem.h"

struct sized {
    struct placement_size size;
    uint64_t change_count; /* changes of the table that are in the scores */
    uint64_t used;         /* number of its last search; 0: never */
    int32_t *scores;       /* owned; NULL: none yet */
    bool is_kept; /* `scores` are of this size: it was asked for twice */
};

struct placement_scores {
    struct sized sizes[PLACEMENT_SIZES_MAX];
    uint64_t search_count;
    int32_t rooms[]; /* for a size that is new, then the spare one */
};

void placement_scores_free(struct placement_scores *scores)
{
    for (size_t i = 0; scores != NULL && i < PLACEMENT_SIZES_MAX; i++) {
        mem_free(scores->sizes[i].scores);
    }
    mem_free(scores);
}

static bool is_same(const struct placement_size *a,
                    const struct placement_size *b)
{
    return a->cpu == b->cpu && a->memory == b->memory &&
           a->profile == b->profile;
}

/* Returns the entry of a size, or the one that wasn't used for longest. */
static struct sized *find(struct placement_scores *scores,
                          const struct placement_size *size)
{
    struct sized *oldest = &scores->sizes[0];

    for (size_t i = 0; i < PLACEMENT_SIZES_MAX; i++) {
        struct sized *sized = &scores->sizes[i];

        if (sized->used != 0 && is_same(&sized->size, size)) {
            return sized;
        }
        oldest = sized->used < oldest->used ? sized : oldest;
    }
    oldest->used = 0;
    oldest->is_kept = false;
    return oldest;
}

/* A changed worker costs as much as a few of those that are scored in order. */
static bool has_few_changes(const struct placement_workers *workers,
                            const struct sized *sized)
{
    uint64_t changes = workers->change_count - sized->change_count;

    return changes <= PLACEMENT_CHANGES_MAX && changes <= workers->count / 8;
}

static void score_changed(const struct placement_workers *workers,
                          struct sized *sized)
{
    for (uint64_t i = sized->change_count; i < workers->change_count; i++) {
        uint32_t index = workers->changed[i % PLACEMENT_CHANGES_MAX];
        size_t first = index - index % PLACEMENT_BLOCK;

        kernel_score_one(&workers->blocks[index / PLACEMENT_BLOCK],
                         &sized->size, index % PLACEMENT_BLOCK,
                         sized->scores + first);
    }
}

static void score_all(const struct placement_workers *workers,
                      const struct placement_size *size, int32_t *ret_scores)
{
    for (size_t i = 0; i * PLACEMENT_BLOCK < workers->count; i++) {
        kernel_score(&workers->blocks[i], size,
                     ret_scores + i * PLACEMENT_BLOCK);
    }
}

static size_t room_of(const struct placement_workers *workers)
{
    return workers->block_count * PLACEMENT_BLOCK;
}

static const int32_t *keep(const struct placement_workers *workers,
                           struct sized *sized)
{
    if (sized->scores == NULL) {
        sized->scores =
            mem_alloc_array(room_of(workers), sizeof(*sized->scores));
    }
    if (sized->scores == NULL) {
        return NULL;
    }
    if (sized->is_kept && has_few_changes(workers, sized)) {
        score_changed(workers, sized);
    } else {
        score_all(workers, &sized->size, sized->scores);
    }
    sized->change_count = workers->change_count;
    sized->is_kept = true;
    return sized->scores;
}

const int32_t *placement_scores_for(struct placement_workers *workers,
                                    const struct placement_size *size)
{
    struct sized *sized;
    bool is_new;

    if (workers->scores == NULL) {
        workers->scores = mem_alloc(sizeof(*workers->scores) +
                                    2 * room_of(workers) * sizeof(int32_t));
    }
    if (workers->scores == NULL) {
        return NULL;
    }
    sized = find(workers->scores, size);
    is_new = sized->used == 0;
    sized->size = *size;
    sized->used = ++workers->scores->search_count;
    if (!is_new) {
        return keep(workers, sized);
    }
    /* Sizes that never come again would drive the table out of the caches of
     * the CPU, if each had a room of its own. */
    score_all(workers, size, workers->scores->rooms);
    return workers->scores->rooms;
}

int32_t *placement_scores_spare(const struct placement_workers *workers)
{
    return workers->scores->rooms + room_of(workers);
}
