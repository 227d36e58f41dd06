/* SPDX-License-Identifier: Apache-2.0
 * The options of the functions of the module `deployment`. */
#ifndef QUORATE_API_DEPLOYMENT_H
#define QUORATE_API_DEPLOYMENT_H

#include "api/request.h"
#include "registry/release_limits.h"

/* The reason in the status of a deployment that has no evidence. */
#define RELEASE_UNTESTED "untested: no write on the new release"

struct deployment_options {
    struct bytes to; /* a version, or the beginning of a digest; or empty */
    uint32_t share;
    uint32_t limit; /* of the ids in a plan */
    struct deployment_rules rules;
    uint8_t reverts_state;
    uint8_t is_forced;
    uint8_t text[REGISTRY_ID_SIZE_MAX]; /* `to`, if that was a string */
};

/* Checks the options, and keeps them in the request. Errors as in
 * arguments.h. */
int deployment_take_options(struct bytes raw, struct api_request *request,
                            struct buf *reason) MUST_USE;

/* Decodes the options that a request has kept, with their defaults. */
void deployment_options_of(const struct api_request *request,
                           struct deployment_options *ret_options);

#endif
