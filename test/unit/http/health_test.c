/* SPDX-License-Identifier: Apache-2.0
 * http/health: what is said of checks. */
#include "http/health.h"
#include "lib/test.h"

struct patient {
    const char *trouble; /* NULL: the disk is well */
};

static bool has_leader(const void *source, struct buf *why)
{
    (void)source;
    (void)why;
    return true;
}

static bool has_disk(const void *source, struct buf *why)
{
    const struct patient *patient = source;

    if (patient->trouble != NULL) {
        buf_printf(why, "%s", patient->trouble);
    }
    return patient->trouble == NULL;
}

static const struct health_check checks[] = {
    {"leader", has_leader},
    {"disk", has_disk},
    {0},
};

static void assert_health(const char *trouble, const char *query,
                          unsigned status, const char *expected)
{
    const struct patient patient = {.trouble = trouble};
    struct http_request request;
    struct http_answer answer = {0};
    struct buf text;

    buf_init(&text, 4096);
    buf_init(&answer.body, 4096);
    buf_printf(&text, "GET /readyz%s HTTP/1.1\r\n\r\n", query);
    http_request_init(&request);
    assert_int_equal(http_request_read(&request, buf_bytes(&text)), text.size);
    health_answer(checks, &patient, &request, &answer);
    assert_int_equal(answer.status, status);
    assert_bytes(buf_bytes(&answer.body), expected, strlen(expected));
    buf_close(&answer.body);
    buf_close(&text);
}

static void what_is_well_is_told_if_asked_for(void **state)
{
    (void)state;
    assert_health(NULL, "", 200, "ok\n");
    assert_health(NULL, "?verbose", 200, "[+] leader\n[+] disk\nok\n");
}

static void what_is_not_is_always_told(void **state)
{
    (void)state;
    assert_health("full", "", 503, "[-] disk: full\nnot ok\n");
    assert_health("", "", 503, "[-] disk: \nnot ok\n");
    assert_health("full", "?verbose", 503,
                  "[+] leader\n[-] disk: full\nnot ok\n");
}

static void checks_can_be_left_out(void **state)
{
    (void)state;
    assert_health("full", "?exclude=disk", 200, "ok\n");
    assert_health("full", "?exclude=leader,disk&verbose", 200, "ok\n");
    assert_health("full", "?exclude=leader&exclude=disk&verbose", 200, "ok\n");
    assert_health("full", "?exclude=leader%2Cdisk&verbose", 200, "ok\n");
    assert_health("full", "?exclude=leader%2c+disk&verbose", 200, "ok\n");
    assert_health("full", "?exclude=disk%&exclude=disk%2&other=disk", 503,
                  "[-] disk: full\nnot ok\n");
    assert_health("full", "?exclude=dis,disks,,", 503,
                  "[-] disk: full\nnot ok\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_well_is_told_if_asked_for),
        cmocka_unit_test(what_is_not_is_always_told),
        cmocka_unit_test(checks_can_be_left_out),
    };

    return cmocka_run_group_tests_name("http_health", tests, NULL, NULL);
}
