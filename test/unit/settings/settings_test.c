/* SPDX-License-Identifier: Apache-2.0
 * The table, setting one value, and which origin wins. */
#include "lib/test.h"
#include "settings/settings.h"
#include "unit/settings/fixture.h"

#include <stdio.h>
#include <string.h>

static int set(struct fixture *fixture, enum settings_origin origin,
               const char *name, const char *value)
{
    buf_clear(&fixture->error);
    return settings_set(&fixture->settings, origin, bytes_of_string(name),
                        bytes_of_string(value), &fixture->error);
}

#define assert_error(fixture, text) \
    assert_bytes(buf_bytes(&(fixture)->error), (text), strlen(text))

static void defaults_are_those_of_the_design(void **state)
{
    const struct settings *settings = &((struct fixture *)*state)->settings;

    assert_string_equal(settings->name, "");
    assert_string_equal(settings->listen.host, "127.0.0.1");
    assert_int_equal(settings->listen.port, 0);
    assert_int_equal(settings->member_count, 0);
    assert_true(settings->epmd);
    assert_false(settings->supervised);
    assert_int_equal(settings->log_level, SETTINGS_LOG_INFO);
    assert_int_equal(settings->election_timeout_ms, 500);
    assert_int_equal(settings->heartbeat_interval_ms, 100);
    assert_int_equal(settings->ttl_owner_ms, 2500);
    assert_int_equal(settings->stop_budget_ms, 1000);
    assert_int_equal(settings->ttl_leader_ms, 4000);
    assert_int_equal(settings->lease_profile, SETTINGS_LEASE_DEFAULT);
    assert_int_equal(settings->on_hung_worker, SETTINGS_HUNG_KILL);
    assert_true(settings->state_map_size == UINT64_C(64) << 30);
    assert_int_equal(settings->requests_max, 65536);
}

static void table_has_each_name_once_and_a_help_of_one_line(void **state)
{
    size_t count;
    const struct setting *schema = settings_schema(&count);

    (void)state;
    assert_true(count > 0);
    for (size_t i = 0; i < count; i++) {
        assert_ptr_equal(settings_find(bytes_of_string(schema[i].name)),
                         &schema[i]);
        assert_true(strlen(schema[i].help) > 0);
        assert_true(strlen(schema[i].help) < 80);
        assert_null(strchr(schema[i].help, '\n'));
        if (schema[i].type == SETTING_PATH) {
            /* By these ends quorate_secrets.erl hides it from isolated code. */
            const char *end = strrchr(schema[i].name, '_');

            assert_true(end != NULL && (strcmp(end, "_file") == 0 ||
                                        strcmp(end, "_dir") == 0));
        }
    }
    assert_null(settings_find(bytes_of_string("nonesuch")));
}

static void each_type_lands_in_its_field(void **state)
{
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_FLAG, "name", "q1@h"));
    assert_ok(set(fixture, SETTINGS_FLAG, "data_dir", "/d"));
    assert_ok(set(fixture, SETTINGS_FLAG, "listen", "[::1]:1"));
    assert_ok(set(fixture, SETTINGS_FLAG, "epmd", "false"));
    assert_ok(set(fixture, SETTINGS_FLAG, "log_level", "warn"));
    assert_ok(set(fixture, SETTINGS_FLAG, "ttl_owner_ms", "600000"));
    assert_ok(set(fixture, SETTINGS_FLAG, "state_map_size", "1GiB"));
    assert_int_equal(fixture->error.size, 0);
    assert_string_equal(settings->name, "q1@h");
    assert_string_equal(settings->data_dir, "/d");
    assert_string_equal(settings->listen.host, "::1");
    assert_false(settings->epmd);
    assert_int_equal(settings->log_level, SETTINGS_LOG_WARN);
    assert_int_equal(settings->ttl_owner_ms, 600000);
    assert_true(settings->state_map_size == UINT64_C(1) << 30);
}

static void words_land_in_their_fields(void **state)
{
    static const struct {
        const char *name;
        const char *error;
    } rows[] = {
        {"verify_name", "'x' is invalid; give strict or off"},
        {"on_hung_worker", "'x' is invalid; give kill or report"},
        {"lease_profile",
         "'x' is not a lease profile; give fast, default or patient"},
        {"log_level",
         "'x' is not a log level; give error, warn, info or debug"},
    };
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_FLAG, "verify_name", "off"));
    assert_ok(set(fixture, SETTINGS_FLAG, "on_hung_worker", "Report"));
    assert_ok(set(fixture, SETTINGS_FLAG, "lease_profile", "patient"));
    assert_ok(set(fixture, SETTINGS_FLAG, "log_level", "debug"));
    assert_int_equal(settings->verify_name, SETTINGS_VERIFY_OFF);
    assert_int_equal(settings->on_hung_worker, SETTINGS_HUNG_REPORT);
    assert_int_equal(settings->lease_profile, SETTINGS_LEASE_PATIENT);
    assert_int_equal(settings->log_level, SETTINGS_LOG_DEBUG);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char expected[128];

        assert_err(set(fixture, SETTINGS_FLAG, rows[i].name, "x"), ERR_BADARG);
        (void)snprintf(expected, sizeof(expected), "%s: %s", rows[i].name,
                       rows[i].error);
        assert_error(fixture, expected);
    }
    assert_int_equal(settings->log_level, SETTINGS_LOG_DEBUG);
}

