/* SPDX-License-Identifier: Apache-2.0
 * The audit log: what it records, when it is on disk, and its limits. */
#include "node/audit_log/internal.h"
#include "node/links/links.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MIB = 1024 * 1024 };

static struct audit_files files_of(const struct fixture *f, size_t member)
{
    struct audit_files files = {.size_max = MIB};

    (void)snprintf(files.dir, sizeof(files.dir), "%s",
                   f->members[member].settings.data_dir);
    return files;
}

/* Returns the newer file of a series, until the next call. */
static const char *file_of(const struct fixture *f, size_t member,
                           enum audit_series series)
{
    static char text[2 * MIB];
    const struct audit_files files = files_of(f, member);
    char path[AUDIT_PATH_SIZE];
    FILE *file;

    audit_path(&files, series, false, path);
    file = fopen(path, "r");
    text[file == NULL ? 0 : fread(text, 1, sizeof(text) - 1, file)] = '\0';
    assert_true(file == NULL || fclose(file) == 0);
    return text;
}

/* Returns the sum of the counts of the lines that have this text. */
static uint64_t count_of(const char *lines, const char *part)
{
    uint64_t sum = 0;

    for (const char *end; (end = strchr(lines, '\n')) != NULL;
         lines = end + 1) {
        struct bytes line = bytes_of(lines, (size_t)(end - lines));
        struct audit_record record;

        assert_true(audit_parse(line, &record));
        sum += memmem(line.data, line.size, part, strlen(part)) != NULL
                   ? record.count
                   : 0;
    }
    return sum;
}

static struct remote *given_admin(struct fixture *f)
{
    fixture_set(f, 0, "role", "web*@*=client");
    fixture_start(f, 0);
    await(f, node_is_at_floor(f->node));
    return fixture_connect(f, 0, "admin@127.0.0.1", 0);
}

static void calls_are_recorded_with_their_results(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);
    struct remote *web = fixture_connect(f, 1, "web1@127.0.0.1", 0);
    const char *log;

    (void)ask(f, admin, "quorate", "version", "[]");
    (void)ask(f, admin, "load_rebalancer", "pause", "[60000]");
    (void)ask(f, admin, "quorate", "label_worker", "['x@h', #{zone => a}]");
    (void)ask(f, admin, "quorate", "cordon", "[{\"secret\"}]");
    (void)ask(f, admin, "backup_manager", "import_bytes",
              "[#{run => 1, bytes => \"secret\"}]");
    (void)ask(f, web, "quorate", "drain", "['x@h']");
    (void)ask(f, web, "quorum_manager", "execute_with_quorum",
              "[{m, f, [\"secret\"]}, #{node => 'x@h'}]");
    assert_string_equal(ask(f, web, "quorate", "audit_log", "[]"),
                        "{error,forbidden}");
    log = ask(f, admin, "quorate", "audit_log", "[]");
    assert_has(log, "peer=>\"admin@127.0.0.1\",address=>\"127.0.0.1\","
                    "role=>\"worker\",certificate=>undefined,serial=>undefined,"
                    "function=>\"load_rebalancer:pause\",arguments=>\"60000\","
                    "result=>\"ok\",count=>1}");
    assert_has(log, "\"x@h, {'zone':'a'}\",result=>\"error: unknown_worker\"");
    assert_has(log, "cordon\",arguments=>undefined,result=>\"error: badarg\"");
    assert_has(log, "import_bytes");
    assert_has(log, "drain\",arguments=>\"x@h\",result=>\"error: forbidden\"");
    assert_has(log,
               "arguments=>\"m:f, node=x@h\",result=>\"error: forbidden\"");
    assert_null(strstr(log, "version"));
    /* Only the reading call has no result yet. */
    assert_string_equal(strstr(log, "started"), "started\",count=>1}]");
    assert_null(strstr(file_of(f, 0, AUDIT_CALLS), "secret"));
    assert_null(strstr(file_of(f, 0, AUDIT_REFUSED), "secret"));
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "web1"), 0);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_REFUSED), "web1"), 3);
}

