/* SPDX-License-Identifier: Apache-2.0
 * Builds the filters for one placement from the sandbox's constraints and the
 * workers' state. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/members.h"
#include "etf/term.h"
#include "node/scheduling/internal.h"
#include "registry/groups.h"
#include "registry/options.h"
#include "registry/outbox.h"
#include "registry/releases.h"
#include "registry/tree_spec.h"

/* For each preferred label that a worker has. It outweighs half of the load. */
enum { PREFERRED_POINTS = 50 * PLACEMENT_POINT };

static_assert(SELECTION_SETS + DEMANDS_LABELS_MAX <= PLACEMENT_RULES_MAX,
              "each set and each label is a rule");

static int make_room(struct selection *selection,
                     const struct worker_table *table)
{
    void *sets;
    void *members;

    if (table->room <= selection->room) {
        return 0;
    }
    sets = mem_realloc(selection->sets, SELECTION_SETS *
                                            worker_table_words(table) *
                                            sizeof(*selection->sets));
    members = mem_realloc(selection->members,
                          table->room * sizeof(*selection->members));
    selection->sets = sets != NULL ? sets : selection->sets;
    selection->members = members != NULL ? members : selection->members;
    if (sets == NULL || members == NULL) {
        return ERR_NOMEM;
    }
    selection->room = table->room;
    return 0;
}

void selection_close(struct selection *selection)
{
    mem_free(selection->sets);
    mem_free(selection->members);
    *selection = (struct selection){0};
}

static uint64_t *empty_set(struct selection *selection,
                           const struct worker_table *table,
                           enum selection_set which)
{
    size_t words = worker_table_words(table);
    uint64_t *set = selection->sets + which * words;

    memset(set, 0, words * sizeof(*set));
    return set;
}

static void put_bit(uint64_t *set, size_t row)
{
    set[row / PLACEMENT_BLOCK] |= (uint64_t)1 << row % PLACEMENT_BLOCK;
}

static void add_rule(struct selection *selection, const uint64_t *workers,
                     enum placement_rule_kind kind,
                     enum placement_verdict refusal)
{
    selection->rules[selection->request.rule_count++] = (struct placement_rule){
        .workers = workers,
        .kind = kind,
        .refusal = refusal,
        .preference = kind == PLACEMENT_PREFERRED ? PREFERRED_POINTS : 0};
}

/* --- What the leader knows of the workers --------------------------------- */

/* A worker whose system is starting only gets sandboxes that its own node
 * creates: the needed part of the system is running then, while the code for
 * others may be missing. */
static bool is_too_early(const struct worker_row *row,
                         const struct selector_choice *choice)
{
    return row->is_starting && !choice->may_start &&
           (choice->origin == 0 || choice->origin != row->id);
}

static bool is_avoided(const struct node *node, size_t i,
                       const struct selector_choice *choice)
{
    const struct worker_table *table = &node->scheduling->table;
    const struct worker_row *row = &table->rows[i];

    return (choice->excluded_lease != 0 &&
            row->lease_id == choice->excluded_lease) ||
           (choice->refused != NULL &&
            missing_code_refused(choice->refused, row->lease_id)) ||
           (choice->is_move && row->is_crowded) ||
           (row->lacks_code &&
            missing_code_has(
                &((const struct worker_local *)table->workers[i]->user_data)
                     ->missing,
                choice->module, node->now_ms));
}

/* Returns whether the choice depends on the identity of a worker. */
static bool matters(const struct worker_table *table,
                    const struct selector_choice *choice, uint64_t now_ms)
{
    return choice->excluded_lease != 0 || choice->is_move ||
           (choice->refused != NULL && choice->refused->count > 0) ||
           table->starting_count > 0 || table->full_until_ms > now_ms ||
           (table->lacking_count > 0 && choice->module != 0);
}

