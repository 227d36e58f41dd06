/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/arguments/own_address.h"

#include "base/ensure.h"
#include "settings/text.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <string.h>

static bool is_numeric(const char *host)
{
    uint8_t address[sizeof(struct in6_addr)];

    return inet_pton(AF_INET, host, address) == 1 || strchr(host, ':') != NULL;
}

/* Chooses an address of a host: the first one of IPv4, which Erlang nodes use
 * by default; or else the first one. */
static const struct addrinfo *choose(const struct addrinfo *addresses)
{
    for (const struct addrinfo *at = addresses; at != NULL; at = at->ai_next) {
        if (at->ai_family == AF_INET) {
            return at;
        }
    }
    return addresses;
}

static bool is_loopback(const char *host)
{
    return strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0 ||
           text_is(bytes_of_string(host), "localhost");
}

/* Returns whether another member has an address on another host. */
static bool has_others(const struct settings *settings,
                       const struct settings_member *members, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const char *host = members[i].address.host;

        if (!is_loopback(host) && strcmp(host, settings->listen.host) != 0) {
            return true;
        }
    }
    return false;
}

/* Returns whether other hosts can't reach this address. On Debian, /etc/hosts
 * maps a host's own name to 127.0.1.1. */
static bool is_out_of_reach(const struct settings *settings,
                            const char *address)
{
    return is_loopback(address) && !is_loopback(settings->listen.host) &&
           (has_others(settings, settings->members, settings->member_count) ||
            has_others(settings, settings->joins, settings->join_count));
}

/* Replaces the host of an address by its numeric form. */
static enum cli_exit resolve(struct settings_address *listen, const char *flag,
                             struct buf *error)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *addresses = NULL;
    const struct addrinfo *chosen;
    char address[sizeof(listen->host)];
    int rv;

    if (listen->text[0] == '\0' || is_numeric(listen->host)) {
        return CLI_EXIT_OK;
    }
    rv = getaddrinfo(listen->host, NULL, &hints, &addresses);
    if (rv == 0) {
        chosen = choose(addresses);
        ensure(chosen != NULL);
        rv = getnameinfo(chosen->ai_addr, chosen->ai_addrlen, address,
                         sizeof(address), NULL, 0, NI_NUMERICHOST);
        freeaddrinfo(addresses);
    }
    if (rv != 0) {
        /* A container can start before its name is known. */
        buf_printf(error,
                   "cannot listen on %s: the host name does not resolve yet "
                   "(%s); try again, or give --%s ADDR:PORT",
                   listen->text, gai_strerror(rv), flag);
        return CLI_EXIT_TEMPFAIL;
    }
    memcpy(listen->host, address, sizeof(address));
    return CLI_EXIT_OK;
}

enum cli_exit own_address_find(struct settings *settings, struct buf *error)
{
    struct settings_address listen = settings->listen;
    enum cli_exit code = resolve(&listen, "listen", error);

    if (code != CLI_EXIT_OK) {
        return code;
    }
    if (is_out_of_reach(settings, listen.host)) {
        buf_printf(error,
                   "other hosts cannot reach %s: the name resolves to the "
                   "loopback address %s (see /etc/hosts); give --listen "
                   "ADDR:PORT with an address of the network, or 0.0.0.0:PORT",
                   listen.text, listen.host);
        return CLI_EXIT_CONFIG;
    }
    settings->listen = listen;
    return resolve(&settings->http_listen, "http-listen", error);
}
