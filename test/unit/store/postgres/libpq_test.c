/* SPDX-License-Identifier: Apache-2.0
 * Our declarations of libpq against its own header, and the connection
 * string. */
#include "lib/test.h"
#include "store/postgres/libpq.h"
#include "store/postgres/pg_url.h"

#include <postgresql/libpq-fe.h>
#include <stdlib.h>

#define ASSERT_TYPE(ours, theirs) \
    assert_true(                  \
        __builtin_types_compatible_p(typeof(libpq.ours), typeof(&(theirs))))

static void declarations_match_the_header(void **state)
{
    (void)state;
    assert_int_equal(LIBPQ_CONNECTION_OK, CONNECTION_OK);
    assert_int_equal(LIBPQ_CONNECTION_BAD, CONNECTION_BAD);
    assert_int_equal(LIBPQ_DIAG_SOURCE_FILE, PG_DIAG_SOURCE_FILE);
    assert_int_equal(LIBPQ_COMMAND_OK, PGRES_COMMAND_OK);
    assert_int_equal(LIBPQ_TUPLES_OK, PGRES_TUPLES_OK);
    assert_int_equal(LIBPQ_DIAG_SEVERITY, PG_DIAG_SEVERITY_NONLOCALIZED);
    assert_int_equal(LIBPQ_DIAG_SQLSTATE, PG_DIAG_SQLSTATE);
    assert_int_equal(LIBPQ_DIAG_MESSAGE, PG_DIAG_MESSAGE_PRIMARY);
    assert_int_equal(LIBPQ_ERRORS_VERBOSE, PQERRORS_VERBOSE);
    assert_int_equal(sizeof(PGVerbosity), sizeof(int));
    assert_int_equal(sizeof(ConnStatusType), sizeof(int));
    assert_int_equal(sizeof(ExecStatusType), sizeof(int));
    assert_int_equal(sizeof(struct libpq_option), sizeof(PQconninfoOption));
    assert_int_equal(offsetof(struct libpq_option, variable),
                     offsetof(PQconninfoOption, envvar));
    assert_int_equal(offsetof(struct libpq_option, value),
                     offsetof(PQconninfoOption, val));
    ASSERT_TYPE(connect_start, PQconnectStartParams);
    ASSERT_TYPE(reset, PQreset);
    ASSERT_TYPE(finish, PQfinish);
    ASSERT_TYPE(error_message, PQerrorMessage);
    ASSERT_TYPE(socket, PQsocket);
    ASSERT_TYPE(set_nonblocking, PQsetnonblocking);
    ASSERT_TYPE(set_notice_receiver, PQsetNoticeReceiver);
    ASSERT_TYPE(send, PQsendQueryParams);
    ASSERT_TYPE(flush, PQflush);
    ASSERT_TYPE(consume_input, PQconsumeInput);
    ASSERT_TYPE(is_busy, PQisBusy);
    ASSERT_TYPE(get_result, PQgetResult);
    ASSERT_TYPE(error_field, PQresultErrorField);
    ASSERT_TYPE(rows, PQntuples);
    ASSERT_TYPE(columns, PQnfields);
    ASSERT_TYPE(value, PQgetvalue);
    ASSERT_TYPE(size, PQgetlength);
    ASSERT_TYPE(clear, PQclear);
}

