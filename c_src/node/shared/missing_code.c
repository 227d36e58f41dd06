/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/missing_code.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"

enum { REMEMBERED_MS = 60 * 1000 };

/* Returns the stack of an error whose reason is `undef`; else empty bytes. */
static struct bytes undef_stack(struct bytes reason)
{
    struct bytes stack;

    return TERM_MATCH_TUPLE(reason, IS_ATOM("error"), IS_ATOM("undef"),
                            AS_REST(&stack)) == 0
               ? stack
               : term_untag(reason, "undef");
}

bool missing_code_is(struct bytes reason)
{
    return term_is(reason, "undef") || undef_stack(reason).size > 0 ||
           term_untag(reason, "cannot_isolate").size > 0;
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
static uint64_t read_module(struct bytes call)
{
    struct bytes module;

    return TERM_MATCH(term_at(call, 0), AS_ATOM(&module)) == 0 &&
                   term_count(call) >= 3
               ? hash(module)
               : 0;
}

uint64_t missing_code_module(struct bytes spec)
{
    if (term_has_type(spec, ETF_MAP)) {
        return read_module(term_get(spec, "start"));
    }
    /* {Id, {Module, Function, Arguments}, ...}, or only the start function. */
    return read_module(term_count(spec) == 6 ? term_at(spec, 1) : spec);
}

void missing_code_note(struct missing_code *missing, struct bytes spec,
                       struct bytes reason, uint64_t now_ms)
{
    uint64_t module = missing_code_module(spec);
    struct term_iterator stack = term_elements(undef_stack(reason));
    uint32_t oldest = 0;

    if (module == 0 || !term_next(&stack) ||
        read_module(stack.value) != module) {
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
