/* SPDX-License-Identifier: Apache-2.0
 * Provisional starts. A member without a majority lets a worker without a lease
 * start an available sandbox under epoch 0. No log grants that epoch, so every
 * check of epochs refuses it. Once the worker is attached, it offers the
 * sandbox to the log:
 *
 *   create ──> member ── provisional ──> agent       without a majority
 *                 <────── started ───────
 *   log <── CLAIM ── member <── offer ── agent       with a majority
 *    └── CLAIMED ──> start, prior 0 ──────>          it continues in place
 *
 * The claim is an ordinary one: the first claim of an id wins. If it names this
 * worker, with the same specification and options, the sandbox continues where
 * it is. Otherwise it is a duplicate (conflicts.c).
 *
 * The member asks one of the agents that it has refused a lease. They report
 * which sandboxes they run. It chooses the last known owner, else the worker
 * that runs the sandbox, else one by rendezvous hashing. So all members on one
 * side of a partition choose the same worker.
 *
 * Only calls that no leader has seen are handled like this. Another one may be
 * in a log, and the sandbox would run twice. */
#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/eviction/eviction.h"
#include "node/links/access.h"
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"
#include "registry/options.h"

enum {
    STRAYS_MAX = 4096,
    OFFER_MS = 2000, /* an agent repeats its offers four times as often */
    IDS_SIZE_MAX = 512 * 1024, /* bytes; twice the size of 1,000 ids */
    ARGUMENTS = 3, /* arguments of create_sandbox: id, specification, options */
    ARGUMENTS_SIZE_MAX =
        REGISTRY_SPEC_SIZE_MAX + REGISTRY_OPTIONS_SIZE_MAX + 1024,
};

/* An agent without a lease, by its last attach. */
struct stray {
    struct list node_link; /* in node->workers->strays */
    struct link *link;     /* the link to its node */
    uint8_t incarnation[REGISTRY_INCARNATION_SIZE];
    struct bytes pid; /* raw; after this structure */
    struct bytes ids; /* raw list of provisional sandboxes; after `pid` */
    uint32_t count;   /* number of these sandboxes */
};

void provisional_init(struct node *node)
{
    list_init(&node->workers->strays);
}

/* --- Agents without a lease ----------------------------------------------- */

void provisional_attached(struct node *node, struct link *link)
{
    struct stray *stray = link->stray;

    if (stray != NULL) {
        link->stray = NULL;
        list_remove(&stray->node_link);
        ensure(node->workers->stray_count > 0);
        node->workers->stray_count--;
        mem_free(stray);
    }
}

/* Reads the next of the ids that a stray has reported. */
static bool ids_next(struct term_iterator *ids, struct bytes *ret_id)
{
    return term_next(ids) && TERM_MATCH(ids->value, AS_BINARY(ret_id)) == 0;
}

static uint32_t count_ids(const struct stray *stray)
{
    struct term_iterator ids = term_elements(stray->ids);
    struct bytes id;
    uint32_t count = 0;

    while (ids_next(&ids, &id)) {
        count++;
    }
    return count;
}

void provisional_refused(struct node *node, struct link *link,
                         const struct stray_words *words)
{
    struct stray *stray;
    uint8_t *behind;

    provisional_attached(node, link);
    if (node->workers->stray_count >= STRAYS_MAX ||
        words->ids.size > IDS_SIZE_MAX) {
        return;
    }
    stray = mem_alloc(sizeof(*stray) + words->pid.size + words->ids.size);
    if (stray == NULL) {
        return; /* the agent asks again soon */
    }
    behind = (uint8_t *)(stray + 1);
    ensure(words->incarnation.size == sizeof(stray->incarnation));
    stray->link = link;
    memcpy(stray->incarnation, words->incarnation.data,
           sizeof(stray->incarnation));
    memcpy(behind, words->pid.data, words->pid.size);
    stray->pid = bytes_of(behind, words->pid.size);
    if (words->ids.size > 0) {
        memcpy(behind + words->pid.size, words->ids.data, words->ids.size);
    }
    stray->ids = bytes_of(behind + words->pid.size, words->ids.size);
    stray->count = count_ids(stray);
    link->stray = stray;
    list_append(&node->workers->strays, &stray->node_link);
    node->workers->stray_count++;
}

