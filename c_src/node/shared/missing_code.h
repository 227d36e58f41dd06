/* SPDX-License-Identifier: Apache-2.0
 * Workers without the code of a sandbox. Several applications can share a
 * cluster, and a start on a worker without the module fails with `undef`. The
 * worker then gives the sandbox back, and the leader chooses another worker.
 * The sandbox only fails if no worker has its code.
 *
 * A module can be loaded at any time. So a worker's record only makes the
 * leader prefer other workers, and it expires. */
#ifndef QUORATE_NODE_SHARED_MISSING_CODE_H
#define QUORATE_NODE_SHARED_MISSING_CODE_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum { MISSING_CODE_MODULES = 16 };

/* Modules that a worker didn't have. The oldest row is replaced first. */
struct missing_code {
    struct {
        uint64_t module; /* its hash; 0: none */
        uint64_t seen_ms;
    } rows[MISSING_CODE_MODULES];
};

/* Leases of workers that gave a sandbox back because they lack its code. */
struct missing_code_leases {
    uint64_t *leases; /* owned */
    uint32_t count;
};

/* Returns whether a start failed for lack of code: `{error, undef, Stack}`,
 * `{undef, Stack}` from a process of OTP, or missing_code_reason(). A worker
 * that can't enforce a policy, `{cannot_isolate, Why}`, is treated alike, and
 * so is one whose code is older than the state of a tree. */
bool missing_code_is(struct bytes reason);
bool missing_code_is_newer_tree(struct bytes reason);

/* Returns `undef` alone, which replaces a reason that is too long for the
 * log. */
struct bytes missing_code_reason(void);

/* Returns a hash of the module of a specification; 0: not recognized. That of
 * a tree stands for both the user's module and the library's. */
uint64_t missing_code_module(struct bytes spec);

/* Records that the start function doesn't exist. Does nothing if another
 * function, called by it, is missing. */
void missing_code_note(struct missing_code *missing, struct bytes spec,
                       struct bytes reason, uint64_t now_ms);
void missing_code_add(struct missing_code *missing, uint64_t module,
                      uint64_t now_ms);
bool missing_code_has(const struct missing_code *missing, uint64_t module,
                      uint64_t now_ms);

/* Returns whether any module was recorded, however long ago. */
bool missing_code_is_known(const struct missing_code *missing);

bool missing_code_refused(const struct missing_code_leases *refused,
                          uint64_t lease);
/* Adds a lease. False: no memory. */
bool missing_code_refuse(struct missing_code_leases *refused, uint64_t lease);
void missing_code_forget(struct missing_code_leases *refused);

#endif
