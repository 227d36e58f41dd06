/* SPDX-License-Identifier: Apache-2.0
 * The trace of an ownership, from the end of the previous one to the running
 * process:
 *
 *   ownership
 *     lease_expiry | handover   the previous owner ends
 *     placement                 until the claim is applied
 *     start                     until the log says that it runs
 *       recover_state           on the owner's member
 *       start_function          on the worker
 *
 * All ids derive from the cluster, the sandbox id and the epoch. So every
 * member records the trace from the events of the log, and it outlives the
 * leader. Followers mark their spans as copies. */
#include "base/err.h"
#include "base/mem.h"
#include "node/consensus/consensus.h"
#include "node/shared/locals.h"
#include "node/spans/internal.h"

enum {
    OWNERSHIPS_OPEN_MAX = 4096,
    OWNERSHIPS_ROUTINE_MAX = 100,   /* new and woken sandboxes per second */
    OWNERSHIPS_FAILOVER_MAX = 1000, /* all others per second */
    OWNERSHIPS_OF_WORKER_MAX = 500, /* of a lost worker, on average */
};

/* The numbers from which span ids derive. */
enum {
    SPAN_ROOT,
    SPAN_PREVIOUS_ENDS,
    SPAN_PLACEMENT,
    SPAN_START_ROUTINE,
    SPAN_START_FAILOVER
};

/* An ownership whose process doesn't run yet. Times are of loop_clock_us(). */
struct ownership {
    struct list link;
    struct bytes id; /* this and the next follow the structure */
    struct bytes previous_worker;
    const char *cause;
    bool is_routine;
    struct heat_percents hot_load; /* of that worker, if it was hot */
    uint64_t previous_epoch;       /* 0: none */
    uint64_t epoch;                /* 0: not claimed yet */
    const char *previous_ends;     /* name of that span; NULL: none */
    uint64_t began_us;
    uint64_t unplaced_us; /* 0: the previous owner still runs it, or none did */
    uint64_t claimed_us;
    struct trace_context request; /* the first traced one that waits for it */
};

struct trace_id ownership_trace(const struct node *node, struct bytes id,
                                uint64_t epoch)
{
    return spans_derive_trace(node, epoch, id);
}

uint64_t ownership_root_span(struct trace_id trace)
{
    return span_id_derive(trace.low, SPAN_ROOT);
}

/* The id tells which ring the worker's span belongs in, after the ownership is
 * forgotten. */
static uint64_t start_span(struct trace_id trace, bool is_routine)
{
    return span_id_derive(trace.low, is_routine ? SPAN_START_ROUTINE
                                                : SPAN_START_FAILOVER);
}

bool ownerships_is_of_failover(const struct span *span)
{
    return span->parent == start_span(span->trace, false);
}

static enum spans_ring ring_of(const struct ownership *ownership)
{
    return ownership->is_routine ? SPANS_SAMPLED : SPANS_FAILOVERS;
}

/* --- The table ------------------------------------------------------------ */

static struct ownership *find(const struct node *node, struct bytes id)
{
    const struct map *ownerships = &node->spans->ownerships;

    return ownerships->count == 0 ? NULL : map_get(ownerships, id);
}

static void forget(struct node *node, struct ownership *ownership)
{
    if (ownership != NULL) {
        (void)map_remove(&node->spans->ownerships, ownership->id);
        list_remove(&ownership->link);
        mem_free(ownership);
    }
}

static void forget_oldest(struct node *node)
{
    forget(node, LIST_ENTRY(list_take_first(&node->spans->oldest_first),
                            struct ownership, link));
}

void ownerships_open(struct node *node)
{
    map_init(&node->spans->ownerships, OWNERSHIPS_OPEN_MAX,
             rng_next(&node->rng));
    list_init(&node->spans->oldest_first);
}

void ownerships_clear(struct node *node)
{
    while (node->spans->ownerships.count > 0) {
        forget_oldest(node);
    }
}

static bool admit(struct node *node, bool is_routine)
{
    struct spans *spans = node->spans;

    if (is_routine ? !spans_budget_take(node, &spans->routine_budget, 1,
                                        OWNERSHIPS_ROUTINE_MAX)
                   : !spans_budget_take(node, &spans->failover_budget, 1,
                                        OWNERSHIPS_FAILOVER_MAX)) {
        spans->ownerships_skipped++;
        return false;
    }
    if (spans->ownerships.count == OWNERSHIPS_OPEN_MAX) {
        spans->ownerships_skipped++;
        forget_oldest(node);
    }
    return true;
}

/* Begins the next ownership of a sandbox that has none in the table. NULL: it
 * isn't traced. */