static bool runs(const struct stray *stray, struct bytes id)
{
    struct term_iterator ids = term_elements(stray->ids);
    struct bytes present;

    while (ids_next(&ids, &present)) {
        if (bytes_equal(present, id)) {
            return true;
        }
    }
    return false;
}

uint64_t workers_count_provisional(const struct node *node)
{
    uint64_t count = 0;

    LIST_FOREACH (item, &node->workers->strays) {
        count += LIST_ENTRY(item, struct stray, node_link)->count;
    }
    return count;
}

/* Chooses the worker for a provisional start. Repeated calls, and other members
 * on this side, get the same one, so that the sandbox doesn't start twice. */
static struct stray *choose(const struct node *node, struct bytes id)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id);
    struct stray *chosen = NULL;
    uint64_t weight_max = 0;

    if (sandbox != NULL && sandbox->worker != NULL) {
        const struct link *link = links_find(node, sandbox->worker->name);

        if (link != NULL && link->stray != NULL) {
            return link->stray;
        }
    }
    LIST_FOREACH (item, &node->workers->strays) {
        struct stray *stray = LIST_ENTRY(item, struct stray, node_link);
        uint64_t weight = placement_weight(id, stray->link->inbox_peer.name);

        if (runs(stray, id)) {
            return stray;
        }
        if (chosen == NULL || weight > weight_max) {
            chosen = stray;
            weight_max = weight;
        }
    }
    return chosen;
}

/* --- Starting ------------------------------------------------------------- */

/* Returns whether a call may start a sandbox without a majority: neither this
 * log nor a leader may know of it, and the sandbox must not be known as
 * strong, as an evicted id may be. Nobody knows then where the sandboxes of a
 * group run, so it must not demand anything of its worker. */
static bool may_start(const struct node *node, const struct request *request)
{
    const struct sandbox *sandbox;

    if (request->api.type != API_CREATE_SANDBOX || request->call == NULL ||
        request->is_unknown || request->attempts > 0 ||
        request->passed_term != 0 ||
        options_are_demanding(request->api.options) ||
        registry_mode_of(request->api.options) != SANDBOX_AVAILABLE) {
        return false;
    }
    sandbox = registry_sandbox(&node->machine.registry, request->api.id);
    return sandbox == NULL
               ? !evicted_may_have(&node->machine.registry, request->api.id)
               : sandbox->mode == SANDBOX_AVAILABLE;
}

static void send_start(struct node *node, const struct stray *stray,
                       const struct request *request)
{
    struct buf *body = result_begin(node);
    struct term_map map = term_map_begin(body);

    pair_binary(&map, "incarnation",
                bytes_of(stray->incarnation, sizeof(stray->incarnation)));
    pair_atom_bytes(&map, "member", node->self->name);
    pair_u64(&map, "number", request->number);
    pair_binary(&map, "id", request->api.id);
    agent_put_opaque(pair_key(&map, "spec"), request->api.spec);
    agent_put_opaque(pair_key(&map, "options"), request->api.options);
    if (buf_error(body) == 0) {
        links_send_pid(node, stray->link, stray->pid, "provisional");
    }
}

bool provisional_begin(struct node *node, struct request *request)
{
    const struct stray *stray =
        may_start(node, request) && !postgres_may_be_held(node)
            ? choose(node, request->api.id)
            : NULL;

    if (stray == NULL) {
        return false;
    }
    request->is_parked = false; /* an agent may start it */
    request->starts_on = stray->link;
    send_start(node, stray, request);
    return true;
}

/* {Number, started | exists | failed | refused, Epoch, Term} */
struct answer {
    uint64_t number;
    struct bytes outcome;
    uint64_t epoch;
    struct bytes term;
};

