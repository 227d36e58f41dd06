/* SPDX-License-Identifier: Apache-2.0
 * The cluster's configuration: the module config_sync. The values are in the
 * log (registry/config_store.h), and node/workers/config_updates.c sends them
 * to the workers.
 *
 *   input.c      converts the arguments of calls to items
 *   reads.c      get, list, history, diff, watch, export
 *   changes.c    set, delete, revert, and the imports of merges and restores
 *   inquiries.c  asks the workers to validate, or what they have applied
 *   reports.c    the answers that say what the workers have applied
 *   part.c       the members' settings in the configuration, and metrics */
#ifndef QUORATE_NODE_CONFIGURATION_CONFIGURATION_H
#define QUORATE_NODE_CONFIGURATION_CONFIGURATION_H

#include "node/shared/parts.h"

extern const struct part configuration_part;

#endif