static void records_name_what_changes_but_no_value(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);
    struct remote *web = fixture_connect(f, 1, "web1@127.0.0.1", 0);
    const char *log;

    (void)ask(f, admin, "config_sync", "set",
              "[#{a => \"secret\", \"b.c\" => [secret]}, #{delete => [d]}]");
    (void)ask(f, admin, "config_sync", "set", "[[{e, secret}]]");
    (void)ask(f, admin, "config_sync", "set", "[\"secret\"]");
    (void)ask(f, admin, "config_sync", "merge", "[\"secret\"]");
    (void)ask(f, admin, "config_sync", "delete", "[[a, \"b.c\"]]");
    (void)ask(f, admin, "config_sync", "revert", "[4711]");
    (void)ask(f, admin, "store_manager", "migrate", "[postgres]");
    (void)ask(f, admin, "backup_manager", "import_state",
              "[#{run => 7}, #{name => secret}]");
    (void)ask(f, admin, "quorate", "change_sandbox", "[x, #{priority => 1}]");
    (void)ask(f, admin, "quorate", "change_sandbox",
              "[y, #{isolation => #{read => [\"/etc\"], "
              "functions => #{pay => {m, f, [secret]}}}}]");
    (void)ask(f, web, "quorate", "change_sandbox", "[z, #{isolation => #{}}]");
    log = ask(f, admin, "quorate", "audit_log", "[]");
    assert_has(log, "\"a b.c, delete=d -> revision=");
    assert_has(log, "set\",arguments=>\"e -> revision=");
    assert_has(log, "delete\",arguments=>\"a b.c -> revision=");
    assert_has(log, "\"4711\",result=>\"error: unknown_revision\"");
    assert_has(log, "migrate\",arguments=>\"postgres\"");
    assert_has(log, "import_state\",arguments=>\"run=7, _\"");
    assert_has(log, "\"y, isolation={read=['/etc'] functions=pay}\"");
    assert_has(log, "\"z, isolation={}\",result=>\"error: forbidden\"");
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "change_sandbox"), 2);
    assert_null(strstr(file_of(f, 0, AUDIT_CALLS), "secret"));
}

/* So a function that is added later needs nothing else. */
static void every_row_with_the_right_is_recorded(void **state)
{
#define ROW(type, module, function, arity, route, right, ...) \
    {function, arity, RIGHT_##right},
    static const struct {
        const char *function;
        int arity;
        enum security_right right;
    } rows[] = {API_TABLE(ROW, ROW, ROW)};
    static const char *const modules[] = {
        "quorate",        "quorum_manager",    "load_rebalancer",
        "backup_manager", "cluster_merger",    "security",
        "config_sync",    "store_manager",     "partition_detector",
        "deployment",     "isolation_enforcer"};
    static const char *const args[] = {"[]",      "[a]",       "[a,a]",
                                       "[a,a,a]", "[a,a,a,a]", "[a,a,a,a,a]"};
    struct fixture *f = *state;
    struct remote *web;
    uint64_t calls = 0;

    (void)given_admin(f);
    web = fixture_connect(f, 1, "web1@127.0.0.1", 0);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const uint64_t before = calls;

        for (size_t k = 0; k < sizeof(modules) / sizeof(modules[0]); k++) {
            const struct api_function *function = api_lookup(
                bytes_of_string(modules[k]), bytes_of_string(rows[i].function),
                (uint32_t)rows[i].arity);

            if (function != NULL && function->right == RIGHT_MANAGE) {
                assert_has(ask(f, web, modules[k], rows[i].function, "%s",
                               args[rows[i].arity]),
                           "{error,");
                calls++;
            }
        }
        /* Otherwise its module is missing above. */
        assert_true(rows[i].right != RIGHT_MANAGE || calls > before);
    }
    assert_true(calls > 40);
    await(f, count_of(file_of(f, 0, AUDIT_REFUSED), "error: ") == calls);
}

/* No job begins while the test holds the place of one, as on a hung disk. */
static void a_call_waits_for_its_record(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);
    struct audit_log *audit_log = f->node->audit_log;
    uint32_t number;

    audit_log->job = (struct audit_job *)audit_log;
    audit_log->job_ms = f->node->now_ms;
    number = remote_ask(admin, "quorate", "set_log_level", "[links, warn]");
    await(f, audit_log->recorded == 1);
    assert_int_equal(f->node->audit_log->queues[AUDIT_CALLS].written, 0);
    assert_has(fixture_await_answer(f, admin, number), "links=>warn");
    assert_true(f->node->now_ms >= audit_log->job_ms + 1000);
    audit_log->job = NULL;

    assert_has(ask(f, admin, "quorate", "set_log_level", "[links, default]"),
               "parts=>#{}");
    fixture_stop(f, 0);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "\"started\""), 2);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "\"ok\""), 2);
}

