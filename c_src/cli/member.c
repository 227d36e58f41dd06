/* SPDX-License-Identifier: Apache-2.0
 * `quorate member add`, `remove` and `transfer`: their calls, and explanations
 * of the errors. */
#include "cli/member.h"

#include "base/err.h"
#include "cli/commands.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "settings/value.h"

#include "json/json.h"

/* --- The calls ------------------------------------------------------------ */

static int read_member(struct options *options, struct buf *error)
{
    return value_member(bytes_of_string(options->local.words[0]),
                        &options->subject, error);
}

static int read_name(struct options *options, struct buf *error)
{
    return value_name(bytes_of_string(options->local.words[0]),
                      options->subject.name, error);
}

/* Appends {quorum_manager, Function, [Name, #{timeout => Ms, ...}]}. */
static void put_call(struct buf *buf, const struct options *options,
                     const char *function, bool has_address)
{
    etf_put_tuple(buf, 3);
    etf_put_atom(buf, "quorum_manager");
    etf_put_atom(buf, function);
    etf_put_list(buf, 2);
    etf_put_string_binary(buf, options->subject.name);
    etf_put_map(buf, has_address ? 2 : 1);
    etf_put_atom(buf, "timeout");
    /* Shorter than the own timeout, so that the member can answer. */
    etf_put_u64(buf, options->timeout_ms - options->timeout_ms / 10);
    if (has_address) {
        etf_put_atom(buf, "address");
        etf_put_string_binary(buf, options->subject.address.text);
    }
    etf_put_nil(buf);
}

static void put_add(struct buf *buf, const struct options *options)
{
    put_call(buf, options, "add_member", true);
}

static void put_remove(struct buf *buf, const struct options *options)
{
    put_call(buf, options, "remove_member", false);
}

static void put_transfer(struct buf *buf, const struct options *options)
{
    put_call(buf, options, "transfer_leadership", false);
}

/* --- The answers ---------------------------------------------------------- */

static int render_json(struct buf *text, const char *key, struct bytes value)
{
    int rv;

    buf_printf(text, "{\"schema\":\"quorate.member/1\",\"%s\":", key);
    rv = json_put_term(text, value);
    buf_printf(text, "}\n");
    return rv != 0 ? rv : buf_error(text);
}

static int render_leader(struct buf *text, struct bytes leader)
{
    struct etf_reader reader = etf_reader_of(leader);
    int rv;

    buf_printf(text, "LEADER\n");
    rv = json_put_plain(text, &reader);
    buf_put_u8(text, '\n');
    return rv != 0 ? rv : buf_error(text);
}

/* Shows {ok, Voters} or {ok, Leader}. */
static int render_answer(struct buf *text, enum options_output output,
                         struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_list list;
    struct bytes value;
    struct bytes leader;
    bool has_more = false;
    bool is_leader;
    int rv = etf_read_tuple_of(&reader, 2);

    if (rv != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &value) != 0) {
        return ERR_MALFORMED;
    }
    reader = etf_reader_of(value);
    is_leader = etf_read_atom(&reader, &leader) == 0;
    if (output == OPTIONS_JSON) {
        return render_json(text, is_leader ? "leader" : "voters", value);
    }
    if (is_leader) {
        return render_leader(text, value);
    }
    reader = etf_reader_of(value);
    rv = etf_list_begin(&reader, &list);
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    buf_printf(text, "VOTERS\n");
    while (rv == 0 && has_more) {
        rv = json_put_plain(text, &list.element);
        buf_put_u8(text, '\n');
        rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    }
    return rv != 0 ? rv : buf_error(text);
}

const struct question member_add_question = {.put_call = put_add,
                                             .read_words = read_member,
                                             .is_slow = true,
                                             .render = render_answer};
const struct question member_remove_question = {.put_call = put_remove,
                                                .read_words = read_name,
                                                .is_slow = true,
                                                .render = render_answer};
