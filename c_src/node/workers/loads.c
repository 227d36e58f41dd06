/* SPDX-License-Identifier: Apache-2.0
 * The measured load of workers, on its way from keep-alives to all members, so
 * that a new leader knows it at once. It is passed on when it has changed, and
 * otherwise once in a period. What a worker doesn't report again grows old. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/workers/internal.h"

#include <math.h>

enum { FIRST_FIGURES = 2 }; /* each report has them */

/* --- From agents ---------------------------------------------------------- */

/* ERR_NOT_FOUND: nothing was measured since the last keep-alive. */
static int read_report(struct bytes raw, struct load *ret_load)
{
    struct term_key keys[LOAD_FIGURES];
    double percents[LOAD_FIGURES];
    size_t found = 0;
    size_t needed = 0;

    for (size_t i = 0; i < LOAD_FIGURES; i++) {
        percents[i] = NAN; /* no term has it */
        keys[i] = (struct term_key){load_figure_name((enum load_figure)i),
                                    AS_DOUBLE(&percents[i])};
    }
    if (TERM_MATCH(raw, AS_MAP(keys)) != 0) {
        return ERR_BADARG;
    }
    for (size_t i = 0; i < LOAD_FIGURES; i++) {
        if (percents[i] >= 0 && percents[i] <= 100) {
            ret_load->figures[i] = (uint16_t)(percents[i] * 10);
            found++;
            needed += i < FIRST_FIGURES;
        } else if (!isnan(percents[i])) {
            return ERR_BADARG;
        }
    }
    return found == 0                ? ERR_NOT_FOUND
           : needed == FIRST_FIGURES ? 0
                                     : ERR_BADARG;
}

void loads_read(struct node *node, struct agent *agent, struct bytes raw)
{
    struct load report = {{0}};
    int rv = raw.size == 0 ? ERR_NOT_FOUND : read_report(raw, &report);

    if (rv == 0) {
        node->workers->loads_jumped += load_filter_add(&agent->load, &report);
        agent->has_new_load = true;
    }
    node->workers->loads_wrong += rv == ERR_BADARG;
}

/* --- Between members ------------------------------------------------------ */

static void note_load(struct node *node, struct bytes name,
                      const struct load *load)
{
    struct worker *worker = registry_worker(&node->machine.registry, name);
    struct worker_local *local =
        worker == NULL ? NULL : worker_local(node, worker);

    if (local != NULL) {
        local->load = *load;
        local->load_ms = node->now_ms;
        registry_worker_changed(&node->machine.registry, worker);
    }
}

/* Reads {Worker, Figure, ...}. Later releases may have more of them. */
static int receive_row(struct node *node, struct bytes row)
{
    struct etf_reader reader = etf_reader_of(row);
    struct load load = {{0}};
    struct bytes name;
    uint32_t arity;

    if (etf_read_tuple(&reader, &arity) != 0 || arity <= FIRST_FIGURES ||
        etf_read_binary(&reader, &name) != 0) {
        return ERR_MALFORMED;
    }
    for (uint32_t i = 0; i < arity - 1; i++) {
        uint64_t value;

        if (etf_read_u64(&reader, &value) != 0) {
            return ERR_MALFORMED;
        }
        if (i < LOAD_FIGURES) {
            load.figures[i] = value < LOAD_FULL ? (uint16_t)value : LOAD_FULL;
        }
    }
    note_load(node, name, &load);
    return 0;
}

int loads_receive(struct node *node, struct link *link, struct bytes body,
                  struct blob *shared)
{
    struct term_iterator rows = term_elements(body);

    (void)link;
    (void)shared;
    while (term_next(&rows)) {
        rows.error = receive_row(node, rows.value);
    }
    return rows.error == 0 ? 0 : ERR_MALFORMED;
}

static bool is_due(const struct node *node, const struct agent *agent)
{
    return agent->has_new_load &&
           (agent->told_load_ms == 0 ||
            node->now_ms - agent->told_load_ms >=
                LOAD_PERIOD_MS - 2 * LOAD_PAUSE_MS ||
            load_differs(&agent->load.value, &agent->told_load));
}

static void put_row(struct node *node, struct buf *body, struct agent *agent)
{
    agent->has_new_load = false;
    agent->told_load = agent->load.value;
    agent->told_load_ms = node->now_ms;
    note_load(node, agent->worker, &agent->told_load);
    etf_put_tuple(body, 1 + LOAD_FIGURES);
    etf_put_binary(body, agent->worker);
    for (uint32_t i = 0; i < LOAD_FIGURES; i++) {
        etf_put_u64(body, agent->told_load.figures[i]);
    }
}

static void pass_on(struct node *node)
{
    struct term_list rows = term_list_begin(result_begin(node));
    struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (is_due(node, agent)) {
            put_row(node, term_list_add(&rows), agent);
        }
    }
    term_list_end(&rows);
    if (rows.count > 0) {
        /* If it is lost, the next period repeats it. */
        links_tell_members(node, "load", rows.buf);
    }
}

void loads_member_up(struct node *node, struct member *member)
{
    struct agent *agent;
    size_t position = 0;

    (void)member;
    while ((agent = agents_next(node, &position)) != NULL) {
        agent->told_load_ms = 0;
    }
}

/* --- Ages ----------------------------------------------------------------- */

/* Nothing else tells the selector that a row has grown old. */
static void find_old(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct worker *worker;
    size_t position = 0;

    node->workers->loads_old = 0;
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (worker->lease != 0 &&
            worker_load_age(node, worker) / LOAD_PERIOD_MS >=
                LOAD_SUSPECT_PERIODS) {
            node->workers->loads_old++;
            registry_worker_changed(registry, worker);
        }
    }
}

/* A worker that is back has not missed any report. */
void loads_event(struct node *node, const struct command_event *event)
{
    const struct worker_local *local = event->type == EVENT_LEASE_GRANTED
                                           ? worker_local(node, event->worker)
                                           : NULL;

    if (local != NULL) {
        note_load(node, local->name, &local->load);
    }
}

void loads_tick(struct node *node)
{
    if (node->now_ms >= node->workers->loads_due_ms) {
        node->workers->loads_due_ms = node->now_ms + LOAD_PAUSE_MS;
        pass_on(node);
        find_old(node);
    }
}
