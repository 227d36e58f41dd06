/* SPDX-License-Identifier: Apache-2.0
 * The environment: misspelt names, and where Erlang's cookie is. */
#include "cli/arguments/variables.h"
#include "lib/test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TEXT_SIZE_MAX = 1024, PATH_SIZE = 128 };

/* What is said of a variable; "" if nothing. */
static const char *said_of(const char *variable)
{
    static char text[TEXT_SIZE_MAX + 1];
    const char *const environment[] = {"HOME=/", variable, NULL};
    struct buf buf;

    buf_init(&buf, TEXT_SIZE_MAX);
    text[0] = '\0';
    if (variables_misspelt(environment, &buf)) {
        memcpy(text, buf.data, buf.size);
        text[buf.size] = '\0';
    }
    buf_close(&buf);
    return text;
}

static void variable_like_one_of_ours_is_misspelt(void **state)
{
    static const char *const pairs[][2] = {
        {"QUORATE_DATADIR=/d", "'QUORATE_DATA_DIR'"},
        {"QUORATE_MEMBERS=q@h=h:1", "'QUORATE_MEMBER'"},
        {"QUORATE_COOKIE=abc", "'QUORATE_COOKIE_FILE'"},
        {"QUORATE_DATA=", "'QUORATE_DATA_DIR'"},
        {"QUORATE_TARGT=q@h", "'QUORATE_TARGET'"},
        {"QUORATE_TLS_CERTFILE", "'QUORATE_TLS_CERT_FILE'"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        assert_non_null(strstr(said_of(pairs[i][0]), pairs[i][1]));
    }
}

static void variables_without_an_effect_are_listed(void **state)
{
    static const char *const environment[] = {
        "QUORATE_DATA_DIR=/d",         "QUORATE_COLOUR=red",
        "QUORATE_TARGET=q@h",          "QUORATE_EPMD_NODES=q@h=h:1",
        "QUORATE_PORT=tcp://h:1",      "QUORATE_DB_SERVICE_HOST=h",
        "QUORATE_PORT_1_TCP_ADDR=h",   "HOME=/",
        "QUORATE_A\nready q@h 1=text", NULL};
    struct buf names;

    (void)state;
    buf_init(&names, TEXT_SIZE_MAX);
    assert_true(variables_unused(environment, &names));
    assert_true(bytes_is(buf_bytes(&names), "QUORATE_COLOUR,QUORATE_A"));
    buf_close(&names);
}

/* Among them what Kubernetes makes for a service `quorate`. */
static void all_others_are_left_alone(void **state)
{
    static const char *const variables[] = {
        "QUORATE_DATA_DIR=/d",
        "QUORATE_CONFIG=/c",
        "QUORATE_EPMD=no",
        "QUORATE_EPMD_NODES=q@h=h:1",
        "QUORATE_EPMD_FALLBACK=true",
        "QUORATE_SERVICE_HOST=10.0.0.1",
        "QUORATE_SERVICE_PORT=4370",
        "QUORATE_PORT=tcp://10.0.0.1:4370",
        "QUORATE_PORT_4370_TCP_PROTO=tcp",
        "QUORATE_PORT_4370_TCP_ADDR=1.2.3.4",
        "QUORATE_HOME=/opt",
        "QUORATE_IMAGE=quorate:1",
        "QUORATE_=1",
        "QUORATE=1",
        "DATADIR=/d",
        ""};

    (void)state;
    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++) {
        assert_string_equal(said_of(variables[i]), "");
    }
}

/* --- The cookie of Erlang ------------------------------------------------- */

static void put_file(const char *path)
{
    FILE *file = fopen(path, "we");

    assert_non_null(file);
    (void)fclose(file);
}

static void assert_cookie(const char *const environment[], const char *expected)
{
    static struct settings settings;

    settings_init(&settings);
    variables_default_cookie(environment, &settings);
    assert_string_equal(settings.cookie_file, expected);
}

static void cookie_is_looked_for_where_erlang_does(void **state)
{
    char dir[] = "/tmp/quorate-variables-XXXXXX";
    char home[PATH_SIZE];
    char config[PATH_SIZE];
    char paths[5][PATH_SIZE];
    const char *const usual[] = {home, NULL};
    const char *const moved[] = {home, config, NULL};
    const char *const nowhere[] = {"XDG_CONFIG_HOME=/tmp", NULL};

    (void)state;
    assert_non_null(mkdtemp(dir));
    (void)snprintf(home, sizeof(home), "HOME=%s", dir);
    (void)snprintf(config, sizeof(config), "XDG_CONFIG_HOME=%s", dir);
    (void)snprintf(paths[0], PATH_SIZE, "%s/.erlang.cookie", dir);
    (void)snprintf(paths[1], PATH_SIZE, "%s/.config", dir);
    (void)snprintf(paths[2], PATH_SIZE, "%s/.config/erlang", dir);
    (void)snprintf(paths[3], PATH_SIZE, "%s/.config/erlang/.erlang.cookie",
                   dir);
    (void)snprintf(paths[4], PATH_SIZE, "%s/erlang", dir);
    assert_cookie(nowhere, "");
    assert_cookie(usual, paths[0]);
    assert_int_equal(mkdir(paths[1], 0700), 0);
    assert_int_equal(mkdir(paths[2], 0700), 0);
    put_file(paths[3]);
    assert_cookie(usual, paths[3]);
    assert_cookie(moved, paths[0]);
    assert_int_equal(rename(paths[2], paths[4]), 0);
    (void)snprintf(paths[3], PATH_SIZE, "%s/erlang/.erlang.cookie", dir);
    assert_cookie(moved, paths[3]);
    put_file(paths[0]);
    assert_cookie(moved, paths[0]);
    assert_int_equal(unlink(paths[0]), 0);
    assert_int_equal(unlink(paths[3]), 0);
    assert_int_equal(rmdir(paths[4]), 0);
    assert_int_equal(rmdir(paths[1]), 0);
    assert_int_equal(rmdir(dir), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(variable_like_one_of_ours_is_misspelt),
        cmocka_unit_test(variables_without_an_effect_are_listed),
        cmocka_unit_test(all_others_are_left_alone),
        cmocka_unit_test(cookie_is_looked_for_where_erlang_does),
    };

    return cmocka_run_group_tests_name("cli_variables", tests, NULL, NULL);
}
