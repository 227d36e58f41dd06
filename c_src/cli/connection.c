/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/connection.h"

#include "base/err.h"
#include "dist/signal.h"
#include "etf/writer.h"
#include "io/sys.h"
#include "io/tls.h"
#include "security/pattern.h"
#include "settings/text.h"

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

enum cli_exit connection_open(struct connection *connection,
                              const struct options *options, struct loop *loop,
                              struct peers_config config, struct buf *why)
{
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
        return CLI_EXIT_CONFIG;
    }
    config.name = bytes_of_string(connection->name);
    config.cookie = buf_bytes(&cookie);
    config.alternate = buf_bytes(&alternate);
    config.is_tls_optional = options->settings.tls_optional;
    config.tls = connection->tls;
    rv = peers_new(loop, &config, &connection->peers);
    buf_wipe(&cookie);
    buf_wipe(&alternate);
    if (rv != 0) {
        return CLI_EXIT_SOFTWARE;
    }
    inbox_init(&connection->inbox, config.name,
               peers_creation(connection->peers));
    return CLI_EXIT_OK;
}

void connection_close(struct connection *connection)
{
    peers_free(connection->peers);
    tls_free(connection->tls);
    connection->peers = NULL;
    connection->tls = NULL;
}

int connection_dial(struct connection *connection,
                    const struct options_target *target)
{
    return peers_dial(connection->peers, bytes_of_string(target->name),
                      target->has_address ? target->address.host : NULL,
                      target->has_address ? target->address.port : 0);
}

size_t connection_begin_call(const struct connection *connection,
                             struct bytes tag, struct buf *out)
{
    size_t begin = signal_begin_send_name(&connection->inbox, "quorate", out);

    etf_put_tuple(out, 3);
    etf_put_atom(out, "$gen_call");
    etf_put_tuple(out, 2);
    signal_put_self(&connection->inbox, out);
    etf_put_raw(out, tag);
    return begin;
}