static void flood(struct fixture *f, struct remote *remote, const char *module,
                  const char *function, const char *args)
{
    uint32_t last = 0;

    for (int i = 0; i < 150; i++) {
        last = remote_ask(remote, module, function, "%s", args);
    }
    (void)fixture_await_answer(f, remote, last);
}

static void bulk_repeated_and_refused_calls_are_counted(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);

    flood(f, admin, "cluster_merger", "peek", "[x]");
    flood(f, admin, "store_manager", "migrate", "[members]");
    flood(f, admin, "quorate", "cordon", "[{}]");
    await(f, count_of(file_of(f, 0, AUDIT_CALLS), "\"call\":\"\"") == 3 * 50);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "\"started\""), 200);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "\"members\""), 250);
}

static void a_flood_hides_no_call(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);

    flood(f, admin, "quorate", "cordon", "[{}]");
    flood(f, admin, "quorate", "cordon", "['x@h']");
    flood(f, admin, "store_manager", "migrate", "[members]");
    (void)ask(f, admin, "quorate", "cordon", "['y@h']");
    (void)ask(f, admin, "store_manager", "migrate", "[postgres]");
    await(f, count_of(file_of(f, 0, AUDIT_CALLS), "\"postgres\"") == 2);
    await(f, count_of(file_of(f, 0, AUDIT_CALLS), "\"y@h\"") == 2);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "\"x@h\""), 2 * 150);
}

static void a_broken_disk_stops_no_call_and_hides_no_loss(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);
    const struct audit_files files = files_of(f, 0);
    char path[AUDIT_PATH_SIZE];
    char name[32];
    uint64_t lost;

    audit_path(&files, AUDIT_CALLS, false, path);
    assert_int_equal(mkdir(path, 0700), 0);
    for (int i = 0; f->node->audit_log->lost == 0; i++) {
        uint32_t last = 0;

        fixture_disconnect(f, admin);
        (void)snprintf(name, sizeof(name), "admin%d@127.0.0.1", i);
        admin = fixture_connect(f, 0, name, 0);
        for (int k = 0; k < 100; k++) {
            last = remote_ask(admin, "quorate", "set_log_level",
                              "[links, default]");
        }
        assert_has(fixture_await_answer(f, admin, last), "parts=>");
    }
    await(f, strstr(ask(f, admin, "health_checker", "node_health_check", "[]"),
                    "audit_log_failing") != NULL);
    lost = f->node->audit_log->lost;
    assert_int_equal(rmdir(path), 0);
    await(f, count_of(file_of(f, 0, AUDIT_CALLS), "\"lost\"") == lost);
    assert_int_equal(count_of(file_of(f, 0, AUDIT_CALLS), "set_log_level"),
                     f->node->audit_log->recorded - 1 - lost);
    await(f, audit_problem(f->node) == NULL);
}

static void other_members_get_copies(void **state)
{
    struct fixture *f = *state;
    struct remote *admin;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    await(f, members_up(&f->members[1].node->members) == FIXTURE_MEMBERS &&
                 members_up(&f->members[2].node->members) == FIXTURE_MEMBERS);
    admin = fixture_connect(f, 0, "admin@127.0.0.1", 1);
    (void)ask(f, admin, "quorum_manager", "remove_member", "['x@h']");
    await(f, count_of(file_of(f, 2, AUDIT_CALLS), "remove_member") == 2);
    assert_int_equal(
        count_of(file_of(f, 2, AUDIT_CALLS), "\"member\":\"q2@127.0.0.1\""), 2);
}

static void a_member_that_waits_sends_no_copies(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = given_admin(f);
    const struct link *link;
    struct remote *other;
    char join[64];

    (void)snprintf(join, sizeof(join), "q1@127.0.0.1=127.0.0.1:%u",
                   (unsigned)f->members[0].port);
    fixture_set(f, 1, "join", join);
    fixture_start(f, 1);
    await(f, (link = links_find(f->members[1].node,
                                bytes_of_string("q1@127.0.0.1"))) != NULL &&
                 link->member != NULL);
    other = fixture_connect(f, 1, "other@127.0.0.1", 1);
    (void)ask(f, other, "quorate", "set_log_level", "[links, default]");
    await(f, count_of(file_of(f, 1, AUDIT_CALLS), "set_log_level") == 2);
    (void)ask(f, admin, "quorate", "version", "[]");
    assert_int_equal(f->node->counters.forbidden, 0);
}