static void avoid(const struct node *node, struct selection *selection,
                  const struct selector_choice *choice)
{
    const struct worker_table *table = &node->scheduling->table;
    uint64_t *early;
    uint64_t *full;
    uint64_t *avoided;

    if (!matters(table, choice, node->now_ms)) {
        return;
    }
    early = empty_set(selection, table, SET_STARTING);
    full = empty_set(selection, table, SET_FULL);
    avoided = empty_set(selection, table, SET_AVOIDED);
    for (size_t i = 0; i < table->figures.count; i++) {
        if (is_too_early(&table->rows[i], choice)) {
            put_bit(early, i);
        }
        if (table->rows[i].full_until_ms > node->now_ms) {
            put_bit(full, i);
        }
        if (is_avoided(node, i, choice)) {
            put_bit(avoided, i);
        }
    }
    add_rule(selection, early, PLACEMENT_FORBIDDEN, PLACEMENT_NOT_READY);
    add_rule(selection, full, PLACEMENT_FORBIDDEN, PLACEMENT_REFUSED);
    add_rule(selection, avoided, PLACEMENT_FORBIDDEN, PLACEMENT_EXCLUDED);
}

static void require_release(const struct node *node,
                            struct selection *selection,
                            const struct selector_choice *choice)
{
    const struct worker_table *table = &node->scheduling->table;
    struct bytes app = releases_app_of(choice->options);
    const struct release_id *needed = releases_needed(
        &node->machine.registry, app,
        choice->sandbox != NULL ? choice->sandbox->id : choice->id);
    uint64_t *set;

    if (needed == NULL) {
        return;
    }
    set = empty_set(selection, table, SET_RELEASE);
    for (size_t i = 0; i < table->figures.count; i++) {
        if (worker_has_release(table->workers[i], app, needed)) {
            put_bit(set, i);
        }
    }
    add_rule(selection, set, PLACEMENT_REQUIRED, PLACEMENT_RELEASE);
}

/* --- Groups --------------------------------------------------------------- */

static void tally(struct selection *selection, struct worker_table *table,
                  size_t row, uint32_t count, size_t *member_count)
{
    if (row == SIZE_MAX) {
        return;
    }
    if (table->rows[row].tally == 0) {
        selection->members[(*member_count)++].worker = (uint32_t)row;
    }
    table->rows[row].tally += count;
}

/* Excludes the sandbox itself from the count of its current worker. */
static void leave_out(struct worker_table *table, struct bytes name,
                      const struct sandbox *sandbox)
{
    size_t row = sandbox == NULL || sandbox->worker == NULL
                     ? SIZE_MAX
                     : worker_table_row(table, sandbox->worker);

    if (row != SIZE_MAX && table->rows[row].tally > 0 &&
        bytes_equal(registry_group_of(sandbox->options), name)) {
        table->rows[row].tally--;
    }
}

/* Sets the members of the selection: where the sandboxes of a group are, or are
 * about to be. Returns their number. */
static size_t count_group(struct node *node, struct selection *selection,
                          struct bytes name, const struct sandbox *sandbox)
{
    struct worker_table *table = &node->scheduling->table;
    const struct group *group = registry_group(&node->machine.registry, name);
    const struct placement_place *claims =
        placement_places_find(&table->claims, name);
    size_t looked_at = 0;
    size_t count = 0;

    for (uint32_t i = 0; group != NULL && i < group->worker_count; i++) {
        tally(selection, table,
              worker_table_row(table, group->workers[i].worker),
              (uint32_t)group->workers[i].count, &looked_at);
    }
    for (size_t i = 0; claims != NULL && i < claims->member_count; i++) {
        tally(selection, table, claims->members[i].worker,
              claims->members[i].count, &looked_at);
    }
    leave_out(table, name, sandbox);
    for (size_t i = 0; i < looked_at; i++) {
        uint32_t row = selection->members[i].worker;

        if (table->rows[row].tally > 0) {
            selection->members[count] = (struct placement_member){
                .worker = row, .count = table->rows[row].tally};
            count++;
            table->rows[row].tally = 0;
        }
    }
    return count;
}

/* Restricts the choice to the workers of another group, or to all others. */
static void put_beside(struct node *node, struct selection *selection,
                       struct bytes name, const struct sandbox *sandbox,
                       enum selection_set which)
{
    bool is_near = which == SET_NEAR;
    uint64_t *set;
    size_t count;

