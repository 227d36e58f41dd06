/* SPDX-License-Identifier: Apache-2.0
 * Checks an isolation policy (docs/guides/isolation.md). The worker checks what
 * depends on its host. */
#include "registry/isolation.h"

#include "api/arguments.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "registry/policy.h"

enum {
    KEY_SIZE_MAX = 64, /* bytes of a key that an error repeats */
    POLICY_SIZE_MAX = REGISTRY_OPTIONS_SIZE_MAX - 1024,
};

static int fail(const struct policy_error *error, struct buf *reason)
{
    if (error->key.size == 0 || error->key.size > KEY_SIZE_MAX) {
        return arguments_fail(reason, "isolation");
    }
    TERM_PUT_TUPLE(reason, OF_ATOM("isolation"),
                   OF_TUPLE(OF_RAW(error->key), OF_STRING(error->why)));
    return ERR_BADARG;
}

int arguments_policy(struct bytes raw, struct api_request *request,
                     struct buf *reason)
{
    struct policy_error error;
    struct buf normal;
    int rv;

    if (raw.size > POLICY_SIZE_MAX || !term_has_type(raw, ETF_MAP)) {
        return arguments_fail(reason, "isolation");
    }
    rv = policy_normalize(raw, &normal, &error);
    buf_close(&normal);
    if (rv != 0) {
        return rv == ERR_BADARG ? fail(&error, reason) : rv;
    }
    if (request->spec.size >
        REGISTRY_SPEC_SIZE_MAX - ISOLATION_WRAPPER_SIZE_MAX) {
        return arguments_fail(reason, "spec");
    }
    return 0;
}
