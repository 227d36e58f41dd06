/* SPDX-License-Identifier: Apache-2.0
 * Where the sandboxes of a group are, whatever happens to them. */
#include "base/mem.h"
#include "etf/writer.h"
#include "lib/test.h"
#include "registry/groups.h"
#include "registry/options.h"
#include "registry/relocations.h"
#include "registry/tables.h"

#include <stdio.h>

enum { MANY = 300 };

struct fixture {
    struct registry registry;
    struct worker *a;
    struct worker *b;
    struct buf options;
};

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

/* #{placement => #{group => Group}}, or an empty map. */
static struct bytes options_of(struct fixture *f, const char *group)
{
    buf_clear(&f->options);
    etf_put_map(&f->options, group == NULL ? 0 : 1);
    if (group != NULL) {
        etf_put_atom(&f->options, "placement");
        etf_put_map(&f->options, 1);
        etf_put_atom(&f->options, "group");
        etf_put_atom(&f->options, group);
    }
    return buf_bytes(&f->options);
}

static int set_up(void **state)
{
    static struct fixture f;

    registry_init(&f.registry, 1);
    buf_init(&f.options, 1000);
    assert_ok(registry_add_worker(&f.registry, text("a"), &f.a));
    assert_ok(registry_add_worker(&f.registry, text("b"), &f.b));
    f.a->lease = f.a->renewed_index = 1;
    f.b->lease = f.b->renewed_index = 1;
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    registry_close(&f->registry);
    buf_close(&f->options);
    return 0;
}

static struct sandbox *add(struct fixture *f, const char *id, const char *group,
                           struct worker *worker)
{
    const struct sandbox values = {.id = text(id),
                                   .options = options_of(f, group),
                                   .created_epoch = 1,
                                   .epoch = 1};
    struct sandbox *sandbox = NULL;

    assert_ok(registry_add_sandbox(&f->registry, &values, worker, &sandbox));
    return sandbox;
}

static uint32_t count(const struct fixture *f, const char *group,
                      const struct worker *worker)
{
    const struct group *found = registry_group(&f->registry, text(group));

    registry_check(&f->registry);
    for (uint32_t i = 0; found != NULL && i < found->worker_count; i++) {
        if (found->workers[i].worker == worker) {
            return (uint32_t)found->workers[i].count;
        }
    }
    return 0;
}

static void a_sandbox_counts_where_it_is_and_where_it_goes(void **state)
{
    struct fixture *f = *state;
    struct sandbox *x = add(f, "x", "g", f->a);

    (void)add(f, "y", "g", f->a);
    (void)add(f, "z", NULL, f->a);
    assert_int_equal(count(f, "g", f->a), 2);
    assert_ok(registry_relocate(&f->registry, x, f->b));
    assert_int_equal(count(f, "g", f->a), 2);
    assert_int_equal(count(f, "g", f->b), 1);
    registry_unplace_sandbox(&f->registry, x);
    assert_int_equal(count(f, "g", f->a), 1);
    assert_int_equal(count(f, "g", f->b), 0);
    registry_place_sandbox(&f->registry, x, f->b, 2);
    assert_int_equal(count(f, "g", f->b), 1);
    registry_fail_sandbox(&f->registry, x);
    assert_int_equal(count(f, "g", f->b), 0);
}

static void it_changes_its_group_with_its_options(void **state)
{
    const struct resources none = {0};
    struct fixture *f = *state;
    struct sandbox *x = add(f, "x", "g", f->a);

    assert_ok(registry_relocate(&f->registry, x, f->b));
    assert_ok(
        registry_change_options(&f->registry, x, options_of(f, "h"), &none, 5));
    assert_int_equal(count(f, "g", f->a), 0);
    assert_null(registry_group(&f->registry, text("g")));
    assert_int_equal(count(f, "h", f->a), 1);
    assert_int_equal(count(f, "h", f->b), 1);
    mem_fail_after(1); /* the copy of the options, and then no more */
    assert_err(
        registry_change_options(&f->registry, x, options_of(f, "g"), &none, 5),
        ERR_NOMEM);
    mem_fail_after(UINT64_MAX);
    assert_int_equal(count(f, "h", f->a), 1);
    assert_ok(registry_change_options(&f->registry, x, options_of(f, NULL),
                                      &none, 5));
    assert_null(registry_group(&f->registry, text("h")));
    registry_take_sandbox(&f->registry, x);
    registry_free_sandbox(x);
    registry_check(&f->registry);
}

static void a_group_ends_with_its_last_sandbox(void **state)
{
    struct fixture *f = *state;
    struct sandbox *sandboxes[MANY];
    char id[16];

    for (int i = 0; i < MANY; i++) {
        (void)snprintf(id, sizeof(id), "%d", i);
        sandboxes[i] = add(f, id, "g", i % 3 == 0 ? f->b : f->a);
    }
    assert_int_equal(count(f, "g", f->a), MANY - MANY / 3);
    for (int i = 0; i < MANY; i++) {
        assert_non_null(registry_group(&f->registry, text("g")));
        registry_take_sandbox(&f->registry, sandboxes[i]);
        registry_free_sandbox(sandboxes[i]);
    }
    assert_null(registry_group(&f->registry, text("g")));
}

/* Each worker once, however often it changes. */
static void changed_workers_are_told(void **state)
{
    struct fixture *f = *state;
    struct sandbox *x;

    while (registry_take_changed(&f->registry) != NULL) {
    }
    x = add(f, "x", NULL, f->b);
    assert_ok(registry_relocate(&f->registry, x, f->a));
    registry_end_relocation(&f->registry, x);
    assert_ptr_equal(registry_take_changed(&f->registry), f->b);
    assert_ptr_equal(registry_take_changed(&f->registry), f->a);
    assert_null(registry_take_changed(&f->registry));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(a_sandbox_counts_where_it_is_and_where_it_goes),
        TEST(it_changes_its_group_with_its_options),
        TEST(a_group_ends_with_its_last_sandbox),
        TEST(changed_workers_are_told),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
