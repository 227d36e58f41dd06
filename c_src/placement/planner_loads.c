/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/planner_loads.h"

#include "base/ensure.h"
#include "base/numbers.h"

static uint64_t part_of(uint64_t amount, uint32_t capacity)
{
    return capacity == 0 ? 0 : amount * PLACEMENT_SCORE_MAX / capacity;
}

uint64_t planner_load_of(const struct planner *planner,
                         const struct placement_candidate *row, uint64_t cpu,
                         uint64_t memory, uint64_t sandboxes)
{
    return planner->is_by_number ? sandboxes * planner->number_load
                                 : part_of(cpu, row->cpu_capacity) +
                                       part_of(memory, row->memory_capacity);
}

static uint64_t load_of_worker(const struct planner *planner,
                               const struct placement_workers *workers,
                               size_t index)
{
    const struct placement_candidate *row = &workers->rows[index];
    const struct planner_worker *worker = &planner->workers[index];

    return planner_load_of(
        planner, row, u64_minus(row->cpu_committed, worker->cpu_leaving),
        u64_minus(row->memory_committed, worker->memory_leaving),
        u64_minus(row->sandboxes, worker->out));
}

bool planner_is_open(const struct placement_candidate *row)
{
    return row->is_ready && !row->is_excluded &&
           row->condition == PLACEMENT_NORMAL;
}

/* Sets the loads of all workers, and their mean. */
static void weigh(struct planner *planner,
                  const struct placement_workers *workers)
{
    uint64_t sum = 0;
    uint64_t count = 0;

    for (size_t i = 0; i < workers->count; i++) {
        planner->workers[i].load = load_of_worker(planner, workers, i);
        if (planner_is_open(&workers->rows[i])) {
            sum += planner->workers[i].load;
            count++;
        }
    }
    planner->mean = count == 0 ? 0 : (uint32_t)(sum / count);
}

/* One sandbox is one point, as for the selector; less if there are so many that
 * the mean is above 100. */
void planner_weigh_by_number(struct planner *planner,
                             const struct placement_workers *workers)
{
    planner->is_by_number = true;
    planner->number_load = PLACEMENT_POINT;
    weigh(planner, workers);
    if (planner->mean > PLACEMENT_SCORE_MAX) {
        planner->number_load = (uint32_t)((uint64_t)PLACEMENT_POINT *
                                          PLACEMENT_SCORE_MAX / planner->mean);
        planner->number_load += planner->number_load == 0;
        weigh(planner, workers);
    }
}

void planner_weigh(struct planner *planner,
                   const struct placement_workers *workers)
{
    planner->is_by_number = false;
    planner->is_second_pass = false;
    weigh(planner, workers);
    if (planner->mean == 0) {
        planner_weigh_by_number(planner, workers);
    }
}

uint64_t planner_load(const struct planner *planner, size_t worker)
{
    ensure(worker < planner->worker_count);
    return planner->workers[worker].load;
}

void planner_apply(const struct planner_move *move,
                   struct placement_candidate *from,
                   struct placement_candidate *to)
{
    from->cpu_committed -= move->cpu;
    from->memory_committed -= move->memory;
    from->sandboxes--;
    to->cpu_committed += move->cpu;
    to->memory_committed += move->memory;
    to->sandboxes++;
}
