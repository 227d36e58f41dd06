/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "base/rng.h"
#include "lib/test.h"
#include "state/chain.h"

#define TEXT(literal)      bytes_of(literal, sizeof(literal) - 1)
#define COPY(size, offset) "\0\0\0" size "\0\0\0" offset
#define INSERT(size)       "\200\0\0" size

static struct chain chain;

static void put(struct buf *out, enum chain_kind kind, uint64_t seq,
                uint32_t size, struct bytes body)
{
    buf_put_u8(out, (uint8_t)kind);
    buf_put_u8(out, seq == 4); /* 3 was dropped */
    buf_put_u64(out, 7);
    buf_put_u64(out, seq);
    buf_put_u64(out, 1000 * seq);
    buf_put_u32(out, size);
    buf_put_u32(out, 0);
    buf_put_u16(out, 0);
    buf_put_u32(out, (uint32_t)body.size);
    buf_put_bytes(out, body);
}

static void begin(struct buf *out)
{
    buf_init(out, 1 << 22);
    buf_put_bytes(out, TEXT("\310QH\1"));
}

static void given_chain(struct buf *out)
{
    begin(out);
    put(out, CHAIN_FROM_NEXT, 1, 4, TEXT(COPY("\2", "\0") INSERT("\2") "ap"));
    put(out, CHAIN_FROM_NEXT, 2, 4, TEXT(COPY("\4", "\0")));
    put(out, CHAIN_WHOLE, 4, 5, TEXT("hello"));
    put(out, CHAIN_FROM_PREVIOUS, 5, 6,
        TEXT(INSERT("\1") "s" COPY("\5", "\0")));
    put(out, CHAIN_FROM_PREVIOUS, 6, 3, TEXT(COPY("\3", "\0")));
    assert_ok(chain_read(buf_bytes(out), &chain));
}

static void patches_apply_in_both_directions(void **state)
{
    static const char *const contents[] = {"heap", "hell", "hello", "shello",
                                           "she"};
    static struct chain single;
    struct buf value;

    (void)state;
    given_chain(&value);
    assert_int_equal(chain.count, 5);
    for (uint32_t i = 0; i < chain.count; i++) {
        struct buf bytes;

        buf_init(&bytes, 1 << 16);
        assert_ok(chain_extract(&chain, i, &bytes));
        assert_ok(chain_read(buf_bytes(&bytes), &single));
        assert_true(
            bytes_equal(single.records[0].body, bytes_of_string(contents[i])));
        buf_close(&bytes);
    }
    buf_close(&value);
}

/* Appends an operation that copies a range, and its effect. */
static void put_copy(struct bytes base, uint32_t offset, uint32_t end,
                     struct buf *patch, struct buf *result)
{
    if (end > offset) {
        buf_put_u32(patch, end - offset);
        buf_put_u32(patch, offset);
        buf_put(result, base.data + offset, end - offset);
    }
}

/* Each patch cuts the content twice, swaps its ends, and inserts a number. So
 * the pieces are joined many times. The last byte of each content is a timer.
 */
static void thousands_of_patches_apply(void **state)
{
    static struct chain bare;
    struct buf contents[2];
    struct buf value;
    struct buf other;
    struct rng rng;

    (void)state;
    rng_init(&rng, 1);
    buf_init(&contents[0], 1 << 20);
    buf_init(&contents[1], 1 << 20);
    buf_init(&other, CHAIN_SIZE_MAX);
    begin(&value);
    buf_put_bytes(&contents[1], TEXT("hello"));
    put(&value, CHAIN_WHOLE, 1, 5, TEXT("hello"));
    for (uint32_t seq = 2; seq <= 3000; seq++) {
        struct bytes base = buf_bytes(&contents[(seq - 1) % 2]);
        struct buf *next = &contents[seq % 2];
        uint32_t second = (uint32_t)rng_below(&rng, base.size);
        uint32_t first = (uint32_t)rng_below(&rng, second + 1);

        buf_clear(&other);
        buf_clear(next);
        put_copy(base, second, (uint32_t)base.size, &other, next);
        put_copy(base, first, second, &other, next);
        buf_put_bytes(&other, TEXT(INSERT("\4")));
        buf_put_u32(&other, seq);
        buf_put_u32(next, seq);
        put_copy(base, 0, first, &other, next);
        put(&value, CHAIN_FROM_PREVIOUS, seq, (uint32_t)next->size,
            buf_bytes(&other));
    }
    assert_ok(chain_read(buf_bytes(&value), &chain));
    buf_clear(&other);
    assert_ok(chain_extract(&chain, chain.count - 1, &other));
    assert_memory_equal(other.data + other.size - contents[0].size,
                        contents[0].data, contents[0].size);

    for (uint32_t i = 0; i < chain.count; i++) {
        chain.records[i].state_size--;
        chain.records[i].timers_size = 1;
    }
    buf_clear(&other);
    assert_ok(chain_without_timers(&chain, &other));
    assert_ok(chain_read(buf_bytes(&other), &bare));
    buf_clear(&value);
    assert_ok(chain_extract(&bare, bare.count - 1, &value));
    assert_memory_equal(value.data + value.size - (contents[0].size - 1),
                        contents[0].data, contents[0].size - 1);
    buf_close(&contents[0]);
    buf_close(&contents[1]);
    buf_close(&other);
    buf_close(&value);
}

