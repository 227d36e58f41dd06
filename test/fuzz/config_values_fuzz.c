/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: json_read_value, config_values_add, config_values_add_file.
 *
 * The input is a JSON text, a value on the command line, and a file for
 * `quorate config set`. What is accepted is a valid term, and a refusal says
 * why. */
#include "base/ensure.h"
#include "base/err.h"
#include "cli/arguments/config_values.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "registry/config_items.h"

#include "json/json_read.h"
#include <stddef.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_MAX = 16 * 1024, TERM_MAX = 16 * INPUT_MAX };

static void check_term(const struct buf *term)
{
    struct etf_limits limits = etf_limits_default(term->size);
    size_t size = 0;

    ensure(etf_validate(buf_bytes(term), &limits, &size) == 0);
    ensure(size == term->size);
}

static void read_json(struct bytes text)
{
    struct json_reader reader = {.rest = cursor_of(text)};
    struct buf term;
    int rv;

    buf_init(&term, TERM_MAX);
    rv = json_read_value(&reader, &term);
    ensure(cursor_left(&reader.rest) <= text.size);
    if (rv == 0) {
        check_term(&term);
    } else {
        ensure(rv == ERR_MALFORMED && reader.why != NULL);
    }
    buf_close(&term);
}

static void check_key(struct bytes key)
{
    ensure(config_key_is_valid(key));
}

static void check_and_close(struct config_values *values, int rv)
{
    if (rv == 0) {
        ensure(values->count > 0);
        config_values_each_key(values, check_key);
        etf_put_nil(&values->pairs);
        check_term(&values->pairs);
    } else {
        ensure(rv == ERR_BADARG && values->error.size > 0);
    }
    config_values_close(values);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const names[] = {"file", ".ini", ".properties", ".toml"};
    struct bytes input = bytes_of(data, size);
    struct config_values values;

    if (size > INPUT_MAX) {
        return 0;
    }
    read_json(input);
    config_values_init(&values);
    check_and_close(&values,
                    config_values_add(&values, bytes_of_string("key"), input));
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        config_values_init(&values);
        check_and_close(&values,
                        config_values_add_file(&values, names[i], input));
    }
    return 0;
}
