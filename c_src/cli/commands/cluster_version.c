/* SPDX-License-Identifier: Apache-2.0
 * `quorate cluster version`: shows, holds or releases the version of the
 * cluster. */
#include "cli/commands.h"

static void put_call(struct member_call *call, const struct options *options)
{
    if (options->local.hold > options->local.release) {
        call->function = "hold_cluster_version";
    } else if (options->local.release > options->local.hold) {
        call->function = "release_cluster_version";
    }
}

const struct question cluster_version_question = {
    .module = "quorum_manager",
    .function = "cluster_version",
    .put_call = put_call,
    .name = "cluster_version",
};
