/* SPDX-License-Identifier: Apache-2.0
 * Makes a creation with the option `tree` an ordinary one, at the member that
 * the caller has asked. */
#include "node/calls/internal.h"

enum {
    WRAPPER_SIZE_MAX = 1024, /* with the id */
    ARITY_WITH_OPTIONS = 3,
};

int trees_wrap_creation(struct node *node, struct request **request,
                        struct buf *why)
{
    const struct api_function *called = (*request)->api.function;
    struct request_source source = {
        .function =
            api_lookup(called->module, called->function, ARITY_WITH_OPTIONS),
    };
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
