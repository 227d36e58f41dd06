/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/commit_delay.h"

#include "base/crc32c.h"
#include "base/numbers.h"
#include "store/state/pacing.h"

#include <string.h>

enum {
    FEW_PAGES = 16, /* their commit takes about as long as its flushes */
    RECENT_US = 250000,
};

void commit_delay_changed(struct commit_delay *delay, struct bytes id,
                          bool is_large)
{
    uint32_t bit = crc32c(0, id) % COMMIT_DELAY_KEY_BITS;
    uint8_t mask = (uint8_t)(1U << (bit % 8));

    if ((delay->keys[bit / 8] & mask) == 0) {
        delay->keys[bit / 8] |= mask;
        delay->key_count++;
    }
    delay->has_large_values |= is_large;
}

void commit_delay_flushed(struct commit_delay *delay, uint64_t duration_us,
                          uint64_t now_us)
{
    if (duration_us < COMMIT_DELAY_FLUSH_US) {
        delay->quick_until_us = now_us + RECENT_US;
    }
}

size_t commit_delay_pages(const struct commit_delay *delay, size_t table_pages)
{
    return size_min(delay->key_count, table_pages);
}

void commit_delay_committed(struct commit_delay *delay, size_t pages,
                            uint64_t commit_us)
{
    if (pages >= FEW_PAGES) {
        delay->page_ns = 1 + commit_us * 1000 / pages;
    }
    delay->wait_max_us = 0;
    delay->has_large_values = false;
    delay->key_count = 0;
    memset(delay->keys, 0, sizeof(delay->keys));
}

bool commit_delay_allows(struct commit_delay *delay, size_t pages,
                         uint64_t age_ms, uint64_t now_us)
{
    uint64_t commit_us = pages * delay->page_ns / 1000;
    /* The slowest 1 % of the requests arrive first during the commit. */
    uint64_t wait_us = u64_minus(commit_us, age_ms * 1000 / 100);
    size_t pages_max = delay->page_ns == 0 ? FEW_PAGES : COMMIT_DELAY_PAGES_MAX;

    if (delay->wait_max_us == 0) {
        delay->wait_max_us = wait_us + COMMIT_DELAY_SLACK_US;
    }
    if (age_ms >= COMMIT_DELAY_MAX_MS || pages >= pages_max ||
        delay->has_large_values) {
        return false;
    }
    return now_us < delay->quick_until_us && wait_us <= delay->wait_max_us &&
           !pacing_is_slow(pages, commit_us);
}
