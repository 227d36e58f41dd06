/* SPDX-License-Identifier: Apache-2.0
 * One call to a member, or for a long list several:
 *
 *   dial ──up──▶ {'$gen_call', {Self, Tag}, {Module, Function, Args}}
 *                          ◀── {Tag, Result}
 *
 * and one deadline for all of it, or, if they continue and on, for each. */
#include "cli/ask.h"

#include "base/ensure.h"
#include "base/err.h"
#include "cli/connection.h"
#include "cli/pages.h"
#include "cli/tables.h"
#include "dist/control.h"
#include "dist/frame.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "io/loop.h"
#include "io/peers.h"
#include "io/sys.h"

enum {
    REASON_SIZE_MAX = 1024, /* bytes */
    PROGRESS_PAUSE_MS = 2000,
    TAG_WORDS = 3,
    TAG_WORD0_MASK = 0x3ffff, /* a virtual machine accepts only 18 bits */
};

struct client {
    const struct options *options;
    const struct question *question;
    struct loop *loop;
    struct connection connection;
    struct buf tag;     /* raw reference */
    struct pages pages; /* rows of a list so far */
    struct ask_reply *reply;
    const struct ask_talk *talk; /* NULL: it is the question of the command */
    struct peer *pausing;        /* whom the next call waits for; or NULL */
    struct buf progress_tag;     /* of its last call for the progress */
    uint64_t left;               /* as it was told last; 0: not yet */
    uint64_t end_ms;             /* of the question */
    bool is_up;
    enum cli_exit exit_code; /* after an error */
    bool is_over;
};

/* --- End ------------------------------------------------------------------ */

static void end(struct client *client, enum cli_exit exit_code)
{
    if (!client->is_over) {
        client->is_over = true;
        client->exit_code = exit_code;
        loop_stop(client->loop);
    }
}

static void fail(struct client *client, enum cli_exit exit_code,
                 const char *why)
{
    if (!client->is_over) {
        buf_printf(&client->reply->why, "%s", why);
        end(client, exit_code);
    }
}

static void send_question(struct client *client, struct peer *peer);
static void ask_progress(struct client *client, struct peer *peer);

static void on_deadline(void *arg)
{
    struct client *client = (struct client *)arg;
    struct peer *peer = client->pausing;

    client->pausing = NULL;
    if (peer != NULL && client->talk == NULL) {
        ask_progress(client, peer);
        return;
    }
    if (peer != NULL) {
        loop_set_deadline(client->loop, loop_now_ms(client->loop) +
                                            client->options->timeout_ms);
        send_question(client, peer);
        return;
    }
    fail(client, CLI_EXIT_TEMPFAIL,
         client->is_up ? "timed out waiting for the reply"
                       : "timed out connecting");
}

/* --- The call ------------------------------------------------------------- */

/* Begins a call under a new tag. Returns where its frame begins. */
static size_t begin_call(struct client *client, struct buf *out,
                         struct buf *tag)
{
    const struct connection *connection = &client->connection;
    uint32_t words[TAG_WORDS];

    sys_random(words, sizeof(words));
    words[0] &= TAG_WORD0_MASK;
    buf_clear(tag);
    etf_put_reference(tag, bytes_of_string(connection->name),
                      connection->inbox.creation, words, TAG_WORDS);
    if (buf_error(tag) != 0) {
        fail(client, CLI_EXIT_SOFTWARE, "out of memory");
    }
    return connection_begin_call(connection, buf_bytes(tag), out);
}

static void put_plain(struct buf *out, const char *module, const char *function)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, module);
    etf_put_atom(out, function);
    etf_put_nil(out);
}

static void put_question(struct buf *out, const struct client *client)
{
    const struct question *question = client->question;

    if (client->talk != NULL) {
        client->talk->put_call(client->talk->arg, out);
    } else if (question->is_paged) {
        pages_put_call(&client->pages, out);
    } else if (question->put_call != NULL) {
        question->put_call(out, client->options);
    } else {
        put_plain(out, question->module, question->function);
    }
}

