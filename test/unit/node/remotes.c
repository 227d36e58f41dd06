/* SPDX-License-Identifier: Apache-2.0
 * Nodes that are no members of ours. */
#include "base/err.h"
#include "dist/control.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "lib/signals.h"
#include "node/links/links.h"
#include "unit/node/fixture.h"
#include "unit/node/terms.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FORMAT_SIZE_MAX = 256 * 1024, BODY_SIZE_MAX = 1024 * 1024 };

/* --- What they hear ------------------------------------------------------- */

static void keep(struct remote *remote, uint32_t number, struct bytes kind,
                 struct bytes body)
{
    struct heard *heard = (struct heard *)calloc(1, sizeof(*heard));
    struct buf text;

    assert_non_null(heard);
    buf_init(&text, BODY_SIZE_MAX);
    terms_print(&text, body);
    buf_put_u8(&text, 0);
    heard->number = number;
    heard->kind = strndup((const char *)kind.data, kind.size);
    heard->text = (const char *)text.data; /* taken */
    heard->raw = bytes_of(malloc(body.size), body.size);
    memcpy((void *)(uintptr_t)heard->raw.data, body.data, body.size);
    list_append(&remote->heard, &heard->link);
}

/* {quorate, 1, Kind, Body}, {quorate, Kind, Body}, or {Number, Result}. */
static void hear(struct remote *remote, struct bytes message)
{
    struct etf_reader reader = etf_reader_of(message);
    struct bytes kind = bytes_of("", 0);
    struct bytes body;
    uint64_t number = 0;
    uint32_t arity;

    assert_ok(etf_read_tuple(&reader, &arity));
    if (arity == 2) {
        assert_ok(etf_read_u64(&reader, &number));
    } else {
        assert_true(etf_take_atom(&reader, "quorate"));
        if (arity == 4) {
            assert_ok(etf_skip(&reader));
        }
        assert_ok(etf_read_atom(&reader, &kind));
    }
    assert_ok(etf_read_raw(&reader, &body));
    keep(remote, (uint32_t)number, kind, body);
}

/* Whatever function it is. */
static void return_arguments(struct remote *remote, const struct call *call)
{
    const struct call_result result = {.type = CALL_VALUE, .value = call->args};

    call_reply(&remote->inbox, &remote->inbox_peer, call, &result,
               peer_out(remote->peer));
}

static void on_frame(void *arg, struct peer *peer, struct bytes frame)
{
    struct remote *remote = (struct remote *)arg;
    struct inbox_event event;
    struct control control;
    const char *cause;

    assert_ok(control_decode(frame, peer_flags(peer), &control, &cause));
    if (control.op == CONTROL_SEND ||
        (control.op == CONTROL_REG_SEND &&
         (bytes_is(control.name, "quorate_member") ||
          bytes_is(control.name, "quorate_credentials")))) {
        hear(remote, control.payload);
        return;
    }
    if (control.op == CONTROL_SPAWN_REPLY) {
        remote->spawned_size = control.result.size;
        memcpy(remote->spawned, control.result.data, control.result.size);
    }
    assert_ok(inbox_receive(&remote->inbox, &remote->inbox_peer, frame,
                            peer_out(peer), &event, &cause));
    if (event.type == INBOX_CALL) {
        return_arguments(remote, &event.call);
    } else if (event.type == INBOX_RESULT) {
        keep(remote, 0, bytes_of_string("result"), event.message);
    }
}

static void on_up(void *arg, struct peer *peer)
{
    struct remote *remote = (struct remote *)arg;

    remote->peer = peer;
    remote->inbox_peer.name = peer_name(peer);
    remote->inbox_peer.flags = peer_flags(peer);
}

static void forget_link(struct remote *remote)
{
    struct inbox_event event;

    while (inbox_next_lost(&remote->inbox, &remote->inbox_peer, &event)) {
    }
    remote->inbox_peer = (struct inbox_peer){.flags = 0};
    remote->peer = NULL;
}

