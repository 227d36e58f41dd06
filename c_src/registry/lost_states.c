/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/lost_states.h"

#include "etf/term.h"
#include "registry/isolation.h"

struct bytes lost_state_reason(void)
{
    static const char atom[] = "w\012state_lost";

    return bytes_of(atom, sizeof(atom) - 1);
}

bool lost_state_is_recorded(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_FAILED &&
           term_is(sandbox->reason, "state_lost");
}

struct bytes lost_state_placeholder_spec(void)
{
    return bytes_of_string("w\013damaged_row");
}

bool lost_state_is_placeholder(const struct sandbox *sandbox)
{
    struct bytes spec;

    if (sandbox == NULL || sandbox->status != SANDBOX_FAILED) {
        return false;
    }
    /* An enforced policy wraps any specification. */
    if (!isolation_unwrap(sandbox->spec, &spec)) {
        spec = sandbox->spec;
    }
    return bytes_equal(spec, lost_state_placeholder_spec());
}

bool lost_state_if_absent(const struct sandbox *sandbox)
{
    return sandbox->has_state || lost_state_is_recorded(sandbox);
}
