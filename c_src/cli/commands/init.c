/* SPDX-License-Identifier: Apache-2.0
 * `quorate init`: asks a member to found a cluster until it has one. The member
 * may still be starting or looking for its peers, and it restarts in between.
 */
#include "cli/client/client.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "store/clock.h"

#include <stdio.h>

enum { PAUSE_MS = 500, QUESTION_MAX_MS = 5000 };

/* Those with CLI_EXIT_TEMPFAIL may pass, and are asked again. */
static const struct advice refusals[] = {
    {"no_quorum", NULL, CLI_EXIT_TEMPFAIL,
     "the listed members have no leader; start them all"},
    {"members_missing", NULL, CLI_EXIT_TEMPFAIL,
     "a listed member is not connected, and may have the data of an earlier "
     "cluster; start it and read its log, or give --force"},
    {"peers_unknown", NULL, CLI_EXIT_TEMPFAIL,
     "a peer doesn't answer or refuses this node, and may have a cluster; see "
     "the node's log, or give --force"},
    {"peer_has_cluster", NULL, CLI_EXIT_TEMPFAIL,
     "a connected node has a cluster, which this node joins once that has a "
     "majority; see `quorate health` there"},
    {"was_member", NULL, CLI_EXIT_TEMPFAIL,
     "this member has belonged to a cluster, and waits to rejoin it; if that "
     "cluster is gone permanently, give --force"},
    {"volatile_disk", NULL, CLI_EXIT_TEMPFAIL,
     "this node is alone, and its data directory won't outlast it; mount a "
     "volume there, or connect more nodes. If the states may be lost, give "
     "--force"},
    {"worker_has_cluster", NULL, CLI_EXIT_CONFIG,
     "a running worker belongs to an earlier cluster, so check that the data "
     "directories are mounted. If they are lost, restore a backup, or restart "
     "all workers and repeat this command"},
    {"earlier_data", NULL, CLI_EXIT_CONFIG,
     "a directory beside this node's has the data of a node of the same name "
     "on another host; the node's log says how to use them. To start empty, "
     "give --force"},
    {"only_joins", NULL, CLI_EXIT_CONFIG,
     "this member has the setting `join`; ask a member without it"},
    {0},
};

static void put_call(struct member_call *call, const struct options *options)
{
    struct term_map map = term_map_begin(call_argument(call));

    pair_bool(&map, "force", options->local.force != 0);
}

const struct question init_question = {
    .module = "quorum_manager",
    .function = "init_cluster",
    .put_call = put_call,
    .is_slow = true,
    .is_in_seconds = true,
    .advice = refusals,
};

static bool may_pass(const struct client *client, enum cli_exit code)
{
    struct bytes answer = buf_bytes(&client->answer);
    const struct advice *advice = refusal_find(refusals, answer);

    if (code != CLI_EXIT_OK) {
        return code == CLI_EXIT_TEMPFAIL || code == CLI_EXIT_UNAVAILABLE;
    }
    return advice != NULL ? advice->exit == CLI_EXIT_TEMPFAIL
                          : refusal_reason(answer).size == 0;
}

static enum cli_exit init(struct client *client)
{
    uint64_t end_ms = clock_now_ms() + client->options->timeout_ms;
    bool has_founded = false;
    enum cli_exit code;

    client->timeout_ms = QUESTION_MAX_MS;
    for (;;) {
        struct bytes word = bytes_of(NULL, 0);

        code = ask(client, &init_question);
        if (code == CLI_EXIT_OK) {
            word = term_untag(buf_bytes(&client->answer), "ok");
        }
        if (term_is(word, "exists")) {
            (void)puts(
                has_founded
                    ? "Founded a new cluster."
                    : "The cluster exists already; nothing was changed.");
            return CLI_EXIT_OK;
        }
        has_founded = has_founded || term_is(word, "founding");
        if (!may_pass(client, code) || clock_now_ms() + PAUSE_MS >= end_ms) {
            break;
        }
        ask_disconnect(client);
        clock_sleep_ms(PAUSE_MS);
    }
    code = client_check(client, code);
    if (code == CLI_EXIT_OK) {
        (void)fprintf(stderr, "quorate: the new cluster is not ready yet; "
                              "repeat this command\n");
        return CLI_EXIT_TEMPFAIL;
    }
    return code;
}

int init_run(const struct options *options)
{
    return client_run_with(options, init);
}
