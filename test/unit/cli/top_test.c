/* SPDX-License-Identifier: Apache-2.0
 * cli/top: the page fits the terminal, and ids stay text. */
#include "base/mem.h"
#include "cli/commands/top.h"
#include "etf/build.h"
#include "lib/test.h"
#include "settings/text.h"

#include <string.h>

enum { TERM_SIZE_MAX = 1024 * 1024, POINTS = 900 };

static void put_status(struct buf *term)
{
    etf_put_map(term, 3);
    etf_put_atom(term, "quorum");
    etf_put_bool(term, false);
    etf_put_atom(term, "members");
    etf_put_u64(term, 3);
    etf_put_atom(term, "members_up");
    etf_put_u64(term, 1);
}

static void put_members(struct buf *term)
{
    etf_put_list(term, 1);
    etf_put_map(term, 2);
    etf_put_atom(term, "name");
    etf_put_atom(term, "lost@host");
    etf_put_atom(term, "up");
    etf_put_bool(term, false);
    etf_put_nil(term);
}

static void put_heaviest(struct buf *term)
{
    etf_put_map(term, 2);
    etf_put_atom(term, "memory");
    etf_put_list(term, 20);
    for (int i = 0; i < 20; i++) {
        etf_put_map(term, 3);
        etf_put_atom(term, "id");
        etf_put_string_binary(term, "\x1b[2J\nuser\xff");
        etf_put_atom(term, "worker");
        etf_put_atom(term, "a-worker-with-a-name-that-is-long@10.0.0.1");
        etf_put_atom(term, "value");
        etf_put_u64(term, 3 * 1024 * 1024);
    }
    etf_put_nil(term);
    etf_put_atom(term, "missing");
    etf_put_nil(term);
}

/* The last module has the fewest calls, but they keep raising. */
static void put_servers(struct buf *term)
{
    for (int i = 0; i < 30; i++) {
        struct term_map row = term_map_begin(term_cons(term));

        pair_string(&row, "module", i == 29 ? "Raising" : "\x1b[2JBusy");
        pair_double(&row, "calls_per_second", 30 - i);
        pair_bool(&row, "keeps_raising", i == 29);
    }
    etf_put_nil(term);
}

/* No calls at first, later 100 a second, and 300 in the last one. */
static void put_history(struct buf *term)
{
    etf_put_map(term, 2);
    etf_put_atom(term, "names");
    etf_put_list(term, 1);
    etf_put_string_binary(term, "quorate_calls_total");
    etf_put_nil(term);
    etf_put_atom(term, "points");
    etf_put_list(term, POINTS);
    for (uint64_t i = 0; i < POINTS; i++) {
        etf_put_tuple(term, 2);
        etf_put_u64(term, i * 1000);
        etf_put_list(term, 1);
        etf_put_u64(term, i >= POINTS / 2 ? 5000
                                          : 5000 + (POINTS / 2 - i) * 100 +
                                                (i == 0 ? 200 : 0));
        etf_put_nil(term);
    }
    etf_put_nil(term);
}

static void with_page(void (*check)(struct top_page *page, struct buf *text))
{
    void (*const puts[])(struct buf *) = {put_status, put_members, put_heaviest,
                                          put_history, put_servers};
    struct top_page page = {.target = "m@host", .width = 79, .height = 24};
    struct buf terms[TOP_ANSWERS];
    struct buf text;

    buf_init(&text, TERM_SIZE_MAX);
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_init(&terms[i], TERM_SIZE_MAX);
        puts[i](&terms[i]);
        assert_ok(buf_error(&terms[i]));
        page.answers[i] = buf_bytes(&terms[i]);
    }
    check(&page, &text);
    buf_close(&text);
    for (int i = 0; i < TOP_ANSWERS; i++) {
        buf_close(&terms[i]);
    }
}

