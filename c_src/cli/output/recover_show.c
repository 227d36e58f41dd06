/* SPDX-License-Identifier: Apache-2.0
 * Prints the plan: the remaining members, the one to continue with, and the
 * possible losses. */
#include "cli/output/recover_show.h"

#include "base/err.h"
#include "base/mem.h"
#include "cli/commands/local.h"
#include "consensus/membership.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { IDS_SHOWN_MAX = 1000 };

struct plan {
    struct recover *recover;
    struct survivor *newest;
    uint64_t counts[RECOVER_FINDS];
    uint64_t without_entry;
    struct buf lost; /* a list of their ids, like the next one */
    struct buf without_entry_ids;
};

static int look_at_state(void *arg, const struct sandbox *sandbox,
                         const struct recover_found *found)
{
    struct plan *plan = arg;

    if (registry_id_is_reserved(sandbox->id) &&
        registry_sandbox(&plan->newest->machine.registry, sandbox->id) ==
            NULL) {
        return 0; /* a conflict copy */
    }
    if (++plan->counts[found->find] <= IDS_SHOWN_MAX &&
        found->find == RECOVER_LOST) {
        etf_put_binary(term_cons(&plan->lost), sandbox->id);
    }
    return 0;
}

static void note_without_entry(void *arg, struct bytes id)
{
    struct plan *plan = arg;

    if (++plan->without_entry <= IDS_SHOWN_MAX) {
        etf_put_binary(term_cons(&plan->without_entry_ids), id);
    }
}

/* Of a sandbox without its entry and its state, not even the id is known. */
static void count_unseen(struct plan *plan, const struct bucket *sums)
{
    const struct evicted *evicted = plan->newest->machine.registry.evicted;
    uint64_t found = plan->without_entry;

    if (evicted == NULL) {
        return;
    }
    for (size_t i = 0; i < EVICTED_BUCKETS; i++) {
        found += sums[i].count;
    }
    plan->counts[RECOVER_LOST] +=
        u64_minus(evicted->counts[ENTRIES_MEMBERS], found);
    plan->counts[RECOVER_KEPT] += evicted->counts[ENTRIES_DATABASE];
}

static int look_at_states(struct plan *plan, struct buf *error)
{
    struct evicted_walk walk = recover_walk(plan->recover, plan->newest);
    const struct recover_pass pass = {
        .log = plan->newest,
        .sums = mem_alloc(EVICTED_BUCKETS * sizeof(struct bucket)),
        .visit = look_at_state,
        .arg = plan};
    int rv = pass.sums == NULL ? ERR_NOMEM
                               : recover_visit(plan->recover, &pass, error);

    walk.sums = pass.sums;
    if (rv == 0) {
        rv = recover_visit_without_entry(&walk, note_without_entry, plan);
        count_unseen(plan, pass.sums);
    }
    mem_free(pass.sums);
    etf_put_nil(&plan->lost);
    etf_put_nil(&plan->without_entry_ids);
    rv = rv != 0 ? rv : buf_error(&plan->without_entry_ids);
    return rv != 0 ? rv : buf_error(&plan->lost);
}

static struct bytes name_of(const struct plan *plan, uint64_t id)
{
    const struct directory *directories[] = {
        &plan->newest->machine.directory, &plan->newest->descriptor.directory};

    for (size_t i = 0; i < 2; i++) {
        const struct directory_entry *entry =
            directory_find(directories[i], id);

        if (entry != NULL) {
            return bytes_of_string(entry->name);
        }
    }
    return bytes_of_string("(not named yet)");
}

static bool is_here(const struct plan *plan, uint64_t id)
{
    for (size_t i = 0; i < plan->recover->count; i++) {
        if (plan->recover->survivors[i].descriptor.id == id) {
            return true;
        }
    }
    return false;
}

