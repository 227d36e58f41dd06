/* SPDX-License-Identifier: Apache-2.0
 * The measured load of workers, on its way from keep-alives to all members, so
 * that a new leader knows it at once. It is passed on when it has changed, and
 * otherwise once in a period. What a worker doesn't report again grows old. */
#include "base/err.h"
#include "etf/writer.h"
#include "node/workers/internal.h"

enum { FIRST_FIGURES = 2 }; /* known before version 3; each report has them */

/* --- From agents ---------------------------------------------------------- */

static size_t figure_of(struct bytes key)
{
    size_t figure = 0;

    while (figure < LOAD_FIGURES &&
           !bytes_is(key, load_figure_name((enum load_figure)figure))) {
        figure++;
    }
    return figure;
}

/* ERR_NOT_FOUND: nothing was measured since the last keep-alive. */
static int read_report(struct bytes raw, struct load *ret_load)
{
    const uint32_t needed = (1U << FIRST_FIGURES) - 1;
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t found = 0;
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct bytes key;
        size_t figure;
        double value;

        if (etf_read_atom(&reader, &key) != 0) {
            return ERR_BADARG;
        }
        figure = figure_of(key);
        if (figure == LOAD_FIGURES) {
            rv = etf_skip(&reader);
        } else if (etf_read_double(&reader, &value) == 0 && value >= 0 &&
                   value <= 100) {
            ret_load->figures[figure] = (uint16_t)(value * 10);
            found |= 1U << figure;
        } else {
            rv = ERR_BADARG;
        }
    }
    if (rv == 0 && found == 0) {
        return ERR_NOT_FOUND;
    }
    return rv == 0 && (found & needed) == needed ? 0 : ERR_BADARG;
}

int loads_read(struct node *node, struct agent *agent,
               struct etf_reader *reader)
{
    struct load report = {{0}};
    struct bytes raw;
    int rv = etf_read_raw(reader, &raw);

    if (rv != 0) {
        return rv;
    }
    rv = read_report(raw, &report);
    if (rv == 0) {
        node->workers->loads_jumped += load_filter_add(&agent->load, &report);
        agent->has_new_load = true;
    }
    node->workers->loads_wrong += rv == ERR_BADARG;
    return 0;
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
static int receive_row(struct node *node, struct etf_reader *reader)
{
    struct load load = {{0}};
    struct bytes name;
    uint32_t arity;

    if (etf_read_tuple(reader, &arity) != 0 || arity <= FIRST_FIGURES ||
        etf_read_binary(reader, &name) != 0) {
        return ERR_MALFORMED;
    }
    for (uint32_t i = 0; i < arity - 1; i++) {
        uint64_t value;

        if (etf_read_u64(reader, &value) != 0) {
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
    struct etf_reader reader = etf_reader_of(body);
    struct etf_list list;
    bool more;
    int rv = etf_list_begin(&reader, &list);

    (void)link;
    (void)shared;
    while (rv == 0 && (rv = etf_list_next(&list, &more)) == 0 && more) {
        rv = receive_row(node, &list.element);
    }
    return rv == 0 ? 0 : ERR_MALFORMED;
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
    uint32_t count = node->machine.version >= COMMAND_VERSION_3
                         ? (uint32_t)LOAD_FIGURES
                         : (uint32_t)FIRST_FIGURES;

    agent->has_new_load = false;
    agent->told_load = agent->load.value;
    agent->told_load_ms = node->now_ms;
    note_load(node, agent->worker, &agent->told_load);
    etf_put_tuple(body, 1 + count);
    etf_put_binary(body, agent->worker);
    for (uint32_t i = 0; i < count; i++) {
        etf_put_u64(body, agent->told_load.figures[i]);
    }
}

void loads_send_to_members(struct node *node, const char *kind,
                           struct bytes body)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        struct link *link =
            links_member(node, members_at(&node->members, i)->id);

        /* If it is lost, the next period repeats it. */
        if (link != NULL &&
            links_send(node, link, kind,
                       &(struct chunks_message){.body = body}) != 0) {
            node->counters.dropped_messages++;
        }
    }
}

static void pass_on(struct node *node)
{
    struct agent *agent;
    struct buf *body;
    size_t position = 0;
    uint32_t count = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        count += is_due(node, agent);
    }
    if (count == 0) {
        return;
    }
    body = result_begin(node);
    etf_put_list(body, count);
    position = 0;
    while ((agent = agents_next(node, &position)) != NULL) {
        if (is_due(node, agent)) {
            put_row(node, body, agent);
        }
    }
    etf_put_nil(body);
    if (buf_error(body) == 0) {
        loads_send_to_members(node, "load", buf_bytes(body));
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
