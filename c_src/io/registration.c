/* SPDX-License-Identifier: Apache-2.0
 * Keeps this node registered with the epmd of its host. A registration lasts as
 * long as its connection. After a loss the node registers again, with growing
 * pauses. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "dist/epmd.h"
#include "dist/node_name.h"
#include "io/peers_internal.h"
#include "io/sys.h"

struct registration {
    struct peers *peers;
    struct epmd_client *client; /* NULL: no attempt is running */
    bool is_registered;
    bool may_be_taken;   /* epmd refused the name, or has not answered yet */
    uint64_t started_ms; /* start of the current attempt */
    uint64_t retry_ms;   /* time of the next attempt */
    uint64_t pause_ms;   /* pause after the next failure */
    const char *told;    /* last logged reason; NULL: none */
};

static const char name_taken[] = "the name is registered by another process";

/* Handles the end of the connection: the next attempt follows after a pause. */
static void lost(struct registration *registration, const char *reason)
{
    const struct peers *peers = registration->peers;
    uint64_t half_ms = registration->pause_ms / 2;
    uint64_t chance;

    sys_random(&chance, sizeof(chance));
    registration->client = NULL;
    registration->is_registered = false;
    registration->may_be_taken = reason == name_taken;
    /* Half of the pause is random, since all nodes of a host lose epmd at the
     * same time. */
    registration->retry_ms =
        loop_now_ms(peers->loop) + half_ms + chance % (half_ms + 1);
    /* The start of an application may be waiting for the name. */
    registration->pause_ms *= reason == name_taken ? 1 : 2;
    if (registration->pause_ms > peers->timing.epmd_retry_max_ms) {
        registration->pause_ms = peers->timing.epmd_retry_max_ms;
    }
    if (registration->told != reason) {
        registration->told = reason;
        log_line(LOG_WARN, "epmd_lost", "port=%u reason=\"%s\"",
                 (unsigned)peers->epmd_port, reason);
    }
}

static void on_epmd(void *arg, int status, struct bytes input)
{
    struct registration *registration = (struct registration *)arg;
    uint32_t creation;
    size_t used;
    int rv;

    if (status != 0) {
        lost(registration, status == ERR_REFUSED
                               ? "epmd cannot be reached"
                               : "epmd closed the connection");
        return;
    }
    if (registration->is_registered) {
        return; /* epmd sends nothing more; ignored if it does */
    }
    rv = epmd_decode_alive(input, &creation, &used);
    if (rv == ERR_TRUNCATED) {
        return;
    }
    if (rv != 0) {
        epmd_client_free(registration->client);
        lost(registration,
             rv == ERR_REFUSED ? name_taken : "the answer is malformed");
        return;
    }
    registration->is_registered = true;
    registration->may_be_taken = false;
    registration->told = NULL;
    registration->pause_ms = registration->peers->timing.epmd_retry_min_ms;
    log_line(LOG_INFO, "epmd_registered", "name=%.*s port=%u",
             (int)registration->peers->name.size,
             (const char *)registration->peers->name.data,
             (unsigned)registration->peers->port);
}

/* Returns whether this host has ::1, but no IPv4 loopback address. */
static bool is_ipv6_only(void)
{
    uv_interface_address_t *all = NULL;
    bool has_ipv4 = false;
    bool has_ipv6 = false;
    int count = 0;

    if (uv_interface_addresses(&all, &count) != 0) {
        return false;
    }
    for (int i = 0; i < count; i++) {
        if (all[i].is_internal != 0) {
            bool is_ipv4 = all[i].address.address4.sin_family == AF_INET;

            has_ipv4 = has_ipv4 || is_ipv4;
            has_ipv6 = has_ipv6 || !is_ipv4;
        }
    }
    uv_free_interface_addresses(all, count);
    return has_ipv6 && !has_ipv4;
}

static void attempt(struct registration *registration)
{
    struct peers *peers = registration->peers;
    struct sockaddr_in address;
    struct sockaddr_in6 address6;
    const void *any = is_ipv6_only() ? (void *)&address6 : (void *)&address;
    struct bytes alive;
    struct bytes host;
    struct buf request;
    int rv;

    ensure(node_name_split(buf_bytes(&peers->name), &alive, &host) == 0);
    ensure(uv_ip4_addr("127.0.0.1", peers->epmd_port, &address) == 0);
    ensure(uv_ip6_addr("::1", peers->epmd_port, &address6) == 0);
    registration->started_ms = loop_now_ms(peers->loop);
    buf_init(&request, EPMD_RESPONSE_MAX);
    epmd_encode_alive(&request, alive, peers->port);
    rv = buf_error(&request);
    if (rv == 0) {
        rv = epmd_client_new(peers, (const struct sockaddr *)any,
                             buf_bytes(&request), on_epmd, registration,
                             &registration->client);
    }
    buf_close(&request);
    if (rv != 0) {
        lost(registration, "epmd cannot be reached");
    }
}

void registration_sweep(struct registration *registration, uint64_t now_ms)
{
    const struct peers_timing *timing = &registration->peers->timing;

    if (registration->client == NULL) {
        if (now_ms >= registration->retry_ms) {
            attempt(registration);
        }
    } else if (!registration->is_registered &&
               now_ms - registration->started_ms > timing->handshake_ms) {
        epmd_client_free(registration->client);
        lost(registration, "epmd does not answer");
    }
}

int registration_new(struct peers *peers,
                     struct registration **ret_registration)
{
    struct registration *registration = mem_alloc(sizeof(*registration));

    if (registration == NULL) {
        return ERR_NOMEM;
    }
    registration->peers = peers;
    registration->may_be_taken = true;
    registration->pause_ms = peers->timing.epmd_retry_min_ms;
    attempt(registration);
    *ret_registration = registration;
    return 0;
}

bool peers_name_may_be_taken(const struct peers *peers)
{
    return peers->registration != NULL && peers->registration->may_be_taken;
}

void registration_free(struct registration *registration)
{
    if (registration != NULL) {
        epmd_client_free(registration->client);
        mem_free(registration);
    }
}