const struct question member_transfer_question = {.put_call = put_transfer,
                                                  .read_words = read_name,
                                                  .is_slow = true,
                                                  .render = render_answer};

/* --- The errors ----------------------------------------------------------- */

static const struct advice {
    const char *reason;
    const char *detail; /* of {Reason, Detail}; "": any; NULL: only Reason */
    enum cli_exit exit;
    const char *text;
} advices[] = {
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
     "in mode `available`; stop that sandbox"},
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
    {"pinned", NULL, CLI_EXIT_CONFIG, "it is pinned to its worker"},
    {"already_raised", NULL, CLI_EXIT_CONFIG,
     "the cluster has the highest version that this member knows, and older "
     "releases can no longer start on its data"},
    {"held_by", "", CLI_EXIT_CONFIG,
     "that member runs an older release, and holds the version itself; release "
     "it there, and then here"},
    {"spare_member", NULL, CLI_EXIT_CONFIG,
     "a spare member has no log; send this to a member that `quorate members` "
     "lists, and that runs the new release"},
    {"unsupported", NULL, CLI_EXIT_CONFIG,
     "not all members support this yet; see `quorate cluster version`"},
    {"undef", "", CLI_EXIT_CONFIG,
     "the member runs an older release; upgrade it"},
    {"refused", "too_old", CLI_EXIT_CONFIG,
     "its release does not support the cluster version; upgrade it"},
    {"store_unavailable", NULL, CLI_EXIT_TEMPFAIL,
     "the member can't use PostgreSQL; `quorate store status` shows why"},
    {"badarg", "no_postgres", CLI_EXIT_CONFIG,
     "the leader has no PostgreSQL URL; give all members postgres_url_file"},
    {"not_connected", "", CLI_EXIT_CONFIG,
     "this member doesn't reach PostgreSQL; run `quorate store status` on it"},
    {"not_suspect", NULL, CLI_EXIT_CONFIG,
     "there is nothing to accept; see `quorate store status`"},
    {"not_held", NULL, CLI_EXIT_CONFIG,
     "no earlier cluster's states hold this cluster; see `quorate store "
     "status`"},
    {"held", NULL, CLI_EXIT_CONFIG,
     "PostgreSQL has the states of an earlier cluster; run `quorate store "
     "adopt` or `quorate store start-empty` first"},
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
     "`quorate replicas`, and start the missing members"},
    {"refused", "other_cluster", CLI_EXIT_CONFIG,
     "it is a member of another cluster; start it with an empty --data-dir "
     "and --join"},
    {"refused", "lost_disk", CLI_EXIT_CONFIG,
     "the member of this name had another data directory; remove it, then "
     "add it"},
    {"refused", "outdated", CLI_EXIT_CONFIG,
     "it runs on an old copy of its data directory; remove it, then start it "
     "with an empty --data-dir and --join, and add it"},
    {"refused", "unknown_member", CLI_EXIT_CONFIG,
     "it is not waiting to join this cluster; start it with an empty "
     "--data-dir and --join naming a member that runs"},
};

static bool is_reason(struct bytes raw, const struct advice *advice)
{
    struct etf_reader reader = etf_reader_of(raw);

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "error")) {
        return false;
    }
    if (advice->detail == NULL) {
        return etf_take_atom(&reader, advice->reason);
    }
    return etf_read_tuple_of(&reader, 2) == 0 &&
           etf_take_atom(&reader, advice->reason) &&
           (advice->detail[0] == '\0' ||
            etf_take_atom(&reader, advice->detail));
}

const char *member_advice(struct bytes raw, enum cli_exit *ret_exit)
{
    for (size_t i = 0; i < sizeof(advices) / sizeof(advices[0]); i++) {
        if (is_reason(raw, &advices[i])) {
            *ret_exit = advices[i].exit;
            return advices[i].text;
        }
    }
    *ret_exit = CLI_EXIT_TEMPFAIL;
    return "try again";
}
