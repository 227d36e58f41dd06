/* SPDX-License-Identifier: Apache-2.0
 * The stored specification of a sandbox with the option `tree`:
 *
 *     #{start => {quorate_tree, start_link, [{M, F, Args}, TreeOptions]}}
 *
 * with the user's `restart`, `shutdown` and `type`. It is wrapped before it is
 * proposed, so no rule of the log knows of trees. The library does the same in
 * quorate_tree_spec.erl. */
#ifndef QUORATE_REGISTRY_TREE_SPEC_H
#define QUORATE_REGISTRY_TREE_SPEC_H

#include "base/buf.h"

#define TREE_SPEC_MODULE "quorate_tree"

/* Raw terms, borrowed. Empty: absent. */
struct tree_spec {
    struct bytes start; /* {M, F, Args}, Module or {Module, Arg} */
    struct bytes restart;
    struct bytes shutdown;
    struct bytes type;
    /* The user's options. */
    struct bytes on_restart;
    struct bytes children;
    /* The option `tree`, if it replaces the stored options. Its other keys are
     * stored among `children`, where 0.9.0 ignores them. */
    struct bytes given;
    /* The stored `wake_for_timers`, which stays unless `given` has it. */
    struct bytes wakes;
    /* The library's options. */
    struct bytes context;
    bool adopts; /* stored as `adopt => {durable, Adopts}` */
    struct bytes resets;
};

/* Reads a stored specification, which may be isolated. False: it is no tree. */
bool tree_spec_read(struct bytes stored, struct tree_spec *ret_tree);
bool tree_spec_is(struct bytes stored);

/* Returns the name of the user's module; empty: not recognized. */
struct bytes tree_spec_module(const struct tree_spec *tree);

/* Replaces the user's specification. Returns NULL, or the Why of {tree, Why}.
 */
const char *tree_spec_set_child(struct tree_spec *tree, struct bytes spec);

/* Replaces the user's options by those of `true`, a map or a list. ERR_BADARG;
 * ERR_NOT_FOUND: an unknown key. `ret_key` gets the raw key, if one is wrong.
 */
[[nodiscard]] int tree_spec_set_options(struct tree_spec *tree,
                                        struct bytes given,
                                        struct bytes *ret_key);

/* Returns whether the option `checkpoint` is absent, or has the default
 * callback. */
bool tree_spec_allows_checkpoint(struct bytes checkpoint);

void tree_spec_put(struct buf *stored, const struct tree_spec *tree);

#endif
