/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/client/connection.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "dist/control.h"
#include "dist/frame.h"
#include "dist/signal.h"
#include "etf/build.h"
#include "etf/match.h"
#include "io/loop.h"
#include "io/sys.h"
#include "io/tls.h"
#include "security/pattern.h"
#include "settings/text.h"

#include <stdio.h>

/* Returns the cookie file that a member with these settings uses for a peer of
 * this name. So a command with the member's own configuration is accepted. */
static const char *cookie_file(const struct settings *settings,
                               const char *name)
{
    for (uint32_t i = 0; i < settings->peer_cookie_count; i++) {
        const struct settings_peer_cookie *row = &settings->peer_cookies[i];

        if (pattern_matches(bytes_of_string(row->pattern),
                            bytes_of_string(name))) {
            return row->file;
        }
    }
    return settings->cookie_file;
}

static int read_cookie(const struct options *options, const char *name,
                       struct buf *ret_cookie, struct buf *ret_alternate,
                       struct buf *why)
{
    const char *file = cookie_file(&options->settings, name);
    int rv;

    if (options->cookie != NULL) {
        buf_init(ret_cookie, strlen(options->cookie));
        buf_put_bytes(ret_cookie,
                      text_trimmed(bytes_of_string(options->cookie)));
        return buf_error(ret_cookie);
    }
    if (file[0] == '\0') {
        buf_printf(why, "no cookie found; give --cookie-file FILE");
        return ERR_NOT_FOUND;
    }
    rv = sys_read_cookie(file, ret_cookie, why);
    return rv != 0 ? rv : sys_read_alternate_cookie(file, ret_alternate, why);
}

static void lose_link(struct connection *connection, const char *reason)
{
    connection->peer = NULL;
    connection->is_dialling = false;
    (void)snprintf(connection->reason, sizeof(connection->reason), "%s",
                   reason);
    connection->lost(connection->arg);
    loop_stop(connection->loop);
}

static void on_up(void *arg, struct peer *peer)
{
    struct connection *connection = (struct connection *)arg;

    connection->peer = peer;
    connection->is_dialling = false;
    connection->was_up = true;
    connection->reason[0] = '\0';
    loop_stop(connection->loop);
}

/* Takes {Reference, Result}; other messages are none of ours. The reference
 * ends with the tag. */
static void take_reply(struct connection *connection, struct bytes message)
{
    struct bytes reference = term_at(message, 0);
    struct bytes answer = {0};

    if (reference.size >= 8 &&
        TERM_MATCH_TUPLE(message, AS_ANY, AS_REST(&answer)) == 0) {
        uint64_t tag = big_endian_get(reference.data + reference.size - 8, 8);

        connection->answered(connection->arg, tag, answer);
        loop_stop(connection->loop);
    }
}

static void on_frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct control control;
    const char *cause = "malformed frame";

    if (control_decode(frame, peer_flags(peer), &control, &cause) != 0) {
        peer_cut(peer, cause);
    } else if (control.op == CONTROL_SEND) {
        take_reply((struct connection *)arg, control.payload);
    }
}

static void on_down(void *arg, struct peer *peer, const char *reason)
{
    (void)peer;
    lose_link((struct connection *)arg, reason);
}

static void on_dial_failed(void *arg, struct bytes name, const char *reason)
{
    (void)name;
    lose_link((struct connection *)arg, reason);
}

static void on_timer(void *arg)
{
    loop_stop(((struct connection *)arg)->loop);
}

int connection_open(struct connection *connection,
                    const struct options *options, struct buf *why)
{
    const struct loop_config loop = {.timer = on_timer, .arg = connection};
    struct peers_config config = {.callbacks = {.up = on_up,
                                                .frame = on_frame,
                                                .down = on_down,
                                                .dial_failed = on_dial_failed},
                                  .arg = connection};
    struct buf cookie;
    struct buf alternate;
    int rv;

    buf_init(&cookie, 0);
    buf_init(&alternate, 0);
    rv = tls_open(&options->settings, &connection->tls, why);
    if (rv == 0) {
        client_name_make(connection->tls, connection->name);
        rv = read_cookie(options, connection->name, &cookie, &alternate, why);
    }
    if (rv != 0) {
        buf_wipe(&cookie);
        return ERR_REFUSED;
    }
    config.name = bytes_of_string(connection->name);
    config.cookie = buf_bytes(&cookie);
    config.alternate = buf_bytes(&alternate);
    config.is_tls_optional = options->settings.tls_optional;
    config.tls = connection->tls;
    rv = loop_new(&loop, &connection->loop);
    rv =
        rv != 0 ? rv : peers_new(connection->loop, &config, &connection->peers);
    buf_wipe(&cookie);
    buf_wipe(&alternate);
    if (rv != 0) {
        return ERR_NOMEM;
    }
    inbox_init(&connection->inbox, config.name,
               peers_creation(connection->peers));
    return 0;
}

void connection_close(struct connection *connection)
{
    peers_free(connection->peers);
    tls_free(connection->tls);
    loop_free(connection->loop);
}

void connection_dial(struct connection *connection,
                     const struct options_target *target)
{
    int rv;

    if (connection->peer != NULL || connection->is_dialling) {
        return;
    }
    connection->is_dialling = true;
    rv = peers_dial(connection->peers, bytes_of_string(target->name),
                    target->has_address ? target->address.host : NULL,
                    target->has_address ? target->address.port : 0);
    if (rv != 0) {
        lose_link(connection, err_text(rv));
    }
}

void connection_call(struct connection *connection, uint64_t tag,
                     struct bytes call)
{
    /* A virtual machine accepts only 18 bits in the first word. */
    const uint32_t words[3] = {0, (uint32_t)(tag >> 32), (uint32_t)tag};
    struct buf *out = peer_out(connection->peer);
    size_t begin = signal_begin_send_name(&connection->inbox, "quorate", out);

    TERM_PUT_TUPLE(out, OF_ATOM("$gen_call"), OF_TUPLE(OF_NEXT, OF_NEXT),
                   OF_NEXT);
    signal_put_self(&connection->inbox, out);
    etf_put_reference(out, bytes_of_string(connection->name),
                      connection->inbox.creation, words, 3);
    etf_put_raw(out, call);
    frame_end(out, begin);
}

void connection_wait(struct connection *connection, uint32_t ms)
{
    loop_set_deadline(connection->loop, loop_now_ms(connection->loop) + ms);
    ensure(loop_run(connection->loop) == 0);
}