    if (name.size == 0) {
        return;
    }
    count = count_group(node, selection, name, sandbox);
    if (count == 0 && is_near && bytes_equal(name, selection->group_name)) {
        return; /* the first sandbox of a group has nothing to be near */
    }
    set = empty_set(selection, &node->scheduling->table, which);
    for (size_t i = 0; i < count; i++) {
        put_bit(set, selection->members[i].worker);
    }
    add_rule(selection, set, is_near ? PLACEMENT_REQUIRED : PLACEMENT_FORBIDDEN,
             is_near ? PLACEMENT_AFFINITY : PLACEMENT_ANTI_AFFINITY);
}

/* --- Closeness ------------------------------------------------------------ */

uint32_t selection_round_trip(const struct selection *selection,
                              const struct worker *worker)
{
    const struct worker_local *local =
        (const struct worker_local *)worker->user_data;

    if (members_id_of(worker->name) == selection->close_to) {
        return 0;
    }
    return local == NULL
               ? CLOSENESS_UNKNOWN
               : closeness_find(local->round_trips, local->round_trip_count,
                                selection->close_to);
}

/* A worker is in as many sets as it has steps. */
static void prefer_close(struct selection *selection,
                         const struct worker_table *table, struct bytes name)
{
    uint64_t *sets[CLOSENESS_STEPS];

    selection->close_to = members_id_of(name);
    for (size_t step = 0; step < CLOSENESS_STEPS; step++) {
        sets[step] =
            empty_set(selection, table, (enum selection_set)(SET_CLOSE + step));
        selection->rules[selection->request.rule_count++] =
            (struct placement_rule){.workers = sets[step],
                                    .kind = PLACEMENT_PREFERRED,
                                    .preference = CLOSENESS_STEP_POINTS *
                                                  PLACEMENT_POINT};
    }
    for (size_t i = 0; i < table->figures.count; i++) {
        uint32_t steps =
            closeness_steps(selection_round_trip(selection, table->workers[i]));

        for (size_t step = 0; step < steps; step++) {
            put_bit(sets[step], i);
        }
    }
}

/* --- All ------------------------------------------------------------------ */

static int put_demands(struct node *node, struct selection *selection,
                       struct bytes raw, const struct sandbox *sandbox)
{
    struct worker_table *table = &node->scheduling->table;
    struct demands demands = {0};
    struct bytes wrong;
    int rv = demands_read(raw, &demands, &wrong);

    rv = rv == 0 ? labels_prepare(table, &demands) : rv;
    if (rv != 0) {
        return rv;
    }
    for (size_t i = 0; i < demands.label_count; i++) {
        add_rule(selection, labels_find(table, &demands.labels[i]),
                 demands.labels[i].kind, PLACEMENT_LABEL);
    }
    if (demands.close_to.size > 0) {
        prefer_close(selection, table, demands.close_to);
    }
    selection->group_name = demands.group;
    put_beside(node, selection, demands.near_group, sandbox, SET_NEAR);
    put_beside(node, selection, demands.apart_group, sandbox, SET_APART);
    if (demands.worker_max != 0 || demands.domain.size > 0) {
        selection->group = (struct placement_group){
            .worker_max = demands.worker_max,
            .skew_max = demands.skew_max,
            .unavailable_max = demands.unavailable_max};
        selection->group.member_count =
            count_group(node, selection, demands.group, sandbox);
        selection->group.members = selection->members;
        selection->request.group = &selection->group;
    }
    return 0;
}

int selection_begin(struct node *node, const struct placement_request *request,
                    const struct selector_choice *choice)
{
    struct selection *selection = &node->scheduling->selection;
    struct bytes raw;
    int rv = worker_table_refresh(node);

    rv = rv == 0 ? make_room(selection, &node->scheduling->table) : rv;
    selection->request = *request;
    selection->request.rules = selection->rules;
    selection->request.rule_count = 0;
    selection->request.group = NULL;
    selection->group_name = bytes_of(NULL, 0);
    selection->close_to = 0;
    selection->chosen = SIZE_MAX;
    if (rv != 0) {
        return rv;
    }
    if (node->machine.registry.releases != NULL) {
        require_release(node, selection, choice);
    }
    avoid(node, selection, choice);
    selection->needs = choice->resources.size > 0
                           ? custom_of_resources(choice->resources)
                           : custom_of_options(choice->options);
    rv = resources_prepare(node, &selection->needs, selection->request.custom);
    return rv == 0 && term_find(choice->options, "placement", &raw)
               ? put_demands(node, selection, raw, choice->sandbox)
               : rv;
}