static void on_down(void *arg, struct peer *peer, const char *reason)
{
    (void)peer;
    (void)reason;
    forget_link((struct remote *)arg);
}

/* --- Life ----------------------------------------------------------------- */

void fixture_disconnect(struct fixture *f, struct remote *remote)
{
    (void)f;
    remote_forget(remote);
    if (remote->peers != NULL) {
        forget_link(remote);
        peers_free(remote->peers);
        inbox_close(&remote->inbox);
        remote->peers = NULL;
    }
}

struct remote *fixture_connect(struct fixture *f, size_t index,
                               const char *name, size_t member)
{
    const struct fixture_member *to = &f->members[member];
    struct remote *remote = &f->remotes[index];
    const struct peers_config config = {
        .name = bytes_of_string(name),
        .cookie = bytes_of_string("secret"),
        .listen_address = "127.0.0.1",
        .callbacks = {.up = on_up, .frame = on_frame, .down = on_down},
        .arg = remote};

    fixture_disconnect(f, remote);
    assert_ok(peers_new(f->loop, &config, &remote->peers));
    inbox_init(&remote->inbox, bytes_of_string(name),
               peers_creation(remote->peers));
    assert_ok(peers_dial(remote->peers, bytes_of_string(to->settings.name),
                         "127.0.0.1", to->port));
    await(f, remote->peer != NULL &&
                 links_find(to->node, bytes_of_string(name)) != NULL);
    return remote;
}

/* --- What they say -------------------------------------------------------- */

static struct bytes self_of(const struct remote *remote)
{
    return bytes_of(remote->inbox.self, remote->inbox.self_size);
}

uint32_t remote_ask(struct remote *remote, const char *module,
                    const char *function, const char *format, ...)
{
    static char text[FORMAT_SIZE_MAX];
    struct buf message;
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    remote->asked++;
    buf_init(&message, BODY_SIZE_MAX);
    etf_put_tuple(&message, 3);
    etf_put_atom(&message, "$gen_call");
    etf_put_tuple(&message, 2);
    etf_put_raw(&message, self_of(remote));
    etf_put_u64(&message, remote->asked);
    etf_put_tuple(&message, 3);
    etf_put_atom(&message, module);
    etf_put_atom(&message, function);
    terms_put(&message, text, self_of(remote));
    outbox_send_name(&remote->inbox, "quorate", buf_bytes(&message),
                     peer_out(remote->peer));
    buf_close(&message);
    return remote->asked;
}

void remote_spawn(struct remote *remote, const char *module,
                  const char *function, const char *arguments)
{
    struct outbox_call call = {.module = bytes_of_string(module),
                               .function = bytes_of_string(function)};
    struct buf reference;
    struct buf args;

    buf_init(&reference, INBOX_REFERENCE_SIZE_MAX);
    buf_init(&args, BODY_SIZE_MAX);
    terms_put(&args, arguments, self_of(remote));
    call.args = buf_bytes(&args);
    remote->spawned_size = 0;
    assert_ok(outbox_spawn(&remote->inbox, &remote->inbox_peer, &call,
                           peer_out(remote->peer), &reference));
    buf_close(&reference);
    buf_close(&args);
}

void remote_kill_spawned(struct remote *remote)
{
    outbox_exit2(&remote->inbox, &remote->inbox_peer,
                 bytes_of(remote->spawned, remote->spawned_size),
                 bytes_of("w\4kill", 6), peer_out(remote->peer));
}

void remote_tell(struct remote *remote, const char *name, const char *kind,
                 const char *format, ...)
{
    static char text[FORMAT_SIZE_MAX];
    struct buf *out = peer_out(remote->peer);
    size_t begin = outbox_begin(&remote->inbox, name, kind, out);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    terms_put(out, text, self_of(remote));
    outbox_end(out, begin);
}