static void stronger_origin_wins_in_any_order(void **state)
{
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_FLAG, "ttl_owner_ms", "200"));
    assert_ok(set(fixture, SETTINGS_ENVIRONMENT, "ttl_owner_ms", "300"));
    assert_ok(set(fixture, SETTINGS_FILE, "ttl_owner_ms", "400"));
    assert_int_equal(settings->ttl_owner_ms, 200);
    assert_ok(set(fixture, SETTINGS_FILE, "requests_max", "1"));
    assert_ok(set(fixture, SETTINGS_ENVIRONMENT, "requests_max", "2"));
    assert_int_equal(settings->requests_max, 2);
    assert_ok(set(fixture, SETTINGS_FLAG, "requests_max", "3"));
    assert_int_equal(settings->requests_max, 3);
}

static void weaker_value_is_checked_all_the_same(void **state)
{
    struct fixture *fixture = *state;

    assert_ok(set(fixture, SETTINGS_FLAG, "ttl_owner_ms", "200"));
    assert_err(set(fixture, SETTINGS_FILE, "ttl_owner_ms", "x"), ERR_BADARG);
    assert_int_equal(fixture->settings.ttl_owner_ms, 200);
}

static void
members_of_one_origin_add_up_and_a_stronger_one_replaces(void **state)
{
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_FILE, "member", "a@h=h:1"));
    assert_ok(set(fixture, SETTINGS_FILE, "member", "b@h=h:2"));
    assert_int_equal(settings->member_count, 2);
    assert_string_equal(settings->members[1].name, "b@h");
    assert_ok(set(fixture, SETTINGS_FLAG, "member", "c@h=h:3"));
    assert_int_equal(settings->member_count, 1);
    assert_string_equal(settings->members[0].name, "c@h");
    assert_ok(set(fixture, SETTINGS_FILE, "member", "d@h=h:4"));
    assert_int_equal(settings->member_count, 1);
}

static void member_named_twice_is_refused(void **state)
{
    struct fixture *fixture = *state;

    assert_ok(set(fixture, SETTINGS_FLAG, "member", "a@h=h:1"));
    assert_err(set(fixture, SETTINGS_FLAG, "member", "a@h=h:2"), ERR_EXISTS);
    assert_error(fixture, "member: 'a@h' is given twice");
    assert_int_equal(fixture->settings.member_count, 1);
    assert_int_equal(fixture->settings.members[0].address.port, 1);
}

static void more_members_than_voters_are_refused(void **state)
{
    struct fixture *fixture = *state;
    char member[] = "a@h=h:1";

    for (int i = 0; i < SETTINGS_MEMBERS_MAX; i++) {
        member[0] = (char)('a' + i);
        assert_ok(set(fixture, SETTINGS_FLAG, "member", member));
    }
    assert_err(set(fixture, SETTINGS_FLAG, "member", "z@h=h:1"), ERR_LIMIT);
    assert_int_equal(fixture->settings.member_count, SETTINGS_MEMBERS_MAX);
}

static void lists_of_patterns_are_kept_in_their_order(void **state)
{
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_FILE, "peer_cookie", "q*@h=/c/q"));
    assert_ok(set(fixture, SETTINGS_FILE, "peer_cookie", "*=/c/rest"));
    assert_ok(set(fixture, SETTINGS_FILE, "role", "a*@h=client"));
    assert_ok(set(fixture, SETTINGS_FILE, "role", "b@h=worker"));
    assert_ok(set(fixture, SETTINGS_FILE, "role", "*=member"));
    assert_int_equal(settings->peer_cookie_count, 2);
    assert_string_equal(settings->peer_cookies[0].pattern, "q*@h");
    assert_string_equal(settings->peer_cookies[0].file, "/c/q");
    assert_string_equal(settings->peer_cookies[1].pattern, "*");
    assert_int_equal(settings->role_count, 3);
    assert_string_equal(settings->roles[0].pattern, "a*@h");
    assert_int_equal(settings->roles[0].role, SETTINGS_ROLE_CLIENT);
    assert_int_equal(settings->roles[1].role, SETTINGS_ROLE_WORKER);
    assert_int_equal(settings->roles[2].role, SETTINGS_ROLE_MEMBER);
    /* A stronger origin begins again, for this list alone. */
    assert_ok(set(fixture, SETTINGS_FLAG, "role", "c@h=client"));
    assert_int_equal(settings->role_count, 1);
    assert_string_equal(settings->roles[0].pattern, "c@h");
    assert_int_equal(settings->peer_cookie_count, 2);
    assert_err(set(fixture, SETTINGS_FILE, "role", "d@h=boss"), ERR_BADARG);
    assert_ok(set(fixture, SETTINGS_FILE, "role", "d@h=client"));
    assert_int_equal(settings->role_count, 1);
}