static void assert_fits(const struct top_page *page, const struct buf *text)
{
    struct bytes left = buf_bytes(text);
    size_t lines = 0;
    size_t width = 0;

    assert_ok(buf_error(text));
    while (left.size > 0) {
        uint32_t character;
        size_t size = text_first_character(left, &character);

        width = character == '\n' ? 0 : width + 1;
        lines += character == '\n';
        assert_true(character == '\n' || text_is_printable(character));
        assert_true(width <= page->width);
        left = bytes_of(left.data + size, left.size - size);
    }
    assert_true(page->height == 0 || lines <= page->height);
}

static void assert_has(struct buf *text, const char *part)
{
    assert_non_null(memmem(text->data, text->size, part, strlen(part)));
}

static void check_sizes(struct top_page *page, struct buf *text)
{
    static const size_t sizes[][2] = {{79, 24}, {79, 60}, {39, 5},
                                      {10, 2},  {1, 1},   {250, 0}};

    top_put_page(page, text);
    assert_has(text, "quorum NO");
    assert_has(text, "members 1/3 without lost@host   workers -");
    assert_has(text, "calls/s                      300  ____");
    assert_has(text, "####\n");
    assert_has(text, "3.0 MiB");
    assert_has(text, "[m memory]");
    assert_has(text, "q ends");
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        page->width = sizes[i][0];
        page->height = sizes[i][1];
        page->is_unicode = i % 2 == 0;
        buf_clear(text);
        top_put_page(page, text);
        assert_fits(page, text);
    }
}

static void a_page_is_no_larger_than_the_terminal(void **state)
{
    (void)state;
    with_page(check_sizes);
}

/* A member of an older release answers so. */
static void check_unknown(struct top_page *page, struct buf *text)
{
    struct buf error;

    buf_init(&error, 64);
    etf_put_tuple(&error, 2);
    etf_put_atom(&error, "error");
    etf_put_atom(&error, "undef");
    page->answers[TOP_HEAVIEST] = buf_bytes(&error);
    page->answers[TOP_HISTORY] = buf_bytes(&error);
    page->answers[TOP_SERVERS] = buf_bytes(&error);
    top_put_page(page, text);
    assert_fits(page, text);
    assert_has(text, "calls/s                        -");
    buf_clear(text);
    assert_ok(top_put_json(page, text));
    assert_has(text, "{\"schema\":\"quorate.top/1\",\"status\":{");
    assert_has(text, ",\"heaviest\":null,\"history\":null,\"servers\":null}\n");
    buf_close(&error);
}

static void what_a_member_does_not_know_is_a_dash(void **state)
{
    (void)state;
    with_page(check_unknown);
}

static void check_servers(struct top_page *page, struct buf *text)
{
    page->width = 100;
    top_put_servers(page, 4, text);
    assert_has(text, "WORK\nRaising ");
    assert_has(text, "\n?[2JBusy ");
    assert_has(text, " 30.0 ");
    assert_has(text, "\n28 more modules\n");
}

static void failing_modules_come_first(void **state)
{
    (void)state;
    with_page(check_servers);
}

static void check_cpu(struct top_page *page, struct buf *text)
{
    struct buf term;
    struct term_map row;

    buf_init(&term, TERM_SIZE_MAX);
    etf_put_map(&term, 1);
    etf_put_atom(&term, "reductions");
    row = term_map_begin(term_cons(&term));
    pair_string(&row, "id", "spinning");
    pair_u64(&row, "value", 1000000);
    etf_put_nil(&term);
    page->answers[TOP_HEAVIEST] = buf_bytes(&term);
    page->order = HEAVIEST_CPU;
    page->height = 0;
    top_put_page(page, text);
    assert_has(text, "\nspinning ");
    buf_close(&term);
}

static void sorting_by_cpu_shows_sandboxes_without_isolation(void **state)
{
    (void)state;
    with_page(check_cpu);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_page_is_no_larger_than_the_terminal),
        cmocka_unit_test(what_a_member_does_not_know_is_a_dash),
        cmocka_unit_test(failing_modules_come_first),
        cmocka_unit_test(sorting_by_cpu_shows_sandboxes_without_isolation),
    };

    return cmocka_run_group_tests_name("cli_top", tests, NULL, NULL);
}