static struct ownership *begin(struct node *node, const struct sandbox *sandbox,
                               const struct worker *previous, const char *cause,
                               bool is_routine)
{
    struct bytes worker = previous == NULL ? bytes_of(NULL, 0) : previous->name;
    struct ownership *ownership =
        admit(node, is_routine)
            ? mem_alloc(sizeof(*ownership) + sandbox->id.size + worker.size)
            : NULL;
    uint8_t *text;

    if (ownership == NULL) {
        return NULL;
    }
    text = (uint8_t *)(ownership + 1);
    ownership->id = bytes_copy_to(&text, sandbox->id);
    ownership->previous_worker = bytes_copy_to(&text, worker);
    ownership->cause = cause;
    ownership->is_routine = is_routine;
    ownership->previous_epoch = sandbox->epoch;
    ownership->began_us = loop_clock_us();
    if (map_put(&node->spans->ownerships, ownership->id, ownership) != 0) {
        mem_free(ownership);
        return NULL;
    }
    list_append(&node->spans->oldest_first, &ownership->link);
    return ownership;
}

/* --- Spans ---------------------------------------------------------------- */

static void link_epoch(const struct node *node, struct span *root,
                       const char *relation, uint64_t epoch)
{
    struct trace_id trace = ownership_trace(node, root->sandbox, epoch);

    span_add_link(root, relation, trace, ownership_root_span(trace));
}

static void describe(const struct node *node, const struct ownership *ownership,
                     const struct command_event *event, struct span *root)
{
    uint64_t created_epoch = event->sandbox->created_epoch;

    span_add_text(root, "cause", bytes_of_string(ownership->cause));
    span_add_number(root, "epoch", ownership->epoch);
    if (event->worker != NULL) {
        span_add_text(root, "worker", event->worker->name);
    }
    span_add_text(root, "previous_worker", ownership->previous_worker);
    if (heat_percents_are_set(ownership->hot_load)) {
        span_add_number(root, "previous_cpu", ownership->hot_load.cpu);
        span_add_number(root, "previous_memory", ownership->hot_load.memory);
    }
    if (ownership->previous_epoch != 0) {
        link_epoch(node, root, "previous_ownership", ownership->previous_epoch);
    }
    if (created_epoch != ownership->epoch &&
        created_epoch != ownership->previous_epoch) {
        link_epoch(node, root, "first_ownership", created_epoch);
    }
    if (trace_id_is_set(ownership->request.trace)) {
        span_add_link(root, "request", ownership->request.trace,
                      ownership->request.span);
    }
}

static void add_step(struct node *node, const struct ownership *ownership,
                     struct span step, uint64_t from_us, uint64_t to_us)
{
    step.start_us += from_us - ownership->began_us;
    step.duration_us = to_us - from_us;
    spans_add(node, ring_of(ownership), &step);
}

/* Records a claimed ownership that runs now, or never will; and forgets it. */
static void finish(struct node *node, struct ownership *ownership,
                   const struct command_event *event, const char *error)
{
    uint64_t now_us = loop_clock_us();
    struct trace_id trace =
        ownership_trace(node, ownership->id, ownership->epoch);
    struct span root = {.trace = trace,
                        .id = ownership_root_span(trace),
                        .name = bytes_of_string("ownership"),
                        .node = node->self->name,
                        .start_us =
                            sys_wall_us() - (now_us - ownership->began_us),
                        .duration_us = now_us - ownership->began_us,
                        .error = bytes_of_string(error),
                        .sandbox = ownership->id,
                        .is_copy = !consensus_is_leader(node)};

    describe(node, ownership, event, &root);
    spans_add(node, ring_of(ownership), &root);
    if (ownership->previous_ends != NULL && ownership->unplaced_us != 0) {
        add_step(node, ownership,
                 span_child(&root, ownership->previous_ends,
                            span_id_derive(trace.low, SPAN_PREVIOUS_ENDS)),
                 ownership->began_us, ownership->unplaced_us);
    }
    if (ownership->unplaced_us != 0) {
        add_step(node, ownership,
                 span_child(&root, "placement",
                            span_id_derive(trace.low, SPAN_PLACEMENT)),
                 ownership->unplaced_us, ownership->claimed_us);
    }
    add_step(
        node, ownership,
        span_child(&root, "start", start_span(trace, ownership->is_routine)),
        ownership->claimed_us, now_us);
    forget(node, ownership);
}

/* --- Events --------------------------------------------------------------- */

/* A lost worker's sandboxes are sampled by a hash, so that all members choose
 * the same ones, and not only those that are restarted first. */
static struct ownership *begin_failover(struct node *node,
                                        const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;
    const struct worker_local *local = event->worker->user_data;
    bool has_expired = node->command->type == COMMAND_EXPIRE;
    uint32_t one_in = node->spans->loss_one_in;
    struct ownership *ownership;

    if (one_in > 1 &&
        ownership_trace(node, sandbox->id, sandbox->epoch).high % one_in != 0) {
        node->spans->ownerships_skipped++;
        return NULL;
    }
    ownership = begin(node, sandbox, event->worker,
                      has_expired ? "lease_expired" : "worker_exited", false);
    if (ownership != NULL && has_expired && local != NULL &&
        local->renewed_ms <= node->now_ms &&
        node->now_ms - local->renewed_ms < ownership->began_us / 1000) {
        ownership->previous_ends = "lease_expiry";
        ownership->began_us -= (node->now_ms - local->renewed_ms) * 1000;
    }
    return ownership;
}

