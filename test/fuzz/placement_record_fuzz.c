/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: placement_decision_open, placement_decision_repeat,
 * placement_record_put.
 *
 * What is read is a decision that can be made, and written again it is read as
 * the same one. */
#include "base/ensure.h"
#include "placement/record.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_MAX = 16 * 1024, OUT_MAX = 4 * 1024 * 1024 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct placement_decision first;
    struct placement_decision second;
    size_t chosen = 0;
    size_t again = 0;
    struct buf buf;

    if (size > INPUT_MAX ||
        placement_decision_open(&first, bytes_of(data, size)) != 0) {
        return 0;
    }
    ensure(placement_decision_repeat(&first, &chosen) == 0);
    buf_init(&buf, OUT_MAX);
    placement_record_put(&buf, &first.workers, &first.request, &first.rng,
                         chosen);
    ensure(buf_error(&buf) == 0);
    ensure(placement_decision_open(&second, buf_bytes(&buf)) == 0);
    ensure(placement_decision_repeat(&second, &again) == 0);
    ensure(again == chosen);
    ensure(second.chosen == chosen);
    placement_decision_close(&first);
    placement_decision_close(&second);
    buf_close(&buf);
    return 0;
}
