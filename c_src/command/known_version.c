/* SPDX-License-Identifier: Apache-2.0
 * The tests of upgrades link a later version in place of this file. */
#include "command/command.h"

uint32_t command_version_known(void)
{
    return COMMAND_VERSION_MAX;
}