static struct ownership *begin_unplaced(struct node *node,
                                        const struct command_event *event)
{
    const char *cause = "retried";

    if (event->worker != NULL && command_is_about_worker(node->command->type)) {
        return begin_failover(node, event);
    }
    if (event->is_woken) {
        cause = "woken";
    } else if (event->type == EVENT_START_FAILED) {
        cause = "failed";
    } else if (event->worker != NULL) {
        cause = "handed_over";
    }
    return begin(node, event->sandbox, event->worker, cause, event->is_woken);
}

static void lost_owner(struct node *node, struct ownership *ownership,
                       const struct command_event *event)
{
    if (ownership != NULL && ownership->epoch != 0) {
        finish(node, ownership, event,
               event->type == EVENT_START_FAILED ? "start_failed"
                                                 : "not_started");
        ownership = NULL;
    }
    if (event->sandbox->status != SANDBOX_UNPLACED) {
        forget(node, ownership);
        return;
    }
    if (ownership == NULL) {
        ownership = begin_unplaced(node, event);
    }
    if (ownership != NULL && ownership->unplaced_us == 0) {
        const struct sandbox_local *local = event->sandbox->user_data;

        ownership->unplaced_us = loop_clock_us();
        if (local != NULL) {
            ownership->hot_load = local->hot_load;
        }
    }
}

static void claimed(struct node *node, struct ownership *ownership,
                    const struct sandbox *sandbox)
{
    if (ownership == NULL && sandbox->created_epoch == sandbox->epoch) {
        ownership = begin(node, sandbox, NULL, "created", true);
    }
    if (ownership != NULL) {
        ownership->previous_epoch *= sandbox->created_epoch != sandbox->epoch;
        ownership->epoch = sandbox->epoch;
        ownership->claimed_us = loop_clock_us();
    }
}

static void yields(struct node *node, const struct command_event *event)
{
    const struct sandbox *sandbox = event->sandbox;
    struct ownership *ownership =
        sandbox->falls_asleep || sandbox->status != SANDBOX_RUNNING
            ? NULL
            : begin(node, sandbox, event->worker,
                    sandbox->is_restoring ? "restored" : "moved", false);

    if (ownership != NULL) {
        ownership->previous_ends = "handover";
    }
}

void ownerships_event(struct node *node, const struct command_event *event)
{
    enum command_event_type type = event->type;
    struct ownership *ownership;
    bool is_claimed;

    /* The log that a member replays at its start has no times. */
    if (!node->is_ready || !spans_are_on(node)) {
        return;
    }
    if (type == EVENT_LEASE_ENDED) {
        node->spans->loss_one_in =
            1 + event->worker->sandbox_count / (OWNERSHIPS_OF_WORKER_MAX + 1);
    }
    if (event->sandbox == NULL) {
        return;
    }
    ownership = find(node, event->sandbox->id);
    is_claimed = ownership != NULL && ownership->epoch != 0;
    if (type == EVENT_UNPLACED || type == EVENT_START_FAILED) {
        lost_owner(node, ownership, event);
    } else if (type == EVENT_CLAIMED) {
        claimed(node, ownership, event->sandbox);
    } else if (type == EVENT_STARTED && is_claimed) {
        finish(node, ownership, event, "");
    } else if (type == EVENT_YIELDING && ownership == NULL) {
        yields(node, event);
    } else if (type == EVENT_REMOVED ||
               (type == EVENT_STAYING && !is_claimed)) {
        forget(node, ownership);
    }
}

/* --- For other parts ------------------------------------------------------ */

bool ownership_start_context(const struct node *node,
                             const struct sandbox *sandbox,
                             struct trace_context *ret_context)
{
    const struct ownership *ownership = find(node, sandbox->id);
    struct trace_id trace;

    if (ownership == NULL || ownership->epoch != sandbox->epoch) {
        return false;
    }
    trace = ownership_trace(node, sandbox->id, sandbox->epoch);
    *ret_context =
        (struct trace_context){.trace = trace,
                               .span = start_span(trace, ownership->is_routine),
                               .is_sampled = true};
    return true;
}

bool ownership_link_request(struct node *node, struct bytes id,
                            const struct trace_context *request)
{
    struct ownership *ownership = find(node, id);

    if (ownership != NULL && request->is_sampled &&
        !trace_id_is_set(ownership->request.trace)) {
        ownership->request = *request;
    }
    return ownership != NULL;
}

void ownership_recovered(struct node *node, struct bytes id, uint64_t epoch,
                         uint64_t user, int rv)
{
    const struct ownership *ownership = find(node, id);
    struct span span = {.name = bytes_of_string("recover_state"),
                        .node = node->self->name,
                        .error = bytes_of_string(rv == 0 ? "" : err_atom(rv)),
                        .sandbox = id};

    if (ownership == NULL || ownership->epoch != epoch ||
        !replicas_elapsed(node, user, &span.duration_us)) {
        replicas_forget(node, user);
        return;
    }
    span.trace = ownership_trace(node, id, epoch);
    span.id = spans_new_id(node);
    span.parent = start_span(span.trace, ownership->is_routine);
    span.start_us = sys_wall_us() - span.duration_us;
    spans_add(node, ring_of(ownership), &span);
    replicas_record(node, user, ring_of(ownership), &span);
}
