/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes with the option `isolation`. A worker of an earlier release would
 * ignore that option and run the code unprotected. So the stored specification
 * is wrapped in a call of a module that such a worker lacks, and it gives the
 * sandbox back (node/shared/missing_code.h). */
#ifndef QUORATE_REGISTRY_ISOLATION_H
#define QUORATE_REGISTRY_ISOLATION_H

#include "base/buf.h"

enum { ISOLATION_WRAPPER_SIZE_MAX = 64 };

/* The only key in the options of a change that isolates a sandbox, but must not
 * replace a policy. The second is for a policy of code, which gets no record
 * (enforced.h). */
#define ISOLATION_FIRST_KEY "isolate"
#define ISOLATION_CODE_KEY  "isolate_by_code"

/* Appends {quorate_isolated, start_link, [Spec]}. */
void isolation_wrap(struct buf *wrapped, struct bytes spec);
bool isolation_unwrap(struct bytes wrapped, struct bytes *ret_spec);

/* Returns whether a specification is that of a server, with the policy that its
 * code had; `false` if it had none (quorate_server_options:sandbox/2). */
bool isolation_of_server(struct bytes spec, struct bytes *ret_policy);

#endif
