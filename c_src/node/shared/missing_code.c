/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/missing_code.h"

#include "base/err.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/reader.h"

enum { REMEMBERED_MS = 60 * 1000 };

/* Reads up to the stack of an error whose reason is `undef`. */
static bool read_undef(struct bytes reason, struct etf_reader *ret_stack)
{
    uint32_t arity;

    *ret_stack = etf_reader_of(reason);
    return etf_read_tuple(ret_stack, &arity) == 0 &&
           (arity == 2 || (arity == 3 && etf_take_atom(ret_stack, "error"))) &&
           etf_take_atom(ret_stack, "undef");
}

bool missing_code_is(struct bytes reason)
{
    struct etf_reader atom = etf_reader_of(reason);
    struct etf_reader pair = etf_reader_of(reason);
    struct etf_reader stack;

    return etf_take_atom(&atom, "undef") || read_undef(reason, &stack) ||
           (etf_read_tuple_of(&pair, 2) == 0 &&
            etf_take_atom(&pair, "cannot_isolate"));
}

struct bytes missing_code_reason(void)
{
    static const uint8_t undef[] = {119, 5, 'u', 'n', 'd', 'e', 'f'};

    return bytes_of(undef, sizeof(undef));
}

static uint64_t hash(struct bytes module)
{
    /* A constant, since hashes are only compared within this process. */
    static const uint64_t seed[2] = {0, 0};

    return map_hash(seed, module) | 1;
}

/* Reads {Module, Function, Arguments}. */
static uint64_t read_module(struct etf_reader *reader)
{
    struct bytes module;
    uint32_t arity;

    if (etf_read_tuple(reader, &arity) != 0 || arity < 3 ||
        etf_read_atom(reader, &module) != 0) {
        return 0;
    }
    return hash(module);
}

uint64_t missing_code_module(struct bytes spec)
{
    struct etf_reader reader = etf_reader_of(spec);
    uint32_t count;
    int rv;

    if (etf_read_map(&reader, &count) == 0) {
        for (uint32_t i = 0; i < count; i++) {
            if (etf_take_atom(&reader, "start")) {
                return read_module(&reader);
            }
            rv = etf_skip(&reader); /* the key */
            rv = rv == 0 ? etf_skip(&reader) : rv;
            if (rv != 0) {
                return 0;
            }
        }
        return 0;
    }
    /* {Id, {Module, Function, Arguments}, ...}, or only the start function. */
    reader = etf_reader_of(spec);
    if (etf_read_tuple(&reader, &count) == 0 && count == 6 &&
        etf_skip(&reader) == 0) {
        return read_module(&reader);
    }
    reader = etf_reader_of(spec);
    return read_module(&reader);
}

void missing_code_note(struct missing_code *missing, struct bytes spec,
                       struct bytes reason, uint64_t now_ms)
{
    uint64_t module = missing_code_module(spec);
    struct etf_reader reader;
    struct etf_list stack;
    uint32_t oldest = 0;
    bool has_call = false;

    if (module == 0 || !read_undef(reason, &reader) ||
        etf_list_begin(&reader, &stack) != 0 ||
        etf_list_next(&stack, &has_call) != 0 || !has_call ||
        read_module(&stack.element) != module) {
        return;
    }
    for (uint32_t i = 0; i < MISSING_CODE_MODULES; i++) {
        if (missing->rows[i].module == module) {
            oldest = i;
            break;
        }
        if (missing->rows[i].seen_ms < missing->rows[oldest].seen_ms) {
            oldest = i;
        }
    }
    missing->rows[oldest].module = module;
    missing->rows[oldest].seen_ms = now_ms;
}

bool missing_code_has(const struct missing_code *missing, uint64_t module,
                      uint64_t now_ms)
{
    for (uint32_t i = 0; module != 0 && i < MISSING_CODE_MODULES; i++) {
        if (missing->rows[i].module == module) {
            return now_ms - missing->rows[i].seen_ms < REMEMBERED_MS;
        }
    }
    return false;
}

bool missing_code_is_known(const struct missing_code *missing)
{
    for (uint32_t i = 0; i < MISSING_CODE_MODULES; i++) {
        if (missing->rows[i].module != 0) {
            return true;
        }
    }
    return false;
}

bool missing_code_refused(const struct missing_code_leases *refused,
                          uint64_t lease)
{
    return u64_is_among(lease, refused->leases, refused->count);
}

bool missing_code_refuse(struct missing_code_leases *refused, uint64_t lease)
{
    uint64_t *leases;

    if (missing_code_refused(refused, lease)) {
        return true;
    }
    leases =
        mem_realloc(refused->leases, (refused->count + 1) * sizeof(*leases));
    if (leases == NULL) {
        return false;
    }
    leases[refused->count] = lease;
    refused->leases = leases;
    refused->count++;
    return true;
}

void missing_code_forget(struct missing_code_leases *refused)
{
    mem_free(refused->leases);
    *refused = (struct missing_code_leases){.count = 0};
}
