/* SPDX-License-Identifier: Apache-2.0
 * The message `health`: round trip, every truncation, what becomes an atom. */
#include "base/err.h"
#include "cluster/health_message.h"
#include "lib/test.h"

static struct health_message example(void)
{
    return (struct health_message){
        .wall_ms = 1700000000123,
        .release = bytes_of_string("1.2.3"),
        .abilities = 6,
        .forecasts = {{.used = 1}, {.growth_per_day = -2, .hours = 336}},
        .count = 2,
        .said = {{.name = bytes_of_string("log_full"),
                  .is_critical = true,
                  .since_ms = 5000,
                  .about = bytes_of_string("q2@127.0.0.1"),
                  .detail = bytes_of_string("/var/lib/quorate")},
                 {.name = bytes_of_string("worker_hung"),
                  .since_ms = 1,
                  .about = bytes_of_string("w@127.0.0.1"),
                  .detail = bytes_of_string("")}}};
}

static void comes_back_as_it_went_out(void **state)
{
    const struct health_message message = example();
    struct health_message back;
    struct buf buf;

    (void)state;
    buf_init(&buf, HEALTH_MESSAGE_SIZE_MAX);
    health_message_encode(&buf, &message);
    assert_ok(buf_error(&buf));
    for (size_t size = 0; size < buf.size; size++) {
        /* The message of an older release ends before the abilities. */
        assert_err(health_message_decode(bytes_of(buf.data, size), &back),
                   size == buf.size - 69 ? 0 : ERR_MALFORMED);
    }
    assert_int_equal(back.abilities, 0);
    assert_int_equal(back.forecasts[0].limit, 0);
    buf_put_u32(&buf, 5); /* a later release says more */
    assert_ok(health_message_decode(buf_bytes(&buf), &back));
    assert_int_equal(back.wall_ms, message.wall_ms);
    assert_true(bytes_is(back.release, "1.2.3"));
    assert_int_equal(back.count, 2);
    assert_int_equal(back.abilities, 6);
    assert_int_equal(back.forecasts[0].used, 1);
    assert_true(back.forecasts[1].growth_per_day == -2);
    assert_int_equal(back.forecasts[1].hours, 336);
    assert_true(bytes_is(back.said[0].name, "log_full"));
    assert_true(back.said[0].is_critical);
    assert_int_equal(back.said[0].since_ms, 5000);
    assert_true(bytes_is(back.said[0].about, "q2@127.0.0.1"));
    assert_true(bytes_is(back.said[0].detail, "/var/lib/quorate"));
    assert_true(bytes_is(back.said[1].name, "worker_hung"));
    assert_false(back.said[1].is_critical);
    buf.data[0]++;
    assert_err(health_message_decode(buf_bytes(&buf), &back), ERR_UNSUPPORTED);
    buf_close(&buf);
}

/* A member of 0.6.0 stops reading where a message without notes ends. */
static void notes_follow_all_older_fields(void **state)
{
    struct health_message message = example();
    struct health_message back;
    struct buf without;
    struct buf with;

    (void)state;
    buf_init(&without, HEALTH_MESSAGE_SIZE_MAX);
    buf_init(&with, HEALTH_MESSAGE_SIZE_MAX);
    health_message_encode(&without, &message);
    message.notes[message.note_count++] = message.said[1];
    health_message_encode(&with, &message);
    assert_memory_equal(with.data, without.data, without.size);
    assert_ok(health_message_decode(buf_bytes(&with), &back));
    assert_int_equal(back.count, 2);
    assert_int_equal(back.note_count, 1);
    assert_true(bytes_is(back.notes[0].name, "worker_hung"));
    message.notes[0].name = bytes_of_string("Not a name");
    buf_truncate(&with, 0);
    health_message_encode(&with, &message);
    assert_err(health_message_decode(buf_bytes(&with), &back), ERR_MALFORMED);
    buf_close(&with);
    buf_close(&without);
}

/* Whoever is asked hands it on as an atom. */
static void names_are_looked_at(void **state)
{
    static const struct {
        const char *name;
        const char *about;
    } wrong[] = {{"", "q2@h"},
                 {"Log", "q2@h"},
                 {"a b", "q2@h"},
                 {"a", ""},
                 {"a", "\xff\xfe@h"}};

    (void)state;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        struct health_message message = example();
        struct health_message back;
        struct buf buf;

        message.said[1].name = bytes_of_string(wrong[i].name);
        message.said[1].about = bytes_of_string(wrong[i].about);
        buf_init(&buf, HEALTH_MESSAGE_SIZE_MAX);
        health_message_encode(&buf, &message);
        assert_err(health_message_decode(buf_bytes(&buf), &back),
                   ERR_MALFORMED);
        buf_close(&buf);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(comes_back_as_it_went_out),
        cmocka_unit_test(notes_follow_all_older_fields),
        cmocka_unit_test(names_are_looked_at),
    };

    return cmocka_run_group_tests_name("health_message", tests, NULL, NULL);
}
