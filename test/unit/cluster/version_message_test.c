/* SPDX-License-Identifier: Apache-2.0
 * The message `version`: round trip, every truncation, words of later ones. */
#include "base/err.h"
#include "cluster/version_message.h"
#include "lib/test.h"

static void comes_back_as_it_went_out(void **state)
{
    const struct version_message message = {.word = VERSION_READY,
                                            .known = 3,
                                            .cluster = 1,
                                            .target = 2,
                                            .term = 99,
                                            .is_held = true,
                                            .floor = 9};
    struct version_message back;
    struct buf buf;

    (void)state;
    buf_init(&buf, 1024);
    version_message_encode(&buf, &message);
    for (size_t size = 0; size < buf.size; size++) {
        /* That of 0.13 ends before the floor. */
        assert_err(version_message_decode(bytes_of(buf.data, size), &back),
                   size + 4 < buf.size ? ERR_MALFORMED : 0);
        assert_true(size + 4 < buf.size || back.floor == 0);
    }
    buf_put_u32(&buf, 5); /* a later member says more */
    assert_ok(version_message_decode(buf_bytes(&buf), &back));
    assert_int_equal(back.word, VERSION_READY);
    assert_int_equal(back.known, 3);
    assert_int_equal(back.cluster, 1);
    assert_int_equal(back.target, 2);
    assert_int_equal(back.term, 99);
    assert_true(back.is_held);
    assert_int_equal(back.floor, 9);
    buf.data[0] = VERSION_READY + 1;
    assert_err(version_message_decode(buf_bytes(&buf), &back), ERR_MALFORMED);
    buf_close(&buf);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(comes_back_as_it_went_out),
    };

    return cmocka_run_group_tests_name("version_message", tests, NULL, NULL);
}
