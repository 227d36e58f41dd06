/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/state_value.h"

#include "cli/fields.h"
#include "etf/reader.h"
#include "etf/writer.h"

struct bytes state_unwrap_server(struct bytes *state)
{
    struct etf_reader reader = etf_reader_of(*state);
    struct bytes vsn = bytes_of(NULL, 0);
    struct bytes value;
    uint64_t format;

    if (etf_read_tuple_of(&reader, 3) != 0 ||
        !etf_take_atom(&reader, "quorate_server") ||
        etf_read_u64(&reader, &format) != 0 || format != 1 ||
        etf_read_raw(&reader, &value) != 0) {
        return vsn;
    }
    if (fields_find(value, "state", state) != 0 ||
        fields_find(value, "vsn", &vsn) != 0) {
        *state = bytes_of(NULL, 0);
    }
    return vsn;
}

struct bytes state_unwrap_isolated(struct bytes state)
{
    const struct etf_limits limits = etf_limits_default(state.size);
    struct etf_reader reader = etf_reader_of(state);
    struct bytes bytes;
    size_t size = 0;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "$quorate_isolated") ||
        etf_read_binary(&reader, &bytes) != 0 || bytes.size < 2 ||
        bytes.data[0] != ETF_VERSION) {
        return state;
    }
    bytes = bytes_of(bytes.data + 1, bytes.size - 1);
    return etf_validate(bytes, &limits, &size) == 0 && size == bytes.size
               ? bytes
               : state;
}