static int read_answer(struct bytes body, struct answer *answer)
{
    return TERM_MATCH_TUPLE(body, AS_U64(&answer->number),
                            AS_ATOM(&answer->outcome), AS_U64(&answer->epoch),
                            AS_RAW(&answer->term));
}

static void tell_running(struct node *node, struct request *request,
                         const struct answer *answer)
{
    struct worker worker = {.name = request->starts_on->inbox_peer.name};
    const struct sandbox sandbox = {.id = request->api.id,
                                    .epoch = answer->epoch,
                                    .status = SANDBOX_RUNNING,
                                    .worker = &worker,
                                    .pid = answer->term};

    if (bytes_is(answer->outcome, "exists")) {
        results_put_sandbox_exists(result_begin(node), &sandbox);
    } else {
        log_line(LOG_WARN, "provisional_start", "worker=%.*s",
                 (int)worker.name.size, worker.name.data);
        results_put_ok_sandbox(result_begin(node), &sandbox);
    }
    request_finish(node, request);
}

/* Tries another agent, since this one started nothing. An agent that got a
 * lease is removed from the list. */
static void refused(struct node *node, struct request *request,
                    const struct answer *answer)
{
    struct link *link = request->starts_on;

    request->starts_on = NULL;
    if (term_is(answer->term, "busy")) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    provisional_attached(node, link);
    if (!provisional_begin(node, request)) {
        request_fail(node, request, ERR_NO_QUORUM);
    }
}

void provisional_answer(struct node *node, struct link *link, struct bytes body)
{
    struct answer answer;
    struct request *request;

    if (read_answer(body, &answer) != 0) {
        node->counters.unknown_messages++;
        return;
    }
    request = requests_find(node, answer.number);
    if (request == NULL || request->starts_on != link) {
        return; /* the caller got `timeout` */
    }
    if (bytes_is(answer.outcome, "refused")) {
        refused(node, request, &answer);
    } else if (bytes_is(answer.outcome, "failed")) {
        results_put_error_raw(
            result_begin(node), "start_failed",
            agent_term(node, answer.term, REGISTRY_REASON_SIZE_MAX));
        request_finish(node, request);
    } else if (!bytes_is(answer.outcome, "started") &&
               !bytes_is(answer.outcome, "exists")) {
        node->counters.unknown_messages++;
    } else if (answer.term.size <= REGISTRY_PID_SIZE_MAX &&
               access_allows_pid(node, link, answer.term, "provisional")) {
        tell_running(node, request, &answer);
    }
}

void provisional_link_down(struct node *node, struct link *link)
{
    struct request *request;
    struct list lost;
    struct list *first;
    size_t position = 0;

    provisional_attached(node, link);
    list_init(&lost);
    while ((request = requests_next(node, &position)) != NULL) {
        if (request->starts_on == link) {
            list_append(&lost, &request->queue);
        }
    }
    while ((first = list_take_first(&lost)) != NULL) {
        request = LIST_ENTRY(first, struct request, queue);
        request->starts_on = NULL;
        request_fail(node, request, ERR_TIMEOUT);
    }
}

/* --- Offers --------------------------------------------------------------- */

/* A provisional sandbox that an agent runs and offers to the log. */
struct offer {
    struct bytes incarnation;
    struct bytes id;
    struct bytes pid;
    struct bytes spec;    /* raw */
    struct bytes options; /* raw */
};

static int read_opaque(struct bytes raw, void *ret_raw)
{
    struct etf_limits limits = etf_limits_default(ARGUMENTS_SIZE_MAX);
    struct bytes external;
    int rv = TERM_MATCH(raw, AS_BINARY(&external));

    limits.depth_max--; /* it is put into a list */
    return rv == 0 ? etf_validate_external(external, &limits, ret_raw) : rv;
}

