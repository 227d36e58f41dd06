/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/state_value.h"

#include "etf/build.h"
#include "etf/match.h"
#include "etf/reader.h"

struct bytes state_unwrap_server(struct bytes *state)
{
    struct bytes value = {0};
    uint64_t format;

    if (TERM_MATCH_TUPLE(*state, IS_ATOM("quorate_server"),
                         AS_U64_IN(&format, 1, 1), AS_RAW(&value)) != 0) {
        return bytes_of(NULL, 0);
    }
    *state =
        term_has(value, "vsn") ? term_get(value, "state") : bytes_of(NULL, 0);
    return state->size > 0 ? term_get(value, "vsn") : bytes_of(NULL, 0);
}

struct bytes state_unwrap_isolated(struct bytes state)
{
    const struct etf_limits limits = etf_limits_default(state.size);
    struct bytes bytes = term_binary(term_untag(state, "$quorate_isolated"));
    size_t size = 0;

    if (bytes.size < 2 || bytes.data[0] != ETF_VERSION) {
        return state;
    }
    bytes = bytes_of(bytes.data + 1, bytes.size - 1);
    return etf_validate(bytes, &limits, &size) == 0 && size == bytes.size
               ? bytes
               : state;
}
