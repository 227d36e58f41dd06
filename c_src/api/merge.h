/* SPDX-License-Identifier: Apache-2.0
 * Terms about a cluster that merges into another one: arguments of the
 * module `cluster_merger`, and parts of its answers.
 *
 *   cluster   the 16 hexadecimal digits of its number, a binary
 *   record    {Id, Spec, Options, #{cpu, memory}, Priority, HasRun}: what a
 *             sandbox was created with
 *
 * merge_take_...() return 0, or ERR_BADARG with a reason, as arguments.h. */
#ifndef QUORATE_API_MERGE_H
#define QUORATE_API_MERGE_H

#include "api/request.h"
#include "base/buf.h"
#include "registry/registry.h"

[[nodiscard]] int merge_take(struct bytes raw, struct api_request *request,
                             struct buf *reason);
[[nodiscard]] int merge_take_target(struct bytes raw,
                                    struct api_request *request,
                                    struct buf *reason);
[[nodiscard]] int merge_take_record(struct bytes raw,
                                    struct api_request *request,
                                    struct buf *reason);
[[nodiscard]] int merge_take_merged(struct bytes raw,
                                    struct api_request *request,
                                    struct buf *reason);
/* Reads a version, into `epoch` and `seq`; {0, 0}: nothing was stored. */
[[nodiscard]] int merge_take_seen(struct bytes raw, struct api_request *request,
                                  struct buf *reason);

/* Reads a list of merged clusters that merge_take_merged() has accepted, as the
 * bytes of the command ADMIT. */
void merge_pack_merged(struct bytes raw, struct buf *ret_packed);

void merge_put_cluster(struct buf *buf, uint64_t cluster);
void merge_put_record(struct buf *buf, const struct sandbox *sandbox,
                      bool has_state);

#endif
