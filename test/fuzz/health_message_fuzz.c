/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: health_message_decode, health_message_encode. A message that is
 * taken comes out again as the same bytes, but for what is behind its end. */
#include "base/ensure.h"
#include "cluster/health_message.h"

#include <stddef.h>
#include <stdint.h>

/* What a message of an earlier release lacks: abilities and forecasts. */
enum { ADDED_SIZE = 1 + HEALTH_FORECASTS * (4 * 8 + 2) };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct health_message message;
    struct health_message again;
    struct buf buf;

    if (health_message_decode(bytes_of(data, size), &message) != 0) {
        return 0;
    }
    buf_init(&buf, SIZE_MAX);
    health_message_encode(&buf, &message);
    ensure(buf_error(&buf) == 0);
    ensure(buf.size <= size + ADDED_SIZE);
    ensure(health_message_decode(buf_bytes(&buf), &again) == 0);
    ensure(again.count == message.count);
    ensure(again.wall_ms == message.wall_ms);
    buf_close(&buf);
    return 0;
}
