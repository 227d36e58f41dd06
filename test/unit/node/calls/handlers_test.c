/* SPDX-License-Identifier: Apache-2.0
 * Each function has one row, or no member starts. */
#include "node/calls/internal.h"
#include "unit/node/fixture.h"

#include <string.h>

enum { PARTS_MAX = 32 };

/* The parts of a member, but for those without `left_out`, and another one. */
struct table {
    struct node *node;
    const struct part *parts[PARTS_MAX];
};

static struct table table_of(const struct fixture *f, const char *left_out,
                             const struct part *more)
{
    struct table table = {.node = f->node};
    size_t count = 0;

    for (size_t i = 0; f->node->parts[i] != NULL; i++) {
        if (strcmp(f->node->parts[i]->name, left_out) != 0) {
            table.parts[count++] = f->node->parts[i];
        }
    }
    assert_true(count + 1 < PARTS_MAX);
    table.parts[count] = more;
    return table;
}

/* In a process of its own. */
static void open_again(void *arg)
{
    struct table *table = (struct table *)arg;
    struct calls *calls = table->node->calls;

    memset(calls->handlers, 0, sizeof(calls->handlers));
    table->node->parts = table->parts;
    handlers_open(table->node);
}

static void put_nothing(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    (void)node;
    (void)api;
    (void)result;
}

static void a_function_has_one_row(void **state)
{
    static const struct handler again[] = {
        {.type = API_VERSION, .answer = put_nothing}, {0}};
    const struct part more = {.name = "more", .handlers = PART_HANDLERS(again)};
    struct fixture *f = *state;
    struct table all = table_of(f, "", NULL);
    struct table less = table_of(f, "scheduling", NULL);
    struct table twice = table_of(f, "", &more);

    assert_false(fixture_aborts(open_again, &all));
    assert_true(fixture_aborts(open_again, &less));
    assert_true(fixture_aborts(open_again, &twice));
}

/* What is carried out once by its command says what became of it. */
static void a_command_has_its_end(void **state)
{
    static const struct handler silent[] = {{.type = API_VERSION,
                                             .repeat = HANDLER_BY_COMMAND,
                                             .answer = put_nothing},
                                            {0}};
    const struct part more = {.name = "more",
                              .handlers = PART_HANDLERS(silent)};
    struct fixture *f = *state;
    struct table table = table_of(f, "lifecycle", &more);

    assert_true(fixture_aborts(open_again, &table));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_function_has_one_row, fixture_alone,
                                        fixture_close),
        cmocka_unit_test_setup_teardown(a_command_has_its_end, fixture_alone,
                                        fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
