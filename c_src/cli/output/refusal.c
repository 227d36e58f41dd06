/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/refusal.h"

#include "cli/output/cells.h"
#include "etf/term.h"

static const struct advice general[] = {
    {"already_member", NULL, CLI_EXIT_CONFIG,
     "the member is already a voter; see `quorate members`"},
    {"not_found", NULL, CLI_EXIT_CONFIG,
     "no such member or sandbox; see `quorate members` and `quorate "
     "sandboxes`"},
    {"last_member", NULL, CLI_EXIT_CONFIG,
     "it is the only voter; add another member first"},
    {"limit", NULL, CLI_EXIT_CONFIG,
     "a limit was reached; see docs/reference/limits.md"},
    {"too_many_policies", NULL, CLI_EXIT_CONFIG,
     "the table of enforced isolation policies is full; see `quorate "
     "isolation list` and `quorate isolation remove`"},
    {"not_isolated", NULL, CLI_EXIT_CONFIG,
     "a policy is enforced for a sandbox that can't be isolated, such as one "
     "in mode `available`; stop that sandbox only if you don't need its state"},
    {"forbidden", NULL, CLI_EXIT_CONFIG,
     "a `role` setting or the certificate does not allow it; use the settings "
     "of a member"},
    {"unreachable", NULL, CLI_EXIT_TEMPFAIL,
     "no member with that name answers there; start it with --join, and check "
     "that the leader can reach its address with the same cookie"},
    {"stalled", NULL, CLI_EXIT_TEMPFAIL,
     "it stopped accepting the log; check that it runs, and its log output, "
     "then try again"},
    {"too_slow", NULL, CLI_EXIT_TEMPFAIL,
     "it cannot keep up with the log; check its disk and network, then try "
     "again under less load"},
    {"busy", NULL, CLI_EXIT_TEMPFAIL,
     "another change is in progress, or a leader was just elected; try again"},
    {"no_quorum", NULL, CLI_EXIT_TEMPFAIL,
     "no majority can be reached, nothing was changed; try again"},
    {"timeout", NULL, CLI_EXIT_TEMPFAIL,
     "the outcome is unknown; check `quorate members` or `quorate sandboxes`, "
     "then try again"},
    {"not_a_voter", NULL, CLI_EXIT_CONFIG,
     "only a voter can lead; see `quorate members`"},
    {"not_up", NULL, CLI_EXIT_TEMPFAIL,
     "the leader is not connected to it; check that it runs, then try again"},
    {"not_taken_over", NULL, CLI_EXIT_TEMPFAIL,
     "it did not become the leader in time; nothing was lost; check that it "
     "keeps up with the log, then try again"},
    {"unknown_worker", NULL, CLI_EXIT_CONFIG,
     "no worker has had this name; see `quorate workers`"},
    {"worker_not_ready", NULL, CLI_EXIT_TEMPFAIL,
     "the worker is not attached, is starting, or is shutting down; see "
     "`quorate workers`"},
    {"no_capacity", NULL, CLI_EXIT_TEMPFAIL,
     "no worker has the capacity for it; see `quorate workers`"},
    {"too_many_sandboxes", NULL, CLI_EXIT_TEMPFAIL,
     "the members keep no more sandboxes in memory; see `quorate capacity`"},
    {"no_space", NULL, CLI_EXIT_TEMPFAIL,
     "a disk or `state_map_size` is full; see `quorate health`"},
    {"state_lost", NULL, CLI_EXIT_TEMPFAIL,
     "states or evicted sandboxes were lost; restore a backup, or accept the "
     "loss with `quorate recover evicted` or with `quorate sandbox retry ID`, "
     "which starts that sandbox empty"},
    {"start_failed", "state_lost", CLI_EXIT_TEMPFAIL,
     "its state is lost; run `quorate backup restore URL --sandbox ID`, since "
     "a retry would start it empty"},
    {"start_failed", "entry_lost", CLI_EXIT_TEMPFAIL,
     "it has its state, but no specification to start with; call the server, "
     "or quorate:ensure_sandbox/3"},
    {"start_failed", "importing", CLI_EXIT_TEMPFAIL,
     "its restore has not finished; wait for that, or repeat the restore"},
    {"start_failed", "", CLI_EXIT_TEMPFAIL,
     "fix the cause, then run `quorate sandbox retry`"},
    {"left", "", CLI_EXIT_TEMPFAIL,
     "these sandboxes keep running there, because no other worker has capacity "
     "or the time ran out; see `quorate workers`, then try again"},
    {"would_lose_majority", "", CLI_EXIT_CONFIG,
     "without these members no majority is left, so nothing was changed; "
     "start them, or give them valid credentials first"},
    {"not_connected", NULL, CLI_EXIT_CONFIG,
     "no reachable member has a link to this node"},
    {"moving", NULL, CLI_EXIT_TEMPFAIL,
     "the sandbox is already moving to another worker; wait for that"},
    {"not_moved", NULL, CLI_EXIT_TEMPFAIL,
     "its final state could not be saved, so it keeps running on its worker; "
     "see the log of that node"},
    {"sleeping", NULL, CLI_EXIT_TEMPFAIL,
     "the sandbox is sleeping; the next call wakes it"},
    {"locked", "", CLI_EXIT_TEMPFAIL,
     "the lock is held; stop its holder, or run `quorate lock release`"},
    {"badarg", "not_a_sandbox", CLI_EXIT_CONFIG,
     "this id is a lock; see `quorate lock show`"},
    {"pinned", NULL, CLI_EXIT_CONFIG, "it is pinned to its worker"},
    {"already_raised", NULL, CLI_EXIT_CONFIG,
     "the cluster has the highest version that this member knows; if this is "
     "an old member, ask an upgraded one; otherwise older releases can no "
     "longer start on its data"},
    {"spare_member", NULL, CLI_EXIT_CONFIG,
     "a spare member has no log; send this to a member that `quorate members` "
     "lists, and that runs the new release"},
    {"unsupported", NULL, CLI_EXIT_CONFIG,
     "not all members or workers support this yet; see `quorate cluster "
     "version`"},
    {"undef", "", CLI_EXIT_CONFIG,
     "the member runs an older release; upgrade it"},
    {"refused", "too_old", CLI_EXIT_CONFIG,
     "its release is too old for this cluster; upgrade it. If it is older than "
     "0.13, roll all members and workers to 0.13 first"},
    {"store_unavailable", NULL, CLI_EXIT_TEMPFAIL,
     "the member can't use PostgreSQL; `quorate store status` shows why"},
    {"badarg", "no_postgres", CLI_EXIT_CONFIG,
     "the leader has no PostgreSQL URL; give all members postgres_url_file"},
    {"badarg", "postgres_failover", CLI_EXIT_CONFIG,
     "a takeover would lose states on the members; first remove "
     "postgres_failover from all members"},
    {"not_connected", "", CLI_EXIT_CONFIG,
     "this member doesn't reach PostgreSQL; run `quorate store status` on it"},
    {"not_suspect", NULL, CLI_EXIT_CONFIG,
     "there is nothing to accept; see `quorate store status`"},
    {"already_adopted", NULL, CLI_EXIT_CONFIG,
     "these states were adopted without a hold, so their work may have "
     "run; to hold it, restore the database again, and start the nodes with "
     "await_restore"},
    {"old_schema", NULL, CLI_EXIT_CONFIG,
     "the role may not change the table for holds; let it own the schema "
     "quorate, and restart the nodes; or give --run-work"},
    {"not_held", NULL, CLI_EXIT_CONFIG,
     "no earlier cluster's states hold this cluster; see `quorate store "
     "status`"},
    {"held", NULL, CLI_EXIT_CONFIG,
     "PostgreSQL has the states of another cluster of this name; `quorate "
     "store status` says what to do first"},
    {"not_empty", NULL, CLI_EXIT_CONFIG,
     "this cluster has sandboxes; adopt into a new cluster, whose members have "
     "the setting `await_restore`"},
    {"unknown_cluster", NULL, CLI_EXIT_CONFIG,
     "the database has no other cluster with this id; `quorate store adopt` "
     "without --cluster lists them"},
    {"ambiguous_cluster", NULL, CLI_EXIT_CONFIG,
     "several clusters in the database have this id; give the key that "
     "`quorate store adopt` without --cluster shows"},
    {"was_merged", NULL, CLI_EXIT_CONFIG,
     "that cluster has merged into another one, where its sandboxes may run; "
     "adopt that one, or give --force"},
    {"still_active", NULL, CLI_EXIT_CONFIG,
     "that cluster is running and uses the database; stop it, or give --force "
     "to fence it off"},
    {"badarg", "part", CLI_EXIT_CONFIG,
     "unknown subsystem; docs/reference/log-events.md lists them"},
    {"badarg", "cluster", CLI_EXIT_CONFIG,
     "give the 16 digits that `quorate cluster merge plan` shows under "
     "`apart`"},
    {"badarg", "no_history", CLI_EXIT_CONFIG,
     "the sandbox keeps no earlier states; give it the option `history`"},
    {"thinned", "", CLI_EXIT_CONFIG,
     "that version is no longer kept; see `quorate state history`"},
    {"badarg", "", CLI_EXIT_USAGE,
     "an argument is invalid; see `quorate help COMMAND`"},
    {"holds_states", "", CLI_EXIT_CONFIG,
     "this many states need the member and could not be re-replicated; see "
     "`quorate replicas`, and start the missing members. If health reports "
     "evicted_lost, resolve that first"},
    {"refused", "other_cluster", CLI_EXIT_CONFIG,
     "it is a member of another cluster; keep its data directory, which has "
     "states of that cluster, and start it with a new --data-dir and --join"},
    {"refused", "lost_disk", CLI_EXIT_CONFIG,
     "the member of this name had another data directory; remove it, then "
     "add it"},
    {"refused", "outdated", CLI_EXIT_CONFIG,
     "it runs on an old copy of its data directory; remove it, then start it "
     "with a new --data-dir and --join, and add it"},
    {"refused", "unknown_member", CLI_EXIT_CONFIG,
     "it is not waiting to join this cluster; start it with a new "
     "--data-dir and --join naming a member that runs"},
    {0},
};

