/* SPDX-License-Identifier: Apache-2.0
 * Decodes single arguments and option maps into a request. Each function
 * returns 0, or ERR_BADARG and appends the What of {error, {badarg, What}} to
 * `reason` as a raw term. */
#ifndef QUORATE_API_ARGUMENTS_H
#define QUORATE_API_ARGUMENTS_H

#include "api/request.h"
#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "etf/reader.h"

#include <stdint.h>

/* Appends an atom, and returns ERR_BADARG. */
int arguments_fail(struct buf *reason, const char *what) MUST_USE;

/* Appends {unknown_option, Key}, or the atom alone if the key is long, and
 * returns ERR_BADARG. */
int arguments_fail_key(struct buf *reason, struct bytes key) MUST_USE;

/* Reads an integer from `min` to `max`. ERR_BADARG, without a reason. */
int arguments_number(struct bytes raw, uint64_t min, uint64_t max,
                     uint64_t *ret_value) MUST_USE;

/* Reads the next pair of a validated map. */
int arguments_pair(struct etf_reader *reader, struct bytes *ret_key,
                   struct bytes *ret_value) MUST_USE;

/* Reads an id: a binary, string or atom of 1 to 255 bytes (the characters of a
 * string are converted to UTF-8 in `text`). `what` names it in the error. */
int arguments_id(struct bytes raw, const char *what,
                 uint8_t text[REGISTRY_ID_SIZE_MAX], struct bytes *ret_id,
                 struct buf *reason) MUST_USE;

/* As arguments_id(), and an integer stands for its decimal digits. */
int arguments_sandbox_id(struct bytes raw, const char *what,
                         uint8_t text[REGISTRY_ID_SIZE_MAX],
                         struct bytes *ret_id, struct buf *reason) MUST_USE;

/* Reads a list of different node names (atoms), at most API_NODES_MAX. */
int arguments_nodes(struct bytes raw, struct bytes *ret_nodes,
                    struct buf *reason) MUST_USE;

/* Reads the node name of a member, in any form of an id. */
int arguments_node(struct bytes raw, struct api_request *request,
                   struct buf *reason) MUST_USE;

/* Reads #{cpu => Millicores, memory => MiB, custom => Map}, all optional. The
 * last one is only checked. */
int arguments_resources(struct bytes raw, struct resources *ret_resources,
                        struct buf *reason) MUST_USE;

/* Reads these into a request. */
int arguments_needs(struct bytes raw, struct api_request *request,
                    struct buf *reason) MUST_USE;

/* budget.c: checks the option `budget`. The What is `budget`, or {budget,
 * Key}. */
int arguments_budget(struct bytes raw, struct api_request *request,
                     struct buf *reason) MUST_USE;

/* isolation.c: checks a policy. The What is `isolation`, or {isolation, {Key,
 * Why}}. */
int arguments_policy(struct bytes raw, struct api_request *request,
                     struct buf *reason) MUST_USE;

/* options.c: reads the options map of `request->function`. */
int arguments_options(struct bytes raw, struct api_request *request,
                      struct buf *reason) MUST_USE;

#endif
