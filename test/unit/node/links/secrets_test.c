/* SPDX-License-Identifier: Apache-2.0
 * Cookies from files as people save them, and from standard input. */
#include "base/err.h"
#include "node/links/internal.h"
#include "node/links/secrets.h"
#include "unit/node/fixture.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PATH_SIZE = 128 };

/* A member of which only the cookies are there. */
struct keeper {
    struct fixture *f;
    struct node node;
    struct links links;
    struct buf error;
};

static int set_up(void **state)
{
    struct keeper *k = (struct keeper *)calloc(1, sizeof(*k));
    void *f;

    (void)fixture_idle(&f);
    k->f = f;
    k->node.settings = &k->f->members[0].settings;
    k->node.links = &k->links;
    buf_init(&k->error, SETTINGS_ERROR_SIZE_MAX);
    *state = k;
    return 0;
}

static int tear_down(void **state)
{
    struct keeper *k = *state;
    void *f = k->f;

    secrets_close(&k->node);
    buf_close(&k->error);
    free(k);
    return fixture_close(&f);
}

static void save(const struct keeper *k, const char *name, const char *content)
{
    char path[PATH_SIZE];
    int fd;

    (void)snprintf(path, sizeof(path), "%s/%s", k->f->dir, name);
    fd = open(path, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, content, strlen(content)), strlen(content));
    (void)close(fd);
}

static void expect_cookie(struct keeper *k, const char *peer,
                          const char *cookie)
{
    assert_bytes(secrets_find_cookie(&k->node, bytes_of_string(peer)), cookie,
                 strlen(cookie));
}

/* The cookie for peers of that pattern is in a file of its own. */
static void set_peer_cookie(struct keeper *k, const char *pattern,
                            const char *name)
{
    char text[PATH_SIZE];

    (void)snprintf(text, sizeof(text), "%s=%s/%s", pattern, k->f->dir, name);
    fixture_set(k->f, 0, "peer_cookie", text);
}

static void an_editor_may_end_the_line(void **state)
{
    static const char *const contents[] = {"abc", "abc\n", "abc\r\n",
                                           "abc\n\n"};
    struct keeper *k = *state;

    for (size_t i = 0; i < sizeof(contents) / sizeof(contents[0]); i++) {
        save(k, "cookie", contents[i]);
        assert_ok(secrets_open(&k->node, &k->error));
        expect_cookie(k, "any@h", "abc");
    }
}

static void a_peer_has_its_own_cookie(void **state)
{
    struct keeper *k = *state;

    save(k, "abroad", "other\n");
    set_peer_cookie(k, "far*@*", "abroad");
    assert_ok(secrets_open(&k->node, &k->error));
    expect_cookie(k, "far1@h", "other");
    expect_cookie(k, "near@h", "secret");
}

/* All of them, or none: half of a new set locks somebody out. */
static void a_file_that_is_wrong_changes_none(void **state)
{
    struct keeper *k = *state;

    save(k, "abroad", "other\n");
    set_peer_cookie(k, "far*@*", "abroad");
    assert_ok(secrets_open(&k->node, &k->error));
    save(k, "cookie", "new\n");
    save(k, "abroad", "two\nlines\n");
    secrets_reload(&k->node);
    expect_cookie(k, "far1@h", "other");
    expect_cookie(k, "near@h", "secret");
    save(k, "abroad", "newer\n");
    secrets_reload(&k->node);
    expect_cookie(k, "far1@h", "newer");
    expect_cookie(k, "near@h", "new");
}

static void expect_alternate(struct keeper *k, const char *peer,
                             const char *cookie)
{
    assert_true(bytes_is(
        secrets_find_alternate(&k->node, bytes_of_string(peer)), cookie));
}

static void each_cookie_file_may_have_an_alternate(void **state)
{
    struct keeper *k = *state;

    save(k, "abroad", "other\n");
    save(k, "cookie.alt", "next\r\n");
    set_peer_cookie(k, "far*@*", "abroad");
    assert_ok(secrets_open(&k->node, &k->error));
    assert_int_equal(k->error.size, 0);
    expect_alternate(k, "near@h", "next");
    expect_alternate(k, "far1@h", "");
    save(k, "abroad.alt", "");
    secrets_reload(&k->node);
    assert_has(k->links.cookies_error, "abroad.alt");
    save(k, "abroad.alt", "another");
    secrets_reload(&k->node);
    assert_string_equal(k->links.cookies_error, "");
    expect_alternate(k, "far1@h", "another");
    expect_cookie(k, "far1@h", "other");
}

static void a_start_without_the_file_says_which(void **state)
{
    struct keeper *k = *state;

    set_peer_cookie(k, "far*@*", "nowhere");
    assert_err(secrets_open(&k->node, &k->error), ERR_NOT_FOUND);
    buf_put_u8(&k->error, 0);
    assert_has((const char *)k->error.data, "/nowhere");
}

/* Gives the bytes as standard input, and calls secrets_open(). */
static int open_supervised(struct keeper *k, const char *input, char *ret_next)
{
    int saved = dup(STDIN_FILENO);
    int ends[2];
    int rv;

    assert_int_equal(pipe(ends), 0);
    assert_int_equal(write(ends[1], input, strlen(input)), strlen(input));
    (void)close(ends[1]);
    (void)dup2(ends[0], STDIN_FILENO);
    (void)close(ends[0]);
    rv = secrets_open(&k->node, &k->error);
    *ret_next = '\0';
    (void)!read(STDIN_FILENO, ret_next, 1);
    (void)dup2(saved, STDIN_FILENO);
    (void)close(saved);
    return rv;
}

static void a_supervisor_gives_the_cookie_once(void **state)
{
    struct keeper *k = *state;
    char next;

    fixture_set(k->f, 0, "supervised", "true");
    assert_ok(open_supervised(k, "cookie given\nmore", &next));
    expect_cookie(k, "any@h", "given");
    assert_int_equal(next, 'm'); /* what follows is not ours */
    secrets_reload(&k->node);
    expect_cookie(k, "any@h", "given");
}

static void a_supervisor_must_begin_with_the_cookie(void **state)
{
    static const char *const inputs[] = {"", "\n", "cookie \n", "secret\n"};
    struct keeper *k = *state;
    char next;

    fixture_set(k->f, 0, "supervised", "true");
    for (size_t i = 0; i < sizeof(inputs) / sizeof(inputs[0]); i++) {
        assert_err(open_supervised(k, inputs[i], &next), ERR_BADARG);
        assert_null(k->links.cookies);
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(an_editor_may_end_the_line),
        TEST(a_peer_has_its_own_cookie),
        TEST(each_cookie_file_may_have_an_alternate),
        TEST(a_file_that_is_wrong_changes_none),
        TEST(a_start_without_the_file_says_which),
        TEST(a_supervisor_gives_the_cookie_once),
        TEST(a_supervisor_must_begin_with_the_cookie),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