void remote_tell_bytes(struct remote *remote, const char *name,
                       const char *kind, struct bytes binary)
{
    struct buf *out = peer_out(remote->peer);
    size_t begin = outbox_begin(&remote->inbox, name, kind, out);

    etf_put_binary(out, binary);
    outbox_end(out, begin);
}

/* --- What they have heard ------------------------------------------------- */

static const char *find(const struct remote *remote, uint32_t number,
                        const char *kind, uint32_t *ret_count)
{
    const char *text = NULL;

    *ret_count = 0;
    LIST_FOREACH (item, &remote->heard) {
        const struct heard *heard = LIST_ENTRY(item, struct heard, link);

        if (heard->number == number && strcmp(heard->kind, kind) == 0) {
            *ret_count += 1;
            text = heard->text;
        }
    }
    return text;
}

const char *remote_answer(const struct remote *remote, uint32_t number)
{
    uint32_t count;

    return find(remote, number, "", &count);
}

uint32_t remote_count_answers(const struct remote *remote, uint32_t number)
{
    uint32_t count;

    (void)find(remote, number, "", &count);
    return count;
}

const char *remote_heard(const struct remote *remote, const char *kind)
{
    uint32_t count;

    return find(remote, 0, kind, &count);
}

uint32_t remote_count(const struct remote *remote, const char *kind)
{
    uint32_t count;

    (void)find(remote, 0, kind, &count);
    return count;
}

void remote_forget(struct remote *remote)
{
    struct list *first;

    while ((first = list_take_first(&remote->heard)) != NULL) {
        struct heard *heard = LIST_ENTRY(first, struct heard, link);

        free((void *)(uintptr_t)heard->kind);
        free((void *)(uintptr_t)heard->text);
        free((void *)(uintptr_t)heard->raw.data);
        free(heard);
    }
}

const char *fixture_await_answer(struct fixture *f, struct remote *remote,
                                 uint32_t number)
{
    await(f, remote_answer(remote, number) != NULL);
    return remote_answer(remote, number);
}

void assert_has(const char *text, const char *part)
{
    if (strstr(text, part) == NULL) {
        fail_msg("'%s' is not in: %s", part, text);
    }
}

uint64_t number_of(const char *text, const char *key)
{
    char word[64];
    const char *at;

    (void)snprintf(word, sizeof(word), "%s=>", key);
    at = strstr(text, word);
    assert_non_null(at);
    return strtoull(at + strlen(word), NULL, 10);
}

/* --- Workers -------------------------------------------------------------- */

void fixture_keep_leases(struct fixture *f)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(f, i, "ttl_leader_ms", "600000");
    }
}

void worker_attach(struct remote *remote, const char *incarnation,
                   uint64_t clock, const char *running, const char *more)
{
    remote_tell(remote, "quorate", "attach",
                "#{pid => @, incarnation => \"%s\", clock => %llu, "
                "connects_manually => false, "
                "capacity => #{cpu => 4000, memory => 4000}, running => %s%s}",
                incarnation, (unsigned long long)clock, running, more);
}

struct remote *fixture_worker(struct fixture *f, size_t index, const char *name,
                              const char *running)
{
    struct remote *remote = fixture_connect(f, index, name, 0);

    worker_attach(remote, WORKER_RUN, 1000, running, "");
    await(f, remote_heard(remote, "attached") != NULL);
    return remote;
}

const char *worker_create(struct fixture *f, struct remote *worker,
                          const char *id, const char *options)
{
    uint32_t started = remote_count(worker, "start");
    uint32_t number =
        remote_ask(worker, "quorate", "create_sandbox",
                   "[\"%s\", {m, start_link, []}, %s]", id, options);

    await(f, remote_count(worker, "start") > started);
    remote_tell(
        worker, "quorate", "started", "{\"%s\", %llu, @}", id,
        (unsigned long long)number_of(remote_heard(worker, "start"), "epoch"));
    return fixture_await_answer(f, worker, number);
}
