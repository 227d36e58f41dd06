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

bool lost_state_if_absent(const struct sandbox *sandbox)
{
    return sandbox->has_state || lost_state_is_recorded(sandbox);
}
