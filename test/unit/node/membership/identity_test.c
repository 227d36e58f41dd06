/* SPDX-License-Identifier: Apache-2.0
 * To whom a data directory belongs, and the version that its cluster has. */
#include "base/err.h"
#include "cluster/descriptor.h"
#include "node/membership/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PATH_SIZE = 128, SOON_MS = 120 };

static const char *path_of(const struct fixture *f, const char *name)
{
    static char path[PATH_SIZE];

    (void)snprintf(path, sizeof(path), "%s/q1/%s", f->dir, name);
    return path;
}

/* The first member of the fixture does not start, since ... */
static void expect_refusal(struct fixture *f, int rv, const char *why)
{
    struct buf error;

    buf_init(&error, SETTINGS_ERROR_SIZE_MAX);
    assert_err(fixture_try_start(f, 0, &error), rv);
    buf_put_u8(&error, 0);
    if (strstr((const char *)error.data, why) == NULL) {
        fail_msg("%s", (const char *)error.data);
    }
    buf_close(&error);
}

static void use_once(struct fixture *f)
{
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    fixture_stop(f, 0);
}

static void a_directory_belongs_to_one_member(void **state)
{
    struct fixture *f = *state;

    use_once(f);
    fixture_set(f, 0, "name", "other@127.0.0.1");
    expect_refusal(f, ERR_BADARG, "belongs to another member, q1@127.0.0.1");
    fixture_set(f, 0, "name", "q1@127.0.0.1");
    use_once(f);
}

static void its_first_voters_stay_the_same(void **state)
{
    struct fixture *f = *state;
    struct settings alone = f->members[0].settings;

    fixture_start(f, 0);
    fixture_stop(f, 0);
    f->members[0].settings.member_count = 1;
    expect_refusal(f, ERR_BADARG, "belongs to another set of voters");
    f->members[0].settings = alone;
    f->members[0].settings.joins[0] = f->members[0].settings.members[1];
    f->members[0].settings.join_count = 1;
    f->members[0].settings.member_count = 0;
    expect_refusal(f, ERR_BADARG, "without --join");
    f->members[0].settings = alone;
    fixture_start(f, 0);
}

static void half_a_directory_is_none(void **state)
{
    struct fixture *f = *state;

    use_once(f);
    assert_ok(sys_write_file(path_of(f, DESCRIPTOR_RECOVERY_FILE),
                             bytes_of_string("x")));
    expect_refusal(f, ERR_BADARG, "was begun and not finished");
    assert_int_equal(unlink(path_of(f, DESCRIPTOR_RECOVERY_FILE)), 0);
    assert_int_equal(unlink(path_of(f, "identity")), 0);
    expect_refusal(f, ERR_CORRUPT, "the file identity is missing");
    assert_int_equal(access(path_of(f, "identity"), F_OK), -1);
}

/* --- Versions ------------------------------------------------------------- */

static void a_later_version_needs_a_later_program(void **state)
{
    struct fixture *f = *state;
    struct descriptor descriptor;
    struct buf text;

    use_once(f);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    assert_ok(
        sys_read_file(path_of(f, "identity"), DESCRIPTOR_SIZE_MAX, &text));
    assert_ok(descriptor_parse(buf_bytes(&text), &descriptor));
    descriptor.version = COMMAND_VERSION_MAX + 1;
    buf_clear(&text);
    descriptor_print(&text, &descriptor);
    assert_ok(sys_write_file(path_of(f, "identity"), buf_bytes(&text)));
    buf_close(&text);
    expect_refusal(f, ERR_UNSUPPORTED, "start the program that the other");
}

static void a_new_directory_is_held_at_the_floor(void **state)
{
    struct fixture *f = *state;
    struct remote *admin;
    char dir[PATH_SIZE];

    (void)snprintf(dir, sizeof(dir), "%s/q1", f->dir);
    assert_int_equal(mkdir(dir, 0700), 0);
    assert_ok(sys_write_file(path_of(f, VERSIONS_HOLD_FILE),
                             bytes_of_string("held\n")));
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    fixture_pass(f, SOON_MS);
    assert_int_equal(f->node->machine.version, COMMAND_VERSION_FLOOR);
    assert_true(version_hold_is_on(f->node));
    admin = fixture_connect(f, 0, "admin@127.0.0.1", 0);
    assert_has(ask(f, admin, "quorum_manager", "release_cluster_version", "[]"),
               "held=>false");
    assert_string_equal(
        ask(f, admin, "quorum_manager", "hold_cluster_version", "[]"),
        "{error,already_raised}");
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_directory_belongs_to_one_member, fixture_idle),
        TEST(its_first_voters_stay_the_same, fixture_three),
        TEST(half_a_directory_is_none, fixture_idle),
        TEST(a_later_version_needs_a_later_program, fixture_idle),
        TEST(a_new_directory_is_held_at_the_floor, fixture_idle),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
