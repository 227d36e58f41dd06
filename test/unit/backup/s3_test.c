/* SPDX-License-Identifier: Apache-2.0
 * The S3 protocol, and servers on the loopback that misbehave. */
#include "backup/s3.h"
#include "backup/s3_profile.h"
#include "lib/receiver.h"
#include "lib/test.h"
#include "outbound/libcurl.h"

#include <stdlib.h>

static struct buf error;

static int set_up(void **state)
{
    (void)state;
    buf_init(&error, 1 << 16);
    return clearenv() | setenv("AWS_ACCESS_KEY_ID", " id\r", 1) |
           setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
}

static int tear_down(void **state)
{
    (void)state;
    buf_close(&error);
    return 0;
}

static bool has(const struct buf *text, const char *part)
{
    return text->size > 0 &&
           memmem(text->data, text->size, part, strlen(part)) != NULL;
}

/* No request is sent. */
static void locations_become_hosts_and_paths(void **state)
{
    static const char *const invalid[] = {"", "/x", "a b/x", "b/../x", "u@h/x"};
    struct s3_config config;

    (void)state;
    assert_ok(s3_configure("bucket//a/b", &config, &error));
    assert_string_equal(config.credentials.access_key, "id");
    assert_string_equal(config.host, "bucket.s3.us-east-1.amazonaws.com");
    assert_string_equal(config.root, "");
    assert_string_equal(config.prefix, "a/b/");
    assert_int_equal(setenv("AWS_ENDPOINT_URL", "HTTP://127.0.0.1:9/", 1), 0);
    assert_ok(s3_configure("my.bucket", &config, &error));
    assert_true(config.is_plain);
    assert_string_equal(config.host, "127.0.0.1:9");
    assert_string_equal(config.root, "/my.bucket");
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++) {
        assert_err(s3_configure(invalid[i], &config, &error), ERR_BADARG);
    }
    assert_int_equal(setenv("AWS_SESSION_TOKEN", "a\r\nx-evil: 1", 1), 0);
    assert_err(s3_configure("bucket", &config, &error), ERR_REFUSED);
    assert_false(has(&error, "evil"));
    assert_int_equal(clearenv(), 0);
    assert_err(s3_configure("bucket", &config, &error), ERR_REFUSED);
    assert_true(has(&error, "no S3 credentials"));
}

/* No request is sent. */
static void each_service_gets_its_addressing_style(void **state)
{
    static const char *const rows[][5] = {
        /* endpoint, style, bucket; host, root */
        {"https://t3.storage.dev", "", "b", "b.t3.storage.dev", ""},
        {"https://t3.storage.dev", "path", "b", "t3.storage.dev", "/b"},
        {"http://localhost/s/3/", "", "b", "localhost", "/s/3/b"},
        {"http://localhost:9/s", "Virtual", "b", "b.localhost:9", "/s"},
        {"http://127.0.0.1:9", "virtual", "b", "127.0.0.1:9", "/b"},
        {"http://[::1]:9", "virtual", "b", "[::1]:9", "/b"},
        {"", "", "a.b", "s3.dualstack.cn-north-1.amazonaws.com.cn", "/a.b"},
        {"http://localhost", "dns", "b"},
        {"http://localhost/a?b", "", "b"},
        {"http://localhost/../a", "", "b"},
        {"http://u@localhost", "", "b"},
    };
    struct s3_config config;

    (void)state;
    assert_int_equal(setenv("AWS_REGION", "cn-north-1", 1) |
                         setenv("AWS_USE_DUALSTACK_ENDPOINT", "true", 1),
                     0);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_int_equal(setenv("AWS_ENDPOINT_URL", rows[i][0], 1) |
                             setenv("AWS_S3_ADDRESSING_STYLE", rows[i][1], 1),
                         0);
        assert_err(s3_configure(rows[i][2], &config, &error),
                   rows[i][3] == NULL ? ERR_REFUSED : 0);
        if (rows[i][3] != NULL) {
            assert_string_equal(config.host, rows[i][3]);
            assert_string_equal(config.root, rows[i][4]);
        }
    }
}