static void put_survivor(struct buf *out, const struct survivor *survivor)
{
    struct term_map row = term_map_begin(out);
    char position[48];

    (void)snprintf(position, sizeof(position), "%" PRIu64 ":%" PRIu64,
                   survivor->last_term, survivor->last_index);
    pair_string(&row, "directory", survivor->dir);
    pair_string(&row, "member", survivor->descriptor.name);
    pair_string(&row, "position", position);
    pair_u64(&row, "last_term", survivor->last_term);
    pair_u64(&row, "last_index", survivor->last_index);
    pair_u64(&row, "term", survivor->term);
    pair_u64(&row, "committed", survivor->snapshot_index);
}

static void put_plan(const struct plan *plan, struct buf *out)
{
    const struct survivor *newest = plan->newest;
    struct term_map map = term_map_begin(out);
    struct term_list list;

    pair_hex_id(&map, "cluster", newest->descriptor.cluster);
    list = pair_list(&map, "voters");
    for (uint32_t i = 0; i < newest->membership.voter_count; i++) {
        struct term_map row = term_map_begin(term_list_add(&list));

        pair_binary(&row, "name", name_of(plan, newest->membership.voters[i]));
        pair_bool(&row, "here", is_here(plan, newest->membership.voters[i]));
    }
    term_list_end(&list);
    list = pair_list(&map, "survivors");
    for (size_t i = 0; i < plan->recover->count; i++) {
        put_survivor(term_list_add(&list), &plan->recover->survivors[i]);
    }
    term_list_end(&list);
    pair_string(&map, "most_advanced", newest->dir);
    pair_u64(&map, "sandboxes",
             newest->machine.registry.sandboxes.count +
                 evicted_count(&newest->machine.registry));
    pair_u64(&map, "kept", plan->counts[RECOVER_KEPT]);
    pair_u64(&map, "maybe_older", plan->counts[RECOVER_BEHIND]);
    pair_u64(&map, "nothing_saved", plan->counts[RECOVER_NONE]);
    pair_u64(&map, "lost", plan->counts[RECOVER_LOST]);
    pair_raw(&map, "lost_ids", buf_bytes(&plan->lost));
    pair_u64(&map, "without_entry", plan->without_entry);
    pair_raw(&map, "without_entry_ids", buf_bytes(&plan->without_entry_ids));
}

/* --- For people ----------------------------------------------------------- */

static const struct column columns[] = {
    {"DIRECTORY", "directory", cell_value},   {"MEMBER", "member", cell_value},
    {"POSITION", "position", cell_value},     {"TERM", "term", cell_value},
    {"COMMITTED", "committed", cell_nonzero}, {0},
};

static void list_ids(struct buf *text, const char *title, struct bytes ids,
                     uint64_t count)
{
    if (count > 0) {
        buf_printf(text, "\n%s:\n", title);
    }
    TERM_FOREACH (id, ids) {
        buf_printf(text, "  ");
        cell_json(text, id, "");
        buf_put_u8(text, '\n');
    }
    if (count > term_count(ids)) {
        buf_printf(text, "  (%" PRIu64 " are not listed)\n",
                   count - term_count(ids));
    }
}

/* Appends a space and a word, in quotes if a shell would change it. */
static void put_word(struct buf *text, const char *word)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyz"
                                "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@%+:,./-";

    if (word[strspn(word, plain)] == '\0') {
        buf_printf(text, " %s", word);
        return;
    }
    buf_printf(text, " '");
    for (; *word != '\0'; word++) {
        if (*word == '\'') {
            buf_printf(text, "'\\'");
        }
        buf_put_u8(text, (uint8_t)*word);
    }
    buf_put_u8(text, '\'');
}

