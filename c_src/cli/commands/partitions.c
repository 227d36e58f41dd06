/* SPDX-License-Identifier: Apache-2.0
 * `quorate partitions`: the nodes that a member reaches. */
#include "cli/commands.h"

const struct question partitions_question = {
    .module = "partition_detector",
    .function = "partition_report",
    .name = "partitions",
};