/* The second would never count. */
static void a_pattern_given_twice_is_refused(void **state)
{
    struct fixture *fixture = *state;

    assert_ok(set(fixture, SETTINGS_FLAG, "role", "a@h=client"));
    assert_err(set(fixture, SETTINGS_FLAG, "role", "a@h=member"), ERR_EXISTS);
    assert_error(fixture, "role: 'a@h' is given twice");
    assert_int_equal(fixture->settings.roles[0].role, SETTINGS_ROLE_CLIENT);
    assert_ok(set(fixture, SETTINGS_FLAG, "peer_cookie", "a@h=/1"));
    assert_err(set(fixture, SETTINGS_FLAG, "peer_cookie", "a@h=/2"),
               ERR_EXISTS);
    assert_string_equal(fixture->settings.peer_cookies[0].file, "/1");
}

static void lists_of_patterns_have_an_end(void **state)
{
    struct fixture *fixture = *state;
    char text[32];

    for (int i = 0; i < SETTINGS_ROLES_MAX; i++) {
        (void)snprintf(text, sizeof(text), "a%d@h=client", i);
        assert_ok(set(fixture, SETTINGS_FLAG, "role", text));
    }
    assert_err(set(fixture, SETTINGS_FLAG, "role", "b@h=client"), ERR_LIMIT);
    assert_error(fixture, "role: there are too many; give at most 64");
    for (int i = 0; i < SETTINGS_PEER_COOKIES_MAX; i++) {
        (void)snprintf(text, sizeof(text), "a%d@h=/c", i);
        assert_ok(set(fixture, SETTINGS_FLAG, "peer_cookie", text));
    }
    assert_err(set(fixture, SETTINGS_FLAG, "peer_cookie", "b@h=/c"), ERR_LIMIT);
    assert_int_equal(fixture->settings.peer_cookie_count,
                     SETTINGS_PEER_COOKIES_MAX);
}

static void unknown_setting_gets_a_suggestion(void **state)
{
    struct fixture *fixture = *state;

    assert_err(set(fixture, SETTINGS_FLAG, "data_dri", "/d"), ERR_NOT_FOUND);
    assert_error(fixture,
                 "unknown setting 'data_dri'; did you mean 'data_dir'?");
    assert_err(set(fixture, SETTINGS_FLAG, "wxyz", "/d"), ERR_NOT_FOUND);
    assert_error(fixture, "unknown setting 'wxyz'; `quorate help start` lists "
                          "them all");
}

static void error_names_the_setting_and_changes_nothing(void **state)
{
    struct fixture *fixture = *state;

    assert_err(set(fixture, SETTINGS_FLAG, "epmd", "maybe"), ERR_BADARG);
    assert_error(fixture, "epmd: 'maybe' is invalid; give true or false");
    assert_true(fixture->settings.epmd);
    assert_ok(set(fixture, SETTINGS_FILE, "epmd", "false"));
    assert_false(fixture->settings.epmd);
}

/* As `docker run --env-file` passes on what stands in the file. */
static void what_is_around_a_value_does_not_count(void **state)
{
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    assert_ok(set(fixture, SETTINGS_ENVIRONMENT, "data_dir", " /var/q \r"));
    assert_string_equal(settings->data_dir, "/var/q");
    assert_ok(set(fixture, SETTINGS_ENVIRONMENT, "name", "q1@h\r\n"));
    assert_string_equal(settings->name, "q1@h");
    assert_ok(set(fixture, SETTINGS_FLAG, "ttl_owner_ms", "\t600 "));
    assert_int_equal(settings->ttl_owner_ms, 600);
}

