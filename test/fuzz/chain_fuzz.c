/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: chain_read, chain_find, chain_work, chain_extract.
 *
 * The input is a stored value. Each record of a chain can be found by its
 * version. It is extracted as a chain of that one record, or is corrupt. */
#include "base/ensure.h"
#include "base/err.h"
#include "state/chain.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A few bytes of patches can describe large contents. */
enum { WORK_MAX = 1 << 18 };

static void check_found(const struct chain *chain, uint32_t index)
{
    const struct chain_record *record = &chain->records[index];
    struct chain_at at = {.by = CHAIN_VERSION,
                          .version = record->version,
                          .time_ms = record->time_ms};
    uint32_t found = 0;
    bool is_exact = false;

    ensure(chain_find(chain, record->version, at, &found, &is_exact) == 0);
    ensure(is_exact);
    ensure(state_version_compare(chain->records[found].version, at.version) ==
           0);
    at.by = CHAIN_TIME;
    ensure(chain_find(chain, record->version, at, &found, &is_exact) == 0);
    ensure(found >= index);
    ensure(chain->records[found].time_ms <= at.time_ms);
}

static void check_extracted(const struct chain *chain, uint32_t index)
{
    static struct chain single;
    const struct chain_record *record = &chain->records[index];
    struct buf bytes;
    int rv;

    buf_init(&bytes, 2 * WORK_MAX);
    rv = chain_extract(chain, index, &bytes);
    ensure(rv == 0 || rv == ERR_CORRUPT);
    if (rv == 0) {
        ensure(chain_read(buf_bytes(&bytes), &single) == 0);
        ensure(single.count == 1);
        ensure(single.records[0].state_size == record->state_size);
        ensure(single.records[0].timers_size == record->timers_size);
        ensure(bytes_equal(single.records[0].extras, record->extras));
    }
    buf_close(&bytes);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct chain chain;
    int rv = chain_read(bytes_of(data, size), &chain);

    ensure(rv == 0 || rv == ERR_CORRUPT || rv == ERR_UNSUPPORTED);
    for (uint32_t i = 0; rv == 0 && i < chain.count; i++) {
        check_found(&chain, i);
        if (chain_work(&chain, i) <= WORK_MAX) {
            check_extracted(&chain, i);
        }
    }
    return 0;
}
