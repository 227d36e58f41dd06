/* SPDX-License-Identifier: Apache-2.0
 * Nodes without the library. Each connects to a member when it calls it, and
 * has one call at a time. A call that it has given up may still arrive, and
 * take effect. */
#include "base/ensure.h"
#include "base/numbers.h"
#include "dist/control.h"
#include "etf/match.h"
#include "etf/writer.h"
#include "io/peers.h"
#include "lib/signals.h"
#include "sim/cluster/system/system.h"
#include "unit/node/terms.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TERM_SIZE_MAX = 1024 * 1024, TEXT_SIZE = 256, DIAL_MS = 50 };

static struct caller callers[HOSTS - MEMBER_HOSTS];

struct caller *caller_of(size_t host)
{
    return &callers[host - MEMBER_HOSTS];
}

static void end_call(struct caller *caller, struct bytes answer)
{
    buf_put_bytes(&caller->answer, answer);
    if (answer.size > 0) {
        terms_print(&caller->text, answer);
    } else {
        buf_printf(&caller->text, "no answer");
    }
    buf_put_u8(&caller->text, 0);
    ensure(buf_error(&caller->text) == 0);
    caller->is_waiting = false;
    trace("%s gets %.200s", caller->host->name, caller->text.data);
}

static void on_frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct caller *caller = arg;
    struct control control;
    struct bytes answer;
    const char *cause;
    uint64_t number;

    ensure(control_decode(frame, peer_flags(peer), &control, &cause) == 0);
    if (control.op == CONTROL_SEND &&
        TERM_MATCH_TUPLE(control.payload, AS_U64(&number), AS_REST(&answer)) ==
            0 &&
        number == caller->number && caller->is_waiting) {
        end_call(caller, answer);
    }
}

static void on_up(void *arg, struct peer *peer)
{
    (void)arg;
    (void)peer;
}

static void on_down(void *arg, struct peer *peer, const char *reason)
{
    (void)reason;
    on_up(arg, peer);
}

void callers_begin(void)
{
    for (size_t i = MEMBER_HOSTS; i < HOSTS; i++) {
        struct caller *caller = caller_of(i);
        const struct peers_config config = {
            .name = bytes_of_string(world.hosts[i].name),
            .callbacks = {.up = on_up, .frame = on_frame, .down = on_down},
            .arg = caller};
        struct peers *peers;

        caller->host = &world.hosts[i];
        world.current = caller->host;
        ensure(peers_new(NULL, &config, &peers) == 0);
        inbox_init(&caller->inbox, config.name, peers_creation(peers));
        buf_init(&caller->answer, TERM_SIZE_MAX);
        buf_init(&caller->text, (size_t)TERM_SIZE_MAX * 4);
    }
}

void callers_end(void)
{
    for (size_t i = MEMBER_HOSTS; i < HOSTS; i++) {
        struct caller *caller = caller_of(i);

        peers_free(caller->host->peers);
        buf_close(&caller->answer);
        buf_close(&caller->text);
    }
}

static void step(struct caller *caller)
{
    struct host *host = caller->host;

    world.current = host;
    (void)net_receive(host->peers);
    if (caller->is_waiting && world.now_ms >= caller->give_up_ms) {
        end_call(caller, bytes_of(NULL, 0));
    }
    host->due_ms = u64_min(net_due_ms(host->peers),
                           caller->is_waiting ? caller->give_up_ms : NEVER);
    if (host_index(host) != OPERATOR) {
        holder_step(host_index(host));
    }
}

void callers_step(void)
{
    for (size_t i = MEMBER_HOSTS; i < HOSTS; i++) {
        const struct host *host = &world.hosts[i];

        if (world.now_ms >= host->due_ms &&
            world.now_ms >= host->frozen_until_ms) {
            step(caller_of(i));
        }
    }
}

static struct bytes self_of(const struct caller *caller)
{
    return bytes_of(caller->inbox.self, caller->inbox.self_size);
}

void caller_send(struct caller *caller, uint32_t patience_ms,
                 const char *function, struct bytes arguments)
{
    struct host *host = caller->host;
    struct host *member =
        caller->member != NULL ? caller->member : members_any(&host->rng);
    struct peer *peer = world.is_private && host_index(host) != OPERATOR
                            ? NULL
                            : net_connect(host->peers, member);
    const char *colon = strchr(function, ':');
    struct buf message;

    buf_clear(&caller->answer);
    buf_clear(&caller->text);
    if (world.is_traced) {
        terms_print(&caller->text, arguments);
        trace("%s asks %s for %s %.*s", host->name, member->name, function,
              (int)size_min(caller->text.size, TEXT_SIZE), caller->text.data);
        buf_clear(&caller->text);
    }
    caller->member = NULL;
    caller->number++;
    caller->is_waiting = true;
    caller->give_up_ms = world.now_ms + (peer != NULL ? patience_ms : DIAL_MS);
    host_wake(host, caller->give_up_ms);
    if (peer == NULL) {
        return;
    }
    buf_init(&message, TERM_SIZE_MAX);
    etf_put_tuple(&message, 3);
    etf_put_atom(&message, "$gen_call");
    etf_put_tuple(&message, 2);
    etf_put_raw(&message, self_of(caller));
    etf_put_u64(&message, caller->number);
    etf_put_tuple(&message, 3);
    etf_put_atom_bytes(&message,
                       bytes_of(function, (size_t)(colon - function)));
    etf_put_atom(&message, colon + 1);
    etf_put_raw(&message, arguments);
    outbox_send_name(&caller->inbox, "quorate", buf_bytes(&message),
                     peer_out(peer));
    buf_close(&message);
    net_flush(caller->host->peers);
}

void caller_ask(struct caller *caller, uint32_t patience_ms,
                const char *function, const char *format, ...)
{
    char text[TEXT_SIZE];
    struct buf arguments;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    buf_init(&arguments, TERM_SIZE_MAX);
    terms_put(&arguments, text, self_of(caller));
    caller_send(caller, patience_ms, function, buf_bytes(&arguments));
    buf_close(&arguments);
}

bool caller_got(const struct caller *caller, const char *beginning)
{
    return strncmp((const char *)caller->text.data, beginning,
                   strlen(beginning)) == 0;
}

bool caller_is_unclear(const struct caller *caller)
{
    return caller_got(caller, "no answer") ||
           caller_got(caller, "{error,timeout}") ||
           caller_got(caller, "{error,no_quorum}") ||
           caller_got(caller, "{error,busy}");
}

uint64_t caller_number(const struct caller *caller, const char *text)
{
    const char *at = strstr((const char *)caller->text.data, text);

    return at == NULL ? 0 : strtoull(at + strlen(text), NULL, 10);
}
