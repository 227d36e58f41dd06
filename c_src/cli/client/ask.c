/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/ask.h"

#include "base/err.h"
#include "cli/client/session.h"
#include "store/clock.h"

enum { PROGRESS_PAUSE_MS = 2000 };

/* Which call of the session has been answered. */
enum { THE_QUESTION, THE_PROGRESS };

void ask_init(struct client *client, const struct options *options)
{
    *client = (struct client){.options = options,
                              .target = options->target,
                              .timeout_ms = options->timeout_ms};
    buf_init(&client->call.arguments, ASK_RESULT_SIZE_MAX);
    buf_init(&client->answer, ASK_RESULT_SIZE_MAX);
    buf_init(&client->why, SETTINGS_ERROR_SIZE_MAX);
}

void ask_disconnect(struct client *client)
{
    session_free(client->session);
    client->session = NULL;
}

void ask_close(struct client *client)
{
    ask_disconnect(client);
    buf_close(&client->call.arguments);
    buf_close(&client->answer);
    buf_close(&client->why);
}

/* Sets one deadline for all calls of a question. */
static int begin(struct client *client)
{
    int rv = 0;

    buf_clear(&client->answer);
    buf_clear(&client->why);
    if (client->session == NULL) {
        rv = session_new(client->options, &client->target, client->timeout_ms,
                         &client->why, &client->session);
    }
    if (rv == 0) {
        session_try_once(client->session, client->timeout_ms);
    }
    return rv != 0 ? rv : buf_error(&client->call.arguments);
}

/* A late answer must not be taken for that of the next question. */
static enum cli_exit end(struct client *client, int rv)
{
    if (rv != 0 || session_pending(client->session) > 0) {
        ask_disconnect(client);
    }
    switch (rv) {
    case 0:
        return CLI_EXIT_OK;
    case ERR_REFUSED:
        return CLI_EXIT_CONFIG;
    case ERR_CLOSED:
        return CLI_EXIT_UNAVAILABLE;
    case ERR_TIMEOUT:
        return CLI_EXIT_TEMPFAIL;
    default:
        buf_printf(&client->why, "%s", err_text(rv));
        return CLI_EXIT_SOFTWARE;
    }
}

static bool is_cancelled(const struct client *client)
{
    return client->is_cancelled != NULL && client->is_cancelled(client->arg);
}

/* Sends the call, and waits for its answer. `progress` may be NULL. */
static int exchange(struct client *client,
                    const struct question_progress *progress)
{
    struct member_session *session = client->session;
    const struct member_call *call = &client->call;
    uint64_t progress_ms = clock_now_ms() + PROGRESS_PAUSE_MS;
    struct session_answer answer;
    uint64_t left = 0;
    int rv;

    buf_put_bytes(
        session_begin(session, call->module, call->function, call->arity),
        buf_bytes(&call->arguments));
    rv = session_send(session, THE_QUESTION);
    while (rv == 0 && !is_cancelled(client)) {
        if (session_has_answer(session)) {
            rv = session_take(session, &answer);
            if (progress == NULL || answer.user == THE_QUESTION) {
                buf_put_bytes(&client->answer, answer.term);
                break;
            }
            progress->tell(client->options, answer.term, &left);
        } else if (progress != NULL && session_pending(session) == 1 &&
                   clock_now_ms() >= progress_ms) {
            progress_ms = clock_now_ms() + PROGRESS_PAUSE_MS;
            (void)session_begin(session, progress->module, progress->function,
                                0);
            rv = session_send(session, THE_PROGRESS);
        } else {
            rv = session_poll(session);
        }
    }
    return rv != 0 ? rv : buf_error(&client->answer);
}

enum cli_exit ask(struct client *client, const struct question *question)
{
    int rv;

    call_of_question(&client->call, question, client->options);
    rv = begin(client);
    return end(client, rv != 0 ? rv : exchange(client, question->progress));
}

enum cli_exit ask_call(struct client *client)
{
    int rv = begin(client);

    return end(client, rv != 0 ? rv : exchange(client, NULL));
}

enum cli_exit ask_pause(struct client *client, uint32_t ms)
{
    uint64_t until_ms = clock_now_ms() + ms;
    int rv = 0;

    session_try_once(client->session, UINT32_MAX);
    while (rv == 0 && clock_now_ms() < until_ms && !is_cancelled(client)) {
        rv = session_poll(client->session);
    }
    return end(client, rv);
}
