/* SPDX-License-Identifier: Apache-2.0
 * A list in several answers. */
#include "api/request.h"
#include "cli/client/pages.h"
#include "etf/writer.h"
#include "lib/test.h"

#include <stdio.h>

enum { TERM_SIZE_MAX = 4 * 1024 * 1024 };

static void put_page(struct buf *answer, uint32_t first, uint32_t count)
{
    char id[16];

    buf_clear(answer);
    if (count > 0) {
        etf_put_list(answer, count);
    }
    for (uint32_t i = first; i < first + count; i++) {
        (void)snprintf(id, sizeof(id), "s%06u", (unsigned)i);
        etf_put_map(answer, 2);
        etf_put_atom(answer, "status");
        etf_put_atom(answer, "running");
        etf_put_atom(answer, "id");
        etf_put_string_binary(answer, id);
    }
    etf_put_nil(answer);
}

/* What the next question asks to come after; "" if it is the first one. */
static void assert_after(const struct pages *pages, const char *expected)
{
    struct buf call;
    struct buf awaited;

    buf_init(&call, TERM_SIZE_MAX);
    buf_init(&awaited, TERM_SIZE_MAX);
    pages_put_options(pages, &call);
    etf_put_map(&awaited, expected[0] == '\0' ? 1 : 2);
    etf_put_atom(&awaited, "limit");
    etf_put_u64(&awaited, API_LIMIT_MAX);
    if (expected[0] != '\0') {
        etf_put_atom(&awaited, "after");
        etf_put_string_binary(&awaited, expected);
    }
    assert_bytes(buf_bytes(&call), awaited.data, awaited.size);
    buf_close(&call);
    buf_close(&awaited);
}

static void full_page_is_followed_by_a_question(void **state)
{
    struct pages pages;
    struct buf answer;
    bool has_more;

    (void)state;
    buf_init(&answer, TERM_SIZE_MAX);
    pages_init(&pages);
    assert_after(&pages, "");
    put_page(&answer, 0, API_LIMIT_MAX);
    assert_ok(pages_take(&pages, buf_bytes(&answer), &has_more));
    assert_true(has_more);
    assert_after(&pages, "s009999");
    put_page(&answer, API_LIMIT_MAX, 3);
    assert_ok(pages_take(&pages, buf_bytes(&answer), &has_more));
    assert_false(has_more);
    assert_after(&pages, "s010002");
    pages_close(&pages);
    buf_close(&answer);
}

static void empty_page_is_the_end(void **state)
{
    struct pages pages;
    struct buf answer;
    bool has_more = true;

    (void)state;
    buf_init(&answer, TERM_SIZE_MAX);
    pages_init(&pages);
    put_page(&answer, 0, 0);
    assert_ok(pages_take(&pages, buf_bytes(&answer), &has_more));
    assert_false(has_more);
    pages_close(&pages);
    buf_close(&answer);
}

static void what_is_no_list_of_sandboxes_is_refused(void **state)
{
    struct pages pages;
    struct buf answer;
    bool has_more;

    (void)state;
    buf_init(&answer, TERM_SIZE_MAX);
    pages_init(&pages);
    etf_put_atom(&answer, "ok");
    assert_err(pages_take(&pages, buf_bytes(&answer), &has_more),
               ERR_MALFORMED);
    buf_clear(&answer);
    etf_put_list(&answer, 1);
    etf_put_map(&answer, 0);
    etf_put_nil(&answer);
    assert_err(pages_take(&pages, buf_bytes(&answer), &has_more),
               ERR_MALFORMED);
    pages_close(&pages);
    buf_close(&answer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(full_page_is_followed_by_a_question),
        cmocka_unit_test(empty_page_is_the_end),
        cmocka_unit_test(what_is_no_list_of_sandboxes_is_refused),
    };

    return cmocka_run_group_tests_name("cli_pages", tests, NULL, NULL);
}
