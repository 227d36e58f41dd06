/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes and names, as callers see them.
 *
 *   sandboxes.c  create, stop
 *   failures.c   logs failed starts
 *   moving.c     move to another worker
 *   sleeping.c   sleep, wake, retry
 *   names.c      register and unregister
 *   lookup.c     queries about one sandbox or name
 *   listings.c   lists of sandboxes, names and conflict copies
 *   execute.c    runs functions while there is a quorum */
#ifndef QUORATE_NODE_SANDBOXES_SANDBOXES_H
#define QUORATE_NODE_SANDBOXES_SANDBOXES_H

#include "node/calls/requests.h"
#include "node/states/states.h"
#include "registry/registry.h"

#include <stddef.h>
#include <stdint.h>

extern const struct part sandboxes_part;

/* Answers a request later, when the sandbox runs, has failed or is gone. */
void sandboxes_wait(struct node *node, struct request *request,
                    struct sandbox *sandbox);

/* Frees the note of a running sandbox that nobody waits for. */
void sandboxes_free_idle_note(struct sandbox *sandbox);

/* Returns true, and answers the call, if the cluster can't create an id now. */
bool sandboxes_refuse_creation(struct node *node, struct request *request);

/* Chooses the members that store a state. Returns their number. */
size_t sandboxes_choose_replicas(const struct node *node,
                                 const struct api_request *api,
                                 uint64_t *chosen);

/* The id of a sandbox, for a quoted value in a log line or a finding. */
struct sandbox_label {
    char text[REGISTRY_ID_SIZE_MAX + 1];
};
struct sandbox_label sandboxes_label(const struct sandbox *sandbox);

/* The command that gives what was asked to be created to this worker; borrows
 * from both. */
struct command sandboxes_claim(const struct node *node,
                               const struct api_request *api,
                               struct bytes worker, uint64_t lease);

#endif