static void put_line(struct buf *lines, unsigned number, struct bytes arguments)
{
    char text[16];

    (void)snprintf(text, sizeof(text), "%08u", number);
    for (int i = 0; i < AUDIT_FIELDS; i++) {
        audit_put_field(lines, (enum audit_field)i,
                        i == AUDIT_ARGUMENTS ? arguments
                                             : bytes_of_string(text));
    }
    audit_put_count(lines, 1);
}

static void any_bytes_stay_in_their_field(void **state)
{
    uint8_t all[512];
    struct audit_record record;
    struct buf line;

    (void)state;
    buf_init(&line, AUDIT_LINE_SIZE_MAX);
    put_line(&line, 7, bytes_of_string("\"}\n\\\033%\xff"));
    assert_true(audit_parse(bytes_of(line.data, line.size - 1), &record));
    assert_true(bytes_is(record.fields[AUDIT_ARGUMENTS], "'}%0A%5C%1B%25%FF"));
    for (size_t size = 0; size < line.size - 1; size++) {
        assert_false(audit_parse(bytes_of(line.data, size), &record));
    }
    for (size_t i = 0; i < sizeof(all); i++) {
        all[i] = (uint8_t)i;
    }
    buf_clear(&line);
    for (int i = 0; i < AUDIT_FIELDS; i++) {
        audit_put_field(&line, (enum audit_field)i, bytes_of(all, sizeof(all)));
    }
    audit_put_count(&line, INT64_MAX);
    assert_ok(buf_error(&line));
    assert_true(audit_parse(bytes_of(line.data, line.size - 1), &record));
    buf_close(&line);
}

static bool has(const struct buf *term, const char *part)
{
    return memmem(term->data, term->size, part, strlen(part)) != NULL;
}

static void files_rotate_and_a_torn_line_is_named(void **state)
{
    struct fixture *f = *state;
    struct audit_files files = {.size_max = MIB};
    char path[AUDIT_PATH_SIZE];
    struct audit_written written;
    struct stat status;
    struct buf lines;

    (void)snprintf(files.dir, sizeof(files.dir), "%s", f->dir);
    buf_init(&lines, (size_t)4 * MIB);
    for (unsigned i = 0; i < 5000; i++) {
        put_line(&lines, i, bytes_of(NULL, 0));
    }
    written = audit_write(&files, AUDIT_CALLS, buf_bytes(&lines));
    assert_true(written.size == lines.size && written.has_erased);
    for (int age = 1; age >= 0; age--) {
        audit_path(&files, AUDIT_CALLS, age == 1, path);
        assert_int_equal(stat(path, &status), 0);
        assert_in_range(status.st_size, 1, MIB / 8 * 3);
        assert_int_equal(status.st_mode & 0777, 0600);
    }
    assert_int_equal(truncate(path, status.st_size - 5), 0);
    buf_clear(&lines);
    put_line(&lines, 5000, bytes_of(NULL, 0));
    assert_ok(audit_write(&files, AUDIT_CALLS, buf_bytes(&lines)).error);

    buf_clear(&lines);
    assert_ok(audit_read_files(&files, 3, &lines));
    assert_true(has(&lines, "00005000") && has(&lines, "unreadable") &&
                has(&lines, "00004998") && !has(&lines, "00004997"));
    buf_clear(&lines);
    assert_ok(audit_read_files(&files, 10000, &lines));
    assert_true(has(&lines, "00003500") && !has(&lines, "00000001"));
    buf_close(&lines);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_idle, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(calls_are_recorded_with_their_results),
        TEST(every_row_with_the_right_is_recorded),
        TEST(a_call_waits_for_its_record),
        TEST(records_name_what_changes_but_no_value),
        TEST(bulk_repeated_and_refused_calls_are_counted),
        TEST(a_flood_hides_no_call),
        TEST(a_broken_disk_stops_no_call_and_hides_no_loss),
        cmocka_unit_test_setup_teardown(other_members_get_copies, fixture_three,
                                        fixture_close),
        TEST(a_member_that_waits_sends_no_copies),
        cmocka_unit_test(any_bytes_stay_in_their_field),
        TEST(files_rotate_and_a_torn_line_is_named),
    };

    return cmocka_run_group_tests_name("node_trail", tests, NULL, NULL);
}
