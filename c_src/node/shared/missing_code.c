/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/missing_code.h"

#include "base/map.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "registry/tree_spec.h"

enum { REMEMBERED_MS = 60 * 1000 };

#define IN_TREE UINT64_C(2) /* a bit that no hash has */

/* Returns the stack of an error whose reason is `undef`; else empty bytes. */
static struct bytes undef_stack(struct bytes reason)
{
    struct bytes stack;

    return TERM_MATCH_TUPLE(reason, IS_ATOM("error"), IS_ATOM("undef"),
                            AS_REST(&stack)) == 0
               ? stack
               : term_untag(reason, "undef");
}

/* {cannot_restore, Path, {newer_state, Saved, Code}} */
bool missing_code_is_newer_tree(struct bytes reason)
{
    return term_is(term_at(reason, 0), "cannot_restore") &&
           term_is(term_at(term_at(reason, 2), 0), "newer_state");
}

bool missing_code_is(struct bytes reason)
{
    return term_is(reason, "undef") || undef_stack(reason).size > 0 ||
           term_untag(reason, "cannot_isolate").size > 0 ||
           missing_code_is_newer_tree(reason);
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

    return (map_hash(seed, module) | 1) & ~IN_TREE;
}

static uint64_t tree_library(void)
{
    return hash(bytes_of_string(TREE_SPEC_MODULE));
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
    struct tree_spec tree;

    if (tree_spec_read(spec, &tree)) {
        return hash(tree_spec_module(&tree)) | IN_TREE;
    }
    if (term_has_type(spec, ETF_MAP)) {
        return read_module(term_get(spec, "start"));
    }
    /* {Id, {Module, Function, Arguments}, ...}, or only the start function. */
    return read_module(term_count(spec) == 6 ? term_at(spec, 1) : spec);
}

static bool needs(uint64_t needed, uint64_t module)
{
    return module != 0 &&
           (module == (needed & ~IN_TREE) ||
            ((needed & IN_TREE) != 0 && module == tree_library()));
}

void missing_code_note(struct missing_code *missing, struct bytes spec,
                       struct bytes reason, uint64_t now_ms)
{
    struct term_iterator stack = term_elements(undef_stack(reason));
    uint64_t module = term_next(&stack) ? read_module(stack.value) : 0;

    if (needs(missing_code_module(spec), module)) {
        missing_code_add(missing, module, now_ms);
    }
}

void missing_code_add(struct missing_code *missing, uint64_t module,
                      uint64_t now_ms)
{
    uint32_t oldest = 0;

    module &= ~IN_TREE;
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
        if (now_ms - missing->rows[i].seen_ms < REMEMBERED_MS &&
            needs(module, missing->rows[i].module)) {
            return true;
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
