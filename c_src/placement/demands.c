/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/demands.h"

#include "base/err.h"
#include "etf/match.h"

#define AS_NAME(to)  AS_TEXT_IN(to, 1, DEMANDS_TEXT_MAX)
#define AS_COUNT(to) AS_U32_IN(to, 1, DEMANDS_COUNT_MAX)

/* Where the labels of a key go. */
struct rule {
    struct demands *demands;
    enum placement_rule_kind kind;
};

static int read_node(struct bytes raw, void *arg)
{
    struct bytes *node = arg;
    int rv = TERM_MATCH(raw, AS_NAME(node));

    for (size_t i = 1; rv == 0 && i + 1 < node->size; i++) {
        if (node->data[i] == '@') {
            return 0;
        }
    }
    return ERR_BADARG;
}

/* A worker has one value for each label. So two required ones exclude each
 * other, and so do a required one and the same one if it is forbidden. */
static bool is_contradicted(const struct demands *demands,
                            const struct demands_label *label)
{
    for (size_t i = 0; i < demands->label_count; i++) {
        const struct demands_label *other = &demands->labels[i];
        bool is_same = bytes_equal(other->value, label->value);

        if (!bytes_equal(other->key, label->key)) {
            continue;
        }
        if ((label->kind == PLACEMENT_REQUIRED &&
             other->kind == PLACEMENT_REQUIRED && !is_same) ||
            (label->kind != other->kind && is_same &&
             label->kind != PLACEMENT_PREFERRED &&
             other->kind != PLACEMENT_PREFERRED)) {
            return true;
        }
    }
    return false;
}

static int read_labels(struct bytes raw, void *arg)
{
    const struct rule *rule = arg;
    struct demands *demands = rule->demands;
    struct demands_label label = {.kind = rule->kind};
    struct term_iterator pairs = term_pairs(raw);

    while (term_next(&pairs)) {
        if (TERM_MATCH(pairs.key, AS_NAME(&label.key)) != 0 ||
            TERM_MATCH(pairs.value,
                       AS_TEXT_IN(&label.value, 0, DEMANDS_TEXT_MAX)) != 0 ||
            demands->label_count == DEMANDS_LABELS_MAX ||
            is_contradicted(demands, &label)) {
            return ERR_BADARG;
        }
        demands->labels[demands->label_count++] = label;
    }
    return pairs.error;
}

/* Returns the key that makes no sense beside the others, or NULL. */
static const char *contradiction_in(const struct demands *demands)
{
    if (demands->worker_max != 0 && demands->group.size == 0) {
        return "max_per_worker";
    }
    if (demands->domain.size > 0 && demands->group.size == 0) {
        return "domain";
    }
    if (demands->skew_max != 0 && demands->domain.size == 0) {
        return "max_skew";
    }
    if (demands->unavailable_max != 0 && demands->domain.size == 0) {
        return "max_unavailable";
    }
    if (demands->near_group.size == 0) {
        return NULL;
    }
    if (bytes_equal(demands->near_group, demands->apart_group)) {
        return "apart";
    }
    /* The second one could run nowhere. */
    return demands->worker_max == 1 &&
                   bytes_equal(demands->near_group, demands->group)
               ? "near"
               : NULL;
}

/* Returns a key of the map as a raw term. */
static struct bytes raw_key(struct bytes map, const char *wanted)
{
    TERM_FOREACH_PAIR (pair, map) {
        if (term_is(pair.key, wanted)) {
            return pair.key;
        }
    }
    return bytes_of(NULL, 0);
}

int demands_read(struct bytes raw, struct demands *ret_demands,
                 struct bytes *ret_wrong)
{
    struct rule required = {ret_demands, PLACEMENT_REQUIRED};
    struct rule forbidden = {ret_demands, PLACEMENT_FORBIDDEN};
    struct rule preferred = {ret_demands, PLACEMENT_PREFERRED};
    const struct term_key keys[] = {
        {"required", AS_CALL(read_labels, &required)},
        {"forbidden", AS_CALL(read_labels, &forbidden)},
        {"preferred", AS_CALL(read_labels, &preferred)},
        {"close_to", AS_CALL(read_node, &ret_demands->close_to)},
        {"group", AS_NAME(&ret_demands->group)},
        {"domain", AS_NAME(&ret_demands->domain)},
        {"near", AS_NAME(&ret_demands->near_group)},
        {"apart", AS_NAME(&ret_demands->apart_group)},
        {"max_per_worker", AS_COUNT(&ret_demands->worker_max)},
        {"max_unavailable", AS_COUNT(&ret_demands->unavailable_max)},
        {"max_skew", AS_COUNT(&ret_demands->skew_max)},
    };
    const char *contradiction;
    int rv;

    *ret_demands = (struct demands){0};
    *ret_wrong = bytes_of(NULL, 0);
    rv = TERM_MATCH(raw, AS_CLOSED_MAP(keys, ret_wrong));
    if (rv != 0) {
        return rv == ERR_NOT_FOUND ? rv : ERR_BADARG;
    }
    contradiction = contradiction_in(ret_demands);
    if (contradiction != NULL) {
        *ret_wrong = raw_key(raw, contradiction);
        return ERR_BADARG;
    }
    if (ret_demands->domain.size > 0 && ret_demands->skew_max == 0 &&
        ret_demands->unavailable_max == 0) {
        ret_demands->skew_max = 1;
    }
    return 0;
}