static void settings_are_found_in_their_profile(void **state)
{
    static const char *const rows[][3] = {{"default", "", "a"},
                                          {"default", "sqs", "q"},
                                          {"other", "", "b=c"},
                                          {"a b", "", "x#y ' #z'"},
                                          {"third", "", ""}};
    const struct bytes text = bytes_of_string(
        "[default]\nsqs = # c\n region=q\n# region=no\nregion=a ; it's\n"
        "[ profile other ]\r\n; comment\r\n  empty =\r\n  Region = b=c \r\n"
        "[services third]\nregion=s\n"
        "[profile \"a b\"] # c\rregion: x#y ' #z'\t# c\r[");

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_true(bytes_is(s3_find_setting(text, "profile",
                                             bytes_of_string(rows[i][0]),
                                             rows[i][1], "region"),
                             rows[i][2]));
    }
}

static int note_name(void *arg, const char *name, uint64_t size)
{
    buf_printf(arg, "%s %d;", name, (int)size);
    return 0;
}

static void a_page_that_is_cut_off_is_no_shorter_list(void **state)
{
    const struct bytes page = bytes_of_string(
        "<?xml?><ListBucketResult xmlns=\"x\"><IsTruncated>true</IsTruncated>"
        "<Contents><Key>a&amp;b/one</Key><Size>1</Size></Contents>"
        "<Contents><Size>22</Size><Key>a&amp;b/two</Key></Contents>"
        "<NextContinuationToken>t&lt;</NextContinuationToken>"
        "</ListBucketResult>");
    struct buf token;

    (void)state;
    buf_init(&token, 1024);
    assert_ok(s3_read_page(page, "a&b/", note_name, &error, &token));
    assert_true(bytes_is(buf_bytes(&error), "one 1;two 22;"));
    assert_true(bytes_is(buf_bytes(&token), "t<"));
    for (size_t size = 0; size < page.size; size++) {
        assert_err(s3_read_page(bytes_of(page.data, size), "a&b/", note_name,
                                &error, &token),
                   ERR_MALFORMED);
    }
    assert_err(s3_read_page(page, "other/", note_name, &error, &token),
               ERR_MALFORMED);
    buf_close(&token);
}

static void errors_of_the_server_are_told_apart(void **state)
{
    static const struct {
        unsigned status;
        int rv;
        bool is_repeated;
    } cases[] = {{200, 0, false},
                 {403, ERR_REFUSED, false},
                 {307, ERR_REFUSED, false},
                 {507, ERR_NO_SPACE, false},
                 {503, ERR_IO, true}};
    struct receiver *receiver = receiver_new();
    struct storage *storage;

    (void)state;
    assert_int_equal(setenv("AWS_ENDPOINT_URL", receiver_url(receiver, ""), 1),
                     0);
    assert_ok(storage_open("s3://bucket/a b", 5000, &error, &storage));
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        size_t before = receiver_count(receiver);

        receiver_set_status(receiver, cases[i].status);
        assert_err(storage->put(storage, "x", bytes_of_string("body")),
                   cases[i].rv);
        assert_int_equal(receiver_count(receiver) > before + 1,
                         cases[i].is_repeated);
    }
    assert_non_null(
        strstr(receiver_request(receiver, 0), "PUT /bucket/a%20b/x "));
    assert_false(has(&error, "secret"));
    receiver_set_status(receiver, 200);
    assert_err(storage->list(storage, "backups/", note_name, &error), ERR_IO);
    storage->close(storage);

    receiver_set_status(receiver, RECEIVER_HANGS);
    assert_ok(storage_open("s3://bucket", 1, &error, &storage));
    assert_err(storage->remove(storage, "x"), ERR_TIMEOUT);
    storage->close(storage);
    receiver_free(receiver);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(locations_become_hosts_and_paths),
        TEST(each_service_gets_its_addressing_style),
        TEST(settings_are_found_in_their_profile),
        TEST(a_page_that_is_cut_off_is_no_shorter_list),
        TEST(errors_of_the_server_are_told_apart),
    };

    return cmocka_run_group_tests_name("backup_s3", tests, NULL, NULL);
}