static void urls_are_cleaned_or_refused_without_quoting_them(void **state)
{
    static const struct {
        const char *given;
        const char *url; /* NULL: refused */
    } cases[] = {
        {" Postgres://u:hush@h/d \r\n", "postgresql://u:hush@h/d"},
        {"ecto://u:hu%40sh@h:1,i:2/d?ssl=true",
         "postgresql://u:hu%40sh@h:1,i:2/d?sslmode=verify-full"},
        {"ecto://u:hush@h/d?sslmode=require&ssl=true&pool_size=3",
         "postgresql://u:hush@h/d?sslmode=require"},
        {"ecto://u:h?ush@h/d?timeout=1&ssl=false&&pgbouncer=true&port=2",
         "postgresql://u:h?ush@h/d?port=2&sslmode=disable"},
        {"postgres://u:hush@h/d?pool_size=3", "postgresql://u:hush@h/d"},
        {"ecto://u:hush@h/d?socket_dir=/run/pg&schema=public",
         "postgresql://u:hush@h/d?host=/run/pg"},
        {"postgres://h/d?sslrootcert=system&ssl=true",
         "postgresql://h/d?sslrootcert=system&sslmode=verify-full"},
        {"postgres://u:hush@h/d?ssl=yes", NULL},
        {"host=h password=hu@sh", "host=h password=hu@sh"},
        {"postgres://u:a@hush@h/d", NULL},
        {"postgres://u:a/hush@h/d", NULL},
        {"postgres://u:hush", NULL},
        {"postgres://h:1,[::1]:2/d", "postgresql://h:1,[::1]:2/d"},
        {"postgres://u:%zzhush@h/d", NULL},
        {"postgres://u:hush@h/d?ssl_mode=verify-full", NULL},
        {"postgres://u:hush@h/d\npostgres://other", NULL},
        {"mysql://u:hush@h/d", NULL},
        {"hush", NULL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct buf error;
        struct buf url;
        int rv;

        assert_int_equal(setenv(PG_URL_VARIABLE, cases[i].given, 1), 0);
        buf_init(&error, 1024);
        rv = pg_url_read("", &url, &error);
        buf_put_u8(&error, 0);
        if (cases[i].url != NULL) {
            assert_ok(rv);
            assert_string_equal((const char *)url.data, cases[i].url);
        } else {
            assert_int_equal(rv, ERR_BADARG);
            assert_non_null(strstr((char *)error.data, PG_URL_VARIABLE));
            assert_null(strstr((char *)error.data, "hush"));
        }
        buf_wipe(&url);
        buf_close(&error);
    }
}

static void assert_refused(const char *given, const char *text)
{
    struct buf error;
    struct buf url;

    assert_int_equal(setenv(PG_URL_VARIABLE, given, 1), 0);
    buf_init(&error, 1024);
    assert_int_equal(pg_url_read("", &url, &error), ERR_BADARG);
    buf_put_u8(&error, 0);
    assert_non_null(strstr((char *)error.data, text));
    assert_null(strstr((char *)error.data, "hush"));
    buf_wipe(&url);
    buf_close(&error);
}

static void an_unknown_parameter_is_named(void **state)
{
    (void)state;
    assert_refused("postgres://u:hush@h/d?sslca=hush.pem", "`sslca`");
    assert_refused("ecto://u:a?hush=1@h/d?pool_size=3&port=1&Ssl-2=",
                   "`Ssl-2`");
    assert_refused("postgres://h/d?ssl=yes", "`ssl`");
    assert_refused("postgres://h/d?password=hush&sslca=f", "`sslca`");
    assert_refused("password = 'a\\' hush=1' user=a\\ hush=2 tls = 1", "`tls`");
    assert_refused("postgres://h/d?password=a&hush=1", "after the password");
    assert_refused("host=h password=a hush=1", "after the password");
    assert_refused("postgres://h/d?port=1&hush", "KEY=VALUE");
    assert_refused("mysql://u:hush@h/d?a=1", "the form is");
}

static void the_systems_roots_always_verify(void **state)
{
    const char *weak = "a weak sslmode may not be used";

    (void)state;
    assert_refused("postgres://h?sslrootcert=system&sslmode=require", weak);
    assert_refused("postgres://h?sslmode=verify-ca&sslrootcert=%73ystem", weak);
    assert_refused("ecto://h?ssl=false&sslrootcert=system", weak);
    assert_refused("sslrootcert=system sslmode=prefer", weak);
    assert_string_equal(pg_url_mode("sslrootcert=system"), "verify-full");
    assert_null(pg_url_mode("sslrootcert=ca.pem"));
    assert_int_equal(setenv("PGSSLROOTCERT", "system", 1), 0);
    assert_refused("postgres://h?sslmode=require", weak);
    assert_string_equal(pg_url_mode("postgresql://h"), "verify-full");
    assert_int_equal(unsetenv("PGSSLROOTCERT"), 0);
}

/* With any root certificates `require` would verify, too. */
static void only_full_verification_gets_the_systems_roots(void **state)
{
    struct buf error;

    (void)state;
    buf_init(&error, 1024);
    assert_ok(libpq_load(&error));
    buf_close(&error);
    assert_int_equal(setenv("HOME", "/nonexistent", 1), 0);
    assert_int_equal(setenv("SSL_CERT_FILE", "/dev/null", 1), 0);
    assert_string_equal(pg_url_roots("postgresql://h?sslmode=verify-full"),
                        "/dev/null");
    assert_string_equal(pg_url_roots("sslrootcert=system"), "/dev/null");
    assert_null(pg_url_roots("sslmode=verify-full sslrootcert=ca.pem"));
    assert_null(pg_url_roots("sslmode=verify-ca"));
    assert_null(pg_url_roots("sslmode=require"));
    assert_null(pg_url_roots("host=h"));
    assert_int_equal(setenv("PGSSLROOTCERT", "ca.pem", 1), 0);
    assert_null(pg_url_roots("sslmode=verify-full"));
}

/* It is stored, so a change would make each node of an upgrade a stranger. */
static void an_address_is_the_hosts_and_the_database(void **state)
{
    static const char *const same[] = {
        "postgresql://other:rotated@B:5432,a/d?sslmode=require",
        "host=a,b port=5432 dbname=d", "host=a,b user=d"};
    static const char *const others[] = {
        "postgresql://u:p@a,b/staging", "postgresql://u:p@a,b:5433/d",
        "postgresql://u:p@a,c/d", "postgresql://u:p@a/d", "service=d dbname=d"};
    struct buf error;
    uint64_t address;

    (void)state;
    buf_init(&error, 1024);
    assert_ok(libpq_load(&error));
    buf_close(&error);
    assert_int_equal(clearenv(), 0);
    address = pg_url_address("postgresql://u:p@a,b/d");
    assert_int_equal(address, 0x1d2142230);
    for (size_t i = 0; i < sizeof(same) / sizeof(same[0]); i++) {
        assert_int_equal(pg_url_address(same[i]), address);
    }
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        assert_int_not_equal(pg_url_address(others[i]), address);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(declarations_match_the_header),
        cmocka_unit_test(urls_are_cleaned_or_refused_without_quoting_them),
        cmocka_unit_test(an_unknown_parameter_is_named),
        cmocka_unit_test(the_systems_roots_always_verify),
        cmocka_unit_test(only_full_verification_gets_the_systems_roots),
        cmocka_unit_test(an_address_is_the_hosts_and_the_database),
    };

    return cmocka_run_group_tests_name("libpq", tests, NULL, NULL);
}
