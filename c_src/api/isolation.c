/* SPDX-License-Identifier: Apache-2.0
 * Checks the keys of an isolation policy (docs/guides/isolation.md). The worker
 * checks the values, and starts nothing if one is wrong. */
#include "registry/isolation.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/writer.h"

enum {
    ISOLATION_SINCE = 4, /* a cluster version */
    KEY_SIZE_MAX = 64,   /* bytes of a key that an error repeats */
    POLICY_SIZE_MAX = REGISTRY_OPTIONS_SIZE_MAX - 1024,
};

static bool is_known(struct bytes key)
{
    static const char *const keys[] = {"read",      "code",        "network",
                                       "functions", "memory",      "cpu",
                                       "priority",  "on_violation"};
    struct etf_reader name = etf_reader_of(key);

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (etf_take_atom(&name, keys[i])) {
            return true;
        }
    }
    return false;
}

int arguments_policy(struct bytes raw, struct api_request *request,
                     struct buf *reason)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs;

    if (raw.size > POLICY_SIZE_MAX || etf_read_map(&reader, &pairs) != 0) {
        return arguments_fail(reason, "isolation");
    }
    for (uint32_t i = 0; i < pairs; i++) {
        struct bytes key;
        struct bytes value;

        if (arguments_pair(&reader, &key, &value) != 0 ||
            key.size > KEY_SIZE_MAX) {
            return arguments_fail(reason, "isolation");
        }
        if (!is_known(key)) {
            etf_put_tuple(reason, 2);
            etf_put_atom(reason, "isolation");
            etf_put_tuple(reason, 2);
            etf_put_raw(reason, key);
            etf_put_string_binary(reason, "unknown key");
            return ERR_BADARG;
        }
    }
    if (request->spec.size >
        REGISTRY_SPEC_SIZE_MAX - ISOLATION_WRAPPER_SIZE_MAX) {
        return arguments_fail(reason, "spec");
    }
    if (request->since < ISOLATION_SINCE) {
        request->since = ISOLATION_SINCE;
    }
    return 0;
}