/* The plan has counted the states of all directories, so this names all. */
static void put_command(struct buf *text, const struct recover *recover)
{
    const struct survivor *newest = &recover->survivors[recover->newest];

    buf_printf(text, "  quorate recover apply");
    put_word(text, newest->dir);
    for (size_t i = 0; i < recover->count; i++) {
        if (i != recover->newest) {
            put_word(text, recover->survivors[i].dir);
        }
    }
    buf_printf(text,
               " --cluster %016" PRIx64 " \\\n      --position %" PRIu64
               ":%" PRIu64 "%s\n",
               newest->descriptor.cluster, newest->last_term,
               newest->last_index,
               recover->takes_any_copy ? " --any-copy" : "");
}

static void describe(struct buf *text, const struct recover *recover,
                     struct bytes plan)
{
    const struct survivor *newest = &recover->survivors[recover->newest];

    cells_fill(text, plan, "cluster  {cluster}\n");
    buf_printf(text, "voters   %" PRIu32 "%s\n", newest->membership.voter_count,
               membership_is_joint(&newest->membership)
                   ? ", in the middle of a change"
                   : "");
    TERM_FOREACH (voter, term_get(plan, "voters")) {
        cells_fill(text, voter,
                   term_get_bool(voter, "here") ? "  {name}\n"
                                                : "  {name}  not here\n");
    }
    buf_put_u8(text, '\n');
    render_table(text, columns, term_get(plan, "survivors"));
    buf_printf(text,
               "\nThe most advanced here is %s. Entries after %" PRIu64
               ":%" PRIu64 " that only\n",
               newest->dir, newest->last_term, newest->last_index);
    cells_fill(text, plan,
               "the lost members had are lost. All entries up to that position "
               "become\n"
               "committed, including any that were never acknowledged.\n"
               "\n"
               "sandboxes                    {sandboxes}\n"
               "  state here                 {kept}\n"
               "  state here, maybe older    {maybe_older}\n"
               "  state here, without entry  {without_entry}\n"
               "  nothing saved here         {nothing_saved}\n"
               "  state lost                 {lost}\n");
    list_ids(text, "without any state (they will fail with `state_lost`)",
             term_get(plan, "lost_ids"), term_get_u64(plan, "lost"));
    list_ids(text,
             "without an entry (the recovery keeps these states; see `quorate "
             "recover evicted`)",
             term_get(plan, "without_entry_ids"),
             term_get_u64(plan, "without_entry"));
    if (term_get_u64(plan, "lost") > 0 && !recover->takes_any_copy) {
        buf_printf(text, "\nA standby, or a voter that has stopped gracefully, "
                         "may have copies of the lost\n"
                         "states. Make another plan with --any-copy first.\n");
    }
    buf_printf(
        text,
        "\n"
        "This command cannot tell whether the other voters are really lost: if "
        "a\n"
        "majority can still be started, start it instead. If other members "
        "have\n"
        "survived, copy their directories to this host, and make a plan with "
        "all of\n"
        "them: each may have the only copy of a state. Otherwise run:\n"
        "\n");
    put_command(text, recover);
}

int recover_show(struct recover *recover, enum options_output form,
                 struct buf *error)
{
    struct plan plan = {.recover = recover,
                        .newest = &recover->survivors[recover->newest]};
    struct buf term;
    struct buf text;
    int rv;

    buf_init(&plan.lost, RENDER_SIZE_MAX);
    buf_init(&plan.without_entry_ids, RENDER_SIZE_MAX);
    buf_init(&term, RENDER_SIZE_MAX);
    buf_init(&text, RENDER_SIZE_MAX);
    rv = look_at_states(&plan, error);
    put_plan(&plan, &term);
    cells_fail(&text, rv != 0 ? rv : buf_error(&term));
    if (rv != 0) {
        if (error->size == 0) {
            buf_printf(error, "the states cannot be read: %s", err_text(rv));
        }
    } else if (form == OPTIONS_JSON) {
        render_json(&text, "recover", NULL, buf_bytes(&term));
    } else {
        describe(&text, recover, buf_bytes(&term));
    }
    buf_close(&plan.lost);
    buf_close(&plan.without_entry_ids);
    buf_close(&term);
    return print_and_close(&text);
}
