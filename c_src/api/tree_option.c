/* SPDX-License-Identifier: Apache-2.0
 * Checks the option `tree`, and turns a creation that has it into a creation
 * that members of all releases understand (registry/tree_spec.h). */
#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "registry/tree_spec.h"

int arguments_tree(struct bytes raw, struct api_request *request,
                   struct buf *reason)
{
    struct tree_spec tree = {0};
    struct bytes key;
    int rv = tree_spec_set_options(&tree, raw, &key);

    request->has_tree = true;
    if (rv == 0 || term_is(raw, "false")) {
        return 0;
    }
    term_tagged(reason, "tree");
    if (rv == ERR_NOT_FOUND) {
        return arguments_fail_key(reason, key);
    }
    if (key.size == 0) {
        return arguments_fail(reason, "options");
    }
    etf_put_raw(reason, key);
    return ERR_BADARG;
}

/* A module alone can't be started with a context. */
bool api_creates_tree(const struct api_request *request)
{
    return (request->type == API_CREATE_SANDBOX ||
            request->type == API_ENSURE_SANDBOX) &&
           (request->has_tree || (term_atom(request->spec).size > 0 &&
                                  !term_has(request->options, "isolation")));
}

static int put_wrapped(const struct api_request *request, struct buf *args,
                       struct buf *reason)
{
    struct tree_spec tree = {0};
    const char *why = tree_spec_set_child(&tree, request->spec);
    struct bytes key;
    int rv = 0;

    if (!tree_spec_allows_checkpoint(
            term_get(request->options, "checkpoint"))) {
        why = "checkpoint";
    }
    if (why != NULL) {
        return arguments_fail(term_tagged(reason, "tree"), why);
    }
    if (request->has_tree) {
        rv = tree_spec_set_options(&tree, term_get(request->options, "tree"),
                                   &key);
    }
    tree_spec_put(args, &tree);
    return rv;
}

int api_wrap_tree(const struct api_request *request, struct buf *args,
                  struct buf *error_reason)
{
    bool is_tree = !term_is(term_get(request->options, "tree"), "false");
    struct term_map options;
    int rv = 0;

    etf_put_list(args, 3);
    term_put(args, &(const struct term_value)OF_BINARY(request->id));
    if (is_tree) {
        rv = put_wrapped(request, args, error_reason);
    } else {
        etf_put_raw(args, request->spec);
    }
    options = term_map_begin(args);
    TERM_FOREACH_PAIR (pair, request->options) {
        if (!term_is(pair.key, "tree")) {
            etf_put_raw(pair_begin(&options), pair.key);
            etf_put_raw(args, pair.value);
        }
    }
    if (is_tree && !term_has(request->options, "checkpoint")) {
        (void)pair_map(&options, "checkpoint");
    }
    if (is_tree && !term_has(request->options, "timers")) {
        pair_bool(&options, "timers", true);
    }
    etf_put_nil(args);
    return rv != 0 ? rv : buf_error(args);
}
