/* SPDX-License-Identifier: Apache-2.0
 * An empty registry for a test, whose invariants are checked afterwards. */
#ifndef QUORATE_TEST_UNIT_REGISTRY_FIXTURE_H
#define QUORATE_TEST_UNIT_REGISTRY_FIXTURE_H

#include "base/mem.h"
#include "lib/test.h"
#include "registry/registry.h"

#include <stdlib.h>

static inline int set_up(void **state)
{
    struct registry *registry = calloc(1, sizeof(*registry));

    assert_non_null(registry);
    registry_init(registry, 3);
    *state = registry;
    return 0;
}

static inline int tear_down(void **state)
{
    struct registry *registry = *state;

    mem_fail_after(UINT64_MAX);
    registry_check(registry);
    registry_close(registry);
    free(registry);
    return 0;
}

#endif
