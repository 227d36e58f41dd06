/* SPDX-License-Identifier: Apache-2.0
 * Answers of health_checker, compared with their documented form. */
#include "api/health_report.h"
#include "lib/test.h"
#include "terms.h"

static struct health_finding finding(const char *name, bool is_critical)
{
    return (struct health_finding){.name = bytes_of_string(name),
                                   .is_critical = is_critical,
                                   .since_ms = 7,
                                   .detail = bytes_of_string("d"),
                                   .meaning = "m",
                                   .action = "q",
                                   .advice = "y"};
}

static void what_is_critical_comes_first(void **state)
{
    struct health_finding findings[] = {finding("a", false), finding("b", true),
                                        finding("c", false)};
    struct buf buf;

    (void)state;
    findings[1].about = bytes_of_string("w@h");
    buf_init(&buf, 10000);
    health_report_put(&buf, bytes_of_string("q@h"), findings, 2, 3);
    assert_term(&buf,
                "#{verdict=>critical,member=>q@h,findings=>["
                "#{name=>b,severity=>critical,about=>w@h,since=>7,"
                "detail=>\"d\",meaning=>\"m\",action=>\"q\",advice=>\"y\"},"
                "#{name=>a,severity=>warning,about=>undefined,since=>7,"
                "detail=>\"d\",meaning=>\"m\",action=>\"q\",advice=>\"y\"}],"
                "more=>3,notes=>[]}");
    health_report_put(&buf, bytes_of_string("q@h"), &findings[2], 1, 0);
    assert_term(&buf,
                "#{verdict=>warning,member=>q@h,findings=>["
                "#{name=>c,severity=>warning,about=>undefined,since=>7,"
                "detail=>\"d\",meaning=>\"m\",action=>\"q\",advice=>\"y\"}],"
                "more=>0,notes=>[]}");
    health_report_put(&buf, bytes_of_string("q@h"), NULL, 0, 0);
    assert_term(&buf,
                "#{verdict=>ok,member=>q@h,findings=>[],more=>0,notes=>[]}");
    buf_close(&buf);
}

static void a_note_leaves_the_verdict(void **state)
{
    struct health_finding note = finding("n", false);
    struct buf buf;

    (void)state;
    note.is_note = true;
    buf_init(&buf, 10000);
    health_report_put(&buf, bytes_of_string("q@h"), &note, 1, 0);
    assert_term(&buf,
                "#{verdict=>ok,member=>q@h,findings=>[],more=>0,notes=>["
                "#{name=>n,severity=>note,about=>undefined,since=>7,"
                "detail=>\"d\",meaning=>\"m\",action=>\"q\",advice=>\"y\"}]}");
    buf_close(&buf);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_critical_comes_first),
        cmocka_unit_test(a_note_leaves_the_verdict),
    };

    return cmocka_run_group_tests_name("health_report", tests, NULL, NULL);
}
