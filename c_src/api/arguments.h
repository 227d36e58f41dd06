/* SPDX-License-Identifier: Apache-2.0
 * Decodes single arguments and option maps into a request. Each function
 * returns 0, or ERR_BADARG and appends the What of {error, {badarg, What}} to
 * `reason` as a raw term. */
#ifndef QUORATE_API_ARGUMENTS_H
#define QUORATE_API_ARGUMENTS_H

#include "api/request.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "etf/match.h"

#include <stdint.h>

/* Appends an atom, and returns ERR_BADARG. */
[[nodiscard]] int arguments_fail(struct buf *reason, const char *what);

/* Appends {unknown_option, Key}, or the atom alone if the key is long, and
 * returns ERR_BADARG. */
[[nodiscard]] int arguments_fail_key(struct buf *reason, struct bytes key);

/* Reads options by AS_CLOSED_MAP or AS_KEYWORDS. The What is the key of an
 * invalid value, unless an AS_CALL has appended a reason, or `what` if the term
 * is no map. */
[[nodiscard]] int arguments_map(struct bytes raw, struct term_pattern map,
                                const char *what, struct buf *reason);
#define ARGUMENTS_MAP(raw, keys, what, reason)                               \
    arguments_map(raw, (struct term_pattern)AS_CLOSED_MAP(keys, NULL), what, \
                  reason)

typedef int arguments_take_fn(struct bytes raw, struct api_request *request,
                              struct buf *reason);

/* Patterns of options that several modules have. */
#define AS_TIMEOUT(to)        AS_U32_IN(to, 1, API_TIMEOUT_MS_MAX)
#define AS_CONSISTENCY(route) AS_CALL(arguments_read_consistency, route)
#define AS_ID(to, text) \
    AS_CALL(arguments_read_id, (&(struct arguments_text){(to), (text)}))

struct arguments_text {
    struct bytes *id;
    uint8_t *room; /* REGISTRY_ID_SIZE_MAX bytes */
};

[[nodiscard]] int arguments_read_id(struct bytes raw, void *text);
[[nodiscard]] int arguments_read_consistency(struct bytes raw, void *route);

/* Reads an id: a binary, string or atom of 1 to 255 bytes (the characters of a
 * string are converted to UTF-8 in `text`). `what` names it in the error. */
[[nodiscard]] int arguments_id(struct bytes raw, const char *what,
                               uint8_t text[REGISTRY_ID_SIZE_MAX],
                               struct bytes *ret_id, struct buf *reason);

/* As arguments_id(), and an integer stands for its decimal digits. */
[[nodiscard]] int arguments_sandbox_id(struct bytes raw, const char *what,
                                       uint8_t text[REGISTRY_ID_SIZE_MAX],
                                       struct bytes *ret_id,
                                       struct buf *reason);

/* Reads a list of different node names (atoms), at most API_NODES_MAX. */
[[nodiscard]] int arguments_nodes(struct bytes raw, struct api_request *request,
                                  struct buf *reason);

/* Reads the node name of a member, in any form of an id. */
[[nodiscard]] int arguments_node(struct bytes raw, struct api_request *request,
                                 struct buf *reason);

/* Reads #{cpu => Millicores, memory => MiB, custom => Map}, all optional. The
 * last one is only checked. */
[[nodiscard]] int arguments_resources(struct bytes raw,
                                      struct resources *ret_resources,
                                      struct buf *reason);

/* Reads these into a request. */
[[nodiscard]] int arguments_needs(struct bytes raw, struct api_request *request,
                                  struct buf *reason);

/* budget.c: checks the option `budget`. The What is `budget`, or {budget,
 * Key}. */
[[nodiscard]] int arguments_budget(struct bytes raw,
                                   struct api_request *request,
                                   struct buf *reason);

/* isolation.c: checks a policy. The What is `isolation`, or {isolation, {Key,
 * Why}}. */
[[nodiscard]] int arguments_policy(struct bytes raw,
                                   struct api_request *request,
                                   struct buf *reason);

/* tree_option.c: checks the option `tree`. The What is {tree, Why}. */
[[nodiscard]] int arguments_tree(struct bytes raw, struct api_request *request,
                                 struct buf *reason);

/* options.c: reads the options map of `request->function`. */
[[nodiscard]] int arguments_options(struct bytes raw,
                                    struct api_request *request,
                                    struct buf *reason);

#endif
