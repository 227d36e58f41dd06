/* SPDX-License-Identifier: Apache-2.0
 * A host name to listen on. No name server is asked: 2130706433 is none of the
 * addresses that a listener takes, and the C library knows what it means. */
#include "cli/arguments/own_address.h"
#include "lib/test.h"
#include "unit/settings/fixture.h"

#include <string.h>

static void set(struct fixture *fixture, const char *name, const char *value)
{
    assert_ok(settings_set(&fixture->settings, SETTINGS_FLAG,
                           bytes_of_string(name), bytes_of_string(value),
                           &fixture->error));
}

static void assert_host(struct fixture *fixture, const char *listen,
                        const char *host)
{
    set(fixture, "listen", listen);
    assert_int_equal(own_address_find(&fixture->settings, &fixture->error),
                     CLI_EXIT_OK);
    assert_string_equal(fixture->settings.listen.host, host);
    assert_string_equal(fixture->settings.listen.text, listen);
}

static void name_becomes_an_address(void **state)
{
    assert_host(*state, "127.0.0.1:1", "127.0.0.1");
    assert_host(*state, "0.0.0.0:0", "0.0.0.0");
    assert_host(*state, "[::1]:1", "::1");
    assert_host(*state, "localhost:1", "127.0.0.1");
    assert_host(*state, "2130706433:1", "127.0.0.1");
}

static void name_that_leads_to_the_loopback_serves_this_host_alone(void **state)
{
    struct fixture *fixture = *state;

    set(fixture, "member",
        "q1@h=2130706433:1,q2@h=127.0.0.1:2,q3@h=localhost:3");
    assert_host(fixture, "2130706433:1", "127.0.0.1");
    set(fixture, "listen", "2130706433:1");
    set(fixture, "member", "q4@h=10.0.0.4:1");
    assert_int_equal(own_address_find(&fixture->settings, &fixture->error),
                     CLI_EXIT_CONFIG);
    assert_non_null(memmem(fixture->error.data, fixture->error.size,
                           "other hosts cannot reach 2130706433:1", 37));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(name_becomes_an_address),
        TEST(name_that_leads_to_the_loopback_serves_this_host_alone),
    };

    return cmocka_run_group_tests_name("cli_own_address", tests, NULL, NULL);
}