static int read_offer(struct bytes body, struct offer *offer)
{
    return TERM_MATCH_TUPLE(body, AS_BINARY(&offer->incarnation),
                            AS_BINARY(&offer->id), AS_RAW(&offer->pid),
                            AS_CALL(read_opaque, &offer->spec),
                            AS_CALL(read_opaque, &offer->options));
}

/* Checks an offer by the rules and rights of create_sandbox. */
static int check_create(struct node *node, const struct agent *agent,
                        struct buf *arguments, struct api_request *api)
{
    const struct api_function *function =
        api_lookup(bytes_of_string("quorate"),
                   bytes_of_string("create_sandbox"), ARGUMENTS);
    struct buf why;
    int rv = buf_error(arguments);

    ensure(function != NULL);
    buf_init(&why, 4096);
    rv = rv == 0
             ? api_decode_args(function, buf_bytes(arguments), NULL, api, &why)
             : rv;
    rv = rv == 0 ? api_check_terms(api, ARGUMENTS_SIZE_MAX, &node->rng, &why)
                 : rv;
    buf_close(&why);
    if (rv == 0 && (registry_mode_of(api->options) != SANDBOX_AVAILABLE ||
                    !access_allows_call(node, agent->link, api))) {
        rv = ERR_FORBIDDEN;
    }
    return rv;
}

/* Claims the offered sandbox for its worker. The agent repeats the offer until
 * it gets an order. */
static void claim(struct node *node, const struct agent *agent,
                  const struct offer *offer)
{
    struct api_request api;
    struct buf arguments;
    struct bytes policy;
    int rv;

    if (parts_delay_creations(node)) {
        return;
    }
    buf_init(&arguments, ARGUMENTS_SIZE_MAX);
    etf_put_list(&arguments, ARGUMENTS);
    etf_put_binary(&arguments, offer->id);
    etf_put_raw(&arguments, offer->spec);
    etf_put_raw(&arguments, offer->options);
    etf_put_nil(&arguments);
    rv = enforced_find(&node->machine.enforced, offer->id, &policy)
             ? ERR_FORBIDDEN
             : check_create(node, agent, &arguments, &api);
    if (rv == 0) {
        struct command command =
            sandboxes_claim(node, &api, agent->worker, agent->lease);

        command.checked = eviction_epoch(node);
        consensus_submit(node, &command);
    } else {
        node->counters.unknown_messages++;
        log_line(LOG_WARN, "offer_refused", "worker=%.*s cause=%s",
                 (int)agent->worker.size, agent->worker.data, err_atom(rv));
    }
    buf_close(&arguments);
}

static void decide(struct node *node, const struct agent *agent,
                   struct bytes body)
{
    const struct sandbox *sandbox;
    struct offer offer;

    if (read_offer(body, &offer) != 0) {
        return;
    }
    sandbox = registry_sandbox(&node->machine.registry, offer.id);
    if (sandbox == NULL) {
        claim(node, agent, &offer);
    } else if (sandbox->worker == NULL || sandbox->status != SANDBOX_STARTING ||
               sandbox->worker->lease != agent->lease ||
               !bytes_equal(sandbox->worker->name, agent->worker)) {
        const struct command running = {.id = offer.id};

        conflicts_not_owner(node, agent, &running, sandbox);
    } /* else the start order decides */
}

void provisional_offer(struct node *node, struct link *link, struct bytes body)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);
    struct evicted_report report = {
        .raw = body, .is_repeated = true, .handle = decide};
    struct offer offer;

    if (read_offer(body, &offer) != 0) {
        node->counters.unknown_messages++;
        return;
    }
    if (agent == NULL || agent->link != link || agent->lease == 0 ||
        !agent_is_incarnation(agent, offer.incarnation) ||
        !access_allows_pid(node, link, offer.pid, "offer")) {
        return;
    }
    agent->offers_until_ms = node->now_ms + OFFER_MS;
    report.id = offer.id;
    if (!evicted_reports_defer(node, agent, &report)) {
        decide(node, agent, body);
    }
}
