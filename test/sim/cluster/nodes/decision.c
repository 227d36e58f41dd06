/* SPDX-License-Identifier: Apache-2.0
 * erl/cluster/quorate_merge.erl in C, clause by clause, which explains the
 * rules. No simulated node has a list of members, or an older release. */
#include "base/ensure.h"
#include "sim/cluster/nodes/internal.h"

#include <stdlib.h>
#include <string.h>

enum { VERSION_MIN = 9, VERSION_ADMITS_EMPTY = 4, RANK_SIZE = 6 };

/* --- Cluster info --------------------------------------------------------- */

uint64_t look_number_of(struct bytes cluster)
{
    const struct bytes digits = term_binary(cluster);
    char text[NAME_SIZE];

    (void)snprintf(text, sizeof(text), "%.*s", (int)digits.size, digits.data);
    return strtoull(text, NULL, 16);
}

static void parse_failover(struct look *look, struct bytes failover)
{
    const struct bytes state = term_get(failover, "state");

    look->rows = term_is(state, "serves")   ? ROWS_SERVE
                 : term_is(state, "lapsed") ? ROWS_LAPSED
                 : term_is(state, "off")    ? ROWS_OFF
                                            : ROWS_NONE;
    look->key = term_get_u64(failover, "key");
    look->generation = term_get_u64(failover, "generation");
}

bool look_at(struct host *member, struct look *ret_look)
{
    struct bytes map;

    if (!call_once(member, "cluster_merger:look", make_term("[]"), LOOK_MS,
                   &map)) {
        *ret_look = (struct look){.size = 0};
        return false;
    }
    *ret_look = (struct look){
        .size = map.size,
        .cluster = look_number_of(term_get(map, "cluster")),
        .target = look_number_of(term_get(map, "host")),
        .phase = term_is(term_get(map, "phase"), "works")   ? PHASE_WORKS
                 : term_is(term_get(map, "phase"), "stops") ? PHASE_STOPS
                                                            : PHASE_WAITS,
        .leads = term_get_bool(map, "leads"),
        .has_grown = term_get_bool(map, "has_grown"),
        .has_data = term_get_bool(map, "has_data"),
        .has_quorum = term_get_bool(map, "quorum"),
        .is_unjoined = term_get_bool(map, "stray")};
    parse_failover(ret_look, term_get(map, "failover"));
    ensure(map.size <= LOOK_SIZE_MAX);
    memcpy(ret_look->raw, map.data, map.size);
    return true;
}

/* The elements are clusters, or tuples that begin with one. */
static bool lists(const struct look *look, const char *key, uint64_t cluster)
{
    TERM_FOREACH (each, look_get(look, key)) {
        if (cluster == look_number_of(term_has_type(each, ETF_TUPLE)
                                          ? term_at(each, 0)
                                          : each)) {
            return true;
        }
    }
    return false;
}

bool look_has_merged(const struct look *look, uint64_t cluster)
{
    return lists(look, "wards", cluster);
}

bool look_was_succeeded(const struct look *mine, const struct look *other)
{
    return mine->rows == ROWS_LAPSED && other->rows == ROWS_SERVE &&
           mine->key == other->key && other->generation > mine->generation;
}

bool look_is_abandoned(const struct look *mine)
{
    return !mine->has_data && !mine->has_grown && !mine->leads &&
           !mine->has_quorum && mine->phase == PHASE_WORKS &&
           term_u64(look_get(mine, "awaits")) == 0;
}

static void rank(const struct look *look, uint64_t ret_rank[RANK_SIZE])
{
    ret_rank[0] = !look->has_grown;
    ret_rank[1] = !look->has_data;
    ret_rank[2] = !term_is(look_get(look, "founders"), "none");
    ret_rank[3] = !term_is(look_get(look, "may_vote"), "true");
    ret_rank[4] = term_u64(look_get(look, "born"));
    ret_rank[5] = look->cluster;
}

bool look_ranks_after(const struct look *a, const struct look *b)
{
    uint64_t first[RANK_SIZE];
    uint64_t second[RANK_SIZE];
    size_t i = 0;

    rank(a, first);
    rank(b, second);
    while (i + 1 < RANK_SIZE && first[i] == second[i]) {
        i++;
    }
    return first[i] > second[i];
}

