/* SPDX-License-Identifier: Apache-2.0
 * Default settings, and a buffer for their errors. */
#ifndef QUORATE_TEST_UNIT_SETTINGS_FIXTURE_H
#define QUORATE_TEST_UNIT_SETTINGS_FIXTURE_H

#include "settings/settings.h"

struct fixture {
    struct settings settings;
    struct buf error;
};

static inline int setup(void **state)
{
    static struct fixture fixture;

    settings_init(&fixture.settings);
    buf_init(&fixture.error, SETTINGS_ERROR_SIZE_MAX);
    *state = &fixture;
    return 0;
}

static inline int teardown(void **state)
{
    struct fixture *fixture = *state;

    buf_close(&fixture->error);
    return 0;
}

#endif
