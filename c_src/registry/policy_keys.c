/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/policy_keys.h"

#include "etf/build.h"

#define PATHS "expected absolute paths without .., outside /proc, /sys and /dev"

const struct policy_key policy_keys[POLICY_KINDS] = {
    [POLICY_READ] = {.name = "read", .expected = PATHS},
    [POLICY_CODE] = {.name = "code", .expected = PATHS},
    [POLICY_NETWORK] = {.name = "network",
                        .expected = "expected HOST:PORT, *.DOMAIN:PORT or "
                                    "ADDRESS/BITS:PORT"},
    [POLICY_FUNCTIONS] = {.name = "functions",
                          .expected = "expected atoms with {Module, Function, "
                                      "Arguments}"},
    [POLICY_SEND] = {.name = "send", .expected = "expected modules"},
    [POLICY_MEMORY] = {.name = "memory",
                       .expected = "expected 192 to 1048576 MiB, as a number "
                                   "or such as \"1 GiB\"",
                       .level = 256,
                       .min = 192,
                       .max = 1048576},
    [POLICY_CPU] = {.name = "cpu",
                    .expected = "expected 10 to 64000 millicores, or infinity",
                    .level = UINT64_MAX,
                    .min = 10,
                    .max = 64000},
    [POLICY_PRIORITY] = {.name = "priority",
                         .expected = "expected low or normal",
                         .words = {"low", "normal"}},
    [POLICY_ON_VIOLATION] = {.name = "on_violation",
                             .expected = "expected report or stop",
                             .level = 1,
                             .words = {"stop", "report"}},
};

/* The count follows the tag, in maps as in lists. */
static void put_count(const struct policy_items *items)
{
    if (buf_error(items->out) == 0) {
        buf_patch_u32(items->out, items->head + 1, items->count);
    }
}

struct policy_items policy_begin(struct buf *out)
{
    const struct policy_items policy = {.out = out, .head = out->size};

    term_map_begin(out);
    return policy;
}

void policy_end(const struct policy_items *policy)
{
    put_count(policy);
}

struct policy_items policy_begin_entries(const struct policy_items *policy,
                                         enum policy_kind kind)
{
    struct policy_items entries = {.out = policy->out,
                                   .start = policy->out->size};

    etf_put_atom(entries.out, policy_keys[kind].name);
    entries.head = entries.out->size;
    if (kind == POLICY_FUNCTIONS) {
        term_map_begin(entries.out);
    } else {
        term_cons(entries.out);
    }
    return entries;
}

void policy_end_entries(struct policy_items *policy, enum policy_kind kind,
                        const struct policy_items *entries)
{
    if (entries->count == 0 && buf_error(entries->out) == 0) {
        buf_truncate(entries->out, entries->start);
        return;
    }
    put_count(entries);
    if (kind != POLICY_FUNCTIONS) {
        etf_put_nil(entries->out);
    }
    policy->count++;
}

void policy_put_level(struct policy_items *policy, enum policy_kind kind,
                      uint64_t level)
{
    const struct policy_key *key = &policy_keys[kind];

    if (level == key->level) {
        return;
    }
    etf_put_atom(policy->out, key->name);
    if (key->words[0] == NULL) {
        etf_put_u64(policy->out, level);
    } else {
        etf_put_atom(policy->out, key->words[level != 0]);
    }
    policy->count++;
}
