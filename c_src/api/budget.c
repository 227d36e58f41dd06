/* SPDX-License-Identifier: Apache-2.0
 * Checks the option `budget` (docs/guides/budgets.md). The worker reads it from
 * the stored options; quorate_spec:check_budget/1 has the same rules. */
#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"

enum {
    BUDGET_SINCE = 4,        /* a cluster version */
    MEMORY_MIB_MAX = 999999, /* more is a number of bytes, by mistake */
    KEY_SIZE_MAX = 64,       /* bytes of a key that an error repeats */
};

static bool is_limit(struct bytes key, struct bytes value)
{
    uint64_t number;

    if (term_is(key, "memory")) {
        return arguments_number(value, 1, MEMORY_MIB_MAX, &number) == 0;
    }
    return (term_is(key, "processes") || term_is(key, "messages") ||
            term_is(key, "reductions")) &&
           arguments_number(value, 1, INT64_MAX, &number) == 0;
}

static bool is_action(struct bytes key, struct bytes value)
{
    struct etf_reader action = etf_reader_of(value);

    return term_is(key, "action") && (etf_take_atom(&action, "report") ||
                                      etf_take_atom(&action, "restart") ||
                                      etf_take_atom(&action, "stop"));
}

int arguments_budget(struct bytes raw, struct api_request *request,
                     struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    bool has_limit = false;
    uint32_t pairs;

    if (etf_read_map(&reader, &pairs) != 0) {
        return arguments_fail(reason, "budget");
    }
    for (uint32_t i = 0; i < pairs; i++) {
        struct bytes key;
        struct bytes value;

        if (arguments_pair(&reader, &key, &value) != 0 ||
            key.size > KEY_SIZE_MAX) {
            return arguments_fail(reason, "budget");
        }
        if (is_limit(key, value)) {
            has_limit = true;
        } else if (!is_action(key, value)) {
            TERM_PUT_TUPLE(reason, OF_ATOM("budget"), OF_RAW(key));
            return ERR_BADARG;
        }
    }
    if (request->since < BUDGET_SINCE) {
        request->since = BUDGET_SINCE;
    }
    return has_limit || pairs == 0 ? 0 : arguments_fail(reason, "budget");
}
