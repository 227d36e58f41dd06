/* SPDX-License-Identifier: Apache-2.0
 * io/tls: the three files count as a set, and what works stays until another
 * set does. */
#include "base/err.h"
#include "io/tls_internal.h"
#include "unit/io/tls_fixture.h"

#include <openssl/rsa.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

struct fixture {
    struct certificates certificates;
    struct tls_config config; /* of a@127.0.0.1 */
    char paths[3][PATH_MAX];  /* in it */
    struct tls *tls;          /* of these files */
    struct buf error;
};

static const char *keep(char room[PATH_MAX], const char *path)
{
    (void)snprintf(room, PATH_MAX, "%s", path);
    return room;
}

static int set_up(void **state)
{
    struct fixture *fixture = (struct fixture *)calloc(1, sizeof(*fixture));

    certificates_init(&fixture->certificates);
    fixture->config =
        certificates_config(&fixture->certificates, "ours", "a@127.0.0.1");
    /* The paths are to live as long as the test. */
    fixture->config.cert_file =
        keep(fixture->paths[0], fixture->config.cert_file);
    fixture->config.key_file =
        keep(fixture->paths[1], fixture->config.key_file);
    fixture->config.ca_file = keep(fixture->paths[2], fixture->config.ca_file);
    fixture->tls = certificates_tls(&fixture->config);
    buf_init(&fixture->error, TLS_ERROR_SIZE);
    *state = fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *fixture = (struct fixture *)*state;

    tls_free(fixture->tls);
    buf_close(&fixture->error);
    certificates_close(&fixture->certificates);
    free(fixture);
    return 0;
}

static void write_key(const struct fixture *fixture, EVP_PKEY *key,
                      const EVP_CIPHER *cipher)
{
    FILE *file = fopen(fixture->config.key_file, "we");

    assert_non_null(key);
    assert_non_null(file);
    assert_int_equal(PEM_write_PrivateKey(file, key, cipher,
                                          (const unsigned char *)"secret", 6,
                                          NULL, NULL),
                     1);
    assert_int_equal(fclose(file), 0);
    EVP_PKEY_free(key);
}

/* At a start and at a reload, which leaves all as it was. */
static void assert_refused(struct fixture *fixture, const char *why)
{
    const SSL_CTX *before = fixture->tls->context;
    struct tls *other = NULL;

    assert_err(tls_new(&fixture->config, &other, &fixture->error), ERR_BADARG);
    buf_put_u8(&fixture->error, 0);
    assert_non_null(strstr((const char *)fixture->error.data, why));
    assert_err(tls_reload(fixture->tls, &fixture->error), ERR_BADARG);
    assert_ptr_equal(fixture->tls->context, before);
    assert_true(bytes_is(tls_own_name(fixture->tls), "a@127.0.0.1"));
}

static void a_key_of_another_type_is_refused(void **state)
{
    struct fixture *fixture = (struct fixture *)*state;

    write_key(fixture, EVP_RSA_gen(2048), NULL);
    assert_refused(fixture, "fits the certificate");
}

static void a_key_of_another_certificate_is_refused(void **state)
{
    struct fixture *fixture = (struct fixture *)*state;

    write_key(fixture, EVP_EC_gen("P-256"), NULL);
    assert_refused(fixture, "fits the certificate");
}

/* Nobody is asked for its pass phrase, terminal or not. */
static void an_encrypted_key_is_refused(void **state)
{
    struct fixture *fixture = (struct fixture *)*state;

    write_key(fixture, EVP_EC_gen("P-256"), EVP_aes_128_cbc());
    assert_refused(fixture, "is encrypted");
}

static void the_end_of_its_certificate_is_known(void **state)
{
    struct fixture *fixture = *state;
    uint64_t now_s = (uint64_t)time(NULL);
    uint64_t until_s;

    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", -10, 100000,
                            NULL);
    assert_ok(tls_reload(fixture->tls, &fixture->error));
    until_s = tls_valid_until_s(fixture->tls);
    assert_true(until_s >= now_s + 100000);
    assert_true(until_s <= now_s + 100060);
}

static void a_certificate_that_is_over_changes_nothing(void **state)
{
    struct fixture *fixture = (struct fixture *)*state;
    const SSL_CTX *before = fixture->tls->context;

    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", -100, -10,
                            NULL);
    assert_err(tls_reload(fixture->tls, &fixture->error), ERR_BADARG);
    assert_ptr_equal(fixture->tls->context, before);
    buf_put_u8(&fixture->error, 0);
    assert_non_null(strstr((const char *)fixture->error.data, "has expired"));
    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", 1000, 2000,
                            NULL);
    assert_err(tls_reload(fixture->tls, &fixture->error), ERR_BADARG);
    assert_ptr_equal(fixture->tls->context, before);
    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", -10, 1000,
                            NULL);
    assert_ok(tls_reload(fixture->tls, &fixture->error));
}

static void a_member_is_verified_as_by_its_peers(void **state)
{
    static const struct {
        const char *authority;
        const char *node;
        const char *why;
    } rows[] = {{"theirs", "a@127.0.0.1", "fails verification"},
                {"ours", "b@127.0.0.1", "is not for a@127.0.0.1"}};
    struct fixture *fixture = (struct fixture *)*state;

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct certificates *all = &fixture->certificates;

        fixture->config =
            certificates_config(all, rows[i].authority, rows[i].node);
        fixture->config.ca_file = certificates_path(all, "ours", "", "ca.pem");
        fixture->config.member = "a@127.0.0.1";
        fixture->tls->config = fixture->config;
        buf_clear(&fixture->error);
        assert_refused(fixture, rows[i].why);
    }
}

static void a_renewal_must_still_allow_connecting(void **state)
{
    struct fixture *fixture = *state;

    fixture->tls->config.member = "a@127.0.0.1";
    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", -3600, 3600,
                            "serverAuth");
    assert_err(tls_reload(fixture->tls, &fixture->error), ERR_BADARG);
    buf_put_u8(&fixture->error, 0);
    assert_non_null(strstr((const char *)fixture->error.data, "clientAuth"));
}

/* The authority is valid for 20 days. */
static void the_earliest_expiry_of_the_chain_counts(void **state)
{
    struct fixture *fixture = *state;

    certificates_sign_again(&fixture->certificates, "a@127.0.0.1", -10,
                            100L * 86400, NULL);
    assert_ok(tls_reload(fixture->tls, &fixture->error));
    assert_in_range(tls_valid_until_s(fixture->tls) - (uint64_t)time(NULL),
                    19 * 86400, 20 * 86400);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(a_key_of_another_type_is_refused),
        TEST(a_key_of_another_certificate_is_refused),
        TEST(an_encrypted_key_is_refused),
        TEST(the_end_of_its_certificate_is_known),
        TEST(a_certificate_that_is_over_changes_nothing),
        TEST(a_member_is_verified_as_by_its_peers),
        TEST(a_renewal_must_still_allow_connecting),
        TEST(the_earliest_expiry_of_the_chain_counts),
    };
#undef TEST

    return cmocka_run_group_tests_name("io/tls", tests, NULL, NULL);
}
