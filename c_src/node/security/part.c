/* SPDX-License-Identifier: Apache-2.0 */
#include "node/security/internal.h"
#include "node/security/security.h"

static void tick(struct node *node)
{
    revoke_enforce(node);
    security_tell_agents(node);
}

const struct part security_part = {
    .name = "security",
    .size = sizeof(struct security_part),
    .place = offsetof(struct node, security),
    .handlers = PART_HANDLERS(facts_handlers, security_check_handlers,
                              proofs_handlers, certificates_handlers,
                              revoke_handlers, security_agent_handlers),
    .messages = inquiry_messages,
    .tick = tick,
    .event = security_event};