struct bytes refusal_reason(struct bytes answer)
{
    struct bytes reason = term_untag(answer, "error");
    struct bytes name = term_atom(
        term_has_type(reason, ETF_TUPLE) ? term_at(reason, 0) : reason);

    return reason.size > 0 && name.size == 0 ? bytes_of_string("other") : name;
}

struct bytes refusal_detail(struct bytes answer)
{
    struct bytes reason = term_untag(answer, "error");

    return term_count(reason) == 2 ? term_at(reason, 1) : bytes_of(NULL, 0);
}

static bool is_detail(struct bytes detail, const char *wanted)
{
    if (wanted == NULL) {
        return detail.size == 0;
    }
    return wanted[0] == '*' || (wanted[0] == '\0' && detail.size > 0) ||
           term_is(detail, wanted) || term_untag(detail, wanted).size > 0;
}

const struct advice *refusal_find(const struct advice *table,
                                  struct bytes answer)
{
    for (; table != NULL && table->reason != NULL; table++) {
        if (bytes_is(refusal_reason(answer), table->reason) &&
            is_detail(refusal_detail(answer), table->detail)) {
            return table;
        }
    }
    return NULL;
}

enum cli_exit refusal_put(struct buf *text, const char *member,
                          const struct advice *own, struct bytes answer)
{
    const struct advice *advice = refusal_find(own, answer);

    advice = advice != NULL ? advice : refusal_find(general, answer);
    buf_printf(text, "%s answered ", member);
    cell_json(text, answer, "");
    buf_printf(text, "; %s", advice != NULL ? advice->text : "try again");
    return advice != NULL ? advice->exit : CLI_EXIT_TEMPFAIL;
}

void refusal_put_silence(struct buf *text, const struct options_target *target,
                         struct bytes cause, const char *advice)
{
    buf_printf(text, "no answer from %s%s%s: ", target->name,
               target->has_address ? " at " : "",
               target->has_address ? target->address.text : "");
    buf_put_bytes(text, cause);
    buf_printf(text, "; %s",
               refusal_is_about_cookie(cause)
                   ? "give the member's cookie with --cookie-file"
                   : advice);
}

bool refusal_is_about_cookie(struct bytes cause)
{
    return cause.size > 0 &&
           memmem(cause.data, cause.size, "cookie", 6) != NULL;
}
