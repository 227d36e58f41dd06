/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: entry_message_decode, entry_message_encode, entry_pages_merge,
 * entry_decode.
 *
 * The input is a request and its answers, each behind a 16-bit length. Items
 * get their right checksums. A merged page must be a valid page itself. */
#include "base/crc32c.h"
#include "base/ensure.h"
#include "command/entry_message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { INPUT_SIZE_MAX = 16 * 1024, CRC_SIZE = 4 };

static void put_checksums(uint8_t *input, struct bytes items)
{
    struct cursor cursor = cursor_of(items);
    struct bytes item;

    while (cursor_block(&cursor, &item) == 0 && item.size > CRC_SIZE) {
        item.size -= CRC_SIZE;
        big_endian_put(input + (item.data - input) + item.size, crc32c(0, item),
                       CRC_SIZE);
    }
}

static bool take_message(struct fields *input,
                         struct entry_message *ret_message)
{
    struct bytes bytes = take_bytes(input, take_u16(input));
    struct buf out;

    if (entry_message_decode(bytes, ret_message) != 0) {
        return false;
    }
    buf_init(&out, INPUT_SIZE_MAX);
    entry_message_encode(&out, ret_message);
    ensure(out.size == bytes.size);
    ensure(ret_message->id.size <= REGISTRY_ID_SIZE_MAX);
    buf_close(&out);
    return true;
}

static void merge(const struct entry_message *request,
                  const struct entry_page *pages, size_t count)
{
    struct entry_page page;
    struct buf once;
    struct buf twice;
    bool has_more;

    buf_init(&once, INPUT_SIZE_MAX);
    buf_init(&twice, INPUT_SIZE_MAX);
    if (entry_pages_merge(request, pages, count, &once, &page.has_more) == 0) {
        page.items = buf_bytes(&once);
        ensure(entry_pages_merge(request, &page, 1, &twice, &has_more) == 0);
        ensure(has_more == page.has_more);
        ensure(bytes_equal(page.items, buf_bytes(&twice)));
    }
    buf_close(&once);
    buf_close(&twice);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t copy[INPUT_SIZE_MAX];
    uint8_t *room = copy;
    struct fields input = fields_of(
        bytes_copy_to(&room, bytes_of(data, size_min(size, sizeof(copy)))));
    struct entry_page pages[REPLICA_SET_SIZE_MAX] = {0};
    struct entry_message request;
    struct entry_message answer;
    size_t count = 0;

    if (!take_message(&input, &request)) {
        return 0;
    }
    while (count < REPLICA_SET_SIZE_MAX && take_message(&input, &answer)) {
        put_checksums(copy, answer.items);
        pages[count++] = (struct entry_page){answer.items, answer.has_more};
    }
    merge(&request, pages, count);
    return 0;
}
