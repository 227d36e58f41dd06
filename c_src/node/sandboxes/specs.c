/* SPDX-License-Identifier: Apache-2.0
 * Reads the specification of a sandbox, and decides what a change stores in its
 * place. A tree has its options there (registry/tree_spec.h), so such a change
 * builds on the present specification, and must not overtake another change. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/sandboxes/internal.h"
#include "registry/tree_spec.h"

/* The same on all members. */
static uint64_t digest_of(const struct sandbox *sandbox)
{
    static const uint64_t seed[2] = {0, 0};

    return map_hash(seed, sandbox->spec);
}

void specs_put(struct node *node, const struct api_request *api,
               struct buf *result)
{
    const struct sandbox *sandbox = requests_sandbox(node, api->id);
    struct term_map map;

    if (sandbox == NULL) {
        results_put_error_code(result, ERR_NOT_FOUND);
        return;
    }
    map = term_map_begin(term_tagged(result, "ok"));
    pair_optional_raw(&map, "spec", sandbox->spec);
    pair_u64(&map, "digest", digest_of(sandbox));
    if (sandbox->options.size > 0) {
        pair_raw(&map, "options", sandbox->options);
    } else {
        (void)pair_map(&map, "options");
    }
}

static struct bytes checkpoint_of(const struct api_request *api)
{
    return api->type == API_SCHEDULE_CHECKPOINTS
               ? api->meta
               : term_get(api->options, "checkpoint");
}

bool specs_are_needed(const struct api_request *api)
{
    return api->spec.size > 0 || api->has_tree ||
           term_has(api->options, "if_spec") ||
           !tree_spec_allows_checkpoint(checkpoint_of(api));
}

static bool is_being_replaced(const struct node *node,
                              const struct request *request)
{
    const struct request *other;
    size_t position = 0;

    while ((other = requests_next(node, &position)) != NULL) {
        if (other != request && other->replaces_spec &&
            bytes_equal(other->api.id, request->api.id)) {
            return true;
        }
    }
    return false;
}

/* Returns NULL, or the Why of {tree, Why}. */
static const char *change_tree(const struct api_request *api,
                               struct tree_spec *tree, struct buf *spec)
{
    struct bytes given = term_get(api->options, "tree");
    struct bytes key;
    const char *why = NULL;

    if (!tree_spec_allows_checkpoint(checkpoint_of(api))) {
        return "checkpoint";
    }
    if (term_is(given, "false")) {
        return "irreversible";
    }
    if (!api->has_tree && (api->spec.size == 0 || tree_spec_is(api->spec))) {
        buf_put_bytes(spec, api->spec);
        return NULL;
    }
    if (api->has_tree && tree_spec_set_options(tree, given, &key) != 0) {
        return "options";
    }
    if (api->spec.size > 0) {
        why = tree_spec_set_child(tree, api->spec);
    }
    if (why == NULL) {
        tree_spec_put(spec, tree);
    }
    return why;
}

static bool refuse(struct node *node, struct request *request,
                   struct term_value why)
{
    struct buf *what =
        term_tagged(term_tagged(result_begin(node), "error"), "badarg");

    term_put(term_tagged(what, "tree"), &why);
    request_finish(node, request);
    return false;
}

bool specs_prepare(struct node *node, struct request *request, struct buf *spec)
{
    static const char use_library[] =
        "the state of a plain sandbox has to be checked first; call "
        "quorate:change_sandbox/2 on a node with the quorate application";
    const struct api_request *api = &request->api;
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, api->id);
    struct bytes expected = term_get(api->options, "if_spec");
    struct tree_spec tree;
    bool is_tree = sandbox != NULL && tree_spec_read(sandbox->spec, &tree);
    const char *why = NULL;

    if (sandbox == NULL && (api->has_tree || expected.size > 0)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return false;
    }
    if (is_tree) {
        why = change_tree(api, &tree, spec);
    } else if (api->has_tree &&
               !term_is(term_get(api->options, "tree"), "false")) {
        return refuse(node, request, (struct term_value)OF_STRING(use_library));
    } else {
        buf_put_bytes(spec, api->spec);
    }
    if (why != NULL) {
        return refuse(node, request, (struct term_value)OF_ATOM(why));
    }
    if (buf_error(spec) == ERR_LIMIT) {
        request_badarg(node, request, "spec");
        return false;
    }
    if ((expected.size > 0 && term_u64(expected) != digest_of(sandbox)) ||
        (spec->size > 0 && (is_tree || expected.size > 0) &&
         is_being_replaced(node, request))) {
        request_fail(node, request, ERR_BUSY);
        return false;
    }
    request->replaces_spec = spec->size > 0;
    return true;
}
