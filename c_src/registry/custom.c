/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/custom.h"

#include "base/err.h"
#include "etf/match.h"
#include "registry/groups.h"

int custom_read(struct bytes raw, struct custom_needs *ret_needs)
{
    struct term_iterator pairs = term_pairs(raw);
    struct custom_needs needs = {.count = 0};
    struct bytes name;
    uint32_t amount;

    while (term_next(&pairs)) {
        name = term_atom(pairs.key);
        if (pairs.index == CUSTOM_KINDS_MAX || name.size == 0 ||
            TERM_MATCH(pairs.value, AS_U32_IN(&amount, 0, CUSTOM_AMOUNT_MAX)) !=
                0 ||
            custom_amount(&needs, name) != 0) {
            return ERR_BADARG;
        }
        needs.names[needs.count] = name;
        needs.amounts[needs.count] = amount;
        needs.count += amount != 0;
    }
    if (pairs.error != 0) {
        return ERR_BADARG;
    }
    *ret_needs = needs;
    return 0;
}

struct custom_needs custom_of_resources(struct bytes resources)
{
    struct custom_needs needs;
    struct bytes raw;

    return term_find(resources, "custom", &raw) && custom_read(raw, &needs) == 0
               ? needs
               : (struct custom_needs){.count = 0};
}

struct custom_needs custom_of_options(struct bytes options)
{
    struct bytes resources;

    return term_find(options, "resources", &resources)
               ? custom_of_resources(resources)
               : (struct custom_needs){.count = 0};
}

uint32_t custom_amount(const struct custom_needs *needs, struct bytes name)
{
    for (size_t i = 0; i < needs->count; i++) {
        if (bytes_equal(needs->names[i], name)) {
            return needs->amounts[i];
        }
    }
    return 0;
}

bool registry_find_label(const struct worker *worker, struct bytes key,
                         struct bytes *ret_value)
{
    struct etf_reader reader = etf_reader_of(worker->labels);
    struct bytes present;
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    for (uint32_t i = 0; rv == 0 && i < pairs; i++) {
        rv = etf_read_binary(&reader, &present);
        rv = rv == 0 ? etf_read_binary(&reader, ret_value) : rv;
        if (rv == 0 && bytes_equal(present, key)) {
            return true;
        }
    }
    return false;
}

uint32_t custom_capacity(const struct worker *worker, struct bytes name)
{
    struct bytes text;
    uint64_t amount = 0;

    if (!registry_find_label(worker, name, &text)) {
        return 0;
    }
    for (size_t i = 0; i < text.size; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return 0;
        }
        amount = amount * 10 + (uint64_t)(text.data[i] - '0');
        amount = amount < CUSTOM_AMOUNT_MAX ? amount : CUSTOM_AMOUNT_MAX;
    }
    return (uint32_t)amount;
}

bool custom_fits(const struct registry *registry, const struct worker *worker,
                 struct bytes options, struct bytes before)
{
    const struct custom_needs needs = custom_of_options(options);
    const struct custom_needs counted = custom_of_options(before);

    for (size_t i = 0; i < needs.count; i++) {
        struct bytes name = needs.names[i];
        uint32_t has = custom_amount(&counted, name);

        /* It may always need less, also where too much is in use. */
        if (needs.amounts[i] > has &&
            group_count(registry_resource(registry, name), worker) +
                    (needs.amounts[i] - has) >
                custom_capacity(worker, name)) {
            return false;
        }
    }
    return true;
}
