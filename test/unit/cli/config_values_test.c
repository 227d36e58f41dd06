/* SPDX-License-Identifier: Apache-2.0
 * The values of `quorate config set`, as people type and save them. */
#include "base/mem.h"
#include "cli/arguments/config_values.h"
#include "etf/writer.h"
#include "lib/test.h"

#include "json/json.h"

#define BOTH "[[\"a\",1],[\"b\",\"x y\"]]"

/* Compares the pairs as JSON, or finds `expected` in the error. */
static void assert_outcome(struct config_values *values, int rv,
                           const char *expected)
{
    struct buf text;

    buf_init(&text, 4096);
    if (rv == 0) {
        etf_put_nil(&values->pairs);
        assert_ok(json_put_term(&text, buf_bytes(&values->pairs)));
    } else {
        buf_put_bytes(&text, buf_bytes(&values->error));
    }
    buf_put_u8(&text, 0);
    if (rv == 0 || strstr((const char *)text.data, expected) == NULL) {
        assert_string_equal((const char *)text.data, expected);
    }
    buf_close(&text);
    config_values_close(values);
}

static void assert_file(struct bytes content, const char *expected)
{
    struct config_values values;

    config_values_init(&values);
    assert_outcome(&values, config_values_add_file(&values, "f", content),
                   expected);
}