/* Each would be a directory of just that name, below the present one. */
static void path_to_the_letter_is_refused(void **state)
{
    struct fixture *fixture = *state;

    assert_err(set(fixture, SETTINGS_ENVIRONMENT, "data_dir", "\"/var/q\""),
               ERR_BADARG);
    assert_error(fixture, "data_dir: values are written without quotes");
    assert_err(set(fixture, SETTINGS_FLAG, "data_dir", "~/q"), ERR_BADARG);
    assert_error(fixture, "data_dir: '~/q' is invalid: only a shell expands ~; "
                          "give the full path");
    assert_err(set(fixture, SETTINGS_FLAG, "peer_cookie", "*=~/c"), ERR_BADARG);
    assert_err(set(fixture, SETTINGS_FLAG, "data_dir", "/a\nb"), ERR_BADARG);
    assert_error(fixture, "data_dir: '/a?b' has a control character (0x0a); "
                          "remove it");
    assert_string_equal(fixture->settings.data_dir, "");
    assert_ok(set(fixture, SETTINGS_FLAG, "data_dir", "./~/\"q\""));
}

static void lists_have_commas_wherever_they_come_from(void **state)
{
    static const enum settings_origin origins[] = {
        SETTINGS_FILE, SETTINGS_ENVIRONMENT, SETTINGS_FLAG};
    struct fixture *fixture = *state;
    const struct settings *settings = &fixture->settings;

    for (size_t i = 0; i < sizeof(origins) / sizeof(origins[0]); i++) {
        assert_ok(
            set(fixture, origins[i], "member", "a@h=h:1, b@h=h:2,\n c@h=h:3,"));
        assert_int_equal(settings->member_count, 3);
        assert_string_equal(settings->members[2].name, "c@h");
        assert_ok(set(fixture, origins[i], "role", "a@h=client,*=member"));
        assert_int_equal(settings->role_count, 2);
    }
    assert_err(set(fixture, SETTINGS_FLAG, "join", ","), ERR_BADARG);
    assert_err(set(fixture, SETTINGS_FLAG, "join", "a@h=h:1,b"), ERR_BADARG);
    assert_error(fixture,
                 "join: 'b' is not a member address; give NAME@HOST=ADDR:PORT, "
                 "such as q1@127.0.0.1=127.0.0.1:4370");
    /* A path may have a comma where another way to give several is there. */
    assert_ok(set(fixture, SETTINGS_FILE, "peer_cookie", "a@h=/c,1"));
    assert_string_equal(settings->peer_cookies[0].file, "/c,1");
    assert_ok(
        set(fixture, SETTINGS_ENVIRONMENT, "peer_cookie", "a@h=/c, b@h=/d"));
    assert_int_equal(settings->peer_cookie_count, 2);
}

static void names_are_known_in_each_of_their_forms(void **state)
{
    const struct setting *setting = settings_find(bytes_of_string("data_dir"));

    (void)state;
    assert_ptr_equal(settings_find(bytes_of_string("data-dir")), setting);
    assert_ptr_equal(settings_find(bytes_of_string("DATA_DIR")), setting);
    assert_null(settings_find(bytes_of_string("data dir")));
    assert_null(settings_find(bytes_of_string("data_di")));
    assert_null(settings_find(bytes_of_string("data_dirs")));
}

static void full_error_buffer_does_no_harm(void **state)
{
    struct fixture *fixture = *state;
    struct buf small;

    buf_init(&small, 3);
    assert_err(settings_set(&fixture->settings, SETTINGS_FLAG,
                            bytes_of_string("epmd"), bytes_of_string("x"),
                            &small),
               ERR_BADARG);
    assert_ok(settings_set(&fixture->settings, SETTINGS_FLAG,
                           bytes_of_string("epmd"), bytes_of_string("false"),
                           &small));
    assert_false(fixture->settings.epmd);
    buf_close(&small);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(defaults_are_those_of_the_design),
        TEST(table_has_each_name_once_and_a_help_of_one_line),
        TEST(each_type_lands_in_its_field),
        TEST(words_land_in_their_fields),
        TEST(stronger_origin_wins_in_any_order),
        TEST(weaker_value_is_checked_all_the_same),
        TEST(members_of_one_origin_add_up_and_a_stronger_one_replaces),
        TEST(member_named_twice_is_refused),
        TEST(more_members_than_voters_are_refused),
        TEST(lists_of_patterns_are_kept_in_their_order),
        TEST(a_pattern_given_twice_is_refused),
        TEST(lists_of_patterns_have_an_end),
        TEST(unknown_setting_gets_a_suggestion),
        TEST(error_names_the_setting_and_changes_nothing),
        TEST(what_is_around_a_value_does_not_count),
        TEST(path_to_the_letter_is_refused),
        TEST(lists_have_commas_wherever_they_come_from),
        TEST(names_are_known_in_each_of_their_forms),
        TEST(full_error_buffer_does_no_harm),
    };

    return cmocka_run_group_tests_name("config_settings", tests, NULL, NULL);
}
