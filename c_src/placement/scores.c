/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/scores.h"

#include "base/mem.h"

struct sized {
    struct placement_size size;
    uint64_t change_count; /* changes of the table that are in the scores */
    uint64_t used;         /* number of its last search; 0: never */
    int32_t *scores;       /* owned; NULL: none yet */
};

struct placement_scores {
    struct sized sizes[PLACEMENT_SIZES_MAX];
    uint64_t search_count;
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
                      struct sized *sized)
{
    for (size_t i = 0; i * PLACEMENT_BLOCK < workers->count; i++) {
        kernel_score(&workers->blocks[i], &sized->size,
                     sized->scores + i * PLACEMENT_BLOCK);
    }
}

int32_t *placement_scores_for(struct placement_workers *workers,
                              const struct placement_size *size)
{
    struct sized *sized;

    if (workers->scores == NULL) {
        workers->scores = mem_alloc(sizeof(*workers->scores));
    }
    if (workers->scores == NULL) {
        return NULL;
    }
    sized = find(workers->scores, size);
    if (sized->scores == NULL) {
        sized->scores = mem_alloc_array(workers->block_count * PLACEMENT_BLOCK,
                                        sizeof(*sized->scores));
    }
    if (sized->scores == NULL) {
        return NULL;
    }
    if (sized->used != 0 && has_few_changes(workers, sized)) {
        score_changed(workers, sized);
    } else {
        sized->size = *size;
        score_all(workers, sized);
    }
    sized->change_count = workers->change_count;
    sized->used = ++workers->scores->search_count;
    return sized->scores;
}

void placement_scores_forget(struct placement_workers *workers,
                             const struct placement_size *size)
{
    find(workers->scores, size)->used = 0;
}
