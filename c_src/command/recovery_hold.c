/* SPDX-License-Identifier: Apache-2.0 */
#include "command/recovery_hold.h"

#include "etf/term.h"

/* Below those of the version's hold and wait. With both of them and 14 members,
 * the table has no room for it, and the oldest of the three ends. */
#define RECOVERY_SESSION (UINT64_MAX - 2)

struct command recovery_hold_command(uint64_t now_ms, bool runs_work)
{
    return (struct command){
        .type = COMMAND_OPEN_SESSION,
        .member = {.id = RECOVERY_SESSION, .nonce = now_ms << 1 | runs_work}};
}

/* A state in PostgreSQL has not gone back. */
static struct outbox_hold hold_of(const struct session *session,
                                  const struct sandbox *sandbox)
{
    struct bytes restored = term_get(sandbox->options, "restored");
    uint64_t cutoff_ms = session->nonce >> 1;

    if ((session->nonce & 1) != 0) {
        return (struct outbox_hold){.kind = OUTBOX_RUN,
                                    .number = term_u64(term_at(restored, 1)) ==
                                                      session->index
                                                  ? session->index
                                                  : 0};
    }
    return (struct outbox_hold){
        .cutoff_ms = sandbox->replicas[0] != DATABASE_REPLICA &&
                             outbox_lacks_cutoff(sandbox->spec,
                                                 sandbox->options, cutoff_ms)
                         ? cutoff_ms
                         : 0};
}

struct outbox_hold recovery_hold_of(const struct command_machine *machine,
                                    const struct sandbox *sandbox)
{
    for (uint32_t i = 0; i < machine->sessions.count; i++) {
        const struct session *session = &machine->sessions.items[i];

        if (session->member == RECOVERY_SESSION &&
            sandbox->created_epoch < session->index) {
            return hold_of(session, sandbox);
        }
    }
    return (struct outbox_hold){.number = 0};
}