/* `seq` 0: nothing is found. */
static void assert_found(struct chain_at at, uint64_t seq, bool is_exact)
{
    const struct state_version sealed = {.epoch = 9};
    uint32_t index = 0;
    bool is_found_exact = false;
    int rv = chain_find(&chain, sealed, at, &index, &is_found_exact);

    assert_int_equal(rv == 0 ? chain.records[index].version.seq : 0, seq);
    assert_int_equal(is_found_exact, is_exact);
}

static struct chain_at version_of(uint64_t epoch, uint64_t seq)
{
    return (struct chain_at){.by = CHAIN_VERSION, .version = {epoch, seq}};
}

static struct chain_at time_of(uint64_t ms)
{
    return (struct chain_at){.by = CHAIN_TIME, .time_ms = ms};
}

static void records_are_found(void **state)
{
    struct buf value;

    (void)state;
    given_chain(&value);
    assert_found((struct chain_at){.by = CHAIN_LATEST}, 6, true);
    assert_found((struct chain_at){.by = CHAIN_PREVIOUS}, 5, true);
    assert_found(version_of(7, 2), 2, true);
    assert_found(version_of(7, 3), 2, false);
    assert_found(version_of(9, 0), 6, true);
    assert_found(version_of(9, 1), 0, false);
    assert_found(time_of(999), 0, false);
    assert_found(time_of(1999), 1, true);
    assert_found(time_of(2500), 2, false);
    buf_close(&value);
}

static void bad_patches_are_corrupt(void **state)
{
    const struct bytes patches[] = {
        TEXT(COPY("\2", "\4")), TEXT(COPY("\3", "\0")), TEXT(COPY("\1", "\0")),
        TEXT(INSERT("\2") "a"), TEXT(COPY("\0", "\0") COPY("\2", "\0"))};

    (void)state;
    for (size_t i = 0; i < sizeof(patches) / sizeof(patches[0]); i++) {
        struct buf value;
        struct buf single;

        begin(&value);
        put(&value, CHAIN_WHOLE, 1, 5, TEXT("hello"));
        put(&value, CHAIN_FROM_PREVIOUS, 2, 2, patches[i]);
        assert_ok(chain_read(buf_bytes(&value), &chain));
        buf_init(&single, 1 << 16);
        assert_err(chain_extract(&chain, 1, &single), ERR_CORRUPT);
        buf_close(&single);
        buf_close(&value);
    }
}

static void bad_chains_are_refused(void **state)
{
    struct buf value;

    (void)state;
    assert_err(chain_read(TEXT("\310QH\1"), &chain), ERR_CORRUPT);
    assert_err(chain_read(TEXT("\310QH\2"), &chain), ERR_UNSUPPORTED);
    begin(&value);
    for (uint64_t seq = 1; seq <= CHAIN_RECORDS_MAX; seq++) {
        put(&value, CHAIN_WHOLE, seq, 1, TEXT("a"));
    }
    assert_ok(chain_read(buf_bytes(&value), &chain));
    assert_err(chain_read(bytes_of(value.data, value.size - 1), &chain),
               ERR_CORRUPT);
    put(&value, CHAIN_WHOLE, 999, 1, TEXT("a"));
    assert_err(chain_read(buf_bytes(&value), &chain), ERR_CORRUPT);
    buf_close(&value);
    begin(&value);
    put(&value, CHAIN_FROM_NEXT, 1, 0, TEXT(""));
    assert_err(chain_read(buf_bytes(&value), &chain), ERR_CORRUPT);
    put(&value, CHAIN_FROM_PREVIOUS, 2, 0, TEXT(""));
    assert_err(chain_read(buf_bytes(&value), &chain), ERR_CORRUPT);
    buf_close(&value);
}

/* With each split of the contents, some patches copy from timers to states. */
static void states_stay_without_their_timers(void **state)
{
    static const char *const contents[] = {"heap", "hell", "hello", "shello",
                                           "she"};
    static struct chain bare;

    (void)state;
    for (uint32_t splits = 0; splits < 1 << 10; splits++) {
        struct buf value;
        struct buf changed;

        given_chain(&value);
        for (uint32_t i = 0; i < chain.count; i++) {
            chain.records[i].timers_size = splits >> 2 * i & 3;
            chain.records[i].state_size -= chain.records[i].timers_size;
            chain.records[i].extras = TEXT("\4\0\1\014123456789012\177\1x");
        }
        buf_init(&changed, 1 << 16);
        assert_ok(chain_without_timers(&chain, &changed));
        assert_ok(chain_read(buf_bytes(&changed), &bare));
        assert_int_equal(bare.count, chain.count);
        for (uint32_t i = 0; i < bare.count; i++) {
            uint32_t size = chain.records[i].state_size;

            buf_clear(&value);
            assert_ok(chain_extract(&bare, i, &value));
            assert_int_equal(bare.records[i].state_size, size);
            assert_int_equal(bare.records[i].timers_size, 0);
            assert_int_equal(bare.records[i].follows_gap, i == 2);
            assert_bytes(bare.records[i].extras, "\4\0\177\1x", 5);
            assert_memory_equal(value.data + value.size - size, contents[i],
                                size);
        }
        buf_close(&changed);
        buf_close(&value);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patches_apply_in_both_directions),
        cmocka_unit_test(thousands_of_patches_apply),
        cmocka_unit_test(records_are_found),
        cmocka_unit_test(states_stay_without_their_timers),
        cmocka_unit_test(bad_patches_are_corrupt),
        cmocka_unit_test(bad_chains_are_refused),
    };

    return cmocka_run_group_tests_name("state_chain", tests, NULL, NULL);
}
