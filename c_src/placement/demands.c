/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/demands.h"

#include "base/err.h"
#include "etf/reader.h"

/* Reads a binary or an atom. */
static int read_text(struct etf_reader *reader, struct bytes *ret_text)
{
    struct bytes text;

    if (etf_read_binary(reader, &text) != 0 &&
        etf_read_atom(reader, &text) != 0) {
        return ERR_BADARG;
    }
    if (text.size > DEMANDS_TEXT_MAX) {
        return ERR_BADARG;
    }
    *ret_text = text;
    return 0;
}

static int read_name(struct bytes raw, struct bytes *ret_name)
{
    struct etf_reader reader = etf_reader_of(raw);
    int rv = read_text(&reader, ret_name);

    return rv == 0 && ret_name->size == 0 ? ERR_BADARG : rv;
}

static int read_node(struct bytes raw, struct bytes *ret_node)
{
    int rv = read_name(raw, ret_node);

    for (size_t i = 1; rv == 0 && i + 1 < ret_node->size; i++) {
        if (ret_node->data[i] == '@') {
            return 0;
        }
    }
    return ERR_BADARG;
}

static int read_count(struct bytes raw, uint32_t *ret_count)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint64_t count;

    if (etf_read_u64(&reader, &count) != 0 || count == 0 ||
        count > DEMANDS_COUNT_MAX) {
        return ERR_BADARG;
    }
    *ret_count = (uint32_t)count;
    return 0;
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

static int read_labels(struct bytes raw, enum placement_rule_kind kind,
                       struct demands *demands)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        struct demands_label label = {.kind = kind};

        rv = read_text(&reader, &label.key);
        rv = rv == 0 ? read_text(&reader, &label.value) : rv;
        if (rv != 0 || label.key.size == 0 ||
            demands->label_count == DEMANDS_LABELS_MAX ||
            is_contradicted(demands, &label)) {
            return ERR_BADARG;
        }
        demands->labels[demands->label_count++] = label;
    }
    return rv == 0 ? 0 : ERR_BADARG;
}

/* ERR_NOT_FOUND: there is no such key. */
static int read_value(struct bytes key, struct bytes raw,
                      struct demands *demands)
{
    const struct {
        const char *key;
        struct bytes *name;
        uint32_t *count;
    } rows[] = {{"group", &demands->group, NULL},
                {"domain", &demands->domain, NULL},
                {"near", &demands->near_group, NULL},
                {"apart", &demands->apart_group, NULL},
                {"max_per_worker", NULL, &demands->worker_max},
                {"max_unavailable", NULL, &demands->unavailable_max},
                {"max_skew", NULL, &demands->skew_max}};

    if (bytes_is(key, "required")) {
        return read_labels(raw, PLACEMENT_REQUIRED, demands);
    }
    if (bytes_is(key, "forbidden")) {
        return read_labels(raw, PLACEMENT_FORBIDDEN, demands);
    }
    if (bytes_is(key, "preferred")) {
        return read_labels(raw, PLACEMENT_PREFERRED, demands);
    }
    if (bytes_is(key, "close_to")) {
        return read_node(raw, &demands->close_to);
    }
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        if (bytes_is(key, rows[i].key)) {
            return rows[i].name != NULL ? read_name(raw, rows[i].name)
                                        : read_count(raw, rows[i].count);
        }
    }
    return ERR_NOT_FOUND;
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
    struct etf_reader reader = etf_reader_of(map);
    struct bytes raw = bytes_of(NULL, 0);
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    while (rv == 0 && pairs-- > 0) {
        struct etf_reader key = reader;

        rv = etf_read_raw(&reader, &raw);
        if (rv == 0 && etf_take_atom(&key, wanted)) {
            return raw;
        }
        rv = rv == 0 ? etf_skip(&reader) : rv;
    }
    return bytes_of(NULL, 0);
}

int demands_read(struct bytes raw, struct demands *ret_demands,
                 struct bytes *ret_wrong)
{
    struct etf_reader reader = etf_reader_of(raw);
    const char *contradiction;
    uint32_t pairs;

    *ret_demands = (struct demands){0};
    *ret_wrong = bytes_of(NULL, 0);
    if (etf_read_map(&reader, &pairs) != 0) {
        return ERR_BADARG;
    }
    for (uint32_t i = 0; i < pairs; i++) {
        struct etf_reader key = reader;
        struct bytes name;
        struct bytes value;
        int rv = etf_read_raw(&reader, ret_wrong);

        rv = rv == 0 ? etf_read_raw(&reader, &value) : rv;
        if (rv != 0) {
            return ERR_BADARG;
        }
        rv = etf_read_atom(&key, &name) == 0
                 ? read_value(name, value, ret_demands)
                 : ERR_NOT_FOUND;
        if (rv != 0) {
            return rv;
        }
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