static void send_question(struct client *client, struct peer *peer)
{
    struct buf *out = peer_out(peer);
    size_t begin = begin_call(client, out, &client->tag);

    put_question(out, client);
    frame_end(out, begin);
}

static void plan_progress(struct client *client, struct peer *peer)
{
    uint64_t at_ms = loop_now_ms(client->loop) + PROGRESS_PAUSE_MS;

    client->pausing = at_ms < client->end_ms ? peer : NULL;
    loop_set_deadline(client->loop,
                      at_ms < client->end_ms ? at_ms : client->end_ms);
}

static void ask_progress(struct client *client, struct peer *peer)
{
    const struct ask_progress *progress = client->question->progress;
    struct buf *out = peer_out(peer);
    size_t begin = begin_call(client, out, &client->progress_tag);

    put_plain(out, progress->module, progress->function);
    frame_end(out, begin);
    plan_progress(client, peer);
}

static void take_progress(struct client *client, struct bytes answer)
{
    const struct ask_progress *progress = client->question->progress;
    uint64_t left = progress->count(client->options, answer);

    if (left > 0 && left != client->left) {
        client->left = left;
        progress->tell(client->options, left);
    }
}

static void on_up(void *arg, struct peer *peer)
{
    struct client *client = (struct client *)arg;

    client->is_up = true;
    send_question(client, peer);
    if (client->talk == NULL && client->question->progress != NULL) {
        plan_progress(client, peer);
    }
}

static bool is_list(struct bytes result)
{
    enum etf_type type = ETF_TUPLE;

    return etf_type_of(result, &type) == 0 &&
           (type == ETF_LIST || type == ETF_NIL);
}

/* Takes a part of a long list, and asks for the next one. */
static void take_page(struct client *client, struct peer *peer,
                      struct bytes page)
{
    bool has_more = false;
    int rv = pages_take(&client->pages, page, &has_more);

    if (rv != 0) {
        fail(client, CLI_EXIT_SOFTWARE, err_text(rv));
    } else if (has_more) {
        send_question(client, peer);
    } else {
        end(client, CLI_EXIT_OK);
    }
}

/* Takes an answer of several; the next call follows, after a while perhaps. */
static void take_talk(struct client *client, struct peer *peer,
                      struct bytes result)
{
    uint32_t pause_ms = client->talk->take(client->talk->arg, result);

    if (pause_ms == ASK_TALK_ENDS) {
        end(client, CLI_EXIT_OK);
        return;
    }
    client->pausing = peer;
    loop_set_deadline(client->loop, loop_now_ms(client->loop) + pause_ms);
}

/* Takes {Tag, Result}; other messages are none of ours. */
static void take_reply(struct client *client, struct peer *peer,
                       struct bytes message)
{
    struct etf_reader reader = etf_reader_of(message);
    struct bytes tag;
    struct bytes result;

    if (client->is_over || etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_raw(&reader, &tag) != 0 ||
        etf_read_raw(&reader, &result) != 0) {
        return;
    }
    if (bytes_equal(tag, buf_bytes(&client->progress_tag))) {
        take_progress(client, result);
    }
    if (!bytes_equal(tag, buf_bytes(&client->tag))) {
        return;
    }
    if (client->talk != NULL) {
        take_talk(client, peer, result);
        return;
    }
    if (client->question->is_paged && is_list(result)) {
        take_page(client, peer, result);
        return;
    }
    buf_put_bytes(&client->reply->result, result);
    end(client, CLI_EXIT_OK);
}

static void on_frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct client *client = (struct client *)arg;
    struct control control;
    const char *cause = "malformed frame";

    if (control_decode(frame, peer_flags(peer), &control, &cause) != 0) {
        fail(client, CLI_EXIT_UNAVAILABLE, cause);
        return;
    }
    if (control.op == CONTROL_SEND) {
        take_reply(client, peer, control.payload);
    }
}

static void on_down(void *arg, struct peer *peer, const char *reason)
{
    struct client *client = (struct client *)arg;

    (void)peer;
    client->pausing = NULL;
    fail(client, CLI_EXIT_UNAVAILABLE, reason);
}

