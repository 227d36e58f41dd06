/* SPDX-License-Identifier: Apache-2.0 */
#include "registry/lost_states.h"

#include "etf/term.h"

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
    return sandbox != NULL && sandbox->status == SANDBOX_FAILED &&
           bytes_equal(sandbox->spec, lost_state_placeholder_spec());
}

bool lost_state_if_absent(const struct sandbox *sandbox)
{
    return sandbox->has_state || lost_state_is_recorded(sandbox);
}
