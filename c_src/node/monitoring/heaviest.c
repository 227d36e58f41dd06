/* SPDX-License-Identifier: Apache-2.0
 * The heaviest sandboxes of the cluster. Workers report theirs with their
 * keep-alives, and the state store has the biggest states. Members exchange
 * these lists, so each of them can answer at once. */
#include "metrics/heaviest.h"

#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "node/links/links.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/sandboxes/sandboxes.h"
#include "node/workers/agents.h"

enum {
    TELL_MS = 5000,
    SILENT_MS = 3 * TELL_MS + 1000, /* age limit of a member's list */
    TERM_SIZE_MAX = 32 * 1024,      /* bytes; four lists are smaller */
};

/* Collects the lists of the attached workers, and the biggest states on this
 * disk. From a malformed term, the part before the error is used. */
static void add_own(const struct node *node, struct heaviest_lists *lists)
{
    const struct heaviest *states = states_biggest(node);
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->link != NULL && agent->heaviest.size > 0) {
            heaviest_read_term(agent->heaviest, lists);
        }
    }
    for (size_t i = 0; i < states->count; i++) {
        heaviest_merge(&lists->of[HEAVIEST_STATE], heavy_id(&states->rows[i]),
                       states->rows[i].weight);
    }
}

static void tell(struct node *node)
{
    struct heaviest_lists lists = {0};
    struct buf *term;

    if (membership_is_waiting(node)) {
        return; /* the others would refuse it */
    }
    term = result_begin(node);
    add_own(node, &lists);
    heaviest_put_term(&lists, term);
    /* A lost message is replaced by the next one. */
    links_tell_members(node, "heaviest", term);
}

void heaviest_tick(struct node *node)
{
    if (node->now_ms >= node->monitoring->tell_due_ms) {
        node->monitoring->tell_due_ms = node->now_ms + TELL_MS;
        tell(node);
    }
}

/* Returns the row of this member, or else the oldest row. */
static struct told *find_told(struct node *node, uint64_t member)
{
    struct told *oldest = &node->monitoring->told[0];

    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        struct told *told = &node->monitoring->told[i];

        if (told->member == member) {
            return told;
        }
        oldest = told->heard_ms < oldest->heard_ms ? told : oldest;
    }
    return oldest;
}

int heaviest_receive(struct node *node, struct link *link, struct bytes term,
                     struct blob *shared)
{
    struct told *told = find_told(node, link->member->id);
    void *copy;

    (void)shared;
    if (term.size > TERM_SIZE_MAX) {
        return ERR_LIMIT;
    }
    copy = mem_copy(term.data, term.size);
    if (copy != NULL) {
        mem_free((void *)(uintptr_t)told->term.data);
        *told = (struct told){.member = link->member->id,
                              .heard_ms = node->now_ms,
                              .term = bytes_of(copy, term.size)};
    }
    return 0;
}

void heaviest_close(struct node *node)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        mem_free((void *)(uintptr_t)node->monitoring->told[i].term.data);
        node->monitoring->told[i] = (struct told){0};
    }
}

/* --- The answer ----------------------------------------------------------- */

/* [#{id => Id, worker => Node, value => Weight}] */
static void put_rows(const struct node *node, const struct heaviest *heaviest,
                     struct buf *result)
{
    struct term_map map;

    etf_put_list(result, (uint32_t)heaviest->count);
    for (size_t i = 0; i < heaviest->count; i++) {
        struct bytes id = heavy_id(&heaviest->rows[i]);
        const struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, id);

        map = term_map_begin(result);
        pair_binary(&map, "id", id);
        pair_optional_atom(&map, "worker",
                           sandbox == NULL || sandbox->worker == NULL
                               ? bytes_of(NULL, 0)
                               : sandbox->worker->name);
        pair_u64(&map, "value", heaviest->rows[i].weight);
    }
    etf_put_nil(result);
}

/* Adds the list of a member. Returns false if it is unreachable, or its list
 * is missing or too old. */
static bool add_told(const struct node *node, uint64_t member,
                     struct heaviest_lists *lists)
{
    for (size_t i = 0; i < MEMBERS_MAX; i++) {
        const struct told *told = &node->monitoring->told[i];

        if (told->member == member && links_member(node, member) != NULL &&
            node->now_ms < told->heard_ms + SILENT_MS) {
            heaviest_read_term(told->term, lists);
            return true;
        }
    }
    return false;
}

static void put_heaviest(struct node *node, const struct api_request *api,
                         struct buf *result)
{
    struct heaviest_lists lists = {0};
    const struct member *missing[MEMBERS_MAX];
    uint32_t missing_count = 0;
    struct term_map map;

    (void)api;
    add_own(node, &lists);
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self && member->is_expected &&
            !add_told(node, member->id, &lists)) {
            missing[missing_count++] = member;
        }
    }
    map = term_map_begin(result);
    for (int kind = 0; kind < HEAVIEST_KINDS; kind++) {
        put_rows(node, &lists.of[kind],
                 pair_key(&map, heaviest_kind_name((enum heaviest_kind)kind)));
    }
    etf_put_list(pair_key(&map, "missing"), missing_count);
    for (uint32_t i = 0; i < missing_count; i++) {
        etf_put_atom_bytes(result, missing[i]->name);
    }
    etf_put_nil(result);
}

const struct handler heaviest_handlers[] = {
    {.type = API_HEAVIEST, .answer = put_heaviest},
    {0},
};
