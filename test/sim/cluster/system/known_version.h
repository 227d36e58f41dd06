/* SPDX-License-Identifier: Apache-2.0
 * Included before c_src/node/membership/versions.c, so that each member can
 * know another cluster version. */
#ifndef QUORATE_TEST_SIM_CLUSTER_SYSTEM_KNOWN_VERSION_H
#define QUORATE_TEST_SIM_CLUSTER_SYSTEM_KNOWN_VERSION_H

#include "command/command.h"

uint32_t upgrade_known_version(void); /* of the current member */

#ifdef HAS_KNOWN_VERSION
#define COMMAND_VERSION_MAX upgrade_known_version()
#endif

#endif