static void on_dial_failed(void *arg, struct bytes name, const char *reason)
{
    (void)name;
    fail((struct client *)arg, CLI_EXIT_UNAVAILABLE, reason);
}

static void on_typed(void *arg, struct bytes keys)
{
    struct client *client = (struct client *)arg;

    if (keys.size > 0 && client->talk->typed(client->talk->arg, keys)) {
        end(client, CLI_EXIT_OK);
    }
}

/* --- Setting up ----------------------------------------------------------- */

static enum cli_exit open_peers(struct client *client)
{
    const struct peers_config config = {
        .callbacks = {.up = on_up,
                      .frame = on_frame,
                      .down = on_down,
                      .dial_failed = on_dial_failed},
        .arg = client};

    return connection_open(&client->connection, client->options, client->loop,
                           config, &client->reply->why);
}

static void call(struct client *client, uint32_t timeout_ms)
{
    int rv;

    client->end_ms = loop_now_ms(client->loop) + timeout_ms;
    loop_set_deadline(client->loop, client->end_ms);
    rv = connection_dial(&client->connection, &client->options->target);
    if (rv != 0) {
        fail(client, CLI_EXIT_UNAVAILABLE, err_text(rv));
        return;
    }
    rv = loop_run(client->loop);
    ensure(rv == 0);
}

/* Puts the rows of a list into the reply, also if some are missing. */
static void finish_list(struct client *client)
{
    struct ask_reply *reply = client->reply;

    if (reply->result.size > 0 ||
        (client->exit_code != CLI_EXIT_OK && client->pages.count == 0)) {
        return;
    }
    pages_put_list(&client->pages, &reply->result);
    if (client->exit_code != CLI_EXIT_OK) {
        reply->cut_after = client->pages.count;
    }
}

void ask_reply_init(struct ask_reply *reply)
{
    buf_init(&reply->result, ASK_RESULT_SIZE_MAX);
    buf_init(&reply->why, SETTINGS_ERROR_SIZE_MAX);
    reply->cut_after = 0;
}

void ask_reply_close(struct ask_reply *reply)
{
    buf_close(&reply->result);
    buf_close(&reply->why);
}

static enum cli_exit run(struct client *client, uint32_t timeout_ms)
{
    const struct loop_config config = {
        .timer = on_deadline,
        .on_stdin = client->talk != NULL && client->talk->typed != NULL
                        ? on_typed
                        : NULL,
        .arg = client};
    struct ask_reply *reply = client->reply;

    buf_init(&client->tag, REASON_SIZE_MAX);
    buf_init(&client->progress_tag, REASON_SIZE_MAX);
    pages_init(&client->pages);
    client->pages.prefix = client->options->local.prefix;
    client->exit_code = CLI_EXIT_SOFTWARE;
    if (loop_new(&config, &client->loop) == 0) {
        client->exit_code = open_peers(client);
        if (client->exit_code == CLI_EXIT_OK) {
            call(client, timeout_ms);
        }
        if (client->talk == NULL && client->question->is_paged) {
            finish_list(client);
        }
        connection_close(&client->connection);
        loop_free(client->loop);
    }
    if (buf_error(&reply->result) != 0) {
        buf_printf(&reply->why, "%s", err_text(buf_error(&reply->result)));
        client->exit_code = CLI_EXIT_SOFTWARE;
    }
    buf_close(&client->tag);
    buf_close(&client->progress_tag);
    pages_close(&client->pages);
    return client->exit_code;
}

enum cli_exit ask(const struct options *options, uint32_t timeout_ms,
                  struct ask_reply *reply)
{
    struct client client = {.options = options,
                            .question = cli_command(options->command)->question,
                            .reply = reply};

    ensure(client.question != NULL);
    return run(&client, timeout_ms);
}

enum cli_exit ask_talk(const struct options *options,
                       const struct ask_talk *talk, struct ask_reply *reply)
{
    struct client client = {.options = options, .talk = talk, .reply = reply};

    return run(&client, options->timeout_ms);
}
