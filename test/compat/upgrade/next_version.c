/* SPDX-License-Identifier: Apache-2.0
 * Makes the program one of a later release, whose cluster version has no rules
 * yet. It takes the place of command/known_version.c. */
#include "command/command.h"

uint32_t command_version_known(void)
{
    return COMMAND_VERSION_MAX + 1;
}
