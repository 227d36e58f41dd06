/* SPDX-License-Identifier: Apache-2.0
 * Checks the option `budget` (docs/guides/budgets.md). The worker reads it from
 * the stored options; quorate_spec:check_budget/1 has the same rules. */
#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"

enum {
    MEMORY_MIB_MAX = 999999, /* more is a number of bytes, by mistake */
    KEY_SIZE_MAX = 64,       /* bytes of a key that an error repeats */
};

int arguments_budget(struct bytes raw, struct api_request *request,
                     struct buf *reason)
{
    struct bytes key = bytes_of(NULL, 0);
    uint64_t limit = 0;
    const struct term_key keys[] = {
        {"memory", AS_U64_IN(&limit, 1, MEMORY_MIB_MAX)},
        {"processes", AS_U64_IN(&limit, 1, INT64_MAX)},
        {"messages", AS_U64_IN(&limit, 1, INT64_MAX)},
        {"reductions", AS_U64_IN(&limit, 1, INT64_MAX)},
        {"action", AS_WORD(NULL, "report", "restart", "stop")},
    };
    int rv = TERM_MATCH(raw, AS_CLOSED_MAP(keys, &key));

    (void)request;

    if (key.size > 0 && key.size <= KEY_SIZE_MAX) {
        TERM_PUT_TUPLE(reason, OF_ATOM("budget"), OF_RAW(key));
        return ERR_BADARG;
    }
    /* cppcheck-suppress knownConditionTrueFalse ; a pattern writes it */
    return rv == 0 && (limit > 0 || term_count(raw) == 0)
               ? 0
               : arguments_fail(reason, "budget");
}
