/* SPDX-License-Identifier: Apache-2.0
 * base/tree: the order after any changes, and the depth with sorted keys. */
#include "base/mem.h"
#include "base/rng.h"
#include "base/tree.h"
#include "lib/test.h"

#include <stdio.h>

struct record {
    struct bytes key;
    struct tree_node node;
    char text[12];
    bool is_in;
};

static struct record *new_records(struct tree *tree, unsigned count)
{
    struct record *records = mem_alloc_array(count, sizeof(*records));

    assert_non_null(records);
    tree_init(tree, offsetof(struct record, node));
    for (unsigned i = 0; i < count; i++) {
        (void)snprintf(records[i].text, sizeof(records[i].text), "%08u", i);
        records[i].key = bytes_of_string(records[i].text);
    }
    return records;
}

static void finds_the_next_key_after_any_changes(void **state)
{
    enum { COUNT = 200, CHANGES = 1000 };
    struct tree tree;
    struct record *records = new_records(&tree, COUNT);
    struct rng rng;

    (void)state;
    rng_init(&rng, 7);
    for (int i = 0; i < CHANGES; i++) {
        struct record *changed = &records[rng_below(&rng, COUNT)];
        const struct record *next = NULL;

        (changed->is_in ? tree_remove : tree_add)(&tree, changed);
        changed->is_in = !changed->is_in;
        for (size_t j = COUNT; j > 0; j--) {
            const struct record *record = &records[j - 1];

            assert_ptr_equal(tree_after(&tree, record->key), next);
            next = record->is_in ? record : next;
            assert_ptr_equal(tree_from(&tree, record->key), next);
        }
        assert_ptr_equal(tree_after(&tree, bytes_of(NULL, 0)), next);
    }
    mem_free(records);
}

static void stays_shallow_with_sorted_keys(void **state)
{
    enum { COUNT = 20000 };
    struct tree tree;
    struct record *records = new_records(&tree, COUNT);
    size_t steps = 0;

    (void)state;
    for (size_t i = 0; i < COUNT; i++) {
        tree_add(&tree, &records[i]);
    }
    for (size_t i = 0; i < COUNT; i++) {
        const struct tree_node *node = tree.root;

        for (; node != &records[i].node; steps++) {
            node = node->child[node < &records[i].node ? 1 : 0];
        }
    }
    /* The mean is 17, and its standard deviation is below 1. */
    assert_true(steps / COUNT < 40);
    mem_free(records);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(finds_the_next_key_after_any_changes),
        cmocka_unit_test(stays_shallow_with_sorted_keys),
    };

    return cmocka_run_group_tests_name("base_tree", tests, NULL, NULL);
}