static void typed_values(void **state)
{
    static const char *const rows[][2] = {
        {"50", "[[\"k\",50]]"},
        {" -5\r", "[[\"k\",-5]]"},
        {"2.5", "[[\"k\",2.5]]"},
        {"007", "[[\"k\",\"007\"]]"},
        {"1.2.3", "[[\"k\",\"1.2.3\"]]"},
        {"\"50\"", "[[\"k\",\"50\"]]"},
        {"'C:\\new'", "[[\"k\",\"C:\\\\new\"]]"},
        {"TRUE", "[[\"k\",true]]"},
        {"null", "[[\"k\",null]]"},
        {"", "[[\"k\",\"\"]]"},
        {"a # b", "[[\"k\",\"a # b\"]]"},
        {"[1, [], {\"x\": {}},]", "[[\"k\",[1,[],{\"x\":{}}]]]"},
        {"\"\\u00e4\\ud83d\\ude00\"", "[[\"k\",\"\xc3\xa4\xf0\x9f\x98\x80\"]]"},
        {"18446744073709551616", "too large; put it in double quotes"},
        {"1e999", "too large"},
        {"[a, b]", "a text needs double quotes"},
        {"[1 2]", "a comma is missing"},
        {"[,]", "a value is missing"},
        {"{\"x\":1,\"x\":2}", "has a key twice"},
        {"\"\\ud83d\"", "an invalid escape"},
        {"\"a\" b", "something follows the value"},
        {"'a", "the closing quote is missing"},
        {"\xe2\x80\x9cx\xe2\x80\x9d", "typographic quotes"},
        {"\xe4", "not UTF-8"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct config_values values;

        config_values_init(&values);
        assert_outcome(&values,
                       config_values_add(&values, bytes_of_string("k"),
                                         bytes_of_string(rows[i][0])),
                       rows[i][1]);
    }
}

static void saved_files(void **state)
{
    static const char *const rows[][2] = {
        {"a = 1\nb = x y\n", BOTH},
        {"\xef\xbb\xbf"
         "a=1 \r\n\r\n\tb\t=\tx y",
         BOTH},
        {"; one\r! two\r# three\ra=1 # four\rb='x y' # five\r", BOTH},
        {"export a=1\nexport b=\"x y\"\n", BOTH},
        {"\"a\"\xc2\xa0=\xc2\xa0"
         "1\nb=x y",
         BOTH},
        {"// note\r\n{\r\n \"a\": 1, /* c */\r\n \"b\": \"x y\",\r\n}\r\n",
         BOTH},
        {"[s] # c\na=#f00", "[[\"s.a\",\"#f00\"]]"},
        {"a=1\r\n\r\na=2", "f:3: 'a': this key is set twice"},
        {"a:\n  b: 1\n", "f:1: 'a:': there is no '='"},
        {"a = #f00", "f:1: 'a': is this a value or a comment"},
        {"a = b \\\n c", "can't be continued"},
        {"my key = 1", "without blanks"},
        {"a=1\nb=gr\xfcn", "f:2: this is not UTF-8"},
        {"{\"a\": 1\n\"b\": 2}", "f:2: a comma is missing"},
        {"{\"a\": 1, \"a\": 2}", "f: 'a': this key is set twice"},
        {"{\"a\": 1}{\"b\": 2}", "something follows the JSON object"},
        {"[1, 2]", "a section is one name"},
        {"# nothing\n", "f has no values"},
        {"", "f has no values"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_file(bytes_of_string(rows[i][0]), rows[i][1]);
    }
    assert_file(bytes_of("\xff\xfe"
                         "a\0=\0"
                         "1\0",
                         8),
                "[[\"a\",1]]");
}

static void each_format_has_its_own_rules(void **state)
{
    static const char *const rows[][3] = {
        {"a.ini", "[s] ; c\nv = false ; until Monday", "[[\"s.v\",false]]"},
        {"A.INI", "v = \"a ; b\" ; c", "[[\"v\",\"a ; b\"]]"},
        {"a.ini", "v=80;443", "[[\"v\",\"80;443\"]]"},
        {"a.ini", "v=false;c", "with a comment?"},
        {"a.ini", "v = ; c", "a value or a comment"},
        {"a.ini", "v=1234e56", "a number or a text"},
        {"a.ini", "v=1_000", "[[\"v\",\"1_000\"]]"},
        {".env.prod", "v=a ; b", "[[\"v\",\"a ; b\"]]"},
        {"a.ini/f", "v=a ; b", "depends on the format"},
        {"f", "v=1_000", "depends on the format"},
        {"f", "v=a\\:b", "depends on the format"},
        {"f", "v=\\u00E9", "depends on the format"},
        {"f", "v=C:\\users", "[[\"v\",\"C:\\\\users\"]]"},
        {"a.properties", "v=https\\://a\\:1", "[[\"v\",\"https://a:1\"]]"},
        {"a.properties", "a\\:b : Caf\\u00E9 \\#1\\ ",
         "[[\"a:b\",\"Café #1 \"]]"},
        {"a.properties", "v=a,\\\r\n  b\\\\\nw:5\nx=",
         "[[\"v\",\"a,b\\\\\"],[\"w\",5],[\"x\",\"\"]]"},
        {"a.properties", "v=Issue #5", "no comment after"},
        {"a.properties", "v=C:\\Users", "invalid escape"},
        {"a.toml", "v = [1_000, +1, # c\r\n 0xf_f, 0o17, 0b11,\n]",
         "[[\"v\",[1000,1,255,15,3]]]"},
        {"a.toml", "[a . \"b\"] # c\n'c'.d = {x = '\\#', 1 = [true]}",
         "[[\"a.b.c.d\",{\"x\":\"\\\\#\",\"1\":[true]}]]"},
        {"a.toml", "v\xc2\xa0=\xc2\xa0+25e-1", "[[\"v\",2.5]]"},
        {"a.toml", "v = 1979-05-27 07:32:00Z",
         "[[\"v\",\"1979-05-27 07:32:00Z\"]]"},
        {"a.toml", "a=[\n]\nv = inf", "a.toml:3: 'v': this is not a finite"},
        {"a.toml", "v = 1__0", "not a finite"},
        {"a.toml", "v = 1 ; c", "something follows"},
        {"a.toml", "v = [1 2]", "a comma is missing"},
        {"a.toml", "v = \"\"\"a\"\"\"", "multi-line"},
        {"a.toml", "[[v]]", "arrays of tables"},
        {"a.toml", "v = {a.b = 1}", "dotted keys"},
        {"a.toml", "v =\nw=1", "value is missing"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct config_values values;

        config_values_init(&values);
        assert_outcome(&values,
                       config_values_add_file(&values, rows[i][0],
                                              bytes_of_string(rows[i][1])),
                       rows[i][2]);
    }
}

static void a_truncated_object_is_an_error(void **state)
{
    static const char whole[] =
        "{\"a\": [-1.5e3, true, null, {\"b\": \"\\u00e4\\n\"}] /* c */}";
    char deep[80] = "a=";

    (void)state;
    for (size_t size = 1; size < strlen(whole); size++) {
        uint8_t *copy = mem_copy(whole, size);

        assert_file(bytes_of(copy, size), "f:1: ");
        mem_free(copy);
    }
    memset(deep + 2, '[', sizeof(deep) - 2);
    assert_file(bytes_of(deep, sizeof(deep)), "nested too deeply");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(typed_values),
        cmocka_unit_test(saved_files),
        cmocka_unit_test(each_format_has_its_own_rules),
        cmocka_unit_test(a_truncated_object_is_an_error),
    };

    return cmocka_run_group_tests_name("config_values", tests, NULL, NULL);
}
