/* SPDX-License-Identifier: Apache-2.0
 * Several calls, answers or other items in one message. */
#include "dist/batch.h"
#include "dist/control.h"
#include "dist/frame.h"
#include "etf/match.h"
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

static void add(struct fixture *fixture, struct batch *batch, const char *kind,
                size_t size)
{
    static const uint8_t zeros[BATCH_FULL_SIZE];
    struct buf *out = &fixture->out;

    batch_begin_item(
        batch, out, outbox_begin(&fixture->inbox, "quorate_member", kind, out));
    etf_put_binary(out, bytes_of(zeros, size));
    batch_end_item(batch, out);
}

/* Removes the first frame of the output, and returns how many items it has. */
static uint32_t take_items(struct fixture *fixture)
{
    struct control control;
    const char *cause = NULL;
    struct bytes frame;
    struct bytes list;
    uint32_t count = 0;
    size_t used;

    assert_ok(
        frame_next(buf_bytes(&fixture->out), FRAME_SIZE_MAX, &frame, &used));
    if (frame.size > 0) {
        assert_ok(control_decode(frame, fixture->peer.flags, &control, &cause));
        assert_ok(TERM_MATCH(control.payload,
                             AS_TUPLE(AS_ANY, AS_ANY, AS_ANY, AS_RAW(&list))));
        TERM_FOREACH (item, list) {
            count += term_has_type(item, ETF_BINARY);
        }
    }
    buf_consume(&fixture->out, used);
    return count;
}

static void only_the_last_frame_grows(void **state)
{
    static const uint32_t counts[] = {2, 1, 0, 1, BATCH_ITEMS_MAX, 2, 1};
    struct batch batch = {0};
    struct fixture fixture;

    (void)state;
    fixture_open(&fixture);
    add(&fixture, &batch, "a", 1);
    add(&fixture, &batch, "a", 0);
    add(&fixture, &batch, "b", 1);
    buf_put_u32(&fixture.out, 0); /* a tick */
    add(&fixture, &batch, "b", 1);
    for (int i = 0; i <= BATCH_ITEMS_MAX; i++) {
        add(&fixture, &batch, "c", 1);
    }
    add(&fixture, &batch, "c", BATCH_FULL_SIZE);
    add(&fixture, &batch, "c", 1);
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        assert_int_equal(take_items(&fixture), counts[i]);
    }
    assert_out(&fixture, "");
    fixture_close(&fixture);
}

static void a_full_output_keeps_its_error(void **state)
{
    struct fixture fixture;

    (void)state;
    fixture_open(&fixture);
    for (size_t size = 0; size < 300; size++) {
        struct batch batch = {0};

        buf_close(&fixture.out);
        buf_init(&fixture.out, size);
        for (int i = 0; i < 4; i++) {
            add(&fixture, &batch, "a", 100);
        }
        assert_int_equal(buf_error(&fixture.out), ERR_LIMIT);
    }
    fixture_close(&fixture);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_one_is_a_call),
        cmocka_unit_test(what_is_no_request_is_answered),
        cmocka_unit_test(without_a_caller_nothing_happens),
        cmocka_unit_test(only_the_last_frame_grows),
        cmocka_unit_test(a_full_output_keeps_its_error),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
