/* SPDX-License-Identifier: Apache-2.0
 * The lists of a registry that was restored record by record, in any order. */
#ifndef QUORATE_REGISTRY_LISTS_H
#define QUORATE_REGISTRY_LISTS_H

#include "registry/registry.h"

/* Puts what registry_restore_sandbox() and registry_restore_name() have made
 * into the lists of their workers, or `unplaced`, by list_order; after it
 * registry_check() holds. ERR_MALFORMED: two have the same order, or one above
 * registry->list_order_last, or a worker has given away more than can be
 * counted; ERR_NOMEM. Then only registry_close() may follow. */
[[nodiscard]] int registry_join_lists(struct registry *registry);

#endif
