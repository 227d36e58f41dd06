/* SPDX-License-Identifier: Apache-2.0
 * The members skip the versions that a server has marked as having the same
 * state and timers. Earlier releases don't write these marks, so the versions
 * are compared here too, as in quorate_history_client.erl. */
#include "cli/client/state_previous.h"

#include "cli/commands.h"
#include "cli/output/state_value.h"
#include "etf/match.h"
#include "etf/term.h"
#include "state/chain.h"

#include <inttypes.h>
#include <stdio.h>

enum { VERSION_SIZE_MAX = 48 };

/* Returns the user's state in {ok, Value, About}, or nothing if that has no
 * state of a server. */
static struct bytes server_state(const struct buf *answer)
{
    struct bytes state = term_at(buf_bytes(answer), 1);

    return state_unwrap_server(&state).size > 0 ? state : bytes_of(NULL, 0);
}

static uint64_t timers_of(const struct buf *answer)
{
    return term_get_u64(term_at(buf_bytes(answer), 2), "timers_digest");
}

static enum cli_exit ask_at(struct client *client, const char *at)
{
    const struct options *given = client->options;
    struct options options = *given;
    enum cli_exit code;

    options.local.words[1] = at;
    client->options = &options;
    code = ask(client, &state_show_question);
    client->options = given;
    return code;
}

static void swap(struct buf *one, struct buf *other)
{
    const struct buf kept = *one;

    *one = *other;
    *other = kept;
}

/* Replaces the answer by that for the version before it. */
static enum cli_exit step_back(struct client *client)
{
    struct bytes about = term_at(buf_bytes(&client->answer), 2);
    char before[VERSION_SIZE_MAX] = "0.0"; /* before all versions */
    uint64_t epoch = 0;
    uint64_t seq = 0;

    if (TERM_MATCH_TUPLE(term_get(about, "version"), AS_U64(&epoch),
                         AS_U64(&seq)) == 0 &&
        seq > 0) {
        (void)snprintf(before, sizeof(before), "%" PRIu64 ".%" PRIu64, epoch,
                       seq - 1);
    }
    return ask_at(client, before);
}

/* The latest state is read second: after a write in between, the first answer
 * then stands. */
enum cli_exit state_ask_previous(struct client *client, bool *ret_is_server)
{
    enum cli_exit code = ask_at(client, "previous");
    struct bytes value = term_at(buf_bytes(&client->answer), 1);
    struct bytes present;
    struct buf other;

    *ret_is_server = term_is(term_at(value, 0), "quorate_server");
    if (code != CLI_EXIT_OK || server_state(&client->answer).size == 0) {
        return code;
    }
    buf_init(&other, ASK_RESULT_SIZE_MAX);
    swap(&client->answer, &other);
    code = ask_at(client, "latest");
    if (code == CLI_EXIT_OK &&
        term_is(term_at(buf_bytes(&client->answer), 0), "ok")) {
        swap(&client->answer, &other);
        present = server_state(&other);
        /* A member's chain has no more records. */
        for (int i = 0;
             i < CHAIN_RECORDS_MAX && code == CLI_EXIT_OK && present.size > 0 &&
             bytes_equal(server_state(&client->answer), present) &&
             timers_of(&client->answer) == timers_of(&other);
             i++) {
            code = step_back(client);
        }
    }
    buf_close(&other);
    return code;
}
