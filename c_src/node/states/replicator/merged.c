/* SPDX-License-Identifier: Apache-2.0
 * Redirects reads of a sandbox that came with a merge. Until its first start,
 * its state is in a conflict copy, which the log drops once the owner has
 * written that state. merged_find() points a read to the copy, and
 * merged_take() turns the result into that of the sandbox. */
#include "base/ensure.h"
#include "base/err.h"
#include "etf/term.h"
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/conflict_copies.h"

/* Returns whether the read now goes to the copy. stored_value is not
 * redirected: with that call an owner asks for the value that it is going to
 * overwrite. */
bool merged_find(const struct node *node, struct request *request,
                 const struct sandbox *sandbox, struct state_request *read)
{
    const struct copy *copy =
        registry_copy_with_state(&node->machine.registry, sandbox);

    request->reads_copy = copy != NULL && request->api.type != API_STORED_VALUE;
    if (request->reads_copy) {
        read->id = registry_key_of_copy(copy);
        read->created_epoch = copy->number;
        /* The answer's version gets this epoch, which is above the versions of
         * the source cluster. */
        request->sealed_epoch = sandbox->epoch;
    }
    return request->reads_copy;
}

/* Returns false if the copy was dropped during the read, which is then
 * repeated. A copy always has a value: the atom `undefined` stands for no
 * state, except for a lock. */
bool merged_take(struct node *node, struct request *request,
                 struct state_completion *done)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    ensure(request->reads_copy);
    request->reads_copy = false;
    if (done->rv == ERR_NOT_FOUND || (done->rv == 0 && done->value.size == 0)) {
        request->sealed_epoch = 0;
        states_repeat_later(node, request);
        return false;
    }
    if (done->rv == 0 && term_is(done->value, "undefined") &&
        (sandbox == NULL || !sandbox->is_lock)) {
        done->value = bytes_of(NULL, 0);
        done->blob = NULL;
    }
    return true;
}

/* The request starts again once more of the log is applied, or at the next
 * tick. */
void states_repeat_later(struct node *node, struct request *request)
{
    list_append(&node->states->waiting_applied, &request->queue);
}
