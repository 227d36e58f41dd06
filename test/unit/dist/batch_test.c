/* SPDX-License-Identifier: Apache-2.0
 * Calls of which a node has sent several in one message. */
#include "peer.h"

/* {{Pid, tag}, Request}, the request as a literal in external form. */
static void put_item(struct buf *item, const char *request, size_t size)
{
    etf_put_tuple(item, 2);
    etf_put_tuple(item, 2);
    put_peer_pid(item);
    etf_put_atom(item, "tag");
    etf_put_binary(item, bytes_of(request, size));
}

static bool open_item(struct fixture *fixture, const struct buf *item)
{
    assert_ok(buf_error(item));
    return inbox_open_batched(&fixture->inbox, &fixture->peer, buf_bytes(item),
                              &fixture->out, &fixture->event);
}

static void each_one_is_a_call(void **state)
{
    static const char request[] = "\203h\3w\1mw\1fl\0\0\0\1a\1j";
    struct fixture fixture;
    struct buf item;

    (void)state;
    fixture_open(&fixture);
    buf_init(&item, 10000);
    put_item(&item, request, sizeof(request) - 1);
    assert_true(open_item(&fixture, &item));
    assert_int_equal(fixture.event.type, INBOX_CALL);
    assert_int_equal(fixture.event.call.kind, CALL_GEN);
    assert_true(fixture.event.call.is_batched);
    assert_bytes(fixture.event.call.module, "m", 1);
    assert_bytes(fixture.event.call.function, "f", 1);
    assert_bytes(fixture.event.call.args, "l\0\0\0\1a\1j", 8);
    assert_int_equal(fixture.event.call.arity, 1);
    assert_out(&fixture, "");
    buf_close(&item);
    fixture_close(&fixture);
}

/* The others of the message are not harmed. */
static void what_is_no_request_is_answered(void **state)
{
    static const char bad[] = "w\6badargw\7request";
    static const char deep[] = "w\5limitw\5depth";
    static const char *const requests[] = {
        "",                    /* nothing */
        "w\3foo",              /* no version */
        "\203h\3w\1mw\1f",     /* cut short */
        "\203w\3foo",          /* no call */
        "\203w\3fooj",         /* something behind it */
        "\203h\3w\1mw\1fw\1a", /* arguments that are no list */
    };
    struct fixture fixture;
    struct buf request;
    struct buf item;

    (void)state;
    fixture_open(&fixture);
    buf_init(&item, 10000);
    buf_init(&request, 10000);
    for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
        buf_clear(&item);
        put_item(&item, requests[i], strlen(requests[i]));
        assert_false(open_item(&fixture, &item));
        assert_true(out_contains(&fixture, bad, sizeof(bad) - 1));
        buf_clear(&fixture.out);
    }
    buf_put_u8(&request, 131);
    for (int i = 0; i < 1000; i++) {
        etf_put_tuple(&request, 1);
    }
    etf_put_nil(&request);
    buf_clear(&item);
    put_item(&item, (const char *)request.data, request.size);
    assert_false(open_item(&fixture, &item));
    assert_true(out_contains(&fixture, deep, sizeof(deep) - 1));
    buf_close(&request);
    buf_close(&item);
    fixture_close(&fixture);
}

static void without_a_caller_nothing_happens(void **state)
{
    static const char *const items[] = {"a\1", "h\2w\4fromw\3foo",
                                        "h\1w\4from"};
    struct fixture fixture;

    (void)state;
    fixture_open(&fixture);
    for (size_t i = 0; i < sizeof(items) / sizeof(items[0]); i++) {
        assert_false(inbox_open_batched(&fixture.inbox, &fixture.peer,
                                        bytes_of(items[i], strlen(items[i])),
                                        &fixture.out, &fixture.event));
    }
    assert_out(&fixture, "");
    fixture_close(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_one_is_a_call),
        cmocka_unit_test(what_is_no_request_is_answered),
        cmocka_unit_test(without_a_caller_nothing_happens),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
