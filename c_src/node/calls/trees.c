/* SPDX-License-Identifier: Apache-2.0
 * What the caller's member does for trees, because the leader may be of 0.8.0,
 * which doesn't know them. */
#include "etf/term.h"
#include "node/calls/internal.h"
#include "registry/tree_spec.h"

enum { WRAPPER_SIZE_MAX = 1024 }; /* with the id */

int trees_wrap_creation(struct node *node, struct request **request,
                        struct buf *why)
{
    struct request_source source = {.function = (*request)->api.function};
    struct request *wrapped = NULL;
    struct buf args;
    int rv;

    buf_init(&args, (*request)->args.size + WRAPPER_SIZE_MAX);
    rv = api_wrap_tree(&(*request)->api, &args, why);
    source.args = buf_bytes(&args);
    rv = rv == 0 ? request_new(node, &source, why, &wrapped) : rv;
    buf_close(&args);
    if (rv != 0) {
        return rv;
    }
    request_drop(node, *request);
    *request = wrapped;
    /* The user's terms are nested more deeply now. */
    return api_check_terms(&wrapped->api, SIZE_MAX, &node->rng, why);
}

bool trees_need_newer_leader(const struct node *node,
                             const struct api_request *api,
                             const struct member *leader)
{
    const struct sandbox *sandbox;

    if (api->type != API_CHANGE_SANDBOX ||
        (leader->flags & MEMBER_KNOWS_TREES) != 0) {
        return false;
    }
    sandbox = registry_sandbox(&node->machine.registry, api->id);
    return api->has_tree || term_has(api->options, "if_spec") ||
           (api->spec.size > 0 && !tree_spec_is(api->spec) && sandbox != NULL &&
            tree_spec_is(sandbox->spec));
}
