/* SPDX-License-Identifier: Apache-2.0
 * What a member remembers of workers and sandboxes; the term that it builds. */
#include "api/results.h"
#include "base/mem.h"
#include "lib/test.h"
#include "node/shared/locals.h"
#include "node/shared/node.h"

static void a_worker_keeps_its_note_under_its_name(void **state)
{
    struct node node = {.now_ms = 500};
    struct worker worker = {.name = bytes_of_string("w@h"), .lease = 1};
    struct worker again = worker;
    struct worker other = {.name = bytes_of_string("v@h"), .lease = 1};
    struct worker_local *local;

    (void)state;
    worker_locals_init(&node);
    local = worker_local(&node, &worker);
    assert_non_null(local);
    local->reserved_count = 3;
    assert_ptr_equal(worker_local(&node, &again), local);
    assert_int_equal(((struct worker_local *)again.user_data)->reserved_count,
                     3);
    assert_ptr_not_equal(worker_local(&node, &other), local);
    worker_locals_close(&node);
}

static void silence_counts_from_the_last_renewal(void **state)
{
    struct node node = {.now_ms = 500};
    struct worker worker = {.name = bytes_of_string("w@h"), .lease = 1};

    (void)state;
    worker_locals_init(&node);
    assert_true(worker_silence(&node, NULL) == RESULTS_NEVER_HEARD);
    assert_true(worker_silence(&node, &worker) == RESULTS_NEVER_HEARD);
    assert_non_null(worker_local(&node, &worker));
    node.now_ms = 1200;
    assert_int_equal(worker_silence(&node, &worker), 700);
    worker.lease = 0;
    assert_true(worker_silence(&node, &worker) == RESULTS_NEVER_HEARD);
    worker_locals_close(&node);
}

static void a_sandbox_has_one_note(void **state)
{
    struct sandbox sandbox = {.epoch = 1};
    struct sandbox_local *local = sandbox_local(&sandbox);

    (void)state;
    assert_non_null(local);
    assert_ptr_equal(local->sandbox, &sandbox);
    assert_true(list_is_empty(&local->waiters));
    assert_true(list_is_empty(&local->order_link));
    assert_true(list_is_empty(&local->pace_link));
    assert_ptr_equal(sandbox_local(&sandbox), local);
    mem_free(local);
}

/* The bytes of a big value are held for as long as the term needs them. */
static void a_term_holds_its_blob_until_it_ends(void **state)
{
    struct node node = {.now_ms = 0};
    struct blob *blob = blob_copy(bytes_of_string("big"));

    (void)state;
    result_init(&node);
    buf_put_u8(result_begin(&node), 1);
    result_splice(&node, blob_bytes(blob), blob);
    blob_release(blob);
    assert_int_equal(node.result.splice.at, 1);
    assert_bytes(node.result.splice.bytes, "big", 3);
    result_end(&node);
    assert_null(node.result.splice.blob);
    assert_int_equal(result_begin(&node)->size, 0);
    result_close(&node);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_worker_keeps_its_note_under_its_name),
        cmocka_unit_test(silence_counts_from_the_last_renewal),
        cmocka_unit_test(a_sandbox_has_one_note),
        cmocka_unit_test(a_term_holds_its_blob_until_it_ends),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
