/* SPDX-License-Identifier: Apache-2.0
 * Which workers count as unreachable. */
#include "lib/test.h"
#include "placement/reachability.h"

enum { WORKERS_MAX = 8 };

/* `text` has the reports of the workers a, b and so on, separated by commas. */
static void expect(const char *text, const char *unreachable)
{
    struct reachability_report reports[WORKERS_MAX] = {0};
    struct reachability_worker workers[WORKERS_MAX];
    char found[WORKERS_MAX + 1] = "";
    size_t found_count = 0;
    size_t count = 1;

    for (; *text != '\0'; text++) {
        struct reachability_report *report = &reports[count - 1];

        if (*text == ',') {
            count++;
        } else {
            report->peers[report->count++] = (uint64_t)*text;
        }
    }
    for (size_t i = 0; i < count; i++) {
        workers[count - 1 - i] =
            (struct reachability_worker){.id = 'a' + i, .report = &reports[i]};
    }
    reachability_judge(workers, count);
    for (size_t i = 0; i < count; i++) {
        if (workers[i].is_unreachable) {
            found[found_count++] = (char)workers[i].id;
        }
    }
    assert_string_equal(found, unreachable);
}

static void most_other_workers_decide(void **state)
{
    (void)state;
    expect("c,c,", "c");
    expect("c,c,ab", "c");
    expect("d,d,,", "d");
    expect("de,de,de,abc,abc", "de");
    expect("cz,z,c", ""); /* itself, and a worker without a lease */
}

static void a_tie_excludes_nobody(void **state)
{
    (void)state;
    expect("", "");
    expect("b,", "");
    expect("b,a", "");
    expect("c,,a", "");
    expect("cd,cd,ab,ab", "");
    expect("bc,ac,ab", "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(most_other_workers_decide),
        cmocka_unit_test(a_tie_excludes_nobody),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