/* --- The decision --------------------------------------------------------- */

static bool versions_fit(const struct look *mine, const struct look *other)
{
    return term_u64(look_get(mine, "version")) >= VERSION_MIN &&
           term_u64(look_get(other, "version")) >=
               (mine->has_data ? VERSION_MIN : VERSION_ADMITS_EMPTY);
}

static bool descends(const struct look *look, const struct look *other)
{
    TERM_FOREACH (each, look_get(look, "ancestors")) {
        const uint64_t ancestor = look_number_of(each);

        if (ancestor == other->cluster || look_has_merged(other, ancestor) ||
            lists(other, "ancestors", ancestor) ||
            lists(other, "recovered_from", ancestor) ||
            ancestor == term_u64(look_get(other, "born"))) {
            return true;
        }
    }
    return false;
}

static bool must_stay(const struct look *look, const struct look *other)
{
    return look_number_of(look_get(look, "agreed")) != other->cluster &&
           (look->has_grown || term_count(look_get(look, "ancestors")) > 0);
}

static bool ranks_after(const struct look *mine, const struct look *other)
{
    if (mine->rows != ROWS_NONE && other->rows != ROWS_NONE &&
        !mine->has_data && !other->has_data &&
        (mine->key == 0) != (other->key == 0)) {
        return mine->key == 0;
    }
    return look_ranks_after(mine, other);
}

static enum verdict if_running(const struct look *other)
{
    return other->phase == PHASE_WORKS && other->has_quorum ? VERDICT_MERGES
                                                            : VERDICT_LATER;
}

static enum verdict if_leading(const struct look *mine,
                               const struct look *other)
{
    return mine->leads || (look_is_abandoned(mine) &&
                           (other->has_grown || other->has_data))
               ? if_running(other)
               : VERDICT_STAYS;
}

static enum verdict decide_unrelated(const struct look *mine,
                                     const struct look *other)
{
    if (must_stay(mine, other)) {
        return must_stay(other, mine) ? VERDICT_APART : VERDICT_STAYS;
    }
    return must_stay(other, mine) || ranks_after(mine, other)
               ? if_leading(mine, other)
               : VERDICT_STAYS;
}

static enum verdict decide_living(const struct look *mine,
                                  const struct look *other)
{
    if (mine->cluster == 0 || other->cluster == 0) {
        return VERDICT_LATER;
    }
    if (mine->phase == PHASE_WAITS) {
        return other->cluster == mine->target ||
                       look_has_merged(other, mine->target)
                   ? VERDICT_MERGES
                   : VERDICT_LATER;
    }
    if (mine->rows == ROWS_LAPSED || !versions_fit(mine, other)) {
        return VERDICT_LATER;
    }
    return descends(mine, other) || descends(other, mine)
               ? VERDICT_APART
               : decide_unrelated(mine, other);
}

static enum verdict decide(const struct look *mine, const struct look *other)
{
    if (mine->cluster == other->cluster) {
        return VERDICT_SAME;
    }
    if (mine->rows != ROWS_NONE && mine->phase == PHASE_WORKS &&
        other->rows == ROWS_LAPSED) {
        return VERDICT_LATER;
    }
    if (mine->key != 0 && mine->key == other->key) {
        return look_was_succeeded(mine, other) ? VERDICT_MERGES : VERDICT_STAYS;
    }
    if (mine->is_unjoined && other->cluster != 0) {
        return if_running(other);
    }
    return look_has_merged(other, mine->cluster) ? VERDICT_MERGES
                                                 : decide_living(mine, other);
}

/* --- The record ----------------------------------------------------------- */

static void print_look(const struct look *look)
{
    printf(" ");
    for (size_t i = 0; i < look->size; i++) {
        printf("%02x", look->raw[i]);
    }
}

/* A line has the verdict, whether ours ranks after theirs, and both terms. */
enum verdict look_decide(const struct look *mine, const struct look *other)
{
    static const char *const names[] = {"same", "merges", "stays", "later",
                                        "apart"};
    const enum verdict verdict = decide(mine, other);

    if (world.shown == SHOW_DECISIONS) {
        printf("%s %s", names[verdict],
               look_ranks_after(mine, other) ? "true" : "false");
        print_look(mine);
        print_look(other);
        printf("\n");
    }
    return verdict;
}
