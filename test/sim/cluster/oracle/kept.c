/* SPDX-License-Identifier: Apache-2.0
 * docs/operations/takeovers.md: a change of the configuration "is acknowledged
 * only once the database has it", so it survives each takeover. */
#include "command/modes.h"
#include "etf/term.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

enum { VALUES = 63, PATIENCE_MS = 3000 };

static struct {
    uint64_t sent;
    uint64_t acknowledged; /* 0: the key is missing */
    uint64_t earlier;      /* the last one before the last takeover */
    uint64_t in_doubt;     /* a bit for each value that may still take effect */
    uint64_t since_copy;   /* the same for each that a copy may have */
    uint64_t successions;  /* at the last acknowledgement */
    bool is_judged;        /* the last read */
} setting;

static uint64_t count_successions(void)
{
    return world.outcome->tallies[TALLY_OF_SUCCESSIONS];
}

static struct host *find_superseded(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (reign_has_had(member_cluster(host)) &&
            !reign_includes(host->node)) {
            return host;
        }
    }
    return NULL;
}

/* A superseded member still has the earlier value, so it would need no write.
 */
void kept_send_change(struct caller *caller)
{
    caller->member =
        setting.earlier != 0 && chance(60) ? find_superseded() : NULL;
    setting.sent =
        caller->member != NULL ? setting.earlier : draw_between(1, VALUES);
    setting.since_copy |= UINT64_C(1) << setting.sent;
    caller_ask(caller, PATIENCE_MS, "config_sync:set", "[#{n => %" PRIu64 "}]",
               setting.sent);
}

/* On a node that hasn't taken over yet, the value is only a default. */
void kept_take_change(const struct caller *caller)
{
    const struct bytes result = term_at(buf_bytes(&caller->answer), 1);

    caller_require(caller, caller_got(caller, "{ok,"));
    if (caller_got(caller, "{ok,") && !term_has(result, "before_takeover")) {
        if (setting.successions != count_successions()) {
            setting.earlier = setting.acknowledged;
        }
        setting.acknowledged = setting.sent;
        setting.successions = count_successions();
    } else {
        setting.in_doubt |= UINT64_C(1) << setting.sent;
    }
}

/* Such a node also reads only its own values. */
void kept_send_read(struct caller *caller)
{
    struct host *leader = members_settled_leader();

    setting.is_judged =
        leader != NULL && !mode_is_adopting(&leader->node->machine);
    caller->member = leader;
    caller_ask(caller, PATIENCE_MS, "config_sync:get",
               "[n, #{consistency => linearizable}]");
}

bool kept_take_read(const struct caller *caller)
{
    const bool is_found = caller_got(caller, "{ok,");
    const bool is_clear = is_found || caller_got(caller, "{error,not_found}");
    const uint64_t value =
        is_found ? term_u64(term_at(buf_bytes(&caller->answer), 1)) : 0;

    caller_require(caller, is_clear);
    if (!is_clear || !setting.is_judged) {
        return false;
    }
    if (value != setting.acknowledged && (setting.in_doubt >> value & 1) == 0) {
        world_fail("lost setting", "it is %" PRIu64 " in place of %" PRIu64,
                   value, setting.acknowledged);
    }
    if (setting.acknowledged != 0 &&
        setting.successions != count_successions()) {
        tally(TALLY_OF_KEPT_SETTINGS);
    }
    return true;
}

void kept_note_copy(void)
{
    setting.since_copy =
        UINT64_C(1) << setting.acknowledged | UINT64_C(1) << setting.sent;
}

void kept_go_back(void)
{
    setting.in_doubt |= setting.since_copy;
}
