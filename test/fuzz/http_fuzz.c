/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: http_request_read, http_site_answer.
 *
 * The first byte says in what pieces the rest comes. In one piece it must mean
 * the same. */
#include "base/ensure.h"
#include "http/site.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void write_page(void *arg, const struct http_request *request,
                       struct http_answer *answer)
{
    char room[HTTP_TARGET_SIZE_MAX];
    uint64_t number = 1;
    struct bytes value;

    (void)arg;
    buf_put_bytes(&answer->body, http_request_value(request, "id", room));
    if (http_request_number(request, "limit", 1, 9, &number)) {
        ensure(number >= 1 && number <= 9);
    }
    if (http_request_query(request, "verbose", &value)) {
        buf_put_bytes(&answer->body, value);
    }
}

static const struct http_page pages[] = {{"/readyz", write_page}, {0}};

static void answer(const struct http_request *request)
{
    const struct http_site site = {.pages = pages,
                                   .token = bytes_of_string("t")};
    struct http_answer answer = {0};
    struct buf head;

    buf_init(&answer.body, HTTP_BODY_SIZE_MAX);
    buf_init(&head, HTTP_ANSWER_HEAD_SIZE_MAX);
    (void)http_request_names_host(request);
    http_site_answer(&site, request, &answer);
    http_answer_put_head(&answer, request->is_kept_alive, &head);
    ensure(buf_error(&head) == 0);
    ensure(answer.status == 200 || answer.status >= 400);
    buf_close(&head);
    buf_close(&answer.body);
}

/* Reads the next request in such pieces; how much of the input it took. */
static size_t read_one(struct http_request *request, struct bytes input,
                       size_t piece)
{
    size_t at = 0;

    http_request_init(request);
    while (at < input.size && !request->is_whole && request->refusal == 0) {
        size_t size = size_min(piece, input.size - at);
        size_t taken =
            http_request_read(request, bytes_of(input.data + at, size));

        ensure(taken <= size);
        ensure(taken == size || request->is_whole || request->refusal != 0);
        at += taken;
    }
    ensure(at <= HTTP_HEAD_SIZE_MAX);
    return at;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct http_request whole;
    static struct http_request pieces;
    struct bytes input;

    if (size < 2) {
        return 0;
    }
    input = bytes_of(data + 1, size - 1);
    while (input.size > 0) {
        size_t taken = read_one(&whole, input, input.size);
        size_t again = read_one(&pieces, input, 1 + (size_t)data[0]);

        ensure(whole.is_whole == pieces.is_whole);
        ensure((whole.refusal == 0) == (pieces.refusal == 0));
        if (!whole.is_whole) {
            if (whole.refusal != 0) {
                answer(&whole);
            }
            return 0;
        }
        ensure(taken == again);
        ensure(
            bytes_equal(http_request_path(&whole), http_request_path(&pieces)));
        ensure(bytes_equal(http_request_token(&whole),
                           http_request_token(&pieces)));
        answer(&whole);
        input = bytes_of(input.data + taken, input.size - taken);
    }
    return 0;
}
